//! Sign-in with an OpenID Connect provider: the authorization code flow, with state, nonce and PKCE.
//!
//! ```text
//!   browser: GET /v1/session/openid --303--> provider, who asks for a password
//!            GET /v1/session/openid/return?code=... <--303--'
//!   server:  code, verifier --> token endpoint --> ID token (id_token.rs) --> session
//!            access token --> UserInfo endpoint, if the ID token lacks a claim that is needed
//! ```
//!
//! All data of a sign-in is in a cookie, so the sign-in may finish at a different config server.

mod id_token;
pub(crate) mod provider;

use api::{ApiError, ErrorCode, OpenId};
use base::clock;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::HeaderMap;
use id_token::{Claims, Expected};
use planner::users::model::{Hidden, PeopleChange, Proof, Provider};
pub use provider::Callback;
use provider::{discover, redeem, user_info};
use reqwest::Url;
use sha2::{Digest as _, Sha256};

use crate::actor::Actor;
use crate::attempts::sources_of;
use crate::claim::cookie;
use crate::secrets::{is_same_secret, random_secret};
use crate::service::Auth;
use crate::sessions;

const RETURN_PATH: &str = api::routes::OPENID_RETURN.route.path;
/// Holds `STATE.NONCE.VERIFIER` while the browser is at the provider.
const COOKIE: &str = "pollux-openid";
const COOKIE_PATH: &str = api::routes::OPENID_START.route.path;
const COOKIE_SECONDS: u64 = 600;
const NO_PROVIDER: &str = "no provider of OpenID Connect is set up here";
/// How the audit log names this method of signing in.
const HOW: &str = "with OpenID Connect";

// ---- the configured provider

fn configured(auth: &Auth) -> Option<Provider> {
    auth.server.state().people.provider.clone()
}

/// The configured provider, without the client secret.
pub fn show(auth: &Auth) -> Result<OpenId, ApiError> {
    auth.server.leader_state()?.people.provider.clone().map(shown).ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, "there is no provider of OpenID Connect")
            .hint("`PUT /v1/openid` names one")
    })
}

fn shown(provider: Provider) -> OpenId {
    let Provider { name, issuer, client_id, claim, new_people, .. } = provider;
    OpenId { name, issuer, client_id, client_secret: String::new(), claim, new_people }
}

/// Configures a provider, if its metadata can be fetched. An empty client secret keeps the stored secret.
pub async fn set(auth: &Auth, request: OpenId) -> Result<OpenId, ApiError> {
    let invalid = |text: String| ApiError::new(ErrorCode::Invalid, text);
    if request.client_id.is_empty() {
        return Err(invalid("client_id: the name that the provider knows us by".into()));
    }
    let metadata = discover(&request.issuer).await.map_err(invalid)?;
    let before = configured(auth);
    let before =
        before.filter(|it| it.issuer == metadata.issuer && it.client_id == request.client_id);
    let client_secret = match request.client_secret.is_empty() {
        true => before.map(|before| before.client_secret).unwrap_or_default(),
        false => Hidden(request.client_secret),
    };
    let or = |text: String, other: &str| if text.is_empty() { other.to_owned() } else { text };
    let provider = Provider {
        name: or(request.name, "OpenID Connect"),
        issuer: metadata.issuer,
        client_id: request.client_id,
        client_secret,
        claim: or(request.claim, "email"),
        new_people: request.new_people,
    };
    auth.server.commit(PeopleChange::SetProvider { provider: Some(provider.clone()) }).await?;
    Ok(shown(provider))
}

/// Removes the provider, so that nobody can sign in through it.
pub async fn remove(auth: &Auth) -> Result<(), ApiError> {
    auth.server.commit(PeopleChange::SetProvider { provider: None }).await
}

// ---- the sign-in

