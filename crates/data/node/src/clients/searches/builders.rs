//! The threads that build the graphs of vectors, on the cores that the executor leaves.

use std::thread;

use crossbeam_channel::{Receiver, Sender};
use search::{BUILDERS_MAX, GraphJob};

use crate::basics::process::cores;

/// `None` ends one thread.
type Order = Option<GraphJob>;

#[derive(Debug, Default)]
pub(crate) struct Builders {
    queue: Option<(Sender<Order>, Receiver<Order>)>,
    count: usize,
}

impl Builders {
    pub(crate) fn start(&mut self, jobs: Vec<GraphJob>) {
        if jobs.is_empty() {
            return;
        }
        let (sender, receiver) = self.queue.get_or_insert_with(crossbeam_channel::unbounded);
        while self.count < (cores() - 1).clamp(1, BUILDERS_MAX) {
            let (sender, receiver) = (sender.clone(), receiver.clone());
            let run = move || {
                while let Ok(Some(job)) = receiver.recv() {
                    // The job queues again, so the graphs take turns.
                    job.run().map(|job| sender.send(Some(job)));
                    store::memory::settle();
                }
            };
            match thread::Builder::new().name("graph".to_owned()).spawn(run) {
                Ok(_) => self.count += 1,
                Err(error) => {
                    // Queries scan the vectors meanwhile, and the next job tries again.
                    tracing::warn!(%error, "a thread for graphs cannot start");
                    break;
                }
            }
        }
        jobs.into_iter()
            .for_each(|job| sender.send(Some(job)).expect("the queue has its receiver"));
    }
}

impl Drop for Builders {
    fn drop(&mut self) {
        if let Some((sender, _)) = &self.queue {
            (0..self.count).for_each(|_| drop(sender.send(None)));
        }
    }
}
