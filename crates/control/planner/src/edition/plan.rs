//! Changes the edition of an instance once the next owner of its endpoint is ready. Pure. `state.rs` has the steps.
//!
//! Proxies are started before the master gives the port of the endpoint up, and take it at once. The other way round they let
//! their clients go first, which find the master when they connect again.

use base::Tick;

use crate::edition::model::Conversion;
use crate::observed::{FRESH_MS, Observed, SeenProxy};
use crate::placement::model::Proxy;
use crate::placement::ports;
use crate::state::{Command, Instance, State};

/// A proxy that is not ready after so long, ms, is not waited for if another one is.
const START_MS_MAX: u64 = 10_000;
/// Proxies that end give blocked clients this much time, ms. New clients are refused meanwhile.
const DRAIN_MS_MAX: u64 = 1_000;

/// The next commands for all instances.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let mut plan = Vec::new();
    for (name, conversion) in &desired.conversions {
        let is_sure = |_: &&Instance| !desired.unsure.contains(name);
        let Some(instance) = desired.instances.get(name).filter(is_sure) else { continue };
        let is_ready = match conversion {
            Conversion::ToCluster => are_ready(desired, observed, instance, now),
            Conversion::ToStandard => have_left(desired, observed, instance, now),
            Conversion::HadProxies => false,
        };
        if is_ready {
            let hosts = desired.nodes_in(instance).map(|node| node.host.as_str());
            let taken = ports::foreign(observed, &[], hosts);
            plan.push(Command::EndConversion { name: name.clone(), taken });
        }
    }
    plan
}

/// Whether the proxies can take the endpoint as soon as it is free.
fn are_ready(desired: &State, observed: &Observed, instance: &Instance, now: Tick) -> bool {
    let is_ready = |proxy: &Proxy| {
        let is_heard = observed.host_silent_ms(&proxy.host, now) <= FRESH_MS;
        let runs = |seen: &&SeenProxy| is_heard && seen.process.running().is_some();
        let state = observed.proxies.get(&proxy.id).filter(runs);
        let state = state.and_then(|seen| seen.state.as_ref());
        state.is_some_and(|state| state.settings >= instance.settings.version)
    };
    let proxies = || desired.proxies_of(&instance.name);
    let is_late = observed.resharding.converting_ms(&instance.name, now) >= START_MS_MAX;
    proxies().any(is_ready) && (is_late || proxies().all(is_ready))
}

/// Whether nobody is served by proxies any more.
fn have_left(desired: &State, observed: &Observed, instance: &Instance, now: Tick) -> bool {
    let has_left = |proxy: &Proxy| {
        let Some(seen) = observed.proxies.get(&proxy.id) else { return false };
        let is_drained = seen.state.as_ref().is_some_and(|it| it.draining && it.clients == 0);
        seen.process.running().is_none() || is_drained
    };
    observed.resharding.converting_ms(&instance.name, now) >= DRAIN_MS_MAX
        || desired.proxies_of(&instance.name).all(has_left)
}
