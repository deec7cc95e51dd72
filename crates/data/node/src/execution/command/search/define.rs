//! The commands that change the definitions of indexes and aliases. Indexes and aliases share their names.

use base::SlotSet;
use catalog::KeyFlag;
use search::{DEFINITIONS_MAX, Definition, Key, Opened, Schema, TextRules, resolve};
use store::indexes::Indexes;
use store::{Kind, Rng};
use wire::effect::Effect;
use wire::resp::reply::{ErrorReply, Protocol, ReplyWriter};

use super::{
    Call, NEEDS_PROXY, await_index, begin_wait, check_rights, collect, hand_over, is_agent,
    may_park, park, send, steady_grouping,
};
use crate::basics::clock::awake_clock;
use crate::clients::searches::{SLICE, Stage, Wait};
use crate::data::keyspace::Class;
use crate::execution::command::{Args, CmdResult, NodeContext, Stop};

/// A thread lists the keys of a larger index.
const SHORT_LIST_KEYS_MAX: u64 = 4096;

// Libraries compare errors with these words. A proxy knows them, too: see `Merge::Completes`.
const INDEX_EXISTS: ErrorReply = ErrorReply::new("Index already exists");
const UNKNOWN_INDEX: ErrorReply = ErrorReply::new("Unknown Index name");
const ALIAS_EXISTS: ErrorReply = ErrorReply::new("Alias already exists");
const UNKNOWN_ALIAS: ErrorReply = ErrorReply::new("Alias does not exist");

const NOT_ENABLED: ErrorReply = ErrorReply::new(
    "ERR this instance takes no search indexes yet. Finish an open upgrade, or use: pollux instance set NAME enable-search=yes",
);
const RESERVED: ErrorReply = ErrorReply::new(
    "ERR a migration copies keys to this instance. Drop the index without DD, or after the migration",
);

fn definitions<'c>(cx: &'c NodeContext<'_>) -> &'c Indexes {
    cx.command.keys.store().db(cx.command.keys.db()).indexes()
}

/// A client of one node would change only one shard. An agent's migration changes all shards.
fn check_reach(cx: &NodeContext<'_>) -> CmdResult {
    if is_agent(cx) || cx.command.session.scans_all_shards() || cx.command.keys.serves_all_slots() {
        Ok(())
    } else {
        Err(NEEDS_PROXY.into())
    }
}

/// The own name of an index, its words, and its rules.
type Stored = (Vec<u8>, Vec<Vec<u8>>, TextRules);

/// An index that the user may read.
fn open(cx: &NodeContext<'_>, args: &Args<'_>, name: &[u8]) -> Result<Stored, Stop> {
    check_reach(cx)?;
    let resolved = resolve(cx.command.keys.store().db(cx.command.keys.db()), name)
        .map_err(|_| UNKNOWN_INDEX)?;
    let Definition::Index(words, rules) = Definition::decode(&resolved.definition.bytes) else {
        return Err(UNKNOWN_INDEX.into());
    };
    // The definition of a later version can still be dropped.
    if let Ok(schema) = Schema::parse(&words, rules) {
        check_rights(cx, args, &schema, KeyFlag::Access)?;
    }
    Ok((resolved.name.to_vec(), words.into_iter().map(Vec::from).collect(), rules))
}

fn set(cx: &mut NodeContext<'_>, name: &[u8], definition: &Definition<'_>) -> CmdResult {
    let definition = &definition.encode(name)?;
    if !cx.command.keys.takes_indexes {
        return Err(NOT_ENABLED.into());
    } else if definitions(cx).len() >= DEFINITIONS_MAX && !definitions(cx).contains_key(name) {
        return Err(Stop::Error(
            format!("ERR a database has at most {DEFINITIONS_MAX} indexes and aliases").into(),
        ));
    }
    // The same definition again would build the index again.
    if definitions(cx).get(name).is_none_or(|own| *own.bytes != **definition) {
        cx.command.keys.apply(Effect::IndexSet { name, definition })?;
    }
    cx.command.reply.ok();
    Ok(())
}

/// See [`crate::data::keyspace::Keyspace::repeats_in_region`].
fn is_repeated(cx: &NodeContext<'_>, name: &[u8], definition: &Definition<'_>) -> bool {
    let keys = &cx.command.keys;
    definition.encode(name).is_ok_and(|bytes| keys.repeats_in_region(Some(keys.db()), name, &bytes))
}

