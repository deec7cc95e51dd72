//! Images of the stamps of some slots: for a checkpoint, for a slot move, and for a region that joins.
//!
//! An image belongs to the data of its slots at the same op.

use base::UnixMs;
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

/// All of a shard but its table, at one op.
#[derive(Clone, Debug)]
pub struct Moment {
    member: Member,
    clock: Stamp,
    progress: Ranges<u16, Progress>,
}

struct Image {
    moment: Moment,
    /// Each with its database.
    rows: Vec<(u16, Row)>,
}

fields!(Moment { member, clock, progress });
fields!(Image { moment, rows });

impl Shard {
    /// Begins a checkpoint or a full sync. [`Shard::collect`] must pause until all slots are saved.
    pub fn moment(&self) -> Moment {
        Moment { member: self.member, clock: self.clock, progress: self.progress.clone() }
    }

    /// An image of slots as of a moment, since which no write has concerned them.
    pub fn save(&self, moment: &Moment, slots: &Slots) -> Vec<u8> {
        let progress = moment.progress.within(slots.clone());
        let progress = progress.map(|(slots, progress)| (slots, progress.clone())).collect();
        let image = Image {
            moment: Moment { progress, ..*moment },
            rows: self.table.rows(slots).map(|(db, row)| (db, row.clone())).collect(),
        };
        let mut bytes = Vec::new();
        codec::encode(&image, &mut bytes);
        bytes
    }

    /// An image for another master, of this region or of one that joins. The open batch ends first.
    /// The image must not leave before the in-sync set holds that mark.
    pub fn export(&mut self, host: &mut dyn Host, slots: &Slots, now: UnixMs) -> Vec<u8> {
        self.mark(host, now);
        self.save(&self.moment(), slots)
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
        let Image { moment: Moment { member, clock, mut progress }, rows } = codec::decode(image)?;
        let fits = |(db, row): &(u16, Row)| {
            *db < store.databases()
                && progress.get(Place::of(row.key()).slot.get()).is_some()
                && row.fits(store.db(*db).get(row.key()))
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
        for (slots, progress) in progress.iter() {
            self.note_release(&slots);
            self.progress.insert(slots, progress.clone());
        }
        for (db, row) in rows {
            let new = self.table.row(db, Place::of(row.key()), row.key());
            *new = row;
        }
        Ok(())
    }
}
