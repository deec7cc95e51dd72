//! A restore: data from a store becomes a new instance, replaces an instance, or brings back some keys of an instance.
//!
//! ```text
//!   PlanRestore --Restore--> LoadInstance --> done          in place: `reconcile` exchanges the two instances first
//!        |                     ^     |
//!        |        another copy |     v damaged or in trouble
//!        |                    RemoveInstance --> failed
//!        '--> WriteKeys --> done
//! ```

use std::time::{Duration, Instant};

use api::progress::Progress;
use api::{
    ApiError, Destination, ErrorCode, HOST_BIND, Origin, RestoreRequest, Restored, StoreName,
    Target, TransferTask, is_shared,
};
use base::{UnixMs, clock};
use futures_util::future::join_all;
use planner::backups::model::{BackupChange, Backups};
use planner::backups::{self, Archiving, LastWrites};
use planner::global::restores;
use planner::instances::fit;
use planner::operations::model::{Phase, RECENT_MS, Restore, is_recent};
use planner::restore::model::{RecoveryChange, Restoration};
use planner::restore::recovery::{self, Damage, Joined, Wish, stand_in};
use planner::restore::{Inheritance, has_lapsed, inheritance, why_not_switched};
use planner::state::{Command, Instance, State};
use serde::de::IgnoredAny;

use super::restore_plan::{PLANNED, plan_up_to_writes};
use super::runner::{Runner, conflict, is_interruption};
use super::workers::workers;
use super::{resize, restore_keys, restore_room};
use crate::changes::commit::{UPGRADE_HINT, check_understood};
use crate::changes::facts::{silent_hosts, taken_ports};
use crate::changes::free;
use crate::controller::Controller;

/// How long to wait for new writes to reach the store. They normally arrive within seconds.
const ARCHIVED_MAX: Duration = Duration::from_secs(60);
/// The same wait for the data that a restore in place replaces. The restore continues after it: the recycle bin has that data.
const REPLACED_MAX: Duration = Duration::from_secs(10);
/// A shard without a master for this long writes nothing new, so the store has its newest data.
const UNLED_MAX: Duration = Duration::from_millis(LastWrites::FAILURE_MS_MAX);
/// An agent gives up the delivery of a report about archives after this time, ms.
const REPORT_LATE_MS: u64 = 5_000;
/// A restore is given up when a host has been in trouble for this long.
const TROUBLE_MAX: Duration = Duration::from_secs(120);
/// A load renews [`Restore::attended`] this often. That starts the phase again, so the time must exceed `TROUBLE_MAX`.
pub(super) const ATTEND_EVERY: Duration = Duration::from_millis(RECENT_MS / 2);
/// The longest time that hosts need to remove nodes without data.
pub(super) const REMOVED_MAX: Duration = Duration::from_secs(15);
/// How long a failed restore waits for the workers to list the store.
const LISTED_MAX: Duration = Duration::from_secs(5);
/// The search for a free port begins here if the origin's port is not known.
const PORT_FIRST: u16 = 6379;

pub(super) async fn plan(
    runner: &Runner,
    store: &str,
    request: &RestoreRequest,
) -> Result<(), ApiError> {
    let (controller, asked) = (&runner.controller, runner.operation.begun);
    if !matches!(request.into, Destination::New { .. }) {
        runner.check_recent("nothing was changed")?;
    }
    runner.until_workers_report().await?;
    let is_gone = !controller.consensus.state().instances.contains_key(runner.name());
    let may_be_older = is_gone && request.store.is_none() && request.target != Target::Newest;
    let (store, (Joined { plan, hosts }, warnings)) = match find(runner, store, request).await {
        // Every instance begins in the default store.
        Err(error) if may_be_older && !store.is_empty() && !is_interruption(&error) => {
            ("", find(runner, "", request).await.map_err(|_| error)?)
        }
        found => (store, found?),
    };
    let mut restore = Restore {
        store: store.to_owned(),
        request: request.clone(),
        cluster: plan.cluster.or(request.cluster).unwrap_or(controller.cluster),
        shift_ms: if request.shift_expiry { asked.0.saturating_sub(plan.at_ms.0) } else { 0 },
        plan,
        hosts,
        access: None,
        attended: clock::unix_ms(),
        warnings,
    };
    match &request.into {
        Destination::Keys(_) => {}
        Destination::InPlace => restore.warnings.extend(consequences(runner)),
        Destination::New { name: new, .. } => {
            // With the ID in the policy, a host refuses another key in the key file.
            let named = StoreName::parse(store);
            let key_id = named.key_id.or(restore.plan.notes.key_id.as_deref());
            let store = StoreName { key_id, ..named }.to_string();
            let from = (store.as_str(), restore.cluster == controller.cluster);
            let then = &mut restore.plan.instance;
            let Inheritance { policy, access, warnings } =
                controller.with(|state, _, _| inheritance(state, then, from, new))?;
            (then.policy, restore.access) = (Some(policy), access);
            restore.warnings.extend(warnings);
        }
    }
    // The list may be long, and each step of the operation stores the plan.
    restore.plan.instance.access = None;
    if let Destination::Keys(_) = request.into {
        return restore_keys::check(runner, restore).await;
    }
    let trial = restoration(runner, &restore, &endpoint(runner, &restore)?)?;
    let (new, trial) = (new_name(runner, &restore), BackupChange::Restore(trial).into());
    let joined = Joined { plan: restore.plan.clone(), hosts: restore.hosts.clone() };
    let stored = restore_room::Stored { store, joined, shift_ms: restore.shift_ms };
    let warnings = restore_room::check(runner, &stored, (&new, &[trial]), request.force).await?;
    restore.warnings.extend(warnings);
    if request.dry_run {
        return finish(runner, &restore, None).await;
    }
    if request.into == Destination::InPlace {
        until_replaceable(runner).await;
    }
    create(runner, &restore).await
}

