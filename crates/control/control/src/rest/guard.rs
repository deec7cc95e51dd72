//! What every request passes before its handler.
//!
//! ```text
//!   what does it show? -> page of ours? -+-> who is it? -> may they? -> certificate -> body -> handler -> cut down -> audit log
//!                                        '-> this server does not lead: the leader does the rest
//! ```

use std::time::Duration;

use api::routes::{self, Route, Rule};
use api::{ApiError, ErrorCode, PersonRole};
use auth::claim::Claim;
use auth::{Actor, sessions};
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{ConnectInfo, MatchedPath, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use tokio::time::{Instant, timeout_at};
use trust::{Name, Role};

use super::app::App;
use super::failure::Failure;
use super::listener::Caller;
use super::scope::Share;
use super::trail::Draft;
use super::{access, forward, scope};
use crate::consensus::BODY_BYTES_MAX;

/// Largest body of a request that is not Raft's: the report of a host with thousands of nodes.
const REQUEST_BYTES_MAX: usize = 4 << 20;
/// The timeout for the whole body of an unknown caller. For a known caller, the timeout between two parts of the body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest text of axum's own refusals.
const REFUSAL_BYTES_MAX: usize = 4096;
/// Longest body of a caller who is not known: a password, or the request of a host that joins. 256 of them may come at once.
const UNKNOWN_BYTES_MAX: usize = 64 << 10;

/// Every request passes here first. Internal ones prove cluster and secret, and by a certificate who they are; others are made by
/// somebody who may. Only then is the body read, with a bound on its size and on the time that it takes.
pub(super) async fn guard(
    State(app): State<App>,
    ConnectInfo(caller): ConnectInfo<Caller>,
    mut request: Request,
    next: Next,
) -> Result<Response, Failure> {
    let matched = request.extensions().get::<MatchedPath>().cloned();
    let route = matched.as_ref().and_then(|it| app.routes.find(request.method(), it.as_str()));
    let is_safe = request.method().is_safe();
    let rule = route.map_or_else(|| rule_of_others(&app, matched.as_ref(), is_safe), |it| it.rule);
    let signs_in = route.is_some_and(|it| it.rule == Rule::Newcomer && is_of_session(it.path));
    let claim = Claim::of(&app.auth, caller.peer, request.headers(), rule, signs_in)?;
    if !is_safe {
        claim.check_origin(&app.auth, request.headers(), signs_in)?;
    }
    if forward::is_due(&app, route, &claim, signs_in) {
        // The leader decides who it is. What this server knows is enough to bound what strangers cost.
        let is_known = claim.identify(&app.auth).is_ok_and(|actor| actor.role.is_some());
        if is_known {
            caller.admission.authenticate();
        }
        let (parts, body) = read(request, route, is_known).await?;
        if let Some(response) = forward::to_leader(&app, &claim, &parts, &body).await? {
            return Ok(response);
        }
        request = Request::from_parts(parts, Body::from(body));
    }
    let actor = claim.identify(&app.auth)?;
    let is_known = actor.role.is_some() || claim.is_forwarded;
    if is_known {
        caller.admission.authenticate();
    }
    let share = match admit(&app, &actor, (route, rule), is_safe, request.uri()) {
        Ok(share) => share,
        Err(error) => {
            let (parts, _) = request.into_parts();
            let draft = route.and_then(|route| Draft::of(&app, &actor, route, &parts, None));
            if let Some(draft) = draft {
                draft.refused(&app, &error);
            }
            return Err(error.into());
        }
    };
    if !actor.has_secret && route.is_some_and(Route::needs_rights) {
        // After the look at their rights: nobody else led until then, and could withdraw them.
        forward::check_leads(&app, "the session or token still holds").await?;
    }
    if app.signer.is_some()
        && let Err(error) = check_name(caller.name.as_ref(), request.uri().path())
    {
        let mut response = Failure::from(error).into_response();
        // Who gets a certificate meanwhile can show it on a new connection only.
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        return Ok(response);
    }
    sessions::record_use(&app.auth, &actor);
    let (parts, body) = read(request, route, is_known).await?;
    answer(&app, &actor, route, share, (parts, body), next).await
}

fn is_of_session(path: &str) -> bool {
    path.starts_with(routes::SESSION.route.path)
}

/// Who may ask for what is not there. Strangers do not learn whether it is where only others may ask.
fn rule_of_others(app: &App, matched: Option<&MatchedPath>, is_safe: bool) -> Rule {
    let is_here = |route: &Route| matched.is_some_and(|path| path.as_str() == route.path);
    let mut routes = app.routes.all().iter();
    match routes.any(|route| is_here(route) && route.rule == Rule::Process) {
        true => Rule::Process,
        false if is_safe => Rule::Anyone,
        false => Rule::Role(PersonRole::Viewer),
    }
}

/// Whether the caller may make this request at all, and how much of the answer is theirs.
fn admit(
    app: &App,
    actor: &Actor,
    (route, rule): (Option<&Route>, Rule),
    is_safe: bool,
    uri: &Uri,
) -> Result<Share, ApiError> {
    let Some(route) = route else {
        return actor.check(rule, is_safe, || true).map(|()| Share::All);
    };
    let is_open = || {
        route.is_page()
            || route.is_always_open
            || !app.controller.consensus.state().people.is_reading_closed
    };
    actor.check(rule, is_safe, is_open)?;
    match rule {
        Rule::Newcomer | Rule::Process => Ok(Share::All),
        Rule::Anyone | Rule::Role(_) | Rule::Data(_) => scope::check(app, actor, route, uri),
    }
}

/// Has the handler answer, and writes down what came of it.
async fn answer(
    app: &App,
    actor: &Actor,
    route: Option<&Route>,
    share: Share,
    (parts, body): (Parts, Bytes),
    next: Next,
) -> Result<Response, Failure> {
    let draft = route.and_then(|route| Draft::of(app, actor, route, &parts, Some(&body)));
    let is_change = draft.is_some();
    let reach =
        route.map_or(Ok(()), |route| scope::check_body(app, actor, route, &parts.uri, &body));
    if let Err(error) = reach {
        if let Some(draft) = draft {
            draft.refused(app, &error);
        }
        return Err(error.into());
    }
    let mut request = Request::from_parts(parts, Body::from(body));
    request.extensions_mut().insert(actor.clone());
    let is_api = route.is_some_and(|route| route.path.starts_with("/v1/"));
    let (app, actor) = (app.clone(), actor.clone());
    let handling = async move {
        let response = in_our_form(next.run(request).await).await;
        let mut response = scope::cut(&app, &actor, share, response).await;
        if is_api {
            keep_to_caller(response.headers_mut());
        }
        match draft {
            Some(draft) => draft.end(&app, response).await,
            None => response,
        }
    };
    if !is_change {
        return Ok(handling.await);
    }
    // In a task of its own: a request ends when its client hangs up, and the log must tell what came of it nevertheless.
    let handled = tokio::spawn(handling).await;
    handled.map_err(|error| ApiError::new(ErrorCode::Internal, error.to_string()).into())
}

/// Answers may hold keys and tokens: no browser writes them to its disk, or takes JSON for a page.
fn keep_to_caller(headers: &mut HeaderMap) {
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
}

/// `path`: as the table has it.
fn body_bytes_max(path: &str, is_known: bool) -> usize {
    match path {
        _ if !is_known => UNKNOWN_BYTES_MAX,
        path if path.starts_with("/v1/raft/") => *BODY_BYTES_MAX,
        path if path.contains("/access") => access::BODY_BYTES_MAX,
        // The plan of a restore has the allow-list.
        "/v1/hosts/{host}/transfer" => access::BODY_BYTES_MAX,
        _ => REQUEST_BYTES_MAX,
    }
}

async fn read(
    request: Request,
    route: Option<&Route>,
    is_known: bool,
) -> Result<(Parts, Bytes), ApiError> {
    let bytes_max = body_bytes_max(route.map_or("", |route| route.path), is_known);
    let (parts, body) = request.into_parts();
    let body = read_body(body, bytes_max, is_known).await?;
    let is_program = route.is_some_and(|route| route.is(routes::UPLOAD_PROGRAM));
    if is_program || parts.uri.path().starts_with("/v1/raft/") {
        return Ok((parts, body));
    }
    // Decoded here, once: the check of rights, the audit log and the handler must read the same JSON.
    Ok((parts, base::text_file::decode(&body).map_or(body, Bytes::from)))
}

/// A known caller may be as slow as its line, as long as bytes keep arriving.
async fn read_body(body: Body, bytes_max: usize, is_known: bool) -> Result<Bytes, ApiError> {
    let (mut stream, mut bytes) = (body.into_data_stream(), Vec::new());
    let mut deadline = Instant::now() + BODY_TIMEOUT;
    loop {
        match timeout_at(deadline, stream.next()).await {
            Ok(None) => return Ok(bytes.into()),
            Ok(Some(Ok(part))) if bytes.len() + part.len() <= bytes_max => {
                bytes.extend_from_slice(&part);
            }
            Ok(Some(_)) => {
                let text = format!("the body breaks off, or is larger than {bytes_max} bytes");
                return Err(ApiError::new(ErrorCode::TooLarge, text));
            }
            Err(_) => {
                let text = format!("the body did not arrive in {} s", BODY_TIMEOUT.as_secs());
                return Err(ApiError::new(ErrorCode::Slow, text));
            }
        }
        if is_known {
            deadline = Instant::now() + BODY_TIMEOUT;
        }
    }
}

/// Converts axum's plain-text refusals (a path that is not UTF-8, a query that does not parse) to an [`ApiError`].
async fn in_our_form(response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes);
    let is_ours = kind.is_some_and(|kind| {
        kind.starts_with(b"application/json") || kind.starts_with(b"text/html")
    });
    if !response.status().is_client_error() || is_ours {
        return response;
    }
    let text = to_bytes(response.into_body(), REFUSAL_BYTES_MAX).await.unwrap_or_default();
    let text = String::from_utf8_lossy(&text).into_owned();
    Failure::from(ApiError::new(ErrorCode::Invalid, text)).into_response()
}

