//! The rule for each effect, and the change that it becomes.

use std::ops::Range;

pub use base::limits::RESENT_BYTES_MAX;
use json::{Changes, Packed};
use store::bloom::Filter;
use store::{Kind, List, Typed, Value};
use wire::data_type::DataType;
use wire::effect::{Aspect, Effect, End, Expiry, Scope};
use wire::listpack::{Listpack, TextBuffer};
use wire::stream::{Node, StreamId};

use crate::change::{Bytes, Element, TEXT};
use crate::key::{Cause, Draft};
use crate::patch::Patch;
use crate::plain;

/// What a global instance does with an effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rule<'a> {
    /// It becomes a change of this key.
    Merged(&'a [u8]),
    /// It becomes a flush.
    Flush,
    /// It stays in its region.
    Local,
    /// The caller writes other effects instead: a `Delete` of the target, those that build the value there, and a
    /// `Delete` of the source unless it is a copy.
    Unfolded,
    Refused(Refusal),
}

/// Why a write is refused. Nothing has changed then.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "this region of the global instance is read-only. Write in another region, or promote this one"
    )]
    ReadOnly,
    #[error(
        "the clock of this region differs from the others by more than {} minutes. Correct it, or write in another region",
        base::skew::SKEW_MS_MAX / 60_000
    )]
    ClockOff,
    #[error(
        "SWAPDB is not possible in a global instance: writes from other regions would reach the wrong database"
    )]
    SwapDb,
    #[error(
        "a global instance would have to send more than {} MiB of this value again. Use several smaller keys",
        RESENT_BYTES_MAX >> 20
    )]
    TooLarge,
    #[error("counters of a global instance stay between -1.7e21 and 1.7e21")]
    OutOfRange,
    #[error(
        "regions cannot merge the items of a Bloom filter. Use a key that the global instance does not share"
    )]
    Filter,
    /// Clients never see this: the node holds their commands.
    #[error("the slot is being moved to another shard")]
    Fenced,
}

pub fn rule<'a>(effect: &Effect<'a>) -> Rule<'a> {
    match effect.scope() {
        Scope::Key(_, Aspect::Usage | Aspect::Clients) | Scope::Grouping | Scope::NoKey => {
            Rule::Local
        }
        Scope::Key(
            key,
            Aspect::Value | Aspect::AwaitedValue | Aspect::Groups | Aspect::GroupRemoval,
        ) => Rule::Merged(key),
        Scope::Flush { .. } => Rule::Flush,
        Scope::Transfer { .. } => Rule::Unfolded,
        Scope::Swap(..) => Rule::Refused(Refusal::SwapDb),
    }
}

/// Writes an effect with the rule `Merged` into a draft. The effect fits the value.
///
/// A change inside a value of at least `patched_min` bytes becomes a patch.
pub(crate) fn translate<'a>(
    effect: &Effect<'a>,
    cause: Cause,
    patched_min: usize,
    draft: &mut Draft<'_, 'a>,
) -> Result<(), Refusal> {
    let exists = draft.stored.is_some();
    match *effect {
        Effect::Delete { .. } => draft.delete(cause),
        Effect::ExpireAt { at, .. } if exists => draft.expire(Some(at)),
        Effect::Persist { .. } if exists => draft.expire(None),
        Effect::SetString { value, expiry: Expiry::Clear, .. } => draft.set(value, None),
        Effect::SetString { value, expiry: Expiry::At(at), .. } => draft.set(value, Some(at)),
        Effect::SetString { value, expiry: Expiry::Keep, .. } => {
            draft.put(TEXT.clone(), value, false)
        }
        Effect::Append { value, .. } => overwrite(draft, None, value, patched_min)?,
        Effect::SetRange { offset, value, .. } if !value.is_empty() => {
            overwrite(draft, Some(offset), value, patched_min)?
        }
        Effect::IncrBy { delta, .. } => draft.add(TEXT.clone(), delta.into()),
        Effect::HashSet { ref pairs, .. } | Effect::HashSetAndKeep { ref pairs, .. } => {
            let keeps_deadline = matches!(effect, Effect::HashSetAndKeep { .. });
            for [field, value] in pairs.as_chunks().0 {
                draft.put(Element::new(Kind::Hash, *field), *value, keeps_deadline);
            }
        }
        Effect::HashExpire { ref fields, .. } => {
            fields.iter().for_each(|(at, field)| draft.expire_field(field, Some(*at)));
        }
        Effect::HashPersist { ref fields, .. } => {
            fields.iter().for_each(|field| draft.expire_field(field, None));
        }
        Effect::SetAdd { ref members, .. } => {
            members
                .iter()
                .for_each(|member| draft.put(Element::new(Kind::Set, *member), &[], false));
        }
        Effect::ZsetAdd { ref members, .. } => {
            for (score, member) in members {
                draft.put(Element::new(Kind::Zset, *member), score.to_le_bytes().to_vec(), false);
            }
        }
        Effect::HashDelete { ref fields, .. } => remove(draft, Kind::Hash, fields, cause),
        Effect::SetRemove { ref members, .. } => remove(draft, Kind::Set, members, cause),
        Effect::ZsetRemove { ref members, .. } => remove(draft, Kind::Zset, members, cause),
        Effect::ListPush { end, ref values, .. } => {
            draft.push(end, values.iter().copied().map(Bytes::Borrowed).collect());
        }
        Effect::Typed { kind: DataType::Json, edit, .. } => {
            edit_document(draft, edit, patched_min)?
        }
        Effect::Typed { kind: DataType::Bloom, edit, .. } if Filter::is_whole(edit) => {
            draft.put(Element::new(Kind::Bloom, &[]), Bytes::from(edit), false);
        }
        Effect::Typed { kind: DataType::Bloom, .. } => return Err(Refusal::Filter),
        _ => match draft.stored {
            Some(Value::List(list)) => translate_list(effect, list, draft)?,
            _ => translate_stream(effect, draft),
        },
    }
    Ok(())
}

