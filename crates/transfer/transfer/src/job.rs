//! One job, done by a process of its own: the memory that it takes goes back with it, and it may be killed at any moment.
//!
//! ```text
//!   JobOrder, a line --> standard input     its end: nobody wants the result any more
//!                        standard output --> JobState, a line each
//! ```

use std::io::{self, BufRead, Write};
use std::path::Path;
use std::thread;

use api::{Exported, JobOrder, JobResult, JobState, JobWork, TransferTask, is_shared};
use base::{ShardId, UnixMs, clock};
use binlog::Owner;
use serde::Serialize;
use serde_json::Value;

use crate::check::{check, note_damage};
use crate::erase::erase;
use crate::error::TransferError;
use crate::export::export;
use crate::instances::{self, worse};
use crate::keys::{Running, bring_back};
use crate::listing::Listing;
use crate::manifest::{CheckNote, Manifest};
use crate::measure::measure;
use crate::names::{FileName, InstanceFolder};
use crate::plan::plan;
use crate::progress::Progress;
use crate::rebuild::rebuild;
use crate::store::Store;

/// Does the job that the first line of `input` orders, and tells of it. `abandoned` is called when the input ends before.
pub fn run_job(
    mut input: impl BufRead + Send + 'static,
    mut output: impl Write,
    abandoned: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    let order: JobOrder = serde_json::from_str(&line)?;
    if crate::priority::can_wait(&order.work) {
        crate::priority::lower();
    }
    thread::Builder::new().name("orphaned".to_owned()).spawn(move || {
        // Whatever else is said means nothing.
        let _ = io::copy(&mut input, &mut io::sink());
        abandoned();
    })?;
    let mut tell = |percent: u8, doing: &str, result: Option<JobResult>| -> io::Result<()> {
        let state = JobState { id: order.id, percent, doing: doing.to_owned(), result };
        let mut line = serde_json::to_vec(&state)?;
        line.push(b'\n');
        output.write_all(&line)?;
        output.flush()
    };
    let done = {
        // Who does not listen has ended the input, too.
        let mut progress = Progress::new(|percent, doing| _ = tell(percent, doing, None));
        perform(&order, &mut progress)
    };
    let result = match done {
        Ok(answer) => JobResult::Done(answer),
        Err(error) => JobResult::Failed(error.to_string()),
    };
    tell(100, "", Some(result))
}

fn perform(order: &JobOrder, progress: &mut Progress<'_>) -> Result<Value, TransferError> {
    let JobOrder { cluster, own_store, .. } = order;
    match &order.work {
        JobWork::Task(task) => do_task(order, task, progress).inspect_err(|error| {
            if let TransferTask::Plan { store, .. }
            | TransferTask::Measure { store, .. }
            | TransferTask::Export { store, .. }
            | TransferTask::Keys { store, .. } = task
                && let Ok(store) = Store::open(store, own_store)
            {
                note_damage(&store, error);
            }
        }),
        JobWork::Seed { seed, dir, shard, node, incarnation } => {
            let (cluster, shard, node, incarnation) = (*cluster, *shard, *node, *incarnation);
            let owner = Owner { cluster, shard, node, incarnation };
            let store = Store::open(&seed.store, own_store)?;
            match rebuild(&store, seed, dir, owner, progress) {
                Err(error) if error.is_damage() => Ok(answer(Some(error.to_string()))),
                rebuilt => rebuilt.map(answer),
            }
        }
        JobWork::Check { store, timeline, shard, id } => {
            let store = Store::open(store, own_store)?;
            let instance = InstanceFolder { cluster: *cluster, timeline: *timeline };
            let listing = Listing::read(&store, instance.shard(*shard))?;
            check_part(&store, &listing, id, progress).map(|note| answer(note.check))
        }
    }
}

