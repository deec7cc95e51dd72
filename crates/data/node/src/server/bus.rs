//! Channels of an instance with several shards: what is published at one node reaches the subscribers of all.
//!
//! ```text
//!                                              at the home of the channel     at other nodes
//!   published at the home                      everybody                      direct clients
//!   elsewhere (a script, a direct client)      everybody                      direct clients, here as well
//! ```
//!
//! The home is the master of the shard that has the channel's slot. There proxies subscribe for their clients; to patterns they
//! subscribe at all masters. Direct clients are those that came without a proxy.
//!
//! When a slot moves, nodes hear of it at different times. So a message says by which routes its sender has found the home:
//!
//! ```text
//!   the node that gets it    is the home                       delivers it
//!                            is not, by newer routes           delivers it to direct clients, and sends it on to the home
//!                            is not, by older routes           believes the sender: it is about to hear that it is the home
//!                            may be giving the slot away       has it wait until that is decided
//! ```
//!
//! Invariants
//! - What is sent on says by newer routes where it goes, so it never comes back.
//! - Nobody hears a message twice: its publisher has one node deliver it to everybody, and all others to direct clients.
//! - The subscription of a direct client is confirmed when the other nodes know that clients listen here, except nodes that do not
//!   answer. So it hears what is published from then on.
//! - Nothing is sent to a node where nobody can be listening.

use std::collections::BTreeMap;
use std::mem;

use base::{NodeId, Slot, UnixMs};
use catalog::Args;
use net::Token;
use replication::bus::{Answers, Audience, Bus, BusCounts, Message, Questions};
use wire::resp::reply::ErrorReply;

use crate::basics::outcome::{BlockOn, CmdResult, Stop, TimeoutReply};
use crate::clients::client::{Counted, Session};
use crate::clients::frontend::Request;
use crate::clients::pubsub::Scope;
use crate::clients::tracking::Current;
use crate::data::keyspace::{Deferred, Keyspace};
use crate::policies::sharding::Sharding;
use crate::roles::Replication;
use crate::server::handler::NodeContext;
use crate::server::node::Node;

/// Other nodes send messages here for so long (ms) after the last direct client has unsubscribed: another one may come soon.
const LINGER_MS: u64 = 60_000;

/// The most bytes of held messages. Further messages are dropped, as they are when another node is slow.
const HELD_BYTES_MAX: usize = 32 << 20;

/// Its messages would come in a wrong order.
const OUTDATED: ErrorReply = ErrorReply::new("ERR this node has a newer link with messages");

/// The link by which another node sends its messages.
#[derive(Clone, Copy, Debug)]
struct Source {
    token: Token,
    /// Direct clients listen at that node.
    listens: bool,
}

/// What this node and the others tell each other.
#[derive(Debug, Default)]
pub(crate) struct MessageBus {
    /// To the other nodes. `None`: there was nothing to say yet.
    outgoing: Option<Bus>,
    sources: BTreeMap<NodeId, Source>,
    /// The other nodes were told that direct clients listen here.
    is_listening: bool,
    /// When there were some last.
    listened_at: UnixMs,
    /// Clients whose subscription waits until the others know.
    waiting: Vec<Token>,
    received: u64,
    /// Messages that wait with the replies until proxies have dropped changed keys from their caches.
    held: Vec<Message>,
    held_bytes: usize,
    /// Messages that exceeded [`HELD_BYTES_MAX`].
    dropped: u64,
}

impl MessageBus {
    /// Messages for other nodes, and how many have come from them.
    pub(crate) fn counts(&self) -> (BusCounts, u64) {
        let mut counts = self.outgoing.as_ref().map(Bus::counts).unwrap_or_default();
        counts.dropped += self.dropped;
        (counts, self.received)
    }
}

impl Node {
    /// The way to the other nodes; `None`: there is none.
    fn outgoing(&mut self) -> Option<&mut Bus> {
        if self.bus.outgoing.is_none() {
            let (replication, sharding) = (self.replication.as_ref()?, self.sharding.as_ref()?);
            match Bus::start(replication.identity().clone(), self.front.net.wake_handle()) {
                Ok(bus) => {
                    bus.set_routes(sharding.routes());
                    self.bus.outgoing = Some(bus);
                }
                Err(error) => tracing::warn!(%error, "messages do not reach other nodes"),
            }
        }
        self.bus.outgoing.as_mut()
    }

    /// There are new routes, or none any more.
    pub(crate) fn reroute_messages(&mut self) {
        if let Some(sharding) = &self.sharding {
            if let Some(bus) = &self.bus.outgoing {
                bus.set_routes(sharding.routes());
            }
            return;
        }
        let former = mem::take(&mut self.bus);
        self.front.requests.extend(former.waiting.into_iter().map(Request::Rerun));
    }

