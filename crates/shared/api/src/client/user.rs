//! The client of a user or a program, which has a session or a token instead of the cluster's secret.

use std::fmt;

use reqwest::RequestBuilder;
use reqwest::header::{AUTHORIZATION, COOKIE, HeaderValue, ORIGIN, SET_COOKIE};
use serde::{Deserialize, Serialize};

use super::{ANSWER_TIMEOUT, Client, ClientError, answer, foreign_answer};
use crate::routes::{CLUSTER, SIGN_IN};
use crate::{CSRF_HEADER, SESSION_COOKIE, SessionStatus, SignIn};

/// How a client checks that it speaks with the right server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ServerCheck {
    /// The connection has no TLS.
    Plain,
    /// The beginning of the fingerprint of the cluster's own CA.
    Pinned(String),
    /// The CAs of the operating system, for a reverse proxy before the config servers.
    System,
}

/// What proves who makes a request.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Key {
    Token(String),
    /// `cookie` is `name=value`.
    Session {
        cookie: String,
        csrf: String,
    },
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key")
    }
}

impl Key {
    /// A session sends the same headers as the console does.
    pub(super) fn sign(
        &self,
        request: RequestBuilder,
        scheme: &str,
        address: &str,
    ) -> RequestBuilder {
        let secret = |text: &str| {
            // The server refuses an empty key as it refuses any wrong key.
            let mut value = HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static(""));
            value.set_sensitive(true);
            value
        };
        match self {
            Key::Token(token) => request.header(AUTHORIZATION, secret(&format!("Bearer {token}"))),
            Key::Session { cookie, csrf } => {
                let host = address.split('/').next().unwrap_or(address);
                let host = host
                    .strip_suffix(if scheme == "https" { ":443" } else { ":80" })
                    .unwrap_or(host);
                let request =
                    request.header(COOKIE, secret(cookie)).header(CSRF_HEADER, secret(csrf));
                request.header(ORIGIN, format!("{scheme}://{host}"))
            }
        }
    }
}

impl Client {
    /// An address is `host:port`, and may end with the path below which a reverse proxy serves the API.
    /// The error says why the CAs of the system cannot be used.
    pub fn of_user(
        addresses: Vec<String>,
        check: &ServerCheck,
        key: Option<Key>,
    ) -> Result<Client, String> {
        let client = match check {
            ServerCheck::Plain => Client::stranger(addresses, None),
            ServerCheck::Pinned(pin) => Client::stranger(addresses, Some(pin)),
            ServerCheck::System => {
                trust::install_provider();
                let http =
                    Client::builder(true).build().map_err(|error| trust::why_failed(&error))?;
                Client::anonymous(addresses, http, true)
            }
        };
        Ok(Client { key, ..client })
    }

    /// The pin of the CA that the config server at `address` shows. Nothing proves that pin, and no request is sent.
    /// `None`: the server is not reached, or shows another kind of certificate.
    pub async fn shown_authority(address: &str) -> Option<String> {
        let (rules, shown) = trust::rules_for_looking();
        let client = Client::make(Vec::new(), rules, true, None);
        let request =
            client.request(address, CLUSTER.route.method, CLUSTER.route.path, ANSWER_TIMEOUT);
        // The handshake always fails.
        drop(request.send().await);
        shown.get().cloned()
    }

    /// Begins a session at the server at `address`.
    pub async fn sign_in(
        &self,
        address: &str,
        proof: &SignIn,
    ) -> Result<(Key, SessionStatus), ClientError> {
        let request =
            self.request(address, SIGN_IN.route.method, SIGN_IN.route.path, ANSWER_TIMEOUT);
        let response = answer::send(request.json(proof), ANSWER_TIMEOUT)
            .await
            .map_err(|error| error.at(address))?;
        // A load balancer may set cookies too.
        let cookies = response.headers().get_all(SET_COOKIE).iter();
        let mut cookies = cookies.filter_map(|value| value.to_str().ok()?.split(';').next());
        let cookie = cookies.find(|cookie| cookie.starts_with(SESSION_COOKIE)).map(str::to_owned);
        let cookie = cookie.ok_or_else(|| foreign_answer(address, response.status()));
        let status = answer::read::<SessionStatus>(response, address, ANSWER_TIMEOUT).await;
        let status = status.map_err(|error| error.at(address))??;
        Ok((Key::Session { cookie: cookie?, csrf: status.csrf.clone() }, status))
    }
}
