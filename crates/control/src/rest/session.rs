//! `/v1/session`: people sign in with a password, a link or by their provider, and get a cookie.
//!
//! ```text
//!   POST {name, password} -> attempts -> Argon2 --+
//!   POST {link} ----------> attempts -------------+-> SignIn (state) -> cookie with 256 random bits, whose hash is kept
//!   provider's word (openid.rs) ------------------+
//! ```

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use api::{
    ApiError, ErrorCode, OpenSession, SESSION_COOKIE, SessionStatus, SignIn, SignInWays,
    is_person_name,
};
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::header::SET_COOKIE;
use axum::response::{AppendHeaders, IntoResponse as _, Response};
use axum::{Extension, Json};
use base::{clock, random};
use cluster::users::model::{Hidden, PeopleChange, Proof};

use super::actor::{Actor, forbidden, hash_of, session_cookie};
use super::app::App;
use super::attempts::{Attempts, Whose};
use super::commit::commit;
use super::failure::{Failure, parse, too_often};
use super::passwords::Passwords;
use super::{forward, openid, scope, trail};

/// A browser forgets the cookie when the session has ended at the latest.
const COOKIE_SECONDS: u64 = 7 * 86_400;
/// Digits of a session's hash that people see.
const ID_DIGITS: usize = 16;

/// What the leader remembers of those who sign in.
#[derive(Debug, Default)]
pub(crate) struct SignIns {
    attempts: Mutex<Attempts>,
    pub(super) passwords: Passwords,
    pub(super) jobs: scope::Begun,
    pub(super) discovery: openid::Discovery,
    /// That a session is in use is being written down.
    is_noting: AtomicBool,
}

impl SignIns {
    fn attempts(&self) -> MutexGuard<'_, Attempts> {
        self.attempts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts an attempt to sign in, as failed until [`SignIns::succeeded`] says otherwise.
    pub(super) fn begin(&self, whose: &[Whose]) -> Result<(), ApiError> {
        let begun = self.attempts().begin(whose, clock::tick());
        begun.map_err(|wait| too_often("too many failed attempts to sign in", wait))
    }

    pub(super) fn succeeded(&self, whose: &[Whose]) {
        self.attempts().succeeded(whose);
    }
}

/// Whose attempt it is, by the name that was typed and the address that it comes from.
pub(super) fn attempt(actor: &Actor, name: &str) -> Vec<Whose> {
    let person = is_person_name(name).then(|| Whose::Person(name.to_owned()));
    person.into_iter().chain(actor.from.map(Whose::address)).collect()
}

/// Random bytes as text.
pub(super) fn secret<const BYTES: usize>() -> Result<String, ApiError> {
    random::token::<BYTES>()
        .map_err(|error| ApiError::new(ErrorCode::Internal, format!("no random numbers: {error}")))
}

pub(super) async fn sign_in(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    body: Bytes,
) -> Result<Response, Failure> {
    let request: SignIn = parse(&body)?;
    let (who, how, proven) = match request.link.is_empty() {
        true => {
            let name = request.name.trim().to_ascii_lowercase();
            let proven = by_password(&app, &actor, &name, request.password).await;
            (name, "with a password", proven)
        }
        false => {
            let proven = by_link(&app, &actor, &request.link);
            let who = proven.as_ref().map_or(String::new(), |(who, _)| who.clone());
            (who, "with a link", proven.map(|(_, proof)| proof))
        }
    };
    let begun = match proven {
        Ok(proof) => begin(&app, &actor, &who, proof).await,
        Err(error) => Err(error),
    };
    // Somebody may have typed a password in the place of the name.
    let is_known = app.controller.consensus.state().people.people.contains_key(&who);
    let shown = if is_known { who.as_str() } else { "somebody" };
    match begun {
        Ok((cookie, status)) => {
            trail::signed_in(&app, &actor, shown, how, "ok");
            Ok((AppendHeaders([(SET_COOKIE, cookie)]), Json(status)).into_response())
        }
        Err(error) => {
            // Each of these would be one more entry for nothing.
            if error.code != ErrorCode::TooOften {
                trail::signed_in(&app, &actor, shown, how, &error.message);
            }
            Err(error.into())
        }
    }
}

async fn by_password(
    app: &App,
    actor: &Actor,
    name: &str,
    password: String,
) -> Result<Proof, ApiError> {
    let attempt = attempt(actor, name);
    app.sign_ins.begin(&attempt)?;
    let kept = app.controller.with(|state, _, _| {
        state.people.people.get(name).and_then(|person| person.password.clone())
    })?;
    let is_right = app.sign_ins.passwords.is_right(password, kept.clone()).await?;
    match kept.filter(|_| is_right) {
        Some(kept) => {
            app.sign_ins.succeeded(&attempt);
            Ok(Proof::Password(kept))
        }
        None => {
            let text = "the name or the password is wrong";
            Err(ApiError::new(ErrorCode::Unauthorized, text).hint(
                "an administrator can set another password: `pollux user set NAME --password`",
            ))
        }
    }
}

fn by_link(app: &App, actor: &Actor, link: &str) -> Result<(String, Proof), ApiError> {
    let attempt = attempt(actor, "");
    app.sign_ins.begin(&attempt)?;
    let hash = hash_of(link);
    let person = app.controller.with(|state, _, _| {
        state.people.link(&hash, clock::unix_ms()).map(|link| link.person.clone())
    })?;
    let person = person.ok_or_else(|| {
        let text = "the link was used already, or its time is over";
        ApiError::new(ErrorCode::Unauthorized, text)
            .hint("`pollux user link NAME` makes another one")
    })?;
    app.sign_ins.succeeded(&attempt);
    Ok((person, Proof::Link(hash)))
}

