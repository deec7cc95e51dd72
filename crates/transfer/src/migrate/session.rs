//! Works towards the goal of each order, for as long as the masters of both sides stay the same.

mod open;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use api::{KeyComparison, KeyList, MigrationGoal, MigrationOrder};
use remote::{Info, Signals};
use wire::resp::response::Response;

use super::backlog::{Backlog, Position};
use super::context::Context;
use super::copier::{Copier, Mode};
use super::feed::Feeds;
use super::scan::{BATCH_KEYS, Scan};
use super::server::{Layout, Server, replicas};
use super::side::Side;
use super::value::Difference;
use super::{Halt, Key, libraries};

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The least time between two rounds. A key that changes often is copied once in a round.
const ROUND_MIN: Duration = Duration::from_millis(50);
/// Writers that a user has stopped must be silent for this long.
const QUIET: Duration = Duration::from_millis(500);
/// Writers are stopped after a round that was this short, or after some tries.
const LAST_ROUND: Duration = Duration::from_millis(300);
const LAST_ROUND_TRIES: usize = 3;

/// One walk through the backlog.
struct Round {
    last: Option<Key>,
    begun: Instant,
    positions: Vec<Position>,
}

pub(super) struct Session<'s, 'o> {
    context: &'s mut Context<'o>,
    backlog: &'s mut Backlog,
    server: Server,
    layout: Layout,
    copier: Copier,
    feeds: Feeds,
    round: Round,
    /// The beginning of the last complete round.
    copied_until: Instant,
    looked_at: Instant,
    /// The selected databases that have had keys on either side.
    dbs: BTreeSet<u16>,
    /// In the last round of a drain: the keys that have really changed since the round before.
    late_changes: Option<usize>,
    /// All keys were compared, and every later copy was read back.
    is_proven: bool,
    evicted_before: u64,
}

impl Session<'_, '_> {
    pub(super) fn run(
        context: &mut Context<'_>,
        backlog: &mut Backlog,
        signals: &Arc<Signals>,
    ) -> Result<Infallible, Halt> {
        let mut session = open::open(context, backlog, signals)?;
        loop {
            let Err(halt) = session.obey();
            if !matches!(halt, Halt::Reordered) || signals.is_cancelled() {
                return Err(halt);
            }
            open::fence(session.context, &session.server, &session.layout)?;
        }
    }

    fn order(&self) -> &MigrationOrder {
        &self.context.work.order
    }

    fn obey(&mut self) -> Result<Infallible, Halt> {
        let MigrationOrder { number, goal, options, masters, .. } = self.order().clone();
        self.copier.skips_unknown_types = options.skip_unknown_types;
        self.copier.reads_back = matches!(goal, MigrationGoal::Prepare | MigrationGoal::Drain);
        self.copier.from.bytes_per_second =
            if goal == MigrationGoal::Drain { 0 } else { options.bytes_per_second };
        self.is_proven &= goal == MigrationGoal::Drain;
        (self.context.progress.warning, self.context.progress.scan_percent) = (None, None);
        match goal {
            MigrationGoal::Follow => self.settle()?,
            MigrationGoal::Verify => self.compare(false)?,
            MigrationGoal::Repair => self.compare(true)?,
            MigrationGoal::Prepare => self.prepare()?,
            MigrationGoal::Drain => self.drain()?,
        }
        self.check_masters()?;
        self.context.progress.done_order = number;
        self.context.progress.epochs = masters.iter().map(|master| master.epoch).collect();
        self.report();
        loop {
            if !self.step()? {
                thread::sleep(ROUND_MIN.saturating_sub(self.round.begun.elapsed()));
            }
        }
    }

    /// Copies a batch of changed keys, and a page of the scan. Returns whether more work waits.
    fn step(&mut self) -> Result<bool, Halt> {
        let mut has_more = self.copy_batch()?;
        if !has_more && self.round.begun.elapsed() >= ROUND_MIN {
            self.begin_round()?;
            has_more = true;
        }
        self.scan_page()?;
        self.look()?;
        Ok(has_more || self.backlog.is_scanning())
    }

