//! Works towards the goal of each order, for as long as the masters of both sides stay the same.

mod audit;
mod examine;
mod follow;
mod guard;
mod import;
mod open;
mod open_import;
mod tracking;

use std::convert::Infallible;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use api::{KeyComparison, KeyFilter, KeyList, MigrationGoal, MigrationOrder};
use base::UnixMs;
use remote::{Info, Signals};
use wire::resp::response::Response;

use self::audit::Audit;
use self::follow::{ROUND_MIN, Round};
use self::tracking::Tracking;
use super::backlog::{Backlog, Position, Turn};
use super::context::Context;
use super::copier::{Copier, Mode};
use super::feed::Feed;
use super::mirror::Mirror;
use super::ownership::Follower;
use super::replay::Replayer;
use super::scan::Scan;
use super::server::{Layout, Server, replicas};
use super::side::Master;
use super::snapshot::Snapshots;
use super::source::Link;
use super::value::Difference;
use super::writes::WriteCounts;
use super::{Halt, Key, aside, definitions, indexes};

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Writers that a user has stopped must be silent for this long.
const QUIET: Duration = Duration::from_millis(500);
/// Writers are stopped after a round that was this short, or after some tries.
const LAST_ROUND: Duration = Duration::from_millis(300);
const LAST_ROUND_TRIES: usize = 3;
const UNTRACKED: &str = "the copying was interrupted after the first comparison";

pub(super) struct Session<'s, 'o> {
    context: &'s mut Context<'o>,
    backlog: &'s mut Backlog,
    server: Server,
    layout: Layout,
    copier: Copier,
    feeds: Vec<Feed>,
    replayer: Replayer,
    /// Present in an import.
    mirror: Option<Mirror>,
    /// The server whose writers an import has stopped: the source, or its master.
    writer: Option<Master>,
    /// Present until the snapshots are loaded.
    snapshots: Option<Snapshots>,
    /// Present if the feeds have keyspace events.
    audit: Option<Audit>,
    /// During a cutover with keyspace events. The error says why the events prove nothing.
    tracking: Result<Tracking, String>,
    /// The warning that the stopped writers wait for a comparison of all keys.
    long_stop: Option<String>,
    round: Round,
    /// Every older change is copied, except those of resting keys.
    rounds_cover: UnixMs,
    looked_at: Instant,
    /// In the last round of a drain: the keys that have really changed since the round before.
    late_changes: Option<u64>,
    /// All keys were compared, and every later copy by value was read back.
    is_proven: bool,
    evicted_before: u64,
    copied_before: u64,
}

impl<'s, 'o> Session<'s, 'o> {
    /// A session without feeds.
    fn new(
        context: &'s mut Context<'o>,
        backlog: &'s mut Backlog,
        (server, layout): (Server, Layout),
        copier: Copier,
    ) -> Session<'s, 'o> {
        Session {
            rounds_cover: context.copied_until(backlog),
            copied_before: context.progress.copied,
            evicted_before: copier.to.evicted(),
            context,
            backlog,
            server,
            layout,
            copier,
            feeds: Vec::new(),
            replayer: Replayer::default(),
            mirror: None,
            writer: None,
            snapshots: None,
            audit: None,
            tracking: Err(UNTRACKED.to_owned()),
            long_stop: None,
            round: Round::first(),
            looked_at: Instant::now(),
            late_changes: None,
            is_proven: false,
        }
    }

