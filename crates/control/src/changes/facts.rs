//! Facts that a command needs, and that applying the command cannot find out.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};

use api::{ApiError, ErrorCode};
use cluster::placement::ports;

use crate::controller::Controller;

pub(crate) fn no_instance(name: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("there is no instance {name:?}"))
}

/// Hosts that were not heard of lately: nothing new is placed there.
pub(crate) fn silent_hosts(controller: &Controller) -> Result<BTreeSet<String>, ApiError> {
    controller.with(|state, observed, now| {
        let is_silent =
            |host: &&String| observed.host_silent_ms(host, now) >= state.timing.host_silent_ms;
        state.hosts.keys().filter(is_silent).cloned().collect()
    })
}

/// Ports that no node can have, as other programs have them on one host or another.
pub(crate) fn taken_ports(controller: &Controller) -> Result<BTreeSet<u16>, ApiError> {
    let servers = controller.config_servers();
    controller.with(|state, observed, _| {
        ports::foreign(observed, &servers, state.hosts.keys().map(String::as_str))
    })
}

/// Nobody can guess in which bucket of the table a key will be.
pub(crate) fn hash_seed() -> u64 {
    RandomState::new().build_hasher().finish()
}