    /// Copies every change that was made before this call, except the keys that fail.
    fn settle(&mut self) -> Result<(), Halt> {
        self.catch_up()?;
        while self.backlog.is_scanning() {
            self.step()?;
        }
        self.copier.resting.clear();
        self.begin_round()?;
        while self.copy_batch()? {
            self.look()?;
        }
        Ok(())
    }

    fn prepare(&mut self) -> Result<(), Halt> {
        match self.backlog.is_inexact {
            true => self.evicted_before = evicted(&self.copier.to),
            false => self.compare(true)?,
        }
        for _ in 0..LAST_ROUND_TRIES {
            self.settle()?;
            if self.round.begun.elapsed() < LAST_ROUND {
                break;
            }
        }
        Ok(())
    }

    /// The writers are stopped. Keys may still expire.
    fn drain(&mut self) -> Result<(), Halt> {
        let MigrationOrder { is_cut_over, fence, masters, .. } = self.order().clone();
        if is_cut_over {
            masters.iter().try_for_each(|it| self.context.confirm(it, &self.server.signals))?;
        }
        if !is_cut_over && fence == Some(true) {
            self.copier.from.masters.iter_mut().try_for_each(super::fence::check_scripts)?;
        }
        loop {
            self.settle()?;
            if self.backlog.is_inexact || !self.is_proven || self.do_counts_differ()? {
                self.compare(true)?;
            }
            if !is_cut_over && fence != Some(true) {
                thread::sleep(QUIET);
            }
            self.late_changes = Some(0);
            self.settle()?;
            if self.late_changes.take() == Some(0) && !self.backlog.is_scanning() {
                break;
            }
            self.context.progress.warning = Some("clients still write".to_owned());
            self.look()?;
        }
        self.context.progress.warning = None;
        let Copier { from, to, .. } = &mut self.copier;
        if !is_cut_over {
            libraries::copy(from, to)?;
        } else if !libraries::of_side(from)?.is_subset(&libraries::of_side(to)?) {
            let text = "the old server lacks libraries of functions that the instance has: load them there";
            self.context.progress.warning = Some(text.to_owned());
        }
        // A failover of the receiving side must not lose the last changes.
        for index in 0..self.copier.to.masters.len() {
            while !self.have_replicas_caught_up(index)? {
                self.look()?;
            }
        }
        Ok(())
    }

    fn have_replicas_caught_up(&mut self, index: usize) -> Result<bool, String> {
        let (order, master) = (&self.context.work.order, &mut self.copier.to.masters[index]);
        let count = match order.is_cut_over {
            true => replicas(&master.address, &master.info).len(),
            false => open::with_slots(order).get(index).map_or(0, |it| it.replicas),
        };
        match master.call(&["WAIT", &count.to_string(), "200"]) {
            Err(why)
                if order.is_cut_over
                    && (why.contains("unknown command") || why.contains("NOPERM")) =>
            {
                Ok(true)
            }
            reply => Ok(matches!(reply?, Response::Integer(reached) if reached >= count as i64)),
        }
    }

    /// Keys with a deadline do not count: each side removes them at its own pace.
    fn do_counts_differ(&mut self) -> Result<bool, String> {
        self.copier.to.refresh()?;
        let lasting = |info: &Info| {
            info.databases()
                .map(|it| it.keys.saturating_sub(it.expires))
                .fold(0, u64::saturating_add)
        };
        let options = &self.order().options;
        let has_all =
            options.filter.is_all() && !options.skip_unknown_types && self.copier.failed.is_empty();
        Ok(has_all && self.copier.from.sum(lasting) != self.copier.to.sum(lasting))
    }

