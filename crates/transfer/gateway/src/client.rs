//! A link to one gateway of a region, with many calls in flight.

use std::collections::HashMap;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use base::clock::unix_ms;
use base::{ShardId, SlotSet};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use protocol::global::{Call, GlobalAccess};
use serde::{Deserialize, Serialize};
use tokio::io::split;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::client::TlsStream;

use crate::frame::{ALIVE_EVERY, BODY_BYTES_MAX, Frame, Request, within};
use crate::proof;
use crate::reply::{Error, Pending, Replier};

const OPEN_MAX: Duration = Duration::from_secs(4);
/// The next gateway is tried this much later, so a dead gateway costs little time.
const STAGGER: Duration = Duration::from_millis(300);
/// A gateway takes no bytes while its masters have too many calls to answer.
const STALL_MAX: Duration = Duration::from_secs(60);

/// A shard of the other region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShardSlots {
    pub shard: ShardId,
    pub slots: SlotSet,
}

/// The reply to a control message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Answer {
    pub bytes: Vec<u8>,
    /// How far this host's clock is ahead of the gateway's. It is exact to half a round trip.
    pub lead_ms: i64,
}

type Queued = (Request, Vec<u8>, Replier);

/// After [`Error::Unreachable`] all calls fail, and the caller connects again. Callers bound the calls in flight.
#[derive(Debug)]
pub struct Client {
    queue: UnboundedSender<Queued>,
    task: JoinHandle<()>,
}

/// Sends one control message on a new link.
pub async fn ask(
    access: &GlobalAccess,
    gateways: &[String],
    message: Vec<u8>,
) -> Result<Answer, Error> {
    Client::connect(access, gateways).await?.control(message).await
}

impl Client {
    /// Connects to the first of the gateways that answers and proves the secret.
    pub async fn connect(access: &GlobalAccess, gateways: &[String]) -> Result<Client, Error> {
        let mut attempts = FuturesUnordered::new();
        for (rank, address) in (0..).zip(gateways) {
            attempts.push(async move {
                sleep(STAGGER * rank).await;
                let opened = within(OPEN_MAX, proof::connect(address, access)).await;
                opened.map_err(|error| format!("gateway {address}: {}", Error::from(error)))
            });
        }
        let mut first_error = None;
        while let Some(opened) = attempts.next().await {
            match opened {
                Ok(stream) => {
                    let (queue, queued) = unbounded_channel();
                    return Ok(Client { queue, task: tokio::spawn(converse(stream, queued)) });
                }
                Err(why) => first_error = first_error.or(Some(why)),
            }
        }
        Err(Error::Unreachable(first_error.unwrap_or_else(|| "no gateway is known".to_owned())))
    }

    pub fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    /// Sends a message to [`crate::Region::control`] of the other region.
    pub async fn control(&self, message: Vec<u8>) -> Result<Answer, Error> {
        let sent = unix_ms();
        let reply = self.send(Request::Control, message).await?;
        let here = i128::from(sent.0) + i128::from(unix_ms().0);
        let Some((times, bytes)) = reply.split_at_checked(16) else {
            return Err(Error::Refused("the reply is too short".to_owned()));
        };
        let times = times.as_chunks::<8>().0.iter();
        let there: i128 = times.map(|time| i128::from(u64::from_le_bytes(*time))).sum();
        let lead_ms = i64::try_from((here - there) / 2).unwrap_or(i64::MIN);
        Ok(Answer { bytes: bytes.to_vec(), lead_ms })
    }

    pub async fn shards(&self) -> Result<Vec<ShardSlots>, Error> {
        self.send(Request::Shards, Vec::new()).json().await
    }

    /// The reply to [`Call::Definitions`]. `None`: the region runs a version before 0.6.0.
    pub async fn definitions(&self, shard: ShardId) -> Result<Option<Vec<u8>>, Error> {
        match self.call(shard, &Call::Definitions, Vec::new()).await {
            Err(error) if error.is_unknown_call() => Ok(None),
            reply => reply.map(Some),
        }
    }

    /// Sends a call to the master of a shard.
    pub fn call(&self, shard: ShardId, call: &Call, bytes: Vec<u8>) -> Pending {
        self.send(Request::Call { shard, call: call.clone() }, bytes)
    }

    fn send(&self, request: Request, body: Vec<u8>) -> Pending {
        let (replier, pending) = Pending::new();
        if body.len() > BODY_BYTES_MAX {
            let text = format!("{} bytes are too many for one call", body.len());
            let _ = replier.send(Err(Error::Refused(text)));
        } else {
            // A replier that is dropped reads as a closed connection.
            let _ = self.queue.send((request, body, replier));
        }
        pending
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn converse(stream: TlsStream<TcpStream>, mut queued: UnboundedReceiver<Queued>) {
    let (mut from, mut to) = split(stream);
    let waiting = Mutex::new(HashMap::<u64, Replier>::new());
    let waiting = || waiting.lock().unwrap_or_else(PoisonError::into_inner);
    let sending = async {
        for number in 1..u64::MAX {
            let frame = match timeout(ALIVE_EVERY, queued.recv()).await {
                Ok(Some((request, body, replier))) => {
                    waiting().insert(number, replier);
                    Frame::new(number, &request, body)
                }
                Ok(None) => break,
                Err(_) => Frame::default(),
            };
            frame.write(&mut to, STALL_MAX).await?;
        }
        io::Result::Ok(())
    };
    let receiving = async {
        loop {
            let Frame { number, head, body } = Frame::read(&mut from, || Ok(())).await?;
            let error: Option<String> = serde_json::from_slice(&head)?;
            let Some(replier) = waiting().remove(&number) else {
                return Err(io::Error::other("a reply has no request"));
            };
            // The caller may have given up.
            let _ = replier.send(error.map_or(Ok(body), |text| Err(Error::Refused(text))));
        }
    };
    let end = tokio::select! { end = sending => end, end = receiving => end };
    queued.close();
    let error = end.map_or_else(Error::from, |()| Error::closed());
    for (_, replier) in waiting().drain() {
        let _ = replier.send(Err(error.clone()));
    }
}
