//! Queries of search indexes, and FT.DROPINDEX with DD.
//!
//! ```text
//!   query   all shards: part? --counts of words--> all shards: part, with all counts --parts--> one shard: the reply
//!   cursor  all shards: FT.CURSOR READ --one shard has a page, or a query that gives the page--> as above
//!   DD      all shards: keys? --keys--> UNLINK, one portion for each shard at a time --> all shards: FT.DROPINDEX
//! ```
//!
//! Invariant: the first answers cover each slot exactly once, and agree about the key groups.
//! Otherwise the command ends with [`PARTS_DO_NOT_FIT`], and has changed nothing.

use base::{Slot, SlotSet};
use catalog::routing::{CONTINUE_CURSOR, DEFINITIONS_DIFFER, PARTS_DO_NOT_FIT, SearchRound};
use catalog::{Args, CommandSpec, Property};
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::merge::Merge;
use super::raw::{self, Raw, UNEXPECTED};
use super::{Answered, Combiner, Part, Round, Shards};

const KEYS_PER_UNLINK: usize = 1000;

/// Whether the command runs in the rounds of this module.
pub(crate) fn has_rounds(spec: &CommandSpec, args: &Args<'_>) -> bool {
    spec.is(Property::Searches) || spec.name == "ft.dropindex" && args.len() > 2
}

/// Whether the command may succeed when it begins again.
pub(crate) fn is_passing_error(reply: &[u8]) -> bool {
    let text = reply.strip_prefix(b"-").unwrap_or_default();
    [PARTS_DO_NOT_FIT, DEFINITIONS_DIFFER].iter().any(|error| text.starts_with(error.as_bytes()))
}

#[derive(Debug)]
pub(super) struct Search {
    /// The client's command.
    words: Vec<Vec<u8>>,
    stage: Stage,
    /// The shards that are asked.
    shards: Vec<usize>,
    /// Chooses the shard that writes the reply.
    random: usize,
    /// The shard that has the cursor. That shard must write the reply.
    holder: Option<usize>,
    /// For each shard, the UNLINKs that are still to be sent. The other clients of that shard get their turns between two UNLINKs.
    unlinks: Vec<Vec<Part>>,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Cursor,
    Parts { has_counts: bool },
    Keys,
    Unlinks,
}

pub(super) fn begin(spec: &CommandSpec, args: &Args<'_>, shards: &dyn Shards) -> Round {
    let stage =
        if spec.is(Property::Searches) { Stage::Parts { has_counts: false } } else { Stage::Keys };
    let words = args.iter_from(0).map(Vec::from).collect();
    let search = Search {
        words,
        stage,
        shards: (0..shards.count()).collect(),
        random: shards.random() as usize,
        holder: None,
        unlinks: Vec::new(),
    };
    if spec.name == "ft.cursor|read" {
        let parts = search.shards.iter().map(|shard| Part::of(*shard, &args.from(0))).collect();
        return (Combiner::Search(Box::new(Search { stage: Stage::Cursor, ..search })), parts);
    }
    search.ask_all(stage, &[])
}

/// A new shard lacks the definitions until its first slots arrive.
fn lacks_index(reply: &[u8]) -> bool {
    reply.starts_with(b"-") && reply.ends_with(b": no such index\r\n")
        || reply.eq_ignore_ascii_case(b"-Unknown index name\r\n")
}

impl Search {
    fn request(&self, shard: usize, round: SearchRound, messages: &[&[u8]]) -> Part {
        let count = messages.len().to_string();
        let head = [&self.words[0][..], round.marker(), count.as_bytes()]
            .into_iter()
            .chain(messages.iter().copied());
        Part::of(shard, &Vec::from_iter(head.chain(self.words[1..].iter().map(Vec::as_slice))))
    }

    fn ask_all(self, stage: Stage, counts: &[&[u8]]) -> Round {
        let parts = self
            .shards
            .iter()
            .map(|shard| self.request(*shard, SearchRound::Part, counts))
            .collect();
        (Combiner::Search(Box::new(Search { stage, ..self })), parts)
    }

