//! People sign in with a provider of OpenID Connect: authorization code flow, with state, nonce and PKCE.
//!
//! ```text
//!   browser: GET /v1/session/openid --303--> provider, who asks for a password
//!            GET /v1/session/openid/return?code=... <--303--'
//!   server:  code, verifier --> token endpoint --> ID token (id_token.rs) --> session
//!            access token --> UserInfo endpoint, if the ID token lacks a claim that is needed
//! ```
//!
//! What belongs to one sign-in is in a cookie of its browser, so it may end at another config server than it began at.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use api::{ApiError, ErrorCode, OpenId};
use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::header::{CONTENT_SECURITY_POLICY, LOCATION, SET_COOKIE};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{AppendHeaders, Html, IntoResponse as _, Response};
use axum::{Extension, Json};
use base::clock;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cluster::users::model::{Hidden, PeopleChange, Proof, Provider};
use perimeter::outbound;
use reqwest::{RequestBuilder, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use tokio::sync::Mutex;

use super::actor::{Actor, cookie, is_same_secret};
use super::app::App;
use super::commit::commit;
use super::failure::{Failure, parse};
use super::id_token::{Claims, Expected};
use super::session::{attempt, begin};
use super::{session, trail};

const RETURN_PATH: &str = api::routes::OPENID_RETURN.route.path;
/// Holds `STATE.NONCE.VERIFIER` while the browser is at the provider.
const COOKIE: &str = "pollux-openid";
const COOKIE_PATH: &str = api::routes::OPENID_START.route.path;
const COOKIE_SECONDS: u64 = 600;
const ANSWER_BYTES_MAX: usize = 1 << 20;
const TEXT_LENGTH_MAX: usize = 500;
const NO_PROVIDER: &str = "no provider of OpenID Connect is set up here";
/// What the provider says of itself is not asked again for this long, and after a failure for this long.
const KNOWN: Duration = Duration::from_secs(60);
const FAILED: Duration = Duration::from_secs(5);
/// For the audit log.
const HOW: &str = "with OpenID Connect";

/// What a provider says of itself (OpenID Connect Discovery 1.0, section 3).
#[derive(Clone, Debug, Deserialize)]
struct Discovered {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    #[serde(default)]
    userinfo_endpoint: Option<String>,
    /// `client_secret_basic` unless it says something else.
    #[serde(default)]
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    #[serde(default)]
    access_token: Option<String>,
}

/// What the provider gives the browser to take back.
#[derive(Debug, Default, Deserialize)]
struct Returned {
    #[serde(default)]
    code: String,
    #[serde(default)]
    state: String,
    #[serde(default)]
    error: String,
    #[serde(default)]
    error_description: String,
}

// ---- the provider that is used

fn provider(app: &App) -> Option<Provider> {
    app.controller.consensus.state().people.provider.clone()
}

pub(super) async fn show(State(app): State<App>) -> Result<Json<OpenId>, Failure> {
    let provider = app.controller.with(|state, _, _| state.people.provider.clone())?;
    let none = || {
        ApiError::new(ErrorCode::NotFound, "there is no provider of OpenID Connect")
            .hint("`PUT /v1/openid` names one")
    };
    Ok(Json(shown(provider.ok_or_else(none)?)))
}

fn shown(provider: Provider) -> OpenId {
    let Provider { name, issuer, client_id, claim, new_people, .. } = provider;
    OpenId { name, issuer, client_id, client_secret: String::new(), claim, new_people }
}

/// Takes a provider that answers. Without a secret it keeps the one that it has.
pub(super) async fn set(State(app): State<App>, body: Bytes) -> Result<Json<OpenId>, Failure> {
    let request: OpenId = parse(&body)?;
    let invalid = |text: String| ApiError::new(ErrorCode::Invalid, text);
    if request.client_id.is_empty() {
        return Err(invalid("client_id: the name that the provider knows us by".into()).into());
    }
    let found = discover(&request.issuer).await.map_err(invalid)?;
    let before = provider(&app);
    let before = before.filter(|it| it.issuer == found.issuer && it.client_id == request.client_id);
    let client_secret = match request.client_secret.is_empty() {
        true => before.map(|before| before.client_secret).unwrap_or_default(),
        false => Hidden(request.client_secret),
    };
    let or = |text: String, other: &str| if text.is_empty() { other.to_owned() } else { text };
    let provider = Provider {
        name: or(request.name, "OpenID Connect"),
        issuer: found.issuer,
        client_id: request.client_id,
        client_secret,
        claim: or(request.claim, "email"),
        new_people: request.new_people,
    };
    commit(&app, PeopleChange::SetProvider { provider: Some(provider.clone()) }).await?;
    Ok(Json(shown(provider)))
}

pub(super) async fn remove(State(app): State<App>) -> Result<Json<()>, Failure> {
    commit(&app, PeopleChange::SetProvider { provider: None }).await?;
    Ok(Json(()))
}

// ---- calls to it

/// Reads the document that names its addresses. The error is for people.
async fn discover(issuer: &str) -> Result<Discovered, String> {
    let issuer = issuer.trim().trim_end_matches('/');
    let url = format!("{issuer}/.well-known/openid-configuration");
    let url = Url::parse(&url).map_err(|error| format!("issuer {issuer:?}: {error}"))?;
    if !outbound::is_private(&url) {
        return Err(format!("issuer {issuer:?}: it has to begin with https://"));
    }
    let call = outbound::client(&url)?.get(url.clone());
    let mut found: Discovered =
        ask(call).await.map_err(|why| format!("cannot read {url}: {why}"))?;
    if found.issuer.trim_end_matches('/') != issuer {
        return Err(format!("{url} is of another issuer: {}", found.issuer));
    }
    let is_good = |endpoint: &String| {
        // A provider elsewhere has no business with what runs on this machine.
        Url::parse(endpoint).is_ok_and(|endpoint| {
            outbound::is_private(&endpoint)
                && outbound::is_loopback(&endpoint) == outbound::is_loopback(&url)
        })
    };
    for endpoint in [&found.authorization_endpoint, &found.token_endpoint] {
        if !is_good(endpoint) {
            return Err(format!("{url} names an address that is not used: {endpoint}"));
        }
    }
    // Many providers work without it.
    found.userinfo_endpoint = found.userinfo_endpoint.filter(is_good);
    Ok(found)
}

/// What the provider has said last. Everybody can make this server ask, so one request asks at a time, and the others get its answer.
#[derive(Debug, Default)]
pub(super) struct Discovery(Mutex<Option<Heard>>);

#[derive(Debug)]
struct Heard {
    at: Instant,
    issuer: String,
    found: Result<Discovered, String>,
}

impl Discovery {
    async fn of(&self, issuer: &str) -> Result<Discovered, String> {
        let mut heard = self.0.lock().await;
        let is_good = |heard: &&Heard| {
            let kept = if heard.found.is_ok() { KNOWN } else { FAILED };
            heard.issuer == issuer && heard.at.elapsed() < kept
        };
        if let Some(known) = heard.as_ref().filter(is_good) {
            return known.found.clone();
        }
        let found = discover(issuer).await;
        let (at, issuer) = (Instant::now(), issuer.to_owned());
        *heard = Some(Heard { at, issuer, found: found.clone() });
        found
    }
}

async fn ask<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, String> {
    let why = |error: reqwest::Error| outbound::why_unanswered(&error);
    let mut response = request.send().await.map_err(why)?;
    let (status, mut body) = (response.status(), Vec::new());
    while let Some(part) = response.chunk().await.map_err(why)? {
        body.extend_from_slice(&part);
        if body.len() > ANSWER_BYTES_MAX {
            return Err("the answer is too long".to_owned());
        }
    }
    if !status.is_success() {
        // RFC 6749, section 5.2: the reason is in `error`.
        let told: Returned = serde_json::from_slice(&body).unwrap_or_default();
        return Err(format!("{status} {} {}", told.error, told.error_description).trim().into());
    }
    serde_json::from_slice(&body).map_err(|error| format!("the answer is not understood: {error}"))
}

/// Exchanges the code for tokens.
async fn redeem(
    provider: &Provider,
    found: &Discovered,
    answer: &Answer,
    return_url: &str,
) -> Result<Tokens, String> {
    let url = Url::parse(&found.token_endpoint).map_err(|error| error.to_string())?;
    let call = outbound::client(&url)?.post(url);
    let mut fields = vec![
        ("grant_type", "authorization_code"),
        ("code", answer.code.as_str()),
        ("redirect_uri", return_url),
        ("code_verifier", answer.verifier.as_str()),
    ];
    let (id, secret) = (provider.client_id.as_str(), provider.client_secret.0.as_str());
    let methods = found.token_endpoint_auth_methods_supported.as_ref();
    let takes = |method: &str| methods.is_some_and(|all| all.iter().any(|known| known == method));
    let is_basic =
        !secret.is_empty() && (takes("client_secret_basic") || !takes("client_secret_post"));
    let call = if is_basic {
        // RFC 6749, section 2.3.1: both are encoded as in a form first.
        call.basic_auth(encoded(id), Some(encoded(secret)))
    } else {
        fields.push(("client_id", id));
        if !secret.is_empty() {
            fields.push(("client_secret", secret));
        }
        call
    };
    let call = call
        .header("content-type", "application/x-www-form-urlencoded")
        .header("accept", "application/json")
        .body(form(&fields));
    ask(call).await
}

/// The claims that the UserInfo endpoint has about the owner of the access token.
async fn user_info(endpoint: &str, access_token: &str) -> Result<Map<String, Value>, String> {
    let url = Url::parse(endpoint).map_err(|error| error.to_string())?;
    let call = outbound::client(&url)?.get(url).bearer_auth(access_token);
    ask(call.header("accept", "application/json")).await
}

fn form(fields: &[(&str, &str)]) -> String {
    let mut url = Url::parse("http://form").expect("a constant");
    url.query_pairs_mut().extend_pairs(fields);
    url.query().unwrap_or_default().to_owned()
}

fn encoded(text: &str) -> String {
    form(&[("", text)]).trim_start_matches('=').to_owned()
}

// ---- the way of the browser

/// Sends the browser to the provider.
pub(super) async fn start(State(app): State<App>, Extension(actor): Extension<Actor>) -> Response {
    match lead_there(&app, &actor).await {
        Ok(response) => response,
        Err(why) => page(&actor, &why),
    }
}

async fn lead_there(app: &App, actor: &Actor) -> Result<Response, String> {
    let provider = provider(app).ok_or(NO_PROVIDER)?;
    let found = app.sign_ins.discovery.of(&provider.issuer).await?;
    let random = || session::secret::<32>().map_err(|error| error.message);
    let (state, nonce, verifier) = (random()?, random()?, random()?);
    let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(verifier.as_bytes()));
    let mut url = Url::parse(&found.authorization_endpoint).map_err(|error| error.to_string())?;
    let return_url = format!("{}{RETURN_PATH}", actor.site);
    let fields: [(&str, &str); 8] = [
        ("response_type", "code"),
        ("client_id", &provider.client_id),
        ("redirect_uri", &return_url),
        ("scope", "openid email profile"),
        ("state", &state),
        ("nonce", &nonce),
        ("code_challenge", &challenge),
        ("code_challenge_method", "S256"),
    ];
    url.query_pairs_mut().extend_pairs(fields);
    let kept = format!("{state}.{nonce}.{verifier}");
    let kept = session::cookie(actor, COOKIE, &kept, COOKIE_PATH, COOKIE_SECONDS);
    let headers = AppendHeaders([(SET_COOKIE, kept), (LOCATION, url.into())]);
    Ok((StatusCode::SEE_OTHER, headers).into_response())
}

