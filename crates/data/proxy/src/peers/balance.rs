//! Evens out the clients of the proxies of one host. The kernel spreads only new connections, and pools keep theirs for days.
//!
//! A proxy asks the other proxies for their loads, and hands its surplus to the proxy with the fewest clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};

use base::ProxyId;
use tracing::warn;

use crate::conf::Conf;
use crate::handover;
use crate::hub::{Hub, Phase};

/// The time between two comparisons, ms.
const ROUND_MS: u64 = 5000;
/// Proxies count as even if they differ by at most this many clients, or by a quarter of the mean.
const TOLERATED_CLIENTS: u64 = 8;
/// The most clients that leave in one round. Other clients wait while a worker saves these clients.
const SHARE_MAX: u64 = 1000;

#[derive(Debug)]
pub(super) struct Balancer {
    conf: Arc<Conf>,
    hub: Arc<Hub>,
    next_round_ms: u64,
    sender: Option<JoinHandle<()>>,
}

impl Balancer {
    pub(super) fn new(conf: Arc<Conf>, hub: Arc<Hub>) -> Balancer {
        Balancer { conf, hub, next_round_ms: ROUND_MS, sender: None }
    }

    /// The number of clients. `None`: the proxy neither gives nor takes clients.
    fn clients(&self) -> Option<u64> {
        let view = self.hub.view();
        let takes_part = view.phase == Phase::Serving
            && !view.settings.is_tls_only
            && view.pause.is_none_or(|pause| pause.until_ms <= self.hub.now_ms())
            && self.hub.reports().listens.is_some();
        takes_part.then(|| self.hub.clients.load(Ordering::Relaxed))
    }

    /// Begins a round if that is due. Returns the body of its call.
    pub(super) fn begin_round(&mut self, now_ms: u64) -> Option<String> {
        if now_ms < self.next_round_ms || self.sender.as_ref().is_some_and(|it| !it.is_finished()) {
            return None;
        }
        self.next_round_ms = now_ms + ROUND_MS;
        (self.hub.others().proxies > 0 && self.clients()? > TOLERATED_CLIENTS)
            .then(|| self.conf.host.clone())
    }

    /// The answer to a proxy on `host`.
    pub(super) fn load(&self, host: &[u8]) -> String {
        let clients = self.clients().filter(|_| host == self.conf.host.as_bytes());
        clients.map_or_else(String::new, |clients| format!("{} {clients}\n", self.conf.proxy))
    }

    pub(super) fn end_round(&mut self, loads: &[u8]) {
        let Some((to, count)) = self.clients().and_then(|own| surplus(own, loads)) else { return };
        let (conf, hub) = (Arc::clone(&self.conf), Arc::clone(&self.hub));
        let work = move || {
            if let Err(error) = handover::share(&conf, &hub, to, count) {
                warn!(%to, %error, "cannot share clients with another proxy");
            }
        };
        self.sender = thread::Builder::new().name("handover".to_owned()).spawn(work).ok();
    }
}

/// Which proxy gets how many of the `own` clients.
/// No client moves while an answer is missing: an older proxy looks for a client only at the proxy that has issued its id.
fn surplus(own: u64, loads: &[u8]) -> Option<(ProxyId, u64)> {
    let parse = |line: &str| -> Option<(u64, ProxyId)> {
        let (proxy, clients) = line.split_once(' ')?;
        Some((clients.parse::<u32>().ok()?.into(), proxy.parse().ok()?))
    };
    let loads = str::from_utf8(loads).ok()?.lines().map(parse).collect::<Option<Vec<_>>>()?;
    let total = own + loads.iter().map(|(clients, _)| clients).sum::<u64>();
    let (mean, (least, to)) = (total / (loads.len() as u64 + 1), *loads.iter().min()?);
    let count = own.checked_sub(mean)?.min(mean.checked_sub(least)?).min(SHARE_MAX);
    (count > 0 && own - least > TOLERATED_CLIENTS.max(mean / 4)).then_some((to, count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clear_surplus_goes_to_the_proxy_with_the_fewest_clients() {
        for (own, loads, count) in [
            (60, "proxy-2 0\n", Some(30)),
            (40, "proxy-3 40\nproxy-2 0\nproxy-4 40\n", Some(10)),
            (90, "proxy-2 0\nproxy-3 0\n", Some(30)),
            (9000, "proxy-2 0\n", Some(SHARE_MAX)),
            (12, "proxy-2 4\n", None),
            (1100, "proxy-2 900\n", None),
            (10, "proxy-2 60\n", None),
            (60, "proxy-2 0\nmissing\n", None),
            (60, "", None),
        ] {
            let expected = count.map(|count| (ProxyId(2), count));
            assert_eq!(surplus(own, loads.as_bytes()), expected, "{own} {loads}");
        }
    }
}
