//! Which masters still serve, as far as a config server can find out without a majority.
//!
//! Such a server cannot know whether the other servers are lost, or have named another master. The master knows: it
//! keeps its endpoint open only while it has a lease or the promises of its replicas. So the server sends PING to the
//! endpoint, as a client would.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use base::{Tick, clock};
use futures_util::{StreamExt as _, stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::freshness::{AGE_MAX, Freshness};
use crate::server::ConfigServer;
use crate::view::{self, Master};

/// A process that takes longer to answer PING does not serve.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_EVERY: Duration = Duration::from_millis(500);
const ANSWER: Duration = Duration::from_secs(1);
/// Instances that are probed at the same time.
const PROBES_MAX: usize = 64;
/// The first byte with which a TLS port answers plain text (RFC 8446, section 5.1).
const TLS_ALERT: u8 = 21;

/// Runs until the task is aborted. Probes begin before the last confirmation expires, so that clients see no gap.
pub(crate) async fn watch_masters(
    server: Arc<dyn ConfigServer>,
    freshness: watch::Sender<Freshness>,
) {
    loop {
        sleep(PROBE_EVERY).await;
        let is_confirmed = freshness.borrow().age().is_some_and(|age| age < AGE_MAX / 2);
        let masters = match is_confirmed {
            true => Vec::new(),
            false => view::masters(&server.state(), view::Viewer::plain("127.0.0.1")),
        };
        let probes = stream::iter(masters).map(probe).buffer_unordered(PROBES_MAX);
        let found: Vec<Option<(String, Tick)>> = probes.collect().await;
        let serving: BTreeMap<String, Tick> = found.into_iter().flatten().collect();
        freshness.send_modify(|freshness| freshness.serving = Arc::new(serving));
    }
}

/// The name of the instance and the time of the probe, if its master or one of its proxies answers.
async fn probe(master: Master) -> Option<(String, Tick)> {
    master.node?;
    for address in master.addresses() {
        let asked = clock::tick();
        let reply = timeout(ANSWER, ping((address.ip.as_str(), address.port))).await;
        // An error such as NOAUTH shows as well that the process is not frozen, and so does an alert of TLS.
        if let Some([b'+' | b'-' | TLS_ALERT, ..]) = reply.ok().flatten().as_deref() {
            return Some((master.name.clone(), asked));
        }
    }
    None
}

/// The first bytes of the reply to PING; empty if the peer closed the connection. `None`: no process answers there.
pub async fn ping(address: impl ToSocketAddrs) -> Option<Vec<u8>> {
    let ask = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        stream.write_all(b"PING\r\n").await.ok()?;
        let mut answer = [0; 64];
        match stream.read(&mut answer).await {
            Ok(length) => Some(answer[..length].to_vec()),
            Err(error) => (error.kind() == ErrorKind::ConnectionReset).then(Vec::new),
        }
    };
    timeout(PING_TIMEOUT, ask).await.ok()?
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::view::Address;

    #[tokio::test]
    async fn a_master_counts_when_it_answers_and_not_when_it_only_listens() {
        for (reply, expect) in [("+PONG\r\n", true), ("-NOAUTH\r\n", true), ("", false)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let master = Master {
                name: "cache".into(),
                address: Address { ip: "127.0.0.1".into(), port },
                proxies: Vec::new(),
                node: Some(base::NodeId(1)),
                epoch: 1,
                is_moving: false,
                down_since: None,
                replicas: Vec::new(),
            };
            let serve = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.write_all(reply.as_bytes()).await.unwrap();
                stream
            };
            let (found, _open) = tokio::join!(probe(master), serve);
            assert_eq!(found.is_some(), expect, "{reply:?}");
        }
    }
}
