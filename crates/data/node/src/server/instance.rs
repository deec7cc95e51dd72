//! Settings that belong to the instance and not to this process: parameters and users live in the config servers.
//!
//! ```text
//!   CONFIG SET, ACL SETUSER ... --> here --POLLUX STATE--> agent --REST--> config servers
//!          client is parked                                                  |
//!          reply <-- POLLUX SETTLED <-- agent <-- POLLUX SETTINGS <-- orders for all nodes
//! ```
//!
//! Invariants
//! - A client hears OK when the config servers have stored the change and this node goes by it, not before.
//! - Inside MULTI a change holds on this node at once, as the next commands must see it. EXEC asks for all its changes together, and
//!   its reply waits. Changes that the config servers refuse are taken back, and their replies become errors.
//! - A node that was never told its settings acts on its own: its agent or config servers are of an older version.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::ops::Range;

use net::Token;
use protocol::message::ChangeRequest;
use protocol::parameters::known_name;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use crate::basics::outcome::{BlockOn, CmdResult, Stop, TimeoutReply};
use crate::clients::client::Session;
use crate::clients::frontend::Request;
use crate::server::handler::NodeContext;
use crate::server::node::Node;

/// How long a client waits for the config servers, ms: an election takes a second, and a proposal may take three.
const WISH_MS: u64 = 10_000;
/// Changes that wait for the config servers, at most, before a transaction may add one.
const WISHES_MAX: usize = 1024;

const TOO_MANY: ErrorReply =
    ErrorReply::new("ERR too many changes wait for the config servers: try again later");

/// The node's part in changes of the settings.
#[derive(Debug, Default)]
pub(crate) struct InstanceSettings {
    pub(crate) instance: String,
    /// Where clients reach its master; `None`: the agent or the config servers are of an older version.
    pub(crate) endpoint: Option<SocketAddr>,
    /// The instance has `port 0`.
    pub(crate) has_no_plain_port: bool,
    /// Changes that clients wait for, oldest first.
    wishes: VecDeque<Waiting>,
    pub(crate) wishes_made: u64,
    /// The changes of the transaction that runs, and where their replies are.
    gathered: Option<(ChangeRequest, Vec<Range<usize>>)>,
    /// Replies of EXEC that wait, by the number of their change.
    held: BTreeMap<u64, HeldReply>,
    /// The JSON of the newest `POLLUX SETTINGS`.
    pub(crate) told: Vec<u8>,
}

/// The reply of a transaction that has changed settings.
#[derive(Debug)]
struct HeldReply {
    client: Token,
    bytes: Vec<u8>,
    /// Where the replies of those commands are, ascending.
    changes: Vec<Range<usize>>,
    /// What the config servers have said; `None`: nothing yet.
    outcome: Option<Result<(), ErrorReply>>,
}

#[derive(Debug)]
struct Waiting {
    wish: ChangeRequest,
    client: Token,
    /// What the client hears when it is done. `None`: the change is of a transaction, and holds here already. So it is asked for also
    /// when the client is gone.
    reply: Option<TimeoutReply>,
}

impl Node {
    /// Where clients reach the master of the instance, or that of this shard, as far as this node was told.
    pub(crate) fn endpoint(&self) -> Option<SocketAddr> {
        match &self.sharding {
            Some(sharding) => sharding.master_address(),
            None => self.instance.as_ref()?.endpoint,
        }
    }

    /// The port of this node for clients. Where there is one shard, nodes take turns at that of the endpoint.
    pub(crate) fn client_port(&self) -> Option<u16> {
        let own = self.sharding.as_ref().and_then(|sharding| sharding.own_address());
        own.or_else(|| self.endpoint()).map(|address| address.port())
    }

    /// The oldest change that a client waits for.
    pub(crate) fn wish(&self) -> Option<ChangeRequest> {
        let waits = |waiting: &&Waiting| {
            waiting.reply.is_none()
                || is_waiting(self.front.clients.get(waiting.client), waiting.wish.number)
        };
        self.instance.as_ref()?.wishes.iter().find(waits).map(|waiting| waiting.wish.clone())
    }

    /// What became of a change: the client that waits for it gets its reply. Returns whether the change has to be taken back here.
    pub(crate) fn settle(&mut self, number: u64, error: Option<String>) -> bool {
        let Some(instance) = &mut self.instance else { return false };
        let is_it = |waiting: &Waiting| waiting.wish.number == number;
        let Some(at) = instance.wishes.iter().position(is_it) else { return false };
        let Some(Waiting { client, reply, .. }) = instance.wishes.remove(at) else { return false };
        // Older ones have been given up by their clients.
        instance.wishes.drain(..at);
        let is_void = reply.is_none() && error.is_some();
        let mut error = error.map(|why| ErrorReply::from(format!("ERR {why}")));
        if let Some(held) = instance.held.get_mut(&number) {
            held.outcome = Some(error.take().map_or(Ok(()), Err));
        }
        if is_waiting(self.front.clients.get(client), number)
            && let Some(blocked) =
                self.front.clients.get_mut(client).and_then(|it| it.blocked.as_mut())
        {
            blocked.on.on_timeout = reply.unwrap_or(blocked.on.on_timeout);
            self.front.requests.push(Request::Unblock { token: client, error });
        }
        is_void
    }

