//! Runs the requests of a [`Sequence`] one after the other. While a request is in flight, EXEC is the client's deferred request.

use std::mem;

use catalog::CommandSpec;
use net::Token;

use super::connection;
use crate::client::ReplyMode;
use crate::client::sequence::{Item, Sequence};
use crate::relay::Relay;
use crate::request::{Request, parse_commands};
use crate::routing::dispatch::Dispatch;

/// Runs a command as if the client were not in a transaction.
type Perform = fn(&mut Relay, Token, &'static CommandSpec, Dispatch, &Request<'_>);

/// Whether the client's EXEC begins or continues a sequence.
pub(super) fn is_needed(relay: &Relay, token: Token) -> bool {
    relay.clients.get(token).is_some_and(|client| {
        client.sequence.is_some()
            || client.transaction.as_ref().is_some_and(|it| !it.beside.is_empty())
    })
}

pub(super) fn exec(
    relay: &mut Relay,
    token: Token,
    exec: &'static CommandSpec,
    request: &Request<'_>,
    perform: Perform,
) {
    while relay.clients.begins_alone(token, request)
        && let Some(client) = relay.clients.get_mut(token)
    {
        let queued = client.transaction.replace(Box::default()).unwrap_or_default();
        let sequence = client.sequence.get_or_insert_with(|| Box::new(Sequence::new(queued)));
        let Some(item) = sequence.next(client.replies.asked()) else {
            client.transaction = None;
            let text = client.sequence.take().map(|it| it.finish()).unwrap_or_default();
            relay.answer(token, |reply| reply.buffer().extend(text));
            // An invalidation may have overtaken the reply.
            relay.invalidate_after_reply(token);
            return relay.repeat_invalidations(token);
        };
        // The sequence gets the replies that the client does not get.
        let mode = mem::replace(&mut client.session.reply_mode, ReplyMode::Off);
        match item {
            Item::Transaction(transaction) => {
                client.transaction = Some(transaction);
                connection::perform_session(relay, token, exec, request);
            }
            Item::Beside(_, queued) => {
                let command = parse_commands(&queued.request).swap_remove(0);
                let request = Request { args: command.args(), bytes: &queued.request };
                let dispatch = relay.router.dispatch.of(queued.spec);
                perform(relay, token, queued.spec, dispatch, &request);
            }
        }
        if let Some(client) = relay.clients.get_mut(token) {
            client.session.reply_mode = mode;
        }
    }
}
