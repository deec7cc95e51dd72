//! Replaces a shard whose nodes have all lost their data, while the other shards serve: see [`planner::restore::lost`].

use api::{ApiError, Event, OperationKind, RestoreShard};
use auth::Actor;
use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, Query, State};
use base::ShardId;
use planner::operations::model::{Operation, Phase};
use planner::restore::lost;

use super::app::App;
use super::failure::parse;
use super::operations::{self, JobAnswer};
use super::recovery::Forcing;
use crate::changes::commit::commit;
use crate::changes::facts::taken_ports;
use crate::operations::lost_shard::lost_shard;

/// Replaces the shard by an empty one if it is lost. Returns the event, which names the new shard.
pub(super) async fn begin_empty(app: &App, id: ShardId) -> Result<Option<Event>, ApiError> {
    let taken = taken_ports(&app.controller)?;
    let command = app.controller.with(|state, observed, now| {
        let shard = state.shards.get(&id).filter(|shard| lost::is_lost(state, observed, shard))?;
        let reason = format!("a person accepted the loss of the data of slots {}", shard.slots);
        Some(lost::replacement(state, observed, shard, (None, reason), taken, now))
    })?;
    let Some(command) = command else { return Ok(None) };
    let event = commit(&app.controller, command).await?.event;
    Ok(event.and_then(|event| app.controller.consensus.state().event(event).cloned()))
}

/// `POST /v1/instances/{name}/restore-shard`
pub(super) async fn restore(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(name): Path<String>,
    Query(Forcing { force }): Query<Forcing>,
    body: Bytes,
) -> JobAnswer {
    let request: RestoreShard = parse(&body)?;
    let (store, archived) = app.controller.with(|state, observed, _| {
        let shard = lost_shard(state, observed, &name, request.shard)?;
        // A restore that has failed is tried again from the same archive.
        let archived = state.seeds.get(&shard.id).map_or(shard.id, |seed| seed.shard);
        Ok::<_, ApiError>((state.backups_of(&name).policy.store, archived))
    })??;
    let kind = if request.dry_run { OperationKind::Query } else { OperationKind::RestoreShard };
    let text = format!("restore {} of {name}", request.shard);
    let phase = Phase::PlanShard { store, archived, request, force };
    operations::begin(&app, Operation::new(kind, Some(&name), text, &actor.who, phase)).await
}