/// Gives the archive time, so that the timeline that ends now can be restored up to its last writes.
pub(super) async fn until_replaceable(runner: &Runner) {
    let archived = until_archived(runner, &Target::Newest, runner.operation.begun);
    let shards =
        runner.controller.with(|state, _, _| Some(runner.instance(state).ok()?.shards.len()));
    let cut = Duration::from_millis(backups::cut_ms(shards.ok().flatten().unwrap_or(1)));
    _ = tokio::time::timeout(REPLACED_MAX + cut, archived).await;
}

/// Finds the data that the request refers to. Also returns warnings for the user.
async fn find(
    runner: &Runner,
    store: &str,
    request: &RestoreRequest,
) -> Result<(Joined, Vec<String>), ApiError> {
    let (name, now) = (runner.name(), runner.operation.begun);
    let RestoreRequest { target, cluster, timeline, shard_ops, .. } = request;
    let (instance, shard_ops) = (name.to_owned(), shard_ops.clone());
    let mut origin = Origin { cluster: *cluster, instance, timeline: *timeline, shard_ops };
    let (present, has_disk, Backups { since, policy, .. }) =
        runner.controller.with(|state, _, _| {
            let instance = state.instances.get(name);
            let present = instance.and_then(|it| state.newest_whole_timeline(it));
            (present, instance.is_none_or(|it| it.has_disk()), state.backups_of(name))
        })?;
    let is_own = cluster.is_none() && request.store.is_none();
    if is_own && timeline.is_none_or(|timeline| Some(timeline) == present) {
        until_archived(runner, target, now).await?;
        // A host with a store of its own may know only an earlier timeline.
        let is_present = match target {
            Target::At(at) => *at >= since,
            Target::Newest => true,
            Target::Op(_) | Target::Backup(_) => false,
        };
        if is_present {
            origin.timeline = present;
        }
    }
    let lacks_log = is_own && policy.window_seconds == 0 && !matches!(target, Target::Backup(_));
    let hint = format!(
        "the recovery window of {name} is off, so only backups can be restored: see `pollux backup list {name}`"
    );
    let explain = |error: ApiError| if lacks_log { error.hint(hint) } else { error };
    let is_live = is_own && present.is_some() && origin.timeline == present;
    let waits = is_live && *target == Target::Newest;
    let planned = plan_up_to_writes(runner, store, (&origin, target), waits).await;
    let (mut joined, mut warnings) = planned.map_err(explain)?;
    // The plan goes into the Raft state, whose released form lacks this note.
    let newer = std::mem::take(&mut joined.plan.notes.newer_under_keys);
    warnings.extend(newer.iter().map(|key_id| unread_data(name, key_id.as_deref())));
    if matches!(target, Target::Newest | Target::At(_)) {
        warnings.extend(went_on_elsewhere(runner, store, &joined.plan)?);
    }
    if waits && !has_disk {
        warnings.push(format!(
            "{name} has no disk, so this is not its present data, but the end of its archive"
        ));
    }
    let others = joined.plan.notes.other_clusters.iter().map(ToString::to_string);
    let others = others.collect::<Vec<String>>().join(", ");
    if others.is_empty() {
        return Ok((joined, warnings));
    }
    if request.store.is_some() {
        let own = runner.controller.cluster;
        let text = format!(
            "several clusters have an instance '{name}' there: {others}, and this one, {own}"
        );
        return Err(ApiError::new(ErrorCode::Conflict, text).hint(
            "name one with --cluster; `pollux backup list --store STORE` shows their backups",
        ));
    }
    if timeline.is_none() && !matches!(target, Target::Backup(_)) {
        warnings.push(format!(
            "this is the data of this cluster. The store also has an instance '{name}' of {others}: --store and --cluster restore that"
        ));
    }
    Ok((joined, warnings))
}

