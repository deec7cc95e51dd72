//! A value as the effects that make it: for a key that comes with its value as a whole, and must go through the log.

use base::UnixMs;
use wire::effect::{Claim, Effect, End, Expiry, ProducersChange};
use wire::listpack::{Element, TextBuffer};
use wire::stream::{Node, StreamId};

use crate::{Stream, Value};

/// An effect takes no further element beyond so many, or so many bytes of them.
const ELEMENTS_PER_EFFECT: usize = 1024;
const BYTES_PER_EFFECT: usize = 1 << 20;

/// Room for the texts of many elements at a time.
#[derive(Default)]
struct Texts(Vec<TextBuffer>);

impl Texts {
    /// The texts of these elements, without a copy of those that are text already.
    fn of<'t>(&'t mut self, elements: impl ExactSizeIterator<Item = Element<'t>>) -> Vec<&'t [u8]> {
        if self.0.len() < elements.len() {
            self.0.resize_with(elements.len(), TextBuffer::default);
        }
        elements.zip(&mut self.0).map(|(element, buffer)| element.text(buffer)).collect()
    }

    fn hash_set<'t>(
        &'t mut self,
        key: &'t [u8],
        part: &[(Element<'t>, Element<'t>)],
    ) -> Effect<'t> {
        let words = Vec::from_iter(part.iter().flat_map(|(field, value)| [*field, *value]));
        Effect::HashSet { key, pairs: self.of(words.into_iter()) }
    }

    fn zset_add<'t>(&'t mut self, key: &'t [u8], part: &[(f64, Element<'t>)]) -> Effect<'t> {
        let members = self.of(part.iter().map(|(_, member)| *member));
        Effect::ZsetAdd {
            key,
            members: part.iter().map(|(score, _)| *score).zip(members).collect(),
        }
    }
}

fn field_bytes((field, value): &(Element<'_>, Element<'_>)) -> usize {
    field.text_len() + value.text_len()
}

