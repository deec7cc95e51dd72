//! Erases deleted instances for good, with their archives and backups.

use std::collections::BTreeSet;

use api::{ApiError, Capability, Erased, Erasure, ErrorCode, TransferTask, is_shared};
use planner::backups::model::BackupChange;

use super::runner::Runner;
use super::workers::worker;
use crate::changes::commit::commit;
use crate::controller::Controller;

/// The recycle bin is emptied last: it knows the stores, should a second attempt be needed.
pub(crate) async fn erase(
    runner: &Runner,
    erasure: &Erasure,
    stores: BTreeSet<String>,
) -> Result<Erased, ApiError> {
    let (mut all, mut failures) = (Erased::default(), Vec::new());
    for store in &stores {
        for host in hosts_for(&runner.controller, store).await? {
            match erase_on(runner, &host, store, erasure).await {
                Ok(Erased { timelines, files, bytes, left, .. }) => {
                    all.timelines.extend(timelines);
                    all.left.extend(left);
                    (all.files, all.bytes) = (all.files + files, all.bytes + bytes);
                }
                Err(error) => failures.push(format!("host {host}: {}", error.message)),
            }
        }
    }
    let name = &erasure.name;
    if !failures.is_empty() {
        let (files, failures) = (all.files, failures.join("; "));
        let text = format!("{name} may not be erased everywhere ({files} files are): {failures}");
        return Err(ApiError::new(ErrorCode::Conflict, text)
            .hint("run the command again when that is mended; a host that is lost for good: `pollux host remove`"));
    }
    let numbers = runner.controller.with(|state, _, _| {
        let deleted =
            state.recycle_bin.iter().filter_map(|(number, gone)| Some((*number, gone.timeline()?)));
        deleted.filter(|(_, timeline)| erasure.deleted.contains(timeline)).collect::<Vec<_>>()
    })?;
    for (number, timeline) in numbers {
        commit(&runner.controller, BackupChange::Purge { number }).await?;
        all.timelines.insert(timeline);
    }
    if all.timelines.is_empty() {
        let text = format!("nothing of a deleted instance {name:?} was found that can be erased");
        return Err(ApiError::new(ErrorCode::NotFound, text).hint(match erasure.living {
            Some(_) => format!(
                "the instance that runs is not touched: `pollux instance delete {name} --yes` first"
            ),
            None => {
                "if it had a store that no instance uses now, name that with --store".to_owned()
            }
        }));
    }
    Ok(Erased { stores, ..all })
}

/// One host for a store that all reach, and otherwise every host.
async fn hosts_for(controller: &Controller, store: &str) -> Result<Vec<String>, ApiError> {
    match is_shared(store) {
        true => Ok(vec![worker(controller, store).await?]),
        false => controller.with(|state, _, _| state.hosts.keys().cloned().collect()),
    }
}

async fn erase_on(
    runner: &Runner,
    host: &str,
    store: &str,
    erasure: &Erasure,
) -> Result<Erased, ApiError> {
    let reported = runner.controller.with(|_, observed, _| observed.agent_capabilities(host))?;
    // An older agent could not read its orders with this task in them.
    let why = match reported {
        Some(reported) if reported.has(Capability::StoreTasks) => {
            let task = TransferTask::Erase { store: store.to_owned(), erasure: erasure.clone() };
            return runner.ask(host, task, (0, 99)).await;
        }
        Some(_) => "its agent runs an older version".to_owned(),
        None => "it is silent".to_owned(),
    };
    Err(ApiError::new(ErrorCode::Conflict, why))
}
