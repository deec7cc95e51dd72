//! The steps in which an import differs from other migrations.
//!
//! One order stands for the whole cutover: compare, stop the writers, drain. The comparison repairs nothing, and is left out
//! if the user may not read the source.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use api::{COMPARING_MS_MAX, Ending, KeyFilter, MigrationGoal, ValueCheck};
use base::SlotSet;
use remote::Info;
use wire::resp::response::Response;

use super::Session;
use crate::migrate::backlog::Position;
use crate::migrate::context::Context;
use crate::migrate::copier::Mode;
use crate::migrate::mirror::{Mirror, UNLOADABLE};
use crate::migrate::scan::Scan;
use crate::migrate::server::{Server, at};
use crate::migrate::side::Master;
use crate::migrate::source::Link;
use crate::migrate::{Halt, fence, read};

/// A read of this key shows whether the user has the right for the command.
pub(super) const PROBE_KEY: &str = "pollux-migration-check";
/// A try to reach the master of the source may hold the copy up for seconds.
const LIFT_EVERY: Duration = Duration::from_secs(20);

/// Lifts the fence of a cutover that was given up. A replica can be followed although its master is out of reach, so a failure
/// is only reported.
pub(super) fn lift_fence(context: &mut Context<'_>, server: &mut Server) {
    let order = &context.work.order;
    if order.goal == MigrationGoal::Follow && context.progress.fenced_order != order.number {
        let failure = set_fence(context, server, Some(false)).err();
        context.source.lift_failure = failure.and_then(Halt::text).map(|why| (Instant::now(), why));
    }
}

/// Returns the address of the server that takes the writes.
fn set_fence(
    context: &mut Context<'_>,
    server: &mut Server,
    wanted: Option<bool>,
) -> Result<String, Halt> {
    let mut layout = server.layout().map_err(|why| format!("its master cannot be asked: {why}"))?;
    layout.masters.retain(|(_, slots)| !slots.is_empty());
    let (source, writer) = (&server.spec.addresses[0], layout.masters[0].0.clone());
    let is_replica = writer != *source;
    context.source.master = is_replica.then(|| writer.clone());
    // The source may have been the master when the fence was raised. An import leaves other replicas alone.
    layout.replicas = Vec::from_iter((is_replica && wanted == Some(false)).then(|| source.clone()));
    let order = &context.work.order;
    let confirm = || context.confirm(&order.masters[0], &server.signals);
    fence::apply(server, &layout, wanted, &[], &confirm)?;
    context.progress.fenced_order = order.number;
    Ok(writer)
}

fn of_import(mirror: &mut Option<Mirror>) -> &mut Mirror {
    mirror.as_mut().expect("an import has a mirror")
}

impl Session<'_, '_> {
    /// Works towards the goal of the order.
    pub(super) fn import(&mut self, ending: Ending) -> Result<(), Halt> {
        lift_fence(self.context, &mut self.server);
        self.load_source()?;
        self.settle()?;
        self.copy_definitions()?;
        if ending != Ending::No {
            self.compare_source()?;
            self.settle()?;
            if let Err(halt) = self.stop_writers(ending) {
                let Halt::Refused(why) = halt else { return Err(halt) };
                let Err(halt) = self.wait_for_order(why);
                return Err(halt);
            }
            self.is_proven = true;
            self.drain()?;
        }
        self.measure_source()
    }

    /// The session ends with any error, because a snapshot cannot be continued.
    fn load_source(&mut self) -> Result<(), String> {
        let Some(mut snapshots) = self.snapshots.take() else { return Ok(()) };
        let interrupted = |halt: Halt| halt.text().unwrap_or("a new order has come".to_owned());
        self.report();
        // The source may be lost before its snapshot is here.
        while self.copier.to.sum(Info::keys) > 0 && !self.feeds[0].has_snapshot()? {
            self.look().map_err(interrupted)?;
        }
        of_import(&mut self.mirror).begin_snapshot()?;
        let failed = |why| format!("{UNLOADABLE}: {why}");
        while snapshots
            .read(&mut self.feeds, failed, |_, it| of_import(&mut self.mirror).load(it))?
        {
            self.context.progress.scan_percent = Some(snapshots.percent());
            self.look().map_err(interrupted)?;
        }
        of_import(&mut self.mirror).begin_stream(&mut self.feeds[0].position)?;
        self.context.source.link = Link::Stream;
        Ok(())
    }

