//! A channel: the writes of one origin in this log, on their way to one member.
//!
//! ```text
//!   shards of the target ─> waiting ─ when due ─> a session ─ trouble ─> waiting
//! ```
//!
//! All shards begin in one session, so the log is read once. A shard that returns gets a session of its own, so it
//! delays no other shard. Sessions that have caught up become one again.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::ShardId;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use gateway::{Client, Error};
use protocol::global::{ChannelPhase, GlobalAccess, MemberId, Target};
use tokio::time::{Instant, sleep};

use crate::session;
use crate::source::Source;
use crate::status::{Status, Trouble};
use crate::throttle::Throttle;

const RECONNECT: Duration = Duration::from_millis(500);
const TICK: Duration = Duration::from_millis(250);
const LIST_EVERY: Duration = Duration::from_secs(1);
/// The pause before the next attempt is a quarter of the time for which a trouble has lasted, up to this.
const RETRY_MAX: Duration = Duration::from_secs(3);
/// Sessions become one when all have streamed for this long.
const UNITE_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Channel {
    pub(crate) source: Rc<Source>,
    pub(crate) origin: MemberId,
    pub(crate) target: Target,
    pub(crate) access: GlobalAccess,
    pub(crate) throttle: Rc<Throttle>,
    pub(crate) status: Rc<RefCell<Status>>,
    /// Shards without a session, and when each gets one.
    pub(crate) waiting: RefCell<BTreeMap<ShardId, Instant>>,
}

impl Channel {
    pub(crate) fn is_relay(&self) -> bool {
        self.origin != self.source.own
    }

    /// A shard has left its session.
    pub(crate) fn give_back(&self, shard: ShardId, trouble: Trouble) {
        let mut status = self.status.borrow_mut();
        if status.shards.contains_key(&shard) {
            status.fail(shard, trouble);
            let lasted = status.shard(shard).trouble.as_ref().map(|(_, since)| since.elapsed());
            let pause = (lasted.unwrap_or_default() / 4).min(RETRY_MAX);
            self.waiting.borrow_mut().insert(shard, Instant::now() + pause);
        }
    }

    pub(crate) async fn run(self) {
        loop {
            self.status.borrow_mut().stop();
            let ended = match Client::connect(&self.access, &self.target.gateways).await {
                Ok(client) => self.serve(&client).await,
                Err(error) => Err(error),
            };
            if let Err(error) = ended {
                let why = error.to_string();
                if self.status.borrow_mut().unreachable.replace(why.clone()).is_none() {
                    tracing::warn!(to = ?self.target.member, why, "a region cannot be reached");
                }
                sleep(RECONNECT).await;
            }
        }
    }

    /// Returns when the sessions are to become one, or when a shard has gone.
    async fn serve(&self, client: &Client) -> Result<(), Error> {
        let mut shards = listed(client).await?;
        {
            let mut status = self.status.borrow_mut();
            if status.unreachable.take().is_some() {
                tracing::info!(to = ?self.target.member, "a region is reached again");
            }
            shards.iter().for_each(|shard| _ = status.shard(*shard));
            status.shards.retain(|shard, _| shards.contains(shard));
        }
        *self.waiting.borrow_mut() = shards.iter().map(|shard| (*shard, Instant::now())).collect();
        let listing = async {
            loop {
                sleep(LIST_EVERY).await;
                let now = listed(client).await?;
                if shards.iter().any(|shard| !now.contains(shard)) {
                    return Ok(());
                }
                for shard in now.iter().filter(|shard| !shards.contains(shard)) {
                    self.status.borrow_mut().shard(*shard);
                    self.waiting.borrow_mut().insert(*shard, Instant::now());
                }
                shards = now;
            }
        };
        tokio::select! {
            ended = listing => ended,
            () = self.keep_sessions(client) => Ok(()),
        }
    }

    async fn keep_sessions(&self, client: &Client) {
        let (mut sessions, mut calm_since) = (FuturesUnordered::new(), Instant::now());
        for number in 0..u64::MAX {
            let now = Instant::now();
            let is_due = |_: &ShardId, at: &mut Instant| *at <= now && !client.is_closed();
            let due: Vec<ShardId> =
                self.waiting.borrow_mut().extract_if(.., is_due).map(|(shard, _)| shard).collect();
            if !due.is_empty() {
                sessions.push(session::run(self, client, number, due));
            }
            if sessions.len() < 2 || self.status.borrow().phase().0 != ChannelPhase::Streaming {
                calm_since = now;
            } else if calm_since.elapsed() >= UNITE_AFTER {
                return;
            }
            let tick = sleep(TICK);
            tokio::pin!(tick);
            loop {
                tokio::select! {
                    Some(()) = sessions.next() => {}
                    () = &mut tick => break,
                }
            }
        }
    }
}

/// The shards of the target that have slots.
pub(crate) async fn listed(client: &Client) -> Result<Vec<ShardId>, Error> {
    let shards = client.shards().await?.into_iter();
    Ok(shards.filter(|it| !it.slots.is_empty()).map(|it| it.shard).collect())
}
