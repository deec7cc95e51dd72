//! Who may connect to instances: `/v1/instances/{name}/access` and `/v1/access/groups`.

use api::{
    Access, AccessGroup, AccessGroups, ApiError, ChangeAccess, ChangeGroup, ErrorCode, routes,
};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use planner::access;
use planner::access::model::{AccessChange, ListChange};
use planner::state::Command;

use super::app::App;
use super::failure::{Failure, parse};
use super::instances::check_agents;
use super::settings::{FOLLOW_TIMEOUT, UNCONFIRMED};
use super::table::Table;
use crate::changes::commit::{UPGRADE_HINT, check_understood, commit};
use crate::changes::facts::no_instance;

/// Longest body: 100,000 networks, as text.
pub(super) const BODY_BYTES_MAX: usize = 16 << 20;

pub(super) fn routes(table: Table) -> Table {
    table
        .add(routes::ACCESS, show)
        .add(routes::CHANGE_ACCESS, change)
        .add(routes::ACCESS_GROUPS, groups)
        .add(routes::SET_ACCESS_GROUP, set_group)
        .add(routes::CHANGE_ACCESS_GROUP, change_group)
        .add(routes::REMOVE_ACCESS_GROUP, remove_group)
}

fn invalid(why: String) -> ApiError {
    ApiError::new(ErrorCode::Invalid, why)
}

fn shown(app: &App, name: &str, actor: &Actor) -> Result<Access, ApiError> {
    app.controller.with(|state, observed, _| {
        let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
        Ok(access::shown(state, observed, instance, actor.from))
    })?
}

async fn show(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Json<Access>, Failure> {
    Ok(Json(shown(&app, &name, &actor)?))
}

async fn change(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<Access>, Failure> {
    let request: ChangeAccess = parse(&body)?;
    let change = app.controller.with(|state, _, _| {
        state.instances.get(&name).ok_or_else(|| no_instance(&name))?;
        access::change(state, &name, &request).map_err(invalid)
    })??;
    if let Some(change) = change {
        let change = Box::new(change);
        commit_rules(&app, AccessChange::Instance { name: name.clone(), change }).await?;
    }
    let lag = until_followed(&app, std::slice::from_ref(&name)).await?;
    let mut access = shown(&app, &name, &actor)?;
    access.warnings.extend(lag);
    Ok(Json(access))
}

async fn groups(State(app): State<App>) -> Result<Json<AccessGroups>, Failure> {
    let state = app.controller.with(|state, _, _| state.access.clone())?;
    let texts = |networks: &planner::access::model::Networks| {
        networks.iter().map(ToString::to_string).collect::<Vec<String>>()
    };
    Ok(Json(state.groups.iter().map(|(name, group)| (name.clone(), texts(group))).collect()))
}

async fn set_group(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<AccessGroup>, Failure> {
    let list: Vec<String> = parse(&body)?;
    let change = access::group_list(&name, &list).map_err(invalid)?;
    commit_group(&app, name, change).await
}

async fn change_group(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<AccessGroup>, Failure> {
    let request: ChangeGroup = parse(&body)?;
    let change = app.controller.with(|state, _, _| access::group_change(state, &name, &request))?;
    commit_group(&app, name, change.map_err(invalid)?).await
}

async fn commit_group(
    app: &App,
    name: String,
    change: ListChange,
) -> Result<Json<AccessGroup>, Failure> {
    commit_rules(app, AccessChange::Group { name: name.clone(), change }).await?;
    let (networks, instances) = app.controller.with(|state, _, _| {
        let networks = state.access.groups.get(&name).map_or(0, |networks| networks.len());
        (networks, state.users_of_group(&name))
    })?;
    let warnings = until_followed(app, &instances).await?;
    Ok(Json(AccessGroup { name, networks, instances, warnings }))
}

async fn remove_group(
    State(app): State<App>,
    Path(name): Path<String>,
) -> Result<Json<()>, Failure> {
    commit_rules(&app, AccessChange::RemoveGroup { name }).await?;
    Ok(Json(()))
}

async fn commit_rules(app: &App, change: AccessChange) -> Result<(), ApiError> {
    check_agents(app, "which does not know who may connect")?;
    let command = Command::from(change);
    check_understood(&app.controller, &command, UPGRADE_HINT).await?;
    commit(&app.controller, command).await.map(drop)
}

/// Waits for a while until the processes on hosts that report use the rules of these instances. Returns warnings about the rest.
async fn until_followed(app: &App, instances: &[String]) -> Result<Vec<String>, ApiError> {
    let followed = app.controller.wait(FOLLOW_TIMEOUT, |state, observed, now| {
        instances.iter().all(|name| access::is_followed(state, observed, name, now))
    });
    followed.await?;
    app.controller.with(|state, observed, now| {
        let late = instances.iter().filter(|name| !access::is_followed(state, observed, name, now));
        late.map(|name| format!("{UNCONFIRMED} some nodes or proxies of {name}")).collect()
    })
}
