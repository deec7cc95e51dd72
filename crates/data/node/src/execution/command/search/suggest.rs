//! FT.SUGADD, FT.SUGGET, FT.SUGDEL and FT.SUGLEN. A dictionary is an ordinary key, and belongs to no index.

use search::{Addition, Dictionary, Lookup};
use wire::effect::Effect;

use crate::data::keyspace::Class;
use crate::execution::command::element::score;
use crate::execution::command::{Args, CmdResult, CommandContext};

pub(super) fn add(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let (key, addition) = (args.key(1), Addition::parse(&args.from(2))?);
    let dictionary = Dictionary::of(cx.keys.peek_zset(key)?)?;
    let (member, mut replaced) = addition.apply_to(dictionary)?;
    let count = dictionary.count() + 1 - replaced.len();
    replaced.retain(|old| *old != member);
    // In this order the key never becomes empty, and keeps its TTL.
    cx.keys.apply(Effect::ZsetAdd { key, members: vec![(0.0, &member)] })?;
    remove(cx, key, &replaced)?;
    cx.keys.notify(Class::Zset, "ft.sugadd", key);
    cx.reply.count(count);
    Ok(())
}

pub(super) fn delete(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let key = args.key(1);
    let members = Dictionary::of(cx.keys.peek_zset(key)?)?.members_of(args.key(2))?;
    remove(cx, key, &members)?;
    if !members.is_empty() {
        cx.keys.notify_removal(Class::Zset, "ft.sugdel", key);
    }
    cx.reply.count(usize::from(!members.is_empty()));
    Ok(())
}

fn remove(cx: &mut CommandContext<'_>, key: &[u8], members: &[Vec<u8>]) -> CmdResult {
    if !members.is_empty() {
        let members = members.iter().map(Vec::as_slice).collect();
        cx.keys.apply(Effect::ZsetRemove { key, members })?;
    }
    Ok(())
}

pub(super) fn get(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let lookup = Lookup::parse(&args.from(2))?;
    let completions = Dictionary::of(cx.keys.zset(args.key(1))?)?.complete(&lookup);
    let width = 1 + usize::from(lookup.wants_scores) + usize::from(lookup.wants_payloads);
    cx.reply.array(width * completions.len());
    for completion in completions {
        cx.reply.bulk(completion.text);
        if lookup.wants_scores {
            score(&mut cx.reply, completion.score);
        }
        match completion.payload {
            _ if !lookup.wants_payloads => {}
            Some(payload) => cx.reply.bulk(payload),
            None => cx.reply.null(),
        }
    }
    Ok(())
}

pub(super) fn count(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult {
    let count = Dictionary::of(cx.keys.zset(args.key(1))?)?.count();
    cx.reply.count(count);
    Ok(())
}
