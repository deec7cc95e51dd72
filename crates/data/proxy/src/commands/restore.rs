//! Restores the special states of a client that comes from another proxy.
//!
//! The shards have forgotten the client's watched and tracked keys. So its EXEC fails, and its cache is invalidated.

use base::Slot;
use catalog::tracking::{Mode, Tracked};
use net::Token;

use super::{monitor, pubsub, session, transaction};
use crate::client::ReplyMode;
use crate::client::subscriptions::{Scope, Subscriptions};
use crate::client::tracking::Tracking;
use crate::client::transaction::{Transaction, Watch};
use crate::link::positions::ReadState;
use crate::relay::Relay;
use crate::relay::messages::everything;
use crate::request::{Request, parse_commands};
use crate::saved::{SavedClient, SavedSubscriptions, SavedTracking, SavedTransaction};

/// `None`: the client cannot go on correctly, and must be closed.
pub(crate) fn restore(relay: &mut Relay, token: Token, saved: SavedClient) -> Option<()> {
    let client = relay.clients.get_mut(token)?;
    client.reading = ReadState::with_past();
    client.flow.read_us = relay.env.now_us;
    client.flow.unconfirmed = saved.unconfirmed.map(|shard| (shard, relay.env.now_ms));
    // The client already has the replies to the commands that are repeated here.
    client.session.reply_mode = ReplyMode::Off;
    if let Some(slot) = saved.watched_slot {
        let (slot, id) = (Slot::new(slot)?, relay.coordinators.watch_id.advance());
        client.watch = Some(Box::new(Watch { is_broken: true, ..Watch::new(slot, id) }));
    }
    if let Some(transaction) = &saved.transaction {
        restore_transaction(relay, token, transaction)?;
    }
    if let Some(tracking) = saved.tracking {
        restore_tracking(relay, token, tracking)?;
    }
    if !saved.monitored.is_empty() {
        let places = saved.monitored.iter().map(|shard| relay.router.map.place_of(*shard));
        let places = places.collect::<Option<_>>()?;
        monitor::open_links(relay, token, places);
    }
    if let Some(subscriptions) = saved.subscriptions {
        restore_subscriptions(relay, token, subscriptions)?;
    }
    if saved.is_redirect_target {
        relay.env.hub.find_redirect_target(saved.id);
        relay.take_redirected(None, token, everything(saved.is_resp3));
    }
    relay.clients.get_mut(token)?.session.reply_mode = saved.reply_mode;
    Some(())
}

fn restore_transaction(relay: &mut Relay, token: Token, saved: &SavedTransaction) -> Option<()> {
    let transaction = Transaction { is_doomed: saved.is_doomed, ..Transaction::default() };
    relay.clients.get_mut(token)?.transaction = Some(Box::new(transaction));
    saved.scripts.iter().for_each(|(text, stays)| relay.env.remember_script(&text.0, *stays));
    for command in parse_commands(&saved.requests.0) {
        let request = Request { args: command.args(), bytes: &command.bytes };
        transaction::enqueue(relay, token, command.spec?, &request);
    }
    Some(())
}

fn restore_tracking(relay: &mut Relay, token: Token, saved: SavedTracking) -> Option<()> {
    let words: Vec<&[u8]> = saved.options.iter().map(|word| &*word.0).collect();
    words.first()?;
    let tracked = Tracked {
        prefixes: saved.prefixes.into_iter().map(|prefix| prefix.0.into()).collect(),
        redirect: saved.redirect,
        is_redirect_broken: saved.is_redirect_broken,
        is_caching_said: saved.is_caching_said,
        ..Tracked::parse(&words, None, |_| false).ok()??
    };
    if tracked.mode == Mode::Broadcast {
        relay.clients.broadcast_trackers.push(token);
    }
    let redirect = saved.redirect.and_then(|id| relay.env.hub.find_redirect_target(id));
    let tracking =
        Tracking { tracked, redirect, caching_at: None, again: Vec::new(), may_have_missed: false };
    relay.clients.get_mut(token)?.tracking = Some(Box::new(tracking));
    session::update_profile(relay, token);
    relay.invalidate_all(token);
    Some(())
}

fn restore_subscriptions(relay: &mut Relay, token: Token, saved: SavedSubscriptions) -> Option<()> {
    let mut subscriptions = Subscriptions::default();
    for (scope, names) in Scope::ALL.into_iter().zip(saved.names) {
        subscriptions.names_mut(scope).extend(names.into_iter().map(|name| name.0.into()));
    }
    // If a channel has moved meanwhile, its new shard has not kept its messages.
    if saved.parked.is_empty() || subscriptions.placement(&relay.router.channel_map) != saved.parked
    {
        return None;
    }
    relay.clients.get_mut(token)?.subscriptions = Some(Box::new(subscriptions));
    pubsub::resume(relay, token, &saved.parked)
}
