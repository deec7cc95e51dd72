//! Sessions: a user signs in with a password, a link or an OpenID Connect provider, and gets a cookie.
//!
//! ```text
//!   name, password -> rate limit -> Argon2 --+
//!   link -----------> rate limit ------------+-> commit SignIn -> cookie with 256 random bits; the state keeps its hash
//!   ID token (openid/) ----------------------+
//!   approval (approvals.rs) -----------------+
//! ```

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use api::{ApiError, ErrorCode, OpenSession, SESSION_COOKIE, SessionStatus, SignIn, SignInWays};
use base::clock;
use planner::users::model::{Hidden, PeopleChange, Proof};

use crate::actor::{Actor, forbidden};
use crate::attempts::sources_of;
use crate::secrets::{hash_of, random_secret};
use crate::service::Auth;

/// The lifetime of the session cookie, which equals the longest lifetime of a session.
const COOKIE_SECONDS: u64 = 7 * 86_400;
/// The digits of a session's hash that serve as its public id.
const ID_DIGITS: usize = 16;

/// Signs in with a password, a link or an approval. Returns the `Set-Cookie` value and the new session.
pub async fn sign_in(
    auth: &Auth,
    actor: &Actor,
    request: SignIn,
) -> Result<(String, SessionStatus), ApiError> {
    let (who, how, proven) = match request.link.is_empty() {
        // The caller asks until the code is approved, so a refusal is no failed attempt. Nobody can guess a code of 64 bits.
        true if !request.approval.is_empty() => {
            auth.server.leader_state()?;
            let (who, proof) = auth.approvals.take(&request.approval)?;
            (who, "with an approval in the console", Ok(proof))
        }
        true => {
            let name = request.name.trim().to_ascii_lowercase();
            let proven = by_password(auth, actor, &name, request.password).await;
            (name, "with a password", proven)
        }
        false => {
            let proven = by_link(auth, actor, &request.link);
            let who = proven.as_ref().map_or(String::new(), |(who, _)| who.clone());
            (who, "with a link", proven.map(|(_, proof)| proof))
        }
    };
    let begun = match proven {
        Ok(proof) => begin(auth, actor, &who, proof).await,
        Err(error) => Err(error),
    };
    // An unknown name is not logged: it may be a password that was typed into the wrong field.
    let is_known = auth.server.state().people.people.contains_key(&who);
    let shown = if is_known { who.as_str() } else { "somebody" };
    match &begun {
        Ok(_) => auth.audit_sign_in(actor, shown, how, "ok"),
        // Attempts that the rate limit refuses would only flood the audit log.
        Err(error) if error.code == ErrorCode::TooOften => {}
        Err(error) => auth.audit_sign_in(actor, shown, how, &error.message),
    }
    begun
}

async fn by_password(
    auth: &Auth,
    actor: &Actor,
    name: &str,
    password: String,
) -> Result<Proof, ApiError> {
    let attempt = sources_of(actor, name);
    auth.begin_attempt(&attempt)?;
    let stored =
        auth.server.leader_state()?.people.people.get(name).and_then(|user| user.password.clone());
    let is_right = auth.passwords.is_right(password, stored.clone()).await?;
    match stored.filter(|_| is_right) {
        Some(stored) => {
            auth.attempt_succeeded(&attempt);
            Ok(Proof::Password(stored))
        }
        None => {
            let text = "the name or the password is wrong";
            Err(ApiError::new(ErrorCode::Unauthorized, text).hint(
                "an administrator can set another password: `pollux user set NAME --password`",
            ))
        }
    }
}

fn by_link(auth: &Auth, actor: &Actor, link: &str) -> Result<(String, Proof), ApiError> {
    let attempt = sources_of(actor, "");
    auth.begin_attempt(&attempt)?;
    let hash = hash_of(link);
    let person = auth
        .server
        .leader_state()?
        .people
        .link(&hash, clock::unix_ms())
        .map(|link| link.person.clone());
    let person = person.ok_or_else(|| {
        let text = "the link was used already, or its time is over";
        ApiError::new(ErrorCode::Unauthorized, text)
            .hint("`pollux user link NAME` makes another one")
    })?;
    auth.attempt_succeeded(&attempt);
    // A link creates its user only while there is no user at all.
    let state = auth.server.leader_state()?;
    let users = &state.people.people;
    if !users.is_empty() && !users.contains_key(&person) {
        let text = format!("there is no user {person:?}, and a link creates only the first user");
        let hint = format!(
            "`pollux user add {person} --role administrator` adds this user, with a password"
        );
        return Err(ApiError::new(ErrorCode::NotFound, text).hint(hint));
    }
    Ok((person, Proof::Link(hash)))
}

/// Begins a session. Returns the `Set-Cookie` value and the session's status.
pub(crate) async fn begin(
    auth: &Auth,
    actor: &Actor,
    person: &str,
    proof: Proof,
) -> Result<(String, SessionStatus), ApiError> {
    let (session, csrf) = (random_secret::<32>()?, random_secret::<16>()?);
    let hash = hash_of(&session);
    let change = PeopleChange::SignIn {
        session: hash.clone(),
        person: person.to_owned(),
        csrf: Hidden(csrf),
        from: actor.from.map_or(String::new(), |from| from.to_string()),
        proof,
    };
    auth.server.commit(change).await?;
    let status = status(auth, &hash).ok_or_else(not_signed_in)?;
    Ok((cookie(actor, &auth.session_cookie(), &session, "/", COOKIE_SECONDS), status))
}