fn do_task(
    order: &JobOrder,
    task: &TransferTask,
    progress: &mut Progress<'_>,
) -> Result<Value, TransferError> {
    let open = |name: &str| Store::open(name, &order.own_store);
    match task {
        TransferTask::Plan { store, source, target } => {
            progress.begin("looking for the moment");
            // A host with a store for itself may have some of the shards only.
            let is_partial = !is_shared(store);
            plan(&open(store)?, order.cluster, source, target, is_partial).map(answer)
        }
        TransferTask::List { store } => {
            progress.begin("listing the backups");
            instances::backups(&open(store)?).map(answer)
        }
        TransferTask::FindShard { store, shard } => {
            progress.begin("looking for the end of the archive");
            crate::plan::newest_of_shard(&open(store)?, order.cluster, *shard).map(answer)
        }
        TransferTask::Probe { store } => {
            progress.begin("testing the store");
            Ok(answer(crate::store::probe(store, &order.own_store, order.cluster)?))
        }
        TransferTask::ProbeShared { store, token, step } => {
            progress.begin("testing the store");
            let file = (order.cluster, *token);
            Ok(answer(crate::store::probe_shared(store, &order.own_store, file, *step)?))
        }
        TransferTask::Measure { store, plan, shift_ms } => {
            let expired_at = UnixMs(clock::unix_ms().0.saturating_sub(*shift_ms));
            measure(&open(store)?, (plan, order.cluster), expired_at, progress).map(answer)
        }
        TransferTask::Verify { store, id } => {
            let store = open(store)?;
            let mut worst = None;
            for (number, folder) in instances::parts(&store, id)?.into_iter().enumerate() {
                let part = Listing::read(&store, folder)?;
                let found = Some(check_part(&store, &part, id, progress)?.check);
                worst = if number == 0 { found } else { worse(worst, found) };
            }
            Ok(answer(worst))
        }
        TransferTask::Export { store, id, shard, file } => {
            export_backup(&open(store)?, id, *shard, Path::new(file), progress).map(answer)
        }
        TransferTask::Erase { store, erasure } => {
            progress.begin("removing the archive");
            erase(&open(store)?, order.cluster, erasure).map(answer)
        }
        TransferTask::Delete { store, id } => {
            let store = open(store)?;
            for folder in instances::parts(&store, id)? {
                // What only it has named goes when the archive is tidied.
                for name in [FileName::Check(id.clone()), FileName::Backup(id.clone())] {
                    store.remove(&folder.file(&name))?;
                }
            }
            Ok(answer(()))
        }
        TransferTask::SendLog(task) => crate::send_log::send(order, task).map(answer),
        TransferTask::Survey { server, only_use: true, .. } => {
            crate::migrate::survey_use(server).map(answer).map_err(TransferError::Refused)
        }
        TransferTask::Survey { server, options, nodes, .. } => {
            let running = Running { cluster: order.cluster, masters: nodes, access: &order.access };
            crate::migrate::survey(server, options, running)
                .map(answer)
                .map_err(TransferError::Refused)
        }
        TransferTask::Keys { store, plan, keys, nodes } => {
            let running = Running { cluster: order.cluster, masters: nodes, access: &order.access };
            bring_back(&open(store)?, plan, keys, running, clock::unix_ms(), progress).map(answer)
        }
    }
}

fn answer(answer: impl Serialize) -> Value {
    serde_json::to_value(answer).expect("an answer is JSON")
}

/// What a shard has of a backup.
fn part<'l>(listing: &'l Listing, id: &str) -> Result<&'l Manifest, TransferError> {
    let missing = || TransferError::Refused(format!("{} has no backup '{id}'", listing.folder));
    listing.catalog.backups.get(id).ok_or_else(missing)
}

fn check_part(
    store: &Store,
    listing: &Listing,
    id: &str,
    progress: &mut Progress<'_>,
) -> Result<CheckNote, TransferError> {
    check(store, listing, part(listing, id)?, clock::unix_ms(), progress)
}

fn export_backup(
    store: &Store,
    id: &str,
    shard: Option<ShardId>,
    file: &Path,
    progress: &mut Progress<'_>,
) -> Result<Exported, TransferError> {
    let mut parts = instances::parts(store, id)?;
    parts.retain(|folder| shard.is_none_or(|shard| shard == folder.shard));
    if parts.is_empty() {
        return Err(TransferError::Refused("that shard has no part of this backup".to_owned()));
    }
    let listings = parts.into_iter().map(|folder| Listing::read(store, folder));
    let listings: Vec<Listing> = listings.collect::<Result<_, _>>()?;
    let shards = listings.iter().map(|listing| part(listing, id).map(|backup| (listing, backup)));
    export(store, &shards.collect::<Result<Vec<_>, _>>()?, shard.is_none(), file, progress)
}
