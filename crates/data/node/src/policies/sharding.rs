//! One shard of several: for which slots this node answers, and where clients are sent for the others.
//!
//! ```text
//!   POLLUX ROUTES --> own slots ----------.
//!   role, lease, data --> standing -------+--> slots of the keys of a command --> it runs
//!   POLLUX ROUTES --> masters of others --'                                   '-> -MOVED, -CLUSTERDOWN, -CROSSSLOT
//! ```
//!
//! Invariants
//! - A command that is sent elsewhere has read and changed nothing.
//! - Whether this node may answer follows from its role, never from the routes, which may be older or newer than that.
//! - Clients of a proxy may name keys of several slots, if this shard has them all: the proxy has split the command.

mod cuts;
mod failures;
pub(crate) mod fence;
mod whole;

use std::net::SocketAddr;

use base::routes::{NodeRoute, Routes, ShardRoute};
use base::{Grouping, NodeId, Slot, SlotSet};
use binlog::Owner;
use catalog::routing::{Routing, routing, slot_of_name, slot_of_scan};
use catalog::{Args, CommandSpec, Flag, Group, Property};
use failures::Failures;
use wire::resp::reply::ErrorReply;

use crate::clients::client::Session;
use crate::clients::frontend::{Frontend, Request};

const CROSS_SLOT: ErrorReply =
    ErrorReply::new("CROSSSLOT Keys in request don't hash to the same slot");
pub(crate) const NOT_SERVED: ErrorReply = ErrorReply::new("CLUSTERDOWN Hash slot not served");
const NOT_LOCAL: ErrorReply =
    ErrorReply::new("ERR Script attempted to access a non local key in a cluster node");
const NOT_ONE_SLOT: ErrorReply =
    ErrorReply::new("ERR Script attempted to access keys that do not hash to the same slot");

/// For whom the node may answer at present.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Standing {
    /// Nobody: it has no role or no lease, or its data is not complete.
    #[default]
    None,
    /// Clients that have said READONLY, when they read.
    Replica,
    /// Everybody.
    Master,
}

/// What a node of an instance with several shards knows of them.
#[derive(Debug)]
pub(crate) struct Sharding {
    owner: Owner,
    routes: Routes,
    /// Those of this shard.
    slots: SlotSet,
    /// Those of them that are not about to be another shard's; `None`: none is.
    open: Option<SlotSet>,
    /// The slots whose fence is ordered, and waits for the EXEC of clients that watch keys.
    pub(crate) closing: Option<SlotSet>,
    /// Those of them that no order of a move names, if one names any: see [`Sharding::own`].
    settled: Option<SlotSet>,
    pub(crate) standing: Standing,
    pub(crate) failures: Failures,
}

/// What a command is about, or everything that EXEC would run.
#[derive(Default)]
struct Subject {
    /// Slot of its first key.
    first: Option<Slot>,
    /// The first slot that another shard has.
    foreign: Option<Slot>,
    is_crossing: bool,
    /// A replica never does it, whatever the client has said.
    is_for_master: bool,
    /// It reads or changes data, with or without keys.
    is_about_data: bool,
    /// It would read keys of which nobody knows the slots.
    denied: Option<ErrorReply>,
}

impl Subject {
    fn note(&mut self, slot: Slot, own: &SlotSet) {
        self.is_crossing |= *self.first.get_or_insert(slot) != slot;
        if self.foreign.is_none() && !own.contains(slot) {
            self.foreign = Some(slot);
        }
    }

    fn add(&mut self, spec: &CommandSpec, args: &Args<'_>, own: &SlotSet, grouping: &Grouping) {
        let channels = catalog::channels(spec, args.len());
        self.is_for_master |= spec.has(Flag::Write);
        self.is_about_data |= spec.has(Flag::Write)
            || spec.has(Flag::Readonly)
            || spec.group == Group::Scripting
            || spec.is(Property::MayReplicate)
            || !channels.at.is_empty();
        if matches!(spec.name, "ssubscribe" | "spublish") {
            // Messages of these channels do not go from node to node.
            self.is_for_master = true;
            channels.at.for_each(|at| self.note(Slot::of(args.key(at)), own));
        }
        // Arguments that do not say what their keys are end in an error of the command itself.
        let _ = catalog::keys(spec, args, |at, _| self.note(grouping.slot_of(args.key(at)), own));
        if let Some(slot) = slot_of_scan(spec, args) {
            self.note(slot, own);
        }
        // Any node can start the scan.
        if spec.name == "clusterscan" && args.key(1) != b"0" {
            self.note(Slot::of(args.key(1)), own);
        }
        if spec.is(Property::KeyPatterns) {
            let denied = catalog::tagged_patterns(args, |it| self.note(grouping.slot_of(it), own));
            self.denied = self.denied.take().or(denied);
        }
    }
}

/// Where a command has its only key, if that does not depend on the arguments: so it is with most commands.
#[inline]
fn only_key(spec: &CommandSpec) -> Option<usize> {
    let (first, last, _) = spec.range;
    let is_fixed = first > 0 && first == last && !spec.has(Flag::MovableKeys);
    is_fixed.then(|| usize::from(first.unsigned_abs()))
}

