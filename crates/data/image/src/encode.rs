//! Encodes values of the store as RDB. Times in RDB are those of the system's clock.

use base::{Times, UnixMs};
use store::{Hash, Stream, StringRef, Typed, Value, list, set};
use wire::listpack::{Listpack, TextBuffer};
use wire::rdb::save::{Head, ListNode, Totals, Usage, Writer};

/// The payload that DUMP returns for a value.
pub fn dump(value: Value<'_>, times: Times) -> Vec<u8> {
    dump_with(Writer::for_dump(), value, times)
}

/// The same for Redis 7.0 and later, in types that all of them know. A stream loses its producers.
pub fn dump_for_old(value: Value<'_>, times: Times) -> Vec<u8> {
    dump_with(Writer::for_old_dump(), value, times)
}

fn dump_with(mut writer: Writer, value: Value<'_>, times: Times) -> Vec<u8> {
    put(&mut writer, &Head { key: b"", expire: None, usage: Usage::Unknown }, value, times);
    writer.finish()
}

/// Appends one key. Keeps the encoding that it has in the store where RDB has the same one.
pub(super) fn put(writer: &mut Writer, head: &Head<'_>, value: Value<'_>, times: Times) {
    match value {
        Value::String(StringRef::Int(number)) => writer.integer(head, number),
        Value::String(StringRef::Bytes { bytes, .. }) => writer.string(head, bytes),
        Value::List(list) => {
            writer.begin_list(head, list.node_count());
            for number in 0..list.node_count() {
                let node = list.node(number).expect("numbers below node_count are nodes");
                writer.list_node(list_node(node));
            }
        }
        Value::Hash(hash) => put_hash(writer, head, hash, times),
        Value::Set(set) => match set.as_compact() {
            Some(set::Compact::Intset(ints)) => writer.set_intset(head, ints.as_bytes()),
            Some(set::Compact::Listpack(_)) | None => {
                writer.begin_set(head, set.len());
                for member in set.iter() {
                    writer.element(member);
                }
            }
        },
        Value::Zset(zset) => match zset.as_listpack() {
            Some(pack) => writer.zset_listpack(head, pack),
            None => {
                writer.begin_zset(head, zset.len());
                for (score, member) in zset.iter().rev() {
                    writer.element(member);
                    writer.score(score);
                }
            }
        },
        Value::Stream(stream) => put_stream(writer, head, stream, times),
        Value::Typed(typed) => {
            writer.begin_typed(head);
            put_typed(writer, typed);
        }
    }
}

/// The part after the head.
pub(super) fn put_typed(writer: &mut Writer, typed: &Typed) {
    match typed {
        Typed::Json(document) => writer.json(&document.text()),
        Typed::Bloom(filter) => writer.bloom(filter.header(), filter.bits()),
    }
}

pub(super) fn list_node(node: list::NodeRef<'_>) -> ListNode<'_> {
    match node {
        list::NodeRef::Pack(pack) => ListNode::Packed(pack),
        list::NodeRef::Plain(bytes) => ListNode::Plain(bytes),
    }
}

fn put_stream(writer: &mut Writer, head: &Head<'_>, stream: &Stream, times: Times) {
    let end = begin_stream(writer, head, stream);
    for (key, node) in stream.nodes() {
        writer.stream_node(key, node.as_listpack());
    }
    put_after_nodes(writer, stream, times);
    writer.raw(&end);
}

/// Appends what precedes the nodes of a stream. Returns the last bytes of a payload; a file has none.
pub(super) fn begin_stream(writer: &mut Writer, head: &Head<'_>, stream: &Stream) -> Vec<u8> {
    let nodes = stream.nodes().len();
    let Some(producers) = stream.producers() else {
        writer.begin_stream(head, nodes);
        return Vec::new();
    };
    writer.begin_stream_with_producers(head, nodes, producers.state(), producers.by_name())
}

/// Appends what follows the nodes of a stream: its totals, groups and consumers.
pub(super) fn put_after_nodes(writer: &mut Writer, stream: &Stream, times: Times) {
    let totals = Totals {
        length: stream.len() as u64,
        last_id: stream.last_id(),
        first_id: stream.first_id(),
        max_deleted: stream.max_deleted(),
        entries_added: stream.entries_added(),
    };
    let groups = stream.groups();
    writer.stream_totals(&totals, groups.len());
    for (name, group) in groups {
        let pending = group.pending();
        writer.begin_group(name, group.last_id, group.entries_read, pending.len());
        for (id, pending) in pending {
            writer.pending(id, times.to_system(pending.at), pending.count);
        }
        let consumers = group.consumers();
        writer.begin_consumers(consumers.len());
        for consumer in consumers {
            let owned = consumer.pending();
            let (seen, active) = (consumer.seen, consumer.active);
            let (seen, active) = (times.to_system(seen), active.map(|at| times.to_system(at)));
            writer.begin_consumer(consumer.name(), seen, active, owned.len());
            owned.for_each(|id| writer.owned(id));
        }
    }
}

/// Deadlines of fields are part of the hash in a payload. In a file they come before it, as facts that Redis skips.
fn put_hash(writer: &mut Writer, head: &Head<'_>, hash: &Hash, times: Times) {
    if let Some(earliest) = hash.first_deadline() {
        if writer.is_payload() {
            return put_volatile_hash(writer, head, times.to_system(earliest), hash, times);
        }
        let deadlines = hash.iter_deadlines();
        writer.field_deadlines(deadlines.map(|(at, field)| (times.to_system(at), field)));
    }
    match hash.as_listpack() {
        Some(pack) => writer.hash_listpack(head, pack),
        None => {
            writer.begin_hash(head, hash.len());
            for (field, value) in hash.iter() {
                writer.element(field);
                writer.element(value);
            }
        }
    }
}

fn put_volatile_hash(
    writer: &mut Writer,
    head: &Head<'_>,
    earliest: UnixMs,
    hash: &Hash,
    times: Times,
) {
    if hash.as_listpack().is_some() {
        return writer.volatile_hash_listpack(head, earliest, &with_deadlines(hash, times));
    }
    writer.begin_volatile_hash(head, earliest, hash.len());
    for (field, value) in hash.iter() {
        let deadline = hash.deadline(field.text(&mut TextBuffer::default()));
        writer.deadline(earliest, deadline.map(|at| times.to_system(at)));
        writer.element(field);
        writer.element(value);
    }
}

/// Field, value, deadline (0: none), ... in the order of Redis: the earliest deadline first, those without one last.
fn with_deadlines(hash: &Hash, times: Times) -> Listpack {
    let mut pack = Listpack::new();
    let mut put = |field: &[u8], at: Option<UnixMs>| {
        let value = hash.get(field).expect("it is a field of the hash");
        pack.push_back(field);
        pack.push_back(value.text(&mut TextBuffer::default()));
        pack.push_back(itoa::Buffer::new().format(at.map_or(0, |at| at.0)).as_bytes());
    };
    hash.iter_deadlines().for_each(|(at, field)| put(field, Some(times.to_system(at))));
    for (field, _) in hash.iter() {
        let mut room = TextBuffer::default();
        let field = field.text(&mut room);
        if hash.deadline(field).is_none() {
            put(field, None);
        }
    }
    pack
}
