//! Keeps a comparison valid while clients write to a source that has only keyspace events.
//!
//! ```text
//!   first mark --> all keys are compared --> the writers stop --> last mark
//!   |<------- each key that an event names is copied, and read back ------>|
//! ```
//!
//! The comparison still counts at the last mark only if `coverage` finds no gap in the events.
//! Otherwise all keys are compared again, while the writers are stopped.

use base::SlotSet;
use remote::Info;

use super::Session;
use crate::migrate::Halt;
use crate::migrate::backlog::KeySet;
use crate::migrate::copier::{Mode, Original};
use crate::migrate::coverage::{self, Circumstances, Mark, Reading, Unnamed};
use crate::migrate::read::Found;
use crate::migrate::scan::BATCH_KEYS;

/// How often all keys are compared while clients write, before the writers are stopped for a comparison.
const TRIES: usize = 2;

/// Exists from the first mark on.
#[derive(Debug)]
pub(super) struct Tracking {
    marks: Vec<Mark>,
    /// A master of a cluster may drop the keys of a lost slot without events.
    masters: Vec<(String, SlotSet)>,
    /// The streams with consumer groups. `None`: their names take too much memory.
    streams: Option<KeySet>,
}

impl Tracking {
    /// Each key is read after the first mark, so this function sees every stream.
    pub(super) fn note_streams(&mut self, db: u16, originals: &[Original<'_>]) {
        for Original { sized, found, .. } in originals {
            if matches!(found, Found::Value(Some(item)) if item.has_groups()) {
                self.streams.take_if(|streams| !streams.insert((db, sized.key.to_vec())));
            }
        }
    }
}

impl Session<'_, '_> {
    /// Compares and repairs all keys while clients write, unless the source cannot prove its events.
    pub(super) fn compare_ahead(&mut self) -> Result<(), Halt> {
        // A session that begins with this order has no positions yet.
        self.settle()?;
        for attempt in 0..TRIES {
            self.begin_tracking()?;
            if self.tracking.is_err() {
                break;
            }
            let former = std::mem::take(&mut self.context.progress.comparison.differing);
            self.compare_tracked()?;
            if attempt > 0 && former.count > 0 {
                self.context.progress.comparison.differing = former;
            }
            if self.check_tracking()?.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Repairs the keys that may have changed without an event. Returns how many of these keys differed.
    /// `None`: any key may have changed without an event.
    pub(super) fn repair_unnamed(&mut self) -> Result<Option<u64>, Halt> {
        match self.check_tracking()? {
            Some(Unnamed::Nothing) => Ok(Some(0)),
            Some(Unnamed::StreamsWithGroups) => self.repair_streams().map(Some),
            None => Ok(None),
        }
    }

    /// Compares and repairs all keys, and reports why the writers wait for that. Returns how many keys differed.
    pub(super) fn compare_without_writers(&mut self) -> Result<u64, Halt> {
        if self.audit.is_some() {
            let why = self.tracking.as_ref().err().map_or("the numbers of keys differ", |it| it);
            let warning = format!("the stop of writes includes a comparison of all keys: {why}");
            tracing::info!(instance = self.context.work.instance, "{warning}");
            self.context.progress.warning = Some(self.long_stop.get_or_insert(warning).clone());
            self.begin_tracking()?;
        }
        self.compare_tracked()?;
        Ok(self.context.progress.comparison.differing.count)
    }

    fn compare_tracked(&mut self) -> Result<(), Halt> {
        self.compare(true)?;
        if self.context.progress.comparison.differing.count > 0 {
            self.tracking = Err("keys have changed without events".to_owned());
        }
        Ok(())
    }

    fn begin_tracking(&mut self) -> Result<(), Halt> {
        self.catch_up()?;
        let mut marks = Vec::new();
        let audit = self.audit.as_ref().expect("only a feed of events is tracked");
        for (index, master) in self.copier.from.masters.iter_mut().enumerate() {
            let reading = Reading::take(master)?;
            let (events, pings) = (audit.events[index], self.feeds[index].position.offset);
            let mark = Mark { reading, setting: coverage::read_setting(master)?, events, pings };
            if let Err(why) = mark.check() {
                self.tracking = Err(format!("{} {why}", master.address));
                return Ok(());
            }
            marks.push(mark);
        }
        // No event from an earlier setting may arrive after the classes are forgotten.
        self.catch_up()?;
        let audit = self.audit.as_mut().expect("a session keeps its kind of feed");
        for ((mark, events), first) in
            marks.iter().zip(&mut audit.events).zip(&audit.first_readings)
        {
            if !mark.reading.has_settings_of(first) {
                events.forget_classes();
            }
        }
        let masters = self.server.layout()?.masters;
        self.tracking = Ok(Tracking { marks, masters, streams: Some(KeySet::default()) });
        Ok(())
    }

    /// `None`: any key may have changed without an event. The tracking then ends with the reason.
    fn check_tracking(&mut self) -> Result<Option<Unnamed>, Halt> {
        if self.tracking.is_err() {
            return Ok(None);
        }
        let mut readings = Vec::new();
        for (master, feed) in self.copier.from.masters.iter_mut().zip(&self.feeds) {
            let setting = coverage::read_setting(master)?;
            readings.push((Reading::take(master)?, setting, feed.position.offset));
        }
        self.catch_up()?;
        self.copier.to.refresh()?;
        let audit = self.audit.as_ref().expect("only a feed of events is tracked");
        let marks = readings.into_iter().zip(audit.events.clone());
        let marks = marks.map(|((reading, setting, pings), events)| Mark {
            reading,
            setting,
            events,
            pings,
        });
        let masters = self.server.layout()?.masters;
        let verdict = self.judge(&Vec::from_iter(marks), &masters);
        Ok(verdict.map_err(|why| self.tracking = Err(why)).ok())
    }

    fn judge(&self, marks: &[Mark], masters: &[(String, SlotSet)]) -> Result<Unnamed, String> {
        let tracking = self.tracking.as_ref().map_err(String::clone)?;
        if tracking.masters != masters {
            return Err("slots of the source have moved".to_owned());
        }
        let expiring = |info: &Info| u64::from(info.databases().any(|it| it.expires > 0));
        let known = Circumstances {
            is_fenced: self.order().fence == Some(true),
            counts_show_removals: self.copies_all_keys() && self.copier.to.sum(expiring) == 0,
        };
        let mut unnamed = Unnamed::Nothing;
        for ((last, first), master) in
            marks.iter().zip(&tracking.marks).zip(&self.copier.from.masters)
        {
            match last
                .unnamed_since(first, known)
                .map_err(|why| format!("{} {why}", master.address))?
            {
                Unnamed::Nothing => {}
                _ if tracking.streams.is_none() => {
                    return Err("too many streams have consumer groups".to_owned());
                }
                found => unnamed = found,
            }
        }
        Ok(unnamed)
    }

    fn repair_streams(&mut self) -> Result<u64, Halt> {
        let streams = self.tracking.iter().flat_map(|it| &it.streams).flat_map(KeySet::iter);
        let (streams, mut differing) = (Vec::from_iter(streams.cloned()), 0);
        for batch in streams.chunk_by(|a, b| a.0 == b.0).flat_map(|it| it.chunks(BATCH_KEYS)) {
            let names = Vec::from_iter(batch.iter().map(|key| key.1.as_slice()));
            let found = self.examine(batch[0].0, &names, Mode::Repair)?;
            differing += found.differing.len() as u64 + found.changing;
            self.look()?;
        }
        Ok(differing)
    }
}
