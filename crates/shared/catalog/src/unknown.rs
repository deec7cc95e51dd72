//! What is said to words that name no command.

use std::fmt::Write as _;

use wire::resp::reply::ErrorReply;

use crate::{Args, CommandSpec};

/// The beginnings of the commands of Redis' search and sketches that are not built.
const UNBUILT: [&str; 15] = [
    "FT.ADD",
    "FT.CONFIG",
    "FT.DEL",
    "FT.DICT",
    "FT.DROP",
    "FT.EXPLAIN",
    "FT.GET",
    "FT.MGET",
    "FT.PROFILE",
    "FT.SPELLCHECK",
    "FT.SYN",
    "CF.",
    "CMS.",
    "TOPK.",
    "TDIGEST.",
];

/// The reply to a command that does not exist, with the beginning of its arguments.
pub fn unknown_command(args: &Args<'_>) -> ErrorReply {
    let name = String::from_utf8_lossy(cut(args.key(0), 128));
    let is_unbuilt =
        |start: &&str| name.get(..start.len()).is_some_and(|it| it.eq_ignore_ascii_case(start));
    if UNBUILT.iter().any(is_unbuilt) {
        return format!(
            "ERR unknown command '{name}': this command of Redis is not supported by Pollux"
        )
        .into();
    }
    let mut text = format!("ERR unknown command '{name}', with args beginning with: ");
    let mut shown = 0;
    for arg in args.iter_from(1) {
        if shown >= 128 {
            break;
        }
        let arg = cut(arg, 128 - shown);
        shown += arg.len() + 3;
        write!(text, "'{}' ", String::from_utf8_lossy(arg)).expect("a string can be written to");
    }
    text.into()
}

/// The reply to a subcommand that `container` does not have.
pub fn unknown_subcommand(container: &CommandSpec, args: &Args<'_>) -> ErrorReply {
    let name = String::from_utf8_lossy(cut(args.key(1), 128));
    let container = container.name.to_ascii_uppercase();
    format!("ERR unknown subcommand '{name}'. Try {container} HELP.").into()
}

/// The first words of HTTP that a browser sends across origins without asking. Redis closes such connections too.
pub fn is_http(word: &[u8]) -> bool {
    word.eq_ignore_ascii_case(b"post") || word.eq_ignore_ascii_case(b"host:")
}

/// At most `length` bytes, and none behind a NUL.
fn cut(text: &[u8], length: usize) -> &[u8] {
    let text = text.split(|byte| *byte == 0).next().unwrap_or_default();
    &text[..text.len().min(length)]
}