/// The warning that the store has newer data under another key, or (`None`) in clear text.
fn unread_data(name: &str, key_id: Option<&str>) -> String {
    let remedy = match key_id {
        Some(id) => format!(
            "it is encrypted with the key {id}. To restore it, name that key with --encrypt-key-file"
        ),
        None => "it is not encrypted. To restore it, leave out --encrypt-key-file".to_owned(),
    };
    format!("the store has newer data of {name} that this restore cannot read: {remedy}")
}

/// The warning that `store` does not have the newest data, because the instance has changed its store or its key.
fn went_on_elsewhere(
    runner: &Runner,
    store: &str,
    plan: &api::RecoveryPlan,
) -> Result<Option<String>, ApiError> {
    let (name, own) = (runner.name(), runner.controller.cluster);
    let last = runner.controller.with(|state, _, _| state.store_of(name))?;
    let (read, newest) = (StoreName::parse(store), StoreName::parse(&last));
    let key_ids = plan.notes.key_id.as_deref().zip(newest.key_id);
    let is_same = read.place.trim_end_matches('/') == newest.place.trim_end_matches('/')
        && read.key_file.is_some() == newest.key_file.is_some()
        && key_ids.is_none_or(|(read, newest)| read == newest);
    // The default store is also the answer for an instance that is not known any more.
    let is_known = !last.is_empty() && plan.cluster.is_none_or(|cluster| cluster == own);
    Ok((is_known && !is_same).then(|| {
        format!("the archive of {name} went on in the store {last}, which may have newer data")
    }))
}

/// The name of the instance that loads the data.
fn new_name(runner: &Runner, restore: &Restore) -> String {
    match &restore.request.into {
        Destination::New { name, .. } => name.clone(),
        Destination::InPlace | Destination::Keys(_) => stand_in(runner.name()),
    }
}

/// The endpoint that the request names, or else the next one that is free at present.
fn endpoint(runner: &Runner, restore: &Restore) -> Result<String, ApiError> {
    if let Destination::New { endpoint: Some(named), .. } = &restore.request.into {
        return Ok(named.clone());
    }
    let (bind, from) = home(&runner.controller, runner.name())?;
    Ok(api::endpoint(&bind, free::next_port(&runner.controller, (&bind, from))?))
}

/// The instance that loads the data.
fn restoration(
    runner: &Runner,
    restore: &Restore,
    endpoint: &str,
) -> Result<Box<Restoration>, ApiError> {
    let controller = &runner.controller;
    let joined = Joined { plan: restore.plan.clone(), hosts: restore.hosts.clone() };
    let (silent, taken) = (silent_hosts(controller)?, taken_ports(controller)?);
    let wish = Wish {
        name: &new_name(runner, restore),
        endpoint,
        replaces: (restore.request.into == Destination::InPlace).then(|| runner.name()),
        store: &restore.store,
        cluster: restore.cluster,
        shift_ms: restore.shift_ms,
        silent: &silent,
        taken: &taken,
    };
    controller.with(|state, _, _| Box::new(recovery::restoration(state, &joined, wish)))
}

/// Creates the instance that loads the data.
async fn create(runner: &Runner, restore: &Restore) -> Result<(), ApiError> {
    if let Destination::New { endpoint: Some(named), .. } = &restore.request.into {
        return create_at(runner, restore, named.clone()).await;
    }
    let (bind, from) = home(&runner.controller, runner.name())?;
    let create = |port| create_at(runner, restore, api::endpoint(&bind, port));
    free::with_free_port(&runner.controller, (&bind, from), create).await
}

