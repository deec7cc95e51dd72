//! The peers thread calls the other proxies of the instance, and answers their calls. A node relays the calls.
//!
//! ```text
//!   COMMAND <id of the caller> <request>     a subcommand of CLIENT, or SCRIPT KILL; the answer has the lines of all workers
//!   FIND <id> <empty>                        whether this client exists
//!   INVALIDATE <id> <keys>                   the same, and the client gets the invalidation
//!   LOAD 0 <host>                            each proxy of this host answers with its id and its number of clients
//! ```
//!
//! Invariants
//! - A worker gets exactly one result for each question, after [`CALL_MS`] at the latest.
//! - If an invalidation may be lost, its recipient is told to forget all keys, or the redirect is reported as broken.

mod balance;
mod exchanges;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use balance::Balancer;
use base::ProxyId;
use base::number::parse_i64;
use exchanges::Exchanges;
use net::{Backend, Driver, Event, Token};
use protocol::Verb;
use protocol::proxied::{ANSWER_MS, COMMAND_CALL, Census, Note, proxy_of_client};
use slab::Slab;

use crate::commands::all_clients::ClientCommand;
use crate::conf::Conf;
use crate::hub::{Hub, Message, PeerMessage, Phase, ReplyTo};
use crate::link::PATIENCE_MS;
use crate::relay::messages::everything;
use crate::request::clients_reply::{MISSING, NO, YES};
use crate::request::parse_commands;

const FIND_CALL: &[u8] = b"FIND";
const INVALIDATE_CALL: &[u8] = b"INVALIDATE";
const LOAD_CALL: &[u8] = b"LOAD";
/// How long a call waits for the node, ms. The node gives up on silent proxies earlier.
const CALL_MS: u64 = ANSWER_MS + 1000;
/// The most open calls in each direction.
const CALLS_MAX: usize = 1 << 16;
/// The time between two checks for overdue calls and lost invalidations, ms.
const BEAT_MS: u64 = 500;
/// For how long a lost invalidation is repeated, ms. A proxy that is cut off closes its clients earlier.
const REPEAT_MS_MAX: u64 = 3 * PATIENCE_MS;

/// A tracking client of this proxy, and the client of another proxy that gets its invalidations.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Redirect {
    from: (usize, Token),
    to: u64,
    is_resp3: bool,
}

/// What happens with the answers to a call.
#[derive(Clone, Copy, Debug)]
enum Sequel {
    Reply(ReplyTo),
    Balance,
    /// `since_ms`: the time of the first attempt.
    Invalidation {
        redirect: Redirect,
        since_ms: u64,
    },
}

#[derive(Debug)]
struct Outgoing {
    link: Token,
    sent_ms: u64,
    sequel: Sequel,
    /// The kind, id and body of a call to one proxy. If the client has left that proxy, all proxies get the call.
    fallback: Option<(&'static [u8], u64, Vec<u8>)>,
}

/// A call of another proxy that waits for workers.
#[derive(Debug)]
struct Incoming {
    link: Token,
    number: u64,
    missing: usize,
    text: Vec<u8>,
}

#[derive(Debug)]
pub(crate) struct Peers {
    hub: Arc<Hub>,
    exchanges: Exchanges,
    balancer: Balancer,
    /// By their tags.
    outgoing: BTreeMap<u64, Outgoing>,
    last_tag: u64,
    incoming: Slab<Incoming>,
    /// The redirects that may have lost an invalidation, each with the time of that invalidation.
    lost: HashMap<Redirect, u64>,
    now_ms: u64,
    next_beat_ms: u64,
    /// When an exchange was last available.
    joined_ms: u64,
}

impl Peers {
    pub(crate) fn new(conf: Arc<Conf>, hub: Arc<Hub>) -> io::Result<Peers> {
        let net = Driver::with(Backend::Epoll)?;
        assert!(hub.peers_wake.set(net.wake_handle()).is_ok(), "a proxy has one peers thread");
        Ok(Peers {
            balancer: Balancer::new(Arc::clone(&conf), Arc::clone(&hub)),
            hub,
            exchanges: Exchanges::new(net, conf),
            outgoing: BTreeMap::new(),
            last_tag: 0,
            incoming: Slab::new(),
            lost: HashMap::new(),
            now_ms: 0,
            next_beat_ms: 0,
            joined_ms: 0,
        })
    }

