//! Asks processes on silent hosts whether they still serve: see [`planner::hosts::silent`].

use std::collections::BTreeSet;
use std::time::Duration;

use base::access::Refusal;
use base::clock;
use discovery::ping;
use futures_util::{StreamExt as _, stream};
use planner::hosts::silent::addresses;
use tokio::time::sleep;
use wire::resp::reply::refusal_line;

use crate::controller::Controller;

const PAUSE: Duration = Duration::from_millis(500);
/// Connections at the same time.
pub(crate) const PROBES_COUNT_MAX: usize = 128;
/// The first byte of an alert of TLS (RFC 8446, section 5.1): the answer of a port with TLS to plain text.
const TLS_ALERT: u8 = 21;

/// Whether clients are served at this address, even if they need a password or TLS.
pub async fn serves(address: &str) -> bool {
    // This machine need not be one that may connect.
    let refused = refusal_line(Refusal::Network);
    let good = [&b"+PONG"[..], b"-NOAUTH", b"-NOPERM", b"-DENIED", &refused, &[TLS_ALERT]];
    ping(address).await.is_some_and(|answer| good.iter().any(|good| answer.starts_with(good)))
}

/// Asks while this config server leads, until it is dropped.
pub(crate) async fn run(controller: &Controller) {
    loop {
        sleep(PAUSE).await;
        let wanted = controller.with(|desired, observed, now| {
            let wanted = addresses(desired, observed, now);
            observed.answers.retain(|address, _| wanted.contains(address));
            let nodes = desired.nodes.values().take_while(|_| !wanted.is_empty());
            let internal = nodes.filter_map(|node| node.address.as_ref());
            let internal: BTreeSet<&String> = internal.collect();
            wanted.into_iter().map(|address| (internal.contains(&address), address)).collect()
        });
        let wanted: Vec<(bool, String)> = wanted.unwrap_or_default();
        let ask = |(is_internal, address): (bool, String)| async move {
            // At its internal address a node hangs up on plain text, which shows that it runs.
            let answers = if is_internal {
                ping(address.as_str()).await.is_some()
            } else {
                serves(&address).await
            };
            if answers {
                // Another server may lead by now, and asks for itself.
                drop(controller.with(|_, seen, _| seen.answers.insert(address, clock::tick())));
            }
        };
        stream::iter(wanted).for_each_concurrent(PROBES_COUNT_MAX, ask).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn an_answer_says_whether_clients_are_served() {
        for (answer, expect) in [
            (&b"+PONG\r\n"[..], true),
            (b"-NOAUTH Authentication required.\r\n", true),
            (&[TLS_ALERT, 3, 3], true),
            (b"-LOADING\r\n", false),
            (b"HTTP/1.1 400 Bad Request\r\n", false),
            (b"", false),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let server = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.read_exact(&mut [0; 6]).await.unwrap();
                stream.write_all(answer).await.unwrap();
            };
            assert_eq!(tokio::join!(serves(&address), server).0, expect, "{answer:?}");
        }
    }
}