    /// Another node says whether direct clients listen there. What it publishes comes by the same link from now on.
    pub(crate) fn note_source(&mut self, node: NodeId, token: Token, listens: bool) {
        let former = self.bus.sources.insert(node, Source { token, listens });
        if former.is_some_and(|former| former.token == token) {
            return;
        }
        // There may be as many as the instance has nodes: they leave the places of agents and replicas free.
        self.front.clients.count_as(token, Counted::Node);
        if let Some(former) = former {
            self.front.close(former.token);
        }
    }

    /// Whether another node speaks by this link, and by no newer one.
    pub(crate) fn is_source(&self, node: NodeId, token: Token) -> bool {
        self.bus.sources.get(&node).is_some_and(|source| source.token == token)
    }

    /// Asks other nodes something; only the newest questions count.
    pub(crate) fn ask_nodes(&mut self, questions: Questions) {
        if let Some(bus) = self.outgoing() {
            bus.ask(questions);
        }
    }

    /// What has become of them, once.
    pub(crate) fn take_answers(&self) -> Option<Answers> {
        self.bus.outgoing.as_ref()?.take_answers()
    }

    /// Whether it is not decided yet which shard has the channel of a message from another node. `args`: `POLLUX PUBLISH ...`.
    pub(crate) fn is_undecided(&self, args: &Args<'_>) -> bool {
        let (Some(sharding), Some(channel)) = (&self.sharding, args.get(4)) else { return false };
        !args.is(2, "DIRECT") && sharding.is_fenced(Slot::of(channel))
    }

    /// Delivers what was published at another node, which says so by `session`. `version`: that of its routes.
    pub(crate) fn deliver(
        &mut self,
        node: NodeId,
        session: &Session,
        (audience, version): (Audience, u64),
        channel: &[u8],
        text: &[u8],
    ) -> Result<(), ErrorReply> {
        if !self.is_source(node, session.token) {
            return Err(OUTDATED);
        }
        self.bus.received += 1;
        let is_elsewhere = audience != Audience::Direct && self.send_home(version, channel, text);
        let audience = match audience {
            Audience::Proxied if is_elsewhere => return Ok(()),
            Audience::Everybody if is_elsewhere => Audience::Direct,
            other => other,
        };
        let is_replica = |role: &Replication| !role.is_master() && role.replaced().is_none();
        if audience != Audience::Direct && self.replication.as_deref().is_some_and(is_replica) {
            // The sender has heard of this node's promotion first.
            self.front.pubsub.kept.begin_mastership(self.env.tick);
        }
        self.front.publish(
            &mut self.env,
            Current::running(session),
            Scope::Channel,
            channel,
            text,
            audience,
        );
        Ok(())
    }

    /// Sends a message on that is for the home of its channel, if that is another node. `version`: that of the routes by which it has
    /// come here.
    fn send_home(&mut self, version: u64, channel: &[u8], text: &[u8]) -> bool {
        let Some(sharding) = &self.sharding else { return false };
        let Some(home) = sharding.home_elsewhere(channel) else { return false };
        let newest = sharding.routes().version;
        if newest < version {
            let is_new = sharding.has_no_slots();
            self.front.pubsub.kept.begin(Slot::of(channel), is_new, self.env.tick);
            return false;
        }
        if let Some(bus) = self.outgoing() {
            let to = vec![(home, Audience::Proxied)];
            bus.send(Message { to, version: newest, channel: channel.into(), text: text.into() });
        }
        true
    }

    fn publish(
        &mut self,
        keys: &Keyspace,
        current: Current,
        scope: Scope,
        channel: &[u8],
        message: &[u8],
    ) -> usize {
        let audience = match scope {
            Scope::Channel | Scope::Pattern => self.pass_on(keys, channel, message),
            Scope::ShardChannel => Audience::Everybody,
        };
        self.front.publish(&mut self.env, current, scope, channel, message, audience)
    }

    /// Publishes the messages and events of tentative writes that have become final.
    pub(crate) fn publish_deferred(&mut self, keys: &mut Keyspace, current: Current) {
        for deferred in mem::take(&mut keys.transactions.outbox) {
            match deferred {
                Deferred::Events(events) => {
                    keys.put_notices(events);
                    self.front.tell_news(&mut self.env, current, keys);
                }
                Deferred::Message { is_sharded, channel, text } => {
                    let scope = if is_sharded { Scope::ShardChannel } else { Scope::Channel };
                    self.publish(keys, current, scope, &channel, &text);
                }
            }
        }
    }

