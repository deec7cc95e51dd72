//! Consumer groups: their commands as a node runs them, and orders of arrival that the examples do not have.

use std::collections::BTreeSet;

use merge::{Cause, KeyFilter, Refusal};
use store::{Entry, Stream, Value};
use wire::effect::{Claim, Effect};
use wire::stream::StreamId;

use crate::commands::{number, stream_id};
use crate::node::Node;
use crate::trio::{A, B, C, Trio};

pub(crate) fn stream_of(entry: Option<&Entry>) -> Option<&Stream> {
    if let Value::Stream(stream) = entry?.value() { Some(stream) } else { None }
}

/// The IDs of the entries that are done for a group. `None`: there is no such group.
pub(crate) fn done_of(entry: Option<&Entry>, group: &str) -> Option<BTreeSet<String>> {
    let stream = stream_of(entry)?;
    let group = stream.group(group.as_bytes())?;
    let passed = stream.range(StreamId::MIN, group.last_id).map(|entry| entry.id);
    Some(passed.filter(|id| group.find_pending(*id).is_none()).map(|id| id.to_string()).collect())
}

/// The key and the group of a command on a group.
pub(crate) fn target_of<'a>(words: &[&'a str]) -> Option<(&'a str, &'a str)> {
    match *words {
        ["XGROUP", _, key, group, ..]
        | ["XACK" | "XCLAIM", key, group, ..]
        | ["XREADGROUP", "GROUP", group, .., "STREAMS", key, ">"] => Some((key, group)),
        _ => None,
    }
}

impl Node {
    pub(crate) fn run_on_group(&mut self, db: u16, words: &[&str]) -> Result<(), Refusal> {
        self.shard.check_mode()?;
        let effects = self.group_effects(db, words).unwrap_or_default();
        effects.iter().try_for_each(|effect| self.write(db, effect, Cause::Client))
    }

    fn group_effects<'a>(&self, db: u16, words: &[&'a str]) -> Option<Vec<Effect<'a>>> {
        let (key, group) = target_of(words)?;
        let (entry, key, group, at) =
            (self.entry(db, key), key.as_bytes(), group.as_bytes(), self.now);
        let start = |word| {
            let last_id = match word {
                "0" => StreamId::MIN,
                "$" => stream_of(entry).map_or(StreamId::MIN, Stream::last_id),
                id => stream_id(id),
            };
            vec![Effect::StreamSetGroup { key, group, last_id, entries_read: None }]
        };
        if let ["XGROUP", "CREATE", _, _, id, ref options @ ..] = *words {
            let is_new = entry.is_none() && options == ["MKSTREAM"];
            return (is_new || stream_of(entry)?.group(group).is_none()).then(|| start(id));
        }
        let stream = stream_of(entry)?;
        let found = stream.group(group)?;
        Some(match *words {
            ["XGROUP", "SETID", _, _, id] => start(id),
            ["XGROUP", "DESTROY", ..] => vec![Effect::StreamRemoveGroup { key, group }],
            ["XGROUP", "DELCONSUMER", _, _, consumer] => {
                vec![Effect::StreamRemoveConsumer { key, group, consumer: consumer.as_bytes() }]
            }
            ["XACK", _, _, id] => {
                found.find_pending(stream_id(id))?;
                vec![Effect::StreamAck { key, group, ids: vec![stream_id(id)] }]
            }
            ["XCLAIM", _, _, consumer, "0", id, "FORCE"] => {
                let (consumer, id) = (consumer.as_bytes(), stream.entry(stream_id(id))?.id);
                vec![
                    Effect::StreamSetConsumer { key, group, consumer, seen: at, active: None },
                    Effect::StreamClaim {
                        key,
                        group,
                        consumer,
                        claims: vec![Claim { id, at, count: 2 }],
                    },
                ]
            }
            ["XREADGROUP", _, _, consumer, ref options @ ..] => {
                let count =
                    if let ["COUNT", count, ..] = options { number(count) } else { usize::MAX };
                let waiting = merge::waiting(found).filter(|id| stream.entry(*id).is_some());
                let new = stream.range(found.last_id.next()?, StreamId::MAX).map(|entry| entry.id);
                let ids: Vec<StreamId> = waiting.chain(new).take(count).collect();
                let (consumer, last_id) = (consumer.as_bytes(), found.last_id.max(*ids.last()?));
                let ack = options.contains(&"NOACK").then(|| Effect::StreamAck {
                    key,
                    group,
                    ids: ids.clone(),
                });
                let deliver = Effect::StreamDeliver {
                    key,
                    group,
                    consumer,
                    at,
                    last_id,
                    entries_read: None,
                    ids,
                };
                std::iter::once(deliver).chain(ack).collect()
            }
            _ => panic!("unknown command {words:?}"),
        })
    }
}

#[test]
fn an_ack_may_overtake_its_entry_and_its_group() {
    let mut trio = Trio::new(&KeyFilter::default());
    trio.run(A, "XADD k 1-0 f a; XADD k 2-0 f a; XGROUP CREATE k g 0; XADD k 3-0 f a");
    trio.send(A, B).unwrap();
    trio.run(B, "XREADGROUP GROUP g c STREAMS k >; XACK k g 1-0; XACK k g 3-0");
    trio.send(B, C).unwrap();
    assert_eq!(trio.show(C), "no key");
    trio.send(A, C).unwrap();
    assert_eq!(trio.show(C), "k = {1-0: a, 2-0: a, 3-0: a} (g: 2-0)");
}

#[test]
fn the_digest_has_groups_and_acks_but_no_deliveries() {
    let mut trio = Trio::new(&KeyFilter::default());
    trio.run(A, "XADD k 1-0 f a; XADD k 2-0 f a; XADD k 3-0 f a");
    for (command, is_sent) in [
        ("XGROUP CREATE k g 0", true),
        ("XREADGROUP GROUP g c STREAMS k >", false),
        ("XACK k g 2-0", true),
        ("XCLAIM k g other 0 1-0 FORCE", false),
        ("XACK k g 1-0", true),
        ("XCLAIM k g other 0 1-0 FORCE", true),
        ("XGROUP DELCONSUMER k g c", true),
    ] {
        trio.settle();
        trio.run(A, command);
        assert_eq!(trio.has_equal_digests(), !is_sent, "{command}");
        assert_eq!([trio.send(A, B), trio.send(B, A)], [Ok(is_sent.into()), Ok(0)], "{command}");
    }
}
