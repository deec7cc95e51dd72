//! Subscriptions: a client has a link of its own to each shard that it listens to.
//!
//! ```text
//!   SUBSCRIBE a b        a: the shard of its hash, where PUBLISH goes too
//!   SSUBSCRIBE a         the same
//!   PSUBSCRIBE x*        all shards: a message is published in one of them
//!   SUBSCRIBE __key...   all shards: each tells of its own keys
//! ```
//!
//! The links speak RESP3, where messages are told from replies; the client gets them in its own protocol.
//!
//! When a slot has moved, its former shard publishes nothing any more. What it has said before comes by its link until that has answered
//! UNSUBSCRIBE. The new shard keeps what it publishes from then on, and is asked for it: `POLLUX MISSED`. So each message comes once,
//! whenever this proxy hears of the move.
//!
//! Invariants
//! - A subscription is confirmed when every shard that it needs has confirmed it, and no message of it comes before.
//! - The end of a subscription is confirmed when no shard counts the client as a listener any more.
//! - What a client listens to is subscribed again when a link is lost, and elsewhere when slots have moved.

use std::collections::BTreeSet;
use std::mem;

use base::{ShardId, Slot};
use catalog::CommandSpec;
use net::Token;
use wire::resp::reply::{Protocol, ReplyWriter};
use wire::resp::response::encode_command;

use super::Worker;
use super::follow::RETIRE_MS;
use super::gather::{Answer, Manner, Plan};
use super::input::Request;
use super::link::{Link, LinkId, Purpose};
use super::queue::{Due, Recipient};
use crate::map::Map;
use crate::split::KEY_EVENTS;

type Names = BTreeSet<Box<[u8]>>;

/// What a client listens to.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    pub(crate) channels: Names,
    pub(crate) patterns: Names,
    pub(crate) shard_channels: Names,
    /// A subscription is not confirmed yet: messages wait in `held`.
    is_confirming: bool,
    held: Vec<u8>,
}

/// What a name is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    Channel,
    Pattern,
    ShardChannel,
}

impl Scope {
    const ALL: [Scope; 3] = [Scope::Channel, Scope::Pattern, Scope::ShardChannel];

    /// Of `subscribe`, `punsubscribe` and their like.
    fn of(command: &str) -> Scope {
        match command.as_bytes()[0] {
            b'p' => Scope::Pattern,
            b's' if !command.starts_with("sub") => Scope::ShardChannel,
            _ => Scope::Channel,
        }
    }

    /// The commands that begin and end a subscription.
    fn words(self) -> [&'static [u8]; 2] {
        match self {
            Scope::Channel => [b"SUBSCRIBE", b"UNSUBSCRIBE"],
            Scope::Pattern => [b"PSUBSCRIBE", b"PUNSUBSCRIBE"],
            Scope::ShardChannel => [b"SSUBSCRIBE", b"SUNSUBSCRIBE"],
        }
    }

    /// Whether the shard at `place` has something to tell of the name.
    fn is_at(self, name: &[u8], map: &Map, place: usize) -> bool {
        let is_everywhere =
            self == Scope::Pattern || self == Scope::Channel && name.starts_with(KEY_EVENTS);
        is_everywhere || map.owner(Slot::of(name)) == Some(place)
    }
}

impl Subscriptions {
    pub(crate) fn is_empty(&self) -> bool {
        self.count(Scope::Channel) + self.count(Scope::ShardChannel) == 0
    }

    /// The count that a confirmation tells.
    fn count(&self, scope: Scope) -> usize {
        match scope {
            Scope::Channel | Scope::Pattern => self.channels.len() + self.patterns.len(),
            Scope::ShardChannel => self.shard_channels.len(),
        }
    }

    fn names(&self, scope: Scope) -> &Names {
        match scope {
            Scope::Channel => &self.channels,
            Scope::Pattern => &self.patterns,
            Scope::ShardChannel => &self.shard_channels,
        }
    }

    fn names_mut(&mut self, scope: Scope) -> &mut Names {
        match scope {
            Scope::Channel => &mut self.channels,
            Scope::Pattern => &mut self.patterns,
            Scope::ShardChannel => &mut self.shard_channels,
        }
    }

    /// What a shard is to be asked so that it tells all that the client wants of it.
    fn wanted_at(&self, map: &Map, place: usize) -> Vec<(Scope, Vec<Box<[u8]>>)> {
        let wanted = |scope: Scope| {
            let names = self.names(scope).iter().filter(|name| scope.is_at(name, map, place));
            (scope, names.cloned().collect::<Vec<_>>())
        };
        Scope::ALL.map(wanted).into_iter().filter(|(_, names)| !names.is_empty()).collect()
    }
}

