//! The gateway: passes the calls of other regions to the masters of this cluster.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::clock::unix_ms;
use base::{ShardId, SlotSet};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use perimeter::inbound::{TaskLimit, affordable};
use perimeter::throttle::ThrottledWarning;
use protocol::global::{Call, GlobalAccess};
use tokio::io::split;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::server::TlsStream;

use crate::Identity;
use crate::client::ShardSlots;
use crate::frame::{ALIVE_EVERY, Frame, Request, within};
use crate::node::{Master, NodeLink};
use crate::proof;

/// Connections that have not proved a secret yet. At the limit the oldest is closed.
const HANDSHAKES_COUNT_MAX: usize = 64;
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
const LINKS_COUNT_MAX: usize = 2048;
/// The requests of one link that are not answered yet. A larger request takes all of it.
const LINK_BYTES_MAX: u32 = 32 << 20;
/// What a request counts at least, and what it counts if its reply may be large.
const SMALL_BYTES: u32 = 8 << 10;
const LARGE_BYTES: u32 = 1 << 20;
const CONTROL_BYTES_MAX: usize = 4 << 20;
const CONTROL_MAX: Duration = Duration::from_secs(10);
const STALL_MAX: Duration = Duration::from_secs(30);
/// How old a link's list of masters may be.
const MASTERS_AGE_MAX: Duration = Duration::from_millis(200);
/// Pause after a connection that the system would not give.
const RETRY: Duration = Duration::from_millis(50);

/// What a gateway needs of its config server. `id` is [`GlobalAccess::id`].
pub trait Region: Send + Sync + 'static {
    /// `None`: this cluster has no part in that global instance, and open links are closed.
    fn secret(&self, id: &str) -> Option<String>;

    /// All shards of the local instance.
    fn shards(&self, id: &str) -> Vec<Shard>;

    /// Answers a control message. The error is a text for the sender.
    fn control(
        &self,
        id: &str,
        message: Vec<u8>,
    ) -> impl Future<Output = Result<Vec<u8>, String>> + Send;
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shard {
    pub shard: ShardId,
    pub slots: SlotSet,
    pub master: Option<Master>,
}

/// Serves until the future is dropped, which closes all links. It fails only if it cannot make its TLS key.
pub async fn serve<R: Region>(
    listener: TcpListener,
    identity: Identity,
    region: Arc<R>,
) -> io::Result<()> {
    static REFUSED: ThrottledWarning = ThrottledWarning::new("the gateway refused a connection");
    let tls = proof::acceptor()?;
    let (mut handshakes, mut links) = (JoinSet::new(), JoinSet::new());
    let mut unproved = TaskLimit::new(HANDSHAKES_COUNT_MAX);
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => {
                    let (tls, region) = (tls.clone(), Arc::clone(&region));
                    unproved.add(handshakes.spawn(async move {
                        let proved = proof::accept(&tls, stream, |id| region.secret(id));
                        let proved = within(HANDSHAKE_MAX, proved).await;
                        proved.map_err(|error| REFUSED.note(format_args!("{peer}: {error}"))).ok()
                    }));
                }
                Err(error) => {
                    REFUSED.note(error);
                    sleep(RETRY).await;
                }
            },
            Some(proved) = handshakes.join_next() => match proved {
                Ok(Some((stream, access))) if links.len() < affordable(LINKS_COUNT_MAX) => {
                    let (identity, region) = (identity.clone(), Arc::clone(&region));
                    let (masters, listed_at) = (BTreeMap::new(), None);
                    links.spawn(Link { identity, region, access, masters, listed_at }.run(stream));
                }
                Ok(Some(_)) => REFUSED.note("too many links are open"),
                Ok(None) | Err(_) => {}
            },
            Some(_) = links.join_next() => {}
        }
    }
}

/// One connection that has proved its secret.
struct Link<R> {
    identity: Identity,
    region: Arc<R>,
    access: GlobalAccess,
    masters: BTreeMap<ShardId, (Master, NodeLink)>,
    listed_at: Option<Instant>,
}

type Outcome = BoxFuture<'static, Result<Vec<u8>, String>>;

