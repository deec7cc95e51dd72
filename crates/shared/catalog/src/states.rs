//! What a client may call while it listens to channels or wants its scripts debugged.

use wire::resp::reply::ErrorReply;

use crate::{Args, CommandSpec, Property};

pub const NO_DEBUGGER: ErrorReply = ErrorReply::new("ERR the Lua debugger is not available");
/// What a script hears that was sent to be debugged: outside of a debugger, which undoes writes, it would change data.
pub const NOT_DEBUGGED: ErrorReply = ErrorReply::new(
    "ERR the Lua debugger is not available, and the script was not run, as it could change data. \
     SCRIPT DEBUG NO lets this connection run scripts again",
);

/// `SCRIPT DEBUG YES | SYNC | NO`. There is no debugger: only switching it off succeeds. `redis-cli --ldb` passes over the
/// refusal and sends the script, which it takes for a dry run; so while a connection `wants_debugger`, its scripts are refused
/// with [`NOT_DEBUGGED`].
pub fn debug_scripts(args: &Args<'_>, wants_debugger: &mut bool) -> Result<(), ErrorReply> {
    if args.is(2, "NO") {
        *wants_debugger = false;
        return Ok(());
    }
    if args.is(2, "YES") || args.is(2, "SYNC") {
        *wants_debugger = true;
        return Err(NO_DEBUGGER);
    }
    Err(ErrorReply::new("ERR Use SCRIPT DEBUG YES/SYNC/NO"))
}

/// Why a client that listens to channels may not call the command: in RESP2 it could not tell the reply from a message.
#[inline]
pub fn refuse_subscriber(spec: &CommandSpec) -> Option<ErrorReply> {
    (!spec.is(Property::ForSubscribers)).then(|| not_for_subscribers(spec))
}

fn not_for_subscribers(spec: &CommandSpec) -> ErrorReply {
    format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
         allowed in this context",
        spec.name
    )
    .into()
}
