//! Who listens to which channel.
//!
//! Invariants
//! - A client is listed under a name exactly while the name is in its `Subscriptions`.
//! - Whether a client came by a proxy does not change while it is subscribed.

mod kept;

use std::collections::{BTreeMap, BTreeSet};

use base::glob;
use hashbrown::HashMap;
use kept::Kept;
use net::Token;
use replication::bus::Audience;
use wire::resp::reply::{Protocol, ReplyWriter};

use crate::clients::client::{Names, Session, Subscriptions};
use crate::clients::frontend::Frontend;
use crate::clients::tracking::Current;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;

/// The three kinds of names that a client can listen to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    Channel,
    Pattern,
    ShardChannel,
}

impl Scope {
    /// Names of a session in this scope.
    pub(crate) fn of(self, subscriptions: &mut Subscriptions) -> &mut Names {
        match self {
            Scope::Channel => &mut subscriptions.channels,
            Scope::Pattern => &mut subscriptions.patterns,
            Scope::ShardChannel => &mut subscriptions.shard_channels,
        }
    }
}

type Listeners = BTreeSet<Token>;

/// Listeners by name.
#[derive(Debug, Default)]
pub struct PubSub {
    channels: HashMap<Box<[u8]>, Listeners, foldhash::fast::RandomState>,
    patterns: BTreeMap<Box<[u8]>, Listeners>,
    shard_channels: HashMap<Box<[u8]>, Listeners, foldhash::fast::RandomState>,
    /// Subscriptions to channels and patterns by clients that came without a proxy.
    direct: usize,
    /// For subscribers whose proxies have not heard yet that slots or the mastership have come here.
    pub(crate) kept: Kept,
}

/// Whether other nodes have to know of the subscription.
fn is_direct(scope: Scope, session: &Session) -> bool {
    scope != Scope::ShardChannel && !session.is_proxied
}

impl PubSub {
    /// How many deliveries a message in this channel would have at this node.
    pub(crate) fn count_receivers(&self, scope: Scope, channel: &[u8]) -> usize {
        if scope == Scope::ShardChannel {
            return self.shard_channels.get(channel).map_or(0, Listeners::len);
        }
        let patterns = self.patterns.iter().filter(|it| glob::matches(it.0, channel, false));
        patterns.map(|it| it.1).chain(self.channels.get(channel)).map(Listeners::len).sum()
    }

    /// Returns whether the client did not listen to the name before.
    pub(crate) fn subscribe(&mut self, scope: Scope, name: &[u8], session: &mut Session) -> bool {
        let listeners = match scope {
            Scope::Channel => self.channels.entry(name.into()).or_default(),
            Scope::Pattern => self.patterns.entry(name.into()).or_default(),
            Scope::ShardChannel => self.shard_channels.entry(name.into()).or_default(),
        };
        let is_new = listeners.insert(session.token);
        if is_new {
            self.direct += usize::from(is_direct(scope, session));
            scope.of(&mut session.subscriptions).insert(name);
        }
        is_new
    }

    pub(crate) fn unsubscribe(&mut self, scope: Scope, name: &[u8], session: &mut Session) {
        scope.of(&mut session.subscriptions).remove(name);
        let Some(listeners) = self.listeners_mut(scope, name) else { return };
        let was_listed = listeners.remove(&session.token);
        if listeners.is_empty() {
            match scope {
                Scope::Channel => drop(self.channels.remove(name)),
                Scope::Pattern => drop(self.patterns.remove(name)),
                Scope::ShardChannel => drop(self.shard_channels.remove(name)),
            }
        }
        self.direct -= usize::from(was_listed && is_direct(scope, session));
    }

    /// Whether clients that came without a proxy listen to channels or patterns.
    pub(crate) fn has_direct_clients(&self) -> bool {
        self.direct > 0
    }

    /// Forgets a client that goes, or starts anew.
    pub(crate) fn unsubscribe_all(&mut self, session: &mut Session) {
        for scope in [Scope::Channel, Scope::Pattern, Scope::ShardChannel] {
            for name in scope.of(&mut session.subscriptions).in_order() {
                self.unsubscribe(scope, &name, session);
            }
        }
    }

    fn listeners_mut(&mut self, scope: Scope, name: &[u8]) -> Option<&mut Listeners> {
        match scope {
            Scope::Channel => self.channels.get_mut(name),
            Scope::Pattern => self.patterns.get_mut(name),
            Scope::ShardChannel => self.shard_channels.get_mut(name),
        }
    }

