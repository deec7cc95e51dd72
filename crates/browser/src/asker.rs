//! One request of a person about the data of an instance: finds the nodes, and follows when their roles change.

use std::sync::Arc;
use std::time::Duration;

use api::{ApiError, Edition, ErrorCode};
use base::{NodeId, ShardId, Slot, UnixMs};
use cluster::state::State;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};
use wire::resp::response::Response;

use super::link::{Answers, Batch, LinkError};
use super::pace::{Kind, Pace};
use super::reply::text;
use super::target::{Access, Target, Whom, choose, instance, nodes_of, shard_with, shards_of};
use crate::browser::Browser;

/// A failover takes a second or two, and an answer that is due may wait for it.
const PATIENCE: Duration = Duration::from_secs(5);
const AGAIN: Duration = Duration::from_millis(50);
/// A node may be busy with a long command of somebody else.
const ANSWER: Duration = Duration::from_secs(5);
/// The largest reply that is read (bytes), except where something else is said.
pub(super) const REPLY_BYTES_MAX: usize = 1 << 20;

/// How a node says that it did nothing, and that another one may.
const ELSEWHERE: [&str; 6] =
    ["MOVED ", "READONLY ", "CLUSTERDOWN ", "MASTERDOWN ", "LOADING ", "TRYAGAIN "];

/// How a batch is asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Terms {
    pub(super) db: u16,
    pub(super) access: Access,
    pub(super) answer: Duration,
    pub(super) bytes_max: usize,
    /// Nobody waits for others: the answer may take as long as the command says.
    pub(super) is_typed: bool,
}

impl Terms {
    pub(super) fn new(db: u16, access: Access) -> Terms {
        Terms { db, access, answer: ANSWER, bytes_max: REPLY_BYTES_MAX, is_typed: false }
    }
}

/// What a node has said.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Heard {
    pub(super) node: NodeId,
    pub(super) replies: Vec<Response>,
    /// See [`Answers::is_cut`].
    pub(super) is_cut: bool,
}

impl Heard {
    /// The only reply, or the first.
    pub(super) fn first(self) -> Response {
        self.replies.into_iter().next().unwrap_or(Response::Null)
    }
}

/// See the module.
#[derive(Debug)]
pub struct Asker {
    pub(super) browser: Arc<Browser>,
    pub(super) instance: String,
    /// When the instance got its name. A restore in place puts other data under the same name.
    named_at: UnixMs,
    pace: Arc<Pace>,
    _permit: OwnedSemaphorePermit,
}

impl Asker {
    /// Waits while too many others look at the same instance.
    pub async fn begin(browser: &Arc<Browser>, name: &str, kind: Kind) -> Result<Asker, ApiError> {
        let named_at = browser
            .with(|state, _, _| instance(state, name).map(|_| state.backups_of(name).since))??;
        let pace = browser.pace(name);
        let permit = pace.enter(kind).await?;
        Ok(Asker {
            browser: Arc::clone(browser),
            instance: name.to_owned(),
            named_at,
            pace,
            _permit: permit,
        })
    }

    pub(super) fn edition(&self) -> Result<Edition, ApiError> {
        self.browser
            .with(|state, _, _| instance(state, &self.instance).map(|found| found.edition))?
    }

    /// The shards with slots, in order.
    pub(super) fn shards(&self) -> Result<Vec<ShardId>, ApiError> {
        self.browser.with(|state, _, _| shards_of(state, &self.instance))?
    }

    pub(super) fn shard_with(&self, slot: Slot) -> Result<ShardId, ApiError> {
        self.browser.with(|state, _, _| shard_with(state, &self.instance, slot))?
    }

    /// Masters and replicas that live.
    pub(super) fn nodes(&self) -> Result<Vec<NodeId>, ApiError> {
        self.browser.with(|state, observed, now| nodes_of(state, observed, &self.instance, now))?
    }

    /// Asks until somebody answers for this part of the instance. If the first reply sends us elsewhere, the whole batch is repeated there.
    pub(super) async fn ask(
        &self,
        whom: Whom,
        terms: Terms,
        batch: &Batch,
    ) -> Result<Heard, ApiError> {
        let deadline = Instant::now() + PATIENCE;
        let mut avoided = Vec::new();
        loop {
            let chosen = self.browser.with(|state, observed, now| {
                self.check_same(state)?;
                Ok::<_, ApiError>(choose(
                    (state, observed, now),
                    &self.instance,
                    whom,
                    terms.access,
                    &avoided,
                ))
            })??;
            let is_late = Instant::now() >= deadline;
            let target = match chosen {
                Ok(target) => target,
                Err(error) if is_late || error.code == ErrorCode::NotFound => return Err(error),
                Err(_) => {
                    sleep(AGAIN).await;
                    continue;
                }
            };
            match self.ask_node(&target, terms, batch).await {
                Ok(answers) if (terms.is_typed && is_late) || !is_sent_elsewhere(&answers) => {
                    let Answers { replies, is_cut } = answers;
                    return Ok(Heard { node: target.node, replies, is_cut });
                }
                Ok(answers) if is_late => {
                    let text = answers.replies.first().map(text).unwrap_or_default();
                    let text = format!("{} answers: {text}", target.node);
                    return Err(ApiError::new(ErrorCode::NotEligible, text));
                }
                Err(error) if is_late || !may_repeat(&error, terms.access) => {
                    return Err(explained(&target, &error));
                }
                outcome => tracing::debug!(node = %target.node, ?outcome, "asks again"),
            }
            match target.is_master {
                // The next one may be a replica that was avoided.
                true => avoided.clear(),
                false => avoided.push(target.node),
            }
            sleep(AGAIN).await;
        }
    }

    /// Refuses to go on in other data than that for which it was begun.
    fn check_same(&self, state: &State) -> Result<(), ApiError> {
        instance(state, &self.instance)?;
        if state.backups_of(&self.instance).since == self.named_at {
            return Ok(());
        }
        let text = format!("{} was restored or replaced meanwhile", self.instance);
        Err(ApiError::new(ErrorCode::Conflict, text))
    }

    async fn ask_node(
        &self,
        target: &Target,
        terms: Terms,
        batch: &Batch,
    ) -> Result<Answers, LinkError> {
        let bounds = (terms.answer, terms.bytes_max);
        let asked = self.browser.links.ask(target, terms.db, batch, bounds);
        match terms.is_typed {
            true => asked.await,
            false => self.pace.step(target.node, target.is_master, asked).await,
        }
    }

    /// Keys of a database in all shards, asked at most twice a minute. It is no error if a shard does not answer.
    pub(super) async fn total(&self, db: u16) -> u64 {
        if let Some(total) = self.browser.total(&self.instance, db) {
            return total;
        }
        let mut total = 0;
        for shard in self.shards().unwrap_or_default() {
            let size = Batch::of(&[b"DBSIZE"]);
            let asked = self.ask(Whom::Shard(shard), Terms::new(db, Access::Read), &size).await;
            match asked.map(Heard::first) {
                Ok(Response::Integer(keys)) => total += u64::try_from(keys).unwrap_or(0),
                _ => return total,
            }
        }
        self.browser.note_total(&self.instance, db, total);
        total
    }
}

/// Whether the first command is the business of another node, or of this one later: then nothing was done for it.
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
