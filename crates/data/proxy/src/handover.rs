//! The threads that carry connections from a proxy to another proxy of its host (`docs/internals/design/proxy-clients.md`).
//!
//! ```text
//!   > the offer as JSON
//!   < nothing, or the reason of a refusal
//!   > socket, SavedClient as JSON, input, output          for each connection
//! ```
//!
//! Invariant: a connection is sent at most once. After any failure it is closed, so no request runs twice.

use std::os::fd::AsFd as _;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{io, thread};

use base::{ProxyId, ShardId};
use net::{PassingListener, PassingStream};
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq as _;
use tracing::{info, warn};

use crate::commands::pause;
use crate::conf::Conf;
use crate::hub::{Hub, Message, Pause, Phase, View};
use crate::saved::{Hex, LEVEL, SavedClient, SavedConnection};

/// How long a proxy looks for a successor, and how long the successor may stall.
const PATIENCE: Duration = Duration::from_secs(4);
/// How long the sender may be silent. A draining proxy ends earlier.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(50);
const OFFER_BYTES_MAX: u64 = 1 << 20;
/// The bound for the state, the input and the output of one client, each.
const PART_BYTES_MAX: u64 = 8 << 30;
const SENDERS_MAX: usize = 64;
/// The refusal after which the sender asks again. Other versions compare this text.
const LAGS: &str = "the successor has older settings";

/// A released format, like the types of [`crate::saved`].
#[derive(Debug, Serialize, Deserialize)]
struct Offer {
    secret: Hex,
    /// These identify the instance: names of instances are reused, and ids of shards are not.
    shards: Vec<ShardId>,
    /// The version of parameters and users.
    settings: u64,
    /// The rest of a CLIENT PAUSE in ms, and whether the pause also holds reads.
    pause: Option<(u64, bool)>,
}

impl Offer {
    fn new(conf: &Conf, hub: &Hub) -> Offer {
        let view = hub.view();
        let rest = |it: Pause| Some((it.until_ms.checked_sub(hub.now_ms())?, it.is_all));
        Offer {
            secret: Hex::of(&conf.secret),
            shards: view.routes.shards.iter().map(|route| route.shard).collect(),
            settings: view.settings.version,
            pause: view.pause.and_then(rest),
        }
    }

    fn check(&self, secret: &[u8], view: &View) -> Result<(), &'static str> {
        if !bool::from(self.secret.0.ct_eq(secret)) {
            Err("the secret differs")
        } else if !view.routes.shards.iter().any(|route| self.shards.contains(&route.shard)) {
            Err("the instance differs")
        } else if view.settings.version < self.settings {
            Err(LAGS)
        } else if view.phase != Phase::Serving {
            Err("the successor ends too")
        } else {
            Ok(())
        }
    }
}

fn name(conf: &Conf, proxy: ProxyId) -> String {
    format!("pollux/clients/{}/{proxy}", conf.cluster)
}

/// Hands the clients to the newest successor that accepts them. Otherwise the clients are drained.
pub(crate) fn begin(conf: &Conf, hub: &Arc<Hub>, mut successors: Vec<ProxyId>) {
    if successors.is_empty() {
        return hub.enter(Phase::Draining);
    }
    successors.sort_unstable();
    let names: Vec<String> = successors.iter().rev().map(|proxy| name(conf, *proxy)).collect();
    let offer = Offer::new(conf, hub);
    let shared = Arc::clone(hub);
    let fail = |hub: &Hub, error: io::Error| {
        warn!(%error, "cannot hand the clients over: they must connect again");
        hub.enter(Phase::Draining);
    };
    let work =
        move || send_all(&shared, &names, &offer).unwrap_or_else(|error| fail(&shared, error));
    if let Err(error) = thread::Builder::new().name("handover".to_owned()).spawn(work) {
        fail(hub, error);
    }
}

fn send_all(hub: &Hub, names: &[String], offer: &Offer) -> io::Result<()> {
    let until = Instant::now() + PATIENCE;
    let mut found = Err(io::ErrorKind::NotFound.into());
    for name in names {
        found = found.or_else(|_| propose(name, offer, until).map(|stream| (stream, name)));
    }
    let (stream, to) = found?;
    info!(to, "hands its clients over");
    let (outbox, connections) = mpsc::channel();
    assert!(hub.outbox.set(outbox).is_ok(), "a proxy drains once");
    hub.enter(Phase::HandingOver);
    connections.iter().try_for_each(|connection| send(&stream, &connection))
}

fn send(stream: &PassingStream, connection: &SavedConnection) -> io::Result<()> {
    stream.send_socket(connection.socket.as_fd())?;
    stream.send(&serde_json::to_vec(&connection.client)?)?;
    stream.send(&connection.input)?;
    stream.send(&connection.output)
}

