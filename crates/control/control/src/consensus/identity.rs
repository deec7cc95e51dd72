//! Who speaks with whom: every Raft message names its sender, its receiver and their group.
//!
//! A group is founded once, by `pollux up` or from a backup, and its identity is never used again. So servers of a group that was
//! given up cannot replace the state of the one that was restored in its place, though they have its numbers and addresses.
//!
//! | founded | identity |
//! |---|---|
//! | by `pollux up` | [`GroupId::FIRST`] |
//! | from a backup, or by a takeover | random, with the top bit |
//! | from a backup, by a version that named no groups | made of what the state keeps of the lost group, without the top bit |
//!
//! Servers of that version name nothing. They are heard where a group has members of that version, and nowhere else.

use std::io;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use planner::state::State;
use reqwest::RequestBuilder;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::ServerId;
use crate::directory::GroupFile;

const GROUP_HEADER: &str = "x-pollux-group";
const FROM_HEADER: &str = "x-pollux-from";
const TO_HEADER: &str = "x-pollux-to";

/// Identity of a group of config servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct GroupId(pub u64);

impl std::fmt::Display for GroupId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl GroupId {
    /// The group that founded the cluster.
    pub(crate) const FIRST: GroupId = GroupId(0);
    const NAMED: u64 = 1 << 63;

    /// For a group that is founded now.
    pub(crate) fn random() -> io::Result<GroupId> {
        let random = u64::from_le_bytes(base::random::bytes()?);
        Ok(GroupId(random | GroupId::NAMED))
    }

    /// That of a group which was founded before groups had identities. What this is made of stands in the state from its first entry on, and
    /// only another restore changes it.
    pub(super) fn of(state: &State) -> GroupId {
        if state.former_servers.is_empty() {
            return GroupId::FIRST;
        }
        let text = format!("{:?} {:?}", state.former_servers, state.unknown_nodes);
        let hash = Sha256::digest(text.as_bytes());
        let first: [u8; 8] = hash[..8].try_into().expect("a hash has 32 bytes");
        GroupId((u64::from_le_bytes(first) | 1) & !GroupId::NAMED)
    }

    /// Whether servers that name no group may belong to it.
    fn may_be_unnamed(self) -> bool {
        self.0 & GroupId::NAMED == 0
    }
}

/// This server, as it names itself to the others.
#[derive(Debug)]
pub(crate) struct Identity {
    server: ServerId,
    /// Unknown to a server that has joined until its leader names it.
    group: OnceLock<GroupId>,
    file: Option<GroupFile>,
}

/// What a message says of itself. Servers of an older version say nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Envelope {
    pub(crate) from: Option<ServerId>,
    to: Option<ServerId>,
    group: Option<GroupId>,
}

impl Envelope {
    pub(crate) fn read(headers: &HeaderMap) -> Envelope {
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let server = |name: &str| text(name).and_then(|text| text.parse().ok());
        let group = text(GROUP_HEADER).and_then(|text| u64::from_str_radix(text, 16).ok());
        Envelope { from: server(FROM_HEADER), to: server(TO_HEADER), group: group.map(GroupId) }
    }
}

/// Why a message is not for this server.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Misdirected {
    #[error("this is config server {own}; the message is for config server {to}")]
    OtherServer { own: ServerId, to: ServerId },
    #[error(
        "this config server belongs to group {own}, the message comes from group {theirs}: one of them was restored from a backup, \
         and the other one given up"
    )]
    OtherGroup { own: GroupId, theirs: GroupId },
    #[error(
        "this config server belongs to group {own}, and the message names no group: the sender was given up, or its version is too old"
    )]
    NoGroup { own: GroupId },
}

impl Identity {
    /// `file`: where the group is written down; a test may do without.
    pub(crate) fn open(server: ServerId, file: Option<GroupFile>) -> io::Result<Identity> {
        let known = file.as_ref().map(GroupFile::read).transpose()?.flatten();
        let group = known.map_or_else(OnceLock::new, OnceLock::from);
        Ok(Identity { server, group, file })
    }

    pub(crate) fn server(&self) -> ServerId {
        self.server
    }

    pub(crate) fn group(&self) -> Option<GroupId> {
        self.group.get().copied()
    }

    /// Belongs to `group` from now on, and for ever. Durable before anybody hears of it.
    pub(super) fn belong(&self, group: GroupId) -> io::Result<()> {
        if self.group().is_some() {
            return Ok(());
        }
        if let Some(file) = &self.file {
            file.write(group)?;
        }
        self.group.get_or_init(|| group);
        Ok(())
    }