/// Where a proxy names the channel of a message. It publishes at the home, and goes there when it is sent on. A message in a transaction
/// stays with the other commands, and the node passes it on.
fn channel_of_proxy(spec: &CommandSpec, session: &Session) -> Option<usize> {
    let is_message = session.is_proxied && spec.name == "publish";
    (is_message && session.transaction.is_none()).then_some(1)
}

/// What a command hears that no node of several shards carries out.
fn never(spec: &CommandSpec, session: &Session) -> Option<ErrorReply> {
    match routing(spec) {
        // A replica of Redis that has followed since there was one shard goes on telling how far it is. A migration
        // reads the stream of each shard.
        Routing::Refused(text) if !session.is_replica() && !session.is_migrator => {
            Some(ErrorReply::new(text))
        }
        _ => None,
    }
}

impl Sharding {
    pub(crate) fn new(owner: Owner, routes: Routes) -> Sharding {
        let own = routes.shards.iter().find(|route| route.shard == owner.shard);
        let slots = own.map(|route| route.slots.clone()).unwrap_or_default();
        let (standing, failures) = (Standing::None, Failures::default());
        let (open, closing, settled) = (None, None, None);
        Sharding { owner, routes, slots, open, closing, settled, standing, failures }
    }

    /// Slots for which this node answers. A replica leaves those that move to the masters: it may be the last to hear that they are
    /// another shard's, when its own master has removed them already.
    fn own(&self) -> &SlotSet {
        let settled = self.settled.as_ref().filter(|_| self.standing == Standing::Replica);
        settled.unwrap_or(&self.slots)
    }

    /// Takes note of the slots that orders of moves name.
    pub(crate) fn note_moves(&mut self, moving: &SlotSet) {
        let is_settled = |slot: &Slot| !moving.contains(*slot);
        self.settled =
            moving.meets(&self.slots).then(|| self.slots.iter().filter(is_settled).collect());
    }

    pub(crate) fn owner(&self) -> Owner {
        self.owner
    }

    pub(crate) fn routes(&self) -> &Routes {
        &self.routes
    }

    /// The slots of this shard.
    pub(crate) fn slots(&self) -> &SlotSet {
        &self.slots
    }

    /// Whether this node answers for all of these slots as their master.
    pub(crate) fn serves_all(&self, slots: &SlotSet) -> bool {
        self.standing == Standing::Master && self.owns_all(slots)
    }

    /// Whether the routes give all of these slots to the shard of this node.
    pub(crate) fn owns_all(&self, slots: &SlotSet) -> bool {
        slots.iter().all(|slot| self.slots.contains(slot))
    }

    /// Whether this is a shard that has nothing yet, or nothing any more.
    pub(crate) fn has_no_slots(&self) -> bool {
        self.slots.is_empty()
    }

    /// All nodes that clients can reach, except this one.
    pub(crate) fn other_nodes(&self) -> impl Iterator<Item = NodeId> {
        let (own, shards) = (self.owner.node, self.routes.shards.iter());
        let nodes = shards.flat_map(|route| route.master.iter().chain(&route.replicas));
        nodes.map(|route| route.node).filter(move |node| *node != own)
    }

    /// Of this shard; `None`: the routes do not have it yet.
    pub(crate) fn own_route(&self) -> Option<&ShardRoute> {
        self.routes.shards.iter().find(|route| route.shard == self.owner.shard)
    }

    /// Where clients reach the master of this shard.
    pub(crate) fn master_address(&self) -> Option<SocketAddr> {
        Some(self.own_route()?.master.as_ref()?.client)
    }

    /// Where clients reach this node.
    pub(crate) fn own_address(&self) -> Option<SocketAddr> {
        own_node(&self.routes, &self.owner).map(|node| node.client)
    }

    /// What a client hears whose command is not for this node; `None`: it may run. `slot`: the plain slot of its first key,
    /// if that slot is known.
    #[inline]
    pub(crate) fn refuse(
        &self,
        spec: &CommandSpec,
        args: &Args<'_>,
        session: &Session,
        grouping: &Grouping,
        slot: Option<Slot>,
    ) -> Option<ErrorReply> {
        if self.standing == Standing::Master {
            match only_key(spec).or_else(|| channel_of_proxy(spec, session)) {
                Some(at) => {
                    let slot = slot
                        .filter(|_| grouping.is_empty())
                        .unwrap_or_else(|| slot_of_name(spec, args.key(at), grouping));
                    if self.slots.contains(slot) {
                        return None;
                    }
                }
                None if spec.keys.is_empty() && !matches!(spec.name, "exec" | "scan") => {
                    return never(spec, session);
                }
                // Proxies follow the slots of their channels, and may come before this node has heard of a move.
                None if spec.name == "ssubscribe" && session.is_proxied => return None,
                None => {}
            }
        }
        self.look_closely(spec, args, session, grouping)
    }

