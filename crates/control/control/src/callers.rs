//! Finds out whether a cluster is still calling an address at which a new cluster is about to be founded.
//!
//! A host whose volume is missing looks like a new machine to itself. But the other config servers call each member every second, and
//! agents call while they have no leader. Health checks and browsers call too, and do not count.
//!
//! | links | a process of a cluster is known by |
//! |---|---|
//! | plain | the header that names its cluster |
//! | encrypted | its TLS ClientHello: it sends no more, as it trusts no certificate that this host could show |

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use api::CLUSTER_HEADER;
use futures_util::future::select_all;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::rustls::CipherSuite;
use tokio_rustls::rustls::server::Acceptor;

/// Config servers call each other every second, and every two seconds while a host does not answer.
pub const LISTEN_FOR_CLUSTER: Duration = Duration::from_millis(2500);
/// Connections that are read at one time, and how much of each.
const CONNECTIONS_MAX: usize = 256;
const GREETING_BYTES_MAX: u64 = 16 << 10;
/// All that `trust::Credentials` offers, in its order.
const CIPHERS: [CipherSuite; 2] =
    [CipherSuite::TLS13_AES_128_GCM_SHA256, CipherSuite::TLS13_AES_256_GCM_SHA384];

/// Listens at `addresses` for `wait` at most. Returns the address of the first process of a cluster that calls.
pub async fn calling_cluster(
    addresses: &[SocketAddr],
    wait: Duration,
) -> io::Result<Option<IpAddr>> {
    let mut listeners = Vec::new();
    for address in addresses {
        listeners.push(TcpListener::bind(address).await?);
    }
    if listeners.is_empty() {
        return Ok(None);
    }
    tokio::time::timeout(wait, first_process(&listeners)).await.ok().transpose()
}

async fn first_process(listeners: &[TcpListener]) -> io::Result<IpAddr> {
    let mut greetings = JoinSet::new();
    loop {
        let accepting = select_all(listeners.iter().map(|listener| Box::pin(listener.accept())));
        tokio::select! {
            (accepted, ..) = accepting, if greetings.len() < CONNECTIONS_MAX => {
                let (stream, peer) = accepted?;
                let ip = peer.ip().to_canonical();
                greetings.spawn(async move { is_process(stream).await.then_some(ip) });
            }
            Some(greeted) = greetings.join_next() => {
                if let Ok(Some(ip)) = greeted {
                    return Ok(ip);
                }
            }
        }
    }
}

async fn is_process(stream: TcpStream) -> bool {
    let (mut stream, mut bytes) = (stream.take(GREETING_BYTES_MAX), Vec::new());
    while let Ok(1..) = stream.read_buf(&mut bytes).await {
        if names_cluster(&bytes) || is_own_hello(&bytes) {
            return true;
        }
    }
    false
}

fn names_cluster(bytes: &[u8]) -> bool {
    String::from_utf8_lossy(bytes).contains(&format!("\r\n{CLUSTER_HEADER}:"))
}

/// Other programs offer more ciphers, and most of them name a server or a protocol.
fn is_own_hello(mut bytes: &[u8]) -> bool {
    let mut acceptor = Acceptor::default();
    while let Ok(1..) = acceptor.read_tls(&mut bytes) {}
    let Ok(Some(accepted)) = acceptor.accept() else { return false };
    let hello = accepted.client_hello();
    hello.cipher_suites() == CIPHERS && hello.server_name().is_none() && hello.alpn().is_none()
}
