//! Blocking pops that only peek. A proxy sends them to wait at several shards at once.

use protocol::proxied::Peek;

use super::{Awaited, BlockOn, CmdResult, CommandContext, Stop, TimeoutReply};

/// The peek that a proxy has sent in place of a timeout.
pub(super) fn requested(cx: &CommandContext<'_>, timeout: &[u8]) -> Option<Peek> {
    Peek::parse(timeout).filter(|_| cx.session.is_proxied)
}

/// Replies with the first key that has an element, or parks the client.
pub(super) fn run(
    cx: &mut CommandContext<'_>,
    peek: Peek,
    keys: &[&[u8]],
    awaited: Awaited,
) -> CmdResult {
    for key in keys {
        let exists = match awaited {
            Awaited::Zset => cx.keys.peek_zset(key)?.is_some(),
            _ => cx.keys.peek_list(key)?.is_some(),
        };
        if exists {
            cx.reply.bulk(key);
            return Ok(());
        }
    }
    Err(Stop::Block(BlockOn {
        keys: keys.iter().map(|key| key.to_vec()).collect(),
        awaited,
        deadline: (peek.timeout_ms > 0).then(|| cx.keys.now().plus_ms(peek.timeout_ms)),
        on_timeout: TimeoutReply::NullArray,
        again: None,
    }))
}
