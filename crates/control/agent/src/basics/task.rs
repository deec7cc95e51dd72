//! A task that ends with its owner, what such tasks are told, and how often they look.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Interval, MissedTickBehavior, interval};

/// Is aborted when it is dropped.
#[derive(Debug)]
pub(crate) struct OwnTask(JoinHandle<()>);

impl OwnTask {
    pub(crate) fn spawn(task: impl Future<Output = ()> + Send + 'static) -> OwnTask {
        OwnTask(tokio::spawn(task))
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl Drop for OwnTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Wakes those who watch only if `new` differs from what they were told last; whether it does.
pub(crate) fn tell<T: PartialEq>(watched: &watch::Sender<T>, new: T) -> bool {
    watched.send_if_modified(|old| {
        let is_news = *old != new;
        *old = new;
        is_news
    })
}

/// Ticks at once and then after each `period`. A late tick is not made up for by several at once.
pub(crate) fn every(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_news_wake() {
        let (sender, mut receiver) = watch::channel(1);
        assert!(!tell(&sender, 1));
        assert!(!receiver.has_changed().unwrap());
        assert!(tell(&sender, 2));
        assert_eq!(*receiver.borrow_and_update(), 2);
    }
}