    pub(super) fn run(
        context: &mut Context<'_>,
        backlog: &mut Backlog,
        signals: &Arc<Signals>,
    ) -> Result<Infallible, Halt> {
        let mut session = open::open(context, backlog, signals)?;
        loop {
            let Err(halt) = session.obey();
            if matches!(halt, Halt::Failed(_)) && session.context.source.link == Link::Stream {
                // The source of the import may be gone for good, and its last writes may wait in the feed.
                _ = session.replay_received(false);
            }
            if !matches!(halt, Halt::Reordered) || signals.is_cancelled() || session.replayer.is_off
            {
                return Err(halt);
            }
            if session.mirror.is_some() {
                continue;
            }
            guard::fence(session.context, session.backlog, &session.server, &session.layout)?;
            if guard::pause(session.context).is_some() || session.backlog.context.is_empty() {
                return Err(halt);
            }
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
        if goal != MigrationGoal::Drain {
            (self.is_proven, self.tracking) = (false, Err(UNTRACKED.to_owned()));
        }
        (self.context.progress.warning, self.context.progress.scan_percent) = (None, None);
        match (self.context.work.import, goal) {
            (Some(ending), _) => self.import(ending)?,
            (None, MigrationGoal::Follow) => self.settle()?,
            (None, MigrationGoal::Verify | MigrationGoal::Repair) => {
                self.compare(goal == MigrationGoal::Repair)?;
                self.compare_definitions()?;
            }
            (None, MigrationGoal::Prepare) => self.prepare()?,
            (None, MigrationGoal::Drain) => self.drain()?,
        }
        self.check_masters()?;
        self.context.progress.done_order = number;
        self.context.progress.epochs = masters.iter().map(|master| master.epoch).collect();
        self.report();
        if goal != MigrationGoal::Drain {
            return self.follow();
        }
        loop {
            // A write after the turn would be copied back.
            thread::sleep(ROUND_MIN / 10);
            self.look()?;
        }
    }

    fn prepare(&mut self) -> Result<(), Halt> {
        self.evicted_before = self.copier.to.evicted();
        if self.audit.is_some() {
            self.compare_ahead()?;
        } else if !self.backlog.is_inexact {
            self.compare(true)?;
        }
        if !self.order().is_cut_over {
            self.await_indexes()?;
        }
        for _ in 0..LAST_ROUND_TRIES {
            let begun = Instant::now();
            self.settle()?;
            if begun.elapsed() < LAST_ROUND {
                break;
            }
        }
        for master in self.order().masters.iter().filter(|_| !self.order().is_cut_over) {
            // The master keeps a replication stream from now on. A node of 0.4.0 refuses that.
            if let Err(why) = self.context.connect_with(master, "STREAM", &self.server.signals) {
                tracing::info!(why, "a rollback will begin with a scan");
            }
        }
        Ok(())
    }

    /// Follows the source until the instance can answer queries. The writers still run.
    fn await_indexes(&mut self) -> Result<(), Halt> {
        self.copy_definitions()?;
        while indexes::are_building(&mut self.copier.to)? {
            self.context.progress.warning = Some("search indexes are being built".to_owned());
            if !self.step()? {
                thread::sleep(ROUND_MIN);
            }
        }
        self.context.progress.warning = None;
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
        let is_fenced = fence == Some(true) || self.is_writer_fenced();
        let has_writers = !is_cut_over && !is_fenced;
        loop {
            let counts = has_writers.then(|| self.write_counts()).transpose()?;
            self.settle()?;
            self.prove()?;
            if has_writers {
                thread::sleep(QUIET);
            }
            if self.is_quiet()? && counts.map_or(Ok(true), |counts| self.was_silent(&counts))? {
                break;
            }
            self.context.progress.warning = Some("clients still write".to_owned());
            self.look()?;
        }
        let warnings = [self.compare_definitions()?, self.long_stop.take()];
        self.context.progress.warning = warnings.into_iter().flatten().reduce(|a, b| a + "; " + &b);
        // A failover of the receiving side must not lose the last changes.
        for index in 0..self.copier.to.masters.len() {
            while !self.have_replicas_caught_up(index)? {
                self.look()?;
            }
        }
        Ok(self.mark_turn()?)
    }

    /// Compares the keys for which no earlier comparison counts any longer.
    fn prove(&mut self) -> Result<(), Halt> {
        let is_tracked = self.is_proven && self.repair_unnamed()?.is_some();
        if self.backlog.is_inexact && !is_tracked || !self.is_proven || self.do_counts_differ()? {
            return self.compare_without_writers().map(drop);
        }
        Ok(())
    }

    /// Reads the write counts of each master of the source. If an import copies from a replica, its master is read.
    fn write_counts(&mut self) -> Result<Vec<WriteCounts>, String> {
        let masters =
            self.writer.as_mut().map_or(&mut self.copier.from.masters[..], std::slice::from_mut);
        masters.iter_mut().map(WriteCounts::read).collect()
    }

    /// Whether the selected keys are proven to be unchanged since the source had the write counts `former`.
    fn was_silent(&mut self, former: &[WriteCounts]) -> Result<bool, Halt> {
        let counts = self.write_counts()?;
        let writes =
            Vec::from_iter(counts.iter().zip(former).map(|(now, former)| now.show_writes(*former)));
        if writes.iter().all(|it| *it == Some(false)) {
            return Ok(true);
        }
        // With a filter, the writes may be those of other applications.
        if self.order().options.filter.is_all() && writes.contains(&Some(true)) {
            return Ok(false);
        }
        // A replication stream has every write, but events may not.
        if !self.backlog.is_inexact {
            return Ok(true);
        }
        let first = self.context.progress.comparison.clone();
        let differing = match self.repair_unnamed()? {
            Some(count) if !self.do_counts_differ()? => count,
            _ => self.compare_without_writers()?,
        };
        self.context.progress.comparison = first;
        Ok(differing == 0 && self.is_quiet()?)
    }

    /// Copies the libraries, indexes and aliases to the instance. Returns a warning if an index is left out.
    fn copy_definitions(&mut self) -> Result<Option<String>, String> {
        let is_cut_over = self.order().is_cut_over;
        let Copier { from, to, .. } = &mut self.copier;
        match &mut self.mirror {
            // The stream has each change, and the snapshot has the libraries. Only the indexes from before are missing.
            Some(mirror) => {
                let differences = definitions::compare(from, to, &KeyFilter::default())?;
                mirror.insert(&definitions::index_additions(&differences)).map(|()| None)
            }
            None if is_cut_over || self.replayer.is_off => Ok(None),
            None => self.context.copy_definitions(from, to),
        }
    }

    /// As [`Session::copy_definitions`], and reports the differences that are left.
    fn compare_definitions(&mut self) -> Result<Option<String>, String> {
        let warning = self.copy_definitions()?;
        let (order, Copier { from, to, .. }) = (&self.context.work.order, &mut self.copier);
        let side = if order.is_cut_over { "source" } else { "instance" };
        let found =
            definitions::describe(&definitions::compare(from, to, &order.options.filter)?, side);
        self.context.source.values.iter_mut().for_each(|it| it.definitions.clone_from(&found));
        self.context.progress.comparison.definitions = found;
        Ok(warning)
    }

    /// Settles once more. Returns whether no client has written since the last time.
    fn is_quiet(&mut self) -> Result<bool, Halt> {
        let replayed = self.replayer.replayed;
        (self.late_changes, self.replayer.compares_removals) = (Some(0), true);
        self.settle()?;
        self.replayer.compares_removals = false;
        let has_writes = self.late_changes.take() != Some(0) || self.replayer.replayed != replayed;
        Ok(!has_writes && !self.backlog.is_scanning())
    }

    fn mark_turn(&mut self) -> Result<(), String> {
        let (order, Copier { from, to, failed, .. }) = (&self.context.work.order, &mut self.copier);
        for master in from.masters.iter_mut().filter(|_| !order.is_cut_over) {
            self.backlog.acquaintance.accept_writes(master)?;
        }
        to.refresh()?;
        let ends = to.masters.iter().map(|master| {
            let is_kept = master.info.number("repl_backlog_active") == Some(1);
            Position::end_of(&master.info).ok().filter(|_| is_kept && failed.is_empty())
        });
        self.backlog.turn = ends.collect::<Option<_>>().map(|positions| Turn {
            was_cut_over: order.is_cut_over,
            masters: open::identity(order, from, to),
            positions,
        });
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
        self.copier.from.refresh()?;
        self.copier.to.refresh()?;
        let lasting = |info: &Info| {
            info.databases()
                .map(|it| it.keys.saturating_sub(it.expires))
                .fold(0, u64::saturating_add)
        };
        Ok(self.copies_all_keys() && self.copier.from.sum(lasting) != self.copier.to.sum(lasting))
    }

    fn copies_all_keys(&self) -> bool {
        let options = &self.order().options;
        let leaves_keys_out = options.skip_unknown_types || !self.copier.failed.is_empty();
        options.filter.is_all() && !leaves_keys_out && self.mirror.is_none()
    }

    /// Compares all keys. A key that differs is a finding only if no feed names the key, once the feeds have caught up.
    fn compare(&mut self, repairs: bool) -> Result<(), Halt> {
        self.settle()?;
        let filter = self.order().options.filter.clone();
        let mut scan = Scan::new(&mut self.copier.from, &mut self.copier.to, &filter)?;
        let mut found = KeyComparison::default();
        self.evicted_before = self.copier.to.evicted();
        while let Some(page) = scan.next(&mut self.copier.from, &mut self.copier.to, &filter)? {
            let waits = |key: &Key| {
                self.backlog.keys.contains(key) && !self.copier.failed.contains_key(key)
            };
            let waiting =
                page.keys.iter().filter(|key| !page.is_copy && waits(&(page.db, key.to_vec())));
            found.changing += waiting.count() as u64;
            let compared = self.examine_page(&page, Mode::Compare)?;
            found.changing += compared.changing;
            found.equal += compared.equal;
            if !compared.differing.is_empty() {
                self.catch_up()?;
            }
            for (key, difference) in compared.differing {
                // Reading and acknowledging in a group cause no keyspace event.
                let is_changing = self.backlog.keys.contains(&key)
                    || self.is_scanning()
                    || self.backlog.is_inexact && difference == Difference::Groups;
                match is_changing {
                    true => found.changing += 1,
                    false => found.differing.add(key.0, &key.1, difference.text()),
                }
                // Another client may have written this value without leaving a sign.
                if repairs && !is_changing && self.order().is_cut_over {
                    aside::begin(&self.context.work, self.backlog);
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
        self.end_of_writer()?;
        let (order, Copier { from, to, .. }) = (&self.context.work.order, &mut self.copier);
        from.refresh()?;
        to.refresh()?;
        if !order.is_cut_over
            && self.mirror.is_none()
            && self.backlog.closed_gates != Some(to.closed_gates()?)
        {
            return Err("the instance takes other types of values than before".to_owned());
        }
        self.replayer.observe(from, to);
        let old = if order.is_cut_over { &mut *to } else { &mut *from };
        let acquaintance = &mut self.backlog.acquaintance;
        for master in old.masters.iter_mut().filter(|_| !self.replayer.is_off) {
            if order.fence == Some(true) {
                master.read_fence()?;
            } else if order.is_cut_over
                && order.complete_keys.is_some()
                && let Follower::Foreign(why) = acquaintance.examine_follower(master, order)?
            {
                return Err(why);
            }
        }
        // A master that has followed another server meanwhile has closed its feed.
        self.feeds.iter().try_for_each(Feed::check)?;
        acquaintance.remember(from, to);
        // A master that Sentinel or a cluster has replaced may not know that yet.
        if self.layout.is_cluster || !self.server.spec.sentinels.is_empty() {
            let layout = self.server.layout()?;
            if layout.masters.iter().map(|it| &it.0).ne(self.layout.masters.iter().map(|it| &it.0))
            {
                return Err("the masters of the source have changed".to_owned());
            }
        }
        self.looked_at = Instant::now();
        Ok(())
    }

    fn report(&mut self) {
        if self.mirror.is_some() {
            self.note_source();
        }
        let Copier { from, to, failed, copied, .. } = &mut self.copier;
        let Context { progress, work, .. } = &mut *self.context;
        let (server, instance) =
            if work.order.is_cut_over { (&*to, &*from) } else { (&*from, &*to) };
        (progress.server_keys, progress.instance_keys) =
            (server.sum(Info::keys), instance.sum(Info::keys));
        progress.evicted = to.evicted().saturating_sub(self.evicted_before);
        progress.copied = self.copied_before + *copied + self.replayer.replayed;
        progress.waiting = self.backlog.keys.len() as u64;
        progress.failed = list(failed.iter().map(|(key, why)| (key, &**why)));
        progress.skipped = list(self.backlog.skipped.iter().map(|(key, kind)| (key, &**kind)));
        progress.problem = None;
        self.context.report(self.backlog);
    }
}

fn list<'a>(notes: impl Iterator<Item = (&'a Key, &'a str)>) -> KeyList {
    let mut list = KeyList::default();
    notes.for_each(|((db, key), note)| list.add(*db, key, note));
    list
}