fn remove<'a>(draft: &mut Draft<'_, 'a>, kind: Kind, names: &[&'a [u8]], cause: Cause) {
    names.iter().for_each(|name| draft.remove(Element::new(kind, *name), cause));
}

/// Writes into a string at an offset, or at its end. The limit holds for patches too, because a conflict needs the whole result.
fn overwrite<'a>(
    draft: &mut Draft<'_, 'a>,
    offset: Option<u64>,
    value: &'a [u8],
    patched_min: usize,
) -> Result<(), Refusal> {
    let old_len = if let Some(Value::String(string)) = draft.stored { string.len() } else { 0 };
    let start = offset.map_or(old_len, |offset| offset.try_into().unwrap_or(usize::MAX));
    if old_len.max(start) > RESENT_BYTES_MAX {
        return Err(Refusal::TooLarge);
    }
    let patch = Patch::Range { offset: start as u64, bytes: value.into() };
    if old_len >= patched_min && draft.patch(patch) {
        return Ok(());
    }

    let mut text = plain::get(draft.stored, &TEXT).unwrap_or_default();
    text.resize(old_len.max(start + value.len()), 0);
    text[start..][..value.len()].copy_from_slice(value);
    draft.put(TEXT.clone(), text, false);
    Ok(())
}

/// The latest document wins as a whole.
fn edit_document<'a>(
    draft: &mut Draft<'_, 'a>,
    edit: &'a [u8],
    patched_min: usize,
) -> Result<(), Refusal> {
    const FITS: &str = "the edit fits the value";
    let packed: Bytes<'a> = match (Changes::of(edit).expect(FITS).whole(), draft.stored) {
        (Some(whole), _) => whole.into(),
        (None, Some(Value::Typed(Typed::Json(document)))) => {
            let old_len = document.root().packed_bytes();
            if old_len > RESENT_BYTES_MAX {
                return Err(Refusal::TooLarge);
            }
            if old_len >= patched_min && draft.patch(Patch::Document(edit.into())) {
                return Ok(());
            }
            let mut edited = document.clone();
            edited.apply(edit, &mut Vec::new()).expect(FITS);
            Packed::of(edited.root()).into_bytes().into()
        }
        (None, _) => unreachable!("{FITS}"),
    };
    draft.put(Element::new(Kind::Json, &[]), packed, false);
    Ok(())
}

fn translate_list<'a>(
    effect: &Effect<'a>,
    list: &List,
    draft: &mut Draft<'_, 'a>,
) -> Result<(), Refusal> {
    let len = list.len() as u64;
    match *effect {
        Effect::ListPop { end: End::Head, count, .. } => draft.pull(0..count),
        Effect::ListPop { end: End::Tail, count, .. } => draft.pull(len.saturating_sub(count)..len),
        Effect::ListSet { index, value, .. } => draft.replace(index, value),
        Effect::ListTrim { start, count, .. } => {
            draft.pull(0..start);
            draft.pull(start.saturating_add(count)..u64::MAX);
        }
        Effect::ListRemove { count, value, .. } => {
            matches_of(list, count, value)
                .into_iter()
                .for_each(|index| draft.pull(index..index + 1));
        }
        // Elements only have a place at an end. So those on the shorter side are removed and pushed again.
        Effect::ListInsert { index, value, .. } => {
            let (end, side) =
                if index <= len / 2 { (End::Head, 0..index) } else { (End::Tail, index..len) };
            let mut values = copy_of(list, &side)?;
            if end == End::Head {
                values.reverse();
            }
            values.insert(0, value.into());
            draft.pull(side);
            draft.push(end, values);
        }
        _ => {}
    }
    Ok(())
}

