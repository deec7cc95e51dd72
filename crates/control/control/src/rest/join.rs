//! How hosts become part of the cluster: invitations, and the exchange in which a host redeems one.
//!
//! The token is all that a stranger has to show, so it is compared in constant time, and nothing is told before it is right.

use api::{
    ApiError, CreateInvite, ErrorCode, INVITE_HOSTS, INVITE_SECONDS_MAX, InviteStatus, Invited,
    JoinAnswer, JoinRequest, JoiningHost, Token, is_name,
};
use auth::is_same_secret;
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use base::{UnixMs, clock, hex};
use planner::hosts::model::{Invite, Speaker};
use planner::orders::trust_order;
use planner::state::{Command, HOSTS_COUNT_MAX};
use sha2::{Digest as _, Sha256};
use trust::PIN_DIGITS;

use super::app::App;
use super::failure::{Failure, parse};
use super::hosts::{check_lost, machine_of};
use crate::changes::commit::{commit, not_proposed};

/// A machine that has joined keeps its name for so long without a report, ms: it has to start its agent and get a certificate first.
const FIRST_REPORT_MS: u64 = 60_000;

/// Makes a token. Its secret part is in the answer and nowhere else.
pub(super) async fn invite(
    State(app): State<App>,
    body: Bytes,
) -> Result<(StatusCode, Json<Invited>), Failure> {
    let request: CreateInvite =
        if body.is_empty() { CreateInvite::default() } else { parse(&body)? };
    if !(1..=HOSTS_COUNT_MAX).contains(&(request.hosts.unwrap_or(INVITE_HOSTS) as usize)) {
        let text = format!("hosts: 1 to {HOSTS_COUNT_MAX}");
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    if !(1..=INVITE_SECONDS_MAX).contains(&request.seconds) {
        let text = format!("seconds: 1 to {INVITE_SECONDS_MAX}");
        return Err(ApiError::new(ErrorCode::Invalid, text).into());
    }
    let random = base::random::bytes::<20>().map_err(|error| {
        ApiError::new(ErrorCode::Internal, format!("no random numbers: {error}"))
    })?;
    let authority = match &app.signer {
        Some(_) => Some(pin(&app)?),
        None => None,
    };
    let token = Token { authority, ..Token::of(random) };
    let expires = UnixMs(clock::unix_ms().0 + request.seconds * 1000);
    let invite = Invite { hash: hash_of(&token), expires };
    let (id, hosts) = (token.id.clone(), request.hosts.unwrap_or(INVITE_HOSTS));
    let limited = Command::InviteHosts { id: id.clone(), invite: invite.clone(), hosts };
    let is_limited =
        request.hosts.is_some() || app.controller.consensus.is_understood(&limited).await;
    let command = if is_limited { limited } else { Command::Invite { id, invite } };
    commit(&app.controller, command).await?;
    let config_servers = app.config_servers();
    let hosts = is_limited.then_some(hosts);
    let invited = Invited { token, expires_at_ms: expires, hosts, config_servers };
    Ok((StatusCode::CREATED, Json(invited)))
}

/// The tokens that are open, without their secrets.
pub(super) async fn invites(State(app): State<App>) -> Result<Json<Vec<InviteStatus>>, Failure> {
    Ok(Json(app.controller.with(|state, _, _| state.open_invites(clock::unix_ms()))?))
}

/// Nobody joins with this token any more.
pub(super) async fn withdraw(
    State(app): State<App>,
    Path(id): Path<String>,
) -> Result<Json<Vec<InviteStatus>>, Failure> {
    commit(&app.controller, Command::WithdrawInvite { id }).await?;
    Ok(Json(app.controller.consensus.state().open_invites(clock::unix_ms())))
}

/// Lets in whoever brings a good token, and tells what its processes need.
pub(super) async fn join(
    State(app): State<App>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<JoinAnswer>, Failure> {
    let request: JoinRequest = parse(&body)?;
    check_token(&app, &request.token)?;
    let machine = machine_of(&headers);
    match request.host {
        Some(host) => admit(&app, request.token.id, host, machine).await?,
        None => count(&app, request.token.id, config_server(machine)).await?,
    }
    Ok(Json(JoinAnswer {
        cluster: app.cluster,
        secret: app.secret.to_string(),
        config_servers: app.config_servers(),
        sentinel_password: app.sentinel_password.as_deref().map(str::to_owned),
        authorities: app.controller.with(|state, _, _| state.trust.certificates())?,
    }))
}

/// Gives a name to a machine that has the cluster's secret and an empty directory.
///
/// The new machine reports no nodes, and the cluster then treats the former nodes as dead. So the claim is refused while
/// the former machine may be alive, or may have data that no other host has.
pub(super) async fn claim(
    State(app): State<App>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<()>, Failure> {
    let JoiningHost { name: host, place } = parse(&body)?;
    check_names(&host, [&place.zone, &place.region])?;
    let nameless = || ApiError::new(ErrorCode::Invalid, "the request names no machine");
    let machine = machine_of(&headers).ok_or_else(nameless)?.to_owned();
    let _one_at_a_time = app.admissions.lock().await;
    let (is_known, speaker, only_here) = app.controller.with(|state, observed, now| {
        let is_running = |node| observed.live_state(state, node, now).is_some();
        let only_here = state
            .shard_only_on(&host, is_running)
            .map(|it| format!("{} of {}", it.id, it.instance));
        (state.hosts.contains_key(&host), state.speaker(&host, Some(&machine)), only_here)
    })?;
    if speaker == Speaker::Known {
        return Ok(Json(()));
    }
    if is_known && check_lost(&app, &host).is_err() {
        return Err(taken(format!("another machine is host {host}, and may be alive")).into());
    }
    if let Some(shard) = only_here {
        let text = format!(
            "the directory is empty, and host {host} may have the only copy of {shard}. Mount its volume. \
             If the volume is lost, run `pollux host remove {host} --lost` on another host"
        );
        return Err(ApiError::new(ErrorCode::Conflict, text).into());
    }
    commit(&app.controller, Command::ClaimHost { host, place, machine }).await?;
    Ok(Json(()))
}

/// By this a new host knows the cluster before it says its token.
fn pin(app: &App) -> Result<String, ApiError> {
    let signer = app.controller.with(|state, _, _| trust_order(state).map(|trust| trust.signer))?;
    let early =
        || ApiError::new(ErrorCode::NoLeader, "the cluster has no authority yet; ask again");
    Ok(signer.ok_or_else(early)?[..PIN_DIGITS].to_owned())
}

fn check_token(app: &App, token: &Token) -> Result<(), ApiError> {
    let now = clock::unix_ms();
    let hash = hash_of(token);
    let is_good = app.controller.with(|state, _, _| {
        let invite = state.invite(&token.id, now);
        invite.is_some_and(|invite| is_same_secret(hash.as_bytes(), invite.hash.as_bytes()))
    })?;
    if is_good {
        return Ok(());
    }
    Err(ApiError::new(ErrorCode::Unauthorized, "the token is not known, or its time is over")
        .hint("make a new one with `pollux host invite` on a host of the cluster"))
}

/// Counts `by` among those who joined with the token.
async fn count(app: &App, id: String, by: String) -> Result<(), ApiError> {
    if !app.controller.with(|state, _, _| state.invite_uses.contains_key(&id))? {
        return Ok(());
    }
    commit(&app.controller, Command::UseInvite { id, by }).await.map(drop)
}

/// How the list of invitations names a config server that joins. One that names no machine is another one each time.
fn config_server(machine: Option<&str>) -> String {
    let who = machine.map_or_else(|| clock::unix_ms().0.to_string(), str::to_owned);
    // The list is open to all, and the identity is the machine's own.
    format!("config server {}", &hex::encode(&Sha256::digest(who.as_bytes()))[..16])
}

/// Gives the name to the host, unless another machine has it that is alive or has only just joined.
async fn admit(
    app: &App,
    invite: String,
    host: JoiningHost,
    machine: Option<&str>,
) -> Result<(), ApiError> {
    let name = host.name.clone();
    check_names(&name, [&host.place.zone, &host.place.region])?;
    // An agent of the first release names no machine.
    let caller = machine.map_or_else(|| format!("{:?}", host.place.address), str::to_owned);
    let mut recent = app.admissions.lock().await;
    let refusal = app.controller.with(|state, observed, now| {
        recent.retain(|name, (_, at)| {
            state.hosts.contains_key(name) && now.ms_since(*at) < FIRST_REPORT_MS
        });
        // A new leader counts the silence from its election.
        let may_live = observed.host_silent_ms(&name, now) < state.timing.host_silent_ms;
        if observed.hosts.contains_key(&name) {
            return may_live.then_some("it is alive");
        }
        // The same machine asks again when it has missed the answer.
        match (recent.get(&name), state.machines.get(&name)) {
            (Some((other, _)), _) => (*other != caller).then_some("it has just joined"),
            (None, Some(known)) if known.id == caller => None,
            (None, _) => (may_live && state.hosts.contains_key(&name)).then_some("it may be alive"),
        }
    })?;
    if let Some(why) = refusal {
        return Err(taken(format!("there is a host {name} already, and {why}")));
    }
    commit_admission(app, invite, host, machine).await?;
    recent.insert(name, (caller, clock::tick()));
    Ok(())
}

fn taken(text: String) -> ApiError {
    ApiError::new(ErrorCode::Exists, text).hint("choose another name with --name")
}

async fn commit_admission(
    app: &App,
    invite: String,
    JoiningHost { name, place }: JoiningHost,
    machine: Option<&str>,
) -> Result<(), ApiError> {
    let wanted = name.clone();
    let mut command =
        Command::AdmitHost { invite: invite.clone(), host: name.clone(), place: place.clone() };
    if let Some(machine) = machine.map(str::to_owned) {
        let named = Command::AdmitMachine { invite, host: name, place, machine };
        if app.controller.consensus.is_understood(&named).await {
            command = named;
        }
    } else {
        // Its agent is of an older version, which names no machine.
        count(app, invite, name).await?;
    }
    let Err(error) = app.controller.commit(&command).await else { return Ok(()) };
    let error = not_proposed(&app.controller, error);
    // Another name helps only where this one is in use; a token that is used up says so itself.
    let is_in_use = app.controller.consensus.state().nodes_of(&wanted).next().is_some();
    Err(if error.code == ErrorCode::Conflict && is_in_use { taken(error.message) } else { error })
}

/// A host has a name; zone and region may be left out.
pub(super) fn check_names(host: &str, places: [&String; 2]) -> Result<(), ApiError> {
    let is_good = is_name(host) && places.iter().all(|name| name.is_empty() || is_name(name));
    if is_good {
        return Ok(());
    }
    let text = format!("{host:?}, {:?}, {:?}: not all are names", places[0], places[1]);
    Err(ApiError::new(ErrorCode::Invalid, text).hint("1 to 64 of a-z, 0-9, '.' and '-'"))
}

/// SHA-256 of the secret part. That is 128 random bits, so nothing slower is needed to protect it.
fn hash_of(token: &Token) -> String {
    hex::encode(&Sha256::digest(token.secret.as_bytes()))
}
