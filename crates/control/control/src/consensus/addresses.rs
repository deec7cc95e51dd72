//! The current addresses of config servers that have moved.
//!
//! Raft's membership has an address for each server, but only a majority can change the membership. When all servers move at
//! once, each server must first find the others by itself (`roster`). The leader records the new addresses afterwards (`servers`).
//!
//! openraft warns that an address which leads to another server can split the group (`docs::cluster_control::dynamic_membership`).
//! Here each message names its receiver and its group, and any other server refuses the message (`identity`).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use super::ServerId;

/// Clones share their content.
#[derive(Clone, Debug, Default)]
pub(crate) struct Addresses(Arc<Mutex<BTreeMap<ServerId, SocketAddr>>>);

impl Addresses {
    /// The address of the server, or `recorded` if no other address is known.
    pub(crate) fn of(&self, id: ServerId, recorded: &str) -> String {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(&id).map_or_else(|| recorded.to_owned(), SocketAddr::to_string)
    }

    pub(crate) fn set(&self, id: ServerId, address: SocketAddr) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(id, address);
    }
}