    /// Serves until the proxy ends.
    pub(crate) fn run(mut self) -> io::Result<()> {
        while self.hub.view().phase != Phase::Ended {
            let next_ms = self.exchanges.next_join_ms().unwrap_or(u64::MAX).min(self.next_beat_ms);
            self.turn(Duration::from_millis(next_ms.saturating_sub(self.now_ms)))?;
        }
        Ok(())
    }

    pub(crate) fn turn(&mut self, patience: Duration) -> io::Result<()> {
        let mut events = Vec::new();
        self.exchanges.net.wait(Some(patience), &mut events)?;
        self.now_ms = self.hub.now_ms();
        for event in events {
            match event {
                Event::Received { token, .. } => self.receive(token),
                Event::Ended { token } | Event::Closed { token, .. } => {
                    self.exchanges.lose(token, self.now_ms)
                }
                Event::Accepted { .. } | Event::AcceptFailed { .. } | Event::Woken => {}
            }
        }
        self.keep_joined();
        self.hub.take_peer_messages().into_iter().for_each(|message| self.take_message(message));
        if self.next_beat_ms <= self.now_ms {
            self.beat();
        }
        self.exchanges.net.flush();
        drop(self.exchanges.net.take_spent());
        Ok(())
    }

    fn keep_joined(&mut self) {
        let hub = &self.hub;
        self.exchanges.follow(&hub.view().routes);
        self.exchanges.join(|| hub.census(), self.now_ms);
        if let Some((_, others)) = self.exchanges.best(self.now_ms) {
            self.joined_ms = self.now_ms;
            hub.set_others(others);
        } else if self.now_ms - self.joined_ms > PATIENCE_MS {
            // The nodes may have been rolled back to a version that relays no calls.
            hub.set_others(Census::default());
        }
    }

    fn beat(&mut self) {
        self.next_beat_ms = self.now_ms + BEAT_MS;
        let has_failed = |_: &u64, call: &mut Outgoing| {
            self.now_ms - call.sent_ms > CALL_MS || !self.exchanges.has(call.link)
        };
        for (_, call) in self.outgoing.extract_if(.., has_failed).collect::<Vec<_>>() {
            self.finish(call.sequel, MISSING.to_vec());
        }
        for (redirect, since_ms) in std::mem::take(&mut self.lost) {
            self.invalidate(redirect, everything(redirect.is_resp3), since_ms);
        }
        if let Some(host) = self.balancer.begin_round(self.now_ms) {
            self.call(None, LOAD_CALL, 0, host.as_bytes(), Sequel::Balance);
        }
    }

    fn take_message(&mut self, message: PeerMessage) {
        match message {
            PeerMessage::Command { to, target, caller, request } => {
                self.call(target, COMMAND_CALL, caller, &request, Sequel::Reply(to));
            }
            PeerMessage::Find { to, client } => {
                self.call(Some(proxy_of_client(client)), FIND_CALL, client, b"", Sequel::Reply(to));
            }
            PeerMessage::Changed { from, to, keys, is_resp3 } => {
                self.invalidate(Redirect { from, to, is_resp3 }, &keys, self.now_ms);
            }
            PeerMessage::Reply { call, text } => {
                let open = &mut self.incoming[call];
                open.text.extend_from_slice(&text);
                open.missing -= 1;
                if open.missing == 0 {
                    let Incoming { link, number, text, .. } = self.incoming.remove(call);
                    self.answer(link, number, &text);
                }
            }
        }
    }

    fn invalidate(&mut self, redirect: Redirect, keys: &[u8], since_ms: u64) {
        // A handover may have brought the recipient to this proxy, or to a third proxy.
        if let Some((worker, to)) = self.hub.find_redirect_target(redirect.to) {
            return self.hub.post(
                worker,
                Message::Changed { from: Some(redirect.from), to, keys: keys.to_vec() },
            );
        }
        let target = (since_ms == self.now_ms).then(|| proxy_of_client(redirect.to));
        let sequel = Sequel::Invalidation { redirect, since_ms };
        self.call(target, INVALIDATE_CALL, redirect.to, keys, sequel);
    }

