//! Hosts, their machines and invitations as they are stored.

use std::collections::BTreeSet;

use api::Place;
use base::UnixMs;
use serde::{Deserialize, Serialize};

/// A machine with an agent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Host {
    /// The location that the agent reported last.
    #[serde(default)]
    pub place: Place,
    /// The host is being emptied, and gets no new nodes.
    #[serde(default)]
    pub draining: bool,
}

/// The identity of the machine that reports as a host.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Machine {
    /// A random ID that the agent has made.
    pub id: String,
    /// Another machine had the name before, and may come back.
    #[serde(default)]
    pub is_successor: bool,
}

/// How a reporting machine relates to the host that it names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Speaker {
    /// The host's known machine. Also an agent without an identity, if the host requires no identity.
    Known,
    /// The identity must be recorded: the host has none yet, or its agent has lost the old one.
    New,
    /// The host's name has since been given to another machine.
    Former,
}

/// The most invitations that are open at one time.
pub const INVITES_COUNT_MAX: usize = 64;

/// A join token that was issued.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Invite {
    /// SHA-256 of the secret part, 64 lower-case digits. The secret itself is kept nowhere.
    pub hash: String,
    /// The expiry time, on the wall clock of the leading config server.
    pub expires: UnixMs,
}

/// The uses of an invitation. An invitation from an older version has no such record, and admits any number of hosts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct InviteUse {
    pub hosts_max: u32,
    /// The names of hosts and the addresses of config servers that have joined with the invitation.
    pub joined: BTreeSet<String>,
}

impl InviteUse {
    pub(super) fn is_used_up(&self) -> bool {
        self.joined.len() >= self.hosts_max as usize
    }
}