/// Hands up to `count` clients to another proxy, while this proxy goes on serving. Blocks until the workers are done.
pub(crate) fn share(conf: &Conf, hub: &Hub, to: ProxyId, count: u64) -> io::Result<()> {
    hub.ids.release()?;
    let stream = propose(&name(conf, to), &Offer::new(conf, hub), Instant::now() + PATIENCE)?;
    let ((outbox, connections), workers) = (mpsc::channel(), hub.workers());
    for worker in 0..workers {
        let count = (count + worker as u64) / workers as u64;
        hub.post(worker, Message::Share { count, outbox: outbox.clone() });
    }
    drop(outbox);
    let sent = connections.iter().try_for_each(|connection| send(&stream, &connection));
    // After a failure, the clients that were not sent stay at this proxy.
    for (number, connection) in connections.iter().enumerate() {
        hub.post(number % workers, Message::Adopt(Box::new(connection)));
    }
    sent
}

/// Only a successor that lags is asked again, because this proxy still takes clients meanwhile.
fn propose(name: &str, offer: &Offer, until: Instant) -> io::Result<PassingStream> {
    while Instant::now() < until {
        let stream =
            PassingStream::connect(name, PATIENCE)?.ok_or(io::ErrorKind::ConnectionRefused)?;
        stream.send(&serde_json::to_vec(offer)?)?;
        match &*String::from_utf8_lossy(&stream.receive(OFFER_BYTES_MAX)?) {
            "" => return Ok(stream),
            LAGS => thread::sleep(RETRY),
            refusal => return Err(io::Error::other(refusal)),
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

/// Takes the clients of other proxies until the process ends.
pub(crate) fn listen(conf: Arc<Conf>, hub: Arc<Hub>) -> io::Result<()> {
    let (listener, shared) =
        (PassingListener::bind(&name(&conf, conf.proxy))?, Arc::new((conf, hub)));
    let accept = move || -> io::Result<()> {
        let stream = listener.accept(None)?.filter(|_| Arc::strong_count(&shared) <= SENDERS_MAX);
        let (Some(stream), shared) = (stream, Arc::clone(&shared)) else { return Ok(()) };
        let work = move || match receive_all(&stream, &shared.0, &shared.1) {
            Ok(0) => {}
            Ok(count) => info!(count, "has taken the clients of another proxy"),
            Err(error) => warn!(%error, "cannot take the clients of another proxy"),
        };
        thread::Builder::new().name("handover".to_owned()).spawn(work).map(drop)
    };
    let work = move || loop {
        if accept().is_err() {
            // Descriptors or threads are short. The sender logs the failure.
            thread::sleep(RETRY);
        }
    };
    thread::Builder::new().name("handover".to_owned()).spawn(work).map(drop)
}

/// Returns the number of clients.
fn receive_all(stream: &PassingStream, conf: &Conf, hub: &Hub) -> io::Result<usize> {
    stream.set_patience(SILENCE_MAX)?;
    let offer: Offer = serde_json::from_slice(&stream.receive(OFFER_BYTES_MAX)?)?;
    // If this proxy is removed next, it waits for these clients and passes them on.
    let busy = hub.busy.clone();
    let serves = hub.reports().listens.map(drop).ok_or("the successor does not serve");
    let verdict = offer.check(&conf.secret, &hub.view()).and(serves);
    stream.send(verdict.err().unwrap_or_default().as_bytes())?;
    verdict.map_err(io::Error::other)?;
    if let Some((ms, is_all)) = offer.pause {
        pause::apply(hub, Some(Pause { until_ms: hub.now_ms().saturating_add(ms), is_all }));
    }
    let (workers, mut count) = (hub.workers().min(hub.view().threads()), 0);
    while let Some(socket) = stream.receive_socket()? {
        let receive = || stream.receive(PART_BYTES_MAX);
        let (client, input, output) = (receive()?, receive()?, receive()?);
        match serde_json::from_slice::<SavedClient>(&client) {
            Ok(client) if client.level <= LEVEL => {
                let (socket, busy) = (socket.into(), busy.clone());
                let connection = SavedConnection { socket, client, input, output, busy };
                hub.post(count % workers, Message::Adopt(Box::new(connection)));
                count += 1;
            }
            _ => warn!("client closed: this version does not understand its state"),
        }
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::tests::routes;

    #[test]
    fn only_a_proxy_of_the_same_instance_may_offer_clients() {
        let view = View { routes: Arc::new(routes(2)), ..View::without_orders() };
        for (secret, shard, settings, expect) in [
            ("s", 1, 0, Ok(())),
            ("x", 1, 0, Err("the secret differs")),
            ("s", 9, 0, Err("the instance differs")),
            ("s", 1, 1, Err("the successor has older settings")),
        ] {
            let offer = Offer {
                secret: Hex::of(secret),
                shards: vec![ShardId(shard)],
                settings,
                pause: None,
            };
            assert_eq!(offer.check(b"s", &view), expect);
        }
    }
}