    fn call(
        &mut self,
        target: Option<ProxyId>,
        kind: &'static [u8],
        id: u64,
        body: &[u8],
        sequel: Sequel,
    ) {
        self.last_tag += 1;
        let fallback = target.map(|_| (kind, id, body.to_vec()));
        let target = target.map_or_else(|| "*".to_owned(), |proxy| proxy.to_string());
        let (tag, id) = (self.last_tag.to_string(), id.to_string());
        let words = [tag.as_bytes(), target.as_bytes(), kind, id.as_bytes(), body];
        if self.outgoing.len() < CALLS_MAX
            && let Some((link, _)) = self.exchanges.best(self.now_ms)
            && self.exchanges.send(link, Verb::Ask, &words)
        {
            self.outgoing
                .insert(self.last_tag, Outgoing { link, sent_ms: self.now_ms, sequel, fallback });
        } else {
            self.finish(sequel, MISSING.to_vec());
        }
    }

    fn finish(&mut self, sequel: Sequel, text: Vec<u8>) {
        match sequel {
            Sequel::Reply(to) => self.hub.reply(to, text),
            Sequel::Balance => self.balancer.end_round(&text),
            Sequel::Invalidation { .. } if text.starts_with(YES) => {}
            Sequel::Invalidation { redirect, since_ms } => {
                if text == NO || self.now_ms - since_ms > REPEAT_MS_MAX {
                    let (worker, client) = redirect.from;
                    self.hub.post(worker, Message::RedirectBroken { client });
                } else {
                    self.lost.entry(redirect).or_insert(since_ms);
                }
            }
        }
    }

    fn receive(&mut self, link: Token) {
        for note in self.exchanges.receive(link) {
            match note {
                Note::Answers { tag, is_complete, mut text } => {
                    let Some(call) = self.outgoing.remove(&tag) else { continue };
                    if !is_complete {
                        text.extend_from_slice(MISSING);
                    }
                    match call.fallback.filter(|_| text.is_empty()) {
                        Some((kind, id, body)) => self.call(None, kind, id, &body, call.sequel),
                        None => self.finish(call.sequel, text),
                    }
                }
                Note::Call { number, words } => {
                    if self.serve(link, number, &words).is_none() {
                        self.answer(link, number, MISSING);
                    }
                }
                Note::Caller(_)
                | Note::Locked
                | Note::Skipped(_)
                | Note::Unconfirmed
                | Note::Others(_) => {}
            }
        }
    }

    /// Begins to answer a call. `None`: the call is not understood, or too many calls are open.
    fn serve(&mut self, link: Token, number: u64, words: &[Vec<u8>]) -> Option<()> {
        let [kind, id, body] = words else { return None };
        let id = u64::try_from(parse_i64(id)?).ok()?;
        let target = (kind != COMMAND_CALL).then(|| self.hub.find_redirect_target(id)).flatten();
        match (kind.as_slice(), target) {
            (FIND_CALL | INVALIDATE_CALL, None) if !self.hub.is_only_home_of(id) => {
                self.answer(link, number, b"")
            }
            (FIND_CALL | INVALIDATE_CALL, None) => self.answer(link, number, NO),
            (FIND_CALL, Some(_)) => self.answer(link, number, YES),
            (INVALIDATE_CALL, Some((worker, to))) => {
                self.hub.post(worker, Message::Changed { from: None, to, keys: body.clone() });
                self.answer(link, number, YES);
            }
            (LOAD_CALL, _) => {
                let load = self.balancer.load(body);
                self.answer(link, number, load.as_bytes());
            }
            (COMMAND_CALL, _) if self.hub.workers() == 0 => self.answer(link, number, b""),
            (COMMAND_CALL, _) if self.incoming.len() < CALLS_MAX => {
                let request = parse_commands(body).pop()?;
                let command =
                    ClientCommand::parse(&self.hub, request.spec?, &request.args(), id).ok()?;
                let missing = command.parts(&self.hub);
                let call =
                    self.incoming.insert(Incoming { link, number, missing, text: Vec::new() });
                (0..missing).for_each(|part| command.begin(&self.hub, part, ReplyTo::Call(call)));
            }
            _ => return None,
        }
        Some(())
    }

    /// If the link is gone or full, the node reports this proxy as missing.
    fn answer(&mut self, link: Token, number: u64, text: &[u8]) {
        self.exchanges.send(link, Verb::Answer, &[number.to_string().as_bytes(), text]);
    }
}
