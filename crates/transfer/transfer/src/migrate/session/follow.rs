//! Keeps the receiving side up to date: replays the feeds, and copies the backlog in rounds.

use std::convert::Infallible;
use std::thread;
use std::time::{Duration, Instant};

use base::UnixMs;
use base::clock::unix_ms;
use wire::resp::response::Response;

use super::Session;
use crate::migrate::backlog::Position;
use crate::migrate::copier::{Copier, Mode};
use crate::migrate::events::Events;
use crate::migrate::feed::Feed;
use crate::migrate::replay::Replay;
use crate::migrate::scan::{BATCH_KEYS, Scan};
use crate::migrate::{Halt, Key, changes};

/// The least time between two rounds. A key that changes often is copied by value once in a round.
pub(super) const ROUND_MIN: Duration = Duration::from_millis(50);
/// How often the end of the feeds is asked for, to measure the lag.
const STREAM_MEASURE_EVERY: Duration = Duration::from_millis(100);
const EVENTS_MEASURE_EVERY: Duration = Duration::from_millis(250);
/// A feed that is further behind is not replayed. Its keys are copied by value, each once.
const BEHIND_BYTES_MAX: u64 = 1 << 30;

/// One walk through the backlog.
pub(super) struct Round {
    begun: Instant,
    /// The keys that are left, last first. Keys that change during the round wait for the next round.
    keys: Vec<Key>,
    /// After the round, all changes before this time and before these positions are copied.
    covers: Option<(UnixMs, Vec<Position>)>,
}

impl Round {
    pub(super) fn first() -> Round {
        Round { begun: Instant::now(), keys: Vec::new(), covers: None }
    }
}

impl Session<'_, '_> {
    pub(super) fn follow(&mut self) -> Result<Infallible, Halt> {
        let mut measured_at = self.looked_at;
        loop {
            if self.step()? {
                continue;
            }
            // The audit may begin a scan, for which stopped writers would wait.
            if self.tracking.is_err() {
                self.audit_events()?;
            }
            if self.mirror.is_some() && measured_at != self.looked_at {
                self.measure_source()?;
                measured_at = self.looked_at;
            }
            thread::sleep(ROUND_MIN.saturating_sub(self.round.begun.elapsed()));
        }
    }

    /// Copies a batch of changed keys, and a page of the scan. Returns whether more work waits.
    pub(super) fn step(&mut self) -> Result<bool, Halt> {
        let mut has_more = self.copy_batch()?;
        if !has_more && self.round.begun.elapsed() >= ROUND_MIN {
            self.begin_round()?;
            has_more = true;
        }
        self.scan_page()?;
        self.look()?;
        Ok(has_more || self.is_scanning())
    }

    /// Copies every change that was made before this call, except the keys that fail.
    pub(super) fn settle(&mut self) -> Result<(), Halt> {
        self.load_snapshots()?;
        self.catch_up()?;
        while self.is_scanning() {
            self.step()?;
        }
        self.copier.end_rests();
        self.begin_round()?;
        while self.copy_batch()? {
            self.look()?;
        }
        if !self.backlog.is_scanning() {
            let written = self.backlog.aside.take().filter(|file| file.exists());
            self.backlog.last_aside = written.or(self.backlog.last_aside.take());
        }
        Ok(())
    }

    pub(super) fn is_scanning(&self) -> bool {
        self.backlog.is_scanning() && !self.replayer.is_off
    }

    fn replay(&mut self) -> (&mut [Feed], Replay<'_>) {
        let (Copier { from, to, .. }, state) = (&mut self.copier, &mut self.replayer);
        let filter = &self.context.work.order.options.filter;
        (&mut self.feeds, Replay { state, from, to, backlog: self.backlog, filter })
    }

    /// Until the last key is loaded, the saved backlog makes a later session scan.
    fn load_snapshots(&mut self) -> Result<(), Halt> {
        while let Some(mut snapshots) = self.snapshots.take() {
            let (feeds, replay) = self.replay();
            self.snapshots = snapshots.load(feeds, replay)?.then_some(snapshots);
            self.context.progress.scan_percent = self.snapshots.as_ref().map(|it| it.percent());
            self.look()?;
        }
        self.backlog.positions = self.feeds.iter().map(|feed| feed.position.clone()).collect();
        Ok(())
    }

