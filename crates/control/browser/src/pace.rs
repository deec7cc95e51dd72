//! Limits the load that the data browser puts on the nodes of one instance.
//!
//! ```text
//!   requests --8 at once--> steps --one at a time for each node, and a pause after it--> node
//! ```
//!
//! The pause is a multiple of the step's round-trip time, and the node is busy for only part of that time. So browser
//! requests slow each other down, but not the node's other clients.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use api::{ApiError, ErrorCode};
use base::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout};

/// Requests that are carried out at the same time.
const REQUESTS_MAX: usize = 8;
/// Typed commands that run at the same time. Such a command may block.
const COMMANDS_MAX: usize = 16;
/// Searches through all keys: removals and samples.
const JOBS_MAX: usize = 2;
/// How long further requests wait.
const QUEUE: Duration = Duration::from_secs(5);
/// The pause after a step, as a multiple of its time: at a replica, and at a master.
const REPLICA_REST: u32 = 4;
const MASTER_REST: u32 = 9;
/// The longest pause. Without it, a node that is slow for another reason would stall all requests.
const REST_MAX: Duration = Duration::from_millis(100);
/// Pauses are taken together once they add up to this: timers are no finer than a millisecond.
const REST_MIN: Duration = Duration::from_millis(3);

/// Which limit on concurrent requests applies to a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestKind {
    /// Looks at keys and values.
    Read,
    Command,
    Job,
}

#[derive(Debug)]
pub(crate) struct Pace {
    looks: Arc<Semaphore>,
    commands: Arc<Semaphore>,
    jobs: Arc<Semaphore>,
    /// When each node may be asked again.
    nodes: Mutex<HashMap<NodeId, Arc<tokio::sync::Mutex<Instant>>>>,
}

impl Default for Pace {
    fn default() -> Pace {
        let permits = |count| Arc::new(Semaphore::new(count));
        Pace {
            looks: permits(REQUESTS_MAX),
            commands: permits(COMMANDS_MAX),
            jobs: permits(JOBS_MAX),
            nodes: Mutex::default(),
        }
    }
}

impl Pace {
    /// Waits until the request may begin. The request counts against the limit until the permit is dropped.
    pub(crate) async fn enter(&self, kind: RequestKind) -> Result<OwnedSemaphorePermit, ApiError> {
        let all = match kind {
            RequestKind::Read => &self.looks,
            RequestKind::Command => &self.commands,
            RequestKind::Job => &self.jobs,
        };
        let entered = timeout(QUEUE, Arc::clone(all).acquire_owned()).await;
        let permit = entered.ok().and_then(Result::ok);
        permit.ok_or_else(|| {
            let text = "too many users look at the data of this instance at the same time";
            ApiError::new(ErrorCode::Timeout, text).hint("ask again in a moment")
        })
    }

    fn turn_of(&self, node: NodeId) -> Arc<tokio::sync::Mutex<Instant>> {
        let mut nodes = self.nodes.lock().unwrap_or_else(PoisonError::into_inner);
        let begin = || Arc::new(tokio::sync::Mutex::new(Instant::now()));
        Arc::clone(nodes.entry(node).or_insert_with(begin))
    }

    /// Runs one step at a node, after the pause that follows the node's previous step.
    pub(crate) async fn step<T>(
        &self,
        node: NodeId,
        is_master: bool,
        work: impl Future<Output = T>,
    ) -> T {
        let turn = self.turn_of(node);
        let mut free_at = turn.lock().await;
        if *free_at > Instant::now() + REST_MIN {
            sleep_until(*free_at).await;
        }
        let begun = Instant::now();
        let done = work.await;
        let rest = begun.elapsed() * if is_master { MASTER_REST } else { REPLICA_REST };
        *free_at = (*free_at).max(Instant::now()) + rest.min(REST_MAX);
        done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_rests_longer_than_it_works() {
        let pace = Pace::default();
        let begun = Instant::now();
        for _ in 0..10 {
            // It begins when it is waited for, not before the pause.
            let work = async { tokio::time::sleep(Duration::from_millis(10)).await };
            pace.step(NodeId(1), true, work).await;
        }
        let took = begun.elapsed();
        assert!(took >= Duration::from_millis(800), "{took:?}");
        // Another one has nothing to do with it.
        let begun = Instant::now();
        pace.step(NodeId(2), true, async {}).await;
        assert_eq!(begun.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_wait_for_others_and_not_for_ever() {
        let pace = Pace::default();
        let mut held = Vec::new();
        for _ in 0..JOBS_MAX {
            held.push(pace.enter(RequestKind::Job).await.unwrap());
        }
        assert_eq!(pace.enter(RequestKind::Job).await.unwrap_err().code, ErrorCode::Timeout);
        assert!(pace.enter(RequestKind::Read).await.is_ok());
        held.pop();
        assert!(pace.enter(RequestKind::Job).await.is_ok());
    }
}
