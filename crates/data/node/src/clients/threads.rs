//! A few threads for the long steps of queries and feeds. A thread starts when all others are busy, and reads no store.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{io, thread};

use crossbeam_channel::{Receiver, Sender};
use net::Wake;
use search::IsOver;

/// Several threads let a short step pass a long step.
pub(crate) const THREADS_MAX: usize = 4;

type Job = Box<dyn FnOnce() + Send>;

#[derive(Debug, Default)]
pub(crate) struct Threads {
    queue: Option<(Sender<Job>, Receiver<Job>)>,
    count: usize,
    unfinished: Arc<AtomicUsize>,
}

/// Work in a thread. Dropping this value cancels the work.
#[derive(Debug)]
pub(crate) struct Task<T> {
    result: Receiver<T>,
    is_cancelled: Arc<AtomicBool>,
}

impl Threads {
    /// Runs `work` in a thread, and then wakes the executor.
    /// `work` has released its index before the result can be taken, unless the result holds that index.
    pub(crate) fn start<T: Send + 'static>(
        &mut self,
        name: &str,
        wake: Wake,
        work: impl FnOnce(IsOver<'_>) -> T + Send + 'static,
    ) -> io::Result<Task<T>> {
        let (queue, jobs) = self.queue.get_or_insert_with(crossbeam_channel::unbounded);
        if self.count < THREADS_MAX && self.unfinished.load(Ordering::Relaxed) >= self.count {
            let jobs = jobs.clone();
            let run = move || jobs.into_iter().for_each(|job| job());
            thread::Builder::new().name(name.to_owned()).spawn(run)?;
            self.count += 1;
        }
        let (sender, result) = crossbeam_channel::bounded(1);
        let task = Task { result, is_cancelled: Arc::default() };
        let (is_cancelled, unfinished) =
            (Arc::clone(&task.is_cancelled), Arc::clone(&self.unfinished));
        unfinished.fetch_add(1, Ordering::Relaxed);
        let job = move || {
            let result = work(&|| is_cancelled.load(Ordering::Relaxed));
            unfinished.fetch_sub(1, Ordering::Relaxed);
            // The client may be gone.
            drop(sender.send(result));
            store::memory::settle();
            if let Err(error) = wake.wake() {
                tracing::warn!(%error, "the executor could not be woken");
            }
        };
        queue.send(Box::new(job)).expect("the queue has its receiver");
        Ok(task)
    }
}

impl<T> Task<T> {
    pub(crate) fn is_done(&self) -> bool {
        !self.result.is_empty()
    }

    pub(crate) fn take(&self) -> Option<T> {
        self.result.try_recv().ok()
    }

    pub(crate) fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.cancel();
    }
}
