//! MULTI, EXEC, DISCARD, WATCH, UNWATCH.
//!
//! ```text
//!   MULTI, commands   queued here, and answered at once
//!   EXEC              MULTI, commands, EXEC in one piece, to the shard of their keys; or to a coordinator
//!   WATCH             on a dedicated link to each shard; an EXEC at one shard uses that link as well
//! ```
//!
//! Invariants
//! - The commands of a transaction have their keys in one slot if `cross-slot-transactions` is `no`.
//! - The loss of the link that watches keys counts as a change of these keys: EXEC runs nothing, and replies null.

use base::Slot;
use catalog::{CommandSpec, Flag, Group, Property};
use net::Token;
use wire::resp::reply::ErrorReply;
use wire::resp::response::encode_command;

use super::{atomic, denials};
use crate::client::transaction::{Queued, Transaction, Watch, is_message, write_transaction};
use crate::coordinator::{is_supported, reads_any_key};
use crate::link::Purpose;
use crate::link::queue::Due;
use crate::relay::Relay;
use crate::request::{CROSS_SLOT, Request};
use crate::routing::dispatch::{Dispatch, Keys, may_take_long};
use crate::settings::CrossSlot;

const NOT_IN_TRANSACTION: ErrorReply =
    ErrorReply::new("ERR Command not allowed inside a transaction");
const TOO_LARGE: ErrorReply =
    ErrorReply::new("ERR the commands of this transaction exceed client-query-buffer-limit");
const DOOMED: ErrorReply =
    ErrorReply::new("EXECABORT Transaction discarded because of previous errors.");

/// Queues a command for EXEC.
pub(super) fn enqueue(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) {
    let Some(client) = relay.clients.get(token) else { return };
    let checked = match client.session.check(spec, &request.args) {
        Ok(()) => check_queued(relay, token, spec, request),
        Err(denial) => Err(denials::deny(relay, token, spec, &request.args, denial)),
    };
    let error = match checked {
        Ok(slot) => {
            let is_beside = runs_beside(relay, spec);
            if relay.env.view.settings.cross_slot == CrossSlot::Atomic && !is_beside {
                note_needs(relay, token, spec, request);
            }
            let Some(client) = relay.clients.get_mut(token) else { return };
            let Some(transaction) = &mut client.transaction else { return };
            if !is_message(spec) {
                transaction.slot = transaction.slot.or(slot);
            }
            transaction.beside.extend(is_beside.then_some(transaction.queue.len()));
            transaction.bytes += request.bytes.len();
            transaction.queue.push(Queued { spec, request: request.bytes.to_vec(), slot });
            return relay.answer(token, |reply| reply.simple("QUEUED"));
        }
        Err(error) => error,
    };
    relay.clients.doom_transaction(token);
    relay.answer(token, |reply| reply.error(&error));
}

/// Whether a queued command runs [beside](crate::client::sequence) the transaction.
fn runs_beside(relay: &Relay, spec: &CommandSpec) -> bool {
    match relay.router.dispatch.of(spec) {
        Dispatch::Here => spec.name.starts_with("client|") && spec.name != "client|reply",
        Dispatch::Session => matches!(spec.name, "client|getredir" | "client|trackinginfo"),
        // Later commands of the transaction could depend on a script or a function.
        Dispatch::All => {
            may_take_long(spec)
                && spec.group != Group::Scripting
                && relay.router.map.shards().len() > 1
        }
        _ => false,
    }
}

/// Notes the facts about a queued command that decide whether one shard can run the transaction.
fn note_needs(relay: &mut Relay, token: Token, spec: &CommandSpec, request: &Request<'_>) {
    let (args, may_spread) = (&request.args, atomic::may_spread(relay, spec, &request.args));
    let client = relay.clients.get_mut(token);
    let Some(transaction) = client.and_then(|client| client.transaction.as_mut()) else { return };
    let needs_all =
        relay.router.dispatch.of(spec) == Dispatch::All && relay.router.map.shards().len() > 1;
    transaction.needs_coordinator |=
        needs_all || spec.name == "select" || reads_any_key(spec, args);
    transaction.may_spread |= may_spread;
    let mut note = |slot| {
        if *transaction.slot.get_or_insert(slot) != slot {
            transaction.other_slots.insert(slot);
        }
    };
    let _ = catalog::keys(spec, args, |at, _| note(relay.router.map.slot_of(args.key(at))));
    if spec.is(Property::KeyPatterns) {
        catalog::tagged_patterns(args, |it| note(relay.router.map.slot_of(it)));
    }
}

