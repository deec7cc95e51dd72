//! Decodes RDB to values that the store takes.

use base::UnixMs;
use json::Document;
use store::{
    Body, Hash, List, Set, Stream, Thresholds, Typed, UnorderedZset, Zset, in_parts, unfold,
};
use wire::effect::{Effect, End};
use wire::rdb::load::{ListNode, Value, VolatileField};

/// The value to store, in the encoding that the thresholds ask for. `None` when the file holds what no key
/// can: a collection without elements, an element twice, a pending entry of a stream without owner, or text that
/// is no JSON. A stream and a long string are taken out of `value`.
pub fn body<'v>(value: &'v mut Value, limits: &Thresholds) -> Option<Body<'v>> {
    let body = match value {
        Value::String(bytes) => Body::from_vec(bytes),
        Value::List(nodes) => Body::List(list(std::mem::take(nodes), limits)),
        Value::SetIntset(ints) => Body::Set(Set::from_intset(ints.clone(), limits)),
        Value::SetListpack(pack) => Body::Set(Set::from_listpack(std::mem::take(pack), limits)?),
        Value::Set(members) => Body::Set(built(members, limits, add_members)?),
        Value::HashListpack(pack) => Body::Hash(Hash::from_listpack(std::mem::take(pack), limits)?),
        Value::Hash(pairs) => Body::Hash(built(pairs, limits, add_pairs)?),
        Value::VolatileHash(fields) => Body::Hash(built(fields, limits, add_fields)?),
        Value::ZsetListpack(pack) => Body::Zset(Zset::from_listpack(std::mem::take(pack), limits)?),
        Value::Zset(members) => {
            let mut unordered = UnorderedZset::default();
            add_scored(&mut unordered, members).then(|| Body::Zset(unordered.finish(limits)))?
        }
        Value::Stream(_) => {
            let Value::Stream(parts) = std::mem::replace(value, Value::Set(Vec::new())) else {
                unreachable!("matched above")
            };
            Body::Stream(Stream::load(*parts)?)
        }
        Value::Json(text) => Body::Typed(Typed::Json(Document::parse(text).ok()?)),
        Value::Bloom(edit) => Body::Typed(Typed::Bloom(store::bloom::Filter::create(edit)?)),
    };
    let is_empty = match &body {
        Body::Int(_) | Body::Inline(_) | Body::Large(_) | Body::Stream(_) | Body::Typed(_) => false,
        Body::List(list) => list.is_empty(),
        Body::Hash(hash) => hash.is_empty(),
        Body::Set(set) => set.is_empty(),
        Body::Zset(zset) => zset.is_empty(),
    };
    (!is_empty).then_some(body)
}