    /// Active channels (`Scope::Pattern` is not asked for) that match `pattern`, in no order.
    pub(crate) fn names<'a>(
        &'a self,
        scope: Scope,
        pattern: Option<&'a [u8]>,
    ) -> impl Iterator<Item = &'a [u8]> {
        let map = if scope == Scope::Channel { &self.channels } else { &self.shard_channels };
        map.keys()
            .map(|name| &**name)
            .filter(move |name| pattern.is_none_or(|pattern| glob::matches(pattern, name, false)))
    }

    pub(crate) fn listeners(&self, scope: Scope, name: &[u8]) -> usize {
        let listeners = match scope {
            Scope::Channel => self.channels.get(name),
            Scope::Pattern => self.patterns.get(name),
            Scope::ShardChannel => self.shard_channels.get(name),
        };
        listeners.map_or(0, BTreeSet::len)
    }

    /// Shard channels that somebody listens to, as far as they are wanted.
    pub(crate) fn shard_channels_where(&self, is_wanted: impl Fn(&[u8]) -> bool) -> Vec<Box<[u8]>> {
        self.shard_channels.keys().filter(|name| is_wanted(name)).cloned().collect()
    }

    /// Writes the messages that a client has missed for a channel or pattern that it has just subscribed to.
    pub(crate) fn catch_up(
        &self,
        scope: Scope,
        name: &[u8],
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) {
        for message in self.kept.missed(scope, name) {
            push_kept(out, protocol, (scope, name), message);
        }
    }

    /// Writes the messages of this mastership for a subscriber that comes from the former master.
    pub(crate) fn replay_mastership(
        &self,
        names: &[(Scope, &[u8])],
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) {
        for (at, message) in self.kept.of_mastership(names) {
            push_kept(out, protocol, names[at], message);
        }
    }

    pub fn channels(&self) -> usize {
        self.channels.len()
    }

    /// Distinct patterns that somebody listens to (PUBSUB NUMPAT).
    pub fn patterns(&self) -> usize {
        self.patterns.len()
    }

    pub fn shard_channels(&self) -> usize {
        self.shard_channels.len()
    }
}

impl Frontend {
    /// Tells clients that track keys, and subscribers to keyspace events, what has happened. The latter hear of the keys of
    /// this node only.
    #[cold]
    pub(crate) fn tell_news(
        &mut self,
        env: &mut Environment,
        current: Current,
        keys: &mut Keyspace,
    ) {
        let changes = keys.interest.take_changes();
        if !changes.is_empty() {
            self.invalidate(env, current, changes, keys.store().graveyard());
            self.follow_trackers(keys);
        }
        let notices = keys.take_notices();
        let has_listeners = !self.pubsub.channels.is_empty() || !self.pubsub.patterns.is_empty();
        if !has_listeners && !self.pubsub.kept.keeps_all() {
            return;
        }
        let wanted = keys.wanted();
        for notice in notices {
            notice.messages(wanted, |channel, message| {
                self.publish(env, current, Scope::Channel, channel, message, Audience::Everybody);
            });
        }
    }

    /// Sends `message` to those of the audience who listen; returns the number of deliveries.
    pub(crate) fn publish(
        &mut self,
        env: &mut Environment,
        current: Current,
        scope: Scope,
        channel: &[u8],
        message: &[u8],
        audience: Audience,
    ) -> usize {
        let is_shard = scope == Scope::ShardChannel;
        let Frontend { pubsub, clients, .. } = self;
        if audience != Audience::Direct {
            pubsub.kept.add(scope, channel, message);
        }
        let mut is_meant = |token: &Token| match audience {
            Audience::Everybody => true,
            Audience::Direct => !clients.is_proxied(*token),
            Audience::Proxied => clients.is_proxied(*token),
        };
        let mut meant = |listeners: &Listeners| -> Vec<Token> {
            listeners.iter().copied().filter(&mut is_meant).collect()
        };
        let channels = if is_shard { &pubsub.shard_channels } else { &pubsub.channels };
        let direct = channels.get(channel).map(&mut meant).unwrap_or_default();
        let matching: Vec<(Box<[u8]>, Vec<Token>)> = pubsub
            .patterns
            .iter()
            .filter(|(pattern, _)| !is_shard && glob::matches(pattern, channel, false))
            .map(|(pattern, listeners)| (pattern.clone(), meant(listeners)))
            .collect();
        let kind: &[u8] = if is_shard { b"smessage" } else { b"message" };
        for token in &direct {
            self.push(env, current, *token, &[kind, channel, message]);
        }
        let mut deliveries = direct.len();
        for (pattern, listeners) in &matching {
            for token in listeners {
                self.push(env, current, *token, &[b"pmessage", pattern, channel, message]);
            }
            deliveries += listeners.len();
        }
        deliveries
    }

