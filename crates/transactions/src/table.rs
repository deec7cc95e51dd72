//! The unfinished transactions of one shard: parts with their locks, and decisions that other shards may still ask for.
//!
//! Invariant: a replica that applies the master's records has every part that has written, with the locks of the written keys.
//! Other locks exist only in the master's memory.

use std::collections::{BTreeMap, HashMap};

use base::{ShardId, Tick};
use serde::{Deserialize, Serialize};

use crate::message::{Header, Id, Locks, State};

/// A change of the table, as the log and images store it. A released variant never changes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Record {
    /// A step has written. The record is in the same atomic group as the step's effects.
    Wrote { header: Header, locks: Locks, undo: Vec<u8> },
    /// The part is over. If the part was aborted, the same group has the effects that undo the part.
    Ended(Id),
    /// The decision. This record also ends the part of the primary.
    Committed { header: Header, writers: Vec<ShardId> },
    /// The shard has ended its parts of these transactions, and will not ask for their decisions.
    Confirmed { shard: ShardId, ids: Vec<Id> },
    /// Follows `Wrote` in a global instance: the step's writes, which other regions get only after the commit.
    Unshared { id: Id, redo: Vec<u8> },
}

/// Which steps wait, so that the open parts come to an end.
#[derive(Clone, Copy, Debug)]
pub enum Pause {
    /// The first step of each transaction. If all shards do this, all transactions end.
    Transactions,
    /// The first step of each part. All parts of this shard end.
    Parts,
}

#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) header: Header,
    keys: Vec<Vec<u8>>,
    /// The locks and the undo data of each step that has written.
    pub(crate) writes: Vec<(Locks, Vec<u8>)>,
    /// The redo data of all steps, in their order.
    pub(crate) redo: Vec<u8>,
    began_at: Tick,
    /// The coordinator is connected, and this master has run all steps.
    pub(crate) is_live: bool,
    /// The time of the last step or record.
    pub(crate) active_at: Tick,
}

#[derive(Debug, Default)]
pub struct Table {
    pub(crate) parts: BTreeMap<Id, Part>,
    holders: HashMap<Vec<u8>, Id>,
    /// The part that has locked the whole shard.
    holder_of_all: Option<Id>,
    /// Each committed transaction with the writers that have not confirmed it.
    pub(crate) decisions: BTreeMap<Id, (Header, Vec<ShardId>)>,
    /// Indexed by [`Pause`].
    paused_until: [Option<Tick>; 2],
    has_released: bool,
}

impl Table {
    #[inline]
    pub fn has_parts(&self) -> bool {
        !self.parts.is_empty()
    }

    /// Whether the data has writes that may still be undone.
    pub fn has_uncommitted(&self) -> bool {
        self.parts.values().any(|part| !part.writes.is_empty())
    }

