//! The client for one request to an instance: finds the right node, and retries when roles change.

use std::sync::Arc;
use std::time::Duration;

use api::{ApiError, Edition, ErrorCode};
use base::{Grouping, NodeId, ShardId, Slot, UnixMs};
use planner::instances::key_groups;
use planner::state::State;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};
use wire::resp::response::Response;

use crate::browser::Browser;
use crate::link::{Answers, Batch, LinkError};
use crate::pace::{Pace, RequestKind};
use crate::reply::text;
use crate::target::{Access, Selector, Target, choose, instance, nodes_of, shard_with, shards_of};

/// How long a batch is retried. This covers a failover, which takes a second or two.
const RETRY_TIME_MAX: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long a node may take to reply. It may be busy with a long command of another client.
const ANSWER: Duration = Duration::from_secs(5);
/// The default for the largest reply that is read, in bytes.
pub(crate) const REPLY_BYTES_MAX: usize = 1 << 20;

/// Errors with which a node says that it executed nothing, so that the batch can be retried.
const ELSEWHERE: [&str; 6] =
    ["MOVED ", "READONLY ", "CLUSTERDOWN ", "MASTERDOWN ", "LOADING ", "TRYAGAIN "];

/// How a batch is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SendOptions {
    pub(crate) db: u16,
    pub(crate) access: Access,
    pub(crate) answer: Duration,
    pub(crate) bytes_max: usize,
    /// The batch is a command that a user typed. It is not paced, because it may block for a long time.
    pub(crate) is_typed: bool,
}

impl SendOptions {
    pub(crate) fn new(db: u16, access: Access) -> SendOptions {
        SendOptions { db, access, answer: ANSWER, bytes_max: REPLY_BYTES_MAX, is_typed: false }
    }
}

/// The replies to a batch, with the node that sent them.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct NodeReplies {
    pub(crate) node: NodeId,
    pub(crate) replies: Vec<Response>,
    /// See [`Answers::is_cut`].
    pub(crate) is_cut: bool,
}

impl NodeReplies {
    /// The only reply, or the first.
    pub(crate) fn first(self) -> Response {
        self.replies.into_iter().next().unwrap_or(Response::Null)
    }
}

/// Sends the batches of one request to the nodes of an instance.
#[derive(Debug)]
pub struct InstanceClient {
    pub(crate) browser: Arc<Browser>,
    pub(crate) instance: String,
    /// When the instance got its name. A restore in place puts other data under the same name.
    named_at: UnixMs,
    pace: Arc<Pace>,
    _permit: OwnedSemaphorePermit,
}

impl InstanceClient {
    /// Waits while the instance has too many other requests of this kind.
    pub async fn begin(
        browser: &Arc<Browser>,
        name: &str,
        kind: RequestKind,
    ) -> Result<InstanceClient, ApiError> {
        let named_at = browser
            .with(|state, _, _| instance(state, name).map(|_| state.backups_of(name).since))??;
        let pace = browser.pace(name);
        let permit = pace.enter(kind).await?;
        Ok(InstanceClient {
            browser: Arc::clone(browser),
            instance: name.to_owned(),
            named_at,
            pace,
            _permit: permit,
        })
    }

    pub(crate) fn edition(&self) -> Result<Edition, ApiError> {
        self.browser
            .with(|state, _, _| instance(state, &self.instance).map(|found| found.edition))?
    }

    /// The shards with slots, in order.
    pub(crate) fn shards(&self) -> Result<Vec<ShardId>, ApiError> {
        self.browser.with(|state, _, _| shards_of(state, &self.instance))?
    }

    /// Says which slot each key has.
    pub(crate) fn grouping(&self) -> Result<Grouping, ApiError> {
        self.browser.with(|state, observed, now| {
            Ok(key_groups::grouping(state, observed, instance(state, &self.instance)?, now))
        })?
    }

    pub(crate) fn shard_with(&self, slot: Slot) -> Result<ShardId, ApiError> {
        self.browser.with(|state, _, _| shard_with(state, &self.instance, slot))?
    }

    /// The masters and replicas that are alive.
    pub(crate) fn nodes(&self) -> Result<Vec<NodeId>, ApiError> {
        self.browser.with(|state, observed, now| nodes_of(state, observed, &self.instance, now))?
    }

    /// Closes the links of a background job. A replica counts an idle link as a reader, and then wakes for each write.
    pub fn close_links(self) {
        self.nodes().into_iter().flatten().for_each(|node| self.browser.pool.close_idle(node));
    }

