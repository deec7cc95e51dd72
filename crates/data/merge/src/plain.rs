//! The values of a store, seen as the maps from names to values that [changes](crate::change) speak of.

use base::UnixMs;
use json::Packed;
use store::stream::Group;
use store::{Entry, Kind, Stream, Typed, Value};
use wire::listpack::TextBuffer;
use wire::stream::{StreamId, node};

use crate::change::Element;
use crate::codec::Field;
use crate::stamp::Region;

/// The consumer that holds the open entries below a group's position which no consumer of this region has got.
pub const WAITING: &[u8] = b"pollux:waiting";

/// Makes the name of a group's element longer than that of an entry.
const GROUP_PREFIX: &[u8] = &[0; StreamId::BYTES + 1];

pub(crate) fn contains(stored: Option<Value<'_>>, Element { kind, name }: &Element<'_>) -> bool {
    match stored.filter(|stored| stored.kind() == *kind) {
        None | Some(Value::List(_)) => false,
        Some(Value::String(_) | Value::Typed(_)) => true,
        Some(Value::Hash(hash)) => hash.contains(name),
        Some(Value::Set(set)) => set.contains(name),
        Some(Value::Zset(zset)) => zset.score(name).is_some(),
        Some(Value::Stream(stream)) => match id_of(name) {
            Some(id) => stream.entry(id).is_some(),
            None => group_of(name).is_none_or(|group| stream.group(group).is_some()),
        },
    }
}

pub(crate) fn get(stored: Option<Value<'_>>, element: &Element<'_>) -> Option<Vec<u8>> {
    let name = &element.name;
    match stored.filter(|stored| stored.kind() == element.kind)? {
        Value::List(_) => None,
        Value::String(string) => Some(string.text(&mut itoa::Buffer::new()).to_vec()),
        Value::Typed(Typed::Json(document)) => Some(Packed::of(document.root()).into_bytes()),
        Value::Typed(Typed::Bloom(filter)) => Some(filter.to_edit()),
        Value::Hash(hash) => hash.get(name).map(|value| value.to_vec()),
        Value::Set(set) => set.contains(name).then(Vec::new),
        Value::Zset(zset) => zset.score(name).map(|score| score.to_le_bytes().to_vec()),
        Value::Stream(stream) => match id_of(name) {
            Some(id) => stream.entry(id).map(|entry| value_of_entry(&entry)),
            None => contains(stored, element).then(Vec::new),
        },
    }
}

/// The names of all elements that have one.
pub(crate) fn names(stored: Value<'_>) -> Vec<Vec<u8>> {
    match stored {
        Value::String(_) | Value::List(_) | Value::Typed(_) => Vec::new(),
        Value::Hash(hash) => hash.iter().map(|(field, _)| field.to_vec()).collect(),
        Value::Set(set) => set.iter().map(|member| member.to_vec()).collect(),
        Value::Zset(zset) => zset.iter().map(|(_, member)| member.to_vec()).collect(),
        Value::Stream(stream) => {
            let entries = stream.range(StreamId::MIN, StreamId::MAX).map(|entry| name_of(entry.id));
            entries
                .chain(stream.groups().map(|(group, _)| group_element(group).name.into_owned()))
                .collect()
        }
    }
}

pub(crate) fn field_deadline(stored: Option<Value<'_>>, field: &[u8]) -> Option<UnixMs> {
    let Value::Hash(hash) = stored? else { return None };
    hash.deadline(field)
}

pub(crate) fn is_name(Element { kind, name }: &Element<'_>) -> bool {
    match kind {
        Kind::List => false,
        Kind::String | Kind::Json | Kind::Bloom => name.is_empty(),
        Kind::Hash | Kind::Set | Kind::Zset => true,
        Kind::Stream => {
            name.is_empty()
                || group_of(name).is_some()
                || id_of(name).is_some_and(|id| id > StreamId::MIN)
        }
    }
}

pub(crate) fn is_value(element: &Element<'_>, value: &[u8]) -> bool {
    is_name(element)
        && match element.kind {
            Kind::String | Kind::Hash | Kind::List => true,
            Kind::Zset => score_of(value).is_some(),
            Kind::Json => Packed::read(value).is_some(),
            Kind::Bloom => store::bloom::Filter::is_whole(value),
            Kind::Stream if !element.name.is_empty() => {
                id_of(&element.name).is_some() && pairs_of(value).is_some()
            }
            Kind::Set | Kind::Stream => value.is_empty(),
        }
}

pub(crate) fn score_of(value: &[u8]) -> Option<f64> {
    Some(f64::from_le_bytes(value.try_into().ok()?)).filter(|score| !score.is_nan())
}

pub(crate) fn name_of(id: StreamId) -> Vec<u8> {
    id.to_bytes().to_vec()
}

