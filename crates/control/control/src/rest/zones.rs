//! `/v1/zones`: lists the zones, and moves masters between the two zones of their instances.

use api::{ApiError, ErrorCode, OperationKind, SwitchZones, ZonePlan, ZoneStatus, ZoneWay};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::{Extension, Json};
use planner::operations::model::{Operation, Phase, ZoneSwitch};
use planner::state::State as Desired;
use planner::zones::model::ZoneChange;
use planner::zones::{plan, view};

use super::app::App;
use super::failure::{Failure, parse};
use crate::changes::commit::not_proposed;
use crate::operations::runner;

pub(super) async fn list(State(app): State<App>) -> Result<Json<Vec<ZoneStatus>>, Failure> {
    let consensus = &app.controller.consensus;
    let servers: Vec<String> = consensus.servers().members.into_values().collect();
    let voters = consensus.voter_addresses();
    Ok(Json(
        app.controller
            .with(|state, observed, now| view::list(state, observed, (&servers, &voters), now))?,
    ))
}

pub(super) async fn failover(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(zone): Path<String>,
    body: Bytes,
) -> Result<Json<ZonePlan>, Failure> {
    let what = (OperationKind::ZoneFailover, format!("fail over to zone {zone}"));
    Ok(Json(begin(&app, &actor, what, &body, |state| plan::failover(state, &zone)).await?))
}

pub(super) async fn failback(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Json<ZonePlan>, Failure> {
    let what = (OperationKind::ZoneFailback, "fail back to the home zones".to_owned());
    Ok(Json(begin(&app, &actor, what, &body, |state| Ok(plan::failback(state))).await?))
}

async fn begin(
    app: &App,
    actor: &Actor,
    (kind, description): (OperationKind, String),
    body: &Bytes,
    switch: impl FnOnce(&Desired) -> Result<ZoneSwitch, ApiError>,
) -> Result<ZonePlan, ApiError> {
    let request: SwitchZones = if body.is_empty() { SwitchZones::default() } else { parse(body)? };
    // To a new leader, a master that has not reported yet looks lost.
    let heard = app.controller.until(|state, observed, now| {
        let have_reported = state.hosts.keys().all(|host| observed.hosts.contains_key(host));
        (have_reported || now.ms_since(observed.leading_since) >= state.timing.gather_ms)
            .then_some(())
    });
    heard.await?;
    let (switch, moves) = app.controller.with(|state, observed, now| {
        let mut switch = switch(state)?;
        let moves = plan::moves(state, observed, &switch, now)?;
        let forced = moves.iter().filter(|one| one.way == ZoneWay::Forced);
        let forced = forced.filter_map(|one| state.shards.get(&one.shard));
        switch.forced = forced.map(|shard| (shard.id, shard.epoch)).collect();
        Ok::<_, ApiError>((switch, moves))
    })??;
    if request.dry_run {
        return Ok(ZonePlan { moves, operation: None });
    }
    if let Some(shard) = switch.forced.keys().next().filter(|_| !request.accept_data_loss) {
        let text = format!("the master of {shard} does not answer, and no replica is in sync");
        let hint = "nothing was changed; --dry-run shows the missing ops, and --accept-data-loss goes on without them";
        return Err(ApiError::new(ErrorCode::NotEligible, text).hint(hint));
    }
    let command = ZoneChange::Fail { zones: switch.after.clone() }.into();
    let operation = Operation::new(kind, None, description, &actor.who, Phase::SwitchZones(switch));
    let begun = runner::begin_with(&app.controller, operation, vec![command]).await;
    let operation = begun.map_err(|error| not_proposed(&app.controller, error))?;
    Ok(ZonePlan { moves, operation })
}
