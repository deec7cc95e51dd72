//! The internal commands of change feeds: questions of a feed's home, and records from the archive.

use feed::{Pushed, Question};
use protocol::Verb;
use protocol::feeds::ArchiveWant;
use protocol::handshake::Peer;
use wire::resp::reply::ErrorReply;

use super::word;
use crate::basics::clock::monotonic_clock;
use crate::execution::command::{CmdResult, NodeContext};
use crate::server::node::feeds::{Coming, put_answer};

const FOREIGN: ErrorReply = ErrorReply::new("ERR these records are not of this shard's history");

pub(super) fn run(cx: &mut NodeContext<'_>, peer: Peer, verb: Verb, words: &[&[u8]]) -> CmdResult {
    if verb == Verb::Changes { changes(cx, peer, words) } else { archive(cx, peer, words) }
}

/// `CHANGES <bytes>`
fn changes(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> CmdResult {
    let (Peer::Node(_), [bytes]) = (peer, words) else { return Err(ErrorReply::SYNTAX.into()) };
    let question = Question::decode(bytes).ok_or(ErrorReply::SYNTAX)?;
    // A script that runs is in the middle of its group in the log.
    let coming = match cx.node.scripts.running {
        Some(_) => Coming::Now(None),
        None => cx.node.answer(cx.command.keys, question, monotonic_clock()),
    };
    match coming {
        Coming::Now(answer) => put_answer(&mut cx.command.reply, answer),
        Coming::Later(task) => cx.node.answer_later(cx.command.session.token, task),
    }
    Ok(())
}

/// `ARCHIVE <id> <records>` and `ARCHIVE <id> NONE <stamp>`
fn archive(cx: &mut NodeContext<'_>, peer: Peer, words: &[&[u8]]) -> CmdResult {
    let (id, backlogs) = (word(words, 0, "id")?, &cx.node.feeds.source.backlogs);
    let pushed = match (peer, &words[1..], cx.command.keys.log()) {
        (Peer::Agent, [none, _], _) if *none == ArchiveWant::NONE.as_bytes() => {
            backlogs.miss(id, word(words, 2, "stamp")?);
            Pushed::Over
        }
        (Peer::Agent, [records], Some(log)) => {
            backlogs.push(id, records, (cx.command.keys.feeds.shard(), &log.log().history()))
        }
        (Peer::Agent, [_], None) => Pushed::Over,
        _ => return Err(ErrorReply::SYNTAX.into()),
    };
    let reply = match pushed {
        Pushed::More => ArchiveWant::MORE,
        Pushed::Wait => ArchiveWant::WAIT,
        Pushed::Over => ArchiveWant::OVER,
        Pushed::Foreign => return Err(FOREIGN.into()),
    };
    cx.command.reply.bulk(reply.as_bytes());
    Ok(())
}
