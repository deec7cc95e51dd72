//! Questions to the config servers: a report goes out, orders come back.
//!
//! Whoever has news does not wait for the last answer, but asks again. Several questions are on their way then, and the answer to any of
//! them counts: news may come faster than answers do, and a host that waits for the newest one alone would hear no orders.

use std::future::pending;

use tokio::task::JoinSet;

/// See the module. `A`: what a question is answered.
#[derive(Debug)]
pub(crate) struct Questions<A> {
    asked: JoinSet<(u64, A)>,
    /// The newest question that was answered.
    answered: u64,
}

impl<A: Send + 'static> Questions<A> {
    pub(crate) fn new() -> Questions<A> {
        Questions { asked: JoinSet::new(), answered: 0 }
    }

    /// `number`: greater than that of all questions before it.
    pub(crate) fn ask(&mut self, number: u64, asking: impl Future<Output = A> + Send + 'static) {
        self.asked.spawn(async move { (number, asking.await) });
    }

    /// The next answer, with the number of its question. One that is older than what was heard already is left out.
    pub(crate) async fn answer(&mut self) -> (u64, A) {
        while let Some(answered) = self.asked.join_next().await {
            let (number, answer) = answered.expect("a question does not panic");
            if number > self.answered {
                self.answered = number;
                return (number, answer);
            }
        }
        pending().await
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn answers_count_that_come_after_the_next_question() {
        let mut questions = Questions::new();
        let mut ask = |number| {
            let (answer, answered) = oneshot::channel();
            questions.ask(number, async move { answered.await.unwrap() });
            answer
        };
        let [first, second, _third, fourth] = [1, 2, 3, 4].map(&mut ask);
        second.send("b").unwrap();
        assert_eq!(questions.answer().await, (2, "b"));
        first.send("too late").unwrap();
        fourth.send("d").unwrap();
        assert_eq!(questions.answer().await, (4, "d"));
    }
}
