//! Asks workers where a restore ends, and puts their answers together.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::{ApiError, ErrorCode, Origin, RecoveryPlan, Target, TransferTask};
use base::calendar::DateTime;
use futures_util::future::join_all;
use planner::restore;
use planner::restore::recovery::{self, Joined};

use super::runner::Runner;
use super::workers::readers;

/// Hosts agree on a time in as many rounds as there are different ones, which are few.
const ROUNDS_MAX: usize = 8;
/// Shards draw a cut this often.
const CUT_EVERY: Duration = Duration::from_secs(1);
/// The longest time that a restore of the newest state waits for a cut.
const CUT_MAX: Duration = Duration::from_secs(20);
/// A restore to a time warns if it leaves out writes of more than this many ms.
const CUT_LATE_MS: u64 = 3_000;
/// The percentage of a restore at which its plan is made.
pub(super) const PLANNED: u8 = 10;

/// What the hosts have answered, by host.
#[derive(Default)]
struct Answers {
    plans: BTreeMap<String, RecoveryPlan>,
    failures: BTreeMap<String, ApiError>,
}

/// Finds where the recovery ends, and warnings for the user. Several shards end at a cut, and busy masters may draw none for a while.
/// With `waits`, plans again until a cut covers the last stored write. Uses only times from the store: this server's clock may be wrong.
pub(super) async fn plan_up_to_writes(
    runner: &Runner,
    store: &str,
    (origin, target): (&Origin, &Target),
    waits: bool,
) -> Result<(Joined, Vec<String>), ApiError> {
    let begun = Instant::now();
    let (mut joined, mut warnings) = plan(runner, store, origin, target).await?;
    let written = joined.plan.notes.written_after_cut.unwrap_or_default();
    while waits && joined.plan.at_ms < written && begun.elapsed() < CUT_MAX {
        runner.pause(CUT_EVERY, "waits for a moment that all shards have in common").await?;
        (joined, warnings) = plan(runner, store, origin, target).await?;
    }
    let at = joined.plan.at_ms;
    if at.plus_ms(if *target == Target::Newest { 0 } else { CUT_LATE_MS }) < written {
        let (from, to) = (DateTime::of(at), DateTime::of(written));
        warnings.push(format!(
            "writes between {from} and {to} are left out: the shards have no moment in common in that time"
        ));
    }
    Ok((joined, warnings))
}

/// One attempt. Hosts with stores of their own may have a part of the shards each.
async fn plan(
    runner: &Runner,
    store: &str,
    origin: &Origin,
    target: &Target,
) -> Result<(Joined, Vec<String>), ApiError> {
    let mut answers = ask_all(runner, store, origin, target).await?;
    let what = match target {
        Target::Backup(id) => format!("backup {id}"),
        Target::At(_) if !origin.shard_ops.is_empty() => "that state".to_owned(),
        Target::At(_) | Target::Op(_) | Target::Newest => {
            return Ok((agree(runner, store, origin, answers).await?, Vec::new()));
        }
    };
    // The target names the end of each shard.
    restore::align(&mut answers.plans);
    let notes = restore::notes(&answers.plans);
    let is_uncut = notes.cuts.len() > 1 || notes.cuts.contains(&None);
    if let Some(joined) = answers.join().filter(|it| restore::has_each_slot_once(&it.plan)) {
        let warning = is_uncut.then(|| {
            format!(
                "{what} holds no moment common to all shards: each shard has the data that it had when its part was made. \
                 Writes made during the backup may be there in one shard and missing in another; --at restores a common moment"
            )
        });
        return Ok((joined, warning.into_iter().collect()));
    }
    // Slots were moving between the ends of the shards. A cut before that is the best that there is.
    let may_go_back = notes.holes.is_empty() && (is_uncut || !origin.shard_ops.is_empty());
    let Some(first) = answers.plans.values().next().filter(|_| may_go_back) else {
        return Err(answers.refusal(&format!(
            "the hosts do not have all slots of {what}: a part is missing, or a host that has it is silent"
        )));
    };
    let (cluster, timeline) = (first.cluster, Some(first.instance.timeline));
    let origin = Origin { cluster, timeline, shard_ops: BTreeMap::new(), ..origin.clone() };
    let answers = ask_all(runner, store, &origin, &Target::At(first.at_ms)).await?;
    let joined = agree(runner, store, &origin, answers).await?;
    let warning = format!(
        "the shards of {what} do not have each slot once, so the data is that of their newest common moment before it, {}",
        DateTime::of(joined.plan.at_ms)
    );
    Ok((joined, vec![warning]))
}

