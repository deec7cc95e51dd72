//! Which masters still serve, as far as a config server can find out without a majority.
//!
//! Such a server cannot know whether the others are lost, or have named another master without it. The master can: it keeps its
//! endpoint open only while it has a lease or the promises of its replicas. So the server sends PING there, as a client would.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::{Tick, clock};
use futures_util::{StreamExt as _, stream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::picture::{self, Master};
use super::standing::{Standing, TRUST};
use crate::controller::Controller;
use crate::probe::ping;

const PROBE_EVERY: Duration = Duration::from_millis(500);
const ANSWER: Duration = Duration::from_secs(1);
/// Instances that are asked at one time.
const PROBES_MAX: usize = 64;

/// Runs until it is aborted. Probes begin before the last confirmation is too old, so that answers have no gap.
pub(super) async fn watch_masters(controller: Arc<Controller>, standing: watch::Sender<Standing>) {
    loop {
        sleep(PROBE_EVERY).await;
        let is_confirmed = standing.borrow().age().is_some_and(|age| age < TRUST / 2);
        let masters = match is_confirmed {
            true => Vec::new(),
            false => picture::masters(&controller.consensus.state(), "127.0.0.1"),
        };
        let probes = stream::iter(masters).map(probe).buffer_unordered(PROBES_MAX);
        let found: Vec<Option<(String, Tick)>> = probes.collect().await;
        let serving: BTreeMap<String, Tick> = found.into_iter().flatten().collect();
        standing.send_modify(|standing| standing.serving = Arc::new(serving));
    }
}

/// The name of the instance and the time of the question, if its master or one of its proxies answers.
async fn probe(master: Master) -> Option<(String, Tick)> {
    master.node?;
    for address in master.addresses() {
        let asked = clock::tick();
        let reply = timeout(ANSWER, ping((address.ip.as_str(), address.port))).await;
        // An error such as NOAUTH shows as well that the process is not frozen.
        if let Some([b'+' | b'-', ..]) = reply.ok().flatten().as_deref() {
            return Some((master.name.clone(), asked));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::super::picture::Address;
    use super::*;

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