/// `FT.CREATE index [option ...] SCHEMA field ...`
pub(super) fn create(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let (name, words) = (args.key(1), args.from(2));
    check_reach(cx)?;
    let rules = match definitions(cx).get(name).map(|old| Definition::decode(&old.bytes)) {
        None if cx.command.keys.has_unicode_search => TextRules::Unicode,
        None => TextRules::Ascii,
        Some(Definition::Index(_, rules))
            if is_repeated(cx, name, &Definition::Index(words.clone(), rules)) =>
        {
            rules
        }
        Some(_) => return Err(INDEX_EXISTS.into()),
    };
    let schema = Schema::parse(&words, rules)?;
    check_rights(cx, args, &schema, KeyFlag::Access)?;
    if !definitions(cx).contains_key(name) {
        check_room(cx, &schema, 0)?;
    }
    set(cx, name, &Definition::Index(words, rules))
}

/// `FT.ALTER index SCHEMA ADD field ...`
pub(super) fn alter(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    if !args.is(2, "schema") || !args.is(3, "add") {
        return Err(
            ErrorReply::new("ERR FT.ALTER takes SCHEMA ADD, and then the new fields").into()
        );
    }
    let (name, words, rules) = open(cx, args, args.key(1))?;
    let old = Vec::from_iter(words.iter().map(Vec::as_slice));
    let new = Vec::from_iter(old.iter().copied().chain(args.iter_from(4)));
    check_room(cx, &Schema::parse(&new, rules)?, Schema::parse(&old, rules)?.field_count())?;
    set(cx, &name, &Definition::Index(new, rules))
}

/// Refuses the fields from `first_field` on if the present keys would take them far beyond `maxmemory`.
/// A build never stops halfway, because its index could then answer no query.
fn check_room(cx: &mut NodeContext<'_>, schema: &Schema, first_field: usize) -> CmdResult {
    let room = cx.node.eviction.room_bytes(&cx.node.env, &cx.node.front, cx.command.keys);
    let Some(room) = room.filter(|_| !cx.command.session.is_master) else { return Ok(()) };
    let (rng, until) = (&mut Rng::new(cx.command.keys.rng().next_u64()), awake_clock().plus(SLICE));
    let keys = &*cx.command.keys;
    let data = (keys.store().db(keys.db()), keys.now());
    let needed =
        search::estimate_bytes((schema, first_field), data, rng, &|| awake_clock() >= until);
    if needed as u64 <= room {
        return Ok(());
    }
    let mib = needed.div_ceil(1 << 20);
    Err(Stop::Error(
        format!("OOM the index would take about {mib} MiB for the present keys, which exceeds 'maxmemory'. Raise that limit, or index fewer keys or fields").into(),
    ))
}

/// `FT.DROPINDEX index [DD]`. For DD, a proxy asks for the keys, deletes these keys, and then drops the index.
pub(super) fn drop_index(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let call = if args.len() == 2 { None } else { Some(Call::of(cx, args)?) };
    let index = match call.as_ref().map(|call| &call.words[..]) {
        None => args.key(1),
        Some([index, option]) if option.eq_ignore_ascii_case(b"dd") => index,
        Some(_) => return Err(ErrorReply::SYNTAX.into()),
    };
    let (name, ..) = open(cx, args, index)?;
    if let Some(call) = call {
        delete_documents(cx, args, &name, call.round.is_some())?;
        if call.round.is_some() {
            return Ok(());
        }
    }
    let names = definitions(cx)
        .iter()
        .filter(|(own, it)| ***own == *name || Definition::alias_target(&it.bytes) == Some(&name));
    for name in &Vec::from_iter(names.map(|(name, _)| name.clone())) {
        cx.command.keys.apply(Effect::IndexDelete { name })?;
    }
    cx.command.reply.ok();
    Ok(())
}

/// Deletes the documents in slices. `only_lists`: answers with the slots, the checksum of the key groups, and the keys instead.
fn delete_documents(
    cx: &mut NodeContext<'_>,
    args: &Args<'_>,
    name: &[u8],
    only_lists: bool,
) -> CmdResult {
    let db = cx.command.keys.db();
    let Opened { serial, schema, .. } =
        cx.node.searches.indexes.open(cx.command.keys.store_mut(), db, name)?;
    check_rights(cx, args, &schema, KeyFlag::Delete)?;
    let mut wait = begin_wait(cx, serial, None);
    loop {
        let next = match &mut wait.stage {
            Stage::Selecting(task) | Stage::Answering(task) => collect(task, wait.until)?,
            Stage::Begin | Stage::Reading(_) => list_documents(cx, name, &wait, only_lists)?,
            Stage::Deleting(keys) => {
                delete_some(cx, &schema, keys)?;
                if keys.is_empty() {
                    return Ok(());
                }
                None
            }
            Stage::Answered(reply, _) => {
                send(cx, std::mem::take(reply));
                return Ok(());
            }
        };
        let Some(next) = next else { return Err(park(cx, wait)) };
        wait.stage = next;
    }
}

