//! Batches of messages between threads: one lock for each batch, and a system call only if the receiver sleeps.

use std::mem;
use std::sync::{Arc, Mutex, MutexGuard};

use super::memory::CountedBytes;
use crate::output::allocated;
use crate::poll::Wake;

/// Bytes that may wait for a receiver.
pub(super) const BACKLOG_BYTES_MAX: usize = 1 << 20;
/// An empty batch above this capacity (bytes) is freed.
const KEPT_CAPACITY_MAX: usize = 512 << 10;

#[derive(Debug)]
pub(super) struct Batch<M> {
    /// Each message with the length of its payload.
    messages: Vec<(M, usize)>,
    payloads: Vec<u8>,
    counted: CountedBytes,
}

impl<M> Default for Batch<M> {
    fn default() -> Self {
        Batch { messages: Vec::new(), payloads: Vec::new(), counted: CountedBytes::default() }
    }
}

impl<M> Batch<M> {
    fn push(&mut self, message: M, payload: &[u8]) {
        self.messages.push((message, payload.len()));
        self.payloads.extend_from_slice(payload);
    }

    fn count_memory(&mut self) {
        let messages = self.messages.capacity() * size_of::<(M, usize)>();
        self.counted.set(messages + allocated(&self.payloads));
    }

    /// Passes each message to `handle` with its payload, and leaves the batch empty.
    pub(super) fn drain(&mut self, mut handle: impl FnMut(M, &[u8])) {
        let mut start = 0;
        for (message, length) in self.messages.drain(..) {
            handle(message, &self.payloads[start..start + length]);
            start += length;
        }
        self.payloads.clear();
        if self.payloads.capacity() > KEPT_CAPACITY_MAX {
            self.payloads = Vec::new();
            self.count_memory();
        }
    }
}

/// The messages for one thread.
#[derive(Debug)]
pub(super) struct Mailbox<M> {
    queue: Mutex<Queue<M>>,
    wake: Wake,
}

#[derive(Debug)]
struct Queue<M> {
    batch: Batch<M>,
    is_receiver_asleep: bool,
}

impl<M> Mailbox<M> {
    pub(super) fn new(wake: Wake) -> Arc<Mailbox<M>> {
        let queue = Queue { batch: Batch::default(), is_receiver_asleep: false };
        Arc::new(Mailbox { queue: Mutex::new(queue), wake })
    }

    fn lock(&self) -> MutexGuard<'_, Queue<M>> {
        self.queue.lock().expect("nothing panics under this lock")
    }

    /// Whether the mailbox is empty. If so, the next message wakes the receiver.
    pub(super) fn prepare_sleep(&self) -> bool {
        let mut queue = self.lock();
        queue.is_receiver_asleep = queue.batch.messages.is_empty();
        queue.is_receiver_asleep
    }

    /// Exchanges an empty batch for all waiting messages.
    pub(super) fn take(&self, empty: Batch<M>) -> Batch<M> {
        let mut queue = self.lock();
        queue.is_receiver_asleep = false;
        mem::replace(&mut queue.batch, empty)
    }

    /// Takes only the wanted messages.
    pub(super) fn take_only(&self, is_wanted: impl Fn(&M) -> bool) -> Batch<M> {
        let (mut queue, mut wanted) = (self.lock(), Batch::default());
        mem::take(&mut queue.batch).drain(|message, payload| match is_wanted(&message) {
            true => wanted.push(message, payload),
            false => queue.batch.push(message, payload),
        });
        wanted
    }

    /// Whether `is_wanted` holds for a waiting message and the length of its payload.
    pub(super) fn contains(&self, is_wanted: impl Fn(&M, usize) -> bool) -> bool {
        self.lock().batch.messages.iter().any(|(message, length)| is_wanted(message, *length))
    }
}

/// Collects messages for a mailbox.
#[derive(Debug)]
pub(super) struct Outbox<M> {
    mailbox: Arc<Mailbox<M>>,
    batch: Batch<M>,
    /// Bytes that the last post found in the mailbox.
    backlog: usize,
}

impl<M> Outbox<M> {
    pub(super) fn new(mailbox: &Arc<Mailbox<M>>) -> Outbox<M> {
        Outbox { mailbox: Arc::clone(mailbox), batch: Batch::default(), backlog: 0 }
    }

    /// A sender that obeys this adds at most twice [`BACKLOG_BYTES_MAX`] to the mailbox of a stalled receiver.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.backlog + self.batch.payloads.len() + bytes <= BACKLOG_BYTES_MAX
    }

    pub(super) fn push(&mut self, message: M, payload: &[u8]) {
        self.batch.push(message, payload);
    }

    /// Moves the collected messages into the mailbox.
    pub(super) fn post(&mut self) {
        if self.batch.messages.is_empty() {
            return;
        }
        self.batch.count_memory();
        let mut queue = self.mailbox.lock();
        self.backlog = queue.batch.payloads.len();
        if queue.batch.messages.is_empty() {
            mem::swap(&mut queue.batch, &mut self.batch);
        } else {
            queue.batch.messages.append(&mut self.batch.messages);
            queue.batch.payloads.append(&mut self.batch.payloads);
            queue.batch.count_memory();
        }
        let is_asleep = mem::take(&mut queue.is_receiver_asleep);
        drop(queue);
        if is_asleep {
            self.mailbox.wake.wake().expect("the counter of an eventfd does not overflow");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::poll::Poll;

    #[test]
    fn a_stalled_receiver_gets_a_bounded_backlog_in_order() {
        const LENGTH: usize = BACKLOG_BYTES_MAX / 3;
        let mailbox = Mailbox::new(Poll::new(false).unwrap().wake_handle());
        let mut outbox = Outbox::new(&mailbox);
        assert!(mailbox.prepare_sleep());
        for number in 0..100_u8 {
            if outbox.has_room(LENGTH) {
                outbox.push(number, &vec![number; LENGTH]);
                outbox.post();
            }
        }
        assert!(!mailbox.prepare_sleep());
        let mut numbers = Vec::new();
        mailbox.take(Batch::default()).drain(|number, payload| {
            assert!(payload == vec![number; LENGTH]);
            numbers.push(number);
        });
        assert_eq!(numbers, [0, 1, 2, 3]);
    }
}
