//! TLS at the Sentinel port. The one port takes clients with and without TLS, and the CA for clients signs its certificate.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use planner::certificates::instances::{given_names, version};
use planner::state::State;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

use crate::view::plain;

/// The first byte of a TLS connection (RFC 8446, section 5.1).
const TLS_HANDSHAKE: u8 = 22;
/// The certificate has at most this many of the names in the `tls-names` of all instances.
const NAMES_MAX: usize = 200;
const RENEW_AFTER: Duration = Duration::from_hours(24);

struct Issued {
    version: String,
    at: Instant,
    acceptor: TlsAcceptor,
}

/// The certificates of this server, by the address that clients call.
#[derive(Default)]
pub(super) struct Certificates(Mutex<BTreeMap<IpAddr, Issued>>);

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Certificates")
    }
}

impl Certificates {
    pub(super) fn acceptor(&self, state: &State, called: IpAddr) -> io::Result<TlsAcceptor> {
        let missing = || io::Error::other("no instance has TLS, so there is no CA for clients");
        let authority = state.client_authorities.first().ok_or_else(missing)?;
        let given = BTreeSet::from_iter(state.instances.values().flat_map(given_names));
        let given = given.into_iter().take(NAMES_MAX).chain(["localhost"]).map(String::from);
        let names = Vec::from_iter(given.chain([plain(called)]));
        let version = version(state, &names);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, issued| issued.at.elapsed() < RENEW_AFTER);
        if let Some(issued) = all.get(&called).filter(|issued| issued.version == version) {
            return Ok(issued.acceptor.clone());
        }
        let config = authority.server("sentinel", &names, base::clock::unix_ms());
        let acceptor = TlsAcceptor::from(config.map_err(io::Error::other)?);
        all.insert(called, Issued { version, at: Instant::now(), acceptor: acceptor.clone() });
        Ok(acceptor)
    }
}

/// Waits for the first byte of a client.
pub(super) async fn begins_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? == 1 && first == [TLS_HANDSHAKE])
}
