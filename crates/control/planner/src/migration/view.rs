//! Reads the report of a migration's process: the status for users, and the obstacles to a switch.

use api::{MigrationGoal, MigrationProgress, MigrationStage, MigrationStatus};
use base::Tick;

use super::model::{Migration, MigrationChange};
use super::orders::home;
use crate::observed::Observed;
use crate::state::{Command, State};

/// A shorter interruption is no reason for a warning, ms: every failover causes one.
const PROBLEM_MS_MIN: u64 = 3000;

pub fn progress<'a>(
    desired: &State,
    observed: &'a Observed,
    name: &str,
    now: Tick,
) -> Option<&'a MigrationProgress> {
    let master = observed.live_master(desired, home(desired, name)?, now)?;
    observed.nodes.get(&master.node)?.migration.as_deref()
}

/// The report, if the process has reached the goal of the newest order with the present masters.
pub fn reached<'a>(
    desired: &State,
    observed: &'a Observed,
    name: &str,
    now: Tick,
) -> Option<&'a MigrationProgress> {
    let order = desired.migrations.get(name)?.order;
    progress(desired, observed, name, now)
        .filter(|it| it.done_order == order && it.epochs == desired.epochs_of(name))
}

/// Records a first copy that has become complete, and a loss of data that was found later.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let next = |(name, migration): (&String, &Migration)| {
        let change = match migration.complete_keys {
            _ if migration.paused.is_some() => return None,
            Some(_) => {
                MigrationChange::Pause(progress(desired, observed, name, now)?.loss.clone()?)
            }
            None => {
                let progress = reached(desired, observed, name, now)?;
                let keys = if migration.is_cut_over {
                    progress.instance_keys
                } else {
                    progress.server_keys
                };
                MigrationChange::Complete { order: migration.order, keys }
            }
        };
        Some(Command::ChangeMigration { name: name.clone(), change })
    };
    desired.migrations.iter().filter_map(next).collect()
}

/// `names_keys`: the user may see data.
pub fn status(
    desired: &State,
    observed: &Observed,
    name: &str,
    now: Tick,
    names_keys: bool,
) -> Option<MigrationStatus> {
    let migration = desired.migrations.get(name)?;
    let mut progress = progress(desired, observed, name, now).cloned();
    for it in progress.iter_mut().filter(|_| !names_keys) {
        for list in [&mut it.failed, &mut it.skipped, &mut it.comparison.differing] {
            list.examples.clear();
        }
    }
    let from = migration.server.to_string();
    let (stage, doing) = match migration {
        Migration { goal: MigrationGoal::Drain, .. } => {
            (MigrationStage::Switching, format!("neither {from} nor {name} takes writes"))
        }
        Migration { is_cut_over: true, .. } => {
            (MigrationStage::CutOver, format!("{name} takes the writes, and {from} follows"))
        }
        Migration { complete_keys: None, .. } => {
            (MigrationStage::Copying, format!("{name} copies the keys of {from}"))
        }
        _ => (MigrationStage::Following, format!("{from} takes the writes, and {name} follows")),
    };
    let paused = migration.paused.clone();
    // The refusal of the process repeats the reason for a pause, and adds the ways out.
    let pause = paused.as_ref().filter(|_| !progress.as_ref().is_some_and(is_refused));
    let details = match (pause, &progress) {
        (Some(why), Some(progress)) => format!("paused: {why}; {}", details(progress)),
        (Some(why), None) => format!("paused: {why}"),
        (None, Some(progress)) => details(progress),
        (None, None) => "the copying is about to begin".to_owned(),
    };
    let (summary, options) = (format!("{doing}: {details}"), migration.options.clone());
    Some(MigrationStatus { from, stage, summary, options, paused, progress })
}

fn is_refused(progress: &MigrationProgress) -> bool {
    progress.problem.as_ref().is_some_and(|problem| problem.refused_order.is_some())
}

/// No feed reports the changes during an interruption, so they may be as old as the interruption.
pub fn lag_ms(progress: &MigrationProgress) -> u64 {
    progress.lag_ms.max(progress.problem.as_ref().map_or(0, |problem| problem.lasted_ms))
}

fn details(progress: &MigrationProgress) -> String {
    let MigrationProgress { waiting, server_keys, instance_keys, .. } = progress;
    let lag = format!("{} ms behind", lag_ms(progress));
    let activity = match (&progress.problem, &progress.warning, progress.scan_percent) {
        (Some(problem), ..) => return format!("interrupted: {}; {lag}", problem.text),
        (_, Some(warning), _) => format!("{warning}; {lag}"),
        (.., Some(percent)) if progress.done_order == 0 => format!("copying: {percent} %, {lag}"),
        (.., Some(percent)) => format!("comparing: {percent} %, {lag}"),
        _ if progress.done_order == 0 => return format!("copying all keys, {lag}"),
        _ => format!("{waiting} changed keys wait, {lag}"),
    };
    format!("{activity}; {server_keys} keys in the source, {instance_keys} in the instance")
}

/// Describes the keys that the receiving side lacks because their copy failed, or because they were evicted.
pub fn gap(progress: &MigrationProgress) -> Option<String> {
    let first = progress.failed.examples.first().map(|key| format!(", such as {key}"));
    match (progress.failed.count, progress.evicted) {
        (0, 0) => None,
        (0, evicted) => Some(format!(
            "the receiving side has reached its maxmemory, and has evicted {evicted} keys"
        )),
        (failed, _) => Some(format!("{failed} keys cannot be copied{}", first.unwrap_or_default())),
    }
}

pub fn skipped(progress: &MigrationProgress) -> Option<String> {
    let count = progress.skipped.count;
    (count > 0).then(|| format!("{count} keys of unknown types stay on the source"))
}

/// A lasting interruption.
fn problem(status: &MigrationStatus) -> Option<String> {
    let problem = status.progress.as_ref()?.problem.as_ref()?;
    let is_lasting = problem.lasted_ms >= PROBLEM_MS_MIN || problem.refused_order.is_some();
    is_lasting
        .then(|| format!("the migration from {} is interrupted: {}", status.from, problem.text))
}

pub(crate) fn concern(name: &str, status: &MigrationStatus) -> Option<String> {
    let gap =
        || Some(format!("{}: see `pollux migrate status {name}`", gap(status.progress.as_ref()?)?));
    // A pause is stored, so it counts even while no process reports.
    let pause =
        status.paused.as_ref().filter(|_| !status.progress.as_ref().is_some_and(is_refused));
    let pause = pause.map(|why| format!("the migration from {} is paused: {why}", status.from));
    pause.or_else(|| problem(status)).or_else(gap)
}
