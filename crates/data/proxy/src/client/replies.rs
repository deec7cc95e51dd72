//! Puts the replies to a client in the order of its requests, whichever shard is faster.
//!
//! ```text
//!   requests   0   1   2   3   4            asked = 5
//!   replies    .   .   -  [3] [4]           next = 2; 3 and 4 wait for it
//! ```

use std::collections::VecDeque;

/// An empty queue with more capacity than this is freed.
const KEPT_PLACES_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Replies {
    /// Requests so far.
    asked: u64,
    /// The request whose reply leaves next.
    next: u64,
    /// Replies that came too early, each at the distance of its request from `next`. Empty while all come in order.
    early: VecDeque<Option<Vec<u8>>>,
}

impl Replies {
    /// The number of a new request.
    #[inline]
    pub(crate) fn ask(&mut self) -> u64 {
        self.asked += 1;
        self.asked - 1
    }

    /// The number that the next request will have.
    pub(crate) fn asked(&self) -> u64 {
        self.asked
    }

    /// Whether a reply waits here for an earlier one.
    pub(crate) fn has_early(&self) -> bool {
        !self.early.is_empty()
    }

    /// How many requests still wait for their reply to be written.
    #[inline]
    pub(crate) fn due(&self) -> u64 {
        self.asked - self.next
    }

    /// How many requests have no reply yet.
    pub(crate) fn unanswered(&self) -> u64 {
        self.due() - self.early.iter().flatten().count() as u64
    }

    /// Appends the reply to request `number` to `out`, followed by the replies that have waited for it. A reply that arrives
    /// out of order is stored instead.
    #[inline]
    pub(crate) fn put(&mut self, number: u64, reply: &[u8], out: &mut Vec<u8>) {
        if number != self.next {
            return self.keep(number, reply);
        }
        out.extend_from_slice(reply);
        self.next += 1;
        if !self.early.is_empty() {
            self.catch_up(out);
        }
    }

    #[cold]
    fn keep(&mut self, number: u64, reply: &[u8]) {
        let distance = usize::try_from(number - self.next).expect("each request is answered once");
        if distance >= self.early.len() {
            self.early.resize(distance + 1, None);
        }
        self.early[distance] = Some(reply.to_vec());
    }

    #[cold]
    fn catch_up(&mut self, out: &mut Vec<u8>) {
        // The place of the reply that has just left.
        self.early.pop_front();
        while let Some(reply) = self.early.pop_front_if(|reply| reply.is_some()) {
            out.extend_from_slice(&reply.unwrap_or_default());
            self.next += 1;
        }
        if self.early.is_empty() && self.early.capacity() > KEPT_PLACES_MAX {
            self.early = VecDeque::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_leave_in_the_order_of_requests() {
        for order in [[0, 1, 2, 3], [3, 2, 1, 0], [1, 0, 3, 2], [2, 3, 0, 1], [0, 3, 1, 2]] {
            let (mut replies, mut out) = (Replies::default(), Vec::new());
            for number in 0..4 {
                assert_eq!(replies.ask(), number);
            }
            for number in order {
                replies.put(number, format!("{number}.").as_bytes(), &mut out);
                assert!(b"0.1.2.3.".starts_with(&out), "{order:?}");
            }
            assert_eq!((out.as_slice(), replies.due()), (b"0.1.2.3.".as_slice(), 0), "{order:?}");
        }
    }

    #[test]
    fn early_replies_wait_while_more_is_asked() {
        let (mut replies, mut out) = (Replies::default(), Vec::new());
        for round in 0..1000 {
            let (first, second) = (replies.ask(), replies.ask());
            replies.put(second, b"b", &mut out);
            assert_eq!(replies.due(), 2);
            replies.put(first, b"a", &mut out);
            assert_eq!((replies.due(), out.len()), (0, 2 * (round + 1)));
        }
        assert_eq!(out, b"ab".repeat(1000));
    }
}