/// Begins a session: the cookie, and what the browser has to know.
pub(super) async fn begin(
    app: &App,
    actor: &Actor,
    person: &str,
    proof: Proof,
) -> Result<(String, SessionStatus), ApiError> {
    let (session, csrf) = (secret::<32>()?, secret::<16>()?);
    let hash = hash_of(&session);
    let change = PeopleChange::SignIn {
        session: hash.clone(),
        person: person.to_owned(),
        csrf: Hidden(csrf),
        from: actor.from.map_or(String::new(), |from| from.to_string()),
        proof,
    };
    commit(app, change).await?;
    let status = status(app, &hash).ok_or_else(nobody)?;
    Ok((cookie(actor, &session_cookie(app), &session, "/", COOKIE_SECONDS), status))
}

/// No script can read it, and no request from a page of others carries it; one that brings the browser back from a provider must.
pub(super) fn cookie(actor: &Actor, name: &str, value: &str, path: &str, seconds: u64) -> String {
    let same_site = if name.starts_with(SESSION_COOKIE) { "Strict" } else { "Lax" };
    let secure = if actor.is_secure() { "; Secure" } else { "" };
    let prefix = actor.prefix();
    format!(
        "{name}={value}; Path={prefix}{path}; Max-Age={seconds}; HttpOnly; SameSite={same_site}{secure}"
    )
}

fn nobody() -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, "nobody is signed in")
}

fn status(app: &App, hash: &str) -> Option<SessionStatus> {
    let state = app.controller.consensus.state();
    let (session, person) = state.people.session(hash, clock::unix_ms())?;
    Some(SessionStatus {
        person: state.people.person(&session.person)?,
        csrf: session.csrf.0.clone(),
        until_ms: session.until,
        needs_old_password: person.password.is_some() && !session.is_by_link,
    })
}

pub(super) async fn show(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
) -> Result<Json<SessionStatus>, Failure> {
    let status = actor.session.and_then(|hash| status(&app, &hash));
    Ok(Json(status.ok_or_else(nobody)?))
}

pub(super) async fn sign_out(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
) -> Result<Response, Failure> {
    let session = actor.session.clone().ok_or_else(nobody)?;
    commit(&app, PeopleChange::EndSession { session }).await?;
    let cookie = cookie(&actor, &session_cookie(&app), "", "/", 0);
    Ok((AppendHeaders([(SET_COOKIE, cookie)]), Json(())).into_response())
}

/// Each server knows it.
pub(super) async fn ways(State(app): State<App>) -> Json<SignInWays> {
    let state = app.controller.consensus.state();
    let openid = state.people.provider.as_ref().map(|provider| provider.name.clone());
    Json(SignInWays { password: state.people.has_password(), openid })
}

/// Those of everybody for an administrator, one's own for others. The newest first.
pub(super) async fn list(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
) -> Result<Json<Vec<OpenSession>>, Failure> {
    let now = clock::unix_ms();
    let mut sessions: Vec<OpenSession> = app.controller.with(|state, _, _| {
        let people = &state.people;
        let sessions = people.sessions.iter();
        let open = sessions.filter(|(hash, it)| {
            people.session(hash, now).is_some() && is_business_of(&actor, &it.person)
        });
        open.map(|(hash, session)| OpenSession {
            id: hash[..ID_DIGITS].to_owned(),
            person: session.person.clone(),
            from: session.from.clone(),
            created_ms: session.created,
            last_used_ms: session.used,
            until_ms: session.until,
            is_this: actor.session.as_ref() == Some(hash),
        })
        .collect()
    })?;
    sessions.sort_by_key(|session| std::cmp::Reverse(session.created_ms));
    Ok(Json(sessions))
}

fn is_business_of(actor: &Actor, person: &str) -> bool {
    actor.is_administrator() || actor.person() == Some(person)
}

/// Answers with those that are left.
pub(super) async fn end(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    Path(id): Path<String>,
) -> Result<Json<Vec<OpenSession>>, Failure> {
    let found = app.controller.with(|state, _, _| {
        let mut sessions = state.people.sessions.iter();
        let found = sessions.find(|(hash, _)| id.len() == ID_DIGITS && hash.starts_with(&id));
        found.map(|(hash, session)| (hash.clone(), session.person.clone()))
    })?;
    let (session, person) = found.ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no session {id:?}"))
            .hint("`pollux user sessions` lists them")
    })?;
    if !is_business_of(&actor, &person) {
        return Err(forbidden("this is a session of somebody else").into());
    }
    commit(&app, PeopleChange::EndSession { session }).await?;
    list(State(app), Extension(actor)).await
}

/// Writes down now and then that a session is in use, while other requests go on.
pub(super) fn note_use(app: &App, actor: &Actor) {
    let Some(session) = actor.session.clone() else { return };
    let state = app.controller.consensus.state();
    let is_due = state
        .people
        .sessions
        .get(&session)
        .is_some_and(|session| session.is_use_due(clock::unix_ms()));
    // One at a time: the others come with their next requests.
    if !is_due || !forward::leads(app) || app.sign_ins.is_noting.swap(true, Ordering::Relaxed) {
        return;
    }
    let app = app.clone();
    tokio::spawn(async move {
        if let Err(error) = commit(&app, PeopleChange::UseSession { session }).await {
            tracing::debug!(%error, "it is not written down that a session is in use");
        }
        app.sign_ins.is_noting.store(false, Ordering::Relaxed);
    });
}
