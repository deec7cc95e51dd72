//! Reports the proxy's own denials to a shard: wrong passwords, and forbidden commands that the proxy answers or splits.
//! The shard logs them, so that ACL LOG shows the same entries through every proxy.

use acl::{Context, Denial, Reason};
use catalog::{Args, CommandSpec};
use net::Token;
use protocol::Verb;
use wire::resp::reply::ErrorReply;

use super::client_list;
use crate::link::queue::Due;
use crate::relay::Relay;

/// No denial is reported while a link's queue is longer than this (bytes). A client that tries many passwords must not fill the
/// memory.
const WAITING_BYTES_MAX: usize = 64 << 10;
/// A reported key, channel or user name is cut to this length (bytes).
const OBJECT_BYTES_MAX: usize = 1 << 10;

/// Reports that a client may not run a command. Returns the error for the client.
#[cold]
pub(super) fn deny(
    relay: &mut Relay,
    token: Token,
    spec: &'static CommandSpec,
    args: &Args<'_>,
    denial: Denial,
) -> ErrorReply {
    let Some(client) = relay.clients.get(token) else { return ErrorReply::NOT_LOGGED_IN };
    let text = denial.text(&client.session.user, spec);
    let user = client.session.user.name().to_vec();
    note_incident(relay, token, Reason::from(denial), denial.object(spec, args), &user);
    format!("NOPERM {text}").into()
}

/// Reports a wrong user name or password.
pub(super) fn note_failed_login(relay: &mut Relay, token: Token, user: &[u8], args: &Args<'_>) {
    relay.counts.authentication_failures += 1;
    note_incident(relay, token, Reason::Auth, args.key(0), user);
}

pub(super) fn note_incident(
    relay: &mut Relay,
    token: Token,
    reason: Reason,
    object: &[u8],
    user: &[u8],
) {
    let Some(client) = relay.clients.get(token) else { return };
    let (profile, place) = (client.profile, relay.router.map.any());
    let link = relay.profiles.link(profile, place);
    if link.is_some_and(|id| relay.links[id].queue.length() > WAITING_BYTES_MAX) {
        return;
    }
    let context = match client.transaction {
        Some(_) => Context::Multi,
        None => Context::Toplevel,
    };
    let line = client_list::client_line(relay, client);
    let words: [&[u8]; 5] = [
        reason.name().as_bytes(),
        context.name().as_bytes(),
        &object[..object.len().min(OBJECT_BYTES_MAX)],
        &user[..user.len().min(OBJECT_BYTES_MAX)],
        line.trim_ascii_end(),
    ];
    let mut request = Vec::new();
    Verb::Denied.encode(&mut request, &words);
    relay.send_to_shard(profile, place, Due::own(request.len(), relay.env.now_ms), &request);
}