    /// [`Sharding::refuse`] without its short cuts.
    pub(crate) fn look_closely(
        &self,
        spec: &CommandSpec,
        args: &Args<'_>,
        session: &Session,
        grouping: &Grouping,
    ) -> Option<ErrorReply> {
        if let Some(refusal) = never(spec, session) {
            return Some(refusal);
        }
        let mut subject = Subject::default();
        match &session.transaction {
            Some(transaction) if spec.is(Property::Exec) => {
                for queued in &transaction.queue {
                    let whole = self.refuse_whole(queued.spec, &queued.args(), session, grouping);
                    subject.denied = subject.denied.take().or(whole);
                    subject.add(queued.spec, &queued.args(), self.own(), grouping);
                }
            }
            _ => {
                subject.add(spec, args, self.own(), grouping);
                if let Some(at) = channel_of_proxy(spec, session) {
                    subject.note(Slot::of(args.key(at)), self.own());
                }
            }
        }
        if subject.is_crossing && !session.is_proxied {
            return Some(CROSS_SLOT);
        }
        if let Some(slot) = subject.foreign {
            return Some(self.redirect(slot));
        }
        if !self.may_answer(&subject, session) {
            // Without a key, any slot of the shard leads to its master.
            let slot = subject.first.or_else(|| self.slots.iter().next());
            return Some(slot.map_or(NOT_SERVED, |slot| self.redirect(slot)));
        }
        subject.denied
    }

    /// Whether the node may do this for a client, as far as its role goes.
    fn may_answer(&self, subject: &Subject, session: &Session) -> bool {
        let is_asked_about_itself = subject.first.is_none() && !subject.is_about_data;
        match self.standing {
            Standing::Master => true,
            Standing::None => is_asked_about_itself,
            Standing::Replica => {
                let may_read = session.reads_replica && !subject.is_for_master;
                // A proxy means the master unless it says READONLY; others know at which node they are.
                let is_without_key = subject.first.is_none() && !session.is_proxied;
                may_read || is_without_key || is_asked_about_itself
            }
        }
    }

    /// Where a client finds the master for a slot that is not this node's to answer for.
    pub(crate) fn redirect(&self, slot: Slot) -> ErrorReply {
        let master = self.routes.shard_of(slot).and_then(|route| route.master.as_ref());
        // It is not ready to be the master that it is to be.
        let other = master.filter(|master| master.node != self.owner.node);
        other.map_or(NOT_SERVED, |NodeRoute { client, .. }| {
            format!("MOVED {} {}:{}", slot.get(), client.ip(), client.port()).into()
        })
    }

    /// Ends the waits for keys in the slots that `is_gone` selects. The waiting clients receive a redirection.
    pub(crate) fn redirect_blocked(
        &self,
        front: &mut Frontend,
        grouping: &Grouping,
        is_gone: impl Fn(Slot) -> bool,
    ) {
        for session in front.clients.iter() {
            let Some(blocked) = &session.blocked else { continue };
            // The destination of a BLMOVE counts too: a woken command runs without another check of its slots.
            let (args, mut gone) = (blocked.command.args(), None);
            let _ = catalog::keys(blocked.command.spec, &args, |at, _| {
                gone = gone.or(Some(grouping.slot_of(args.key(at))).filter(|slot| is_gone(*slot)));
            });
            if let Some(slot) = gone {
                let error = Some(self.redirect(slot));
                front.requests.push(Request::Unblock { token: session.token, error });
            }
        }
    }

    /// The node whose clients all hear what is published in this channel; `None`: it is this one, or there is none at present.
    pub(crate) fn home_elsewhere(&self, channel: &[u8]) -> Option<NodeId> {
        let slot = Slot::of(channel);
        if self.standing == Standing::Master && self.slots.contains(slot) {
            return None;
        }
        let master = self.routes.shard_of(slot)?.master.as_ref()?.node;
        (master != self.owner.node).then_some(master)
    }

    /// Why a script may not call a command. `home`: the slot of its keys so far, where it may have only one.
    pub(crate) fn refuse_scripted(
        &self,
        spec: &CommandSpec,
        args: &Args<'_>,
        session: &Session,
        grouping: &Grouping,
        home: Option<&mut Option<Slot>>,
    ) -> Option<ErrorReply> {
        if let Some(refusal) =
            never(spec, session).or_else(|| self.refuse_whole(spec, args, session, grouping))
        {
            return Some(refusal);
        }
        let mut subject = Subject::default();
        subject.add(spec, args, self.own(), grouping);
        let first = subject.first?;
        let is_split = subject.is_crossing && !session.is_proxied;
        if is_split || subject.foreign.is_some() || !self.may_answer(&subject, session) {
            return Some(NOT_LOCAL);
        }
        if let Some(home) = home.filter(|_| !session.is_proxied)
            && *home.get_or_insert(first) != first
        {
            return Some(NOT_ONE_SLOT);
        }
        subject.denied
    }
}

/// This node, as the routes have it.
pub(crate) fn own_node<'r>(routes: &'r Routes, owner: &Owner) -> Option<&'r NodeRoute> {
    let mut nodes =
        routes.shards.iter().flat_map(|route| route.master.iter().chain(&route.replicas));
    nodes.find(|node| node.node == owner.node && node.incarnation == owner.incarnation)
}
