//! Decides for one request of a client whether it may run now, and which module runs it.

use catalog::{CommandSpec, Flag, Group, Property, versions};
use net::Token;
use wire::resp::reply::{ErrorReply, Protocol};

use super::{
    all_clients, atomic, cached, connection, forward, one_shard, order, scripting, sequence,
    tracking, transaction,
};
use crate::hub::Pause;
use crate::link::positions::RequestKind;
use crate::relay::Relay;
use crate::request::{CROSS_SLOT, Request, resolve};
use crate::routing::dispatch::{Dispatch, Keys, counts_all_keys, may_take_long, only_reads};
use crate::routing::{Reach, join};
use crate::settings::CrossSlot;

const NO_CLUSTER: ErrorReply = ErrorReply::new(catalog::routing::NO_CLUSTER);
/// One command of this many stands for the others as traffic on a queue's keys. A prime, so that no cycle of commands hides a key.
const COUNTED_PERIOD: u64 = 127;

#[inline]
pub(crate) fn perform(relay: &mut Relay, token: Token, request: &Request<'_>) {
    let spec = match resolve(&request.args) {
        Ok(spec) => spec,
        Err(error) => return perform_unknown(relay, token, request, &error),
    };
    let version = relay.env.view.settings.redis_version;
    if !versions::exists(spec, version) {
        let error = versions::missing(spec, &request.args, version);
        return perform_unknown(relay, token, request, &error);
    }
    let Some(client) = relay.clients.get_mut(token) else { return };
    client.session.last_command = Some(spec);
    client.session.commands += 1;
    let is_plain = client.is_plain() && relay.env.pause.is_none();
    let has_batch = client.flow.batch.is_some();
    if spec.group == Group::Scripting && !scripting::prepare(relay, token, spec, request) {
        return;
    }
    if !is_plain && !admit(relay, token, spec, request) {
        return;
    }
    if relay.replicas.are_read() && !keeps_order(relay, token, spec, request) {
        return;
    }
    if relay.router.map.is_changing() && !may_follow(relay, token, spec, request) {
        return;
    }
    if has_batch && !order::may_overtake_batch(relay, token, spec, request) {
        return;
    }
    relay.uncounted += 1;
    if relay.uncounted == COUNTED_PERIOD {
        count_plain_traffic(relay, spec, request);
    }
    let dispatch = relay.router.dispatch.of(spec);
    if let Dispatch::Key(at) = dispatch {
        let slot = relay.router.map.slot_of_name(spec, request.args.key(usize::from(at)));
        if order::may_send_to(relay, token, spec, slot, request)
            && !(relay.hot_keys.is_on()
                && is_plain
                && cached::perform(relay, token, spec, slot, request))
        {
            forward::to_owner(relay, token, spec, slot, request.bytes);
        }
    } else if order::may_send(relay, token, spec, request) {
        perform_other(relay, token, spec, dispatch, request);
    }
}

/// Counts a command that needs no key group, but that a new group would move.
#[cold]
fn count_plain_traffic(relay: &mut Relay, spec: &CommandSpec, request: &Request<'_>) {
    relay.uncounted = 0;
    let (mut first, mut count, map) = (None, 0, &relay.router.map);
    if map.shards().len() == 1 || spec.group == Group::Scripting {
        return;
    }
    let _ = catalog::keys(spec, &request.args, |at, _| {
        (first, count) = (first.or(Some(at)), count + 1)
    });
    if let Some(key) = first.map(|at| request.args.key(at)).filter(|key| !map.grouping.has_key(key))
    {
        relay.env.hub.spread_queues().count_other(key, count * COUNTED_PERIOD);
    }
}

fn perform_other(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    dispatch: Dispatch,
    request: &Request<'_>,
) {
    relay.env.hub.note_use(spec);
    if relay.env.view.settings.cross_slot == CrossSlot::Atomic
        && atomic::perform(relay, token, spec, request)
    {
        return;
    }
    let error = match dispatch {
        Dispatch::Here => return connection::perform_here(relay, token, spec, request),
        Dispatch::Session if spec.is(Property::Exec) && sequence::is_needed(relay, token) => {
            return sequence::exec(relay, token, spec, request, perform_other);
        }
        Dispatch::Session => return connection::perform_session(relay, token, spec, request),
        Dispatch::NoCluster => NO_CLUSTER,
        Dispatch::Refused(text) => ErrorReply::new(text),
        Dispatch::All if relay.router.is_regrouping && counts_all_keys(spec) => {
            return atomic::coordinate(relay, token, spec, request);
        }
        Dispatch::Any | Dispatch::All
            if may_take_long(spec)
                && !relay.clients.begins_to_wait(token, spec, request, relay.env.now_ms) =>
        {
            return;
        }
        Dispatch::Any => return forward::to_any(relay, token, spec, request.bytes),
        Dispatch::All if kills_scripts(relay, token, spec, request) => {
            return all_clients::perform(relay, token, spec, request);
        }
        Dispatch::All => return forward::to_several(relay, token, spec, request),
        Dispatch::Key(_) | Dispatch::Keys | Dispatch::Split => {
            match (Keys::of(spec, &request.args, &relay.router.map), dispatch) {
                (Keys::None, _) => return forward::to_any(relay, token, spec, request.bytes),
                (Keys::OneSlot(slot), _) => {
                    return forward::to_owner(relay, token, spec, slot, request.bytes);
                }
                (Keys::OneShard(place), Dispatch::Split) => {
                    let place = relay.router.place_of_request(place, request.bytes);
                    return forward::to_shard(relay, token, spec, place, request.bytes);
                }
                (Keys::Scattered, Dispatch::Split) => {
                    return forward::to_several(relay, token, spec, request);
                }
                (Keys::OneShard(_) | Keys::Scattered, _) => CROSS_SLOT,
            }
        }
    };
    relay.answer(token, |reply| reply.error(&error));
}

