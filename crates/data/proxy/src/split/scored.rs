//! Union, intersection and difference of sorted sets at several shards, and of plain sets, whose members count 1.
//!
//! Sums of floats depend on their order, which is that of the sizes of all sets. So each set comes as it is, with scores, and
//! everything is done here.

use std::cmp::Ordering;
use std::collections::HashMap;

use base::number::{format_double, parse_double};
use catalog::Args;
use catalog::combine::{Aggregate, Takes, Weighting, intersection_limit, zero_if_nan};
use catalog::versions::score_in;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::algebra::{Answer, Combine, Target};
use super::keys::Places;
use super::raw::{Piece, Raw, UNEXPECTED};
use super::{Answered, Combiner, Round, Shards};

/// Members with their scores.
type Members<'a> = Vec<(f64, &'a [u8])>;

#[derive(Debug)]
pub(super) struct Scored {
    combine: Combine,
    /// For each key the part that has its set next.
    places: Vec<usize>,
    /// What stands behind the keys. As on one node, a key of a wrong kind is told before a wrong option.
    options: Result<Options, ErrorReply>,
    answer: Answer,
}

#[derive(Debug)]
struct Options {
    weighting: Weighting,
    /// Of what is counted.
    limit: usize,
}

pub(super) fn begin(
    name: &str,
    args: &Args<'_>,
    keys: &[&[u8]],
    shards: &dyn Shards,
) -> Result<Round, ErrorReply> {
    let combine = Combine::of(name);
    let (answer, sources) = Answer::of(name, keys, shards)?;
    let places = Places::find(sources, shards)?;
    let read: &[u8] = match combine {
        Combine::Union => b"ZUNION",
        Combine::Intersection => b"ZINTER",
        Combine::Difference => b"ZDIFF",
    };
    let requests = sources.iter().map(|key| [read, b"1", *key, b"WITHSCORES"]);
    let parts = places.one_by_one(requests);
    let options = Options::parse(args, combine, &answer, sources.len());
    Ok((Combiner::Scored(Scored { combine, places: places.of_keys, options, answer }), parts))
}

impl Options {
    fn parse(
        args: &Args<'_>,
        combine: Combine,
        answer: &Answer,
        keys: usize,
    ) -> Result<Options, ErrorReply> {
        // `[target] numkeys key ...` and then the options.
        let at = keys + if let Answer::Stored(_) = answer { 3 } else { 2 };
        if let Answer::Count = answer {
            let limit = intersection_limit(args, at)?;
            return Ok(Options { weighting: Weighting::even(keys), limit });
        }
        let takes = Takes {
            weights: combine != Combine::Difference,
            with_scores: matches!(answer, Answer::Members),
        };
        Ok(Options { weighting: Weighting::parse(args, at, keys, takes)?, limit: usize::MAX })
    }
}

impl Scored {
    pub(super) fn answer(self, replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Answered {
        let mut parts: Vec<Raw<'_>> = replies.iter().map(|bytes| Raw(bytes)).collect();
        let mut sources = Vec::with_capacity(self.places.len());
        for place in &self.places {
            sources.push(read(parts.get_mut(*place).ok_or(UNEXPECTED)?)?);
        }
        let Options { weighting, limit } = self.options?;
        let members = combine(self.combine, sources, &weighting);
        match self.answer {
            Answer::Members if weighting.with_scores => write_with_scores(reply, &members),
            Answer::Members => {
                reply.array(members.len());
                members.iter().for_each(|(_, member)| reply.bulk(member));
            }
            Answer::Count => reply.count(members.len().min(limit)),
            Answer::Stored(target) => return Ok(Some(store(&target, &members))),
        }
        Ok(None)
    }
}

/// A reply to WITHSCORES: a flat list in RESP2, a list of pairs in RESP3.
fn read<'a>(raw: &mut Raw<'a>) -> Result<Members<'a>, ErrorReply> {
    let mut missing = raw.group()?;
    let mut members = Vec::new();
    while missing > 0 {
        let member = match raw.piece()? {
            Piece::Text(member) => {
                missing = missing.saturating_sub(2);
                member
            }
            Piece::Group(2) => {
                missing -= 1;
                raw.text()?
            }
            Piece::Group(_) | Piece::Integer(_) | Piece::Null => return Err(UNEXPECTED),
        };
        members.push((parse_double(raw.text()?).ok_or(UNEXPECTED)?, member));
    }
    Ok(members)
}

fn combine<'a>(combine: Combine, sources: Vec<Members<'a>>, weighting: &Weighting) -> Members<'a> {
    let mut weighted: Vec<(Members<'a>, f64)> =
        sources.into_iter().zip(weighting.weights.iter().copied()).collect();
    if combine != Combine::Difference {
        weighted.sort_by_key(|(members, _)| members.len());
    }
    let count = weighted.len();
    // Each member with its score and the number of sets that have it.
    let mut found: HashMap<&[u8], (f64, usize)> = HashMap::new();
    for (index, (members, weight)) in weighted.into_iter().enumerate() {
        for (score, member) in members {
            let score = weighting.aggregate.weigh(score, weight);
            match combine {
                Combine::Union => add(&mut found, member, score, weighting.aggregate),
                Combine::Intersection if index == 0 => {
                    found.insert(member, (zero_if_nan(score), 1));
                }
                Combine::Intersection => {
                    if let Some((total, sets)) = found.get_mut(member) {
                        // 0 * inf is no number here, and makes the sum 0, as in Redis.
                        *total = weighting.aggregate.of(*total, score);
                        *sets += 1;
                    }
                }
                Combine::Difference if index == 0 => {
                    found.insert(member, (score, count));
                }
                Combine::Difference => {
                    found.remove(member);
                }
            }
        }
    }
    let is_member = |sets: usize| combine == Combine::Union || sets == count;
    let members = found.into_iter().filter(|(_, (_, sets))| is_member(*sets));
    let mut members: Members<'a> = members.map(|(member, (score, _))| (score, member)).collect();
    members.sort_unstable_by(|a, b| {
        let by_score = a.0.partial_cmp(&b.0).unwrap_or(Ordering::Equal);
        by_score.then_with(|| a.1.cmp(b.1))
    });
    members
}

fn add<'a>(
    found: &mut HashMap<&'a [u8], (f64, usize)>,
    member: &'a [u8],
    score: f64,
    aggregate: Aggregate,
) {
    let score = zero_if_nan(score);
    let joined = |(total, _): &mut (f64, usize)| *total = aggregate.of(*total, score);
    found.entry(member).and_modify(joined).or_insert((score, 1));
}

fn write_with_scores(reply: &mut ReplyWriter<'_>, members: &[(f64, &[u8])]) {
    let is_flat = reply.protocol() == Protocol::Resp2;
    reply.array(if is_flat { 2 * members.len() } else { members.len() });
    for (score, member) in members {
        if !is_flat {
            reply.array(2);
        }
        reply.bulk(member);
        reply.double_text(&score_in(reply.version(), *score));
    }
}

fn store(target: &Target, members: &[(f64, &[u8])]) -> Round {
    let scores: Vec<_> = members.iter().map(|(score, _)| format_double(*score)).collect();
    let pairs = scores.iter().zip(members);
    let words: Vec<&[u8]> = pairs.flat_map(|(score, (_, member))| [&score[..], *member]).collect();
    target.replace(b"ZADD", &words, members.len())
}