async fn ask_all(
    runner: &Runner,
    store: &str,
    origin: &Origin,
    target: &Target,
) -> Result<Answers, ApiError> {
    let hosts = readers(&runner.controller, store).await?;
    let asked = hosts.into_iter().map(|host| ask(runner, host, (store, origin), target.clone()));
    let mut answers = Answers::default();
    for (host, plan) in join_all(asked).await {
        match plan {
            Ok(plan) => _ = answers.plans.insert(host, plan),
            Err(error) => _ = answers.failures.insert(host, error),
        }
    }
    let kept = restore::keep_one_timeline(&mut answers.plans, origin, target);
    kept.map_err(|why| ApiError::new(ErrorCode::Conflict, why))?;
    Ok(answers)
}

/// Asks hosts again until their plans are of one time.
async fn agree(
    runner: &Runner,
    store: &str,
    origin: &Origin,
    mut answers: Answers,
) -> Result<Joined, ApiError> {
    // Taken from the first answers: a plan for an older time does not mention newer writes.
    let written = restore::notes(&answers.plans).written_after_cut;
    let plans = &mut answers.plans;
    for _ in 0..ROUNDS_MAX {
        restore::align_cuts(plans);
        let Some(time) = recovery::common_time(plans) else { break };
        let timeline = plans.values().next().map(|plan| plan.instance.timeline);
        let origin = Origin { timeline, ..origin.clone() };
        let later = plans.extract_if(.., |_, plan| plan.at_ms > time);
        let later: Vec<String> = later.map(|(host, _)| host).collect();
        if later.is_empty() {
            break;
        }
        let again =
            later.into_iter().map(|host| ask(runner, host, (store, &origin), Target::At(time)));
        for (host, plan) in join_all(again).await {
            let plan = plan.ok().filter(|plan| Some(plan.instance.timeline) == timeline);
            plans.extend(plan.map(|plan| (host, plan)));
        }
    }
    let mut joined = answers.join().ok_or_else(|| {
        answers.refusal(
            "the hosts do not have all slots as of one time: a host that has some of them may be silent",
        )
    })?;
    joined.plan.notes.written_after_cut = written;
    Ok(joined)
}

impl Answers {
    fn join(&self) -> Option<Joined> {
        let mut joined = recovery::join(&self.plans)?;
        joined.plan.notes = restore::notes(&self.plans);
        Some(joined)
    }

    /// Why the plans are not enough. `otherwise`: if no host has given a reason.
    fn refusal(&self, otherwise: &str) -> ApiError {
        let mut reasons = restore::notes(&self.plans).holes;
        if let (Some(only), 1, true) =
            (self.failures.values().next(), self.failures.len(), self.plans.is_empty())
        {
            return only.clone();
        }
        if reasons.is_empty() && (self.failures.is_empty() || !self.plans.is_empty()) {
            reasons.push(otherwise.to_owned());
        }
        let failures = self.failures.iter();
        reasons.extend(failures.map(|(host, error)| format!("host {host}: {}", error.message)));
        ApiError::new(ErrorCode::Conflict, reasons.join("; "))
    }
}

async fn ask(
    runner: &Runner,
    host: String,
    (store, origin): (&str, &Origin),
    target: Target,
) -> (String, Result<RecoveryPlan, ApiError>) {
    let task = TransferTask::Plan { store: store.to_owned(), source: origin.clone(), target };
    let plan = runner.ask(&host, task, (0, PLANNED)).await;
    (host, plan)
}