    /// For each feed, an offset after all changes that were made before this call.
    pub(super) fn ends(&mut self) -> Result<Vec<u64>, Halt> {
        if self.audit.is_some() {
            return Ok(self.feeds.iter().map(Feed::ping).collect());
        }
        if let Some(end) = self.end_of_writer()? {
            return Ok(vec![end]);
        }
        // The last changes of a master that is lost may still wait in its feed.
        self.copier.from.ends().or_else(|why| self.replay_received(false).and(Err(why.into())))
    }

    pub(super) fn catch_up(&mut self) -> Result<(), Halt> {
        let (asked_at, ends) = (Instant::now(), self.ends()?);
        self.replay_until(&ends)?;
        self.replayer.caught_up_at = Some(asked_at);
        Ok(())
    }

    /// Stops at exactly these offsets.
    pub(super) fn replay_until(&mut self, ends: &[u64]) -> Result<(), Halt> {
        for (index, &end) in ends.iter().enumerate() {
            let behind = end.saturating_sub(self.feeds[index].position.offset);
            if behind > BEHIND_BYTES_MAX && self.mirror.is_none() {
                self.replayer.origins[index].replays_after = end;
            }
            self.replay_input(index, end)?;
            while self.feeds[index].position.offset < end {
                self.look()?;
                self.feeds[index].fill()?;
                self.replay_input(index, end)?;
            }
        }
        Ok(())
    }

    pub(super) fn replay_received(&mut self, reports: bool) -> Result<(), Halt> {
        for index in 0..self.feeds.len() {
            let mut left = self.feeds[index].waiting_bytes();
            self.replay_input(index, u64::MAX)?;
            while left > 0 {
                left = left.saturating_sub(self.feeds[index].fill()?);
                self.replay_input(index, u64::MAX)?;
                reports.then(|| self.look()).transpose()?;
            }
        }
        Ok(())
    }

    fn replay_input(&mut self, index: usize, end: u64) -> Result<(), String> {
        if let Some(mirror) = &mut self.mirror {
            while let Some((args, position)) = self.feeds[index].next(end)? {
                mirror.pass(&args, position, &mut self.replayer);
            }
            self.backlog.positions[index].clone_from(&self.feeds[index].position);
            return mirror.finish();
        }
        let (is_events, mut events) = (self.audit.is_some(), Events::default());
        self.backlog.is_current = false;
        let (feeds, mut replay) = self.replay();
        while let Some((args, position)) = feeds[index].next(end)? {
            if !is_events {
                let mut changes = changes::of_command(&args).into_iter();
                changes.try_for_each(|change| replay.apply(index, position, change))?;
            } else if let Some((change, event)) = changes::of_event(&args) {
                events.add(event);
                replay.apply(index, position, change)?;
            }
        }
        replay.finish()?;
        self.audit.iter_mut().for_each(|audit| audit.events[index].merge(events));
        self.backlog.positions[index].clone_from(&self.feeds[index].position);
        let mut feeds = self.feeds.iter().zip(&self.replayer.origins);
        self.backlog.is_current = feeds.all(|(feed, it)| feed.position.offset >= it.replays_after);
        Ok(())
    }

    fn begin_round(&mut self) -> Result<(), Halt> {
        let every = if self.audit.is_some() { EVENTS_MEASURE_EVERY } else { STREAM_MEASURE_EVERY };
        match self.replayer.caught_up_at {
            Some(at) if at.elapsed() < every => self.replay_received(true)?,
            _ => self.catch_up()?,
        }
        self.feeds.iter().try_for_each(Feed::check)?;
        (0..self.replayer.origins.len()).try_for_each(|index| self.find_selected_db(index))?;
        // A redirect has shown each new owner of a slot, and all feeds have passed the time of that redirect.
        for (origin, master) in self.replayer.origins.iter_mut().zip(&self.copier.from.masters) {
            origin.slots.clone_from(&master.slots);
        }
        if std::mem::take(&mut self.replayer.have_definitions_changed) && !self.order().is_cut_over
        {
            self.context.copy_definitions(&mut self.copier.from, &mut self.copier.to)?;
        }
        let covers = self.replayer.caught_up_at.map(|at| {
            let time = unix_ms().0.saturating_sub(at.elapsed().as_millis() as u64);
            (UnixMs(time), self.backlog.positions.clone())
        });
        let (begun, is_off) = (Instant::now(), self.replayer.is_off);
        let keys = self.backlog.keys.iter().rev().take_while(|_| !is_off);
        let keys = keys.filter(|key| !self.copier.is_resting(key, begun)).cloned().collect();
        self.round = Round { begun, keys, covers: covers.filter(|_| !is_off) };
        Ok(())
    }

