//! The questions for logs that wait for the answers of agents.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api::{LogAnswer, LogQuestion};
use tokio::sync::oneshot;

/// A host gets orders at least twice a second.
const PATIENCE: Duration = Duration::from_secs(3);

/// The questions that hosts have yet to answer, by host and number.
#[derive(Debug, Default)]
pub(super) struct OpenQuestions(Mutex<Waiting>);

type Waiting = BTreeMap<(String, u64), (LogQuestion, oneshot::Sender<LogAnswer>)>;

impl OpenQuestions {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        let mut waiting = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.retain(|_, (_, asker)| !asker.is_closed());
        waiting
    }

    pub(super) fn of_host(&self, host: &str) -> Vec<LogQuestion> {
        let waiting = self.waiting();
        let own = waiting.iter().filter(|((asked, _), _)| asked == host);
        own.map(|(_, (question, _))| question.clone()).collect()
    }

    /// `None`: the host has not answered in time.
    pub(super) async fn ask(&self, host: &str, question: LogQuestion) -> Option<LogAnswer> {
        let (sender, answer) = oneshot::channel();
        self.waiting().insert((host.to_owned(), question.number), (question, sender));
        tokio::time::timeout(PATIENCE, answer).await.ok()?.ok()
    }

    pub(super) fn hear(&self, host: String, mut answer: LogAnswer) {
        if let Some((question, asker)) = self.waiting().remove(&(host, answer.number)) {
            answer.parts.retain(|process, _| question.offsets.contains_key(process));
            // The user may have left.
            let _ = asker.send(answer);
        }
    }
}