async fn create_at(runner: &Runner, restore: &Restore, endpoint: String) -> Result<(), ApiError> {
    let controller = &runner.controller;
    free::check_port(controller, &endpoint).await?;
    if restore.request.into == Destination::InPlace {
        runner.instance(&controller.consensus.state())?;
        check_not_replaced(controller, runner.name())?;
    }
    let restoration = restoration(runner, restore, &endpoint)?;
    let command = match restore.access.clone() {
        Some(access) => {
            let command = Command::from(RecoveryChange::Restore { restoration, access });
            check_understood(controller, &command, UPGRADE_HINT).await?;
            command
        }
        None => BackupChange::Restore(restoration).into(),
    };
    runner.advance(attend(restore), vec![command]).await
}

fn attend(restore: &Restore) -> Phase {
    Phase::LoadInstance(Box::new(Restore { attended: clock::unix_ms(), ..restore.clone() }))
}

pub(super) fn is_lapsed(runner: &Runner) -> bool {
    let state = runner.controller.consensus.state();
    loading(runner, &state).is_some_and(|new| has_lapsed(&state, new, clock::unix_ms()))
}

pub(super) fn lapsed(name: &str) -> ApiError {
    conflict("no config server has attended to the restore for minutes".to_owned())
        .hint(format!("{name} keeps its data; ask again if you still want it"))
}

/// Waits for the new instance. If hosts have their own stores and one copy of the data is damaged, tries another copy.
pub(super) async fn load(runner: &Runner, restore: &Restore) -> Result<(), ApiError> {
    let (name, new) = (runner.name(), new_name(runner, restore));
    let mut joined = Joined { plan: restore.plan.clone(), hosts: restore.hosts.clone() };
    if is_lapsed(runner) {
        let (restore, error) = (Box::new(restore.clone()), Some(lapsed(name)));
        let delete = vec![Command::DeleteInstance { name: new }];
        return runner.advance(Phase::RemoveInstance { restore, error }, delete).await;
    }
    let Ok(loaded) = tokio::time::timeout(ATTEND_EVERY, until_served(runner, &new)).await else {
        // This server may have been frozen. The phase then starts again, and finds that the restore has lapsed.
        return match is_lapsed(runner) {
            true => Ok(()),
            false => runner.advance(attend(restore), Vec::new()).await,
        };
    };
    let (why, has_copy) = match loaded? {
        Loaded::Serves(endpoint) => return finish(runner, restore, Some(endpoint)).await,
        Loaded::Troubled(why) => (why, false),
        Loaded::Damaged(damage) => {
            list_again(runner, &restore.store).await;
            let has_copy = !is_shared(&restore.store) && joined.do_without(&damage);
            (damage.why, has_copy)
        }
    };
    let Some((delete, left)) = take_back(runner, &runner.controller.consensus.state(), restore)
    else {
        let text = format!("{name} has the restored data, and does not serve it: {why}");
        return Err(conflict(text)
            .hint(format!("`pollux restore {name} --undo` brings back what it had before")));
    };
    runner.report(PLANNED, &why)?;
    let error = conflict(format!("the data cannot be restored: {why}; {left}")).hint(
        "`pollux backup list` shows what else there is; another time may come from another snapshot",
    );
    let restore = Box::new(Restore { hosts: joined.hosts, ..restore.clone() });
    let error = (!has_copy).then_some(error);
    runner.advance(Phase::RemoveInstance { restore, error }, delete).await
}

/// Has the workers read the store again, so that they report the backups that the load has marked as damaged.
async fn list_again(runner: &Runner, store: &str) {
    let hosts = workers(&runner.controller, store).await.unwrap_or_default();
    let task = TransferTask::List { store: store.to_owned() };
    let asked =
        hosts.iter().map(|host| runner.ask::<IgnoredAny>(host, task.clone(), (PLANNED, PLANNED)));
    // A worker that misses this reads the store within an hour.
    _ = tokio::time::timeout(LISTED_MAX, join_all(asked)).await;
}

/// Waits until the deleted instance's name is free again, or until a timeout. The data is still in the store.
pub(super) async fn remove(
    runner: &Runner,
    restore: &Restore,
    error: Option<&ApiError>,
) -> Result<(), ApiError> {
    let new = new_name(runner, restore);
    runner.controller.wait(REMOVED_MAX, |state, _, _| !state.instances.contains_key(&new)).await?;
    match error {
        Some(error) => Err(error.clone()),
        None if restore.request.into == Destination::InPlace
            && !is_recent(restore.attended, clock::unix_ms()) =>
        {
            Err(lapsed(runner.name()))
        }
        None => create(runner, restore).await,
    }
}

