//! TLS for clients: `tls-port` and the other parameters `tls-...` of the instance.
//!
//! ```text
//!   port 6379, tls-port 6380          both
//!   port 0,    tls-port 6379 or 6380  TLS alone; `tls-required yes` counts as `port 0`
//! ```
//!
//! Invariant: connections with and without TLS never share a port. Proxies share theirs with each other, so the system would give a
//! client to one or the other by chance.

use std::net::SocketAddr;
use std::path::Path;

use net::{TlsAcceptor, TlsOptions};

/// Where clients are served with TLS.
#[derive(Clone, Debug)]
pub(crate) struct Tls {
    pub(crate) address: SocketAddr,
    /// Encrypts new connections; `None`: no files could be used yet.
    pub(crate) acceptor: Option<TlsAcceptor>,
    /// Why the files cannot be used. Those before stay in use.
    pub(crate) trouble: Option<String>,
}

impl Tls {
    /// Reads the files that the parameters name; `text` gives the value of one.
    pub(crate) fn read<'a>(address: SocketAddr, text: impl Fn(&str) -> &'a str) -> Tls {
        // Relative to the directory in which the process runs, as it has none for files of users.
        match TlsAcceptor::load(&TlsOptions::of_params(Path::new(""), text)) {
            Ok(acceptor) => Tls { address, acceptor: Some(acceptor), trouble: None },
            Err(error) => {
                let trouble = Some(format!("cannot serve clients with TLS: {error}"));
                Tls { address, acceptor: None, trouble }
            }
        }
    }
}