/// Whether a transaction must go to a coordinator.
fn needs_coordinator(relay: &Relay, transaction: &Transaction, watch: Option<&Watch>) -> bool {
    let map = &relay.router.map;
    if relay.env.view.settings.cross_slot != CrossSlot::Atomic {
        // The setting may have changed since WATCH or MULTI.
        return transaction.needs_coordinator
            || !transaction.other_slots.is_empty()
            || watch.is_some_and(|it| it.links.len() > 1);
    }
    let slots =
        transaction.slot.iter().chain(&transaction.other_slots).chain(watch.map(|it| &it.slot));
    let is_scattered = match slots.fold(Keys::None, |keys, slot| keys.with(*slot, map)) {
        Keys::None | Keys::OneSlot(_) => false,
        Keys::OneShard(_) => map.is_changing(),
        Keys::Scattered => true,
    };
    // A shard that undoes a script has already ended the WATCH.
    is_scattered
        || transaction.needs_coordinator
        || watch.is_some_and(|it| it.links.len() > 1 || transaction.may_spread)
        // A shard that redirects a queued command ends the WATCH, too.
        || watch.is_some() && relay.router.is_regrouping
}

/// The slot of a command that may be part of the transaction.
fn check_queued(
    relay: &Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) -> Result<Option<Slot>, ErrorReply> {
    let client = relay.clients.get(token).ok_or(NOT_IN_TRANSACTION)?;
    let transaction = client.transaction.as_deref().ok_or(NOT_IN_TRANSACTION)?;
    if transaction.bytes + request.bytes.len() > relay.env.view.settings.request_bytes_max {
        return Err(TOO_LARGE);
    }
    let is_alone = relay.router.map.shards().len() <= 1;
    let may_be_queued = match relay.router.dispatch.of(spec) {
        Dispatch::Refused(text) => return Err(ErrorReply::new(text)),
        Dispatch::NoCluster => false,
        Dispatch::Here => matches!(spec.name, "ping" | "echo"),
        // Blocking commands do not block in a transaction.
        Dispatch::Session => spec.has(Flag::Blocking) || spec.name == "unwatch",
        Dispatch::All => is_alone,
        Dispatch::Any | Dispatch::Key(_) | Dispatch::Keys | Dispatch::Split => true,
    };
    let mode = relay.env.view.settings.cross_slot;
    let may_be_queued = may_be_queued
        || runs_beside(relay, spec)
        || mode == CrossSlot::Atomic && is_supported(spec);
    if !may_be_queued || spec.has(Flag::NoMulti) {
        return Err(NOT_IN_TRANSACTION);
    }
    let takes_any_keys =
        mode == CrossSlot::Atomic || mode == CrossSlot::InPieces && spec.is(Property::KeyByKey);
    let slot = match relay.router.keys_of(spec, &request.args) {
        Keys::None => None,
        Keys::OneSlot(slot) => Some(slot),
        Keys::OneShard(_) | Keys::Scattered if takes_any_keys => None,
        Keys::OneShard(_) | Keys::Scattered => return Err(CROSS_SLOT),
    };
    let watched = client.watch.as_ref().map(|watch| watch.slot);
    let splits = mode != CrossSlot::Refused;
    let others = transaction.slot.or(watched);
    let crosses = slot.is_some() && others.is_some() && slot != others;
    if crosses && !splits && !is_message(spec) { Err(CROSS_SLOT) } else { Ok(slot) }
}

pub(super) fn multi(relay: &mut Relay, token: Token) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    if client.transaction.is_some() {
        let error = ErrorReply::new("ERR MULTI calls can not be nested");
        return relay.answer(token, |reply| reply.error(&error));
    }
    client.transaction = Some(Box::default());
    relay.answer(token, |reply| reply.ok());
}

pub(super) fn discard(relay: &mut Relay, token: Token, request: &Request<'_>) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    if client.transaction.is_none() {
        let error = ErrorReply::new("ERR DISCARD without MULTI");
        return relay.answer(token, |reply| reply.error(&error));
    }
    if !relay.clients.begins_alone(token, request) {
        return;
    }
    if let Some(client) = relay.clients.get_mut(token) {
        client.transaction = None;
    }
    unwatch(relay, token);
    relay.answer(token, |reply| reply.ok());
}

/// Ends the client's WATCH. All of its requests must be answered.
pub(super) fn unwatch(relay: &mut Relay, token: Token) {
    let watch = relay.clients.get_mut(token).and_then(|client| client.watch.take());
    for id in watch.into_iter().flat_map(|watch| watch.links.into_keys()) {
        relay.release_link(id);
    }
}

