//! How a keeper speaks with the process that it keeps: through a courier, which asks for its state about every 100 ms (400 ms
//! on an idle host), and passes orders on.
//!
//! ```text
//!   keeper --assignment--> courier: connect -> [ STATE -> compare -> orders -> STATE ] -> wait for tick or assignment
//!          <---- news ---              ^                                                             |
//!                                      +------------------------ any error --------------------------+
//! ```
//!
//! Invariant
//! - One question is open at a time, so that an unanswered one means silence of the process, not of us.

use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::basics::task::{OwnTask, tell};
use crate::links::link::{Link, LinkError};

/// Pause between two looks at a process.
pub(crate) const LOOK: Duration = Duration::from_millis(100);
/// The config servers answer a little less often than every [`LOOK`], and each answer has all nodes looked at together.
/// This timeout is longer than that interval, so it expires only when answers are late.
pub(crate) const LOOK_OVERDUE: Duration = Duration::from_millis(150);
/// On an idle host the answers, and so the looks, may come this much later.
pub(crate) const IDLE_DELAY: Duration = Duration::from_millis(350);
/// Pause between two attempts to connect.
const RECONNECT: Duration = Duration::from_millis(20);
/// A connection whose question is open for this long is given up; the process may be long dead by then
/// (`decide`), this only keeps a half-open connection from lasting for ever.
const ANSWER: Duration = Duration::from_secs(30);

/// What a courier learnt of a process that describes itself by `S`.
#[derive(Clone, Debug)]
pub(crate) struct News<S> {
    /// Where the process listens.
    pub address: Option<String>,
    pub state: Option<S>,
    /// Revision of the orders that had been carried out before `state` was asked for.
    pub revision: u64,
    /// Number of answers, so that a reader sees that the process spoke again.
    pub answers: u64,
    pub error: Option<String>,
}

impl<S> Default for News<S> {
    fn default() -> News<S> {
        News { address: None, state: None, revision: 0, answers: 0, error: None }
    }
}

/// What is said to a process of one kind.
pub(crate) trait Protocol: Send + Sync {
    /// What the process says of itself.
    type State: Send + Sync;

    /// Connects, and makes sure that it is the process that is meant.
    fn connect(&self, address: &str) -> impl Future<Output = Result<Link, LinkError>> + Send;

    /// Asks and tells over one connection until it fails.
    fn converse(
        &mut self,
        link: &mut Link,
        news: &watch::Sender<News<Self::State>>,
    ) -> impl Future<Output = LinkError> + Send;
}

/// Speaks with the process that writes its address to `address_file`, until it is aborted.
pub(crate) async fn run<P: Protocol>(
    mut protocol: P,
    address_file: PathBuf,
    news: watch::Sender<News<P::State>>,
) {
    loop {
        // The file appears when the process listens.
        if let Ok(address) = tokio::fs::read_to_string(&address_file).await {
            let address = address.trim().to_owned();
            let connected = within_patience(protocol.connect(&address)).await;
            let error = match connected {
                Ok(mut link) => {
                    news.send_modify(|news| {
                        news.address = Some(address);
                        news.error = None;
                    });
                    protocol.converse(&mut link, &news).await
                }
                Err(error) => error,
            };
            tracing::debug!(
                file = %address_file.display(),
                error = &error as &dyn std::error::Error,
                "link lost"
            );
            let refused = matches!(error, LinkError::Refused(_) | LinkError::Stranger { .. });
            news.send_modify(|news| news.error = refused.then(|| error.to_string()));
        }
        sleep(RECONNECT).await;
    }
}

/// The answer, if it comes in time.
pub(crate) async fn within_patience<T>(
    answer: impl Future<Output = Result<T, LinkError>>,
) -> Result<T, LinkError> {
    timeout(ANSWER, answer).await.unwrap_or(Err(LinkError::Silent))
}

/// The keeper's end of the conversation with one process. `A`: what the courier is told.
#[derive(Debug)]
pub(crate) struct Courier<A, S> {
    assignment: watch::Sender<A>,
    telling: watch::Sender<News<S>>,
    news: watch::Receiver<News<S>>,
    /// Answers that the keeper knows of.
    answers: u64,
    /// `None` until it is known who the process should be.
    task: Option<OwnTask>,
}

impl<A: Default, S> Default for Courier<A, S> {
    fn default() -> Courier<A, S> {
        let (telling, news) = watch::channel(News::default());
        let assignment = watch::Sender::new(A::default());
        Courier { assignment, telling, news, answers: 0, task: None }
    }
}

impl<A: PartialEq, S> Courier<A, S> {
    pub(crate) fn instruct(&self, assignment: A) {
        tell(&self.assignment, assignment);
    }

    pub(crate) fn is_sent(&self) -> bool {
        self.task.is_some()
    }

    pub(crate) fn send<F>(
        &mut self,
        courier: impl FnOnce(watch::Receiver<A>, watch::Sender<News<S>>) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let courier = courier(self.assignment.subscribe(), self.telling.clone());
        self.task = Some(OwnTask::spawn(courier));
    }

    pub(crate) fn news(&self) -> watch::Ref<'_, News<S>> {
        self.news.borrow()
    }

    /// Waits for an answer of the process that the keeper does not know of, and returns their number; for ever when there
    /// is no process.
    pub(crate) async fn answered(&self) -> u64 {
        let mut news = self.news.clone();
        loop {
            let answers = news.borrow_and_update().answers;
            if answers != self.answers {
                return answers;
            }
            if news.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// The keeper knows of all answers up to this number.
    pub(crate) fn note(&mut self, answers: u64) {
        self.answers = answers;
    }
}