    /// Keys that only the instance has are found by [`Session::measure_source`].
    fn compare_source(&mut self) -> Result<(), Halt> {
        let (begun, all) = (Instant::now(), KeyFilter::default());
        let incomplete = self.refused_read()?;
        let mut check =
            ValueCheck { is_scanning: incomplete.is_none(), incomplete, ..ValueCheck::default() };
        let mut scan = Scan::new(&mut self.copier.from, &mut self.copier.to, &all)?.of_originals();
        while check.is_scanning
            && let Some(page) = scan.next(&mut self.copier.from, &mut self.copier.to, &all)?
        {
            let found = self.examine_page(&page, Mode::Compare)?;
            check.compared += found.equal + found.differing.len() as u64;
            for ((db, key), _) in found.differing {
                let key = key.escape_ascii().to_string();
                check.differing += 1;
                check.first_differing.get_or_insert(format!("\"{key:.100}\" in database {db}"));
            }
            let changing = (found.changing > 0).then(|| "some keys change all the time".to_owned());
            check.incomplete = found.unreadable.or(check.incomplete).or(changing);
            if begun.elapsed() >= Duration::from_millis(COMPARING_MS_MAX) {
                let why = format!("the time of {} s is over", COMPARING_MS_MAX / 1000);
                (check.is_scanning, check.incomplete) = (false, Some(why));
            }
            self.context.source.values = Some(check.clone());
            self.step()?;
        }
        self.context.source.values = Some(ValueCheck { is_scanning: false, ..check });
        Ok(())
    }

    fn refused_read(&mut self) -> Result<Option<String>, String> {
        let source = &mut self.copier.from.masters[0];
        // The probe below sends SELECT 0, so the connection must be in database 0.
        source.select(0)?;
        let selects = source.info.databases().any(|it| it.db != 0);
        let reads = [["SCAN", "0"], ["DUMP", PROBE_KEY], ["PTTL", PROBE_KEY]];
        for words in reads.into_iter().chain(selects.then_some(["SELECT", "0"])) {
            if let Response::Error(why) = source.connection.call(&words)? {
                let why = read::shortened(&why);
                return Ok(Some(format!("the source refuses {}: {why}", words[0])));
            }
        }
        Ok(None)
    }

    /// Afterwards, the end of the stream is that of the server that takes the writes.
    fn stop_writers(&mut self, ending: Ending) -> Result<(), Halt> {
        let source = &self.copier.from.masters[0].info;
        if source.master().is_some() && source.field("master_replid").is_none() {
            return Err(Halt::Refused("it is a replica, and older than Redis 4".to_owned()));
        }
        let fence = (ending == Ending::Fence).then_some(true);
        let address = set_fence(self.context, &mut self.server, fence)
            .map_err(|halt| halt.text().map_or(Halt::Reordered, Halt::Refused))?;
        let mut writer =
            Master::new(address.clone(), SlotSet::all(), self.server.connect(&address)?);
        writer.info = writer.connection.info()?;
        self.writer = Some(writer);
        Ok(())
    }

    /// Whether a fence stops all writers of the source. Otherwise the drain watches for their writes.
    pub(super) fn is_writer_fenced(&mut self) -> bool {
        self.context.work.import == Some(Ending::Fence)
            && self.writer.as_mut().is_some_and(|writer| fence::check_scripts(writer).is_ok())
    }

    /// Goes on following until the config servers give the cutover up. A new session would compare all keys again.
    fn wait_for_order(&mut self, why: String) -> Result<Infallible, Halt> {
        self.context.progress.warning = Some(why);
        self.report();
        self.follow()
    }

    /// The end of the writer's stream. Fails if the writer has lost its role, its history or its fence.
    /// `None`: the writers are not stopped.
    pub(super) fn end_of_writer(&mut self) -> Result<Option<u64>, String> {
        let Some(writer) = &mut self.writer else { return Ok(None) };
        if self.context.work.import == Some(Ending::Fence) {
            writer.read_fence()?;
        }
        let info = writer.connection.info().map_err(at(&writer.address))?;
        let end = Position::end_of(&info)?;
        if info.master().is_some() || end.history != self.feeds[0].position.history {
            return Err(format!("{} no longer takes the writes of the source", writer.address));
        }
        Ok(Some(end.offset))
    }

    /// Counts the keys of both sides at the same offset.
    pub(super) fn measure_source(&mut self) -> Result<(), Halt> {
        self.copier.from.refresh()?;
        let info = &self.copier.from.masters[0].info;
        let (end, there) = (Position::end_of(info)?.offset, info.keys());
        self.replay_until(&[end])?;
        self.copier.to.refresh()?;
        let differing = self.copier.to.sum(Info::keys).wrapping_sub(there).cast_signed();
        self.context.source.differing_keys = Some(differing);
        let failure = &self.context.source.lift_failure;
        if failure.as_ref().is_some_and(|(at, _)| at.elapsed() >= LIFT_EVERY) {
            lift_fence(self.context, &mut self.server);
        }
        Ok(())
    }

    /// Called when the source has just sent its INFO.
    pub(super) fn note_source(&mut self) {
        let (info, notes) = (&self.copier.from.masters[0].info, &mut self.context.source);
        let end = Position::end_of(info).ok();
        notes.lag_bytes = end.map(|it| it.offset.saturating_sub(self.feeds[0].position.offset));
        (notes.heard_at, notes.source_keys) = (Some(Instant::now()), Some(info.keys()));
    }
}
