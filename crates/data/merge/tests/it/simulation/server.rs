//! One shard of a region in the simulation: a master whose log becomes durable some time after it is written.

use std::collections::BTreeSet;

use base::Slot;
use merge::{ALL_SLOTS, Batcher, KeyFilter, Mark, Member, Note, Progress, Stamp};
use store::Rng;
use wire::effect::Effect;

use super::REGIONS;
use super::oracle::Fact;
use crate::node::{Node, Record, data_of, member};

pub(super) struct Server {
    pub(super) node: Node,
    /// How far the clock of the master's host is ahead (ms).
    pub(super) skew_ms: i64,
    /// The records that the in-sync set holds. Only these are sent, and a failover may lose the others.
    held: usize,
    /// Where atomic groups end after that, with what clients did in each.
    open_groups: Vec<(usize, Vec<Fact>)>,
    /// The image of the stamps, and the number of records before it.
    checkpoint: Option<(usize, Vec<u8>)>,
    batchers: [Batcher; REGIONS],
    /// The batches in the held log, whichever region they began in.
    pub(super) batches: Vec<(Vec<u8>, Mark)>,
}

impl Server {
    pub(super) fn new(own: Member, filter: &KeyFilter, skew_ms: i64) -> Server {
        Server {
            node: Node::new(own, filter),
            skew_ms,
            held: 0,
            open_groups: Vec::new(),
            checkpoint: None,
            batchers: std::array::from_fn(|region| Batcher::new(member(region, 0).region)),
            batches: Vec::new(),
        }
    }

    pub(super) fn progress_at(&self, slot: u16) -> Option<&Progress> {
        self.node
            .shard
            .progress()
            .find(|(slots, _)| slots.contains(&slot))
            .map(|(_, progress)| progress)
    }

    pub(super) fn end_group(&mut self, facts: Vec<Fact>) {
        self.open_groups.push((self.node.data.log.len(), facts));
    }

    /// The in-sync set catches up. Returns what clients did in the newly held groups.
    /// `applied` has the changes in the held logs of the region.
    pub(super) fn hold(&mut self, applied: &mut BTreeSet<(Slot, Stamp)>) -> Vec<Fact> {
        for record in &self.node.data.log[self.held..] {
            let Record::Note(bytes) = record else { continue };
            let origin = match Note::decode(bytes).unwrap() {
                Note::Change(change) => {
                    assert!(
                        applied.insert((Slot::of(change.key), change.stamp)),
                        "applied twice: {change:?}"
                    );
                    change.stamp.region()
                }
                Note::Flush(flush) => flush.stamp.region(),
                Note::Mark(mark) => mark.member.region,
                _ => continue,
            };
            self.batches.extend(self.batchers[usize::from(origin.get())].push(bytes).unwrap());
        }
        self.held = self.node.data.log.len();
        self.open_groups.drain(..).flat_map(|(_, facts)| facts).collect()
    }

    /// The log must be held.
    pub(super) fn checkpoint(&mut self) {
        let shard = &self.node.shard;
        self.checkpoint = Some((self.held, shard.save(&ALL_SLOTS)));
    }

    /// The master is replaced by one that has the held log and some of the rest. Returns the number of writes lost.
    pub(super) fn fail(&mut self, filter: &KeyFilter, rng: &mut Rng) -> usize {
        let lost = self.open_groups.split_off(rng.index(self.open_groups.len() + 1));
        let kept = self.open_groups.last().map_or(self.held, |(end, _)| *end);
        let mut next = Node::new(self.node.member, filter);
        let (since, image) =
            self.checkpoint.as_ref().map_or((0, None), |(at, image)| (*at, Some(image)));
        let mut log = std::mem::take(&mut self.node.data.log);
        log.truncate(kept);
        next.data.store = data_of(&log[..since]);
        let (shard, store) = (&mut next.shard, &mut next.data.store);
        image.iter().for_each(|image| shard.restore(store, image).unwrap());
        for record in &log[since..] {
            match record {
                Record::Effect(db, bytes) => {
                    _ = store.apply(*db, &Effect::decode(bytes).unwrap()).unwrap()
                }
                Record::Note(bytes) => shard.replay(store, &Note::decode(bytes).unwrap()).unwrap(),
            }
        }
        (next.data.log, next.shard.mode, next.now) = (log, self.node.shard.mode, self.node.now);
        self.node = next;
        lost.iter().map(|(_, facts)| facts.len()).sum()
    }
}
