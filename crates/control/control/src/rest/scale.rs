//! Another size for an instance while clients work: on request, or by itself.

use api::{ApiError, Autoscaling, Edition, ErrorCode, InstanceStatus, ScalePlan, ScaleRequest};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use planner::state::{Command, State as Desired};

use super::app::App;
use super::failure::{Failure, parse};
use super::instances::find;
use crate::changes::commit::{UPGRADE_HINT, after_commit, check_understood, commit};
use crate::changes::facts::no_instance;
use crate::operations::scale::order;

pub(super) async fn scale(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<ScalePlan>, Failure> {
    let request: ScaleRequest = parse(&body)?;
    let bounds =
        app.controller.with(|state, _, _| state.instances.get(&name)?.autoscaling?.shards)?;
    if let Some((shards, bounds)) = request.shards.map(u64::from).zip(bounds)
        && !(bounds.min..=bounds.max).contains(&shards)
    {
        let text = format!("autoscaling keeps {name} at {} to {} shards", bounds.min, bounds.max);
        let hint = format!(
            "change that with `pollux instance autoscale {name} --shards MIN-MAX`, or end it with --off"
        );
        return Err(ApiError::new(ErrorCode::Conflict, text).hint(hint).into());
    }
    Ok(Json(order(&app.controller, &name, &request, &actor.who, Some(&app.browser)).await?))
}

pub(super) async fn set_autoscaling(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<InstanceStatus>, Failure> {
    let policy: Autoscaling = parse(&body)?;
    policy.check().map_err(|why| ApiError::new(ErrorCode::Invalid, why))?;
    let effects = app.controller.with(|state, _, _| check(state, &name, &policy))??;
    Ok(Json(InstanceStatus { effects, ..change(&app, name, Some(policy), actor.who).await? }))
}

pub(super) async fn end_autoscaling(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
) -> Result<Json<InstanceStatus>, Failure> {
    Ok(Json(change(&app, name, None, actor.who).await?))
}

/// Refuses a policy that the instance cannot follow. Returns the warnings.
fn check(state: &Desired, name: &str, policy: &Autoscaling) -> Result<Vec<String>, ApiError> {
    let instance = state.instances.get(name).ok_or_else(|| no_instance(name))?;
    let edition = state.becomes(instance).unwrap_or(instance.edition);
    if let Some(limits) = state.limits.get(name) {
        let text = format!("specification {} fixes the size of {name}", limits.spec.name);
        return Err(ApiError::new(ErrorCode::Conflict, text)
            .hint(format!("first `pollux instance set {name} --spec none`")));
    }
    if policy.shards.is_some() && edition != Edition::Cluster {
        let text = format!("instance {name} is of the {edition} edition, which has one shard");
        let hint = format!(
            "name bounds for maxmemory, or first `pollux instance set {name} --edition cluster`"
        );
        return Err(ApiError::new(ErrorCode::Conflict, text).hint(hint));
    }
    let has_limit = instance.params.get("maxmemory").is_some_and(|bytes| bytes != "0");
    let warning = || format!("{name} has no maxmemory, so only its CPU time adds shards");
    Ok(Vec::from_iter((!has_limit && policy.maxmemory.is_none()).then(warning)))
}

async fn change(
    app: &App,
    name: String,
    policy: Option<Autoscaling>,
    by: String,
) -> Result<InstanceStatus, ApiError> {
    if find(app, &name)?.autoscaling.map(|it| it.policy) != policy {
        let command = Command::SetAutoscaling { name: name.clone(), policy, by };
        check_understood(&app.controller, &command, UPGRADE_HINT).await?;
        commit(&app.controller, command).await?;
    }
    find(app, &name).map_err(after_commit)
}