/// The indexes of the elements that LREM removes.
fn matches_of(list: &List, count: i64, value: &[u8]) -> Vec<u64> {
    let (last, mut room) = (list.len() - 1, TextBuffer::default());
    let walk = if count < 0 { list.iter_back_from(last) } else { list.iter() };
    let found = walk.enumerate().filter(|(_, element)| element.text(&mut room) == value);
    let indexes = found.map(|(steps, _)| if count < 0 { last - steps } else { steps } as u64);
    indexes.take(if count == 0 { usize::MAX } else { count.unsigned_abs() as usize }).collect()
}

fn copy_of(list: &List, indexes: &Range<u64>) -> Result<Vec<Bytes<'static>>, Refusal> {
    let mut bytes = 0;
    let elements = list.iter_from(indexes.start as usize).take(indexes.clone().count());
    let copies = elements.map(|element| {
        bytes += element.text_len() + size_of::<Bytes<'_>>();
        (bytes <= RESENT_BYTES_MAX).then(|| element.to_vec().into()).ok_or(Refusal::TooLarge)
    });
    copies.collect()
}

fn translate_stream<'a>(effect: &Effect<'a>, draft: &mut Draft<'_, 'a>) {
    let entry = |id| Element::new(Kind::Stream, plain::name_of(id));
    match (effect, draft.stored) {
        (Effect::StreamAdd { id, pairs, .. } | Effect::StreamInsert { id, pairs, .. }, _) => {
            draft.keep_stream();
            draft.put(entry(*id), plain::value_of_pairs(pairs), false);
            // A client may have set a position beyond the end of the stream.
            if let Some(Value::Stream(stream)) = draft.stored {
                for (name, _) in stream.groups().filter(|(_, group)| plain::is_done(group, *id)) {
                    draft.acknowledge(name.to_vec(), [*id], true);
                }
            }
        }
        (Effect::StreamAddNode { first, listpack, .. }, _) => {
            let node =
                Listpack::from_bytes(listpack).and_then(|pack| Node::from_listpack(*first, pack));
            let node = node.expect("the caller has looked at the node");
            let view = node.view(*first);
            let entries =
                std::iter::successors(view.entry(view.first()), |at| view.entry(at.end()));
            draft.keep_stream();
            for added in entries.filter(|added| !added.is_deleted) {
                draft.put(entry(added.id), plain::value_of_entry(&added), false);
            }
        }
        (Effect::StreamDelete { ids, .. }, _) => {
            ids.iter().for_each(|id| draft.remove(entry(*id), Cause::Client));
        }
        (Effect::StreamTrim { count, .. }, Some(Value::Stream(stream))) => {
            let oldest = stream.range(StreamId::MIN, StreamId::MAX).take(*count as usize);
            oldest.for_each(|old| draft.remove(entry(old.id), Cause::Client));
        }
        (Effect::StreamSet { .. }, None) => draft.keep_stream(),
        _ => translate_group(effect, draft),
    }
}

/// A pending entry after the position stays open when it is acknowledged: the group delivers it again.
fn translate_group<'a>(effect: &Effect<'a>, draft: &mut Draft<'_, 'a>) {
    match *effect {
        Effect::StreamSetGroup { group, last_id, .. } => draft.start_group(group, last_id),
        Effect::StreamRemoveGroup { group, .. } => {
            draft.remove(plain::group_element(group), Cause::Client)
        }
        Effect::StreamAck { group, ref ids, .. } => {
            let Some((_, found)) = plain::find_group(draft.stored, group) else { return };
            draft.acknowledge(group, ids.iter().copied().filter(|id| *id <= found.last_id), true);
        }
        Effect::StreamRemoveConsumer { group, consumer, .. } => {
            let Some((_, found)) = plain::find_group(draft.stored, group) else { return };
            let ids = found.consumer(consumer).into_iter().flat_map(|it| it.pending());
            draft.acknowledge(group, ids.filter(|id| *id <= found.last_id), true);
        }
        Effect::StreamClaim { group, ref claims, .. } => {
            let Some((_, found)) = plain::find_group(draft.stored, group) else { return };
            let ids = claims.iter().map(|claim| claim.id);
            draft.acknowledge(group, ids.filter(|id| plain::is_done(found, *id)), false);
        }
        _ => {}
    }
}