/// Checks the certificate for an internal route. An agent may act only for its own host, and Raft needs a config server.
/// An agent without a certificate may only request a certificate.
fn check_name(name: Option<&Name>, path: &str) -> Result<(), ApiError> {
    let host = path.strip_prefix("/v1/hosts/").and_then(|rest| rest.split_once('/'));
    let is_allowed = match (host, name) {
        (Some((_, "certificates")), None) => true,
        (Some((host, _)), Some(name)) => name.role == Role::Agent && name.id == host,
        (None, Some(name)) if path.starts_with("/v1/raft/") => name.role == Role::Config,
        (Some(_), None) => false,
        (None, _) => !path.starts_with("/v1/raft/"),
    };
    let refusal = || {
        let shown = name.map_or("no certificate".to_owned(), |name| format!("the one of {name}"));
        let text = format!(
            "{path} is for processes of the cluster with their certificate, and this call shows {shown}"
        );
        ApiError::new(ErrorCode::Unauthorized, text)
    };
    is_allowed.then_some(()).ok_or_else(refusal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_are_as_long_as_their_route_needs() {
        for (path, is_known, expect) in [
            ("/v1/raft/{message}", true, *BODY_BYTES_MAX),
            ("/v1/access/groups/{name}", true, access::BODY_BYTES_MAX),
            ("/v1/instances/{name}/access", true, access::BODY_BYTES_MAX),
            ("/v1/instances", true, REQUEST_BYTES_MAX),
            ("/v1/instances/{name}/access", false, UNKNOWN_BYTES_MAX),
            ("/v1/join", false, UNKNOWN_BYTES_MAX),
            ("", false, UNKNOWN_BYTES_MAX),
        ] {
            assert_eq!(body_bytes_max(path, is_known), expect, "{path} {is_known}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_body_of_a_known_caller_is_read_while_it_makes_progress() {
        for (pause_seconds, bytes_max, is_known, expect) in [
            (9, 10, true, Ok(10)),
            (9, 9, true, Err(ErrorCode::TooLarge)),
            (11, 10, true, Err(ErrorCode::Slow)),
            (9, 10, false, Err(ErrorCode::Slow)),
            (1, 10, false, Ok(10)),
        ] {
            let parts = futures_util::stream::iter(0..5).then(move |_| async move {
                tokio::time::sleep(std::time::Duration::from_secs(pause_seconds)).await;
                Ok::<_, std::io::Error>("ab")
            });
            let read = read_body(Body::from_stream(parts), bytes_max, is_known).await;
            let found = read.map(|body| body.len()).map_err(|error| error.code);
            assert_eq!(found, expect, "{pause_seconds} {bytes_max} {is_known}");
        }
    }
}