    fn continue_cursor(self, replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Answered {
        let holder = replies.iter().position(|reply| !reply.starts_with(b"-"));
        let page = replies.get(holder.unwrap_or(0)).ok_or(UNEXPECTED)?;
        let texts = Raw(page).texts().unwrap_or_default();
        let [CONTINUE_CURSOR, words @ ..] = &texts[..] else {
            reply.buffer().extend_from_slice(page);
            return Ok(None);
        };
        let words = words.iter().map(|word| word.to_vec()).collect();
        Ok(Some(Search { words, holder, ..self }.ask_all(Stage::Parts { has_counts: false }, &[])))
    }

    pub(super) fn answer(mut self, replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Answered {
        if let Stage::Cursor = self.stage {
            return self.continue_cursor(replies, reply);
        }
        if let Stage::Unlinks = self.stage {
            raw::check_all(replies)?;
            return Ok(Some(self.unlink_next()));
        }
        if replies.iter().all(|reply| lacks_index(reply)) {
            return raw::check_all(replies).and(Err(UNEXPECTED));
        }
        let answered =
            self.shards.iter().copied().zip(replies).filter(|(_, reply)| !lacks_index(reply));
        let (shards, replies): (Vec<usize>, Vec<&Vec<u8>>) = answered.unzip();
        self.shards = shards;
        Ok(Some(match self.stage {
            Stage::Parts { has_counts: false }
                if replies.iter().any(|reply| reply.starts_with(b"*")) =>
            {
                let counts = replies
                    .iter()
                    .map(|reply| Raw(reply).texts())
                    .collect::<Result<Vec<_>, _>>()?;
                self.ask_all(Stage::Parts { has_counts: true }, &counts.concat())
            }
            Stage::Parts { .. } => {
                let parts =
                    replies.iter().map(|reply| Raw(reply).text()).collect::<Result<Vec<_>, _>>()?;
                let shard = self.holder.unwrap_or(self.shards[self.random % self.shards.len()]);
                (Combiner::Pass, vec![self.request(shard, SearchRound::Finish, &parts)])
            }
            Stage::Cursor | Stage::Keys | Stage::Unlinks => self.unlink(&replies)?,
        }))
    }

    /// Each reply has the slots of a shard, the checksum of its key groups, and then its keys.
    fn unlink(mut self, replies: &[&Vec<u8>]) -> Result<Round, ErrorReply> {
        let (mut covered, mut count, mut first_grouping) = (SlotSet::default(), 0, None);
        for (shard, reply) in self.shards.iter().zip(replies) {
            let texts = Raw(reply).texts()?;
            let [slots, grouping, keys @ ..] = &texts[..] else { return Err(UNEXPECTED) };
            if *first_grouping.get_or_insert(*grouping) != *grouping {
                return Err(PARTS_DO_NOT_FIT);
            }
            let slots: SlotSet =
                str::from_utf8(slots).ok().and_then(|it| it.parse().ok()).ok_or(UNEXPECTED)?;
            covered.toggle(&slots);
            count += slots.len();
            let unlink = |keys: &[&[u8]]| Part::of(*shard, &[&[&b"UNLINK"[..]], keys].concat());
            self.unlinks.push(keys.chunks(KEYS_PER_UNLINK).map(unlink).collect());
        }
        if count != Slot::COUNT || covered.len() != count {
            return Err(PARTS_DO_NOT_FIT);
        }
        Ok(self.unlink_next())
    }

    /// After the last keys, the index is dropped.
    fn unlink_next(mut self) -> Round {
        let parts = Vec::from_iter(self.unlinks.iter_mut().filter_map(Vec::pop));
        if parts.is_empty() {
            let drop = |shard: &usize| Part::of(*shard, &[&self.words[0], &self.words[1]]);
            return (Combiner::Merge(Merge::Completes), self.shards.iter().map(drop).collect());
        }
        (Combiner::Search(Box::new(Search { stage: Stage::Unlinks, ..self })), parts)
    }
}

#[cfg(test)]
mod tests {
    use wire::resp::response::encode_command;

    use super::*;

    /// The first requests of DD, after two shards have answered with their slots and the checksums of their key groups.
    fn first_requests(answers: [(&str, &str); 2]) -> Result<Vec<Part>, ErrorReply> {
        let replies = answers.map(|(slots, grouping)| {
            let mut reply = Vec::new();
            encode_command(&mut reply, &[slots, grouping, "key"].map(str::as_bytes));
            reply
        });
        let words = ["FT.DROPINDEX", "i", "DD"].map(Vec::from).to_vec();
        let search = Search {
            words,
            stage: Stage::Keys,
            shards: vec![0, 1],
            random: 0,
            holder: None,
            unlinks: Vec::new(),
        };
        let mut out = Vec::new();
        Ok(search
            .answer(&replies, &mut ReplyWriter::new(&mut out, wire::resp::reply::Protocol::Resp2))?
            .expect("a round follows")
            .1)
    }

    #[test]
    fn no_document_is_deleted_while_slots_move_or_keys_regroup() {
        let unlinks = [0, 1].map(|shard| Part::of(shard, &[b"UNLINK", b"key"]));
        assert_eq!(first_requests([("0-99", "7"), ("100-16383", "7")]), Ok(unlinks.to_vec()));
        for other in [("100-16383", "8"), ("101-16383", "7"), ("99-16383", "7"), ("99-16382", "7")]
        {
            assert_eq!(first_requests([("0-99", "7"), other]), Err(PARTS_DO_NOT_FIT), "{other:?}");
        }
    }
}
