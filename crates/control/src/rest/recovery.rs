//! Recovery: what a store has of an instance becomes a new instance, takes the place of one, or gives it some keys back.
//!
//! ```text
//!   Plan (workers) --> New:      Restore --> its nodes get the data --> it serves
//!                  --> InPlace:  the same under another name --> the controller exchanges the two
//!                  --> Keys:     workers write the differences
//! ```
//!
//! When this server dies in the midst, instances that were ordered go on, and keys stay as far as they were.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::{
    ApiError, CheckOutcome, Destination, ErrorCode, HOST_BIND, KeysRequest, Origin, RestoreRequest,
    Restored, ScaleRequest, Target, check_bind, is_instance_name, is_shared,
};
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use base::calendar::DateTime;
use base::{ClusterId, ShardId, Tick, UnixMs};
use cluster::access::model::InstanceAccess;
use cluster::backups;
use cluster::backups::model::{BackupChange, Backups};
use cluster::instances::fit;
use cluster::observed::Observed;
use cluster::placement::ports;
use cluster::restore::model::{KeysRestored, RecoveryChange, Undeletion};
use cluster::restore::recovery::{self, Damage, Joined, Wish, stand_in};
use cluster::restore::{Inheritance, inheritance};
use cluster::state::{Command, State as Desired};
use serde::Deserialize;

use super::app::App;
use super::backups::JobAnswer;
use super::commit::{UPGRADE_HINT, check_understood, commit};
use super::deleted::until_stopped;
use super::failure::parse;
use super::instances::{no_instance, silent_hosts, taken_ports};
use super::jobs::{self, Job};
use super::restore_keys::restore_keys;
use super::restore_plan::{PLANNED, plan_up_to_writes};
use super::{free, scale};

/// Held from the choice of a free port until the instance has it: else the next one would choose the same.
static CHOOSING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

const LOOK_EVERY: Duration = Duration::from_millis(200);
/// What was just written is in the store within some seconds, unless something is in the way.
const ARCHIVED_MAX: Duration = Duration::from_secs(60);
/// The same before a restore in place, for the data that it replaces. The recycle bin has that data too, so the restore goes on.
const REPLACED_MAX: Duration = Duration::from_secs(10);
/// Where a master is missing for longer than this, nothing new is written, and what the store has is the newest there is.
const UNLED_MAX: Duration = Duration::from_secs(10);
/// A restore is given up when a host has been in trouble for this long.
const TROUBLE_MAX: Duration = Duration::from_secs(120);
/// Hosts take less to remove nodes that have no data.
const REMOVED_MAX: Duration = Duration::from_secs(15);
/// Clocks of people may be ahead by so much, ms.
const AHEAD_MS: u64 = 60_000;
/// Ports of instances begin here, where none is known.
const PORT_FIRST: u16 = 6379;

/// What is restored from where.
struct Source {
    name: String,
    store: String,
    request: RestoreRequest,
}

