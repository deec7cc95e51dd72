//! Requests from this config server to an OpenID Connect provider: discovery, token endpoint and UserInfo.

use std::time::{Duration, Instant};

use perimeter::outbound;
use planner::users::model::Provider;
use reqwest::{RequestBuilder, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use tokio::sync::Mutex;

const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// How long the provider's metadata is cached, and how long a failure to fetch it is cached.
const CACHE_SUCCESS: Duration = Duration::from_secs(60);
const CACHE_FAILURE: Duration = Duration::from_secs(5);

/// The provider's metadata (OpenID Connect Discovery 1.0, section 3).
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Metadata {
    pub(super) issuer: String,
    pub(super) authorization_endpoint: String,
    token_endpoint: String,
    #[serde(default)]
    pub(super) userinfo_endpoint: Option<String>,
    /// `None` means `client_secret_basic`.
    #[serde(default)]
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
pub(super) struct Tokens {
    pub(super) id_token: String,
    #[serde(default)]
    pub(super) access_token: Option<String>,
}

/// The query with which the provider redirects the browser back. Error responses of the provider have the same fields.
#[derive(Debug, Default, Deserialize)]
pub struct Callback {
    #[serde(default)]
    pub(super) code: String,
    #[serde(default)]
    pub(super) state: String,
    #[serde(default)]
    pub(super) error: String,
    #[serde(default)]
    pub(super) error_description: String,
}

/// Fetches and checks the provider's metadata. An error is a text for the user.
pub(super) async fn discover(issuer: &str) -> Result<Metadata, String> {
    let issuer = issuer.trim().trim_end_matches('/');
    let url = format!("{issuer}/.well-known/openid-configuration");
    let url = Url::parse(&url).map_err(|error| format!("issuer {issuer:?}: {error}"))?;
    if !outbound::is_private(&url) {
        return Err(format!("issuer {issuer:?}: it has to begin with https://"));
    }
    let call = outbound::client(&url)?.get(url.clone());
    let mut metadata: Metadata =
        send(call).await.map_err(|why| format!("cannot read {url}: {why}"))?;
    if metadata.issuer.trim_end_matches('/') != issuer {
        return Err(format!("{url} is of another issuer: {}", metadata.issuer));
    }
    let is_good = |endpoint: &String| {
        // A remote provider must not direct requests to services on this machine.
        Url::parse(endpoint).is_ok_and(|endpoint| {
            outbound::is_private(&endpoint)
                && outbound::is_loopback(&endpoint) == outbound::is_loopback(&url)
        })
    };
    for endpoint in [&metadata.authorization_endpoint, &metadata.token_endpoint] {
        if !is_good(endpoint) {
            return Err(format!("{url} names an address that is not used: {endpoint}"));
        }
    }
    // The UserInfo endpoint is optional, so an unusable address is only ignored.
    metadata.userinfo_endpoint = metadata.userinfo_endpoint.filter(is_good);
    Ok(metadata)
}

/// Caches the provider's metadata. Anonymous callers can cause a fetch, so one request fetches at a time and the others
/// reuse its result.
#[derive(Debug, Default)]
pub(crate) struct MetadataCache(Mutex<Option<Cached>>);

#[derive(Debug)]
struct Cached {
    at: Instant,
    issuer: String,
    metadata: Result<Metadata, String>,
}

impl MetadataCache {
    pub(super) async fn get(&self, issuer: &str) -> Result<Metadata, String> {
        let mut cached = self.0.lock().await;
        let is_good = |cached: &&Cached| {
            let kept = if cached.metadata.is_ok() { CACHE_SUCCESS } else { CACHE_FAILURE };
            cached.issuer == issuer && cached.at.elapsed() < kept
        };
        if let Some(known) = cached.as_ref().filter(is_good) {
            return known.metadata.clone();
        }
        let metadata = discover(issuer).await;
        let (at, issuer) = (Instant::now(), issuer.to_owned());
        *cached = Some(Cached { at, issuer, metadata: metadata.clone() });
        metadata
    }
}

async fn send<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, String> {
    let why = |error: reqwest::Error| outbound::why_unanswered(&error);
    let mut response = request.send().await.map_err(why)?;
    let (status, mut body) = (response.status(), Vec::new());
    while let Some(part) = response.chunk().await.map_err(why)? {
        body.extend_from_slice(&part);
        if body.len() > RESPONSE_BYTES_MAX {
            return Err("the answer is too long".to_owned());
        }
    }
    if !status.is_success() {
        // RFC 6749, section 5.2: the reason is in `error`.
        let refusal: Callback = serde_json::from_slice(&body).unwrap_or_default();
        return Err(format!("{status} {} {}", refusal.error, refusal.error_description)
            .trim()
            .into());
    }
    serde_json::from_slice(&body).map_err(|error| format!("the answer is not understood: {error}"))
}

/// Exchanges the code for tokens.
pub(super) async fn redeem(
    provider: &Provider,
    metadata: &Metadata,
    code: &str,
    verifier: &str,
    return_url: &str,
) -> Result<Tokens, String> {
    let url = Url::parse(&metadata.token_endpoint).map_err(|error| error.to_string())?;
    let call = outbound::client(&url)?.post(url);
    let mut fields = vec![
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", return_url),
        ("code_verifier", verifier),
    ];
    let (id, secret) = (provider.client_id.as_str(), provider.client_secret.0.as_str());
    let methods = metadata.token_endpoint_auth_methods_supported.as_ref();
    let takes = |method: &str| methods.is_some_and(|all| all.iter().any(|known| known == method));
    let is_basic =
        !secret.is_empty() && (takes("client_secret_basic") || !takes("client_secret_post"));
    let call = if is_basic {
        // RFC 6749, section 2.3.1: the client id and the secret are form-encoded first.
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
    send(call).await
}

/// The claims that the UserInfo endpoint has about the owner of the access token.
pub(super) async fn user_info(
    endpoint: &str,
    access_token: &str,
) -> Result<Map<String, Value>, String> {
    let url = Url::parse(endpoint).map_err(|error| error.to_string())?;
    let call = outbound::client(&url)?.get(url).bearer_auth(access_token);
    send(call.header("accept", "application/json")).await
}

fn form(fields: &[(&str, &str)]) -> String {
    let mut url = Url::parse("http://form").expect("a constant");
    url.query_pairs_mut().extend_pairs(fields);
    url.query().unwrap_or_default().to_owned()
}

fn encoded(text: &str) -> String {
    form(&[("", text)]).trim_start_matches('=').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_are_encoded() {
        assert_eq!(form(&[("a", "b c"), ("d", "&=")]), "a=b+c&d=%26%3D");
        assert_eq!(encoded("a:b%"), "a%3Ab%25");
    }
}
