//! A pool of idle links to nodes. A handshake costs a node more than most requests do.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use base::NodeId;
use dial::Identity;
use tokio::time::{sleep, timeout};

use crate::link::{Answers, Batch, Link, LinkError};
use crate::target::Target;

/// A link that nobody has used for this long is closed.
const KEPT: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Idle links to one node.
const IDLE_COUNT_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Pool {
    identity: Identity,
    idle: Mutex<Idle>,
}

#[derive(Debug, Default)]
struct Idle {
    /// For each node, the most recently used link comes last.
    links: HashMap<NodeId, Vec<IdleLink>>,
    /// A task is running that closes old links.
    is_watched: bool,
}

#[derive(Debug)]
struct IdleLink {
    link: Link,
    target: Target,
    since: Instant,
}

impl Pool {
    pub(crate) fn new(identity: Identity) -> Arc<Pool> {
        Arc::new(Pool { identity, idle: Mutex::default() })
    }

    fn idle(&self) -> MutexGuard<'_, Idle> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a link that the pool does not keep.
    pub(crate) async fn open(&self, target: &Target) -> Result<Link, LinkError> {
        Link::open(&self.identity, target).await
    }

    /// Sends a batch to a node, on an idle link if there is one.
    pub(crate) async fn send(
        self: &Arc<Pool>,
        target: &Target,
        db: u16,
        batch: &Batch,
        (patience, bytes_max): (Duration, usize),
    ) -> Result<Answers, LinkError> {
        let mut link = match self.take(target) {
            Some(link) => link,
            None => self.open(target).await?,
        };
        let answered = timeout(patience, link.send(db, batch, bytes_max)).await;
        let answers = answered.map_err(|_| LinkError::Silent(patience))??;
        if !answers.is_cut {
            self.keep(link, target);
        }
        Ok(answers)
    }

    fn take(&self, target: &Target) -> Option<Link> {
        let mut idle = self.idle();
        let links = idle.links.get_mut(&target.node)?;
        while let Some(mut kept) = links.pop() {
            if kept.target == *target && kept.link.is_alive() {
                return Some(kept.link);
            }
        }
        None
    }

    fn keep(self: &Arc<Pool>, link: Link, target: &Target) {
        let mut idle = self.idle();
        let links = idle.links.entry(target.node).or_default();
        if links.len() < IDLE_COUNT_MAX {
            links.push(IdleLink { link, target: target.clone(), since: Instant::now() });
        }
        if !std::mem::replace(&mut idle.is_watched, true) {
            tokio::spawn(watch(Arc::downgrade(self)));
        }
    }

    pub(crate) fn close_idle(&self, node: NodeId) {
        self.idle().links.remove(&node);
    }

    /// Closes the links that have been idle for too long. Returns whether any link is left.
    fn close_old(&self) -> bool {
        let mut idle = self.idle();
        idle.links.retain(|_, links| {
            links.retain(|kept| kept.since.elapsed() < KEPT);
            !links.is_empty()
        });
        idle.is_watched = !idle.links.is_empty();
        idle.is_watched
    }
}

async fn watch(links: Weak<Pool>) {
    loop {
        sleep(LOOK_EVERY).await;
        if !links.upgrade().is_some_and(|links| links.close_old()) {
            return;
        }
    }
}
