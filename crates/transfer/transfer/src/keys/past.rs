//! What some keys of a shard were like at a moment of the past. No other keys take memory.

use base::{SlotSet, Times, UnixMs};
use store::{Entry, Store as Data};

use super::wanted::Wanted;
use crate::catalog::Route;
use crate::error::TransferError;
use crate::names::ShardFolder;
use crate::progress::Progress;
use crate::records::{Records, records};
use crate::restore::{self, Source};
use crate::store::Store;
use crate::subset::Subset;

const APPLIED_BYTES: usize = 4 << 20;

/// What of the past is asked for.
#[derive(Clone, Debug)]
pub(super) struct Moment {
    /// The slots that the shard had then.
    pub(super) slots: SlotSet,
    /// By the clocks of people.
    pub(super) at: UnixMs,
    /// The shard's time minus that, ms.
    pub(super) lead_ms: i64,
    /// How much later deadlines are to be, ms.
    pub(super) shift_ms: u64,
}

pub(super) struct Past {
    /// The slots that the shard had then.
    pub(super) slots: SlotSet,
    data: Data,
    /// When that was, by the time of the shard.
    at: UnixMs,
    /// How its times become those of people, with what is to be added to them.
    times: Times,
}

impl Past {
    /// Restores what is wanted as it was in that moment.
    pub(super) fn restore(
        store: &Store,
        folder: ShardFolder,
        route: &Route,
        wanted: Wanted,
        Moment { slots, at, lead_ms, shift_ms }: Moment,
        progress: &mut Progress<'_>,
    ) -> Result<Past, TransferError> {
        let subset = Subset::find(store, folder, &route.legs, move |key| wanted.matches(key))?;
        let mut data = restore::empty();
        if let Some(image) = &route.image {
            subset.load(Source::open(store, folder, image)?, &mut data, progress)?;
        }
        let mut log = Records::new(store, folder, route);
        while let Some(groups) = log.next(APPLIED_BYTES)? {
            for (record, _) in records(&groups.bytes) {
                let applied = subset.apply(&mut data, &record);
                applied.map_err(|why| TransferError::damaged(&folder.to_string(), why))?;
            }
            progress.add(log.take_passed());
        }
        let times = Times { now: UnixMs(0), lead_ms: lead_ms.saturating_sub_unsigned(shift_ms) };
        let at = UnixMs(at.0.saturating_add_signed(lead_ms));
        Ok(Past { slots, data, at, times })
    }

    /// The key, if it was there.
    pub(super) fn get(&self, db: u16, key: &[u8]) -> Option<&Entry> {
        self.data.db(db).get(key).filter(|entry| self.was_there(entry))
    }

    /// Whether the key belonged to this shard, by the key groups of that time.
    pub(super) fn owned(&self, key: &[u8]) -> bool {
        self.slots.contains(self.data.grouping().slot_of(key))
    }

    /// The shard's own keys in a database.
    pub(super) fn entries(&self, db: u16) -> impl Iterator<Item = &Entry> {
        self.data.db(db).iter_in(&self.slots).filter(|entry| self.was_there(entry))
    }

    fn was_there(&self, entry: &Entry) -> bool {
        entry.expiry().is_none_or(|at| at > self.at)
    }

    /// Has all libraries, indexes and aliases, but only the needed keys.
    pub(super) fn data(&self) -> &Data {
        &self.data
    }

    pub(super) fn times(&self) -> Times {
        self.times
    }

    pub(super) fn databases(&self) -> impl Iterator<Item = u16> {
        (0..self.data.databases()).filter(|db| !self.data.db(*db).is_empty())
    }
}
