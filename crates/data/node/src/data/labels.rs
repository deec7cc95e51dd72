//! Gives each record its label: a purpose, and the next stamp. Change feeds read the labels.
//!
//! Invariant: the stamps of a shard's history rise, whatever the clocks of its masters say.

use base::UnixMs;
use binlog::Appender;
use wire::effect::Effect;
use wire::record::{Flags, Label, NewestStamps, Purpose, Stamp};

#[derive(Debug)]
pub(crate) struct Labels {
    /// The purpose of the records that commands cause now.
    pub(crate) purpose: Purpose,
    pub(crate) newest: NewestStamps,
    /// The next stamp is later than this stamp, too.
    floor: Stamp,
    /// The end of the log, and its stamps, when the log was attached.
    pub(crate) opened: (u64, NewestStamps),
    /// No key has come from another shard after this stamp.
    pub(crate) arrived: Stamp,
}

impl Default for Labels {
    fn default() -> Labels {
        let newest = NewestStamps::default();
        let (floor, arrived) = (Stamp(0), Stamp(0));
        Labels { purpose: Purpose::WRITE, newest, floor, opened: (0, newest), arrived }
    }
}

impl Labels {
    #[inline]
    pub(crate) fn raise(&mut self, floor: Stamp) {
        self.floor = self.floor.max(floor);
    }

    /// The stamp of this moment: all later records have later stamps.
    #[inline]
    pub(crate) fn now(&self) -> Stamp {
        self.floor.max(self.newest.of_any)
    }

    #[inline]
    pub(crate) fn next(&mut self, purpose: Purpose) -> Label {
        let label = Label { purpose, stamp: Stamp(self.now().0 + 1) };
        self.newest.note(label);
        label
    }

    /// Appends an effect with the next label.
    #[inline]
    pub(crate) fn append(
        &mut self,
        log: &mut Appender,
        (purpose, flags): (Purpose, Flags),
        (db, time): (u16, UnixMs),
        effect: &Effect<'_>,
    ) {
        log.append(flags, db, time, self.next(purpose), |out| effect.encode(out));
    }
}