/// Begins a sign-in. Returns a `Set-Cookie` value, and the URL to redirect the browser to. An error is a text for the user.
pub async fn start(auth: &Auth, actor: &Actor) -> Result<(String, String), String> {
    let provider = configured(auth).ok_or(NO_PROVIDER)?;
    let metadata = auth.provider_metadata.get(&provider.issuer).await?;
    let random = || random_secret::<32>().map_err(|error| error.message);
    let (state, nonce, verifier) = (random()?, random()?, random()?);
    let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(verifier.as_bytes()));
    let mut url =
        Url::parse(&metadata.authorization_endpoint).map_err(|error| error.to_string())?;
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
    Ok((sessions::cookie(actor, COOKIE, &kept, COOKIE_PATH, COOKIE_SECONDS), url.into()))
}

/// Finishes a sign-in when the browser returns. Returns two `Set-Cookie` values: the first begins the session, the
/// second removes the cookie of the sign-in. An error is a text for the user.
pub async fn finish(
    auth: &Auth,
    actor: &Actor,
    headers: &HeaderMap,
    callback: Callback,
) -> Result<[String; 2], String> {
    let grant = check_callback(headers, callback)?;
    // The rate limit applies because each attempt causes requests to the provider.
    let attempt = sources_of(actor, "");
    auth.begin_attempt(&attempt).map_err(|error| error.message)?;
    let session = sign_in(auth, actor, &grant).await;
    let session = session.inspect_err(|why| auth.audit_sign_in(actor, "somebody", HOW, why))?;
    auth.attempt_succeeded(&attempt);
    Ok([session, sessions::cookie(actor, COOKIE, "", COOKIE_PATH, 0)])
}

/// The authorization code from the provider, with the nonce and the PKCE verifier from the browser's cookie.
struct Grant {
    code: String,
    nonce: String,
    verifier: String,
}

/// Checks that the callback belongs to the sign-in that this browser began.
fn check_callback(headers: &HeaderMap, callback: Callback) -> Result<Grant, String> {
    if !callback.error.is_empty() {
        return Err(format!(
            "the provider says: {} {}",
            callback.error, callback.error_description
        ));
    }
    let kept: Vec<&str> = cookie(headers, COOKIE).unwrap_or_default().split('.').collect();
    let [state, nonce, verifier] = kept[..] else {
        return Err("this browser has not begun to sign in, or that was too long ago".to_owned());
    };
    if !is_same_secret(callback.state.as_bytes(), state.as_bytes()) {
        return Err("this is the answer to another sign-in".to_owned());
    }
    Ok(Grant { code: callback.code, nonce: nonce.to_owned(), verifier: verifier.to_owned() })
}

/// Asks the provider for the user's identity, and begins a session. Returns the `Set-Cookie` value.
async fn sign_in(auth: &Auth, actor: &Actor, grant: &Grant) -> Result<String, String> {
    let provider = configured(auth).ok_or(NO_PROVIDER)?;
    let metadata = auth.provider_metadata.get(&provider.issuer).await?;
    let return_url = format!("{}{RETURN_PATH}", actor.site);
    let no_identity = |why: String| format!("the provider does not tell who you are: {why}");
    let tokens = redeem(&provider, &metadata, &grant.code, &grant.verifier, &return_url)
        .await
        .map_err(no_identity)?;
    let (issuer, client_id) = (provider.issuer.as_str(), provider.client_id.as_str());
    let expected = Expected { issuer, client_id, nonce: &grant.nonce, now: clock::unix_ms() };
    let mut claims = Claims::read(&tokens.id_token, &expected)?;
    if claims.is_thin(&provider.claim)
        && let (Some(endpoint), Some(access)) = (&metadata.userinfo_endpoint, &tokens.access_token)
    {
        claims
            .complete(user_info(endpoint, access).await.map_err(no_identity)?, &provider.claim)?;
    }
    let user = claims.identity(&provider.claim)?;
    let proof = Proof::OpenId { subject: user.subject, role: provider.new_people };
    let begun = sessions::begin(auth, actor, &user.name, proof).await;
    let (session, _) = begun.map_err(|error| match error.code {
        ErrorCode::NotFound => {
            format!("{} may not sign in here: an administrator has to add them", user.name)
        }
        _ => error.to_string(),
    })?;
    auth.audit_sign_in(actor, &user.name, HOW, "ok");
    Ok(session)
}
