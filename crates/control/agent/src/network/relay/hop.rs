//! The beginning of a relayed connection, between the relay and the agent of the serving host.
//!
//! ```text
//!   relay                                                  agent
//!     pollux relay\n                                 -->
//!                                                    <--   32 random digits
//!     <proof> <endpoint> [<client> <called>]\n       -->
//!                                                    <--   + or -
//!     the bytes of client and server follow unchanged
//! ```
//!
//! The master believes the client's address, so the relay must prove that it knows the cluster's secret. The random digits make
//! a recorded proof useless. A request without a client only asks whether the endpoint is served.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::{Mutex, PoisonError};

use api::RelayTarget;
use api::proof::{is_proven, prove};
use net::{Inlet, RelayedClient};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

/// The first line of a relay.
pub(crate) const GREETING: &str = "pollux relay\n";
const NONCE_BYTES: usize = 16;
const REQUEST_BYTES_MAX: u64 = 512;
const TAKEN: u8 = b'+';
const NOT_SERVED: u8 = b'-';

/// By endpoint: which of its listeners gets the next client.
static TURNS: Mutex<BTreeMap<SocketAddr, usize>> = Mutex::new(BTreeMap::new());

fn proven_text(nonce: &str, request: &str) -> String {
    format!("{GREETING}{nonce} {request}")
}

/// Returns a connection that leads to the master or a proxy.
pub(super) async fn call(
    target: RelayTarget,
    client: Option<RelayedClient>,
    secret: &str,
) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(target.agent).await?;
    stream.write_all(GREETING.as_bytes()).await?;
    let mut nonce = [0; 2 * NONCE_BYTES];
    stream.read_exact(&mut nonce).await?;
    let request =
        format!("{} {}", target.endpoint, client.map(|it| it.to_string()).unwrap_or_default());
    let proof = prove(secret, &proven_text(&String::from_utf8_lossy(&nonce), &request));
    stream.write_all(format!("{proof} {request}\n").as_bytes()).await?;
    match stream.read_u8().await? {
        TAKEN => Ok(stream),
        _ => Err(io::Error::other(format!("nothing serves at {}", target.endpoint))),
    }
}

/// Answers a relay that has sent its [`GREETING`], and gives the connection to the process that serves the endpoint.
pub(crate) async fn answer(mut stream: TcpStream, secret: &str) -> io::Result<()> {
    let nonce = base::random::token::<NONCE_BYTES>()?;
    stream.write_all(nonce.as_bytes()).await?;
    // The relay sends nothing after this line until it has the answer.
    let mut line = String::new();
    BufReader::new((&mut stream).take(REQUEST_BYTES_MAX)).read_line(&mut line).await?;
    let (endpoint, client) = parse(&line, &nonce, secret).ok_or(io::ErrorKind::InvalidData)?;
    let inlet = {
        let mut turns = TURNS.lock().unwrap_or_else(PoisonError::into_inner);
        Inlet::connect(endpoint, turns.entry(endpoint).or_default())
    };
    stream.write_u8(if inlet.is_some() { TAKEN } else { NOT_SERVED }).await?;
    match inlet.zip(client) {
        Some((inlet, client)) => inlet.send(stream.into_std()?.as_fd(), client),
        None => Ok(()),
    }
}

fn parse(line: &str, nonce: &str, secret: &str) -> Option<(SocketAddr, Option<RelayedClient>)> {
    let (proof, request) = line.strip_suffix('\n')?.split_once(' ')?;
    let (endpoint, client) = request.split_once(' ')?;
    let endpoint = endpoint.parse().ok()?;
    is_proven(secret, &proven_text(nonce, request), proof)
        .then(|| (endpoint, RelayedClient::parse(client)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_is_good_for_one_nonce_and_one_request() {
        let request = "10.0.0.1:6379 192.0.2.7:5000 10.0.0.2:6379";
        let line = format!("{} {request}\n", prove("secret", &proven_text("1", request)));
        let (_, client) = parse(&line, "1", "secret").unwrap();
        assert_eq!(client.unwrap().peer.to_string(), "192.0.2.7:5000");
        assert_eq!(parse(&line, "2", "secret"), None);
        assert_eq!(parse(&line, "1", "another"), None);
        assert_eq!(parse(&line.replace("192.0.2.7", "127.0.0.1"), "1", "secret"), None);
    }
}
