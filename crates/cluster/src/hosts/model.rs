//! Hosts, their machines and invitations as they are stored.

use std::collections::BTreeSet;

use api::Place;
use base::UnixMs;
use serde::{Deserialize, Serialize};

/// A machine with an agent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Host {
    /// As its agent said last.
    #[serde(default)]
    pub place: Place,
    /// It is to be emptied, and gets no new nodes.
    #[serde(default)]
    pub draining: bool,
}

/// The machine that speaks for a host.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Machine {
    /// Random, made by its agent.
    pub id: String,
    /// Another machine had the name before, and may come back.
    #[serde(default)]
    pub is_successor: bool,
}

/// A machine that reports as a host.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Speaker {
    /// That of the host, or an agent that names no identity where none is needed.
    Known,
    /// It is to be noted: nobody has named an identity yet, or the agent has lost its own and made another one.
    New,
    /// The name was given to another machine since.
    Former,
}

/// Invitations that are open at one time.
pub const INVITES_COUNT_MAX: usize = 64;

/// A token that was given out.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Invite {
    /// SHA-256 of the secret part, 64 lower-case digits. The secret itself is kept nowhere.
    pub hash: String,
    /// On the wall clock of whichever config server leads.
    pub expires: UnixMs,
}

/// How far an invitation is used up. One without this is good for any number of hosts: it was made by an older version.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct InviteUse {
    pub hosts_max: u32,
    /// Names of hosts and addresses of config servers that came with it.
    pub joined: BTreeSet<String>,
}

impl InviteUse {
    pub(super) fn is_used_up(&self) -> bool {
        self.joined.len() >= self.hosts_max as usize
    }
}