/// Whether the command ends scripts, and the client has the right to do so.
fn kills_scripts(relay: &Relay, token: Token, spec: &CommandSpec, request: &Request<'_>) -> bool {
    matches!(spec.name, "script|kill" | "function|kill")
        && relay.clients.get(token).is_some_and(|it| it.session.check(spec, &request.args).is_ok())
}

/// Whether a client in a special state may run the command now. If not, the command was answered, queued or deferred.
#[cold]
fn admit(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) -> bool {
    tracking::end_caching(relay, token, spec);
    let Some(client) = relay.clients.get_mut(token) else { return false };
    let is_listening = client.session.protocol == Protocol::Resp2 && client.is_subscribed();
    let refusal = if !client.session.is_authenticated && !spec.has(Flag::NoAuth) {
        Some(ErrorReply::NOT_LOGGED_IN)
    } else if is_listening {
        catalog::refuse_subscriber(spec)
    } else if client.session.wants_debugger && is_eval(spec) {
        Some(catalog::NOT_DEBUGGED)
    } else {
        None
    };
    if let Some(error) = refusal {
        relay.clients.doom_transaction(token);
        relay.answer(token, |reply| reply.error(&error));
        return false;
    }
    if client.transaction.is_some() && !spec.is(Property::NeverQueued) {
        transaction::enqueue(relay, token, spec, request);
        return false;
    }
    let waiting = client.sequence.as_ref().and_then(|sequence| sequence.waiting_transaction());
    let queue = waiting.or(client.transaction.as_deref()).map(|transaction| &transaction.queue);
    let is_held = |pause: Pause| match queue {
        Some(queue) if spec.is(Property::Exec) => queue.iter().any(|it| pause.holds(it.spec)),
        _ => pause.holds(spec),
    };
    if relay.env.pause.is_some_and(is_held) {
        client.deferred = Some(request.bytes.to_vec());
        return false;
    }
    true
}

/// Handles an unknown command, or a command with the wrong number of arguments.
#[cold]
fn perform_unknown(relay: &mut Relay, token: Token, request: &Request<'_>, error: &ErrorReply) {
    if catalog::is_http(request.args.key(0)) {
        tracing::warn!("client closed: it has sent a word of HTTP");
        return relay.close_client(token);
    }
    let has_batch = relay.clients.get(token).is_some_and(|client| client.flow.batch.is_some());
    if has_batch && !relay.clients.begins_alone(token, request) {
        return;
    }
    if one_shard::perform(relay, token, request) {
        return;
    }
    relay.clients.doom_transaction(token);
    relay.answer(token, |reply| reply.error(error));
}

/// Whether a request may be sent now. If not, it is deferred until replicas have answered the client's earlier reads.
/// Those reads must not see the request's write.
fn keeps_order(relay: &mut Relay, token: Token, spec: &CommandSpec, request: &Request<'_>) -> bool {
    let kind = match () {
        () if relay.replicas.may_answer(spec) => RequestKind::Read,
        () if only_reads(spec) => RequestKind::Query,
        () => RequestKind::Change,
    };
    let Some(client) = relay.clients.get_mut(token) else { return false };
    let is_first = client.replies.due() == 0;
    let may_begin = client.reading.begin(kind, is_first, relay.env.now_ms);
    if !may_begin {
        client.deferred = Some(request.bytes.to_vec());
    }
    may_begin
}

/// Whether a request may be sent now, during a slot move. If not, it is deferred until all earlier requests are answered.
#[cold]
fn may_follow(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) -> bool {
    let reach = match relay.router.dispatch.of(spec) {
        // The command affects whole databases, or later scripts depend on it.
        Dispatch::All => return relay.clients.begins_alone(token, request),
        Dispatch::Session if spec.is(Property::Exec) => reach_of_transaction(relay, token),
        _ => relay.router.reach_of(spec, &request.args),
    };
    let (Some(reach), Some(client)) = (reach, relay.clients.get_mut(token)) else { return true };
    if client.replies.due() == 0 {
        client.flow.reach = None;
    }
    let under_way = client.flow.reach;
    let could_overtake = matches!(
        (under_way, reach),
        (Some(Reach::All), Reach::Staying) | (Some(Reach::Staying), Reach::All)
    );
    if could_overtake {
        client.deferred = Some(request.bytes.to_vec());
    } else if reach != Reach::Moving {
        client.flow.reach = Some(reach);
    }
    !could_overtake
}

/// Which slots the commands that a client has queued since MULTI may touch.
fn reach_of_transaction(relay: &Relay, token: Token) -> Option<Reach> {
    let transaction = relay.clients.get(token)?.transaction.as_ref()?;
    let reach = transaction.queue.iter().map(|it| relay.router.reach_on(it.spec, it.slot));
    reach.fold(None, join)
}

/// Whether the command runs a script, which SCRIPT DEBUG would apply to.
fn is_eval(spec: &CommandSpec) -> bool {
    matches!(spec.name.trim_end_matches("_ro"), "eval" | "evalsha")
}
