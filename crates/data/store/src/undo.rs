//! The inverse of an effect: the effects that restore the data after that effect was applied.
//!
//! An inverse is about as large as the data that the effect removes or overwrites. An effect without a cheaper inverse, such as
//! APPEND or the removal of a consumer group, is undone by a copy of the whole value. Encodings and LRU clocks are not restored.

use wire::effect::{Claim, Effect, End};
use wire::listpack::{Element, TextBuffer};
use wire::stream::StreamId;

use crate::stream::Group;
use crate::{Entry, Hash, List, Store, Stream, Value, in_parts, unfold};

type Emit<'e> = dyn FnMut(Effect<'_>) + 'e;

/// Passes the inverse of `effect` to `emit`, each effect with its database. Call this before `effect` is applied.
pub fn undo(store: &Store, db: u16, effect: &Effect<'_>, emit: &mut dyn FnMut(u16, Effect<'_>)) {
    match *effect {
        Effect::Rename { from, to } => {
            emit(db, Effect::Rename { from: to, to: from });
            restore(to, store.db(db).get(to), &mut |effect| emit(db, effect));
        }
        Effect::Copy { to_db, to, .. } => {
            restore(to, store.db(to_db).get(to), &mut |effect| emit(to_db, effect));
        }
        Effect::Move { key, to_db } => emit(to_db, Effect::Move { key, to_db: db }),
        Effect::SwapDb { a, b } => emit(db, Effect::SwapDb { a, b }),
        Effect::SetGrouping { .. } => {
            emit(db, Effect::SetGrouping { text: store.grouping().to_string().as_bytes() })
        }
        Effect::FlushDb => {
            for entry in store.db(db).iter() {
                unfold(entry.key(), entry.value(), entry.expiry(), |effect| emit(db, effect));
            }
            for (name, index) in store.db(db).indexes() {
                emit(db, Effect::IndexSet { name, definition: &index.bytes });
            }
        }
        Effect::IndexSet { name, .. } | Effect::IndexDelete { name } => {
            emit(
                db,
                match store.db(db).indexes().get(name) {
                    Some(index) => Effect::IndexSet { name, definition: &index.bytes },
                    None => Effect::IndexDelete { name },
                },
            );
        }
        Effect::FlushAll => {
            (0..store.databases()).for_each(|db| undo(store, db, &Effect::FlushDb, emit));
        }
        Effect::FunctionLoad { .. } | Effect::FunctionDelete { .. } | Effect::FunctionFlush => {
            emit(db, Effect::FunctionFlush);
            for (name, code) in store.libraries().iter() {
                emit(db, Effect::FunctionLoad { name, code });
            }
        }
        _ => {
            let Some(key) = effect.only_key() else { return };
            let (entry, emit) = (store.db(db).get(key), &mut |effect: Effect<'_>| emit(db, effect));
            if entry.and_then(|entry| undo_in_place(key, entry, effect, emit)).is_none() {
                restore(key, entry, emit);
            }
        }
    }
}

/// Replaces the key by a copy of `entry`.
fn restore(key: &[u8], entry: Option<&Entry>, emit: &mut Emit<'_>) {
    emit(Effect::Delete { key });
    if let Some(entry) = entry {
        unfold(key, entry.value(), entry.expiry(), emit);
    }
}

/// Returns `None`, and emits nothing, if only a copy of the whole value can undo the effect.
fn undo_in_place(
    key: &[u8],
    entry: &Entry,
    effect: &Effect<'_>,
    emit: &mut Emit<'_>,
) -> Option<()> {
    match (effect, entry.value()) {
        (Effect::ExpireAt { .. }, _) => emit(Effect::Persist { key }),
        (Effect::Persist { .. } | Effect::SetClock { .. }, _) => {}
        (&Effect::SetRange { offset, value, .. }, Value::String(string)) => {
            let mut room = itoa::Buffer::new();
            let value = string.text(&mut room).get(index(offset)..)?.get(..value.len())?;
            emit(Effect::SetRange { key, offset, value });
        }
        (Effect::SetAdd { members, .. }, Value::Set(set)) => {
            let members = members.iter().copied().filter(|member| !set.contains(member));
            unless_empty(members, |members| emit(Effect::SetRemove { key, members }));
        }
        (Effect::SetRemove { members, .. }, Value::Set(set)) => {
            let members = members.iter().copied().filter(|member| set.contains(member));
            unless_empty(members, |members| emit(Effect::SetAdd { key, members }));
        }
        (Effect::ZsetAdd { members, .. }, Value::Zset(zset)) => {
            for &(_, member) in members {
                emit(match zset.score(member) {
                    Some(score) => Effect::ZsetAdd { key, members: vec![(score, member)] },
                    None => Effect::ZsetRemove { key, members: vec![member] },
                });
            }
        }
        (Effect::ZsetRemove { members, .. }, Value::Zset(zset)) => {
            let members = members.iter().filter_map(|member| Some((zset.score(member)?, *member)));
            unless_empty(members, |members| emit(Effect::ZsetAdd { key, members }));
        }
        (&Effect::Typed { kind, edit, .. }, Value::Typed(typed)) => {
            typed.undo(edit)?.iter().for_each(|edit| emit(Effect::Typed { key, kind, edit }));
        }
        (_, Value::Hash(hash)) => undo_hash(key, hash, effect, emit)?,
        (_, Value::List(list)) => undo_list(key, list, effect, emit)?,
        (_, Value::Stream(stream)) => undo_stream(key, stream, effect, emit)?,
        _ => return None,
    }
    // An effect that empties a collection removes the key with its deadline.
    if let Some(at) = entry.expiry() {
        emit(Effect::ExpireAt { key, at });
    }
    Some(())
}

fn undo_hash(key: &[u8], hash: &Hash, effect: &Effect<'_>, emit: &mut Emit<'_>) -> Option<()> {
    let restore_field = |field: &[u8]| {
        let Some(value) = hash.get(field) else {
            return emit(Effect::HashDelete { key, fields: vec![field] });
        };
        emit(Effect::HashSet { key, pairs: vec![field, value.text(&mut TextBuffer::default())] });
        if let Some(at) = hash.deadline(field) {
            emit(Effect::HashExpire { key, fields: vec![(at, field)] });
        }
    };
    match effect {
        Effect::HashSet { pairs, .. } | Effect::HashSetAndKeep { pairs, .. } => {
            pairs.iter().step_by(2).copied().for_each(restore_field);
        }
        Effect::HashDelete { fields, .. } | Effect::HashPersist { fields, .. } => {
            fields.iter().copied().for_each(restore_field);
        }
        Effect::HashExpire { fields, .. } => fields.iter().map(|it| it.1).for_each(restore_field),
        _ => return None,
    }
    Some(())
}

fn undo_list(key: &[u8], list: &List, effect: &Effect<'_>, emit: &mut Emit<'_>) -> Option<()> {
    match *effect {
        Effect::ListPush { end, ref values, .. } => {
            emit(Effect::ListPop { key, end, count: values.len() as u64 });
        }
        Effect::ListPop { end, count, .. } => push_back(key, list, end, index(count), emit),
        Effect::ListSet { index: at, .. } => {
            let mut room = TextBuffer::default();
            emit(Effect::ListSet { key, index: at, value: list.get(index(at))?.text(&mut room) });
        }
        // No effect removes an element by its index. LINSERT has walked over the earlier elements, too.
        Effect::ListInsert { index: at, .. } => {
            emit(Effect::ListPop { key, end: End::Head, count: at.saturating_add(1) });
            push_back(key, list, End::Head, index(at), emit);
        }
        Effect::ListTrim { start, count, .. } => {
            push_back(key, list, End::Head, index(start), emit);
            let after = list.len().saturating_sub(index(start.saturating_add(count)));
            push_back(key, list, End::Tail, after, emit);
        }
        Effect::ListRemove { count, value, .. } => {
            let removed = positions(list, count, value);
            if removed.len() == list.len() {
                return None;
            }
            for at in removed {
                emit(Effect::ListInsert { key, index: at as u64, value });
            }
        }
        _ => return None,
    }
    Some(())
}

/// Pushes the outermost `count` elements at `end` again.
fn push_back(key: &[u8], list: &List, end: End, count: usize, emit: &mut Emit<'_>) {
    let elements = match (count.min(list.len()), end) {
        (0, _) => return,
        (count, End::Head) => list.iter_back_from(count - 1),
        (count, End::Tail) => list.iter_from(list.len() - count),
    };
    in_parts(elements.map(text), Vec::len, |part| {
        emit(Effect::ListPush { key, end, values: part.iter().map(Vec::as_slice).collect() });
    });
}

/// The indexes of the elements that LREM removes, in ascending order.
fn positions(list: &List, count: i64, value: &[u8]) -> Vec<usize> {
    let last = list.len() - 1;
    let elements = if count < 0 { list.iter_back_from(last) } else { list.iter() };
    let limit = if count == 0 { usize::MAX } else { index(count.unsigned_abs()) };
    let equal = elements.enumerate().filter(|(_, it)| it.text(&mut TextBuffer::default()) == value);
    let mut found: Vec<usize> =
        equal.take(limit).map(|(at, _)| if count < 0 { last - at } else { at }).collect();
    found.sort_unstable();
    found
}

fn undo_stream(
    key: &[u8],
    stream: &Stream,
    effect: &Effect<'_>,
    emit: &mut Emit<'_>,
) -> Option<()> {
    let mut restore_entry = |id: StreamId| {
        let Some(entry) = stream.entry(id) else {
            return emit(Effect::StreamDelete { key, ids: vec![id] });
        };
        let texts: Vec<Vec<u8>> = entry.pairs().flat_map(<[_; 2]>::from).map(text).collect();
        emit(Effect::StreamInsert { key, id, pairs: texts.iter().map(Vec::as_slice).collect() });
    };
    match effect {
        Effect::StreamAdd { id, .. } | Effect::StreamInsert { id, .. } => restore_entry(*id),
        Effect::StreamDelete { ids, .. } => ids.iter().copied().for_each(restore_entry),
        Effect::StreamTrim { count, .. } => {
            let entries = stream.range(StreamId::MIN, StreamId::MAX).take(index(*count));
            entries.map(|entry| entry.id).for_each(restore_entry);
        }
        Effect::StreamSet { .. } => {}
        Effect::StreamSetGroup { group, .. } if stream.group(group).is_none() => {
            emit(Effect::StreamRemoveGroup { key, group });
        }
        Effect::StreamSetGroup { group, .. }
        | Effect::StreamSetConsumer { group, .. }
        | Effect::StreamDeliver { group, .. }
        | Effect::StreamClaim { group, .. }
        | Effect::StreamAck { group, .. } => {
            undo_group(key, group, stream.group(group)?, effect, emit)
        }
        _ => return None,
    }
    let (last_id, max_deleted) = (stream.last_id(), stream.max_deleted());
    emit(Effect::StreamSet { key, last_id, max_deleted, entries_added: stream.entries_added() });
    Some(())
}

fn undo_group(key: &[u8], group: &[u8], state: &Group, effect: &Effect<'_>, emit: &mut Emit<'_>) {
    let restore_pending = |id: StreamId| {
        let Some(pending) = state.find_pending(id) else {
            return emit(Effect::StreamAck { key, group, ids: vec![id] });
        };
        let claims = vec![Claim { id, at: pending.at, count: pending.count }];
        emit(Effect::StreamClaim { key, group, consumer: state.owner(pending).name(), claims });
    };
    match effect {
        Effect::StreamDeliver { ids, .. } | Effect::StreamAck { ids, .. } => {
            ids.iter().copied().for_each(restore_pending);
        }
        Effect::StreamClaim { claims, .. } => {
            claims.iter().map(|it| it.id).for_each(restore_pending)
        }
        _ => {}
    }
    if let Effect::StreamSetConsumer { consumer, .. } | Effect::StreamDeliver { consumer, .. } =
        effect
    {
        emit(match state.consumer(consumer).map(|it| (it.seen, it.active)) {
            Some((seen, active)) => {
                Effect::StreamSetConsumer { key, group, consumer, seen, active }
            }
            None => Effect::StreamRemoveConsumer { key, group, consumer },
        });
    }
    let (last_id, entries_read) = (state.last_id, state.entries_read);
    emit(Effect::StreamSetGroup { key, group, last_id, entries_read });
}

fn unless_empty<T>(items: impl Iterator<Item = T>, take: impl FnOnce(Vec<T>)) {
    let items: Vec<T> = items.collect();
    if !items.is_empty() {
        take(items);
    }
}

fn index(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

fn text(element: Element<'_>) -> Vec<u8> {
    element.text(&mut TextBuffer::default()).to_vec()
}
