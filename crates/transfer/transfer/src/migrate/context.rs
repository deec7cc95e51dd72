//! The orders and the report of the process. Both outlive a session.

use std::cmp::Ordering;
use std::io::Write;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::{Duration, Instant};

use api::{MigrationMaster, MigrationProblem, MigrationProgress, MigrationWork};
use base::UnixMs;
use base::clock::unix_ms;
use remote::{Connection, Signals};
use wire::resp::response::Response;

use super::Halt;
use super::backlog::Backlog;
use super::indexes::Indexes;
use super::libraries::Libraries;
use super::side::Side;
use super::source::SourceNotes;
use crate::keys::link;

/// How long an order may take to reach a node, after it has reached this process.
const ORDER_MAX: Duration = Duration::from_secs(5);
/// A session that works for this long ends a row of failures.
const HEALTHY: Duration = Duration::from_secs(20);
const ORDER_POLL: Duration = Duration::from_millis(10);

pub(super) struct Context<'o> {
    pub(super) work: MigrationWork,
    pub(super) progress: MigrationProgress,
    /// Used by an import only.
    pub(super) source: SourceNotes,
    libraries: Libraries,
    indexes: Indexes,
    started_at: UnixMs,
    orders: Receiver<MigrationWork>,
    output: &'o mut dyn Write,
    /// The first and the last failure in a row of sessions that did not reach their goal.
    failures: Option<(Instant, Instant)>,
}

impl<'o> Context<'o> {
    pub(super) fn new(
        work: MigrationWork,
        orders: Receiver<MigrationWork>,
        output: &'o mut dyn Write,
    ) -> Context<'o> {
        let (progress, source, libraries, indexes, failures) = Default::default();
        Context {
            work,
            progress,
            source,
            libraries,
            indexes,
            started_at: unix_ms(),
            orders,
            output,
            failures,
        }
    }

    /// Copies libraries of functions and search indexes. Returns a warning if an index is left out.
    pub(super) fn copy_definitions(
        &mut self,
        from: &mut Side,
        to: &mut Side,
    ) -> Result<Option<String>, String> {
        let filter = &self.work.order.options.filter;
        self.libraries.copy(from, to, filter)?;
        self.indexes.copy(from, to, filter)
    }

    /// Every older change is copied, or was made before this process knew of the migration.
    pub(super) fn copied_until(&self, backlog: &Backlog) -> UnixMs {
        backlog.copied_until.unwrap_or(self.started_at)
    }

    /// Takes the newest order. Fails if that order has another number.
    pub(super) fn check_orders(&mut self) -> Result<(), Halt> {
        let Some(work) = self.orders.try_iter().last() else { return Ok(()) };
        let former = std::mem::replace(&mut self.work, work);
        if former.order.number == self.work.order.number { Ok(()) } else { Err(Halt::Reordered) }
    }

    pub(super) fn report(&mut self, backlog: &Backlog) {
        self.progress.lag_ms = unix_ms().0.saturating_sub(self.copied_until(backlog).0);
        self.progress.comparison.set_aside =
            backlog.last_aside.as_ref().map(|file| file.display().to_string());
        let json = match self.work.import {
            Some(_) => serde_json::to_string(&self.source.report(&self.work.order, &self.progress)),
            None => serde_json::to_string(&self.progress),
        };
        let json = json.expect("progress is plain data");
        // A failed write means that the agent has exited. Standard input is then closed too, which ends this process.
        let _ = writeln!(self.output, "{json}").and_then(|()| self.output.flush());
    }

    /// A goal that was reached no longer counts after its session.
    pub(super) fn note_halt(&mut self, halt: Halt) {
        self.source.note_halt();
        let had_reached = std::mem::take(&mut self.progress.done_order) != 0;
        self.failures.take_if(|(_, last)| {
            had_reached || self.progress.problem.is_none() && last.elapsed() > HEALTHY
        });
        let refused_order = matches!(halt, Halt::Refused(_)).then_some(self.work.order.number);
        if let Some(text) = halt.text() {
            let text = base::text::shortened(&text, 1024);
            let first = self.failures.map_or_else(Instant::now, |(first, _)| first);
            self.failures = Some((first, Instant::now()));
            if self.progress.problem.as_ref().is_none_or(|problem| problem.text != text) {
                tracing::warn!(
                    instance = self.work.instance,
                    why = text,
                    "the migration is interrupted"
                );
            }
            let lasted_ms = first.elapsed().as_millis() as u64;
            self.progress.problem = Some(MigrationProblem { text, lasted_ms, refused_order });
        }
    }

    /// Returns the connection, and the number of the master's newest order.
    pub(super) fn connect(
        &self,
        master: &MigrationMaster,
        signals: &Arc<Signals>,
    ) -> Result<(Connection, u64), String> {
        let MigrationWork { cluster, access, order, .. } = &self.work;
        match link::connect(&master.node, (*cluster, access), &[&order.ticket], signals)? {
            (connection, Response::Integer(number)) => Ok((connection, number.cast_unsigned())),
            _ => Err(format!("{} does not name its order", master.node.node)),
        }
    }

    /// As [`Context::connect`], with an option of `POLLUX CLIENT`. Returns the master's reply.
    pub(super) fn connect_with(
        &self,
        master: &MigrationMaster,
        option: &str,
        signals: &Arc<Signals>,
    ) -> Result<(Connection, Response), String> {
        let MigrationWork { cluster, access, order, .. } = &self.work;
        link::connect(&master.node, (*cluster, access), &[&order.ticket, option], signals)
    }

    /// Waits until the master has the order of this process. Fails if the master has a newer order.
    pub(super) fn confirm(
        &self,
        master: &MigrationMaster,
        signals: &Arc<Signals>,
    ) -> Result<(), Halt> {
        let begun = Instant::now();
        while begun.elapsed() < ORDER_MAX {
            match self.connect(master, signals)?.1.cmp(&self.work.order.number) {
                Ordering::Less => thread::sleep(ORDER_POLL),
                Ordering::Equal => return Ok(()),
                Ordering::Greater => break,
            }
        }
        Err(Halt::Failed(format!("{} has other orders for the migration", master.node.node)))
    }
}
