//! Images of the stamps of some slots: for a checkpoint, for a slot move, and for a region that joins.
//!
//! An image belongs to the data of its slots at the same op.

use base::{Slot, UnixMs};
use store::{Place, Store};

use super::Shard;
use crate::codec::{self, DecodeError, fields};
use crate::host::Host;
use crate::note::{ALL_SLOTS, Note, Slots};
use crate::progress::Progress;
use crate::ranges::Ranges;
use crate::stamp::{Member, Stamp};
use crate::table::Row;

/// Why an image is not loaded. Nothing has changed then.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("the stamps do not belong to this data")]
    Mismatch,
    #[error("the region that made the image has not admitted this one")]
    NotAdmitted,
}

/// A part of a checkpoint ends with the slot that brings it to this many keys.
const PART_KEYS: usize = 1024;

struct Image {
    member: Member,
    clock: Stamp,
    progress: Ranges<u16, Progress>,
    /// Each with its database.
    rows: Vec<(u16, Row)>,
}

fields!(Image { member, clock, progress, rows });

impl Shard {
    pub fn save(&self, slots: &Slots) -> Vec<u8> {
        let progress = self.progress.within(slots.clone());
        // Settled patches must not keep a region of an older version from joining.
        let unsettled = |(db, row): (u16, &Row)| {
            let (mut row, progress) = (row.clone(), self.progress_at(Slot::of(row.key())));
            row.collect(progress.map_or(Stamp::ZERO, |it| it.settled)).then_some((db, row))
        };
        let image = Image {
            member: self.member,
            clock: self.clock,
            progress: progress.map(|(slots, progress)| (slots, progress.clone())).collect(),
            rows: self.table.rows(slots).filter_map(unsettled).collect(),
        };
        let mut bytes = Vec::new();
        codec::encode(&image, &mut bytes);
        bytes
    }

    /// For a checkpoint: images of all slots as they are now. Each image is made when it is asked for.
    pub fn save_in_parts(&self) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
        let (mut frozen, mut left) = (self.clone(), ALL_SLOTS);
        std::iter::from_fn(move || {
            let end = frozen.table.slot_after(PART_KEYS).map_or(left.end, |last| last + 1);
            let slots = std::mem::replace(&mut left.start, end)..end;
            let image = (!slots.is_empty()).then(|| frozen.save(&slots));
            frozen.table.forget(&slots);
            image
        })
    }

    /// An image for another master, of this region or of one that joins. The open batch ends first.
    /// The image must not leave before the in-sync set holds that mark.
    pub fn export(&mut self, host: &mut dyn Host, slots: &Slots, now: UnixMs) -> Vec<u8> {
        self.mark(host, now);
        self.save(slots)
    }

    /// Stops slots that were exported for a move: they take no writes, no batches and no marks. `is_fenced = false` lifts the fence.
    pub fn fence(&mut self, host: &mut dyn Host, slots: Slots, is_fenced: bool) {
        self.note_fence(&slots, is_fenced);
        host.note(&Note::Fence { slots, is_fenced });
    }

    /// Takes over the slots of an exported image. Their data is in the store already.
    pub fn load(&mut self, host: &mut dyn Host, image: &[u8]) -> Result<(), LoadError> {
        self.restore(host.store(), image)?;
        host.note(&Note::Load(image));
        Ok(())
    }

    /// Forgets slots that have moved away. With all slots, the shard leaves the global instance and keeps its data.
    pub fn release(&mut self, host: &mut dyn Host, slots: Slots) {
        self.note_release(&slots);
        host.note(&Note::Release(slots));
    }

    /// As [`Shard::load`], for the image of a checkpoint: it writes no note.
    pub fn restore(&mut self, store: &Store, image: &[u8]) -> Result<(), LoadError> {
        self.restore_with_locks(store, image, &|_| false)
    }

    /// As [`Shard::restore`]. The stamps of a locked key belong to its value before the transaction, which the store lacks.
    pub fn restore_with_locks(
        &mut self,
        store: &Store,
        image: &[u8],
        is_locked: &dyn Fn(&[u8]) -> bool,
    ) -> Result<(), LoadError> {
        let Image { member, clock, mut progress, rows } = codec::decode(image)?;
        let fits = |(db, row): &(u16, Row)| {
            *db < store.databases()
                && progress.get(Place::of(row.key()).slot.get()).is_some()
                && (row.fits(store.db(*db).get(row.key())) || is_locked(row.key()))
        };
        if !rows.iter().all(fits) || progress.iter().any(|(slots, _)| slots.end > ALL_SLOTS.end) {
            return Err(LoadError::Mismatch);
        }
        if member != self.member {
            for (_, progress) in progress.iter_mut() {
                progress.adopt(member, self.member, clock).ok_or(LoadError::NotAdmitted)?;
            }
        }
        self.clock = self.clock.max(clock);
        // An image does not say which patches are on their way.
        self.patched = self.patched.max(clock);
        for (slots, progress) in progress.iter() {
            self.note_release(&slots);
            self.progress.insert(slots, progress.clone());
        }
        self.progress.coalesce();
        for (db, row) in rows {
            let key = row.key().to_vec();
            self.table.change_row((db, Place::of(&key), &key), |new| *new = row);
        }
        Ok(())
    }
}
