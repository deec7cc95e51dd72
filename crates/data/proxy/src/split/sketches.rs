//! HyperLogLogs at several shards.
//!
//! ```text
//!   PFCOUNT a b     GET a, GET b --> registers merged here --> their count
//!   PFMERGE to a b  GET a, GET b --> registers merged here --> PFADD to <an element for each register>
//! ```
//!
//! PFADD merges at the shard of the destination, so that an element which is added there meanwhile is not lost.

use wire::hyperloglog::{self as sketch, NOT_A_SKETCH, RANK_MAX, REGISTERS, Registers, element};
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::algebra::Target;
use super::keys::Places;
use super::raw::{Piece, Raw, UNEXPECTED};
use super::{Answered, Combiner, Part, Round, Shards};

#[derive(Debug)]
pub(super) struct Sketches {
    /// Where the merged registers go; they are counted if there is none.
    target: Option<Target>,
}

pub(super) fn begin(name: &str, keys: &[&[u8]], shards: &dyn Shards) -> Result<Round, ErrorReply> {
    let (target, sources) = match keys {
        [target, sources @ ..] if name == "pfmerge" => {
            (Some(Target::find(target, shards)?), sources)
        }
        _ => (None, keys),
    };
    let requests = sources.iter().map(|key| [b"GET".as_slice(), *key]);
    let parts = Places::find(sources, shards)?.one_by_one(requests);
    Ok((Combiner::Sketches(Sketches { target }), parts))
}

impl Sketches {
    pub(super) fn answer(self, replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Answered {
        let mut registers: Box<Registers> = Box::new([0; REGISTERS]);
        for bytes in replies {
            let mut raw = Raw(bytes);
            while !raw.is_empty() {
                match raw.piece()? {
                    Piece::Text(text) => merge(&mut registers, text)?,
                    Piece::Null => {}
                    Piece::Integer(_) | Piece::Group(_) => return Err(UNEXPECTED),
                }
            }
        }
        let Some(target) = self.target else {
            reply.integer(sketch::count_registers(&registers).cast_signed());
            return Ok(None);
        };
        let set = registers.iter().enumerate().filter(|(_, rank)| **rank > 0);
        // Only a damaged sketch has a greater rank.
        let elements: Vec<_> =
            set.map(|(index, rank)| element(index, (*rank).min(RANK_MAX))).collect();
        let mut command: Vec<&[u8]> = vec![b"PFADD", &target.key];
        command.extend(elements.iter().map(|element| element.as_slice()));
        Ok(Some((Combiner::Confirm(b"+OK\r\n".to_vec()), vec![Part::of(target.shard, &command)])))
    }
}

fn merge(registers: &mut Registers, text: &[u8]) -> Result<(), ErrorReply> {
    sketch::encoding(text).ok_or(NOT_A_SKETCH)?;
    sketch::merge(registers, text).map_err(ErrorReply::from)
}
