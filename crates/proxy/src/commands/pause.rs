//! CLIENT PAUSE and CLIENT UNPAUSE: all workers of this proxy hold commands back. Other proxies, and clients of the nodes, go on.

use catalog::{Args, CommandSpec};
use net::Token;
use wire::resp::reply::ErrorReply;

use crate::hub::Pause;
use crate::relay::Relay;

pub(super) fn client_pause(relay: &mut Relay, token: Token, spec: &CommandSpec, args: &Args<'_>) {
    let pause = match spec.name {
        "client|pause" => parse(args, relay.env.now_ms).map(Some),
        _ => Ok(None),
    };
    match pause {
        Err(error) => relay.answer(token, |reply| reply.error(&error)),
        Ok(pause) => {
            // A new CLIENT PAUSE can only make the current pause longer or stricter.
            let old = relay.env.pause;
            relay.env.hub.change(|view| {
                view.pause = pause.map(|new| Pause {
                    until_ms: old.map_or(new.until_ms, |old| old.until_ms.max(new.until_ms)),
                    is_all: new.is_all || old.is_some_and(|old| old.is_all),
                });
            });
            relay.answer(token, |reply| reply.ok());
        }
    }
}

/// `CLIENT PAUSE ms [WRITE | ALL]`
fn parse(args: &Args<'_>, now_ms: u64) -> Result<Pause, ErrorReply> {
    let is_all = match args.len() {
        3 => true,
        4 if args.is(3, "ALL") => true,
        4 if args.is(3, "WRITE") => false,
        4 => return Err(ErrorReply::new("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        _ => return Err(ErrorReply::SYNTAX),
    };
    let wrong = ErrorReply::new("ERR timeout is not an integer or out of range");
    let ms = args.int(2).map_err(|_| wrong)?;
    let ms = u64::try_from(ms).map_err(|_| ErrorReply::new("ERR timeout is negative"))?;
    Ok(Pause { until_ms: now_ms.saturating_add(ms), is_all })
}
