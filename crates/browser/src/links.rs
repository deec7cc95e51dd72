//! Links that are open and have nothing to do. A handshake costs a node more than most questions.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use base::NodeId;
use tokio::time::{sleep, timeout};

use super::link::{Answers, Batch, Link, LinkError, Own};
use super::target::Target;

/// A link that nobody has used for this long is closed.
const KEPT: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// Idle links to one node.
const IDLE_COUNT_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct Links {
    own: Own,
    idle: Mutex<Idle>,
}

#[derive(Debug, Default)]
struct Idle {
    /// The one that was used last is at the end.
    links: HashMap<NodeId, Vec<Kept>>,
    /// Somebody looks after them.
    is_watched: bool,
}

#[derive(Debug)]
struct Kept {
    link: Link,
    target: Target,
    since: Instant,
}

impl Links {
    pub(super) fn new(own: Own) -> Arc<Links> {
        Arc::new(Links { own, idle: Mutex::default() })
    }

    fn idle(&self) -> MutexGuard<'_, Idle> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks a node, by a link that is open already if there is one.
    pub(super) async fn ask(
        self: &Arc<Links>,
        target: &Target,
        db: u16,
        batch: &Batch,
        (patience, bytes_max): (Duration, usize),
    ) -> Result<Answers, LinkError> {
        let mut link = match self.take(target) {
            Some(link) => link,
            None => Link::open(&self.own, target).await?,
        };
        let answered = timeout(patience, link.ask(db, batch, bytes_max)).await;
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

    fn keep(self: &Arc<Links>, link: Link, target: &Target) {
        let mut idle = self.idle();
        let links = idle.links.entry(target.node).or_default();
        if links.len() < IDLE_COUNT_MAX {
            links.push(Kept { link, target: target.clone(), since: Instant::now() });
        }
        if !std::mem::replace(&mut idle.is_watched, true) {
            tokio::spawn(watch(Arc::downgrade(self)));
        }
    }

    /// Closes what nobody uses. `false`: there is nothing left.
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

async fn watch(links: Weak<Links>) {
    loop {
        sleep(LOOK_EVERY).await;
        if !links.upgrade().is_some_and(|links| links.close_old()) {
            return;
        }
    }
}