/// The browser comes back.
pub(super) async fn end(
    State(app): State<App>,
    Extension(actor): Extension<Actor>,
    headers: HeaderMap,
    uri: Uri,
) -> Response {
    let answer = match answer(&headers, &uri) {
        Ok(answer) => answer,
        Err(why) => return page(&actor, &why),
    };
    // Each of these makes us call the provider.
    let attempt = attempt(&actor, "");
    if let Err(error) = app.sign_ins.begin(&attempt) {
        return page(&actor, &error.message);
    }
    let session = match let_in(&app, &actor, &answer).await {
        Ok(session) => session,
        Err(why) => {
            trail::signed_in(&app, &actor, "somebody", HOW, &why);
            return page(&actor, &why);
        }
    };
    app.sign_ins.succeeded(&attempt);
    let done = session::cookie(&actor, COOKIE, "", COOKIE_PATH, 0);
    let home = format!("{}/", actor.prefix());
    let headers = AppendHeaders([(SET_COOKIE, session), (SET_COOKIE, done), (LOCATION, home)]);
    (StatusCode::SEE_OTHER, headers).into_response()
}

/// What a browser has brought back, with what it has kept meanwhile.
struct Answer {
    code: String,
    nonce: String,
    verifier: String,
}

fn answer(headers: &HeaderMap, uri: &Uri) -> Result<Answer, String> {
    let Query(told) = Query::<Returned>::try_from_uri(uri)
        .map_err(|_| "the provider has sent you back with something that is not understood")?;
    if !told.error.is_empty() {
        return Err(format!("the provider says: {} {}", told.error, told.error_description));
    }
    let kept: Vec<&str> = cookie(headers, COOKIE).unwrap_or_default().split('.').collect();
    let [state, nonce, verifier] = kept[..] else {
        return Err("this browser has not begun to sign in, or that was too long ago".to_owned());
    };
    if !is_same_secret(told.state.as_bytes(), state.as_bytes()) {
        return Err("this is the answer to another sign-in".to_owned());
    }
    Ok(Answer { code: told.code, nonce: nonce.to_owned(), verifier: verifier.to_owned() })
}