/// Hands over the effects that store a value of our own image, or add a part of a collection. Returns `false` for a damaged value.
///
/// Plain elements go into effects without a table in between. An image has them in hash order, so all elements of one part
/// would land in a few buckets, in quadratic time. These elements are not checked for duplicates.
pub fn effects(
    key: &[u8],
    value: &mut Value,
    expiry: Option<UnixMs>,
    limits: &Thresholds,
    mut apply: impl FnMut(Effect<'_>),
) -> bool {
    match value {
        Value::Set(members) => in_parts(
            members.iter().map(Vec::as_slice),
            |member| member.len(),
            |part| {
                apply(Effect::SetAdd { key, members: part.to_vec() });
            },
        ),
        Value::Zset(members) => {
            let members = members.iter().map(|(member, score)| (*score, member.as_slice()));
            in_parts(
                members,
                |(_, member)| member.len(),
                |part| {
                    apply(Effect::ZsetAdd { key, members: part.to_vec() });
                },
            );
        }
        Value::Hash(pairs) => {
            set_fields(key, pairs.iter().map(|(field, value)| [&field[..], value]), &mut apply);
        }
        Value::VolatileHash(fields) => {
            set_fields(key, fields.iter().map(|it| [&it.field[..], &it.value]), &mut apply);
            let deadlines =
                fields.iter().filter_map(|it| Some((it.deadline?, it.field.as_slice())));
            in_parts(
                deadlines,
                |(_, field)| field.len(),
                |part| {
                    apply(Effect::HashExpire { key, fields: part.to_vec() });
                },
            );
        }
        _ => {
            let Some(body) = body(value, limits) else { return false };
            unfold(key, body.value(), expiry, apply);
            return true;
        }
    }
    if let Some(at) = expiry {
        apply(Effect::ExpireAt { key, at });
    }
    true
}

fn set_fields<'a>(
    key: &[u8],
    pairs: impl Iterator<Item = [&'a [u8]; 2]>,
    apply: &mut impl FnMut(Effect<'_>),
) {
    in_parts(
        pairs,
        |[field, value]| field.len() + value.len(),
        |part| {
            apply(Effect::HashSet { key, pairs: part.concat() });
        },
    );
}

/// Converts the times in a value from the system's clock to that of a shard, which is `lead_ms` ahead of it.
pub fn to_shard(value: &mut Value, lead_ms: i64) {
    if lead_ms == 0 {
        return;
    }
    let shift = |at: &mut UnixMs| *at = at.shifted(lead_ms);
    match value {
        Value::VolatileHash(fields) => {
            fields.iter_mut().filter_map(|field| field.deadline.as_mut()).for_each(shift);
        }
        Value::Stream(stream) => {
            for group in &mut stream.groups {
                group.pending.iter_mut().for_each(|pending| shift(&mut pending.at));
                for consumer in &mut group.consumers {
                    shift(&mut consumer.seen);
                    if let Some(active) = &mut consumer.active {
                        shift(active);
                    }
                }
            }
        }
        Value::String(_)
        | Value::List(_)
        | Value::Set(_)
        | Value::SetIntset(_)
        | Value::SetListpack(_)
        | Value::Hash(_)
        | Value::HashListpack(_)
        | Value::Json(_)
        | Value::Bloom(_)
        | Value::Zset(_)
        | Value::ZsetListpack(_) => {}
    }
}

/// Builds a collection from parts of a record, so that its elements are never in memory twice.
#[derive(Debug, Default)]
pub(crate) enum CollectionBuilder {
    #[default]
    Empty,
    List(List),
    Set(Set),
    Hash(Hash),
    Zset(UnorderedZset),
}

impl CollectionBuilder {
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self, CollectionBuilder::Empty)
    }

    /// Adds a part; `false` when an element comes twice.
    pub(crate) fn add(&mut self, part: Value, limits: &Thresholds) -> bool {
        if self.is_empty() {
            *self = match &part {
                Value::List(_) => CollectionBuilder::List(List::new()),
                Value::Set(_) => CollectionBuilder::Set(Set::new()),
                Value::Hash(_) | Value::VolatileHash(_) => CollectionBuilder::Hash(Hash::new()),
                Value::Zset(_) => CollectionBuilder::Zset(UnorderedZset::default()),
                other => unreachable!("{other:?} comes as a whole"),
            };
        }
        match (self, part) {
            (CollectionBuilder::List(list), Value::List(nodes)) => {
                add_nodes(list, nodes, limits);
                true
            }
            (CollectionBuilder::Set(set), Value::Set(members)) => {
                add_members(set, &members, limits)
            }
            (CollectionBuilder::Hash(hash), Value::Hash(pairs)) => add_pairs(hash, &pairs, limits),
            (CollectionBuilder::Hash(hash), Value::VolatileHash(fields)) => {
                add_fields(hash, &fields, limits)
            }
            (CollectionBuilder::Zset(zset), Value::Zset(members)) => add_scored(zset, &members),
            (_, part) => unreachable!("{part:?} is no part of what came before it"),
        }
    }

    /// The value, once all parts are there.
    pub(crate) fn finish(self, limits: &Thresholds) -> Option<Body<'static>> {
        match self {
            CollectionBuilder::Empty => None,
            CollectionBuilder::List(list) => Some(Body::List(list)),
            CollectionBuilder::Set(set) => Some(Body::Set(set)),
            CollectionBuilder::Hash(hash) => Some(Body::Hash(hash)),
            CollectionBuilder::Zset(zset) => Some(Body::Zset(zset.finish(limits))),
        }
    }
}

