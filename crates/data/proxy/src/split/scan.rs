//! SCAN and RANDOMKEY over all shards.
//!
//! ```text
//!   cursor  | slot: 14 bits | position in the slot: 48 bits |     the same at every node; clients get its first 53 bits
//! ```
//!
//! A scan goes through the slots in order, whoever has them. Each call asks the shard that has the slot of its cursor. That shard stops
//! at the first slot that it does not serve, or says MOVED if that is the slot of the cursor. So a scan skips no slot while slots move,
//! even if the routes of this proxy are old.

use base::Slot;
use base::number::parse_cursor;
use catalog::Args;
use catalog::routing::{ACROSS_SHARDS, full_cursor, short_cursor};
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::raw::{Piece, Raw, UNEXPECTED};
use super::{Combiner, Part, Round, Shards, pass};

pub(super) fn begin(args: &Args<'_>, shards: &dyn Shards) -> Round {
    let cursor = parse_cursor(args.key(1)).map(full_cursor);
    let Some((cursor, slot)) = cursor.zip(cursor.and_then(Slot::of_cursor)) else {
        // No cursor, or one after the last slot: every shard says the same.
        return pass(0, args);
    };
    // If no shard has the slot at present, any of them refuses the request, which then waits until one has it.
    let shard = shards.of(slot).unwrap_or(0);
    let cursor = cursor.to_string();
    let mut words = vec![args.key(0), cursor.as_bytes()];
    words.extend(ACROSS_SHARDS);
    words.extend(args.from(2));
    (Combiner::Scan, vec![Part::of(shard, &words)])
}

pub(super) fn write(replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    let mut raw = Raw(replies.first().ok_or(UNEXPECTED)?);
    raw.group()?;
    let cursor = parse_cursor(raw.text()?).ok_or(UNEXPECTED)?;
    reply.array(2);
    reply.bulk(short_cursor(cursor).to_string().as_bytes());
    reply.buffer().extend_from_slice(raw.0);
    Ok(())
}

/// Every shard draws a key, and a number decides between them.
#[derive(Debug)]
pub(super) struct RandomKey {
    number: u64,
}

pub(super) fn begin_random_key(shards: &dyn Shards) -> Round {
    let ask = |shard| {
        let mut part = Part::of(shard, &[b"DBSIZE"]);
        part.add(&[b"RANDOMKEY"]);
        part
    };
    let parts = (0..shards.count()).map(ask).collect();
    (Combiner::RandomKey(RandomKey { number: shards.random() }), parts)
}

impl RandomKey {
    pub(super) fn write(
        &self,
        replies: &[Vec<u8>],
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), ErrorReply> {
        let mut drawn = Vec::new();
        for bytes in replies {
            let mut raw = Raw(bytes);
            let size = u64::try_from(raw.integer()?).unwrap_or(0).max(1);
            if let Piece::Text(key) = raw.piece()? {
                drawn.push((size, key));
            }
        }
        let total: u64 = drawn.iter().map(|(size, _)| size).sum();
        let mut left = self.number.checked_rem(total).unwrap_or(0);
        for (size, key) in drawn {
            if left < size {
                reply.bulk(key);
                return Ok(());
            }
            left -= size;
        }
        reply.null();
        Ok(())
    }
}
