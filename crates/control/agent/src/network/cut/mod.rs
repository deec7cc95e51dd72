//! Cuts of the network in drills: nftables drops the packets of Pollux between this host and the outside.
//!
//! ```text
//!   order --> write cut.json --> add the table --> the kernel's timer expires --> write the result --> delete the table
//! ```
//!
//! Invariants
//! - The kernel ends the cut, also if the agent has died. After that the table drops nothing.
//! - `cut.json` is written before the table is added. So the next agent finishes the same steps, and no drill cuts twice.
//! - The result is a success only if the table was still there when its timer had expired.
//! - An agent that never had such an order never runs `nft`.

mod nft;
mod rules;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use api::{CutObstacle, CutReport, CutResult, DrillOrder, NetworkCut, Victim};
use base::ClusterId;
use nft::Table;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::basics::drill::MS_MAX;
use crate::basics::task::{OwnTask, tell};

const FILE: &str = "cut.json";
/// The pause between two looks at the table during a cut.
const POLL: Duration = Duration::from_millis(500);
/// The pause between two checks of the tool and the right.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The newest cut, as it is stored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct Record {
    drill: u64,
    /// The kernel may still have the table.
    has_table: bool,
    /// `None`: the cut is not over.
    result: Option<CutResult>,
}

/// The handle of the task that carries out cuts.
#[derive(Debug)]
pub(crate) struct Cuts {
    orders: watch::Sender<Option<(u64, NetworkCut)>>,
    report: watch::Receiver<CutReport>,
    _task: OwnTask,
}

impl Cuts {
    /// Starts the task, which first finishes the cut of an earlier agent. `listen` is the address of the host.
    pub(crate) fn begin(dir: &Path, cluster: ClusterId, listen: IpAddr) -> Cuts {
        let (orders, ordered) = watch::channel(None);
        let (cutter, report) = Cutter::open(dir, cluster, listen);
        Cuts { orders, report, _task: OwnTask::spawn(cutter.run(ordered)) }
    }

    /// Takes the drill that came with the orders.
    pub(crate) fn order(&self, order: Option<&DrillOrder>) {
        if let Some(DrillOrder { drill, victim: Victim::Network(cut) }) = order {
            tell(&self.orders, Some((*drill, cut.clone())));
        }
    }

    pub(crate) fn report(&self) -> CutReport {
        self.report.borrow().clone()
    }
}

/// The state of the task.
struct Cutter {
    file: PathBuf,
    listen: IpAddr,
    table: Table,
    record: Record,
    report: watch::Sender<CutReport>,
}

impl Cutter {
    /// An unreadable file counts as none. A table that stays because of that drops nothing, and the next cut replaces it.
    fn open(
        dir: &Path,
        cluster: ClusterId,
        listen: IpAddr,
    ) -> (Cutter, watch::Receiver<CutReport>) {
        let file = dir.join(FILE);
        let record = fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let (report, reported) = watch::channel(CutReport::default());
        let (table, record) = (Table::of(cluster), record.unwrap_or_default());
        let cutter = Cutter { file, listen, table, record, report };
        cutter.publish();
        (cutter, reported)
    }

    async fn run(mut self, mut orders: watch::Receiver<Option<(u64, NetworkCut)>>) {
        self.finish().await;
        loop {
            let order = orders.borrow_and_update().clone();
            if let Some((drill, cut)) = order.filter(|(drill, _)| *drill > self.record.drill) {
                if let Err(why) = self.start(drill, &cut).await {
                    tracing::error!(drill, why, "a drill could not cut the network");
                    self.record.result = Some(CutResult::Failed(why));
                }
                self.finish().await;
            }
            self.publish();
            if let Ok(Err(_closed)) = timeout(CHECK_EVERY, orders.changed()).await {
                return;
            }
        }
    }

    fn obstacle(&self) -> Option<CutObstacle> {
        // Such hosts share one machine, whose packet filter a drill must leave alone.
        self.listen.is_loopback().then_some(CutObstacle::Loopback).or_else(nft::obstacle)
    }

    fn publish(&self) {
        let ended = self.record.result.clone().map(|result| (self.record.drill, result));
        tell(&self.report, CutReport { obstacle: self.obstacle(), ended });
    }

    async fn start(&mut self, drill: u64, cut: &NetworkCut) -> Result<(), String> {
        let obstacle = self.obstacle();
        let has_table = self.record.has_table || obstacle.is_none();
        self.record = Record { drill, has_table, result: None };
        if let Some(obstacle) = obstacle {
            return Err(obstacle.to_string());
        }
        self.save().map_err(|error| format!("cannot write {}: {error}", self.file.display()))?;
        self.table.add(cut).await?;
        tracing::warn!(drill, ms = cut.ms, "a drill has cut this host off from the network");
        Ok(())
    }

    /// Waits for the end of the cut, stores the result, and deletes the table.
    async fn finish(&mut self) {
        if !self.record.has_table {
            return;
        }
        if self.record.result.is_none() {
            let longest = Duration::from_millis(MS_MAX) + CHECK_EVERY * 10;
            let result = timeout(longest, self.wait_for_timer()).await;
            let result = result.unwrap_or(CutResult::Failed("the timer did not expire".to_owned()));
            tracing::warn!(drill = self.record.drill, ?result, "the cut of the network is over");
            self.record.result = Some(result);
            self.save_or_log();
        }
        match self.table.delete().await {
            Ok(()) => self.record.has_table = false,
            Err(why) => tracing::warn!(why, "the table of a drill stays until the next start"),
        }
        self.save_or_log();
    }

    async fn wait_for_timer(&self) -> CutResult {
        loop {
            match self.table.list().await {
                Ok(listed) if listed.is_cutting => sleep(POLL).await,
                Ok(listed) => return CutResult::DroppedPackets(listed.dropped_packets),
                Err(why) => return CutResult::Failed(format!("its table was gone early ({why})")),
            }
        }
    }

    fn save(&self) -> io::Result<()> {
        base::file::replace(&self.file, &serde_json::to_vec(&self.record)?)
    }

    fn save_or_log(&self) {
        if let Err(error) = self.save() {
            tracing::error!(%error, path = %self.file.display(), "the result of a cut is not saved");
        }
    }
}

#[cfg(test)]
mod tests;