    /// Names sender, receiver and group.
    pub(super) fn address(&self, request: RequestBuilder, to: ServerId) -> RequestBuilder {
        let request = request.header(FROM_HEADER, self.server).header(TO_HEADER, to);
        match self.group() {
            Some(group) => request.header(GROUP_HEADER, group.to_string()),
            None => request,
        }
    }

    /// Whether a message is for this server, from one of its group.
    pub(super) fn check(&self, envelope: &Envelope) -> Result<(), Misdirected> {
        if let Some(to) = envelope.to.filter(|to| *to != self.server) {
            return Err(Misdirected::OtherServer { own: self.server, to });
        }
        match (self.group(), envelope.group) {
            (Some(own), Some(theirs)) if own != theirs => {
                Err(Misdirected::OtherGroup { own, theirs })
            }
            (Some(own), None) if !own.may_be_unnamed() => Err(Misdirected::NoGroup { own }),
            _ => Ok(()),
        }
    }

    /// What the leader of a server that has joined says of its group.
    pub(super) fn learn(&self, envelope: &Envelope) -> io::Result<()> {
        envelope.group.map_or(Ok(()), |group| self.belong(group))
    }
}

/// A server that was started again votes for nobody until the promises are over that it may have given before: to its leader, that
/// there is no other.
#[derive(Clone, Copy, Debug)]
pub(super) struct FirstVote(Option<Instant>);

impl FirstVote {
    pub(super) fn at_once() -> FirstVote {
        FirstVote(None)
    }

    pub(super) fn after(wait: Duration) -> FirstVote {
        FirstVote(Some(Instant::now() + wait))
    }

    pub(super) fn is_due(self) -> bool {
        self.0.is_none_or(|from| Instant::now() >= from)
    }

    /// Returns when it is due.
    pub(super) async fn wait(self) {
        if let Some(from) = self.0 {
            tokio::time::sleep_until(from.into()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use base::{ClusterId, NodeId};
    use reqwest::Method;

    use super::*;
    use crate::peers::Peers;

    fn of_group(group: Option<GroupId>) -> Identity {
        let own = Identity::open(1, None).expect("no file");
        group.into_iter().for_each(|group| own.belong(group).expect("no file"));
        own
    }

    #[test]
    fn a_group_hears_its_own_members_only() {
        let restored = GroupId::random().expect("random numbers");
        let old = State {
            former_servers: ["10.0.0.1:7379".to_owned()].into(),
            unknown_nodes: Some((NodeId(3), NodeId(1002))),
            ..State::default()
        };
        let upgraded = GroupId::of(&old);
        assert_eq!(GroupId::of(&State::default()), GroupId::FIRST);
        assert!(upgraded != GroupId::FIRST && upgraded != restored);
        for (own, theirs, is_heard) in [
            (Some(GroupId::FIRST), Some(GroupId::FIRST), true),
            (Some(restored), Some(restored), true),
            (Some(restored), Some(GroupId::FIRST), false),
            (Some(GroupId::FIRST), Some(restored), false),
            (Some(upgraded), Some(GroupId::FIRST), false),
            // Members of an older version name no group. A group that was founded since has none.
            (Some(GroupId::FIRST), None, true),
            (Some(upgraded), None, true),
            (Some(restored), None, false),
            // A server that has just joined.
            (None, Some(restored), true),
            (None, None, true),
        ] {
            let envelope = Envelope { from: Some(2), to: Some(1), group: theirs };
            assert_eq!(of_group(own).check(&envelope).is_ok(), is_heard, "{own:?} {theirs:?}");
        }
    }

    #[test]
    fn a_message_for_another_server_is_refused() {
        let own = of_group(Some(GroupId::FIRST));
        let to = |to| Envelope { from: Some(2), to, group: Some(GroupId::FIRST) };
        assert_eq!(own.check(&to(Some(1))), Ok(()));
        assert_eq!(own.check(&to(None)), Ok(()), "an older version");
        let expect = Misdirected::OtherServer { own: 1, to: 4 };
        assert_eq!(own.check(&to(Some(4))), Err(expect));
    }

    #[test]
    fn what_is_said_is_what_is_heard() {
        let own = of_group(Some(GroupId(0x8000_0000_0000_00ff)));
        let peers = Peers::new(ClusterId(1), "s", None).expect("peers");
        let request = own.address(peers.call(Method::POST, "127.0.0.1:1", "/"), 3);
        let request = request.build().expect("a good request");
        let heard = Envelope::read(request.headers());
        assert_eq!(heard, Envelope { from: Some(1), to: Some(3), group: own.group() });
        assert_eq!(Envelope::read(&HeaderMap::new()), Envelope::default());
    }
}