    /// The reply of the EXEC that waits for this change; `None`: no EXEC does. `unsettled` is what its changes are answered if the config
    /// servers have said nothing.
    pub(crate) fn held_reply(&self, number: u64, unsettled: ErrorReply) -> Option<Vec<u8>> {
        let held = self.instance.as_ref()?.held.get(&number)?;
        let Err(error) = held.outcome.clone().unwrap_or(Err(unsettled)) else {
            return Some(held.bytes.clone());
        };
        let (mut reply, mut at) = (Vec::new(), 0);
        for change in &held.changes {
            reply.extend_from_slice(&held.bytes[at..change.start]);
            // Errors are the same in both protocols.
            ReplyWriter::new(&mut reply, Protocol::Resp2).error(&error);
            at = change.end;
        }
        reply.extend_from_slice(&held.bytes[at..]);
        Some(reply)
    }

    /// Whether a transaction may change settings.
    pub(crate) fn check_wishes(&self) -> Result<(), ErrorReply> {
        let is_full = self.instance.as_ref().is_some_and(|it| it.wishes.len() >= WISHES_MAX);
        if is_full { Err(TOO_MANY) } else { Ok(()) }
    }
}

fn is_waiting(session: Option<&Session>, number: u64) -> bool {
    let blocked = session.and_then(|session| session.blocked.as_ref());
    blocked.is_some_and(|blocked| blocked.on.on_timeout == TimeoutReply::Unsettled { number })
}

/// Parks the client until the config servers have made the change, or not. `reply`: what it hears then.
///
/// Inside MULTI the caller has made the change on this node, and [`end_transaction`] asks for it.
pub(crate) fn ask_for(
    cx: &mut NodeContext<'_>,
    wish: ChangeRequest,
    reply: TimeoutReply,
) -> CmdResult {
    if !cx.command.session.runs_transaction {
        return Err(Stop::Block(wait_for(cx, wish, Some(reply))));
    }
    let begin = cx.command.reply.buffer().len();
    match reply {
        TimeoutReply::Count(count) => cx.command.reply.count(count),
        _ => cx.command.reply.ok(),
    }
    let instance = cx.node.instance.as_mut().expect("only the node of an instance asks");
    let (all, changes) = instance.gathered.get_or_insert_default();
    changes.push(begin..cx.command.reply.buffer().len());
    for (name, value) in wish.set {
        // The later value counts, however the parameter is spelled.
        all.set.retain(|earlier, _| known_name(earlier) != known_name(&name));
        all.set.insert(name, value);
    }
    all.users.extend(wish.users);
    all.by = wish.by;
    Ok(())
}

/// EXEC has run its commands, and its reply begins at `begin`. If they have changed settings, the reply waits for the config servers.
pub(crate) fn end_transaction(cx: &mut NodeContext<'_>, begin: usize) -> CmdResult {
    let gathered = cx.node.instance.as_mut().and_then(|instance| instance.gathered.take());
    let Some((wish, changes)) = gathered else { return Ok(()) };
    let held = HeldReply {
        client: cx.command.session.token,
        bytes: cx.command.reply.buffer().split_off(begin),
        changes: changes.iter().map(|change| change.start - begin..change.end - begin).collect(),
        outcome: None,
    };
    let on = wait_for(cx, wish, None);
    let instance = cx.node.instance.as_mut().expect("it has gathered changes");
    instance.held.insert(instance.wishes_made, held);
    Err(Stop::Block(on))
}

fn wait_for(cx: &mut NodeContext<'_>, wish: ChangeRequest, reply: Option<TimeoutReply>) -> BlockOn {
    let client = cx.command.session.token;
    let clients = &cx.node.front.clients;
    let instance = cx.node.instance.as_mut().expect("only the node of an instance asks");
    instance.wishes_made += 1;
    let number = instance.wishes_made;
    // Forget changes whose clients have given up: only an answer of the config servers removes them otherwise.
    instance.wishes.retain(|waiting| {
        waiting.reply.is_none() || is_waiting(clients.get(waiting.client), waiting.wish.number)
    });
    instance.held.retain(|number, held| is_waiting(clients.get(held.client), *number));
    instance.wishes.push_back(Waiting { wish: ChangeRequest { number, ..wish }, client, reply });
    BlockOn::without_keys(
        Some(cx.node.env.now.plus_ms(WISH_MS)),
        TimeoutReply::Unsettled { number },
    )
}

/// Who wants a change, for the history of the instance.
pub(crate) fn asker(cx: &NodeContext<'_>, command: &str) -> String {
    let session = &cx.command.session;
    let user = String::from_utf8_lossy(session.user.name());
    format!("{command} of {user} at {}", session.speaker())
}
