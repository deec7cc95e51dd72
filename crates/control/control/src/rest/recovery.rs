//! Requests that bring data back. They are checked here, and carried out as operations.

use std::collections::BTreeMap;

use api::{
    ApiError, Capability, CheckOutcome, Destination, ErrorCode, OperationKind, RestoreFile,
    RestoreRequest, Restored, Target, check_bind, is_instance_name,
};
use auth::{Actor, forbidden};
use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use base::calendar::DateTime;
use planner::backups;
use planner::global::restores;
use planner::operations::model::{Operation, Phase};
use planner::restore::model::KeysRestored;
use serde::Deserialize;

use super::app::App;
use super::failure::parse;
use super::import::FILE_BYTES_MAX;
use super::operations::{self, JobAnswer};
use super::settings::check_capability;
use crate::changes::facts::no_instance;
use crate::changes::free;
use crate::operations::restore::home;

/// A user's clock may be ahead by this much, ms.
const AHEAD_MS: u64 = 60_000;

pub(super) async fn restore(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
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
                *endpoint = Some(api::endpoint(&home(&app.controller, &name)?.0, port));
            }
            check_new(&app, new, endpoint.as_deref())?;
        }
        Destination::InPlace | Destination::Keys(_) => check_living(&app, &name)?,
    }
    restores::check(&app.controller.consensus.state(), &name, &request)?;
    let is_clone = request.target == Target::Newest && request.store.is_none();
    let (kind, text) = match &request.into {
        _ if request.dry_run => (OperationKind::Query, format!("plan a restore of {name}")),
        Destination::Keys(keys) if keys.dry_run => {
            (OperationKind::Query, format!("compare keys of {name}"))
        }
        Destination::Keys(_) => (OperationKind::Restore, format!("restore keys of {name}")),
        Destination::InPlace => (OperationKind::Restore, format!("restore {name} in place")),
        Destination::New { name: new, .. } if is_clone => {
            (OperationKind::Clone, format!("clone {name} as {new}"))
        }
        Destination::New { name: new, .. } => {
            (OperationKind::Restore, format!("restore {name} as {new}"))
        }
    };
    let phase = Phase::PlanRestore { store, request: Box::new(request) };
    operations::begin(&app, Operation::new(kind, Some(&name), text, &actor.who, phase)).await
}

pub(super) async fn restore_file(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> JobAnswer {
    if !actor.instances.is_empty() {
        let text = "only an administrator of the whole cluster may restore a file";
        return Err(forbidden(text.to_owned()).into());
    }
    let mut request: RestoreFile = parse(&body)?;
    if !request.force {
        let instead = "restore the file into a new instance, or let the other regions leave first";
        restores::check_lasts(&app.controller.consensus.state(), &name, instead)?;
    }
    request.source.check().map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
    request.file = base::text::shortened(&request.file, FILE_BYTES_MAX);
    check_living(&app, &name)?;
    check_capability(&app, Capability::Migrations, "the restore of a file in place")?;
    let (kind, text) = match request.dry_run {
        true => (OperationKind::Query, format!("plan a restore of {name}")),
        false => (OperationKind::Restore, format!("restore {name} in place from {}", request.file)),
    };
    let phase = Phase::CheckFile(Box::new(request));
    operations::begin(&app, Operation::new(kind, Some(&name), text, &actor.who, phase)).await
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
        "`pollux backup list` shows others; with --at the data may come from an older snapshot and the log",
    ))
}

/// Where the data of the instance is: it may be in the recycle bin, or gone.
fn store_of(app: &App, name: &str, request: &RestoreRequest) -> Result<String, ApiError> {
    if let Some(store) = &request.store {
        return Ok(store.clone());
    }
    app.controller.with(|state, _, _| state.store_of(name))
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
    free::check_name(&app.controller, name)?;
    let Some(endpoint) = endpoint else { return Ok(()) };
    let (bind, port) = endpoint.rsplit_once(':').unwrap_or((endpoint, ""));
    check_bind(bind.trim_matches(['[', ']'])).map_err(|error| invalid(error.to_string()))?;
    match port.parse() {
        Ok(1_u16..) => free::check_endpoint(&app.controller, name, endpoint, &BTreeMap::new()),
        Ok(0) | Err(_) => {
            Err(invalid(format!("{endpoint:?} is no endpoint: host:PORT or IP:PORT")))
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Forcing {
    /// Go ahead although a check fails.
    #[serde(default)]
    pub(super) force: bool,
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
        "`pollux restore {name} --at {at} --keys '{pattern}'{db}` does that; --undo --force takes back the last restore in place, without a check of room"
    )))
}

/// The state before the last restore in place comes back, and what is there now can be brought back in the same way.
pub(super) async fn undo(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    Query(Forcing { force }): Query<Forcing>,
) -> JobAnswer {
    check_living(&app, &name)?;
    if !force {
        check_newest(&app, &name)?;
        let instead = "a restore with --at and --keys '*' takes all regions back";
        restores::check_lasts(&app.controller.consensus.state(), &name, instead)?;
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
    let (instance, text) = (name.clone(), format!("undo the restore of {name}"));
    let result = Restored { instance, endpoint: None, at_ms, shards, bytes: 0, warnings: vec![] };
    let phase = Phase::StopFormer { number, result, force };
    let kind = OperationKind::UndoRestore;
    operations::begin(&app, Operation::new(kind, Some(&name), text, &actor.who, phase)).await
}
