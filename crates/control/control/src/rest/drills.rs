//! `POST /v1/instances/{name}/drill`: provokes a failure, or says why that must not be.

use std::collections::BTreeSet;

use api::{ApiError, DrillPlan, DrillRequest, ErrorCode};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use planner::drills::model::NetworkDrillChange;
use planner::drills::{self, Refused, SECONDS_DEFAULT, ServerSockets, Wish};
use planner::state::{Command, State as Desired};

use super::app::App;
use super::failure::{Failure, parse};
use crate::changes::commit::{UPGRADE_HINT, check_understood, commit};
use crate::changes::facts::wait_for_masters;

pub(super) async fn drill(
    State(app): State<App>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<DrillPlan>, Failure> {
    let request: DrillRequest = parse(&body)?;
    let voters = app.controller.consensus.voter_addresses();
    let seconds = request.seconds.unwrap_or(SECONDS_DEFAULT);
    let wish =
        Wish { instance: &name, kind: request.kind, seconds, cut_network: request.cut_network };
    wait_for_masters(&app.controller, &name).await?;
    let (drill, mut plan) = app.controller.with(|state, observed, now| {
        let drill = drills::plan(state, observed, wish, &voters, now)
            .map_err(|refused| refusal(&refused))?;
        let plan = describe(state, &drill, &voters, wish);
        Ok::<_, ApiError>((drill, plan))
    })??;
    let command = match request.cut_network {
        true => Command::ChangeNetworkDrill(NetworkDrillChange::Start { drill }),
        false => Command::StartDrill { drill },
    };
    if !request.check_only {
        plan.drill = commit(&app.controller, command).await?.event;
    } else if request.cut_network {
        check_understood(&app.controller, &command, UPGRADE_HINT).await?;
    }
    Ok(Json(plan))
}

/// The sockets of all config servers, for the orders of a cut.
pub(super) fn server_sockets(app: &App) -> ServerSockets {
    let api = app.config_servers().iter().filter_map(|at| at.parse().ok()).collect();
    let mut dns = app.controller.consensus.roster().dns();
    dns.extend(app.dns);
    ServerSockets { api, dns }
}

fn describe(
    state: &Desired,
    drill: &planner::drills::model::Drill,
    voters: &[String],
    wish: Wish<'_>,
) -> DrillPlan {
    let name = wish.instance;
    let others: BTreeSet<&String> = drill.shards(state).map(|shard| &shard.instance).collect();
    DrillPlan {
        drill: None,
        kind: drill.kind,
        instance: name.to_owned(),
        shard: drill.shard,
        master: drill.node,
        process: drill.process,
        hosts: drill.hosts.clone(),
        seconds: drill.ms / 1000,
        others: others.into_iter().filter(|other| *other != name).cloned().collect(),
        config_servers: drills::servers_on(state, &drill.hosts, voters),
        cut_network: wish.cut_network,
        addresses: drills::addresses(state, &drill.hosts),
    }
}

fn refusal(refused: &Refused) -> ApiError {
    let code = match refused {
        Refused::NoInstance(_) => ErrorCode::NotFound,
        Refused::Time | Refused::CutOfProcess => ErrorCode::Invalid,
        _ => ErrorCode::Conflict,
    };
    ApiError::new(code, refused.to_string()).hint(refused.hint())
}