/// The first string of an array, such as the kind of a push message.
fn first_word(array: &[u8]) -> &[u8] {
    let line = array.split(|byte| *byte == b'\n').nth(2).unwrap_or_default();
    line.strip_suffix(b"\r").unwrap_or(line)
}

impl Worker {
    /// SUBSCRIBE, PSUBSCRIBE, SSUBSCRIBE.
    pub(super) fn subscribe(
        &mut self,
        token: Token,
        spec: &'static CommandSpec,
        request: &Request<'_>,
    ) {
        if !self.begins_alone(token, request) {
            return;
        }
        let scope = Scope::of(spec.name);
        let Some(client) = self.ends.client_mut(token) else { return };
        let protocol = client.session.protocol;
        let subscriptions = client.subscriptions.get_or_insert_default();
        subscriptions.is_confirming = true;
        let (mut text, mut news) = (Vec::new(), Vec::new());
        for name in request.args.iter_from(1) {
            if subscriptions.names_mut(scope).insert(name.into()) {
                news.push(name);
            }
            confirm(&mut text, protocol, spec.name, Some(name), subscriptions.count(scope));
        }
        self.ask_channels(token, true, &[(scope, news)], text);
    }

    /// Their opposites.
    pub(super) fn unsubscribe(
        &mut self,
        token: Token,
        spec: &'static CommandSpec,
        request: &Request<'_>,
    ) {
        if !self.begins_alone(token, request) {
            return;
        }
        let scope = Scope::of(spec.name);
        let Some(client) = self.ends.client_mut(token) else { return };
        let protocol = client.session.protocol;
        let subscriptions = client.subscriptions.get_or_insert_default();
        let names: Vec<Box<[u8]>> = match request.args.len() {
            1 => subscriptions.names(scope).iter().cloned().collect(),
            _ => request.args.iter_from(1).map(Box::from).collect(),
        };
        let (mut text, mut gone) = (Vec::new(), Vec::new());
        for name in &names {
            if subscriptions.names_mut(scope).remove(name) {
                gone.push(&**name);
            }
            confirm(&mut text, protocol, spec.name, Some(name), subscriptions.count(scope));
        }
        if names.is_empty() {
            confirm(&mut text, protocol, spec.name, None, subscriptions.count(scope));
        }
        if subscriptions.is_empty() {
            self.close_listening(token, Link::is_ungreeted);
        }
        self.ask_channels(token, false, &[(scope, gone)], text);
    }

    /// Ends all subscriptions of a client without telling it. `request` is deferred until the shards have done so.
    pub(super) fn unsubscribe_before(&mut self, token: Token, request: &Request<'_>) {
        let Some(client) = self.ends.client_mut(token) else { return };
        let Some(subscriptions) = client.subscriptions.as_mut() else { return };
        let ended = Scope::ALL.map(|scope| (scope, mem::take(subscriptions.names_mut(scope))));
        client.deferred = Some(request.bytes.to_vec());
        let names = ended.each_ref().map(|(scope, names)| {
            (*scope, names.iter().map(|name| &**name).collect::<Vec<&[u8]>>())
        });
        self.close_listening(token, Link::is_ungreeted);
        self.ask_channels(token, false, &names, Vec::new());
        self.list(token);
    }

    /// Closes those links by which a client listens that `is_meant` accepts.
    fn close_listening(&mut self, token: Token, is_meant: fn(&Link) -> bool) {
        let Some(client) = self.ends.client(token) else { return };
        for id in client.links.clone() {
            let link = &self.links[id.0];
            if matches!(link.purpose, Purpose::Listen { .. }) && is_meant(link) {
                self.remove_link(id);
            }
        }
    }