pub(super) async fn restore(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    let mut request: RestoreRequest = parse(&body)?;
    let now = app.controller.with(|_, observed, _| observed.backups.time)?;
    if let Target::At(at) = request.target
        && at > now.plus_ms(AHEAD_MS)
    {
        return Err(ApiError::new(ErrorCode::Invalid, "that time is yet to come").into());
    }
    if !request.shard_ops.is_empty() && !matches!(request.target, Target::At(_)) {
        let text = "ops of shards need a time as target, for the other shards";
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    if let (Target::Backup(id), None) = (&request.target, &request.store) {
        check_sound(&app, id)?;
    }
    let store = store_of(&app, &name, &request)?;
    backups::check_store(&store).map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
    match &mut request.into {
        Destination::New { name: new, endpoint, port } => {
            if endpoint.is_none()
                && let Some(port) = *port
            {
                *endpoint = Some(api::endpoint(&home(&app, &name)?.0, port));
            }
            check_new(&app, new, endpoint.as_deref())?;
        }
        Destination::InPlace | Destination::Keys(_) => check_living(&app, &name)?,
    }
    let source = Source { name, store, request };
    jobs::begin(&app, "looks for the data", |job| async move { carry_out(&job, source).await })
}

/// A backup that a test has found damaged is not restored. The nodes would try it again and again.
fn check_sound(app: &App, id: &str) -> Result<(), ApiError> {
    let found = app.controller.with(|state, observed, _| backups::find(state, observed, id))?;
    let check = found.and_then(|found| found.backup.check);
    let Some(check) = check.filter(|check| check.outcome == CheckOutcome::Damaged) else {
        return Ok(());
    };
    let why = check.why.map_or(String::new(), |why| format!(": {why}"));
    let text = format!("backup {id} is damaged{why}");
    Err(ApiError::new(ErrorCode::Conflict, text).hint(
        "`pollux backup list` shows others; with --at the data may come from an older image and the log",
    ))
}

/// Where the data of the instance is: it may be in the recycle bin, or gone.
fn store_of(app: &App, name: &str, request: &RestoreRequest) -> Result<String, ApiError> {
    if let Some(store) = &request.store {
        return Ok(store.clone());
    }
    app.controller.with(|state, _, _| match state.newest_deleted(name, |_| true) {
        Some((_, gone)) if !state.instances.contains_key(name) => gone.backups.policy.store.clone(),
        _ => state.backups_of(name).policy.store,
    })
}

fn check_living(app: &App, name: &str) -> Result<(), ApiError> {
    let is_there = app
        .controller
        .with(|state, _, _| state.instances.get(name).is_some_and(|instance| !instance.deleting))?;
    match is_there {
        true => Ok(()),
        false => Err(no_instance(name).hint(format!(
            "restore it as a new instance: `pollux restore {name} --as {name}`; one that was deleted lately comes back by `pollux instance \
             undelete {name}`"
        ))),
    }
}

fn check_new(app: &App, name: &str, endpoint: Option<&str>) -> Result<(), ApiError> {
    let invalid = |why: String| ApiError::new(ErrorCode::Invalid, why);
    if !is_instance_name(name) {
        return Err(invalid(format!(
            "name {name:?}: 1 to 48 lowercase letters, digits and hyphens, starting with a letter"
        )));
    }
    if app.controller.with(|state, _, _| state.instances.contains_key(name))? {
        let text = format!("instance {name} exists already");
        return Err(ApiError::new(ErrorCode::Exists, text).hint("choose another name with --as"));
    }
    free::check_name(app, name)?;
    let Some(endpoint) = endpoint else { return Ok(()) };
    let (bind, port) = endpoint.rsplit_once(':').unwrap_or((endpoint, ""));
    check_bind(bind.trim_matches(['[', ']'])).map_err(|error| invalid(error.to_string()))?;
    match port.parse() {
        Ok(1_u16..) => free::check_endpoint(app, name, endpoint, &BTreeMap::new()),
        Ok(0) | Err(_) => {
            Err(invalid(format!("{endpoint:?} is no endpoint: host:PORT or IP:PORT")))
        }
    }
}

async fn carry_out(job: &Job, source: Source) -> Result<serde_json::Value, ApiError> {
    let now = job.app.controller.with(|_, observed, _| observed.backups.time)?;
    let (mut joined, mut warnings) = find(job, &source, now).await?;
    let Source { name, store, request } = source;
    let at = joined.plan.at_ms;
    let shift_ms = if request.shift_expiry { now.0.saturating_sub(at.0) } else { 0 };
    let (new, endpoint, replaces) = match request.into {
        Destination::Keys(keys) => {
            let keys = KeysRequest {
                shift_ms: keys.shift_ms.max(shift_ms),
                dry_run: keys.dry_run || request.dry_run,
                ..keys
            };
            let mut outcome =
                restore_keys(job, (&name, &store), &joined, (&keys, request.force)).await?;
            outcome.warnings.extend(warnings);
            return Ok(to_value(outcome));
        }
        Destination::New { name, endpoint, .. } => (name, endpoint, None),
        Destination::InPlace => (stand_in(&name), None, Some(name.clone())),
    };
    let cluster = joined.plan.cluster.or(request.cluster).unwrap_or(job.app.cluster);
    let (mut access, mut shards_now) = (None, None);
    if replaces.is_some() {
        shards_now = wanted_shards(&job.app, &name)?;
    } else {
        let from = (store.as_str(), cluster == job.app.cluster);
        let then = &mut joined.plan.instance;
        let Inheritance { policy, access: list, warnings: more } =
            job.app.controller.with(|state, _, _| inheritance(state, then, from, &new))?;
        (then.policy, access) = (Some(policy), list);
        warnings.extend(more);
    }
    let (shards, bytes) = (joined.plan.shards.len(), joined.plan.bytes);
    let instance = replaces.clone().unwrap_or_else(|| new.clone());
    let mut served = None;
    if !request.dry_run {
        if replaces.is_some() {
            // So that the timeline which ends now can be restored up to its last writes.
            let archived = until_archived(job, &name, &Target::Newest, now);
            _ = tokio::time::timeout(REPLACED_MAX, archived).await;
        }
        let wanted =
            Wanted { origin: name, store, cluster, new, endpoint, replaces, shift_ms, access };
        served = Some(create(job, joined, &wanted).await?);
        warnings.extend(overfull(&job.app, &instance)?);
    }
    if let Some(wanted) = shards_now.filter(|wanted| usize::from(*wanted) != shards) {
        warnings.push(scale_back(&job.app, &instance, (shards, wanted), request.dry_run).await);
    }
    Ok(to_value(Restored { instance, endpoint: served, at_ms: at, shards, bytes, warnings }))
}

/// The data that the request means, and warnings for the user. `now`: when it was asked for.
async fn find(job: &Job, source: &Source, now: UnixMs) -> Result<(Joined, Vec<String>), ApiError> {
    let Source { name, store, request } = source;
    let RestoreRequest { target, cluster, timeline, shard_ops, .. } = request;
    let (instance, shard_ops) = (name.clone(), shard_ops.clone());
    let mut origin = Origin { cluster: *cluster, instance, timeline: *timeline, shard_ops };
    let (present, Backups { since, policy, .. }) = job.app.controller.with(|state, _, _| {
        let present = state.instances.get(name).and_then(|it| state.timeline_of(it));
        (present, state.backups_of(name))
    })?;
    let is_own = cluster.is_none() && request.store.is_none();
    if is_own && timeline.is_none_or(|timeline| Some(timeline) == present) {
        until_archived(job, name, target, now).await?;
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
    let planned = plan_up_to_writes(job, store, (&origin, target), waits).await;
    let (joined, mut warnings) = planned.map_err(explain)?;
    let others = joined.plan.notes.other_clusters.iter().map(ToString::to_string);
    let others = others.collect::<Vec<String>>().join(", ");
    if others.is_empty() {
        return Ok((joined, warnings));
    }
    if request.store.is_some() {
        let own = job.app.cluster;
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

/// Warnings about shards whose restored data does not fit into `maxmemory`.
fn overfull(app: &App, name: &str) -> Result<Vec<String>, ApiError> {
    app.controller.with(|state, observed, _| fit::overfull_after_restore(state, observed, name))
}

/// The number of shards that an instance has, or is being scaled to.
fn wanted_shards(app: &App, name: &str) -> Result<Option<u16>, ApiError> {
    app.controller.with(|state, _, _| {
        let shards = state.instances.get(name)?.shards.len();
        u16::try_from(state.scalings.get(name).map_or(shards, |it| it.parts.len())).ok()
    })
}

/// Data comes back in the shards that it had. This gives the instance its present number again, and says so.
async fn scale_back(app: &App, name: &str, (then, now): (usize, u16), is_dry: bool) -> String {
    let fact = format!(
        "the data comes back in the shards of then ({then}), and {name} had {now} before the restore"
    );
    if is_dry {
        return format!("{fact}: it would be scaled to {now} afterwards");
    }
    let request = ScaleRequest { shards: Some(now), ..ScaleRequest::default() };
    match scale::order(app, name, &request).await {
        Ok(_) => {
            format!("{fact}: it is being scaled to {now} while it serves; see `pollux status`")
        }
        Err(error) => format!(
            "{fact}. It stays so, because {}: see `pollux instance scale {name} --shards {now}`",
            error.message
        ),
    }
}

/// The instance that is to have the data.
struct Wanted {
    /// Whose data it gets.
    origin: String,
    store: String,
    cluster: ClusterId,
    new: String,
    /// `None`: the next one that is free.
    endpoint: Option<String>,
    replaces: Option<String>,
    shift_ms: u64,
    /// Its allow-list. `None`: that of the origin, as the cluster knows it.
    access: Option<InstanceAccess>,
}

/// Creates the instance, and waits until it serves; where. Where hosts have stores of their own, a damaged copy of the data is left out, and
/// another one taken.
async fn create(job: &Job, mut joined: Joined, wanted: &Wanted) -> Result<String, ApiError> {
    let Wanted { origin, store, cluster, new, endpoint, replaces, shift_ms, access } = wanted;
    loop {
        let choosing = CHOOSING.lock().await;
        let named = endpoint;
        let endpoint = match named {
            Some(endpoint) => endpoint.clone(),
            None => free_endpoint(&job.app, origin)?,
        };
        free::check_port(&job.app, &endpoint).await?;
        let (silent, taken) = (silent_hosts(&job.app)?, taken_ports(&job.app)?);
        let restoration = job.app.controller.with(|state, _, _| {
            let wish = Wish {
                name: new,
                endpoint: &endpoint,
                replaces: replaces.as_deref(),
                store,
                cluster: *cluster,
                shift_ms: *shift_ms,
                silent: &silent,
                taken: &taken,
            };
            recovery::restoration(state, &joined, wish)
        })?;
        let restoration = Box::new(restoration);
        let command = match access.clone() {
            Some(access) => {
                let command = Command::from(RecoveryChange::Restore { restoration, access });
                check_understood(&job.app, &command, UPGRADE_HINT).await?;
                command
            }
            None => BackupChange::Restore(restoration).into(),
        };
        match commit(&job.app, command).await {
            Err(_) if named.is_none() && is_taken(&job.app, &endpoint)? => continue,
            committed => _ = committed?,
        }
        drop(choosing);
        match until_served(job, new, replaces.as_deref()).await? {
            Outcome::Serves(endpoint) => return Ok(endpoint),
            Outcome::Troubled(why) => return Err(give_up(job, wanted, &why).await?),
            Outcome::Damaged(damage) => {
                let error = give_up(job, wanted, &damage.why).await?;
                if is_shared(store) || !joined.do_without(&damage) {
                    return Err(error);
                }
                job.tell(PLANNED, &format!("{}; another host has a copy", damage.why))?;
            }
        }
    }
}

fn to_value(result: impl serde::Serialize) -> serde_json::Value {
    serde_json::to_value(result).unwrap_or_default()
}

/// Waits until everything that the target is made of is in the store. One that is not there has nothing new.
async fn until_archived(
    job: &Job,
    name: &str,
    target: &Target,
    asked: UnixMs,
) -> Result<(), ApiError> {
    let until = match target {
        Target::At(at) => asked.min(*at),
        Target::Op(_) | Target::Newest => asked,
        Target::Backup(_) => return Ok(()),
    };
    let begun = Instant::now();
    loop {
        let (has_all, is_led, trouble) = job.app.controller.with(|state, observed, now| {
            let instance = state.instances.get(name);
            let keeps_log = state.backups_of(name).policy.window_seconds > 0;
            let Some(instance) = instance.filter(|_| keeps_log) else { return (true, true, None) };
            let mut shards = instance.shards.iter().filter_map(|id| state.shards.get(id));
            let is_led = shards.all(|shard| observed.live_master(state, shard, now).is_some());
            let has_op = match target {
                Target::Op(op) => backups::has_op(observed, instance, *op),
                Target::At(_) | Target::Newest | Target::Backup(_) => false,
            };
            let has_all = has_op || backups::has_all_until(state, observed, instance, until, now);
            (has_all, is_led, backups::trouble(observed, instance))
        })?;
        if has_all || !is_led && begun.elapsed() >= UNLED_MAX {
            return Ok(());
        }
        if begun.elapsed() >= ARCHIVED_MAX {
            let why = trouble.unwrap_or_else(|| "its archive lags".to_owned());
            let text = format!("the newest changes of {name} are not in the store yet: {why}");
            return Err(ApiError::new(ErrorCode::Conflict, text).hint(
                "`pollux status` says how far back it can be restored now; choose a time in there",
            ));
        }
        job.tell(0, "waits until the newest changes are in the store")?;
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// The address at which an instance listens, or has listened, and its port: what is made of it stands there as well.
fn home(app: &App, name: &str) -> Result<(String, u16), ApiError> {
    app.controller.with(|state, _, _| {
        let gone = state.newest_deleted(name, |_| true).map(|(_, gone)| &gone.instance);
        let known = state.instances.get(name).or(gone);
        // An address that goes with the master is of one instance alone.
        let bind = known.filter(|instance| instance.vip().is_none());
        let bind = bind.and_then(|instance| instance.endpoint.rsplit_once(':'));
        let port = known.and_then(|instance| instance.port()).unwrap_or(PORT_FIRST);
        (bind.map_or(HOST_BIND, |(bind, _)| bind).to_owned(), port)
    })
}

/// The next port that is free, for an instance that nobody has named one for.
fn free_endpoint(app: &App, name: &str) -> Result<String, ApiError> {
    let (servers, (bind, from)) = (app.config_servers(), home(app, name)?);
    let endpoint = app.controller.with(|state, observed, now| {
        ports::next_free(state, observed, &servers, (&bind, from), now)
    })?;
    endpoint.ok_or_else(|| {
        ApiError::new(ErrorCode::Conflict, "no port is free on all hosts")
            .hint("name one with --port")
    })
}

/// Whether an instance has this endpoint: somebody may have named it since it was chosen.
fn is_taken(app: &App, endpoint: &str) -> Result<bool, ApiError> {
    app.controller
        .with(|state, _, _| state.instances.values().any(|instance| instance.endpoint == endpoint))
}

/// What can be seen of a restore.
enum Look {
    Done(String),
    /// Percent, how far it is, and what is in the way.
    UnderWay(u8, String, Option<String>),
    Damaged(Damage),
    Gone,
}

/// What came of waiting for it.
enum Outcome {
    /// Where clients are served.
    Serves(String),
    /// The data cannot be had from this place.
    Damaged(Damage),
    /// Something has been in the way for long.
    Troubled(String),
}

fn look(
    state: &Desired,
    observed: &Observed,
    (new, replaces): (&str, Option<&str>),
    shards: &[ShardId],
    now: Tick,
) -> Look {
    // One that takes the place of another has another name in the end.
    let names = [Some(new), replaces].into_iter().flatten();
    let mut found = names.filter_map(|name| state.instances.get(name));
    let found = found.find(|instance| instance.shards == shards && !instance.deleting);
    let Some(instance) = found else { return Look::Gone };
    let is_in_place = replaces.is_none_or(|name| instance.name == name);
    if is_in_place && recovery::serves(state, observed, instance, now) {
        return Look::Done(state.endpoints(instance).into_iter().next().unwrap_or_default());
    }
    let recovery::Progress { percent, text, trouble, damage } =
        recovery::progress(state, observed, instance, now);
    match damage {
        Some(damage) => Look::Damaged(damage),
        None => Look::UnderWay(percent, format!("{} {text}", instance.name), trouble),
    }
}

/// Waits until clients are served with the restored data.
async fn until_served(job: &Job, new: &str, replaces: Option<&str>) -> Result<Outcome, ApiError> {
    let controller = &job.app.controller;
    let shards = controller
        .with(|state, _, _| state.instances.get(new).map(|instance| instance.shards.clone()))?;
    let shards = shards.unwrap_or_default();
    let mut since: Option<Instant> = None;
    loop {
        let seen = controller
            .with(|state, observed, now| look(state, observed, (new, replaces), &shards, now))?;
        match seen {
            Look::Done(endpoint) => return Ok(Outcome::Serves(endpoint)),
            Look::Damaged(damage) => return Ok(Outcome::Damaged(damage)),
            Look::Gone => {
                let text = format!("instance {new}, which was to get the data, is gone");
                return Err(
                    ApiError::new(ErrorCode::Conflict, text).hint("`pollux events` says why")
                );
            }
            Look::UnderWay(percent, text, trouble) => {
                job.tell(PLANNED.max(percent), &text)?;
                match trouble {
                    None => since = None,
                    Some(why) if since.get_or_insert_with(Instant::now).elapsed() > TROUBLE_MAX => {
                        return Ok(Outcome::Troubled(why));
                    }
                    Some(_) => {}
                }
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Removes the instance that could not get its data, and returns when its name is free, or after a while; what people are told. Nothing is
/// lost: the data is still in the store.
async fn give_up(job: &Job, wanted: &Wanted, why: &str) -> Result<ApiError, ApiError> {
    let Wanted { origin, new, replaces, .. } = wanted;
    let controller = &job.app.controller;
    let is_there = || controller.with(|state, _, _| state.instances.contains_key(new));
    if !is_there()? {
        let text = format!("{origin} has the restored data, and does not serve it: {why}");
        return Ok(ApiError::new(ErrorCode::Conflict, text)
            .hint(format!("`pollux restore {origin} --undo` brings back what it had before")));
    }
    commit(&job.app, Command::DeleteInstance { name: new.clone() }).await?;
    let begun = Instant::now();
    while is_there()? && begun.elapsed() < REMOVED_MAX {
        tokio::time::sleep(LOOK_EVERY).await;
    }
    let left = match replaces {
        Some(name) => format!("{name} is as it was"),
        None => "no instance was created".to_owned(),
    };
    let text = format!("the data cannot be restored: {why}; {left}");
    Ok(ApiError::new(ErrorCode::Conflict, text).hint(
        "`pollux backup list` shows what else there is; another time may come from another image",
    ))
}

#[derive(Deserialize)]
pub(super) struct Undoing {
    /// Also if keys were restored since.
    #[serde(default)]
    force: bool,
}

/// Refuses to undo a restore in place if the newest restore is one of keys: the user means that one.
fn check_newest(app: &App, name: &str) -> Result<(), ApiError> {
    // A restore in place clears the note.
    let keys = app.controller.with(|state, _, _| state.backups_of(name).keys_restored)?;
    let Some(KeysRestored { at, pattern, db }) = keys else { return Ok(()) };
    let (at, pattern) = (DateTime::of(at), pattern.replace('\'', "'\\''"));
    let db = db.map_or(String::new(), |db| format!(" --db {db}"));
    let text =
        format!("the last restore of {name} was one of keys, which --undo does not take back");
    Err(ApiError::new(ErrorCode::Conflict, text).hint(format!(
        "`pollux restore {name} --at {at} --keys '{pattern}'{db}` does that; --undo --force takes back the last restore in place"
    )))
}

/// The state before the last restore in place comes back, and what is there now can be brought back in the same way.
pub(super) async fn undo(
    State(app): State<App>,
    Path(name): Path<String>,
    Query(Undoing { force }): Query<Undoing>,
) -> JobAnswer {
    check_living(&app, &name)?;
    if !force {
        check_newest(&app, &name)?;
    }
    let former = app.controller.with(|state, _, _| {
        let id = state.instances.get(&name).and_then(|instance| state.id_of(instance));
        // 0.2.0 noted no ID: there the present timeline begins when the former one ends.
        let since = state.backups_of(&name).since;
        let former = state.newest_deleted(&name, |gone| {
            gone.is_replaced && (gone.id() == id || gone.at == since)
        });
        former.map(|(number, gone)| (number, gone.at, gone.shards.len()))
    })?;
    let Some((number, at_ms, shards)) = former else {
        let text = format!("nothing of {name} was replaced by a restore in the last day");
        return Err(ApiError::new(ErrorCode::NotFound, text)
            .hint("`pollux instance list --deleted` shows what can be brought back")
            .into());
    };
    jobs::begin(&app, "starts its nodes", |job| async move {
        let ended = until_stopped(&job.app, number).await?;
        let choosing = CHOOSING.lock().await;
        let (new, endpoint) = (stand_in(&name), free_endpoint(&job.app, &name)?);
        let taken = taken_ports(&job.app)?;
        let undeletion = Undeletion {
            number,
            name: new.clone(),
            endpoint,
            taken,
            ended,
            replaces: Some(name.clone()),
        };
        commit(&job.app, BackupChange::Undelete(Box::new(undeletion))).await?;
        drop(choosing);
        match until_served(&job, &new, Some(&name)).await? {
            Outcome::Serves(endpoint) => {
                let (endpoint, warnings) = (Some(endpoint), overfull(&job.app, &name)?);
                Ok(Restored { instance: name, endpoint, at_ms, shards, bytes: 0, warnings })
            }
            // This is the only copy: it stays, and goes on when it can.
            Outcome::Troubled(why) | Outcome::Damaged(Damage { why, .. }) => {
                let text = format!("{new}, which has that data, does not serve it: {why}");
                Err(ApiError::new(ErrorCode::Conflict, text).hint(format!(
                    "it takes the place of {name} as soon as it does; see `pollux status`"
                )))
            }
        }
    })
}
