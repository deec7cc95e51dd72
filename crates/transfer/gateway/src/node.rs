//! The connection to a master of the own cluster, with many calls of `POLLUX GLOBAL` in flight.

use std::io;
use std::time::Duration;

use base::{Incarnation, NodeId, ShardId};
use dial::{Identity, Stream, Target};
use protocol::Verb;
use protocol::client::Client;
use protocol::global::Call;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, split};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use wire::resp::response::{Response, ResponseLimits, encode_command};

use crate::frame::{BODY_BYTES_MAX, STEP_BYTES, within, write_all};
use crate::reply::{Error, Pending, Replier};

const OPEN_MAX: Duration = Duration::from_secs(3);
/// A master may be busy with a long command, or wait for its replicas.
const SILENCE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Master {
    pub node: NodeId,
    pub incarnation: Incarnation,
    /// Where other nodes reach it, `ip:port`.
    pub address: String,
}

type Queued = (Vec<u8>, Replier);

/// Connects with the first call, and again after an error. Callers bound the calls that they have in flight.
#[derive(Debug)]
pub struct NodeLink {
    queue: UnboundedSender<Queued>,
    task: JoinHandle<()>,
}

impl NodeLink {
    pub fn new(identity: Identity, shard: ShardId, master: Master) -> NodeLink {
        let (queue, mut queued) = unbounded_channel::<Queued>();
        let task = tokio::spawn(async move {
            while let Some(first) = queued.recv().await {
                match within(OPEN_MAX, open(&identity, shard, &master)).await {
                    Ok(stream) => converse(stream, first, &mut queued).await,
                    Err(error) => {
                        let why = trust::why_failed(&error);
                        let error = Error::Unreachable(format!("the master of {shard}: {why}"));
                        let waiting = std::iter::from_fn(|| queued.try_recv().ok());
                        for (_, replier) in std::iter::once(first).chain(waiting) {
                            let _ = replier.send(Err(error.clone()));
                        }
                    }
                }
            }
        });
        NodeLink { queue, task }
    }

    /// `bytes` is `None` for a call without that argument.
    pub fn call(&self, call: &Call, bytes: Option<&[u8]>) -> Pending {
        let json = serde_json::to_vec(call).expect("a call is plain data");
        let mut words = vec![Verb::COMMAND.as_bytes(), Verb::Global.name().as_bytes(), &json];
        words.extend(bytes);
        let mut request = Vec::new();
        encode_command(&mut request, &words);
        let (replier, pending) = Pending::new();
        // A replier that is dropped reads as a closed connection.
        let _ = self.queue.send((request, replier));
        pending
    }
}

impl Drop for NodeLink {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn open(identity: &Identity, shard: ShardId, master: &Master) -> io::Result<Box<dyn Stream>> {
    let Master { node, incarnation, ref address } = *master;
    identity.connect(Target { address, shard, node, incarnation }).await.map_err(io::Error::other)
}

/// Sends calls and passes on replies, until the connection fails.
async fn converse(stream: Box<dyn Stream>, first: Queued, queued: &mut UnboundedReceiver<Queued>) {
    let (mut from, mut to) = split(stream);
    let (sent, mut waiting) = unbounded_channel::<Replier>();
    let sending = async {
        let mut next = Some(first);
        while let Some((request, replier)) = next {
            write_all(&mut to, &request, SILENCE_MAX).await?;
            within(SILENCE_MAX, to.flush()).await?;
            let _ = sent.send(replier);
            drop(request);
            next = queued.recv().await;
        }
        io::Result::Ok(())
    };
    let receiving = async {
        let mut client = Client::new(ResponseLimits { bytes_max: BODY_BYTES_MAX, depth_max: 1 });
        while let Some(replier) = waiting.recv().await {
            // The caller may have given up.
            let _ = replier.send(match receive(&mut from, &mut client).await? {
                Response::Bulk(bytes) => Ok(bytes),
                Response::Simple(text) => Ok(text.into_bytes()),
                Response::Error(text) => Err(Error::Refused(text)),
                _ => return Err(io::Error::other("an unexpected reply")),
            });
        }
        Ok(())
    };
    if let Err(error) = tokio::select! { end = sending => end, end = receiving => end } {
        tracing::debug!(%error, "the connection to a master has ended");
    }
}

async fn receive(from: &mut (impl AsyncRead + Unpin), client: &mut Client) -> io::Result<Response> {
    loop {
        if let Some(reply) = client.next_reply().map_err(io::Error::other)? {
            if client.input().is_empty() {
                client.input().shrink_to(STEP_BYTES);
            }
            return Ok(reply);
        }
        client.input().reserve(16 << 10);
        if within(SILENCE_MAX, from.read_buf(client.input())).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}