/// Deletes the new instance. `None`: the instance has replaced the old instance already.
pub(super) fn take_back(
    runner: &Runner,
    state: &State,
    restore: &Restore,
) -> Option<(Vec<Command>, String)> {
    let left = match restore.request.into {
        Destination::New { .. } => "no instance was created".to_owned(),
        Destination::InPlace | Destination::Keys(_) => format!("{} is as it was", runner.name()),
    };
    Some((deletion(runner, state, new_name(runner, restore))?, left))
}

/// The commands that delete the loading instance `name`. `None`: that instance has replaced the old instance already.
pub(super) fn deletion(runner: &Runner, state: &State, name: String) -> Option<Vec<Command>> {
    match loading(runner, state) {
        None => Some(Vec::new()),
        Some(new) => (new.name == name).then(|| vec![Command::DeleteInstance { name }]),
    }
}

/// Ends a restore whose instance serves at `endpoint`, or a dry run.
async fn finish(
    runner: &Runner,
    restore: &Restore,
    endpoint: Option<String>,
) -> Result<(), ApiError> {
    let Restore { request, plan, .. } = restore;
    let instance = match &request.into {
        Destination::New { name, .. } => name.clone(),
        Destination::InPlace | Destination::Keys(_) => runner.name().to_owned(),
    };
    let (shards, mut warnings) = (plan.shards.len(), restore.warnings.clone());
    if !request.dry_run {
        warnings.extend(overfull(&runner.controller, &instance)?);
    }
    match request.into {
        Destination::InPlace if request.dry_run => warnings.extend(resize::foresee(runner, shards)),
        Destination::InPlace => warnings.extend(resize::order(runner, shards).await?),
        Destination::New { .. } | Destination::Keys(_) => {}
    }
    let (at_ms, bytes) = (plan.at_ms, plan.bytes);
    runner.done(Restored { instance, endpoint, at_ms, shards, bytes, warnings }).await
}

/// The warnings of a restore in place: other regions will replace the data, and change feeds begin again.
pub(super) fn consequences(runner: &Runner) -> Vec<String> {
    let (state, name) = (runner.controller.consensus.state(), runner.name());
    let of_feeds = planner::instances::feeds::restore_warning(&state, name);
    restores::warning(&state, name).into_iter().chain(of_feeds).collect()
}

/// Warnings about shards whose restored data does not fit into `maxmemory`.
pub(super) fn overfull(controller: &Controller, name: &str) -> Result<Vec<String>, ApiError> {
    controller.with(|state, observed, _| fit::overfull_after_restore(state, observed, name))
}

/// Refuses while another instance is about to take the place of this instance.
pub(crate) fn check_not_replaced(controller: &Controller, name: &str) -> Result<(), ApiError> {
    controller.with(|state, observed, _| {
        let Some((other, _)) = state.replacing.iter().find(|(_, it)| *it == name) else {
            return Ok(());
        };
        let mut running = state.operations.running().chain(observed.work.operations.running());
        let operation = running.find(|it| {
            it.shard.and_then(|id| state.instance_of(id)).is_some_and(|new| new.name == *other)
                && matches!(
                    it.phase,
                    Phase::LoadInstance(_) | Phase::LoadFile { .. } | Phase::StartFormer(_)
                )
        });
        let hint = match operation.map(|it| (it.id, it.phase.can_cancel())) {
            Some((id, true)) => format!("`pollux operation cancel {id}` ends that restore"),
            Some((id, false)) => {
                format!("an undo cannot be cancelled: `pollux operation wait {id}`")
            }
            None => format!("wait for that, or give it up: `pollux instance delete {other} --yes`"),
        };
        Err(conflict(format!("{other} is about to take the place of {name}")).hint(hint))
    })?
}

