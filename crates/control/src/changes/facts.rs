//! Inputs of commands that the leader collects in advance, because they are not available when a command is applied.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};

use api::{ApiError, ErrorCode};
use cluster::placement::ports;

use crate::controller::Controller;

pub(crate) fn no_instance(name: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("there is no instance {name:?}"))
}

/// Hosts that have not reported recently. They get no new nodes or proxies.
pub(crate) fn silent_hosts(controller: &Controller) -> Result<BTreeSet<String>, ApiError> {
    controller.with(|state, observed, now| {
        let is_silent =
            |host: &&String| observed.host_silent_ms(host, now) >= state.timing.host_silent_ms;
        state.hosts.keys().filter(is_silent).cloned().collect()
    })
}

/// Ports that other programs use on any host. No node gets these ports.
pub(crate) fn taken_ports(controller: &Controller) -> Result<BTreeSet<u16>, ApiError> {
    let servers = controller.config_servers();
    controller.with(|state, observed, _| {
        ports::foreign(observed, &servers, state.hosts.keys().map(String::as_str))
    })
}

/// A random seed, so that clients cannot predict the hash bucket of a key.
pub(crate) fn hash_seed() -> u64 {
    RandomState::new().build_hasher().finish()
}