/// Asks the provider who it is. Returns the cookie of a new session.
async fn let_in(app: &App, actor: &Actor, answer: &Answer) -> Result<String, String> {
    let provider = provider(app).ok_or(NO_PROVIDER)?;
    let found = app.sign_ins.discovery.of(&provider.issuer).await?;
    let return_url = format!("{}{RETURN_PATH}", actor.site);
    let untold = |why: String| format!("the provider does not tell who you are: {why}");
    let tokens = redeem(&provider, &found, answer, &return_url).await.map_err(untold)?;
    let (issuer, client_id) = (provider.issuer.as_str(), provider.client_id.as_str());
    let expected = Expected { issuer, client_id, nonce: &answer.nonce, now: clock::unix_ms() };
    let mut claims = Claims::read(&tokens.id_token, &expected)?;
    if claims.is_thin(&provider.claim)
        && let (Some(endpoint), Some(access)) = (&found.userinfo_endpoint, &tokens.access_token)
    {
        claims.complete(user_info(endpoint, access).await.map_err(untold)?, &provider.claim)?;
    }
    let person = claims.identity(&provider.claim)?;
    let proof = Proof::OpenId { subject: person.subject, role: provider.new_people };
    let begun = begin(app, actor, &person.name, proof).await;
    let (session, _) = begun.map_err(|error| match error.code {
        ErrorCode::NotFound => {
            format!("{} may not sign in here: an administrator has to add them", person.name)
        }
        _ => error.to_string(),
    })?;
    trail::signed_in(app, actor, &person.name, HOW, "ok");
    Ok(session)
}