    /// Sends a message to the nodes that are to deliver it; returns who is to hear it from this one.
    fn pass_on(&mut self, keys: &Keyspace, channel: &[u8], text: &[u8]) -> Audience {
        let Some(sharding) = &self.sharding else { return Audience::Everybody };
        let (home, version) = (sharding.home_elsewhere(channel), sharding.routes().version);
        let others = self.listening_nodes().filter(|node| Some(*node) != home);
        let others = others.map(|node| (node, Audience::Direct));
        let to: Vec<(NodeId, Audience)> =
            home.map(|home| (home, Audience::Everybody)).into_iter().chain(others).collect();
        if !to.is_empty() {
            self.send_or_hold(
                keys,
                Message { to, version, channel: channel.into(), text: text.into() },
            );
        }
        if home.is_some() { Audience::Direct } else { Audience::Everybody }
    }

    /// A message may announce a write, so its subscribers must not find the old value in a cache.
    fn send_or_hold(&mut self, keys: &Keyspace, message: Message) {
        if self.bus.held_bytes > HELD_BYTES_MAX {
            self.bus.dropped += 1;
        } else if keys.interest.caches.hold().is_some() || !self.bus.held.is_empty() {
            self.bus.held_bytes +=
                size_of::<Message>() + message.channel.len() + message.text.len();
            self.bus.held.push(message);
        } else if let Some(bus) = self.outgoing() {
            bus.send(message);
        }
    }

    pub(crate) fn send_held_messages(&mut self) {
        self.bus.held_bytes = 0;
        for message in mem::take(&mut self.bus.held) {
            if let Some(bus) = self.outgoing() {
                bus.send(message);
            }
        }
    }

    /// Other nodes where direct clients listen.
    fn listening_nodes(&self) -> impl Iterator<Item = NodeId> {
        let sources = &self.bus.sources;
        let listens = move |(_, source): &(&NodeId, &Source)| {
            source.listens && self.front.net.is_open(source.token)
        };
        let known = sources.iter().filter(listens).map(|(node, _)| *node);
        // Nodes that have not heard of a new shard yet have not told it either whether clients listen there.
        let sharding = self.sharding.as_deref().filter(|_| self.front.pubsub.kept.is_new());
        let others = sharding.into_iter().flat_map(Sharding::other_nodes);
        known.chain(others.filter(move |node| !sources.contains_key(node)))
    }

    /// Tells the other nodes that direct clients listen here; returns whether all know by now.
    fn announce_listeners(&mut self) -> bool {
        self.bus.listened_at = self.env.now;
        if !self.bus.is_listening {
            let Some(bus) = self.outgoing() else { return true };
            bus.announce(true);
            self.bus.is_listening = true;
        }
        self.bus.outgoing.as_ref().is_none_or(Bus::is_announced)
    }

    /// Lets clients subscribe that have waited for other nodes, and tells those when nobody listens any more.
    #[inline]
    pub(crate) fn tend_bus(&mut self) {
        self.front.pubsub.kept.tend(self.env.tick);
        if self.bus.is_listening {
            self.tend_listeners();
        }
    }

    fn tend_listeners(&mut self) {
        let Some(bus) = &mut self.bus.outgoing else { return };
        if !self.bus.waiting.is_empty() {
            if bus.is_announced() {
                let waiting = mem::take(&mut self.bus.waiting);
                self.front.requests.extend(waiting.into_iter().map(Request::Rerun));
            }
        } else if self.front.pubsub.has_direct_clients() {
            self.bus.listened_at = self.env.now;
        } else if self.env.now.0.saturating_sub(self.bus.listened_at.0) >= LINGER_MS {
            bus.announce(false);
            self.bus.is_listening = false;
        }
    }
}

impl NodeContext<'_> {
    /// Sends `message` to all subscribers, including those at other nodes. Returns the number of deliveries at this node.
    pub(crate) fn publish(&mut self, scope: Scope, channel: &[u8], message: &[u8]) -> usize {
        self.tell_news();
        if self.command.keys.is_tentative() {
            let is_sharded = scope == Scope::ShardChannel;
            self.command.keys.defer(Deferred::Message {
                is_sharded,
                channel: channel.into(),
                text: message.into(),
            });
            return self.node.front.pubsub.count_receivers(scope, channel);
        }
        let current = Current::running(self.command.session);
        self.node.publish_deferred(self.command.keys, current);
        self.node.publish(self.command.keys, current, scope, channel, message)
    }

    /// Has a direct client wait with its subscription until the other nodes know of it.
    pub(crate) fn await_nodes(&mut self) -> CmdResult {
        let session = &*self.command.session;
        if self.node.sharding.is_none() || session.is_proxied {
            return Ok(());
        }
        let may_wait = !session.runs_transaction && self.node.scripts.running.is_none();
        if self.node.announce_listeners() || !may_wait {
            return Ok(());
        }
        self.node.bus.waiting.push(session.token);
        Err(Stop::Block(BlockOn::without_keys(None, TimeoutReply::Ok)))
    }
}