impl<R: Region> Link<R> {
    async fn run(mut self, stream: TlsStream<TcpStream>) {
        let (mut from, mut to) = split(stream);
        // The permits bound both queues.
        let (requests, mut requested) = mpsc::unbounded_channel();
        let (replies, mut replied) = mpsc::unbounded_channel::<(Frame, OwnedSemaphorePermit)>();
        let (region, access) = (Arc::clone(&self.region), self.access.clone());
        let check = || match region.secret(&access.id) {
            Some(secret) if secret == access.secret => Ok(()),
            _ => Err(io::Error::other("the global instance has ended here")),
        };
        let receiving = async {
            let budget = Arc::new(Semaphore::new(LINK_BYTES_MAX as usize));
            loop {
                let Frame { number, head, body } = Frame::read(&mut from, &check).await?;
                check()?;
                let request = serde_json::from_slice::<Request>(&head).ok();
                let cost = cost(request.as_ref(), body.len());
                let permit = Arc::clone(&budget).acquire_many_owned(cost).await;
                let _ = requests.send((number, request, body, permit.map_err(io::Error::other)?));
            }
        };
        let answering = async {
            let mut open = JoinSet::new();
            loop {
                tokio::select! {
                    Some((number, request, body, permit)) = requested.recv() => {
                        let (outcome, replies) = (self.begin(request, body), replies.clone());
                        open.spawn(async move {
                            let frame = match outcome.await {
                                Ok(body) => Frame::new(number, &None::<String>, body),
                                Err(text) => Frame::new(number, &Some(text), Vec::new()),
                            };
                            let _ = replies.send((frame, permit));
                        });
                    }
                    Some(_) = open.join_next() => {}
                    () = sleep(MASTERS_AGE_MAX), if !open.is_empty() => self.list_masters(),
                    else => return Ok(()),
                }
            }
        };
        let sending = async {
            loop {
                match timeout(ALIVE_EVERY, replied.recv()).await {
                    Ok(Some((frame, _permit))) => frame.write(&mut to, STALL_MAX).await?,
                    Ok(None) => return Ok(()),
                    Err(_) => Frame::default().write(&mut to, STALL_MAX).await?,
                }
            }
        };
        let end: io::Result<()> =
            tokio::select! { end = receiving => end, end = answering => end, end = sending => end };
        tracing::debug!(?end, "a link of another region has ended");
    }

    /// A call is in its master's queue when this returns, so calls keep their order.
    fn begin(&mut self, request: Option<Request>, body: Vec<u8>) -> Outcome {
        let refuse = |text: &str| ready(Err(text.to_owned())).boxed();
        match request {
            None => refuse(crate::reply::UNKNOWN_REQUEST),
            Some(Request::Shards) => {
                let shards = self.region.shards(&self.access.id).into_iter();
                let shards = shards.map(|Shard { shard, slots, .. }| ShardSlots { shard, slots });
                let json = serde_json::to_vec(&shards.collect::<Vec<_>>());
                ready(json.map_err(|error| error.to_string())).boxed()
            }
            Some(Request::Control) if body.len() > CONTROL_BYTES_MAX => {
                refuse("the control message is too large")
            }
            Some(Request::Control) => {
                let (region, id) = (Arc::clone(&self.region), self.access.id.clone());
                Box::pin(async move {
                    let asked = unix_ms().0.to_le_bytes();
                    let reply = timeout(CONTROL_MAX, region.control(&id, body)).await;
                    let reply =
                        reply.map_err(|_| "its config servers do not answer".to_owned())??;
                    Ok([&asked[..], &unix_ms().0.to_le_bytes(), &reply].concat())
                })
            }
            Some(Request::Call { call, .. }) if !call.is_for_peers() => {
                refuse("this call is not for other regions")
            }
            Some(Request::Call { shard, call }) => {
                self.list_masters();
                let Some((_, link)) = self.masters.get(&shard) else {
                    return refuse(&format!("{shard} has no master at present"));
                };
                let has_bytes = matches!(call, Call::Merge { .. } | Call::Repair { .. });
                let pending = link.call(&call, has_bytes.then_some(body.as_slice()));
                pending.map(|reply| reply.map_err(|error| error.to_string())).boxed()
            }
        }
    }

    /// Drops the connections to replaced masters, which fails the calls that wait for them.
    fn list_masters(&mut self) {
        if self.listed_at.is_some_and(|at| at.elapsed() < MASTERS_AGE_MAX) {
            return;
        }
        self.listed_at = Some(Instant::now());
        let mut before = std::mem::take(&mut self.masters);
        for Shard { shard, master, .. } in self.region.shards(&self.access.id) {
            let Some(master) = master else { continue };
            let link = match before.remove(&shard) {
                Some((known, link)) if known == master => link,
                _ => NodeLink::new(self.identity.clone(), shard, master.clone()),
            };
            self.masters.insert(shard, (master, link));
        }
    }
}

/// What a request counts against [`LINK_BYTES_MAX`].
fn cost(request: Option<&Request>, body_bytes: usize) -> u32 {
    let least = match request {
        Some(Request::Call { call: Call::Merge { .. } | Call::Positions(_), .. }) => SMALL_BYTES,
        _ => LARGE_BYTES,
    };
    u32::try_from(body_bytes).unwrap_or(u32::MAX).clamp(least, LINK_BYTES_MAX)
}
