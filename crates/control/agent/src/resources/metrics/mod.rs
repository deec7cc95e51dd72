//! The figures of this host for charts and alarms, once a second, to every config server. A fleet orders longer pauses.
//!
//! ```text
//!   round --> couriers: POLLUX METRICS --> Board --.
//!                                    /proc, /sys --+--> MetricsReport --> a task for each config server
//! ```
//!
//! Invariants
//! - No config server is waited for. One that is slow misses reports, and never has to take two at once.
//! - The conversation about orders has its own requests: figures do not delay it.

mod machine;
mod process;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api::{MetricsReport, MetricsSample, ProcessId};
use base::clock::{awake, unix_ms};
use machine::Machine;
use process::Watch;
use protocol::Verb;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::basics::task::{OwnTask, every};
use crate::links::conversation::within_patience;
use crate::links::link::{Link, LinkError};
use crate::nodes::supervisor::Host;
use crate::resources::running::Running;

/// Between two reports.
const EVERY: Duration = Duration::from_secs(1);
/// How long a report waits for the answers of processes: couriers look about every 100 ms.
const ANSWERS: Duration = Duration::from_millis(250);

/// Figures by name.
type Values = BTreeMap<String, u64>;

/// Where couriers leave what their processes tell.
#[derive(Debug, Default)]
pub(crate) struct Board {
    /// Grows when figures are wanted again.
    round: watch::Sender<u64>,
    /// The newest answer of each process, by its name. One that is busy for long has done nothing else since.
    told: Mutex<BTreeMap<String, (ProcessId, Values)>>,
    /// See [`api::HostOrders::metrics_seconds`].
    seconds: AtomicU64,
}

impl Board {
    pub(crate) fn report_every(&self, seconds: u64) {
        self.seconds.store(seconds, Ordering::Relaxed);
    }

    fn told(&self) -> MutexGuard<'_, BTreeMap<String, (ProcessId, Values)>> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A courier's part: it asks its process whenever figures are wanted.
#[derive(Debug)]
pub(crate) struct Asker {
    board: Arc<Board>,
    /// Name of the process.
    name: String,
    process: ProcessId,
    /// The newest round in which it was asked.
    asked: u64,
    /// It is of a version that knows the question.
    answers: bool,
}

impl Asker {
    pub(crate) fn new(board: &Arc<Board>, name: String, process: ProcessId) -> Asker {
        Asker { board: Arc::clone(board), name, process, asked: 0, answers: true }
    }

    /// Completes when [`tend`](Self::tend) has a question to ask.
    pub(crate) async fn due(&self) {
        // The sender lives as long as `self`.
        drop(
            self.board
                .round
                .subscribe()
                .wait_for(|round| self.answers && *round != self.asked)
                .await,
        );
    }

    /// Asks if it is time to.
    pub(crate) async fn tend(&mut self, link: &mut Link) -> Result<(), LinkError> {
        let round = *self.board.round.borrow();
        if round == self.asked || !self.answers {
            return Ok(());
        }
        self.asked = round;
        match within_patience(link.ask::<Values>(Verb::Metrics)).await {
            Ok(values) => {
                self.board.told().insert(self.name.clone(), (self.process, values));
            }
            // The answer was read to its end, so the link can be used on.
            Err(error @ (LinkError::Refused(_) | LinkError::State(_))) => {
                tracing::debug!(name = self.name, %error, "the process tells no figures");
                self.answers = false;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Reports until it is aborted. `start`: number of this start of the agent. While `running` is `None` nothing is told.
pub(crate) async fn keep(host: Arc<Host>, start: u64, running: watch::Receiver<Option<Running>>) {
    let mut reporter = Reporter {
        machine: Machine::new(&host.host_dir),
        host,
        start,
        watched: BTreeMap::new(),
        newest: watch::Sender::new(None),
        senders: BTreeMap::new(),
    };
    let mut tick = every(EVERY);
    for second in 0..=u64::MAX {
        tick.tick().await;
        if !second.is_multiple_of(reporter.host.board.seconds.load(Ordering::Relaxed).max(1)) {
            continue;
        }
        reporter.host.board.round.send_modify(|round| *round += 1);
        sleep(ANSWERS).await;
        let running = running.borrow().clone();
        if let Some(running) = running {
            let report = reporter.measure(&running);
            reporter.send(report);
        }
    }
}

struct Reporter {
    host: Arc<Host>,
    start: u64,
    machine: Machine,
    watched: BTreeMap<String, Watch>,
    newest: watch::Sender<Option<Arc<MetricsReport>>>,
    /// By the address of the config server.
    senders: BTreeMap<String, OwnTask>,
}

impl Reporter {
    fn measure(&mut self, running: &Running) -> MetricsReport {
        self.watched.retain(|name, _| running.processes.contains_key(name));
        let mut told = self.host.board.told();
        told.retain(|name, (process, _)| running.processes.get(name) == Some(&*process));
        let mut samples = Vec::with_capacity(running.processes.len() + 1);
        for (name, process) in &running.processes {
            let mut values = told.get(name).map(|(_, values)| values.clone()).unwrap_or_default();
            let watch = self.watched.entry(name.clone()).or_default();
            // It may have ended meanwhile.
            if let Some(seen) = watch.look(*process, awake()) {
                values.extend(seen.into_iter().map(|(name, value)| (name.to_owned(), value)));
                let (subject, process) = (name.clone(), number(*process));
                samples.push(MetricsSample { subject, process, values });
            }
        }
        drop(told);
        let values = self.machine.look().into_iter().map(|(name, value)| (name.to_owned(), value));
        samples.push(MetricsSample {
            subject: format!("host/{}", self.host.name),
            process: self.start,
            values: values.collect(),
        });
        let (cluster, host) = (self.host.cluster, self.host.name.clone());
        MetricsReport { cluster, host, at_ms: unix_ms(), samples }
    }

    /// Leaves the report to a task for each config server that is known now.
    fn send(&mut self, report: MetricsReport) {
        let servers = self.host.client.servers();
        self.senders.retain(|address, _| servers.contains(address));
        for address in servers {
            self.senders.entry(address).or_insert_with_key(|address| {
                let (host, reports) = (Arc::clone(&self.host), self.newest.subscribe());
                OwnTask::spawn(tell_server(host, address.clone(), reports))
            });
        }
        self.newest.send_replace(Some(Arc::new(report)));
    }
}

/// Tells one config server the newest report, again and again. What is replaced while it answers is never sent.
async fn tell_server(
    host: Arc<Host>,
    address: String,
    mut reports: watch::Receiver<Option<Arc<MetricsReport>>>,
) {
    while reports.changed().await.is_ok() {
        let report = reports.borrow_and_update().clone();
        if let Some(report) = report
            && let Err(error) = host.client.tell_metrics(&address, &report).await
        {
            tracing::debug!(address, %error, "a config server misses figures");
        }
    }
}

/// Tells a process from the one before it that had the same name.
fn number(process: ProcessId) -> u64 {
    // No pid has more than 22 bits.
    (process.started << 22) | u64::from(process.pid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_process_has_a_number() {
        let numbers = [(1, 1), (2, 1), (1, 2), (4_194_303, 1)];
        let mut numbers = numbers.map(|(pid, started)| number(ProcessId { pid, started }));
        numbers.sort_unstable();
        assert!(numbers.windows(2).all(|pair| pair[0] < pair[1]), "{numbers:?}");
    }
}