    /// Compares all keys. A key that differs is a finding only if no feed names the key, once the feeds have caught up.
    fn compare(&mut self, repairs: bool) -> Result<(), Halt> {
        self.settle()?;
        let filter = self.order().options.filter.clone();
        let mut scan = Scan::new(&mut self.copier.from, &mut self.copier.to, &filter)?;
        let mut found = KeyComparison::default();
        self.evicted_before = evicted(&self.copier.to);
        while let Some(page) = scan.next(&mut self.copier.from, &mut self.copier.to, &filter)? {
            let waits = |key: &Key| {
                self.backlog.keys.contains(key) && !self.copier.failed.contains_key(key)
            };
            let waiting =
                page.keys.iter().filter(|key| !page.is_copy && waits(&(page.db, key.to_vec())));
            found.changing += waiting.count() as u64;
            let compared = self.copier.process_page(self.backlog, &page, Mode::Compare)?;
            found.equal += compared.equal;
            if !compared.differing.is_empty() {
                self.catch_up()?;
            }
            for (key, difference) in compared.differing {
                // Reading and acknowledging in a group cause no keyspace event.
                let is_changing = self.backlog.keys.contains(&key)
                    || self.backlog.is_scanning()
                    || self.backlog.is_inexact && difference == Difference::Groups;
                match is_changing {
                    true => found.changing += 1,
                    false => found.differing.add(key.0, &key.1, difference.text()),
                }
                if is_changing || repairs {
                    self.backlog.add(key);
                }
            }
            self.context.progress.scan_percent = Some(scan.percent());
            self.step()?;
        }
        self.context.progress.scan_percent = None;
        self.settle()?;
        self.context.progress.comparison = found;
        self.is_proven = self.copier.reads_back;
        Ok(())
    }

    fn begin_round(&mut self) -> Result<(), String> {
        self.collect()?;
        let begun = Instant::now();
        self.copier.resting.retain(|_, until| *until > begun);
        self.round = Round { last: None, begun, positions: self.backlog.positions.clone() };
        Ok(())
    }

    /// Returns false at the end of the round.
    fn copy_batch(&mut self) -> Result<bool, String> {
        let waiting = self.backlog.keys.after(self.round.last.as_ref());
        let due = waiting.filter(|key| !self.copier.resting.contains_key(*key));
        let mut keys: Vec<Key> = due.take(BATCH_KEYS).cloned().collect();
        let Some(&(db, _)) = keys.first() else {
            self.copied_until = self.round.begun;
            let has_resting = self.copier.resting.keys().any(|key| self.backlog.keys.contains(key));
            if !has_resting && !self.backlog.is_scanning() {
                self.feeds.acknowledge(&self.round.positions);
            }
            return Ok(false);
        };
        keys.retain(|key| key.0 == db);
        // The old server may have keys of unknown types, which a blind removal would destroy.
        let has_unknown = self.order().is_cut_over && self.copier.skips_unknown_types;
        let mode =
            if has_unknown || self.late_changes.is_some() { Mode::Repair } else { Mode::Copy };
        let names = Vec::from_iter(keys.iter().map(|key| key.1.as_slice()));
        let differing = self.copier.process(self.backlog, db, &names, mode)?.differing;
        if let Some(count) = &mut self.late_changes {
            *count +=
                differing.iter().filter(|(key, _)| !self.copier.failed.contains_key(key)).count();
        }
        for key in keys.iter().filter(|key| !self.copier.failed.contains_key(*key)) {
            self.backlog.keys.remove(key);
        }
        self.round.last = keys.pop();
        Ok(true)
    }

    fn scan_page(&mut self) -> Result<(), Halt> {
        let filter = &self.context.work.order.options.filter;
        let Copier { from, to, .. } = &mut self.copier;
        if self.backlog.scan.is_none() && self.backlog.needs_scan {
            self.backlog.scan = Some(Scan::new(from, to, filter)?);
            self.backlog.needs_scan = false;
        }
        // The stored scan advances only after the page is copied.
        let Some(mut scan) = self.backlog.scan.clone() else { return Ok(()) };
        let page = scan.next(from, to, filter)?;
        if let Some(page) = &page {
            self.copier.process_page(self.backlog, page, Mode::Repair)?;
        }
        self.backlog.scan = page.map(|_| scan);
        self.context.progress.scan_percent = self.backlog.scan.as_ref().map(Scan::percent);
        Ok(())
    }

