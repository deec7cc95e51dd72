//! Union, intersection and difference of sorted sets, and of plain sets, whose members count 1.

use catalog::combine::{Aggregate, Takes, Weighting, intersection_limit, zero_if_nan};
use store::zset::rank_tree::compare;
use store::{Set, Value, Zset};
use wire::listpack::TextBuffer;
use wire::resp::reply::ErrorReply;

use super::range::{Members, replace};
use crate::data::keyspace::Keyspace;
use crate::execution::command::bounds::{self, CountedKeysErrors};
use crate::execution::command::element::{pair, pairs, score};
use crate::execution::command::{Args, CmdResult, CommandContext, Stop};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Combine {
    Union,
    Intersection,
    Difference,
}

/// Arguments of ZUNION and its relatives.
struct Request<'a> {
    combine: Combine,
    keys: Vec<&'a [u8]>,
    weighting: Weighting,
}

/// The number of keys at argument `at`, and the keys.
fn counted_keys<'a>(
    args: &Args<'a>,
    at: usize,
    name: &str,
) -> Result<bounds::CountedKeys<'a>, Stop> {
    if args.int(at)? < 1 {
        let text = format!("ERR at least 1 input key is needed for '{name}' command");
        return Err(Stop::Error(text.into()));
    }
    let errors = CountedKeysErrors {
        not_positive: "ERR value is not an integer or out of range",
        too_many: "ERR syntax error",
    };
    bounds::counted_keys(args, at, &errors)
}

impl<'a> Request<'a> {
    /// `numkeys key ... [WEIGHTS weight ...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]` from argument `at`.
    /// A command that stores its result takes no WITHSCORES, a difference nothing else.
    /// The kinds of the keys are checked before what stands behind them, as in Redis.
    fn parse(
        keys: &Keyspace,
        args: &Args<'a>,
        at: usize,
        combine: Combine,
        name: &str,
        stores: bool,
    ) -> Result<Request<'a>, Stop> {
        let counted = counted_keys(args, at, name)?;
        sources(keys, &counted.keys)?;
        let takes = Takes { weights: combine != Combine::Difference, with_scores: !stores };
        let weighting = Weighting::parse(args, counted.next, counted.keys.len(), takes)?;
        Ok(Request { combine, keys: counted.keys, weighting })
    }

    /// The result, in order.
    fn run(&self, keys: &mut Keyspace) -> Result<Members, Stop> {
        let mut members = Members::new(keys);
        let sources = look_up(keys, &self.keys)?;
        let mut weighted: Vec<(Source<'_>, f64)> =
            sources.into_iter().zip(self.weighting.weights.iter().copied()).collect();
        let aggregate = self.weighting.aggregate;
        match self.combine {
            Combine::Difference => difference(&weighted, &mut members),
            Combine::Union | Combine::Intersection => {
                // The smallest first, as Redis does: sums of floats depend on the order.
                weighted.sort_by_key(|(source, _)| source.len());
                if self.combine == Combine::Union {
                    union(&weighted, aggregate, &mut members);
                } else {
                    intersection(&weighted, aggregate, usize::MAX, &mut members);
                }
            }
        }
        members.sort_by(compare);
        Ok(members)
    }
}

/// A set of either kind, or a missing key.
#[derive(Clone, Copy)]
enum Source<'k> {
    Nothing,
    Set(&'k Set),
    Zset(&'k Zset),
}

impl Source<'_> {
    fn len(&self) -> usize {
        match self {
            Source::Nothing => 0,
            Source::Set(set) => set.len(),
            Source::Zset(zset) => zset.len(),
        }
    }

    fn score(&self, member: &[u8]) -> Option<f64> {
        match self {
            Source::Nothing => None,
            Source::Set(set) => set.contains(member).then_some(1.0),
            Source::Zset(zset) => zset.score(member),
        }
    }

    fn for_each(&self, mut visit: impl FnMut(f64, &[u8])) {
        let mut buffer = TextBuffer::default();
        match self {
            Source::Nothing => {}
            Source::Set(set) => set.iter().for_each(|member| visit(1.0, member.text(&mut buffer))),
            Source::Zset(zset) => {
                zset.iter().for_each(|(score, member)| visit(score, member.text(&mut buffer)));
            }
        }
    }
}

/// What all keys hold; WRONGTYPE if any holds neither kind of set.
fn look_up<'k>(keys: &'k mut Keyspace, names: &[&[u8]]) -> Result<Vec<Source<'k>>, Stop> {
    for name in names {
        // Counts the look-up, and removes the key if it has expired.
        keys.value(name);
    }
    sources(keys, names)
}