    /// Whether no transaction needs this shard any more.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.decisions.is_empty()
    }

    /// Whether the table needs no periodic work.
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.is_empty() && !self.has_released && self.paused_until.iter().all(Option::is_none)
    }

    /// The number of open parts.
    pub fn open(&self) -> usize {
        self.parts.len()
    }

    /// Whether a part has locked the whole shard. The grouping of keys may then be tentative.
    pub fn is_all_locked(&self) -> bool {
        self.holder_of_all.is_some()
    }

    /// The part that has locked the key.
    #[inline]
    pub fn holder(&self, key: &[u8]) -> Option<Id> {
        self.has_parts().then(|| self.holder_of_all.or_else(|| self.holders.get(key).copied()))?
    }

    /// A part that has locked any of the selected keys.
    pub fn holder_of_any(&self, is_selected: impl Fn(&[u8]) -> bool) -> Option<Id> {
        self.holder_of_all
            .or_else(|| self.holders.iter().find(|(key, _)| is_selected(key)).map(|(_, id)| *id))
    }

    /// The time since a part began, ms.
    pub fn age_ms(&self, id: Id, now: Tick) -> u64 {
        self.parts.get(&id).map_or(0, |part| now.ms_since(part.began_at))
    }

    /// A part other than `own` that conflicts with these locks.
    pub fn conflict(&self, locks: &Locks, own: Option<Id>) -> Option<Id> {
        let is_other = |id: &Id| Some(*id) != own;
        match locks.all {
            true => self.parts.keys().copied().find(is_other),
            false => locks.keys.iter().filter_map(|key| self.holder(key)).find(is_other),
        }
    }

    /// The time since the last step of a part, ms.
    pub fn idle_ms(&self, id: Id, now: Tick) -> u64 {
        self.parts.get(&id).map_or(0, |part| now.ms_since(part.active_at))
    }

    pub fn state(&self, id: Id) -> State {
        match (self.parts.contains_key(&id), self.decisions.contains_key(&id)) {
            (true, _) => State::Open,
            (false, true) => State::Committed,
            (false, false) => State::Absent,
        }
    }

    pub fn pause(&mut self, pause: Pause, until: Tick) {
        self.paused_until[pause as usize] = Some(until);
    }

    pub fn resume(&mut self, pause: Pause) {
        self.has_released |= self.paused_until[pause as usize].take().is_some();
    }

    pub fn is_paused(&self, pause: Pause) -> bool {
        self.paused_until[pause as usize].is_some()
    }

    /// The next result of [`Table::take_released`], as far as that result is known.
    pub fn has_released(&self) -> bool {
        self.has_released
    }

    /// Whether a lock or a pause has ended since the last call. Waiting requests should then try again.
    pub fn take_released(&mut self, now: Tick) -> bool {
        for until in &mut self.paused_until {
            self.has_released |= until.take_if(|until| *until <= now).is_some();
        }
        std::mem::take(&mut self.has_released)
    }

    /// The coordinator has left the part, or its connection has ended. The part takes no more steps.
    pub fn disconnect(&mut self, id: Id) {
        if let Some(part) = self.parts.get_mut(&id) {
            part.is_live = false;
        }
    }

    /// Gives free locks to a part, and creates the part if it is new.
    pub(crate) fn lock(&mut self, header: Header, locks: &Locks, now: Tick) -> &mut Part {
        let new = Part {
            header,
            keys: Vec::new(),
            writes: Vec::new(),
            redo: Vec::new(),
            began_at: now,
            is_live: false,
            active_at: now,
        };
        let part = self.parts.entry(header.id).or_insert(new);
        part.active_at = now;
        for key in &locks.keys {
            if self.holders.get(key) != Some(&header.id) {
                self.holders.insert(key.clone(), header.id);
                part.keys.push(key.clone());
            }
        }
        if locks.all {
            self.holder_of_all = Some(header.id);
        }
        part
    }

    pub(crate) fn remove(&mut self, id: Id) -> Option<Part> {
        let part = self.parts.remove(&id)?;
        for key in &part.keys {
            self.holders.remove(key);
        }
        self.holder_of_all.take_if(|holder| *holder == id);
        self.has_released = true;
        assert!(
            self.has_parts() || self.holders.is_empty() && !self.is_all_locked(),
            "no lock outlives its part"
        );
        Some(part)
    }

    pub fn apply(&mut self, record: Record, now: Tick) {
        match record {
            Record::Wrote { header, locks, undo } => {
                self.lock(header, &locks, now).writes.push((locks, undo));
            }
            Record::Unshared { id, redo } => {
                if let Some(part) = self.parts.get_mut(&id) {
                    part.redo.extend(redo);
                }
            }
            Record::Ended(id) => drop(self.remove(id)),
            Record::Committed { header, writers } => {
                self.remove(header.id);
                self.decisions.insert(header.id, (header, writers));
            }
            Record::Confirmed { shard, ids } => {
                for id in ids {
                    let Some((_, writers)) = self.decisions.get_mut(&id) else { continue };
                    writers.retain(|writer| *writer != shard);
                    if writers.is_empty() {
                        self.decisions.remove(&id);
                    }
                }
            }
        }
    }

    /// The records that rebuild the logged state of the table.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        let writes = self.parts.values().flat_map(|part| {
            let writes = part.writes.iter().cloned();
            let unshared = (!part.redo.is_empty())
                .then(|| Record::Unshared { id: part.header.id, redo: part.redo.clone() });
            writes
                .map(|(locks, undo)| Record::Wrote { header: part.header, locks, undo })
                .chain(unshared)
        });
        let decisions = self.decisions.values().cloned();
        writes.chain(decisions.map(|(header, writers)| Record::Committed { header, writers }))
    }

    pub fn of(records: impl Iterator<Item = Record>, now: Tick) -> Table {
        let mut table = Table { has_released: true, ..Table::default() };
        records.for_each(|record| table.apply(record, now));
        table
    }
}