    fn catch_up(&mut self) -> Result<(), String> {
        self.feeds.catch_up(&mut self.copier.from)?;
        self.collect()
    }

    /// Moves the changes from the feeds into the backlog.
    fn collect(&mut self) -> Result<(), String> {
        let (changes, positions) = self.feeds.take()?;
        let MigrationOrder { options, is_cut_over, .. } = &self.context.work.order;
        let Copier { from, to, .. } = &mut self.copier;
        if changes.keys_of_any_db.len() > 0 {
            from.refresh()?;
        }
        self.dbs.extend(from.dbs().union(&to.dbs()).filter(|db| options.filter.has_db(**db)));
        for key in changes.keys.into_keys() {
            self.dbs.insert(key.0);
            self.backlog.add(key);
        }
        for (_, name) in changes.keys_of_any_db.into_keys() {
            self.dbs.iter().for_each(|db| self.backlog.add((*db, name.clone())));
        }
        self.backlog.needs_scan |= changes.needs_scan;
        // The scripts in the stream of an instance declare their keys.
        self.backlog.is_inexact |= changes.has_scripts && !is_cut_over;
        self.backlog.positions = positions;
        if changes.has_libraries && !is_cut_over { libraries::copy(from, to) } else { Ok(()) }
    }

    /// Takes new orders. Once a second, also checks the masters, saves the backlog and reports.
    fn look(&mut self) -> Result<(), Halt> {
        self.context.check_orders()?;
        if self.looked_at.elapsed() >= LOOK_EVERY {
            self.check_masters()?;
            self.backlog.save(&self.context.work.file);
            self.report();
        }
        Ok(())
    }

    fn check_masters(&mut self) -> Result<(), String> {
        self.feeds.catch_up(&mut self.copier.from)?;
        self.copier.to.refresh()?;
        if self.order().fence == Some(true) {
            let old =
                if self.order().is_cut_over { &mut self.copier.to } else { &mut self.copier.from };
            old.masters.iter_mut().try_for_each(|master| master.read_fence().map(drop))?;
        }
        // A master that Sentinel or a cluster has replaced may not know that yet.
        if self.layout.is_cluster || !self.server.spec.sentinels.is_empty() {
            let layout = self.server.layout()?;
            if layout.masters.iter().map(|it| &it.0).ne(self.layout.masters.iter().map(|it| &it.0))
            {
                return Err("the masters of the old server have changed".to_owned());
            }
        }
        self.looked_at = Instant::now();
        Ok(())
    }

    fn report(&mut self) {
        let Copier { from, to, failed, copied, .. } = &mut self.copier;
        let Context { progress, work, .. } = &mut *self.context;
        let (server, instance) =
            if work.order.is_cut_over { (&*to, &*from) } else { (&*from, &*to) };
        (progress.server_keys, progress.instance_keys) =
            (server.sum(Info::keys), instance.sum(Info::keys));
        progress.evicted = evicted(to).saturating_sub(self.evicted_before);
        progress.copied += std::mem::take(copied);
        progress.waiting = self.backlog.keys.len() as u64;
        progress.lag_ms = self.copied_until.elapsed().as_millis() as u64;
        progress.failed = list(failed.iter().map(|(key, why)| (key, &**why)));
        progress.skipped = list(self.backlog.skipped.iter().map(|(key, kind)| (key, &**kind)));
        progress.problem = None;
        self.context.report();
    }
}

fn evicted(side: &Side) -> u64 {
    side.sum(|info| info.number("evicted_keys").unwrap_or(0))
}

fn list<'a>(notes: impl Iterator<Item = (&'a Key, &'a str)>) -> KeyList {
    let mut list = KeyList::default();
    notes.for_each(|((db, key), note)| list.add(*db, key, note));
    list
}