/// All of a collection; `None` when an element comes twice.
fn built<C: Default, E>(
    elements: &[E],
    limits: &Thresholds,
    add: fn(&mut C, &[E], &Thresholds) -> bool,
) -> Option<C> {
    let mut collection = C::default();
    add(&mut collection, elements, limits).then_some(collection)
}

fn list(nodes: Vec<ListNode>, limits: &Thresholds) -> List {
    let mut nodes = nodes;
    if let [ListNode::Packed(pack)] = nodes.as_mut_slice() {
        return List::from_listpack(std::mem::take(pack), limits);
    }
    let mut list = List::new();
    add_nodes(&mut list, nodes, limits);
    list
}

fn add_nodes(list: &mut List, nodes: Vec<ListNode>, limits: &Thresholds) {
    for node in nodes {
        match node {
            ListNode::Packed(pack) => list.append_node(pack),
            ListNode::Item(item) => list.push(End::Tail, &[&item], limits),
        }
    }
}

fn add_members(set: &mut Set, members: &[Vec<u8>], limits: &Thresholds) -> bool {
    members.iter().all(|member| set.add(member, limits))
}

fn add_pairs(hash: &mut Hash, pairs: &[(Vec<u8>, Vec<u8>)], limits: &Thresholds) -> bool {
    pairs.iter().all(|(field, value)| hash.set(field, value, limits))
}

fn add_fields(hash: &mut Hash, fields: &[VolatileField], limits: &Thresholds) -> bool {
    fields.iter().all(|VolatileField { field, value, deadline }| {
        let is_new = hash.set(field, value, limits);
        if let Some(at) = deadline {
            hash.set_deadline(field, *at);
        }
        is_new
    })
}

fn add_scored(zset: &mut UnorderedZset, members: &[(Vec<u8>, f64)]) -> bool {
    members.iter().all(|(member, score)| zset.add(*score, member))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A table in between would change the order.
    #[test]
    fn plain_elements_become_effects_in_the_order_of_the_image() {
        let (key, at) = (b"key".as_slice(), UnixMs(7));
        let owned: Vec<Vec<u8>> =
            (0..1000).map(|number| format!("e{number}").into_bytes()).collect();
        let names = || owned.iter().map(Vec::as_slice);
        let check = |mut value: Value, expect: &[Effect<'_>]| {
            let expiry = Effect::ExpireAt { key, at };
            let mut expect = expect.iter().chain([&expiry]);
            let compare = |effect: Effect<'_>| assert_eq!(Some(&effect), expect.next());
            assert!(effects(key, &mut value, Some(at), &Thresholds::default(), compare));
            assert_eq!(expect.next(), None);
        };
        check(Value::Set(owned.clone()), &[Effect::SetAdd { key, members: names().collect() }]);
        let members = names().map(|name| (1.5, name)).collect();
        check(
            Value::Zset(names().map(|name| (name.to_vec(), 1.5)).collect()),
            &[Effect::ZsetAdd { key, members }],
        );
        let set =
            || Effect::HashSet { key, pairs: names().flat_map(|name| [name, b"v"]).collect() };
        check(Value::Hash(names().map(|name| (name.to_vec(), b"v".to_vec())).collect()), &[set()]);
        let field = |name: &[u8]| VolatileField {
            field: name.to_vec(),
            value: b"v".to_vec(),
            deadline: (name == b"e5").then_some(at),
        };
        let deadline = Effect::HashExpire { key, fields: vec![(at, b"e5")] };
        check(Value::VolatileHash(names().map(field).collect()), &[set(), deadline]);
    }
}