fn member_bytes((_, member): &(f64, Element<'_>)) -> usize {
    member.text_len()
}

fn add_node<'s>(key: &'s [u8], (first, node): (StreamId, &'s Node)) -> Effect<'s> {
    Effect::StreamAddNode { key, first, listpack: node.as_listpack().as_bytes() }
}

/// Hands over the effects, of bounded size, that store `value` under a key that is not there. A JSON document is one effect.
pub fn unfold(
    key: &[u8],
    value: Value<'_>,
    expiry: Option<UnixMs>,
    mut apply: impl FnMut(Effect<'_>),
) {
    let mut texts = Texts::default();
    match value {
        Value::String(string) => {
            let expiry = expiry.map_or(Expiry::Clear, Expiry::At);
            apply(Effect::SetString { key, value: string.text(&mut itoa::Buffer::new()), expiry });
            return;
        }
        Value::List(list) => in_parts(list.iter(), Element::text_len, |part| {
            apply(Effect::ListPush { key, end: End::Tail, values: texts.of(part.iter().copied()) });
        }),
        Value::Set(set) => in_parts(set.iter(), Element::text_len, |part| {
            apply(Effect::SetAdd { key, members: texts.of(part.iter().copied()) });
        }),
        Value::Hash(hash) => {
            in_parts(hash.iter(), field_bytes, |part| apply(texts.hash_set(key, part)));
            let deadlines = hash.iter_deadlines();
            in_parts(
                deadlines,
                |(_, field)| field.len(),
                |part| apply(Effect::HashExpire { key, fields: part.to_vec() }),
            );
        }
        Value::Zset(zset) => {
            in_parts(zset.iter(), member_bytes, |part| apply(texts.zset_add(key, part)));
        }
        Value::Stream(stream) => {
            stream.nodes().for_each(|node| apply(add_node(key, node)));
            unfold_stream_state(key, stream, &mut apply);
        }
        Value::Typed(typed) => {
            apply(Effect::Typed { key, kind: typed.data_type(), edit: &typed.to_edit() });
        }
    }
    if let Some(at) = expiry {
        apply(Effect::ExpireAt { key, at });
    }
}

/// As [`unfold`], one part at a time, for a large value that does not change meanwhile. The first `cursor` is 0.
/// Returns the cursor of the next part, or `None` after the last part.
pub fn unfold_part(
    key: &[u8],
    value: Value<'_>,
    (expiry, cursor): (Option<UnixMs>, u64),
    mut apply: impl FnMut(Effect<'_>),
) -> Option<u64> {
    let (mut texts, start) = (Texts::default(), cursor as usize);
    let after =
        |count: usize, all: usize| if start + count < all { cursor + count as u64 } else { 0 };
    let next = match value {
        Value::String(string) => {
            let mut room = itoa::Buffer::new();
            let text = string.text(&mut room);
            let value = &text[start..text.len().min(start + BYTES_PER_EFFECT)];
            if let (0, Some(last)) = (start, text.last_chunk::<1>()) {
                // The string gets its whole length first, because each growth would copy it.
                apply(Effect::SetRange { key, offset: text.len() as u64 - 1, value: last });
            }
            apply(Effect::SetRange { key, offset: cursor, value });
            after(value.len(), text.len())
        }
        Value::List(list) => {
            let part = first_part(list.iter_from(start), Element::text_len);
            apply(Effect::ListPush { key, end: End::Tail, values: texts.of(part.iter().copied()) });
            after(part.len(), list.len())
        }
        Value::Zset(zset) => {
            let part = first_part(zset.range(start, ELEMENTS_PER_EFFECT), member_bytes);
            apply(texts.zset_add(key, &part));
            after(part.len(), zset.len())
        }
        Value::Set(set) => {
            let (words, next) = scan_part(cursor, |at, add| set.scan(at, add));
            apply(Effect::SetAdd { key, members: words.iter().map(Vec::as_slice).collect() });
            next
        }
        Value::Hash(hash) => {
            let (words, next) = scan_part(cursor, |at, add| {
                hash.scan(at, |(field, value)| [field, value].into_iter().for_each(&mut *add))
            });
            apply(Effect::HashSet { key, pairs: words.iter().map(Vec::as_slice).collect() });
            let fields =
                words.iter().step_by(2).filter_map(|it| Some((hash.deadline(it)?, &it[..])));
            let fields = Vec::from_iter(fields);
            if !fields.is_empty() {
                apply(Effect::HashExpire { key, fields });
            }
            next
        }
        Value::Stream(stream) => {
            let bytes_of = |(_, node): &(_, &Node)| node.as_listpack().as_bytes().len();
            let part = first_part(stream.nodes().skip(start), bytes_of);
            part.iter().for_each(|node| apply(add_node(key, *node)));
            let next = after(part.len(), stream.nodes().len());
            if next == 0 {
                unfold_stream_state(key, stream, &mut apply);
            }
            next
        }
        Value::Typed(_) => {
            unfold(key, value, None, &mut apply);
            0
        }
    };
    if let Some(at) = expiry.filter(|_| next == 0) {
        apply(Effect::ExpireAt { key, at });
    }
    (next != 0).then_some(next)
}

/// The first of the parts that [`in_parts`] makes.
fn first_part<T>(items: impl Iterator<Item = T>, bytes_of: impl Fn(&T) -> usize) -> Vec<T> {
    let mut bytes = 0;
    let has_room = |item: &T| {
        let before = bytes;
        bytes += bytes_of(item);
        before < BYTES_PER_EFFECT
    };
    items.take(ELEMENTS_PER_EFFECT).take_while(has_room).collect()
}

/// Scans a table from the cursor on until a part is full. Returns the texts, and the next cursor.
///
/// The next cursor points to a step with elements. A table may end with empty buckets, which must not become an empty part.
fn scan_part(
    mut cursor: u64,
    mut scan: impl FnMut(u64, &mut dyn FnMut(Element<'_>)) -> u64,
) -> (Vec<Vec<u8>>, u64) {
    let (mut words, mut bytes) = (Vec::new(), 0);
    loop {
        let count = words.len();
        let is_full = count >= ELEMENTS_PER_EFFECT || bytes >= BYTES_PER_EFFECT;
        let next = scan(cursor, &mut |element| {
            bytes += element.text_len();
            words.push(element.text(&mut TextBuffer::default()).to_vec());
        });
        if is_full && words.len() > count {
            words.truncate(count);
            return (words, cursor);
        } else if next == 0 {
            return (words, 0);
        }
        cursor = next;
    }
}

/// All of a stream but its entries: the counters, the producers and the groups.
fn unfold_stream_state(key: &[u8], stream: &Stream, apply: &mut impl FnMut(Effect<'_>)) {
    apply(Effect::StreamSet {
        key,
        last_id: stream.last_id(),
        max_deleted: stream.max_deleted(),
        entries_added: stream.entries_added(),
    });
    if let Some(producers) = stream.producers() {
        let mut change = |change| apply(Effect::StreamProducers { key, change });
        change(ProducersChange::Set(producers.state()));
        for (producer, message, id) in producers.messages() {
            change(ProducersChange::Remember { producer, message, id });
        }
        // Each message has counted as added once more.
        change(ProducersChange::Set(producers.state()));
    }
    for (group, about) in stream.groups() {
        let (last_id, entries_read) = (about.last_id, about.entries_read);
        apply(Effect::StreamSetGroup { key, group, last_id, entries_read });
        for consumer in about.consumers() {
            let (seen, active) = (consumer.seen, consumer.active);
            let pending = consumer.pending().map(|id| {
                let pending = about.find_pending(id).expect("what a consumer has, its group has");
                Claim { id, at: pending.at, count: pending.count }
            });
            let consumer = consumer.name();
            apply(Effect::StreamSetConsumer { key, group, consumer, seen, active });
            in_parts(
                pending,
                |_| size_of::<Claim>(),
                |claims| {
                    let claims = claims.to_vec();
                    apply(Effect::StreamClaim { key, group, consumer, claims });
                },
            );
        }
    }
}

/// Hands over `items` in parts that one effect may hold.
pub fn in_parts<T>(
    items: impl Iterator<Item = T>,
    bytes_of: impl Fn(&T) -> usize,
    mut take: impl FnMut(&[T]),
) {
    let (mut part, mut bytes) = (Vec::new(), 0);
    for item in items {
        bytes += bytes_of(&item);
        part.push(item);
        if part.len() == ELEMENTS_PER_EFFECT || bytes >= BYTES_PER_EFFECT {
            take(&part);
            part.clear();
            bytes = 0;
        }
    }
    if !part.is_empty() {
        take(&part);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_bounded_in_number_and_bytes() {
        let mut parts = Vec::new();
        in_parts(0..2500, |_| 1, |part| parts.push(part.len()));
        assert_eq!(parts, [1024, 1024, 452]);
        parts.clear();
        in_parts(0..5, |_| BYTES_PER_EFFECT / 2, |part| parts.push(part.len()));
        assert_eq!(parts, [2, 2, 1]);
    }
}
