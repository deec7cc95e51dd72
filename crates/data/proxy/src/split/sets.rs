//! Union, intersection and difference of sets at several shards.
//!
//! Each shard combines the sets that it has, as far as that is possible, and the rest is done here.

use std::collections::HashSet;

use catalog::Args;
use catalog::combine::intersection_limit;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::algebra::{Answer, Combine};
use super::keys::Places;
use super::raw::Raw;
use super::{Answered, Combiner, Part, Round, Shards};

#[derive(Debug)]
pub(super) struct Sets {
    combine: Combine,
    /// Of what is counted.
    limit: usize,
    answer: Answer,
}

pub(super) fn begin(
    name: &str,
    args: &Args<'_>,
    keys: &[&[u8]],
    shards: &dyn Shards,
) -> Result<Round, ErrorReply> {
    let combine = Combine::of(name);
    let (answer, sources) = Answer::of(name, keys, shards)?;
    let limit = match answer {
        // SINTERCARD numkeys key ... [LIMIT limit]
        Answer::Count => intersection_limit(args, 2 + sources.len())?,
        Answer::Members | Answer::Stored(_) => usize::MAX,
    };
    let places = Places::find(sources, shards)?;
    let words = sources.iter().map(|key| [*key]);
    let parts = match combine {
        Combine::Union => places.grouped(b"SUNION", words),
        Combine::Intersection => places.grouped(b"SINTER", words),
        Combine::Difference => difference(&places, sources),
    };
    Ok((Combiner::Sets(Sets { combine, limit, answer }), parts))
}

/// The shard of the first set takes away what it has itself; the sets of the others come one by one.
fn difference(places: &Places, sources: &[&[u8]]) -> Vec<Part> {
    let mut parts: Vec<Part> = places.shards.iter().map(|shard| Part::new(*shard)).collect();
    let mut first: Vec<&[u8]> = vec![b"SDIFF"];
    for (key, place) in sources.iter().zip(&places.of_keys) {
        match *place {
            0 => first.push(key),
            place => parts[place].add(&[b"SDIFF", key]),
        }
    }
    parts[0].add(&first);
    parts
}

impl Sets {
    pub(super) fn answer(self, replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Answered {
        let mut sets = Vec::new();
        for bytes in replies {
            let mut raw = Raw(bytes);
            while !raw.is_empty() {
                sets.push(raw.texts()?);
            }
        }
        let members = combine(self.combine, sets);
        match self.answer {
            Answer::Members => {
                reply.set(members.len());
                members.into_iter().for_each(|member| reply.bulk(member));
            }
            Answer::Count => reply.count(members.len().min(self.limit)),
            Answer::Stored(target) => {
                return Ok(Some(target.replace(b"SADD", &members, members.len())));
            }
        }
        Ok(None)
    }
}

fn combine(combine: Combine, mut sets: Vec<Vec<&[u8]>>) -> Vec<&[u8]> {
    if combine == Combine::Union {
        let mut seen = HashSet::new();
        return sets.into_iter().flatten().filter(|member| seen.insert(*member)).collect();
    }
    let is_difference = combine == Combine::Difference;
    if !is_difference {
        sets.sort_by_key(Vec::len);
    }
    let mut sets = sets.into_iter();
    let mut members = sets.next().unwrap_or_default();
    for set in sets {
        let set: HashSet<&[u8]> = set.into_iter().collect();
        members.retain(|member| set.contains(member) != is_difference);
    }
    members
}
