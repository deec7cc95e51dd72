//! CLIENT LIST and CLIENT KILL: every worker of the proxy applies the filter to its own clients.
//!
//! ```text
//!   the caller's worker --Filter--> mailboxes of all workers --Reply--> mailbox of the caller's worker --> one reply
//! ```

use std::sync::Arc;

use catalog::CommandSpec;
use catalog::tracking::Tracked;
use net::{Address, Token};
use wire::resp::reply::{ErrorReply, Protocol};

use crate::client::{Client, FIRST_BYTES};
use crate::hub::Message;
use crate::pending::gathers::{Answer, PartOptions, Plan};
use crate::relay::Relay;
use crate::request::Request;
use crate::request::client_filter::{ClientFilter, ClientsReply, Kind};

/// CLIENT LIST, CLIENT KILL.
pub(super) fn list_or_kill(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    request: &Request<'_>,
) {
    let Some(client) = relay.clients.get(token) else { return };
    let args = &request.args;
    let filter = match spec.name {
        "client|list" => ClientFilter::of_list(args, client.id),
        _ => ClientFilter::of_kill(args, client.id).and_then(|filter| check_user(relay, filter)),
    };
    let filter = match filter {
        Ok(filter) => Arc::new(filter),
        Err(error) => return relay.answer(token, |reply| reply.error(&error)),
    };
    if !relay.clients.begins_alone(token, request) {
        return;
    }
    let Some(client) = relay.clients.get_mut(token) else { return };
    let plan = Plan::ClientsReply(match filter.kills {
        false => ClientsReply::Listed(client.session.protocol),
        true => ClientsReply::Killed { is_old_form: args.len() == 3 },
    });
    let options = PartOptions { only_reads: true, dedicated_to: None, since_ms: relay.env.now_ms };
    let (to, profile) = (client.begin(), client.profile);
    let answer = Answer { to, profile: relay.profiles.share(profile), options, plan };
    let workers = relay.env.hub.workers();
    let gather = relay.gathers.insert(answer, workers);
    for part in (0..workers).filter(|worker| *worker != relay.env.number) {
        let filter = Arc::clone(&filter);
        relay.env.hub.post(part, Message::Filter { from: relay.env.number, gather, part, filter });
    }
    // The caller's worker also gets a message, so that the client has its reply before its next command runs.
    let (from, part) = (relay.env.number, relay.env.number);
    relay.env.hub.post(part, Message::Filter { from, gather, part, filter });
}

fn check_user(relay: &Relay, filter: ClientFilter) -> Result<ClientFilter, ErrorReply> {
    let user = filter.user.as_deref();
    match user.filter(|name| relay.env.view.settings.acl.user(name).is_none()) {
        None => Ok(filter),
        Some(name) => {
            let name = String::from_utf8_lossy(name);
            Err(format!("ERR No such user '{name}'").into())
        }
    }
}

/// Returns the lines of the selected clients. For CLIENT KILL, closes the clients and returns their number.
pub(crate) fn apply_filter(relay: &mut Relay, filter: &ClientFilter) -> Vec<u8> {
    let clients = relay.clients.iter().filter(|client| is_selected(filter, client));
    if !filter.kills {
        return clients.flat_map(|client| client_line(relay, client)).collect();
    }
    let victims: Vec<Token> = clients.map(|client| client.token).collect();
    for token in &victims {
        // A client that kills itself gets the reply first.
        let client = relay.clients.get(*token);
        let is_caller = client.is_some_and(|client| client.id == filter.caller);
        if is_caller {
            relay.clients.dismiss(*token, relay.env.now_ms)
        } else {
            relay.close_client(*token)
        }
    }
    victims.len().to_string().into_bytes()
}

/// A client as CLIENT LIST shows it, with a line break.
pub(super) fn client_line(relay: &Relay, client: &Client) -> Vec<u8> {
    let Client { session, .. } = client;
    let (input, output) = relay.net.buffer_bytes(client.token);
    let (received, unsent) =
        (relay.net.input_length(client.token), relay.net.output_pending(client.token));
    let beyond = unsent.saturating_sub(FIRST_BYTES);
    let count = |names: usize| names.to_string();
    let [channels, patterns, shard_channels] = client.subscription_counts().map(count);
    let multi = client.transaction.as_ref();
    let queued = multi.map_or_else(|| "-1".to_owned(), |multi| multi.queue.len().to_string());
    let queued_bytes = multi.map_or(0, |multi| multi.bytes);
    let age = relay.env.wall_clock().seconds().saturating_sub(session.connected_at.seconds());
    let idle = relay.env.now_ms.saturating_sub(session.active_ms) / 1000;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let protocol = if session.protocol == Protocol::Resp3 { 3 } else { 2 };
    let command = session.last_command.map_or("NULL", |spec| spec.name);
    let redirect = Tracked::redirect_number(client.tracked());
    let line = format!(
        "id={} addr={} laddr={} fd={} name={} age={age} idle={idle} flags={} db={} sub={channels} \
         psub={patterns} ssub={shard_channels} multi={queued} qbuf={received} qbuf-free={} argv-mem=0 \
         multi-mem={queued_bytes} rbs={output} rbp={output} obl={} oll={} omem={beyond} tot-mem={} events={} \
         cmd={command} user={} redir={redirect} resp={protocol} lib-name={} lib-ver={}\n",
        client.id,
        client.peer,
        client.local,
        client.token.index(),
        text(&session.name),
        client.flags(relay.links.has_monitor(&client.links)),
        session.db,
        input.saturating_sub(received),
        unsent.min(FIRST_BYTES),
        beyond.div_ceil(FIRST_BYTES),
        input + output + queued_bytes + size_of::<Client>(),
        if unsent > 0 { "rw" } else { "r" },
        text(session.user.name()),
        text(&session.library_name),
        text(&session.library_version),
    );
    line.into_bytes()
}

fn is_selected(filter: &ClientFilter, client: &Client) -> bool {
    let kind = if client.is_subscribed() { Kind::Pubsub } else { Kind::Normal };
    let is_address = |address: &Address, text: &Vec<u8>| address.to_string().as_bytes() == text;
    let is_id = |id: &i64| u64::try_from(*id) == Ok(client.id);
    filter.ids.as_ref().is_none_or(|ids| ids.iter().any(is_id))
        && filter.kind.is_none_or(|wanted| wanted == kind)
        && filter.address.as_ref().is_none_or(|text| is_address(&client.peer, text))
        && filter.local_address.as_ref().is_none_or(|text| is_address(&client.local, text))
        && filter.user.as_ref().is_none_or(|name| client.session.user.name() == name)
        && filter.spared != Some(client.id)
}
