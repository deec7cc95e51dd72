//! Notices cluster-aware clients. They compute plain slots, so the config servers form no key groups under them.

use std::cell::Cell;

use base::{Grouping, Tick};
use catalog::{Args, CommandSpec};
use protocol::message::DirectClients;

use crate::clients::client::Session;
use crate::server::node::Node;

/// How long a node reports a direct client after its last command, ms.
const REPORTED_MS: u64 = 600_000;

/// The times of the last commands of direct clients. Cells, because admission has only a shared reference to the node.
#[derive(Debug, Default)]
pub(super) struct DirectUse {
    served_at: Cell<Option<Tick>>,
    redirected_at: Cell<Option<Tick>>,
}

impl Node {
    /// Records a command that has not come through a proxy.
    #[inline(never)]
    pub(crate) fn note_direct_command(
        &self,
        (spec, args): (&CommandSpec, &Args<'_>),
        session: &Session,
        grouping: &Grouping,
    ) {
        // With one shard, the client may be left over from the standard edition.
        let sharding = self.sharding.as_ref().filter(|it| it.routes().shards.len() > 1);
        let Some(sharding) = sharding else { return };
        let uses_slots =
            !spec.keys.is_empty() || matches!(spec.name, "cluster|slots" | "cluster|shards");
        if !uses_slots || session.introduced.is_some() || session.is_migrator {
            return;
        }
        self.direct_use.served_at.set(Some(self.env.tick));
        let refuses = |it: &Grouping| sharding.refuse(spec, args, session, it, None).is_some();
        if !grouping.is_empty() && refuses(grouping) && !refuses(&Grouping::NONE) {
            self.direct_use.redirected_at.set(Some(self.env.tick));
        }
    }

    pub(crate) fn direct_clients(&self) -> Option<DirectClients> {
        let is_recent = |at: &Cell<Option<Tick>>| {
            at.get().is_some_and(|at| self.env.tick.ms_since(at) < REPORTED_MS)
        };
        match is_recent(&self.direct_use.redirected_at) {
            true => Some(DirectClients::Redirected),
            false => is_recent(&self.direct_use.served_at).then_some(DirectClients::Served),
        }
    }
}
