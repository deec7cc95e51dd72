//! The greeting, by which a program with the join secret finds the cluster of `pollux host run`.
//!
//! ```text
//!   caller -- POST /greeting: nonce, tag ------------------------> port 7378 of a peer
//!          <-- nonce, encrypted Greeting, tag over the request ---
//! ```
//!
//! Both messages are sealed with AES-256-GCM. The answer authenticates the request, so an old answer cannot be replayed.
//! A listener can test guesses of the secret offline, which is why the secret must be long.

use std::path::Path;
use std::time::Duration;
use std::{fmt, io};

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use base::text_file;
use reqwest::StatusCode;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{JoinAnswer, endpoint};

/// The port of `pollux host run`, for greetings and probes.
pub const HOST_PORT: u16 = 7378;
/// The default port of a config server that other hosts can reach.
pub const CONFIG_PORT: u16 = 7379;
pub const PATH: &str = "/greeting";

const SECRET_BYTES_MIN: usize = 32;
const ANSWER_BYTES_MAX: u64 = 64 << 10;
const TIMEOUT: Duration = Duration::from_secs(2);
const REQUEST_CONTEXT: &[u8] = b"request";

/// The answer of a host.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Greeting {
    pub host: String,
    /// The position of the host in its own list of peers.
    pub position: Option<usize>,
    /// `None`: the directory of the host belongs to no cluster.
    pub cluster: Option<JoinAnswer>,
    /// The ID of the host's config server. `None`: the host has no config server.
    pub server: Option<u64>,
}

/// Why a peer has sent no greeting. The text follows the name of the peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum GreetingError {
    #[error("does not answer at port {HOST_PORT}")]
    Unreachable,
    #[error("has another join secret")]
    OtherSecret,
}

/// The secret that all hosts have before their cluster exists.
pub struct JoinSecret {
    key: RandomizedNonceKey,
    http: reqwest::Client,
}

impl fmt::Debug for JoinSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinSecret")
    }
}

impl JoinSecret {
    /// Reads the first line of a file.
    pub fn read(file: &Path) -> io::Result<JoinSecret> {
        let bytes = text_file::read_raw(std::fs::File::open(file)?)?;
        JoinSecret::new(text_file::first_line(&bytes).map_err(io::Error::other)?.trim())
    }

    pub fn new(secret: &str) -> io::Result<JoinSecret> {
        if secret.len() < SECRET_BYTES_MIN {
            let text = format!("a join secret needs at least {SECRET_BYTES_MIN} random characters");
            return Err(io::Error::other(text));
        }
        let key = Sha256::new().chain_update("pollux greeting ").chain_update(secret).finalize();
        let key = RandomizedNonceKey::new(&AES_256_GCM, &key).expect("a hash has 32 bytes");
        let http = reqwest::Client::builder()
            .no_proxy()
            .timeout(TIMEOUT)
            // The addresses of a name share this time, so an outdated address does not hide the others.
            .connect_timeout(TIMEOUT)
            .redirect(reqwest::redirect::Policy::none())
            // The name may have another address at the next greeting.
            .pool_max_idle_per_host(0)
            .tls_backend_preconfigured(trust::rules_for_http(None));
        Ok(JoinSecret { key, http: http.build().map_err(io::Error::other)? })
    }

    /// Asks the host with this name or IP address.
    pub async fn greet(&self, peer: &str) -> Result<Greeting, GreetingError> {
        let request = self.seal(REQUEST_CONTEXT, Vec::new());
        let call = self.http.post(format!("http://{}{PATH}", endpoint(peer, HOST_PORT)));
        let answer = call.body(request.clone()).send().await.or(Err(GreetingError::Unreachable))?;
        match (answer.status(), answer.content_length()) {
            (StatusCode::OK, Some(..=ANSWER_BYTES_MAX)) => {}
            (StatusCode::FORBIDDEN, _) => return Err(GreetingError::OtherSecret),
            _ => return Err(GreetingError::Unreachable),
        }
        let sealed = answer.bytes().await.or(Err(GreetingError::Unreachable))?;
        let json = self.open(&request, &sealed).ok_or(GreetingError::OtherSecret)?;
        serde_json::from_slice(&json).or(Err(GreetingError::Unreachable))
    }

    /// The body of the answer to a request. `None`: the request was not made with this secret.
    pub fn answer(&self, request: &[u8], greeting: &Greeting) -> Option<Vec<u8>> {
        self.open(REQUEST_CONTEXT, request)?;
        Some(self.seal(request, serde_json::to_vec(greeting).ok()?))
    }

    fn seal(&self, context: &[u8], mut message: Vec<u8>) -> Vec<u8> {
        let nonce = self.key.seal_in_place_append_tag(Aad::from(context), &mut message);
        [&nonce.expect("a short message can be sealed").as_ref()[..], &message].concat()
    }

    fn open(&self, context: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, message) = sealed.split_first_chunk::<NONCE_LEN>()?;
        let (nonce, mut message) = (Nonce::assume_unique_for_key(*nonce), message.to_vec());
        Some(self.key.open_in_place(nonce, Aad::from(context), &mut message).ok()?.to_vec())
    }
}

/// `host:port` of the config servers of these peers.
pub fn seeds(peers: &[String]) -> Vec<String> {
    peers.iter().map(|peer| endpoint(peer, CONFIG_PORT)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_needs_the_secret_and_fits_one_request() -> io::Result<()> {
        let (ours, theirs) = (JoinSecret::new(&"a".repeat(32))?, JoinSecret::new(&"b".repeat(32))?);
        let greeting =
            Greeting { host: "first-host".into(), position: Some(0), cluster: None, server: None };
        let request = || ours.seal(REQUEST_CONTEXT, Vec::new());
        let first = request();
        let answer = ours.answer(&first, &greeting).expect("the same secret");
        assert_eq!(ours.open(&first, &answer), Some(serde_json::to_vec(&greeting)?));
        assert!(!String::from_utf8_lossy(&answer).contains("first-host"));
        assert_eq!(ours.open(&request(), &answer), None, "a replay");
        assert_eq!(theirs.open(&first, &answer), None);
        assert_eq!(theirs.answer(&first, &greeting), None);
        assert!((0..first.len()).all(|cut| ours.answer(&first[..cut], &greeting).is_none()));
        assert!(JoinSecret::new("password").is_err());
        Ok(())
    }
}
