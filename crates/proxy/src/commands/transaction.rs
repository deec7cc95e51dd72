//! MULTI, EXEC, DISCARD, WATCH, UNWATCH.
//!
//! ```text
//!   MULTI, commands   queued here, and answered at once
//!   EXEC              MULTI, commands, EXEC in one piece, to the shard of their slot
//!   WATCH             on a dedicated link, which EXEC uses as well
//! ```
//!
//! Invariants
//! - The commands of a transaction have their keys in one slot, unless the instance says `cross-slot-transactions yes`.
//! - The loss of the link that watches keys counts as a change of these keys: EXEC runs nothing, and replies null.

use base::Slot;
use catalog::{CommandSpec, Flag};
use net::Token;
use wire::resp::reply::ErrorReply;
use wire::resp::response::encode_command;

use super::denials;
use crate::client::transaction::{Queued, Transaction, Watch, is_message, write_transaction};
use crate::link::queue::Due;
use crate::link::{LinkId, Purpose};
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::pending::pieces::Pieces;
use crate::relay::Relay;
use crate::request::{CROSS_SLOT, Request};
use crate::routing::dispatch::{Dispatch, Keys, only_reads};
use crate::split::Part;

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
            let Some(client) = relay.clients.get_mut(token) else { return };
            let Some(transaction) = &mut client.transaction else { return };
            if !is_message(spec) {
                transaction.slot = transaction.slot.or(slot);
            }
            transaction.bytes += request.bytes.len();
            transaction.queue.push(Queued { spec, request: request.bytes.to_vec(), slot });
            return relay.answer(token, |reply| reply.simple("QUEUED"));
        }
        Err(error) => error,
    };
    relay.clients.doom_transaction(token);
    relay.answer(token, |reply| reply.error(&error));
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
    if !may_be_queued || spec.has(Flag::NoMulti) {
        return Err(NOT_IN_TRANSACTION);
    }
    let slot = match relay.router.dispatch.of(spec) {
        Dispatch::Key(at) => Some(Slot::of(request.args.key(usize::from(at)))),
        _ => match Keys::of(spec, &request.args, &relay.router.map) {
            Keys::None => None,
            Keys::OneSlot(slot) => Some(slot),
            Keys::OneShard(_) | Keys::Scattered => return Err(CROSS_SLOT),
        },
    };
    let watched = client.watch.map(|watch| watch.slot);
    let splits = relay.env.view.settings.splits_transactions;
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
    if let Some(id) = watch.and_then(|watch| watch.link) {
        relay.release_link(id);
    }
}

pub(super) fn exec(relay: &mut Relay, token: Token, request: &Request<'_>) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    if client.transaction.is_none() {
        let error = ErrorReply::new("ERR EXEC without MULTI");
        return relay.answer(token, |reply| reply.error(&error));
    }
    // The client's commands since WATCH must have run before EXEC.
    if client.watch.is_some() && !relay.clients.begins_alone(token, request) {
        return;
    }
    let Some(client) = relay.clients.get_mut(token) else { return };
    let Some(transaction) = client.transaction.take() else { return };
    let watch = client.watch.filter(|_| !transaction.is_doomed);
    match watch {
        _ if transaction.is_doomed => {
            unwatch(relay, token);
            relay.answer(token, |reply| reply.error(&DOOMED));
        }
        Some(Watch { link: None, .. }) => {
            client.watch = None;
            relay.answer(token, |reply| reply.null_array());
        }
        None if transaction.queue.is_empty() => relay.answer(token, |reply| reply.array(0)),
        _ => carry_out(relay, token, watch, *transaction),
    }
}

fn carry_out(relay: &mut Relay, token: Token, watch: Option<Watch>, transaction: Transaction) {
    let Some(client) = relay.clients.get_mut(token) else { return };
    client.watch = None;
    let (profile, to) = (client.profile, client.begin());
    let Transaction { queue, slot, .. } = transaction;
    let only_reads = queue.iter().all(|queued| only_reads(queued.spec));
    let has_reads = queue.iter().any(|queued| queued.spec.has(Flag::Readonly));
    let options = PartOptions { only_reads, dedicated_to: None, since_ms: relay.env.now_ms };
    let home = watch.map(|watch| watch.slot).or(slot).and_then(|slot| relay.router.map.owner(slot));
    let home = home.unwrap_or_else(|| relay.router.map.any());
    let (plan, parts) = match Pieces::cut(&queue, &relay.router.map, home, watch.is_some()) {
        Some((pieces, parts)) => {
            client.flow.must_settle = true;
            (Plan::Pieces(pieces), parts)
        }
        None => {
            let request = write_transaction(queue.iter().map(|queued| &*queued.request));
            (Plan::Last, vec![Part { shard: home, request, replies: queue.len() + 2 }])
        }
    };
    let answer = Answer { to, profile: relay.profiles.share(profile), options, plan };
    match watch.and_then(|watch| watch.link) {
        None => relay.gather(answer, parts),
        Some(id) => {
            if has_reads {
                // The shard does not track reads on this link.
                relay.invalidate_after_reply(token);
            }
            // The first parts go to the shard of the watched keys.
            relay.links[id].purpose = Purpose::Exec { client: token };
            relay.gather_by(answer, parts, Some(id));
        }
    }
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
    let known = client.watch;
    let refusal = match keys {
        _ if client.transaction.is_some() => {
            Some(ErrorReply::new("ERR WATCH inside MULTI is not allowed"))
        }
        Keys::OneSlot(slot) if known.is_none_or(|watch| watch.slot == slot) => None,
        _ => Some(CROSS_SLOT),
    };
    if let Some(error) = refusal {
        return relay.answer(token, |reply| reply.error(&error));
    }
    if !relay.clients.begins_alone(token, request) {
        return;
    }
    let Keys::OneSlot(slot) = keys else { return };
    let link = match (known, relay.router.map.owner(slot)) {
        (Some(watch), _) => watch.link,
        (None, Some(place)) => open_watch(relay, token, place),
        (None, None) => None,
    };
    let Some((_, due)) = relay.clients.begin_request(token, spec, request.bytes, relay.env.now_ms)
    else {
        return;
    };
    if let Some(client) = relay.clients.get_mut(token) {
        client.watch = Some(Watch { slot, link });
    }
    match link {
        // If the link is lost, `break_watch` replies instead.
        Some(id) => relay.push(id, Due { only_reads: true, ..due }, request.bytes),
        None => relay.deliver(due.to, b"+OK\r\n"),
    }
}

fn open_watch(relay: &mut Relay, client: Token, place: usize) -> Option<LinkId> {
    let profile = relay.clients.get(client)?.profile;
    Some(relay.open_dedicated(profile, place, Purpose::Watch { client }))
}

/// The client has selected another database. Its watched keys stay in the former database, and EXEC runs in the new database.
pub(super) fn select_watched(relay: &mut Relay, token: Token, db: u16) {
    let watch = relay.clients.get(token).and_then(|client| client.watch);
    let Some(id) = watch.and_then(|watch| watch.link) else { return };
    let mut request = Vec::new();
    encode_command(&mut request, &[b"SELECT", db.to_string().as_bytes()]);
    relay.push(id, Due::own(request.len(), relay.env.now_ms), &request);
}