/// Waits until the store has all writes up to the target. An instance that does not exist has no new writes.
async fn until_archived(runner: &Runner, target: &Target, asked: UnixMs) -> Result<(), ApiError> {
    let until = match target {
        Target::At(at) => asked.min(*at),
        Target::Op(_) | Target::Newest => asked,
        Target::Backup(_) => return Ok(()),
    };
    let (name, begun) = (runner.name(), Instant::now());
    let (mut writes, mut led_at) = (LastWrites::default(), begun);
    let archived = runner.until(|state, observed, now| {
        let keeps_log = state.backups_of(name).policy.window_seconds > 0;
        let Some(instance) = state.instances.get(name).filter(|_| keeps_log) else {
            return Ok(Progress::Done(()));
        };
        observed.backups.note_awaited(name, now);
        let mut shards = instance.shards.iter().filter_map(|id| state.shards.get(id));
        if shards.all(|shard| observed.live_master(state, shard, now).is_some()) {
            led_at = Instant::now();
        }
        let has_op = matches!(target, Target::Op(op) if backups::has_op(observed, instance, *op));
        // Changes of settings have no op, so the wait compares times. A delayed report makes the archive look newer than it is.
        // So the wait adds a margin until the archive has the last op of each master.
        let is_unconfirmed =
            matches!(writes.poll(state, observed, name, now), Archiving::Pending(_));
        let until = until.plus_ms(if is_unconfirmed { REPORT_LATE_MS } else { 0 });
        let has_all = has_op || backups::has_all_until(state, observed, instance, until, now);
        if has_all || led_at.elapsed() >= UNLED_MAX {
            return Ok(Progress::Done(()));
        }
        let unarchived = backups::why_unarchived(state, name);
        if begun.elapsed() >= ARCHIVED_MAX {
            let why = unarchived.or_else(|| backups::trouble(observed, instance));
            let why = why.as_deref().unwrap_or("its archive lags");
            let text = format!("the newest changes of {name} are not in the store yet: {why}");
            return Err(conflict(text).hint(
                "`pollux status` says how far back it can be restored now; choose a time in there",
            ));
        }
        let why = unarchived.map_or(String::new(), |why| format!("; {why}"));
        Ok(Progress::Waiting(0, format!("waits until the newest changes are in the store{why}")))
    });
    archived.await
}

/// The address and port at which an instance listens, or has listened. Its copies listen at the same address.
pub(crate) fn home(controller: &Controller, name: &str) -> Result<(String, u16), ApiError> {
    controller.with(|state, _, _| {
        let gone = state.newest_deleted(name, |_| true).map(|(_, gone)| &gone.instance);
        let known = state.instances.get(name).or(gone);
        // A virtual IP belongs to one instance alone.
        let bind = known.filter(|instance| instance.vip().is_none());
        let bind = bind.and_then(|instance| instance.endpoint.rsplit_once(':'));
        let port = known.and_then(|instance| instance.port()).unwrap_or(PORT_FIRST);
        (bind.map_or(HOST_BIND, |(bind, _)| bind).to_owned(), port)
    })
}

/// How the wait for a new instance has ended.
pub(super) enum Loaded {
    /// Clients are served at this endpoint.
    Serves(String),
    /// This copy of the data cannot be used.
    Damaged(Damage),
    /// A host has reported this trouble for a long time.
    Troubled(String),
}

/// The instance that the operation has created, even if it was renamed since.
pub(super) fn loading<'a>(runner: &Runner, state: &'a State) -> Option<&'a Instance> {
    state.instance_of(runner.operation.shard?).filter(|instance| !instance.deleting)
}

/// Waits until clients are served with the restored data only. `new`: the first name of the new instance.
pub(super) async fn until_served(runner: &Runner, new: &str) -> Result<Loaded, ApiError> {
    let mut troubled_since: Option<Instant> = None;
    let loaded = runner.until(|state, observed, now| {
        let Some(instance) = loading(runner, state) else {
            let text = format!("instance {new}, which was to get the data, is gone");
            return Err(conflict(text).hint("`pollux events` says why"));
        };
        let is_in_place = !state.replacing.contains_key(&instance.name);
        let serves = is_in_place && recovery::serves(state, observed, instance, now);
        let switching = why_not_switched(state, observed, instance, now).filter(|_| serves);
        if serves && switching.is_none() {
            let endpoint = state.endpoints(instance).into_iter().next().unwrap_or_default();
            return Ok(Progress::Done(Loaded::Serves(endpoint)));
        }
        let recovery::Progress { percent, text, trouble, damage } =
            recovery::progress(state, observed, instance, now);
        let text = switching.as_ref().map_or(text, |why| format!("switches clients over: {why}"));
        let trouble = switching.or(trouble);
        troubled_since = trouble.as_ref().map(|_| troubled_since.unwrap_or_else(Instant::now));
        let is_lasting = troubled_since.is_some_and(|since| since.elapsed() > TROUBLE_MAX);
        Ok(match (damage, trouble.filter(|_| is_lasting)) {
            (Some(damage), _) => Progress::Done(Loaded::Damaged(damage)),
            (None, Some(why)) => Progress::Done(Loaded::Troubled(why)),
            (None, None) => {
                Progress::Waiting(PLANNED.max(percent), format!("{} {text}", instance.name))
            }
        })
    });
    loaded.await
}
