//! Which config server a command should ask: one that answers, and leads.
//!
//! ```text
//!   GET /v1/cluster --> first server     no answer for 200 ms --> the next one as well ...
//!                       answers: it leads, or another one does --> that one is asked, too
//! ```
//!
//! Only this harmless question is put to several servers at a time. The request itself goes to one, and to another one only as
//! the route's [`Retry`](crate::routes::Retry) allows.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Client;
use crate::ClusterStatus;
use crate::routes::CLUSTER;

/// A server that is alive and near answers within this. After it the next one is asked as well.
const NEXT_AFTER: Duration = Duration::from_millis(200);
/// How long the search goes on. If the leader has just died, the others have elected another one by then.
const SEARCH_MAX: Duration = Duration::from_secs(1);

impl Client {
    /// Puts the leader first among the servers, or at least one that answers. Does nothing while the first one is known to answer.
    pub(super) async fn search(&self) {
        let mut next = self.addresses().clone();
        if !self.searches || next.len() < 2 || self.is_first_heard() {
            return;
        }
        let end = Instant::now() + SEARCH_MAX;
        let (mut asked, mut questions) = (Vec::new(), JoinSet::new());
        while Instant::now() < end {
            if let Some(address) = next.pop_front() {
                let question =
                    self.request(&address, CLUSTER.route.method, CLUSTER.route.path, SEARCH_MAX);
                asked.push(address.clone());
                questions.spawn(async move {
                    let answer = question.send().await.ok()?;
                    // Any answer shows that it is there.
                    let status: Option<ClusterStatus> = answer.json().await.ok();
                    Some((address, status.as_ref().and_then(leader)))
                });
            }
            match timeout(NEXT_AFTER, questions.join_next()).await {
                Ok(Some(Ok(Some((address, leader))))) => {
                    self.prefer(&address);
                    let Some(leader) = leader.filter(|leader| *leader != address) else { return };
                    next.retain(|other| *other != leader);
                    if !asked.contains(&leader) {
                        next.push_front(leader);
                    }
                }
                // All that were asked have failed, and nobody is left to ask.
                Ok(None) => return,
                Ok(Some(_)) | Err(_) => {}
            }
        }
    }
}

/// Address of the server that leads.
fn leader(status: &ClusterStatus) -> Option<String> {
    status.members.iter().find(|member| member.leader).map(|member| member.address.clone())
}