pub(crate) fn id_of(name: &[u8]) -> Option<StreamId> {
    name.try_into().ok().map(StreamId::from_bytes)
}

pub(crate) fn group_element(group: &[u8]) -> Element<'static> {
    Element::new(Kind::Stream, [GROUP_PREFIX, group].concat())
}

/// The consumer group that an element of a stream stands for.
pub(crate) fn group_of(name: &[u8]) -> Option<&[u8]> {
    name.strip_prefix(GROUP_PREFIX)
}

pub(crate) fn find_group<'v>(
    stored: Option<Value<'v>>,
    group: &[u8],
) -> Option<(&'v Stream, &'v Group)> {
    let Value::Stream(stream) = stored? else { return None };
    Some((stream, stream.group(group)?))
}

/// Whether the group neither delivers the entry nor waits for its acknowledgement. Otherwise the entry is open.
pub(crate) fn is_done(group: &Group, id: StreamId) -> bool {
    id <= group.last_id && group.find_pending(id).is_none()
}

/// The IDs that XREADGROUP delivers before those after the group's position. Their entries may have been removed.
pub fn waiting(group: &Group) -> impl Iterator<Item = StreamId> {
    let ids = group.consumer(WAITING).into_iter().flat_map(|consumer| consumer.pending());
    ids.take_while(|id| *id <= group.last_id)
}

pub(crate) fn value_of_pairs(pairs: &Vec<&[u8]>) -> Vec<u8> {
    let mut value = Vec::new();
    pairs.put(&mut value);
    value
}

pub(crate) fn value_of_entry(entry: &node::Entry<'_>) -> Vec<u8> {
    let (mut value, mut room) = (Vec::new(), TextBuffer::default());
    (2 * entry.len() as u64).put(&mut value);
    for word in entry.pairs().flat_map(|(field, value)| [field, value]) {
        word.text(&mut room).put(&mut value);
    }
    value
}

/// Field, value, field, value, ... of an entry of a stream.
pub(crate) fn pairs_of(mut value: &[u8]) -> Option<Vec<&[u8]>> {
    let pairs: Vec<&[u8]> = Field::take(&mut value)?;
    let is_entry = !pairs.is_empty() && pairs.len().is_multiple_of(2) && node::has_room_for(&pairs);
    (is_entry && value.is_empty()).then_some(pairs)
}

/// The first ID from `lowest` on that only this region gives to an entry. XADD uses it for `*`.
pub fn own_stream_id(region: Region, lowest: StreamId) -> Option<StreamId> {
    let own = u64::from(region.get());
    let skipped = own.wrapping_sub(lowest.seq) % u64::from(Region::COUNT);
    match lowest.seq.checked_add(skipped) {
        Some(seq) => Some(StreamId::new(lowest.ms, seq)),
        None => Some(StreamId::new(lowest.ms.checked_add(1)?, own)),
    }
}

/// The digest of what regions share of a key. That is all of it, except for a stream:
/// there it is the deadline, the entries, the groups, and which entries are done for each group.
pub fn digest(entry: &Entry) -> u64 {
    let Value::Stream(stream) = entry.value() else { return store::digest::of_entry(entry) };
    let mut head = Vec::new();
    (entry.key(), entry.expiry()).put(&mut head);
    for (name, group) in stream.groups() {
        // A delivery changes the position and the pending entries, but neither of these two.
        let mut passed = stream.range_back(StreamId::MIN, group.last_id).map(|entry| entry.id);
        let last_done = passed.find(|id| is_done(group, *id));
        let before = group.pending().map(|(id, _)| id).take_while(|id| Some(*id) < last_done);
        let open: Vec<StreamId> = before.filter(|id| stream.entry(*id).is_some()).collect();
        (name, (last_done, open)).put(&mut head);
    }
    stream.range(StreamId::MIN, StreamId::MAX).fold(
        store::digest::of_string(&head),
        |sum, entry| {
            let parts = [&sum.to_le_bytes()[..], &entry.id.to_bytes(), &value_of_entry(&entry)];
            store::digest::of_string(&parts.concat())
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_never_choose_the_same_stream_id() {
        let id =
            |region, ms, seq| own_stream_id(Region::new(region).unwrap(), StreamId::new(ms, seq));
        assert_eq!(id(3, 7, 0), Some(StreamId::new(7, 3)));
        assert_eq!(id(3, 7, 3), Some(StreamId::new(7, 3)));
        assert_eq!(id(3, 7, 4), Some(StreamId::new(7, 19)));
        assert_eq!(id(3, 7, u64::MAX), Some(StreamId::new(8, 3)));
        assert_eq!(id(3, u64::MAX, u64::MAX), None);
    }
}
