//! `POST /v1/instances/{name}/scale`: another size for an instance, while clients work.

use api::{ApiError, ErrorCode, ScalePlan, ScaleRequest};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use cluster::resharding::model::SlotChange;
use cluster::resharding::scaling::{self, Plan, moves};
use cluster::restore::model::ShardChange;
use cluster::state::{Command, Shard};

use super::app::App;
use super::commit::not_proposed;
use super::failure::{Failure, parse};
use super::fit;
use super::instances::{hash_seed, no_instance, taken_ports};
use crate::consensus::ProposeError;

pub(super) async fn scale(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<ScalePlan>, Failure> {
    Ok(Json(order(&app, &name, &parse(&body)?).await?))
}

/// Checks the new size, and orders it unless the request is a dry run.
pub(super) async fn order(
    app: &App,
    name: &str,
    request: &ScaleRequest,
) -> Result<ScalePlan, ApiError> {
    let Plan { commands, steps } = plan(app, name, request)?;
    let warnings = fit::judge(fit::check(app, name, &commands).await?, request.force)?;
    let moves = app.controller.with(|state, observed, _| {
        Some(moves(state, observed, state.instances.get(name)?, request.shards?))
    })?;
    if !request.dry_run {
        commit_plan(app, name, commands, request.force).await?;
    }
    Ok(ScalePlan { instance: name.to_owned(), steps, moves: moves.unwrap_or_default(), warnings })
}

/// The commands for what differs from how the instance is meant to be.
pub(super) fn plan(app: &App, name: &str, request: &ScaleRequest) -> Result<Plan, ApiError> {
    let Plan { commands, steps } = app.controller.with(|state, _, _| {
        let instance = state.instances.get(name).filter(|instance| !instance.deleting);
        let plan = scaling::plan(state, instance.ok_or_else(|| no_instance(name))?, request);
        plan.map_err(|why| ApiError::new(ErrorCode::Invalid, why))
    })??;
    let commands = commands.into_iter().map(|command| furnished(app, command));
    Ok(Plan { commands: commands.collect::<Result<_, _>>()?, steps })
}

/// Commits the commands of a plan. Nodes, proxies and slots come and go one by one after that.
pub(super) async fn commit_plan(
    app: &App,
    name: &str,
    commands: Vec<Command>,
    force: bool,
) -> Result<(), ApiError> {
    for command in commands {
        app.controller.commit(&command).await.map_err(|error| match error {
            ProposeError::Rejected(rejected) => fit::refusal(app, rejected),
            error => not_proposed(app, error),
        })?;
    }
    if force && app.controller.consensus.state().scalings.contains_key(name) {
        let command = ShardChange::ForceScaling { name: name.to_owned() }.into();
        match app.controller.commit(&command).await {
            // The scaling is over, or an older config server takes part: then no scaling is given up.
            Ok(_) | Err(ProposeError::Rejected(_)) => {}
            Err(error) => return Err(not_proposed(app, error)),
        }
    }
    app.controller.step().await;
    Ok(())
}

/// Adds what new shards need and applying a command cannot find out.
fn furnished(app: &App, command: Command) -> Result<Command, ApiError> {
    let Command::ChangeSlots(SlotChange::SetShards { name, shards, .. }) = command else {
        return Ok(command);
    };
    let state = app.controller.consensus.state();
    let known = state.instances.get(&name).and_then(|it| state.shards.get(it.shards.first()?));
    let hash_seeds = vec![known.map_or_else(hash_seed, |it| it.hash_seed); usize::from(shards)];
    let silent = fit::avoided_hosts(app, known.map_or(1, Shard::nodes_wanted))?;
    let taken = taken_ports(app)?;
    Ok(Command::ChangeSlots(SlotChange::SetShards { name, shards, hash_seeds, silent, taken }))
}
