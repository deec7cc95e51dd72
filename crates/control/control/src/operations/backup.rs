//! A backup that a user has asked for.

use std::time::{Duration, Instant};

use api::progress::Progress;
use api::{ApiError, ErrorCode};
use planner::backups;
use planner::backups::model::BackupChange;
use planner::exclusions::Feature;
use planner::observed::Observed;
use planner::operations::model::Phase;
use planner::state::{Command, Instance, State};

use super::runner::{Runner, conflict};

/// How long a finished backup can be missing from the reports while a worker restarts.
const REPORT_MAX: Duration = Duration::from_secs(15);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// What holds backups up, to be appended to the progress. The hosts go on trying, so the operation waits.
fn reason(state: &State, observed: &Observed, instance: &Instance) -> String {
    let why = backups::why_unarchived(state, &instance.name);
    let why = why.or_else(|| backups::trouble(observed, instance));
    why.map_or(String::new(), |why| format!("; {why}"))
}

/// Orders the backup as soon as no other backup of the instance is being made.
pub(super) async fn order(runner: &Runner) -> Result<(), ApiError> {
    let name = runner.name();
    let id = runner.until(|state, observed, _| {
        let instance = runner.instance(state)?;
        state.check_may_begin(instance, Feature::Backup).map_err(|it| conflict(it.to_string()))?;
        let why = reason(state, observed, instance);
        Ok(match state.backups_of(name).ordered {
            Some(other) => Progress::Waiting(
                0,
                format!("waits for backup {}, which is being made{why}", other.id),
            ),
            None => Progress::Done(backups::id_now(state, name, observed.backups.time)),
        })
    });
    let id = id.await?;
    let order = BackupChange::Order { instance: name.to_owned(), id: id.clone(), due: None };
    match runner.advance(Phase::MakeBackup { id }, vec![order.into()]).await {
        // A scheduled backup came first. This phase runs again.
        Err(error) if error.code == ErrorCode::Conflict => {
            runner.pause(RETRY_AFTER, Phase::QueueBackup.name()).await
        }
        ordered => ordered,
    }
}

pub(super) async fn make(runner: &Runner, id: &str) -> Result<(), ApiError> {
    let name = runner.name();
    let mut ended_at: Option<Instant> = None;
    let backup = runner.until(|state, observed, _| {
        let gone = || conflict(format!("instance {name} was deleted before backup {id} was made"));
        let instance = runner.instance(state).map_err(|_| gone())?;
        let found = backups::find_listed(observed, instance).into_iter();
        let found = found.map(|found| found.backup).find(|backup| backup.id == id);
        let is_ordered = state.backups_of(name).ordered.is_some_and(|ordered| ordered.id == id);
        Ok(match found {
            // Wait until the order has ended: until then, a host would recreate the backup if a user deleted it.
            Some(backup) if backup.is_complete && !is_ordered => Progress::Done(backup),
            _ if !is_ordered
                && ended_at.get_or_insert_with(Instant::now).elapsed() > REPORT_MAX =>
            {
                let error = conflict(format!("backup {id} was given up"));
                return Err(error.hint("`pollux events` says why"));
            }
            Some(backup) => {
                let why = reason(state, observed, instance);
                Progress::Waiting(
                    70,
                    format!("{id}: shards in the store: {}{why}", backup.shards.len()),
                )
            }
            None => {
                let why = reason(state, observed, instance);
                Progress::Waiting(30, format!("{id}: its data goes to the store{why}"))
            }
        })
    });
    runner.done(backup.await?).await
}

pub(super) fn take_back(name: &str, id: &str, by: &str) -> (Vec<Command>, String) {
    let what = format!("{by} has cancelled it");
    let end =
        BackupChange::End { instance: name.to_owned(), id: id.to_owned(), is_made: false, what };
    (vec![end.into()], format!("backup {id} is given up"))
}
