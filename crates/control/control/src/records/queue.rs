//! Audit entries on their way to Raft: in order, and nobody waits for them.
//!
//! ```text
//!   audit() -> quota.rs -> queue, bounded -> this server leads: Raft
//!                                            another one does:  POST /v1/raft/audit there, relay() -> its queue
//! ```
//!
//! An entry whose confirmation was lost is sent again, so it may come twice. One that cannot be written is counted, and the log itself tells so
//! as soon as it can.

use std::sync::PoisonError;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api::AuditEntry;
use base::clock;
use base::text::shortened;
use perimeter::throttle::ThrottledWarning;
use planner::state::{AdministrationChange, Command};
use reqwest::Response;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, sleep};

use super::quota::Quotas;
use crate::consensus::ProposeError;
use crate::controller::Controller;
use crate::peers::Peers;

/// Entries that wait. More of them come only if the disks of the config servers are slower than their callers.
const WAITING_COUNT_MAX: usize = 1024;
/// After this an entry is given up, so that those after it get their turn. An election takes about a second.
const PATIENCE: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(200);
/// The leader answers within this.
const ANSWER: Duration = Duration::from_secs(3);
/// Longest texts, bytes. Each config server has the newest entries in its memory.
const TEXT_BYTES_MAX: usize = 512;
const DETAILS_BYTES_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct Queue {
    entries: mpsc::Sender<AuditEntry>,
    waiting: Mutex<mpsc::Receiver<AuditEntry>>,
    /// Entries that were lost, and of which the log does not tell yet.
    lost: AtomicU64,
    quotas: std::sync::Mutex<Quotas>,
}

impl Queue {
    pub(super) fn new() -> Queue {
        let (entries, waiting) = mpsc::channel(WAITING_COUNT_MAX);
        let (waiting, quotas) = (Mutex::new(waiting), Default::default());
        Queue { entries, waiting, lost: AtomicU64::new(0), quotas }
    }

    /// Queues an entry, unless its caller is over the quota.
    pub(super) fn admit(&self, entry: AuditEntry) {
        let mut quotas = self.quotas.lock().unwrap_or_else(PoisonError::into_inner);
        for entry in quotas.admit(bounded(entry), clock::tick()) {
            self.add(entry);
        }
    }

    /// Queues an entry without checking the quota.
    pub(super) fn relay(&self, entry: AuditEntry) {
        self.add(bounded(entry));
    }

    fn add(&self, entry: AuditEntry) {
        if let Err(error) = self.entries.try_send(entry) {
            self.lose(1, &error.to_string());
        }
    }

    fn lose(&self, count: u64, why: &str) {
        static LOST: ThrottledWarning = ThrottledWarning::new("entries of the audit log are lost");
        self.lost.fetch_add(count, Ordering::Relaxed);
        LOST.note(why);
    }

    /// Brings entries to the leader, until it is dropped.
    pub(super) async fn run(&self, controller: &Controller, peers: &Peers) {
        let mut waiting = self.waiting.lock().await;
        while let Some(entry) = waiting.recv().await {
            if let Err(why) = deliver(controller, peers, &entry).await {
                self.lose(1, &why);
                continue;
            }
            let lost = self.lost.swap(0, Ordering::Relaxed);
            if lost > 0
                && let Err(why) = deliver(controller, peers, &loss(controller, lost)).await
            {
                self.lose(lost, &why);
            }
        }
    }
}

/// What the log says of entries that it does not have.
fn loss(controller: &Controller, count: u64) -> AuditEntry {
    let server = controller.consensus.servers().own_id;
    AuditEntry {
        who: format!("config server {server}"),
        what: "write to the audit log".to_owned(),
        result: format!("{count} entries before this one could not be written"),
        ..AuditEntry::default()
    }
}

/// Returns when the entry is committed, or in the queue of the server that leads.
async fn deliver(controller: &Controller, peers: &Peers, entry: &AuditEntry) -> Result<(), String> {
    let change = AdministrationChange::Audit(Box::new(entry.clone()));
    let command = Command::ChangeAdministration(change);
    let end = Instant::now() + PATIENCE;
    loop {
        let why = match controller.commit(&command).await {
            Ok(_) => return Ok(()),
            Err(ProposeError::NotLeader(Some(leader))) => {
                match hand_on(peers, &leader, entry).await {
                    Ok(()) => return Ok(()),
                    Err(error) => format!("config server {leader} does not take it: {error}"),
                }
            }
            Err(error) => error.to_string(),
        };
        // That may last as long as somebody needs to upgrade the last one.
        if Instant::now() >= end || controller.consensus.is_foreign_to_some(&command) {
            return Err(why);
        }
        sleep(RETRY).await;
    }
}

async fn hand_on(peers: &Peers, leader: &str, entry: &AuditEntry) -> Result<(), reqwest::Error> {
    let request = peers.request(api::routes::SERVER_AUDIT, leader);
    let answer = request.timeout(ANSWER).json(entry).send().await;
    answer.and_then(Response::error_for_status).map(drop)
}

fn bounded(entry: AuditEntry) -> AuditEntry {
    let text = |text: String| shortened(&text, TEXT_BYTES_MAX);
    AuditEntry {
        who: text(entry.who),
        from: text(entry.from),
        what: text(entry.what),
        instance: entry.instance.map(text),
        details: shortened(&entry.details, DETAILS_BYTES_MAX),
        result: text(entry.result),
        ..entry
    }
}