    /// Has shards begin or end subscriptions; the client gets `text` when all have done so.
    fn ask_channels(
        &mut self,
        token: Token,
        begins: bool,
        names: &[(Scope, Vec<&[u8]>)],
        text: Vec<u8>,
    ) {
        let mut parts: Vec<(usize, Scope, Vec<&[u8]>)> = Vec::new();
        for place in 0..self.channel_map.shards().len() {
            // Without a link there is no subscription to end.
            if !begins && self.listening_link(token, place).is_none() {
                continue;
            }
            for (scope, names) in names {
                let is_here = |name: &&[u8]| scope.is_at(name, &self.channel_map, place);
                let here: Vec<&[u8]> = names.iter().copied().filter(is_here).collect();
                if !here.is_empty() {
                    parts.push((place, *scope, here));
                }
            }
        }
        let Some(client) = self.ends.client_mut(token) else { return };
        // Also a client that wants no replies gets these.
        let to = match client.begin() {
            Recipient::Client { token, number, begun, .. } => {
                Recipient::Client { token, number, is_silent: false, begun }
            }
            other => other,
        };
        if parts.is_empty() {
            self.deliver(to, &text);
            return self.end_confirming(token);
        }
        let profile = self.profiles.share(client.profile);
        let manner = Manner { only_reads: true, apart: None, asked_ms: self.now_ms };
        let answer = Answer { to, profile, manner, plan: Plan::Say(text) };
        let gather = self.expect_parts(answer, parts.len());
        for (part, (place, scope, names)) in parts.into_iter().enumerate() {
            if let Some(link) = self.listen_at(token, place) {
                let to = Recipient::Part { gather, part };
                self.ask_names(link, to, scope, begins, &names);
            }
        }
    }

    /// The link by which a client listens to the shard at `place`, if it has one.
    fn listening_link(&self, token: Token, place: usize) -> Option<LinkId> {
        let shard = self.channel_map.shards()[place].shard;
        let is_it = |id: &&LinkId| {
            let link = &self.links[id.0];
            let is_of_client = matches!(link.purpose, Purpose::Listen { .. });
            link.shard == shard && is_of_client && link.retired_ms.is_none()
        };
        self.ends.client(token)?.links.iter().find(is_it).copied()
    }

    /// The same link, which is opened if there is none.
    fn listen_at(&mut self, token: Token, place: usize) -> Option<LinkId> {
        if let Some(id) = self.listening_link(token, place) {
            return Some(id);
        }
        let shard = self.channel_map.shards()[place].shard;
        let client = self.ends.client(token)?;
        let profile = self.profiles.hold(client.session.user.name(), 0, Protocol::Resp3);
        let id = self.open_link(shard, profile, Purpose::Listen { client: token });
        self.profiles.release(profile);
        self.ends.client_mut(token)?.links.push(id);
        Some(id)
    }

    fn ask_names(
        &mut self,
        link: LinkId,
        to: Recipient,
        scope: Scope,
        begins: bool,
        names: &[&[u8]],
    ) {
        let command = scope.words()[usize::from(!begins)];
        let (mut request, mut replies) = (Vec::new(), 0);
        // One by one, so that each has a reply, also if that is an error.
        for name in names {
            if begins && to == Recipient::Follower {
                encode_command(&mut request, &[b"POLLUX", b"MISSED"]);
                replies += 1;
            }
            encode_command(&mut request, &[command, name]);
            replies += 1;
        }
        let due = Due { to, replies, ..Due::own(request.len(), self.now_ms) };
        self.push(link, due, &request);
    }

    /// A new connection has to be told what the client listens to.
    pub(super) fn listen_again(&mut self, token: Token, id: LinkId) {
        let place = self.channel_map.place_of(self.links[id.0].shard);
        let client = self.ends.client_mut(token);
        let subscriptions = client.and_then(|client| client.subscriptions.as_mut());
        let subscriptions = subscriptions.filter(|subscriptions| !subscriptions.is_empty());
        let (Some(place), Some(subscriptions)) = (place, subscriptions) else {
            return self.remove_link(id);
        };
        // That is what the connections before it were to be told.
        self.links[id.0].queue.drop_unheard();
        for (scope, names) in subscriptions.wanted_at(&self.channel_map, place) {
            let names: Vec<&[u8]> = names.iter().map(|name| &**name).collect();
            self.ask_names(id, Recipient::Nobody, scope, true, &names);
        }
    }

    /// Slots have moved: subscriptions go where their messages are published now.
    pub(super) fn follow_channels(&mut self) {
        let former = mem::replace(&mut self.channel_map, self.map.clone());
        let listeners: Vec<Token> = self
            .ends
            .clients()
            .filter(|client| client.is_subscribed())
            .map(|client| client.token)
            .collect();
        for token in listeners {
            for place in 0..self.channel_map.shards().len() {
                let shard = self.channel_map.shards()[place].shard;
                self.follow_names(token, shard, place, former.place_of(shard), &former);
            }
        }
    }