fn list_documents(
    cx: &mut NodeContext<'_>,
    name: &[u8],
    wait: &Wait,
    as_reply: bool,
) -> Result<Option<Stage>, Stop> {
    let status = await_index(cx, name, wait, |status| status.is_current)?;
    let Some(index) = status.map(|status| status.index) else { return Ok(None) };
    let grouping = as_reply.then(|| steady_grouping(cx)).transpose()?;
    let is_short = index.len() <= SHORT_LIST_KEYS_MAX || !may_park(cx);
    let list = move || {
        let Some(grouping) = grouping else {
            return Stage::Deleting(index.keys().cloned().collect());
        };
        let mut out = Vec::new();
        let reply = &mut ReplyWriter::new(&mut out, Protocol::Resp2);
        reply.array(2 + index.len() as usize);
        reply.bulk(index.served.as_deref().unwrap_or(&SlotSet::all()).to_string().as_bytes());
        reply.bulk(grouping.to_string().as_bytes());
        index.keys().for_each(|key| reply.bulk(key));
        Stage::Answered(out, None)
    };
    Ok(Some(if is_short {
        list()
    } else {
        Stage::Selecting(hand_over(cx, wait, move |_| Ok(list()))?)
    }))
}

/// One slice. A key that has meanwhile got a value of another type stays.
fn delete_some(cx: &mut NodeContext<'_>, schema: &Schema, keys: &mut Vec<Key>) -> CmdResult {
    let (may_park, until) = (may_park(cx), awake_clock().plus(SLICE));
    // A hold may have begun while the command was parked.
    if may_park && cx.node.env.holds.hold_writes() {
        return Ok(());
    } else if cx.command.keys.reservation.is_some() {
        return Err(RESERVED.into());
    }
    let (db, kind) = (cx.command.keys.db(), if schema.is_json { Kind::Json } else { Kind::Hash });
    while let Some(key) = &keys.pop_if(|_| !may_park || awake_clock() < until) {
        if cx.command.keys.store().db(db).get(key).is_some_and(|entry| entry.kind() == kind) {
            cx.command.keys.apply(Effect::Delete { key })?;
            cx.command.keys.notify(Class::Generic, "del", key);
        }
    }
    Ok(())
}

/// `FT.ALIASADD alias index`, and FT.ALIASUPDATE.
pub(super) fn set_alias(cx: &mut NodeContext<'_>, args: &Args<'_>, may_replace: bool) -> CmdResult {
    let (alias, (index, ..)) = (args.key(1), open(cx, args, args.key(2))?);
    match definitions(cx).get(alias).map(|old| Definition::alias_target(&old.bytes).is_some()) {
        Some(true) if may_replace || is_repeated(cx, alias, &Definition::Alias(&index)) => {
            _ = open(cx, args, alias)?
        }
        Some(true) => return Err(ALIAS_EXISTS.into()),
        Some(false) => {
            return Err(ErrorReply::new("ERR an index has the name of this alias").into());
        }
        None => {}
    }
    set(cx, alias, &Definition::Alias(&index))
}

/// `FT.ALIASDEL alias`
pub(super) fn delete_alias(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let name = args.key(1);
    definitions(cx)
        .get(name)
        .and_then(|it| Definition::alias_target(&it.bytes))
        .ok_or(UNKNOWN_ALIAS)?;
    open(cx, args, name)?;
    cx.command.keys.apply(Effect::IndexDelete { name })?;
    cx.command.reply.ok();
    Ok(())
}

/// `FT.ALIASLIST index`. As in Redis, an alias does not stand for its index here.
pub(super) fn list_aliases(cx: &mut NodeContext<'_>, args: &Args<'_>) -> CmdResult {
    let (index, ..) = open(cx, args, args.key(1))?;
    if index != args.key(1) {
        return Err(UNKNOWN_INDEX.into());
    }
    send_names(cx, Some(&index));
    Ok(())
}

/// `FT._LIST`
pub(super) fn list(cx: &mut NodeContext<'_>, _: &Args<'_>) -> CmdResult {
    send_names(cx, None);
    Ok(())
}

/// Replies with the aliases of the index `target`. Without a target, replies with the names of all indexes.
fn send_names(cx: &mut NodeContext<'_>, target: Option<&[u8]>) {
    let all = cx.command.keys.store().db(cx.command.keys.db()).indexes().iter();
    let names = Vec::from_iter(all.filter(|(_, it)| Definition::alias_target(&it.bytes) == target));
    cx.command.reply.set(names.len());
    names.into_iter().for_each(|(name, _)| cx.command.reply.bulk(name));
}