pub(super) fn exec(relay: &mut Relay, token: Token, request: &Request<'_>) {
    let Some(client) = relay.clients.get(token) else { return };
    let Some(transaction) = &client.transaction else {
        let error = ErrorReply::new("ERR EXEC without MULTI");
        return relay.answer(token, |reply| reply.error(&error));
    };
    let is_coordinated = needs_coordinator(relay, transaction, client.watch.as_deref());
    // In these cases EXEC takes other links than the client's earlier commands, and must not overtake them.
    let takes_other_links = client.watch.is_some() || is_coordinated || transaction.may_spread;
    if takes_other_links && !relay.clients.begins_alone(token, request) {
        return;
    }
    let Some(client) = relay.clients.get_mut(token) else { return };
    let Some(transaction) = client.transaction.take() else { return };
    match &client.watch {
        _ if transaction.is_doomed => {
            unwatch(relay, token);
            relay.answer(token, |reply| reply.error(&DOOMED));
        }
        Some(watch) if watch.is_broken => {
            unwatch(relay, token);
            relay.answer(token, |reply| reply.null_array());
        }
        None if transaction.queue.is_empty() => relay.answer(token, |reply| reply.array(0)),
        watch if is_coordinated => {
            let watch = watch.as_ref().map(|watch| (watch.id, watch.keys.clone()));
            let request = write_transaction(transaction.queue.iter().map(|it| &*it.request));
            let (profile, to) = (client.profile, client.begin());
            relay.coordinate(to, profile, &request, watch, None);
        }
        _ => carry_out(relay, token, *transaction),
    }
}

fn carry_out(relay: &mut Relay, token: Token, transaction: Transaction) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    let watch = client.watch.take();
    let (profile, to) = (client.profile, client.begin());
    let Transaction { queue, slot, .. } = transaction;
    let link = watch.as_ref().and_then(|watch| watch.links.keys().next().copied());
    if let Some(id) = link {
        if queue.iter().any(|queued| queued.spec.has(Flag::Readonly)) {
            // The shard does not track reads on this link.
            relay.invalidate_after_reply(token);
        }
        relay.links[id].purpose = Purpose::Exec { client: token };
    }
    relay.send_transaction(to, profile, &queue, watch.map(|watch| watch.slot).or(slot), link);
}

/// `WATCH key ...`
pub(super) fn watch(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) {
    let keys = Keys::of(spec, &request.args, &relay.router.map);
    let Some(client) = relay.clients.get_mut(token) else { return };
    let is_atomic = relay.env.view.settings.cross_slot == CrossSlot::Atomic;
    let refusal = match (keys, client.session.check(spec, &request.args)) {
        _ if client.transaction.is_some() => {
            Some(ErrorReply::new("ERR WATCH inside MULTI is not allowed"))
        }
        (_, Err(denial)) => Some(denials::deny(relay, token, spec, &request.args, denial)),
        (Keys::OneSlot(slot), _) if client.watch.as_ref().is_none_or(|it| it.slot == slot) => None,
        _ => (!is_atomic).then_some(CROSS_SLOT),
    };
    if let Some(error) = refusal {
        return relay.answer(token, |reply| reply.error(&error));
    }
    if !relay.clients.begins_alone(token, request) {
        return;
    }
    let Some(client) = relay.clients.get_mut(token) else { return };
    let (profile, to) = (client.profile, client.begin());
    let watch = client.watch.get_or_insert_with(|| {
        let slot = relay.router.map.slot_of(request.args.key(1));
        Box::new(Watch::new(slot, relay.coordinators.watch_id.advance()))
    });
    for key in request.args.iter_from(1) {
        if !watch.is_broken && watch.keys.insert(key.to_vec()) {
            watch.bytes += key.len() + size_of::<Vec<u8>>();
            watch.is_broken = watch.bytes > relay.env.view.settings.request_bytes_max;
        }
    }
    let due = Due { to, ..Due::own(request.bytes.len(), relay.env.now_ms) };
    relay.send_watch(token, profile, due, &Vec::from_iter(request.args.iter_from(0)));
}

/// The client has selected another database. Its watched keys stay in the former database, and EXEC runs in the new database.
pub(super) fn select_watched(relay: &mut Relay, token: Token, db: u16) {
    for id in relay.clients.watch_links(token) {
        let mut request = Vec::new();
        encode_command(&mut request, &[b"SELECT", db.to_string().as_bytes()]);
        relay.push(id, Due::own(request.len(), relay.env.now_ms), &request);
    }
}
