//! A value as the effects that make it: for a key that comes with its value as a whole, and must go through the log.

use base::UnixMs;
use wire::effect::{Claim, Effect, End, Expiry, ProducersChange};
use wire::listpack::{Element, TextBuffer};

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
            let values = texts.of(part.iter().copied());
            apply(Effect::ListPush { key, end: End::Tail, values });
        }),
        Value::Set(set) => in_parts(set.iter(), Element::text_len, |part| {
            apply(Effect::SetAdd { key, members: texts.of(part.iter().copied()) });
        }),
        Value::Hash(hash) => {
            let bytes_of =
                |(field, value): &(Element<'_>, Element<'_>)| field.text_len() + value.text_len();
            in_parts(hash.iter(), bytes_of, |part| {
                let words: Vec<Element<'_>> =
                    part.iter().flat_map(|(field, value)| [*field, *value]).collect();
                apply(Effect::HashSet { key, pairs: texts.of(words.into_iter()) });
            });
            let deadlines = hash.iter_deadlines();
            in_parts(
                deadlines,
                |(_, field)| field.len(),
                |part| apply(Effect::HashExpire { key, fields: part.to_vec() }),
            );
        }
        Value::Zset(zset) => in_parts(
            zset.iter(),
            |(_, member)| member.text_len(),
            |part| {
                let scores = part.iter().map(|(score, _)| *score);
                let members = texts.of(part.iter().map(|(_, member)| *member));
                apply(Effect::ZsetAdd { key, members: scores.zip(members).collect() });
            },
        ),
        Value::Stream(stream) => unfold_stream(key, stream, &mut apply),
        Value::Typed(typed) => {
            apply(Effect::Typed { key, kind: typed.data_type(), edit: &typed.to_edit() });
        }
    }
    if let Some(at) = expiry {
        apply(Effect::ExpireAt { key, at });
    }
}

/// A stream node by node, then its producers and its groups.
fn unfold_stream(key: &[u8], stream: &Stream, apply: &mut impl FnMut(Effect<'_>)) {
    for (first, node) in stream.nodes() {
        let listpack = node.as_listpack().as_bytes();
        apply(Effect::StreamAddNode { key, first, listpack });
    }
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
