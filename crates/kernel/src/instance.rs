//! Settings that belong to the instance and not to this process: parameters and users live in the config servers.
//!
//! ```text
//!   CONFIG SET, ACL SETUSER ... --> Wish --POLLUX STATE--> agent --REST--> config servers
//!          client is parked                                                  |
//!          reply <-- POLLUX SETTLED <-- agent <-- POLLUX SETTINGS <-- orders for all nodes
//! ```
//!
//! Invariants
//! - A client hears OK when the config servers have stored the change and this node goes by it, not before.
//! - A node that was never told its settings acts on its own: its agent or config servers are of an older version.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use net::Token;
use serde::Serialize;
use wire::resp::reply::ErrorReply;

use crate::client::Session;
use crate::node::{Node, NodeTurn, Request};
use crate::stop::{Awaited, BlockOn, CmdResult, Stop, TimeoutReply};

/// How long a client waits for the config servers, ms: an election takes a second, and a proposal may take three.
const WISH_MS: u64 = 10_000;

const IN_TRANSACTION: ErrorReply = ErrorReply::new(
    "ERR the settings of an instance cannot change inside MULTI: send this command by itself",
);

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
    wishes_made: u64,
}

#[derive(Debug)]
struct Waiting {
    wish: Wish,
    client: Token,
    /// What the client hears when it is done.
    reply: TimeoutReply,
}

/// A change for the config servers; the agent reads it as `cluster::api::Wish`.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Wish {
    pub(crate) number: u64,
    pub(crate) set: BTreeMap<String, String>,
    pub(crate) users: Vec<ChangeUser>,
    pub(crate) by: String,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ChangeUser {
    pub(crate) name: String,
    /// `None`: it is removed.
    pub(crate) rules: Option<Vec<String>>,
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
    pub(crate) fn wish(&self) -> Option<Wish> {
        let waits = |waiting: &&Waiting| {
            let session = self.clients.get(waiting.client);
            session.is_some_and(|session| is_waiting_for(session, waiting.wish.number))
        };
        self.instance.as_ref()?.wishes.iter().find(waits).map(|waiting| waiting.wish.clone())
    }

    /// What became of a change: the client that waits for it gets its reply.
    pub(crate) fn settle(&mut self, number: u64, error: Option<String>) {
        let Some(instance) = &mut self.instance else { return };
        let is_it = |waiting: &Waiting| waiting.wish.number == number;
        let Some(at) = instance.wishes.iter().position(is_it) else { return };
        let Some(Waiting { client, reply, .. }) = instance.wishes.remove(at) else { return };
        // Older ones have been given up by their clients.
        instance.wishes.drain(..at);
        let Some(session) = self.clients.get_mut(client) else { return };
        if is_waiting_for(session, number)
            && let Some(blocked) = &mut session.blocked
        {
            blocked.on.on_timeout = reply;
            let error = error.map(|why| ErrorReply::from(format!("ERR {why}")));
            self.requests.push(Request::Unblock { token: client, error });
        }
    }
}

fn is_waiting_for(session: &Session, number: u64) -> bool {
    let blocked = session.blocked.as_ref();
    blocked.is_some_and(|blocked| blocked.on.on_timeout == TimeoutReply::Unsettled { number })
}

/// Parks the client until the config servers have made the change, or not. `reply`: what it hears then.
pub(crate) fn ask_for(cx: &mut NodeTurn<'_>, wish: Wish, reply: TimeoutReply) -> CmdResult {
    if cx.turn.session.runs_transaction {
        return Err(IN_TRANSACTION.into());
    }
    let client = cx.turn.session.token;
    let clients = &cx.node.clients;
    let instance = cx.node.instance.as_mut().expect("only the node of an instance asks");
    instance.wishes_made += 1;
    let number = instance.wishes_made;
    // Forget changes whose clients have given up: only an answer of the config servers removes them otherwise.
    instance.wishes.retain(|waiting| {
        let session = clients.get(waiting.client);
        session.is_some_and(|session| is_waiting_for(session, waiting.wish.number))
    });
    instance.wishes.push_back(Waiting { wish: Wish { number, ..wish }, client, reply });
    Err(Stop::Block(BlockOn {
        keys: Vec::new(),
        awaited: Awaited::List,
        deadline: Some(cx.node.now.plus_ms(WISH_MS)),
        on_timeout: TimeoutReply::Unsettled { number },
        again: None,
    }))
}

/// Who wants a change, for the history of the instance.
pub(crate) fn asker(cx: &NodeTurn<'_>, command: &str) -> String {
    let session = &cx.turn.session;
    let user = String::from_utf8_lossy(session.user.name());
    format!("{command} of {user} at {}", session.speaker())
}