fn sources<'k>(keys: &'k Keyspace, names: &[&[u8]]) -> Result<Vec<Source<'k>>, Stop> {
    let source = |name: &&[u8]| match keys.view_value(name) {
        None => Ok(Source::Nothing),
        Some(Value::Set(set)) => Ok(Source::Set(set)),
        Some(Value::Zset(zset)) => Ok(Source::Zset(zset)),
        Some(
            Value::String(_) | Value::List(_) | Value::Hash(_) | Value::Stream(_) | Value::Typed(_),
        ) => Err(Stop::Error(ErrorReply::WRONG_TYPE)),
    };
    names.iter().map(source).collect()
}

fn union(weighted: &[(Source<'_>, f64)], aggregate: Aggregate, members: &mut Members) {
    members.reserve_merges(weighted.iter().map(|(source, _)| source.len()).max().unwrap_or(0));
    for (source, weight) in weighted {
        source.for_each(|score, member| {
            let score = zero_if_nan(aggregate.weigh(score, *weight));
            members.merge(score, member, |old, new| aggregate.of(old, new));
        });
    }
}

/// Up to `limit` members that all sources have; the smallest source stands first.
fn intersection(
    weighted: &[(Source<'_>, f64)],
    aggregate: Aggregate,
    limit: usize,
    members: &mut Members,
) {
    let Some(((smallest, weight), others)) = weighted.split_first() else {
        return;
    };
    smallest.for_each(|score, member| {
        if members.len() == limit {
            return;
        }
        let first = Some(zero_if_nan(aggregate.weigh(score, *weight)));
        let total = others.iter().fold(first, |total, (source, weight)| {
            // 0 * inf is no number, and makes the sum 0, as in Redis; only the first source's counts as 0 itself.
            Some(aggregate.of(total?, aggregate.weigh(source.score(member)?, *weight)))
        });
        if let Some(total) = total {
            members.push(total, member);
        }
    });
}

fn difference(weighted: &[(Source<'_>, f64)], members: &mut Members) {
    let Some(((first, _), others)) = weighted.split_first() else { return };
    first.for_each(|score, member| {
        if others.iter().all(|(source, _)| source.score(member).is_none()) {
            members.push(score, member);
        }
    });
}

pub(super) fn zunion(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    reply(cx, args, Combine::Union, "zunion")
}

pub(super) fn zinter(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    reply(cx, args, Combine::Intersection, "zinter")
}

pub(super) fn zdiff(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    reply(cx, args, Combine::Difference, "zdiff")
}

fn reply(cx: &mut CommandContext<'_>, args: &Args<'_>, combine: Combine, name: &str) -> CmdResult {
    let request = Request::parse(cx.keys, args, 1, combine, name, false)?;
    let members = request.run(cx.keys)?;
    if !request.weighting.with_scores {
        cx.reply.array(members.len());
        members.iter().for_each(|(_, member)| cx.reply.bulk(member));
        return Ok(());
    }
    pairs(&mut cx.reply, members.len());
    for (found, member) in members.iter() {
        pair(&mut cx.reply);
        cx.reply.bulk(member);
        score(&mut cx.reply, found);
    }
    Ok(())
}

pub(super) fn zunionstore(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    store(cx, args, Combine::Union, "zunionstore")
}

pub(super) fn zinterstore(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    store(cx, args, Combine::Intersection, "zinterstore")
}

pub(super) fn zdiffstore(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    store(cx, args, Combine::Difference, "zdiffstore")
}

/// `target numkeys key ...`; the event has the name of the command.
fn store(
    cx: &mut CommandContext<'_>,
    args: &Args<'_>,
    combine: Combine,
    event: &'static str,
) -> CmdResult {
    let request = Request::parse(cx.keys, args, 2, combine, event, true)?;
    let members = request.run(cx.keys)?;
    replace(cx, args.key(1), &members, event)?;
    cx.reply.count(members.len());
    Ok(())
}

/// `numkeys key ... [LIMIT limit]`
pub(super) fn zintercard(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let counted = counted_keys(args, 1, "zintercard")?;
    sources(cx.keys, &counted.keys)?;
    let limit = intersection_limit(args, counted.next)?;
    let mut members = Members::new(cx.keys);
    let mut sources: Vec<(Source<'_>, f64)> =
        look_up(cx.keys, &counted.keys)?.into_iter().map(|source| (source, 1.0)).collect();
    sources.sort_by_key(|(source, _)| source.len());
    intersection(&sources, Aggregate::Sum, limit, &mut members);
    cx.reply.count(members.len());
    Ok(())
}
