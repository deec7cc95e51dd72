//! CLIENT LIST and CLIENT KILL: every worker of the proxy applies the filter to its own clients.

use catalog::client_filter::{ClientFacts, ClientFilter, ClientType};
use catalog::tracking::Tracked;
use net::Token;
use wire::resp::reply::Protocol;

use crate::client::{Client, FIRST_BYTES};
use crate::relay::Relay;
use crate::request::clients_reply::count_line;

/// Returns the lines of the selected clients. For CLIENT KILL, closes the clients and returns their number.
pub(crate) fn apply_filter(relay: &mut Relay, filter: &ClientFilter) -> Vec<u8> {
    let clients = relay.clients.iter().filter(|client| is_selected(relay, filter, client));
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
    count_line(victims.len())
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
    let (age, idle) = age_and_idle(relay, client);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let protocol = if session.protocol == Protocol::Resp3 { 3 } else { 2 };
    let command = session.last_command.map_or("NULL", |spec| spec.name);
    let redirect = Tracked::redirect_number(client.tracked());
    let line = format!(
        "id={} addr={} laddr={} fd={} name={} age={age} idle={idle} flags={} db={} sub={channels} \
         psub={patterns} ssub={shard_channels} multi={queued} qbuf={received} qbuf-free={} argv-mem=0 \
         multi-mem={queued_bytes} rbs={output} rbp={output} obl={} oll={} omem={beyond} tot-mem={} events={} \
         cmd={command} user={} redir={redirect} resp={protocol} lib-name={} lib-ver={} watch={} capa={} \
         io-thread={} tot-net-in={} tot-net-out={} tot-cmds={}\n",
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
        u8::from(client.watch.is_some()),
        if session.follows_redirects { "r" } else { "" },
        relay.env.number,
        session.received_bytes,
        relay.net.sent_bytes(client.token),
        session.commands,
    );
    line.into_bytes()
}

/// The seconds since the client connected, and since its last command.
fn age_and_idle(relay: &Relay, Client { session, .. }: &Client) -> (u64, u64) {
    let age_ms = relay.env.wall_clock().0.saturating_sub(session.connected_at.0);
    (age_ms / 1000, relay.env.now_ms.saturating_sub(session.active_ms) / 1000)
}

fn is_selected(relay: &Relay, filter: &ClientFilter, client: &Client) -> bool {
    let Client { session, .. } = client;
    let (age_seconds, idle_seconds) = age_and_idle(relay, client);
    filter.selects(&ClientFacts {
        id: client.id,
        kind: if client.is_subscribed() { ClientType::Pubsub } else { ClientType::Normal },
        address: &client.peer,
        local_address: &client.local,
        user: session.user.name(),
        name: &session.name,
        library_name: &session.library_name,
        library_version: &session.library_version,
        flags: client.flags(relay.links.has_monitor(&client.links)).as_bytes(),
        follows_redirects: session.follows_redirects,
        db: session.db,
        age_seconds,
        idle_seconds,
    })
}