    /// Sends the batch to the selected node, and retries until a node executes it. If the first reply is a redirection,
    /// the whole batch is sent again.
    pub(crate) async fn send(
        &self,
        selector: Selector,
        options: SendOptions,
        batch: &Batch,
    ) -> Result<NodeReplies, ApiError> {
        let deadline = Instant::now() + RETRY_TIME_MAX;
        let mut avoided = Vec::new();
        loop {
            let chosen = self.browser.with(|state, observed, now| {
                self.check_same(state)?;
                Ok::<_, ApiError>(choose(
                    (state, observed, now),
                    &self.instance,
                    selector,
                    options.access,
                    &avoided,
                ))
            })??;
            let is_late = Instant::now() >= deadline;
            let target = match chosen {
                Ok(target) => target,
                Err(error) if is_late || error.code == ErrorCode::NotFound => return Err(error),
                Err(_) => {
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
            };
            match self.send_to_node(&target, options, batch).await {
                Ok(answers) if (options.is_typed && is_late) || !is_sent_elsewhere(&answers) => {
                    let Answers { replies, is_cut } = answers;
                    return Ok(NodeReplies { node: target.node, replies, is_cut });
                }
                Ok(answers) if is_late => {
                    let text = answers.replies.first().map(text).unwrap_or_default();
                    let text = format!("{} answers: {text}", target.node);
                    return Err(ApiError::new(ErrorCode::NotEligible, text));
                }
                Err(error) if is_late || !may_repeat(&error, options.access) => {
                    return Err(explained(&target, &error));
                }
                outcome => tracing::debug!(node = %target.node, ?outcome, "asks again"),
            }
            match target.is_master {
                // The next master may be a replica that failed earlier.
                true => avoided.clear(),
                false => avoided.push(target.node),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Fails if the instance was restored or replaced since the request began.
    fn check_same(&self, state: &State) -> Result<(), ApiError> {
        instance(state, &self.instance)?;
        if state.backups_of(&self.instance).since == self.named_at {
            return Ok(());
        }
        let text = format!("{} was restored or replaced meanwhile", self.instance);
        Err(ApiError::new(ErrorCode::Conflict, text))
    }

    async fn send_to_node(
        &self,
        target: &Target,
        options: SendOptions,
        batch: &Batch,
    ) -> Result<Answers, LinkError> {
        let bounds = (options.answer, options.bytes_max);
        let asked = self.browser.pool.send(target, options.db, batch, bounds);
        match options.is_typed {
            true => asked.await,
            false => self.pace.step(target.node, target.is_master, asked).await,
        }
    }

    /// The number of keys of a database in all shards, cached for 30 s. If a shard does not answer, the count is
    /// partial.
    pub(crate) async fn total(&self, db: u16) -> u64 {
        if let Some(total) = self.browser.total(&self.instance, db) {
            return total;
        }
        let mut total = 0;
        for shard in self.shards().unwrap_or_default() {
            let size = Batch::of(&[b"DBSIZE"]);
            let asked =
                self.send(Selector::Shard(shard), SendOptions::new(db, Access::Read), &size).await;
            match asked.map(NodeReplies::first) {
                Ok(Response::Integer(keys)) => total += u64::try_from(keys).unwrap_or(0),
                _ => return total,
            }
        }
        self.browser.note_total(&self.instance, db, total);
        total
    }

    /// Whether any database of the instance has a key.
    pub async fn has_keys(&self) -> Result<bool, ApiError> {
        for shard in self.shards()? {
            let (info, options) =
                (Batch::of(&[b"INFO", b"keyspace"]), SendOptions::new(0, Access::Write));
            let reply = self.send(Selector::Shard(shard), options, &info).await?.first();
            // Any other reply than a list without databases proves nothing.
            if !matches!(reply, Response::Bulk(text) if !String::from_utf8_lossy(&text).contains("keys="))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Whether the first command was not executed, and should be retried at another node or later.
fn is_sent_elsewhere(answers: &Answers) -> bool {
    let Some(Response::Error(text)) = answers.replies.first() else { return false };
    // A command within a script was refused. Others before it may have written.
    let is_of_script = text.contains(" script: ");
    !is_of_script && ELSEWHERE.iter().any(|code| text.starts_with(code))
}

fn may_repeat(error: &LinkError, access: Access) -> bool {
    match error {
        LinkError::Unreachable(_) => true,
        LinkError::Lost(_) => access == Access::Read,
        LinkError::Outdated
        | LinkError::Refused(_)
        | LinkError::Database(_)
        | LinkError::Silent(_) => false,
    }
}

fn explained(target: &Target, error: &LinkError) -> ApiError {
    let (code, hint) = match error {
        LinkError::Outdated => (ErrorCode::Conflict, "upgrade the host of that node"),
        LinkError::Database(_) => (ErrorCode::Invalid, "the parameter `databases` says how many"),
        LinkError::Unreachable(_) => (
            ErrorCode::NotEligible,
            "config servers must reach the ports of nodes; `pollux status` tells whether it lives",
        ),
        LinkError::Refused(_) => (ErrorCode::Conflict, "the log of that node says more"),
        LinkError::Lost(_) | LinkError::Silent(_) => {
            (ErrorCode::Timeout, "it may have been carried out: look before you ask again")
        }
    };
    ApiError::new(code, format!("{} {error}", target.node)).hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_reply_says_whether_to_ask_elsewhere() {
        let check = |replies: &[&str], expect: bool| {
            let replies = replies.iter().map(|text| match *text {
                "OK" => Response::Simple("OK".to_owned()),
                text => Response::Error(text.to_owned()),
            });
            let answers = Answers { replies: replies.collect(), is_cut: false };
            assert_eq!(is_sent_elsewhere(&answers), expect, "{answers:?}");
        };
        check(&["MOVED 5 10.0.0.1:7"], true);
        check(&["LOADING Redis is loading the dataset in memory"], true);
        check(&["MOVED 5 10.0.0.1:7", "OK"], true);
        check(&["OK", "MOVED 5 10.0.0.1:7"], false);
        check(&["ERR unknown command 'MOVED'"], false);
        check(&["TRYAGAIN A key is on its way script: 1a2b, on @user_script:1."], false);
        check(&[], false);
    }

    #[test]
    fn a_write_is_not_repeated_when_it_may_have_been_done() {
        let lost = LinkError::Lost("reset".to_owned());
        assert!(may_repeat(&lost, Access::Read) && !may_repeat(&lost, Access::Write));
        assert!(may_repeat(&LinkError::Unreachable(String::new()), Access::Write));
        assert!(!may_repeat(&LinkError::Silent(ANSWER), Access::Read));
    }
}
