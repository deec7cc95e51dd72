//! Union, intersection and difference of sets.

use base::number::parse_i64;
use catalog::combine::intersection_limit;
use store::set::Compact;
use store::{Set, Thresholds};
use wire::effect::Effect;
use wire::listpack::{Element, TextBuffer};

use crate::data::keyspace::{Class, Keyspace, Stored, try_in_parts};
use crate::execution::command::bounds::{self, CountedKeysErrors};
use crate::execution::command::copies::Copies;
use crate::execution::command::element::element;
use crate::execution::command::{Args, CmdResult, CommandContext, Stop};

/// How sets become one.
#[derive(Clone, Copy)]
enum Combine {
    Union,
    Intersection,
    Difference,
}

pub(super) fn sinter(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    reply(cx, args, Combine::Intersection)
}

pub(super) fn sunion(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    reply(cx, args, Combine::Union)
}

pub(super) fn sdiff(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    reply(cx, args, Combine::Difference)
}

pub(super) fn sinterstore(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    store(cx, args, Combine::Intersection)
}

pub(super) fn sunionstore(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    store(cx, args, Combine::Union)
}

pub(super) fn sdiffstore(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    store(cx, args, Combine::Difference)
}

/// The sets of all keys, `None` where there is none; WRONGTYPE if any key holds something else.
fn look_up<'k>(keys: &'k mut Keyspace, names: &[&[u8]]) -> Result<Vec<Option<&'k Set>>, Stop> {
    for name in names {
        keys.set(name)?;
    }
    let keys = &*keys;
    names.iter().map(|name| keys.view_set(name)).collect()
}

fn reply(cx: &mut CommandContext<'_>, args: &Args<'_>, combine: Combine) -> CmdResult {
    if let Combine::Union = combine {
        let union = copy_result(cx.keys, &args.from(1), combine)?;
        cx.reply.set(union.len());
        union.members().for_each(|member| cx.reply.bulk(member));
        return Ok(());
    }
    let members = members(&look_up(cx.keys, &args.from(1))?, combine, usize::MAX);
    cx.reply.set(members.len());
    members.into_iter().for_each(|member| element(&mut cx.reply, member));
    Ok(())
}

/// `target key ...`
fn store(cx: &mut CommandContext<'_>, args: &Args<'_>, combine: Combine) -> CmdResult {
    let (target, members) = (args.key(1), copy_result(cx.keys, &args.from(2), combine)?);
    cx.keys.check_room(members.members().map(<[u8]>::len))?;
    let was_there = cx.keys.make_way(target, members.is_empty())?;
    try_in_parts(
        members.members(),
        |member| member.len(),
        |part| cx.keys.apply(Effect::SetAdd { key: target, members: part.to_vec() }),
    )?;
    let event = match combine {
        Combine::Union => "sunionstore",
        Combine::Intersection => "sinterstore",
        Combine::Difference => "sdiffstore",
    };
    let stored = Stored::of(members.is_empty(), was_there);
    cx.keys.notify_stored(Class::Set, event, target, stored);
    cx.reply.count(members.len());
    Ok(())
}

/// Beyond this many integers a union finds repetitions at once, so that a key that is named many times takes no memory.
const MERGED_INTEGERS_MAX: usize = 4096;

/// The value of a member is its sort key in [`union`].
type Members = Copies<i64>;

fn copy_result(keys: &mut Keyspace, names: &[&[u8]], combine: Combine) -> Result<Members, Stop> {
    let mut result = Members::new(keys);
    let sets = look_up(keys, names)?;
    match combine {
        Combine::Union => union(&sets, &mut result),
        Combine::Intersection | Combine::Difference => {
            result
                .extend(members(&sets, combine, usize::MAX).into_iter().map(|member| (0, member)));
        }
    }
    Ok(result)
}

/// A small union has the order of Redis: the integers before the first string are sorted, and the other members follow as they come.
fn union(sets: &[Option<&Set>], result: &mut Members) {
    if let Some(integers) = union_of_integers(sets) {
        return result.extend(integers.into_iter().map(|it| (it, Element::Integer(it))));
    }
    result.reserve_merges(sets.iter().flatten().map(|set| set.len()).max().unwrap_or(0));
    let (mut integer, mut buffer) = (Some(0), TextBuffer::default());
    for member in sets.iter().flatten().flat_map(|set| set.iter()) {
        let text = member.text(&mut buffer);
        integer = integer.and_then(|_| parse_i64(text));
        result.merge(integer.unwrap_or(i64::MAX), text, |first, _| first);
    }
    if result.len() <= Thresholds::default().set_max_intset_entries {
        result.sort_by(|a, b| a.0.cmp(&b.0));
    }
}

/// `None`: some set is not in the form for integers. Those are sorted, so the sort here only merges runs.
fn union_of_integers(sets: &[Option<&Set>]) -> Option<Vec<i64>> {
    let mut integers = Vec::new();
    for set in sets.iter().flatten() {
        let compact = set.as_compact().filter(|_| integers.len() < MERGED_INTEGERS_MAX);
        let Compact::Intset(set) = compact? else { return None };
        integers.extend(set.iter());
    }
    integers.sort();
    integers.dedup();
    Some(integers)
}

/// Up to `limit` members of the intersection or the difference.
fn members<'s>(sets: &[Option<&'s Set>], combine: Combine, limit: usize) -> Vec<Element<'s>> {
    let is_difference = matches!(combine, Combine::Difference);
    let walked = if is_difference {
        sets.first().copied().flatten()
    } else if sets.iter().any(Option::is_none) {
        None
    } else {
        sets.iter().copied().flatten().min_by_key(|set| set.len())
    };
    let Some(walked) = walked else { return Vec::new() };
    let skipped = usize::from(is_difference);
    let others: Vec<&Set> = sets[skipped..]
        .iter()
        .copied()
        .flatten()
        .filter(|set| is_difference || !std::ptr::eq(*set, walked))
        .collect();
    let mut buffer = TextBuffer::default();
    let mut stays = |member: &Element<'_>| {
        let text = member.text(&mut buffer);
        others.iter().all(|set| set.contains(text) != is_difference)
    };
    walked.iter().filter(|member| stays(member)).take(limit).collect()
}

/// `numkeys key ... [LIMIT limit]`
pub(super) fn sintercard(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let errors = CountedKeysErrors {
        not_positive: "ERR numkeys should be greater than 0",
        too_many: "ERR Number of keys can't be greater than number of args",
    };
    let counted = bounds::counted_keys(args, 1, &errors)?;
    let limit = intersection_limit(args, counted.next)?;
    let sets = look_up(cx.keys, &counted.keys)?;
    cx.reply.count(members(&sets, Combine::Intersection, limit).len());
    Ok(())
}
