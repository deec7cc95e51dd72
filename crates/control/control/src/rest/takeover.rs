//! The takeover: this config server founds a new group without the lost majority, or rejoins the group that another one has founded.

use std::time::Duration;

use api::{ApiError, AuditEntry, ClusterStatus, ErrorCode, TakeoverPlan, TakeoverRequest, routes};
use auth::Actor;
use axum::body::Bytes;
use axum::extract::State;
use axum::{Extension, Json};
use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use planner::config_recovery::model::is_of_later_group;
use planner::config_recovery::takeover::{self, Refusal, Survey};
use planner::state::{AdministrationChange, Command, State as DesiredState};

use super::app::App;
use super::failure::{Failure, parse};
use crate::consensus::GroupId;
use crate::probe;
use crate::roster::Member;
use crate::takeover::{Departure, NewGroup};

/// A config server that has answered in the last seconds answers again within this.
const ANSWER: Duration = Duration::from_secs(5);

pub(super) async fn preview(
    State(app): State<App>,
    body: Bytes,
) -> Result<Json<TakeoverPlan>, Failure> {
    let request: TakeoverRequest = parse(&body)?;
    Ok(Json(plan(&app, &app.controller.consensus.state(), &request.zone).await?))
}

/// Answers when the log of the new group is on the disk. The server then restarts in that group.
pub(super) async fn take_over(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Json<TakeoverPlan>, Failure> {
    let request: TakeoverRequest = parse(&body)?;
    let consensus = &app.controller.consensus;
    let (state, members) = (consensus.state(), consensus.servers().members);
    let plan = plan(&app, &state, &request.zone).await?;
    let first = (*state).clone().after_takeover(
        &plan,
        members.clone(),
        consensus.voters(),
        base::clock::unix_ms(),
    );
    let group = GroupId::random().map_err(not_founded)?;
    let new = NewGroup { group, revision: first.revision, members };
    let from = format!(
        "the state of config server {} (revision {}): {} takes over from {}, as {} has ordered",
        plan.server,
        plan.revision,
        plan.survivors(),
        plan.lost(),
        actor.who
    );
    // The guard's entry for this request goes to the old group, which commits nothing.
    let route = routes::TAKE_OVER.route;
    let entry = AuditEntry {
        what: format!("{} {}", route.method, route.path),
        details: serde_json::to_string(&request).expect("plain data always has a JSON form"),
        result: "ok".to_owned(),
        ..actor.audit_entry()
    };
    let commands = vec![
        Command::Restore { state: Box::new(first), from },
        Command::ChangeAdministration(AdministrationChange::Audit(Box::new(entry))),
    ];
    new.stage_founder(&app.options, commands).await.map_err(not_founded)?;
    app.depart(Departure::Founds(new))?;
    Ok(Json(plan))
}

fn not_founded(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::Internal, format!("the new group was not founded: {error}"))
        .hint("nothing was changed; check the disk of this config server, and ask again")
}

async fn plan(app: &App, state: &DesiredState, zone: &str) -> Result<TakeoverPlan, ApiError> {
    let consensus = &app.controller.consensus;
    let own = consensus.roster().status(consensus, app.cluster);
    let others = own.members.iter().filter(|member| member.id != own.server && member.answers());
    let others = join_all(others.map(|member| ask(app, &member.address))).await;
    let mut survey = Survey::new(state, own, &app.reports.all());
    survey.confirmed = app.controller.confirmed();
    survey.others = others.into_iter().collect::<Result<_, _>>()?;
    let refused = |refusal: Refusal| {
        let code = match refusal {
            Refusal::Newer { .. } => ErrorCode::Stale,
            Refusal::UnknownZone(_) => ErrorCode::NotFound,
            _ => ErrorCode::Conflict,
        };
        ApiError::new(code, refusal.to_string()).hint(refusal.advice())
    };
    // Probes take time, so they come only if nothing else speaks against the takeover.
    takeover::plan(state, &survey, zone).map_err(refused)?;
    if app.options.probes {
        let probe = |address: String| async { probe::serves(&address).await.then_some(address) };
        let probes = stream::iter(survey.addresses(state)).map(probe);
        let answers: Vec<_> = probes.buffer_unordered(probe::PROBES_COUNT_MAX).collect().await;
        answers.into_iter().flatten().for_each(|address| survey.note_answer(address));
    }
    takeover::plan(state, &survey, zone).map_err(refused)
}

/// The group as another config server sees it, and the revision of that server's state.
async fn ask(app: &App, address: &str) -> Result<(ClusterStatus, u64), ApiError> {
    let asked = async {
        let view = app.peers.request(routes::CLUSTER, address).timeout(ANSWER).send().await?;
        let member = app.peers.request(routes::SERVER_MEMBER, address).timeout(ANSWER).send();
        let member: Member = member.await?.error_for_status()?.json().await?;
        let view: ClusterStatus = view.error_for_status()?.json().await?;
        Ok::<_, reqwest::Error>((view, member.revision.unwrap_or(0)))
    };
    asked.await.map_err(|error| {
        let text = format!("config server {address} is alive, and its state is not known: {error}");
        ApiError::new(ErrorCode::Conflict, text).hint("ask again, or stop that config server")
    })
}

/// The leader of a group that a takeover has founded asks this server to join it.
pub(super) fn rejoin(app: &App, new: NewGroup) -> Result<(), ApiError> {
    if app.controller.consensus.group() == Some(new.group) {
        return Ok(());
    }
    // After two takeovers from one state, neither side yields.
    if !is_of_later_group(new.revision, known_revision(app)?) {
        return Err(ApiError::new(ErrorCode::Stale, "the group of this server is not older"));
    }
    if !new.members.contains_key(&app.options.server_id) {
        return app.depart(Departure::Superseded(new.members.into_values().collect()));
    }
    app.depart(Departure::Rejoins(new))
}

/// The newest revision that this server's group is known to have reached, even if the server still waits for the log.
pub(super) fn known_revision(app: &App) -> Result<u64, ApiError> {
    let joined = NewGroup::read(&app.options.dir)
        .map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()))?;
    Ok(app.controller.consensus.state().revision.max(joined.map_or(0, |joined| joined.revision)))
}
