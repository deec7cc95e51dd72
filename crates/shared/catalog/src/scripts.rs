//! Which commands a script may call. Nodes and proxies both run scripts.

use wire::resp::reply::ErrorReply;

use crate::{Args, CommandSpec, Flag, Property, block_at};

pub const UNKNOWN: ErrorReply = ErrorReply::new("ERR Unknown Redis command called from script");
pub const WRONG_ARITY: ErrorReply =
    ErrorReply::new("ERR Wrong number of args calling Redis command from script");
pub const READ_ONLY: ErrorReply =
    ErrorReply::new("ERR Write commands are not allowed from read-only scripts.");
pub const NO_SCRIPT: ErrorReply = ErrorReply::new("NOSCRIPT No matching script. Please use EVAL.");

/// Whether the command runs a script or a function.
#[inline]
pub fn runs_script(spec: &CommandSpec) -> bool {
    spec.has(Flag::NoMandatoryKeys)
}

/// Why no script may call this command. `allows_all`: DEBUG SET-DISABLE-DENY-SCRIPTS is on.
#[inline]
pub fn refuse(spec: &CommandSpec, args: &Args<'_>, allows_all: bool) -> Option<ErrorReply> {
    // A script can never run inside another script.
    let is_scripting = || {
        runs_script(spec) || spec.name.starts_with("script|") || spec.name.starts_with("function|")
    };
    if spec.has(Flag::Noscript) && (!allows_all || is_scripting()) {
        return Some(ErrorReply::new("ERR This Redis command is not allowed from script"));
    }
    if spec.is(Property::ReadsStreams) && block_at(args).is_some() {
        let name = String::from_utf8_lossy(args.key(0));
        let text = format!("ERR {name} command is not allowed with BLOCK option from scripts");
        return Some(text.into());
    }
    None
}
