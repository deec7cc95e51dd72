//! Any config server answers people and programs with a token: one that does not lead asks the leader for them.
//!
//! ```text
//!   browser --cookie--> follower --secret, x-pollux-for: session HASH--> leader: knows the person, their rights, the audit log
//!           <-----------         <--------------------------------------
//! ```
//!
//! Processes and the command line follow the leader themselves, so they get its address (421).
//!
//! What needs rights is answered only by a leader that a majority follows at that moment.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::routes::Route;
use api::{ApiError, CSRF_HEADER, ErrorCode, SESSION_COOKIE};
use auth::claim::{Claim, Credential, FOR_HEADER, FROM_HEADER, SITE_HEADER};
use auth::hash_of;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use base::clock;
use planner::state::State;
use tokio::time::{timeout, timeout_at};

use super::app::App;

/// How long a leader is looked for: an election takes about a second.
const LOOK: Duration = Duration::from_secs(5);
/// How long a leader may be without an answer from most of the others until it refuses what needs rights.
const CONFIRM: Duration = Duration::from_secs(2);
/// Longest wait for an answer. Some changes are answered when they are done.
const READ: Duration = Duration::from_secs(15);
const CHANGE: Duration = Duration::from_secs(300);
/// Whoever has signed in here is known here within this.
const FOLLOW: Duration = Duration::from_secs(2);
const REFUSAL_BYTES_MAX: usize = 64 << 10;

/// What is passed on of a request, and what is not of an answer: that is between two neighbours.
const FORWARDED: [&str; 4] = ["accept", "content-type", "cookie", CSRF_HEADER];
const HOP_BY_HOP: [&str; 3] = ["connection", "keep-alive", "transfer-encoding"];

/// Whether the leader is to answer this request, and the caller cannot be sent there.
pub(super) fn is_due(app: &App, route: Option<&Route>, claim: &Claim, signs_in: bool) -> bool {
    let is_followed = match claim.credential {
        Credential::Session(_) | Credential::Token { .. } => false,
        Credential::Nothing => !signs_in,
        Credential::Secret => true,
    };
    let is_local = route.is_none_or(|route| route.is_local && !route.needs_rights());
    !is_followed && !is_local && !claim.is_forwarded && !leads(app)
}

fn leads(app: &App) -> bool {
    app.controller.with(|_, _, _| ()).is_ok()
}

/// Fails unless this server certainly leads. A leader that is cut off misses the changes of its successor.
/// `claim`: the fact that depends on those changes, for the error.
pub(super) async fn check_leads(app: &App, claim: &str) -> Result<(), ApiError> {
    let deadline = Instant::now() + CONFIRM;
    loop {
        // If another one leads by now, whoever has forwarded the request goes there.
        app.controller.with(|_, _, _| ())?;
        if app.controller.consensus.certainly_leads().await {
            return Ok(());
        }
        if Instant::now() >= deadline {
            let text = format!(
                "this config server does not reach most of the others, so it cannot know whether {claim}"
            );
            return Err(ApiError::new(ErrorCode::NoLeader, text).hint(
                "ask another config server; this one still shows states, figures and events",
            ));
        }
        _ = timeout_at(deadline.into(), app.controller.changed()).await;
    }
}

/// What came of one call.
enum Outcome {
    Answer(Response),
    /// The server does not lead, or was not reached: nothing has been done.
    Nothing,
    /// It may have been done.
    Unknown(String),
}

/// The leader's answer; `None`: this server leads by now.
pub(super) async fn to_leader(
    app: &App,
    claim: &Claim,
    parts: &Parts,
    body: &Bytes,
) -> Result<Option<Response>, ApiError> {
    let deadline = Instant::now() + LOOK;
    loop {
        if leads(app) {
            return Ok(None);
        }
        let servers = app.controller.consensus.servers();
        let leader = servers.leader_address().filter(|_| servers.leader != Some(servers.own_id));
        if let Some(leader) = leader {
            match ask(app, &leader, claim, parts, body).await {
                Outcome::Answer(response) => {
                    until_known(app, response.headers()).await;
                    return Ok(Some(response));
                }
                Outcome::Unknown(why) if !parts.method.is_safe() => {
                    let text = format!("config server {leader} has not confirmed it: {why}");
                    return Err(ApiError::new(ErrorCode::Timeout, text)
                        .hint("it may have been carried out; look before you ask again"));
                }
                Outcome::Nothing | Outcome::Unknown(_) => {}
            }
        }
        if Instant::now() >= deadline {
            let text = "the config servers have no leader at present, or it does not answer";
            return Err(ApiError::new(ErrorCode::NoLeader, text).hint("ask again in a moment"));
        }
        _ = timeout_at(deadline.into(), app.controller.changed()).await;
    }
}

async fn ask(app: &App, leader: &str, claim: &Claim, parts: &Parts, body: &Bytes) -> Outcome {
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let mut headers = HeaderMap::new();
    for name in FORWARDED {
        if let Some(value) = parts.headers.get(name) {
            headers.insert(HeaderName::from_static(name), value.clone());
        }
    }
    let from = claim.from.map_or(String::new(), |from| from.to_string());
    let request = app
        .peers
        .call(parts.method.clone(), leader, path)
        .headers(headers)
        .header(FOR_HEADER, claim.credential.to_header())
        .header(FROM_HEADER, from)
        .header(SITE_HEADER, &claim.site)
        .body(body.clone());
    let patience = if parts.method.is_safe() { READ } else { CHANGE };
    let answer = match timeout(patience, request.send()).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(error)) if error.is_connect() || error.is_builder() => return Outcome::Nothing,
        Ok(Err(error)) => return Outcome::Unknown(error.to_string()),
        Err(_) => return Outcome::Unknown(format!("no answer in {} s", patience.as_secs())),
    };
    let (mut head, rest) = axum::http::Response::<reqwest::Body>::from(answer).into_parts();
    for name in HOP_BY_HOP {
        head.headers.remove(name);
    }
    let rest = Body::new(rest);
    match head.status {
        StatusCode::MISDIRECTED_REQUEST => Outcome::Nothing,
        // It may be about to lead.
        StatusCode::SERVICE_UNAVAILABLE => {
            let text = to_bytes(rest, REFUSAL_BYTES_MAX).await.unwrap_or_default();
            let refusal = serde_json::from_slice(&text).ok();
            match refusal.is_some_and(|error: ApiError| error.code == ErrorCode::NoLeader) {
                true => Outcome::Nothing,
                false => Outcome::Answer(Response::from_parts(head, Body::from(text))),
            }
        }
        _ => Outcome::Answer(Response::from_parts(head, rest)),
    }
}

/// Waits until this server knows the session that the answer begins, if it begins one: the next request may be answered here.
async fn until_known(app: &App, headers: &HeaderMap) {
    let lines = headers.get_all(header::SET_COOKIE).iter().map(HeaderValue::to_str);
    let mut cookies = lines.filter_map(|line| line.ok()?.split(';').next()?.split_once('='));
    let Some((_, session)) =
        cookies.find(|(name, value)| name.starts_with(SESSION_COOKIE) && !value.is_empty())
    else {
        return;
    };
    let hash = hash_of(session);
    let mut state = app.controller.consensus.watch();
    let known = async {
        let is_known = |state: &Arc<State>| state.people.session(&hash, clock::unix_ms()).is_some();
        state.wait_for(is_known).await.is_ok()
    };
    // Too late it is known a moment after the answer, which does little harm.
    drop(timeout(FOLLOW, known).await);
}
