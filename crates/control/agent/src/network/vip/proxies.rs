//! The moving and routed addresses at which proxies of this host serve.
//!
//! A proxy that ends keeps its address while it has clients. Without the address, their replies and the end of their connections
//! could not be sent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use base::{ProxyId, Tick};

use super::Brief;

/// A proxy that has not answered its agent for this long, ms, counts as hung.
pub(super) const SILENT_MS: u64 = 5000;

/// What was last seen of each proxy.
#[derive(Debug, Default)]
pub(super) struct Sightings(BTreeMap<ProxyId, Sighting>);

#[derive(Clone, Copy, Debug)]
struct Sighting {
    answers: u64,
    answered: Tick,
    /// Where it listens, or listened before it began to drain.
    address: Option<Ipv4Addr>,
}

impl Sightings {
    /// Adds the addresses that the host may keep to `open`, and those that it should take to `wanted`.
    pub(super) fn add(
        &mut self,
        brief: &Brief,
        now: Tick,
        open: &mut BTreeSet<Ipv4Addr>,
        wanted: &mut BTreeSet<Ipv4Addr>,
    ) {
        let former = std::mem::take(&mut self.0);
        for proxy in &brief.proxies {
            let known = proxy.known.borrow();
            let Some(known) = known.as_ref() else { continue };
            let Some(state) = &known.report.state else { continue };
            let before = former.get(&known.report.proxy);
            let address = match state.listens {
                Some(SocketAddr::V4(listens)) => Some(*listens.ip()),
                _ if state.draining && state.clients > 0 => before.and_then(|it| it.address),
                _ => None,
            };
            let unchanged = before.filter(|before| before.answers == known.answers);
            let answered = unchanged.map_or(now, |before| before.answered);
            self.0
                .insert(known.report.proxy, Sighting { answers: known.answers, answered, address });
            let Some(address) = address.filter(|_| now.ms_since(answered) < SILENT_MS) else {
                continue;
            };
            // A proxy that stays, on a host that may not have the address, is a standby.
            let is_allowed = brief.routed.contains(&address) || brief.proxy_vips.contains(&address);
            if is_allowed || !proxy.is_ordered {
                open.insert(address);
            }
            if is_allowed && !state.draining {
                wanted.insert(address);
            }
        }
    }
}