/// A `Set-Cookie` value that scripts cannot read. The session cookie is never sent from foreign pages. The cookie of
/// OpenID Connect must be sent when the provider redirects the browser back.
pub(crate) fn cookie(actor: &Actor, name: &str, value: &str, path: &str, seconds: u64) -> String {
    let same_site = if name.starts_with(SESSION_COOKIE) { "Strict" } else { "Lax" };
    let secure = if actor.is_secure() { "; Secure" } else { "" };
    let prefix = actor.prefix();
    format!(
        "{name}={value}; Path={prefix}{path}; Max-Age={seconds}; HttpOnly; SameSite={same_site}{secure}"
    )
}

fn not_signed_in() -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, "nobody is signed in")
}

fn status(auth: &Auth, hash: &str) -> Option<SessionStatus> {
    let state = auth.server.state();
    let (session, person) = state.people.session(hash, clock::unix_ms())?;
    Some(SessionStatus {
        person: state.people.person(&session.person)?,
        csrf: session.csrf.0.clone(),
        until_ms: session.until,
        needs_old_password: person.password.is_some() && !session.is_by_link,
    })
}

/// The caller's own session.
pub fn current(auth: &Auth, actor: &Actor) -> Result<SessionStatus, ApiError> {
    actor.session.as_ref().and_then(|hash| status(auth, hash)).ok_or_else(not_signed_in)
}

/// Ends the caller's own session. Returns the `Set-Cookie` value that removes the cookie.
pub async fn sign_out(auth: &Auth, actor: &Actor) -> Result<String, ApiError> {
    let session = actor.session.clone().ok_or_else(not_signed_in)?;
    auth.server.commit(PeopleChange::EndSession { session }).await?;
    Ok(cookie(actor, &auth.session_cookie(), "", "/", 0))
}

/// How users can sign in. A follower can answer this too.
pub fn ways(auth: &Auth) -> SignInWays {
    let state = auth.server.state();
    let openid = state.people.provider.as_ref().map(|provider| provider.name.clone());
    SignInWays { password: state.people.has_password(), openid }
}

/// The open sessions, newest first. An administrator sees all sessions; other users see their own.
pub fn list(auth: &Auth, actor: &Actor) -> Result<Vec<OpenSession>, ApiError> {
    let (now, state) = (clock::unix_ms(), auth.server.leader_state()?);
    let open = state.people.sessions.iter().filter(|(hash, session)| {
        state.people.session(hash, now).is_some() && may_manage(actor, &session.person)
    });
    let mut sessions: Vec<OpenSession> = open
        .map(|(hash, session)| OpenSession {
            id: hash[..ID_DIGITS].to_owned(),
            person: session.person.clone(),
            from: session.from.clone(),
            created_ms: session.created,
            last_used_ms: session.used,
            until_ms: session.until,
            is_this: actor.session.as_ref() == Some(hash),
        })
        .collect();
    sessions.sort_by_key(|session| Reverse(session.created_ms));
    Ok(sessions)
}

/// Whether `actor` may see and end the sessions of `user`.
fn may_manage(actor: &Actor, user: &str) -> bool {
    actor.is_administrator() || actor.user() == Some(user)
}

/// Ends the session with this id, and returns the remaining sessions.
pub async fn end(auth: &Auth, actor: &Actor, id: &str) -> Result<Vec<OpenSession>, ApiError> {
    let found = {
        let state = auth.server.leader_state()?;
        let mut sessions = state.people.sessions.iter();
        let found = sessions.find(|(hash, _)| id.len() == ID_DIGITS && hash.starts_with(id));
        found.map(|(hash, session)| (hash.clone(), session.person.clone()))
    };
    let (session, user) = found.ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no session {id:?}"))
            .hint("`pollux user sessions` lists them")
    })?;
    if !may_manage(actor, &user) {
        return Err(forbidden("this is a session of somebody else"));
    }
    auth.server.commit(PeopleChange::EndSession { session }).await?;
    list(auth, actor)
}

/// Commits now and then, in the background, that the caller's session is in use.
pub fn record_use(auth: &Arc<Auth>, actor: &Actor) {
    let Some(session) = actor.session.clone() else { return };
    let state = auth.server.state();
    let is_due = state
        .people
        .sessions
        .get(&session)
        .is_some_and(|session| session.is_use_due(clock::unix_ms()));
    // One commit at a time: other sessions are recorded at their next requests.
    if !is_due
        || auth.server.leader_state().is_err()
        || auth.is_recording_use.swap(true, Ordering::Relaxed)
    {
        return;
    }
    let auth = Arc::clone(auth);
    tokio::spawn(async move {
        if let Err(error) = auth.server.commit(PeopleChange::UseSession { session }).await {
            tracing::debug!(%error, "the use of a session was not recorded");
        }
        auth.is_recording_use.store(false, Ordering::Relaxed);
    });
}