/// Tells a person why they are not signed in.
fn page(actor: &Actor, why: &str) -> Response {
    let prefix = actor.prefix();
    let mut text = String::new();
    for letter in why.chars().take(TEXT_LENGTH_MAX) {
        match letter {
            '<' | '>' | '&' | '"' | '\'' => {
                write!(text, "&#{};", u32::from(letter)).expect("a string takes everything");
            }
            letter => text.push(letter),
        }
    }
    let page = format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>Not signed in</title>\n\
         <style>body{{font:16px/1.5 system-ui;max-width:36rem;margin:15vh auto;padding:0 1rem;color-scheme:light dark}}</style>\n\
         <h1>You are not signed in</h1>\n<p>{text}</p>\n<p><a href=\"{prefix}/\">Back to the console</a></p>\n</html>\n"
    );
    let policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
    let headers = [(CONTENT_SECURITY_POLICY, policy)];
    (StatusCode::FORBIDDEN, headers, Html(page)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_are_encoded() {
        assert_eq!(form(&[("a", "b c"), ("d", "&=")]), "a=b+c&d=%26%3D");
        assert_eq!(encoded("a:b%"), "a%3Ab%25");
    }

    #[tokio::test]
    async fn a_page_shows_what_others_have_sent_as_text() {
        let response = page(&Actor::default(), "<script>x</script>");
        assert_eq!(response.status(), StatusCode::FORBIDDEN);
        let body = axum::body::to_bytes(response.into_body(), 10_000).await.expect("a page");
        let text = String::from_utf8_lossy(&body);
        assert!(text.contains("&#60;script&#62;x") && !text.contains("<script"), "{text}");
    }
}
