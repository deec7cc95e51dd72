//! Finds the capabilities that all processes have, and the processes that lack the other capabilities.

use std::fmt::Arguments;

use api::{Capabilities, Capability, CapabilityStatus, MissingCapabilities, ProcessKind};
use protocol::parameters::{MODULE_SWITCHES, REDIS_VERSION};

use crate::observed::Observed;
use crate::state::{Command, Instance, State};

/// The commands that commit the common set, if the set has changed.
pub(crate) fn step(desired: &State, observed: &Observed) -> Vec<Command> {
    let Some(common) = changed_set(desired, observed) else { return Vec::new() };
    // Proxies take other parameters only with a new version of the settings.
    let renewals = desired.instances.values().filter_map(|instance| {
        let [was_off, is_off] = [desired.capabilities.common, common]
            .map(|it| desired.suspends_transactions(instance, it));
        (was_off != is_off).then(|| Command::ChangeSettings {
            name: instance.name.clone(),
            version: instance.settings.version,
            params: [].into(),
            users: [].into(),
            what: format!(
                "atomic transactions over shards are {}",
                if is_off { "off" } else { "on" }
            ),
            by: "a change of version".to_owned(),
        })
    });
    std::iter::once(Command::SetCapabilities { common }).chain(renewals).collect()
}

fn changed_set(desired: &State, observed: &Observed) -> Option<Capabilities> {
    // While 0.2.0 can still read the whole log, this command is not committed: it would prevent a rollback.
    let is_readable =
        desired.capabilities.used.is_empty() && !desired.instances.values().any(waits_for_switches);
    if is_readable || observed.server_capabilities.is_empty() {
        return None;
    }
    let common = status(desired, observed).common;
    let is_due = common != desired.capabilities.common && common.has(Capability::CommonSet);
    is_due.then_some(common)
}

/// Whether 0.4.0 has created the instance. Its switches follow the committed set, and 0.2.0 cannot run its nodes anyway.
fn waits_for_switches(instance: &Instance) -> bool {
    let is_stored = |name: &str| instance.params.contains_key(name);
    is_stored(REDIS_VERSION) && !MODULE_SWITCHES.into_iter().all(is_stored)
}

/// The capabilities that a process has reported to lack.
pub fn lacking(desired: &State, observed: &Observed) -> Capabilities {
    let reported = status(desired, observed).missing.into_iter().filter(|it| it.has_reported);
    reported.fold(Capabilities::NONE, |all, it| all | it.lacks)
}

/// The name of a process that has reported, and lacks the capability.
pub fn first_lacking(
    desired: &State,
    observed: &Observed,
    capability: Capability,
) -> Option<String> {
    let mut missing = status(desired, observed).missing.into_iter();
    missing.find(|it| it.has_reported && it.lacks.has(capability)).map(|it| it.process)
}

pub(crate) fn status(desired: &State, observed: &Observed) -> CapabilityStatus {
    let (mut common, mut missing) = (Capabilities::ALL, Vec::new());
    let mut count = |process: Arguments<'_>, needed: Capabilities, has: Option<Capabilities>| {
        let lacks = needed - has.unwrap_or(desired.capabilities.common);
        if !lacks.is_empty() {
            common = common - lacks;
            let (process, has_reported) = (process.to_string(), has.is_some());
            missing.push(MissingCapabilities { process, lacks, has_reported });
        }
    };
    for (id, has) in &observed.server_capabilities {
        count(format_args!("config server {id}"), Capabilities::ALL, *has);
    }
    let needed = Capabilities::needed_from(ProcessKind::Agent);
    for host in desired.hosts.keys() {
        count(format_args!("agent of host {host}"), needed, observed.agent_capabilities(host));
    }
    let needed = Capabilities::needed_from(ProcessKind::Node);
    for node in desired.nodes.values().filter(|node| !node.retired) {
        let has = observed.node_capabilities(node.id);
        count(format_args!("{} on host {}", node.id, node.host), needed, has);
    }
    let needed = Capabilities::needed_from(ProcessKind::Proxy);
    for proxy in desired.proxies.values() {
        let state = observed.proxies.get(&proxy.id).and_then(|seen| seen.state.as_ref());
        let has = state.map(|state| state.capabilities);
        count(format_args!("{} on host {}", proxy.id, proxy.host), needed, has);
    }
    CapabilityStatus { common, used: desired.capabilities.used, missing }
}