    /// Ends the subscriptions of direct clients to these shard channels: their messages come from another shard now. The clients are
    /// told. Proxies end theirs themselves.
    pub(crate) fn end_shard_channels(&mut self, names: &[Box<[u8]>]) {
        for name in names {
            let listeners = self.pubsub.shard_channels.get(name).cloned().unwrap_or_default();
            for token in listeners {
                let session = self.clients.get_mut(token).filter(|session| !session.is_proxied);
                let Some(session) = session else { continue };
                self.pubsub.unsubscribe(Scope::ShardChannel, name, session);
                let left = session.subscriptions.shard_channels.len();
                let Some(mut writer) = self.output(token) else { continue };
                writer.push(3);
                writer.bulk(b"sunsubscribe");
                writer.bulk(name);
                writer.count(left);
            }
        }
    }

    /// Appends out-of-band data for a client that listens. What the running client gets leaves behind the
    /// reply to its command.
    fn push(&mut self, env: &mut Environment, current: Current, token: Token, parts: &[&[u8]]) {
        let Some(protocol) = current.protocol(self, token) else { return };
        self.proxies.note_message(token);
        if self.proxies.parked.has(token) {
            return self.proxies.parked.keep(token, |kept| push(kept, protocol, parts));
        }
        self.touch(token);
        let Some(output) = self.net.output(token) else { return };
        push(output.chunk(), protocol, parts);
        self.bound_told(env, token, true);
    }
}

fn push_kept(
    out: &mut Vec<u8>,
    protocol: Protocol,
    (scope, name): (Scope, &[u8]),
    (channel, text): (&[u8], &[u8]),
) {
    match scope {
        Scope::Channel => push(out, protocol, &[b"message", channel, text]),
        Scope::Pattern => push(out, protocol, &[b"pmessage", name, channel, text]),
        Scope::ShardChannel => push(out, protocol, &[b"smessage", channel, text]),
    }
}

fn push(out: &mut Vec<u8>, protocol: Protocol, parts: &[&[u8]]) {
    let mut writer = ReplyWriter::new(out, protocol);
    writer.push(parts.len());
    for part in parts {
        writer.bulk(part);
    }
}

#[cfg(test)]
mod tests {
    use base::UnixMs;

    use super::*;
    use crate::clients::client::Clients;

    /// Enough that a search through all of them for each of them would not end today.
    const MANY: u32 = 300_000;

    fn client(clients: &mut Clients) -> &mut Session {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let mut driver = net::Driver::new().unwrap();
        let socket = std::net::TcpStream::connect(address).unwrap();
        let token = driver.adopt(socket, &net::TcpOptions::default()).unwrap();
        clients.insert(token, address.into(), address.into(), UnixMs(0))
    }

    #[test]
    fn a_client_may_leave_many_channels_at_once() {
        let mut clients = Clients::default();
        let (mut pubsub, session) = (PubSub::default(), client(&mut clients));
        for scope in [Scope::Channel, Scope::ShardChannel, Scope::Pattern] {
            for name in (0..MANY).map(u32::to_be_bytes) {
                assert!(pubsub.subscribe(scope, &name, session));
            }
        }
        assert_eq!(session.subscriptions.count(), 2 * MANY as usize);
        assert!(pubsub.has_direct_clients());
        pubsub.unsubscribe_all(session);
        assert!(!session.is_subscribed() && !pubsub.has_direct_clients());
        assert_eq!((pubsub.channels(), pubsub.patterns(), pubsub.shard_channels()), (0, 0, 0));
    }

    #[test]
    fn names_are_listed_in_the_order_in_which_they_came() {
        let mut clients = Clients::default();
        let (mut pubsub, session) = (PubSub::default(), client(&mut clients));
        for name in ["c", "a", "b", "a", "d"] {
            pubsub.subscribe(Scope::Channel, name.as_bytes(), session);
        }
        pubsub.unsubscribe(Scope::Channel, b"b", session);
        pubsub.subscribe(Scope::Channel, b"b", session);
        let names = session.subscriptions.channels.in_order();
        assert_eq!(names.concat(), b"cadb");
    }
}