    /// A master repeats SELECT only when the database changes. Until then, a key that exists in one database names it.
    fn find_selected_db(&mut self, index: usize) -> Result<(), Halt> {
        let witnesses = self.replayer.origins[index].witnesses.iter();
        let oldest = witnesses.min_by_key(|(_, since)| **since).map(|(key, _)| key.clone());
        let (Some(key), None) = (oldest, self.feeds[index].position.db) else { return Ok(()) };
        let master = &mut self.copier.from.masters[index];
        let (info, mut found) = (master.connection.info()?, Vec::new());
        for db in info.databases().map(|it| it.db) {
            let exists = [b"EXISTS".as_slice(), &key];
            if !master.select(db)? || master.connection.call(&exists)? != Response::Integer(0) {
                found.push(db);
            }
        }
        self.catch_up()?;
        let since = self.replayer.origins[index].witnesses.remove(&key);
        if let (&[db], Some(since)) = (&found[..], since)
            && since <= Position::end_of(&info)?.offset
        {
            self.feeds[index].position.db.get_or_insert(db);
        }
        Ok(())
    }

    /// Returns false at the end of the round.
    fn copy_batch(&mut self) -> Result<bool, Halt> {
        let Some(&(db, _)) = self.round.keys.last() else {
            self.end_round();
            return Ok(false);
        };
        let next = self.round.keys.iter().rev().take(BATCH_KEYS);
        let keys: Vec<Key> = next.take_while(|key| key.0 == db).cloned().collect();
        // After the cutover, keys of unknown types may exist only on the source. Compare first, because a plain copy
        // would delete them there.
        let has_unknown = self.order().is_cut_over && self.copier.skips_unknown_types;
        let compares = has_unknown || self.late_changes.is_some() || self.backlog.aside.is_some();
        let names = Vec::from_iter(keys.iter().map(|key| key.1.as_slice()));
        let found = self.examine(db, &names, if compares { Mode::Repair } else { Mode::Copy })?;
        if let Some(count) = &mut self.late_changes {
            let differing = found.differing.iter().map(|(key, _)| key);
            *count += differing.filter(|key| !self.copier.failed.contains_key(*key)).count() as u64;
            *count += found.changing;
        }
        self.round.keys.truncate(self.round.keys.len() - keys.len());
        Ok(true)
    }

    fn end_round(&mut self) {
        let Some((time, positions)) = self.round.covers.take() else { return };
        let oldest_resting = self.copier.age_rests(self.backlog, self.rounds_cover);
        if self.backlog.is_scanning() {
            return;
        }
        self.rounds_cover = time;
        let unproven = self.audit.as_ref().and_then(|audit| audit.unproven_since());
        self.backlog.copied_until =
            [Some(time), oldest_resting, unproven].into_iter().flatten().min();
        if oldest_resting.is_none() {
            let feeds = self.feeds.iter().zip(&self.copier.from.masters).zip(positions);
            feeds.for_each(|((feed, master), position)| feed.acknowledge(position.offset, master));
        }
    }

    fn scan_page(&mut self) -> Result<(), Halt> {
        if !self.is_scanning() {
            return Ok(());
        }
        let filter = &self.context.work.order.options.filter;
        let Copier { from, to, .. } = &mut self.copier;
        // The stored scan advances only after the page is copied.
        let Some(mut scan) = self.backlog.scan.clone() else {
            self.backlog.scan = Some(Scan::new(from, to, filter)?);
            self.backlog.needs_scan = false;
            return Ok(());
        };
        let page = scan.next(from, to, filter)?;
        if let Some(page) = &page {
            self.examine_page(page, Mode::Repair)?;
        }
        self.backlog.scan = page.map(|_| scan);
        self.context.progress.scan_percent = self.backlog.scan.as_ref().map(Scan::percent);
        Ok(())
    }
}