    fn follow_names(
        &mut self,
        token: Token,
        shard: ShardId,
        place: usize,
        former_place: Option<usize>,
        former: &Map,
    ) {
        let client = self.ends.client_mut(token);
        let Some(subscriptions) = client.and_then(|client| client.subscriptions.as_mut()) else {
            return;
        };
        let mut changes = Vec::new();
        for scope in Scope::ALL {
            for name in subscriptions.names(scope).iter() {
                let is_here = scope.is_at(name, &self.channel_map, place);
                let was_here = former_place.is_some_and(|at| scope.is_at(name, former, at));
                if is_here != was_here {
                    changes.push((scope, is_here, name.clone()));
                }
            }
        }
        if changes.is_empty() {
            return;
        }
        tracing::debug!(%shard, count = changes.len(), "subscriptions follow their slots");
        let Some(link) = self.listen_at(token, place) else { return };
        for (scope, begins, name) in changes {
            self.ask_names(link, Recipient::Follower, scope, begins, &[&name]);
        }
    }

    /// The shard of a link by which a client listens is gone. What it has published before is on its way: it comes before the answer to
    /// one more request, and then the link is closed.
    pub(super) fn hear_the_last(&mut self, id: LinkId) {
        let link = &mut self.links[id.0];
        if link.connection.is_none() {
            return self.remove_link(id);
        }
        link.retired_ms = Some(self.now_ms + RETIRE_MS);
        let mut request = Vec::new();
        encode_command(&mut request, &[b"PING"]);
        self.push(id, Due::own(request.len(), self.now_ms), &request);
    }

    /// What a shard tells a client that listens. `false`: it is the answer to something.
    pub(super) fn hear_channel(&mut self, token: Token, reply: &[u8]) -> bool {
        if reply[0] != b'>' || !first_word(reply).ends_with(b"message") {
            return false;
        }
        let Some(client) = self.ends.client_mut(token) else { return true };
        let Some(subscriptions) = &mut client.subscriptions else { return true };
        let first = if client.session.protocol == Protocol::Resp3 { b'>' } else { b'*' };
        if subscriptions.is_confirming {
            subscriptions.held.push(first);
            subscriptions.held.extend_from_slice(&reply[1..]);
            let held = subscriptions.held.len() as u64;
            let bound = self.view.settings.messages.hard_bytes;
            if bound > 0 && held > bound {
                tracing::warn!(held, "client closed: its subscription takes too long");
                self.close_client(token);
            }
        } else {
            self.tell(token, &[&[first], &reply[1..]]);
        }
        true
    }

    /// Everything that the client has asked is answered: it may hear the messages that had to wait. If it listens to nothing any more,
    /// its links are closed.
    pub(super) fn end_confirming(&mut self, token: Token) {
        let Some(client) = self.ends.client_mut(token) else { return };
        let Some(subscriptions) = &mut client.subscriptions else { return };
        if subscriptions.is_empty() {
            client.subscriptions = None;
            self.close_listening(token, |_| true);
        } else if mem::take(&mut subscriptions.is_confirming) {
            let held = mem::take(&mut subscriptions.held);
            self.tell(token, &[&held]);
        }
    }
}

fn confirm(
    out: &mut Vec<u8>,
    protocol: Protocol,
    command: &str,
    name: Option<&[u8]>,
    count: usize,
) {
    let mut reply = ReplyWriter::new(out, protocol);
    reply.push(3);
    reply.bulk(command.as_bytes());
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.count(count);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::tests::routes;

    #[test]
    fn names_belong_to_shards() {
        let map = Map::new(&routes(3));
        let check = |command: &str, name: &str, expect: &[usize]| {
            let is_at = |place: &usize| Scope::of(command).is_at(name.as_bytes(), &map, *place);
            let places: Vec<usize> = (0..3).filter(is_at).collect();
            assert_eq!(places, expect, "{command} {name}");
        };
        check("subscribe", "a", &[2]);
        check("ssubscribe", "b", &[0]);
        check("ssubscribe", "__key", &[1]);
        check("psubscribe", "a", &[0, 1, 2]);
        check("subscribe", "__keyspace@0__:a", &[0, 1, 2]);
    }

    #[test]
    fn scopes_of_commands() {
        for scope in Scope::ALL {
            for word in scope.words() {
                let name = String::from_utf8(word.to_ascii_lowercase()).unwrap();
                assert_eq!(Scope::of(&name), scope, "{name}");
            }
        }
    }

    #[test]
    fn first_words() {
        assert_eq!(first_word(b">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$0\r\n\r\n"), b"message");
        assert_eq!(first_word(b"*1\r\n$4\r\nPING\r\n"), b"PING");
        assert_eq!(first_word(b"-ERR no\r\n"), b"");
        assert_eq!(first_word(b""), b"");
    }
}
