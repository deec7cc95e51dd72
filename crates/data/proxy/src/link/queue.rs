//! The unanswered requests of a link, in the order in which they are sent, each with the recipient of its reply.
//!
//! ```text
//!            answered          handed over             end
//!   bytes  ----|------------------|---------------------|
//!      replies | may have left    | has certainly not
//!         came | this process     | left it
//! ```
//!
//! A request stays here until its reply has arrived. If the node no longer serves its keys, the request is retried elsewhere.
//!
//! Invariants
//! - Every due is answered, handed back by [`Queue::lose_connection`] or [`Queue::take_all`], or still here.
//! - A request of which the last byte has not left was not carried out.

use std::collections::VecDeque;
use std::mem;

use net::Token;

use crate::metrics::Begun;

/// How many bytes of answered requests a queue keeps, and how much capacity an empty queue keeps.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// Where a reply goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Recipient {
    /// The reply to request `number` of a client. `is_silent`: the client has switched replies off (CLIENT REPLY).
    Client { token: Token, number: u64, is_silent: bool, begun: Begun },
    /// A part of an answer that the proxy puts together.
    Part { gather: usize, part: usize },
    /// The log position of the node.
    Position,
    /// The reply to a request of the proxy itself, which is dropped.
    Nobody,
    /// Like `Nobody`, for a subscription that follows its slot. The request is repeated on each new connection until it is
    /// answered.
    Follower,
    /// Whether the shard has the script of the lookup with this number.
    Lookup(u64),
    /// The answer that the deferred request of this client waits for.
    Inquiry(Token),
    /// An entry of the worker's cache.
    Cache(cache::Ticket),
}

/// A reply that a node still owes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Due {
    pub(crate) to: Recipient,
    /// Length of its request, bytes.
    pub(crate) length: usize,
    /// How many replies the request gets: several if the request holds several commands that must stay together.
    pub(crate) replies: u32,
    /// The request changes nothing, so it may be carried out twice.
    pub(crate) only_reads: bool,
    /// The request may hold EVALSHA.
    pub(crate) may_call_scripts: bool,
    /// How often nodes have refused the request.
    pub(crate) refusals: u8,
    /// When the client's request was read, on the clock of the worker.
    pub(crate) since_ms: u64,
}

impl Due {
    /// A `Due` for a request that the proxy makes for itself, and that may run twice.
    pub(crate) fn own(length: usize, since_ms: u64) -> Due {
        let to = Recipient::Nobody;
        Due {
            to,
            length,
            replies: 1,
            only_reads: true,
            may_call_scripts: false,
            refusals: 0,
            since_ms,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    dues: VecDeque<Due>,
    /// `answered` bytes of requests that have their replies, then the requests of the dues.
    bytes: Vec<u8>,
    answered: usize,
    /// How many of the bytes were given to the connection.
    handed: usize,
}

impl Queue {
    pub(crate) fn is_empty(&self) -> bool {
        self.dues.is_empty()
    }

    /// Requests that are not answered.
    pub(crate) fn count(&self) -> usize {
        self.dues.len()
    }

    /// The recipient of the next reply.
    pub(crate) fn recipient_mut(&mut self) -> Option<&mut Recipient> {
        self.dues.front_mut().map(|due| &mut due.to)
    }

    /// Bytes of requests that are not answered.
    #[inline]
    pub(crate) fn length(&self) -> usize {
        self.bytes.len() - self.answered
    }

    /// When the oldest unanswered request was read.
    pub(crate) fn oldest_ms(&self) -> Option<u64> {
        self.dues.front().map(|due| due.since_ms)
    }

    /// Bytes that the connection has not been given.
    #[inline]
    pub(crate) fn unhanded(&self) -> usize {
        self.bytes.len() - self.handed
    }

    #[inline]
    pub(crate) fn push(&mut self, due: Due, request: &[u8]) {
        debug_assert_eq!(due.length, request.len());
        self.dues.push_back(due);
        self.bytes.extend_from_slice(request);
    }

    /// Takes the next bytes for the connection, at most `bytes_max`.
    #[inline]
    pub(crate) fn hand_over(&mut self, bytes_max: usize) -> &[u8] {
        let from = self.handed;
        self.handed = self.bytes.len().min(from + bytes_max);
        &self.bytes[from..self.handed]
    }

    /// Takes the rest of a request that the connection has got in part.
    pub(crate) fn hand_over_begun(&mut self) -> &[u8] {
        let (mut end, mut dues) = (self.answered, self.dues.iter());
        while end < self.handed
            && let Some(due) = dues.next()
        {
            end += due.length;
        }
        self.hand_over(end - self.handed)
    }

    /// The request that is answered next. `None` also while that request is not fully sent, because no reply can exist yet.
    #[inline]
    pub(crate) fn next(&self) -> Option<&Due> {
        self.dues.front().filter(|due| self.answered + due.length <= self.handed)
    }

    /// The request of the next due.
    pub(crate) fn next_request(&self) -> &[u8] {
        let length = self.dues.front().map_or(0, |due| due.length);
        &self.bytes[self.answered..self.answered + length]
    }

    /// The next due is answered.
    #[inline]
    pub(crate) fn pop(&mut self) -> Option<Due> {
        let due = self.dues.pop_front()?;
        self.answered += due.length;
        if self.answered == self.bytes.len() {
            (self.answered, self.handed) = (0, 0);
            self.bytes.clear();
            if self.bytes.capacity() > KEPT_BYTES_MAX {
                self.bytes = Vec::new();
            }
        } else if self.answered >= KEPT_BYTES_MAX && self.answered >= self.bytes.len() / 2 {
            // At most as many bytes move as were answered since the last move.
            self.bytes.drain(..self.answered);
            self.handed -= self.answered;
            self.answered = 0;
        }
        Some(due)
    }

    /// Handles a lost connection whose last `unsent` bytes never left this process. Requests that are safe to repeat stay
    /// queued. Returns the other requests, which may have run already.
    pub(crate) fn lose_connection(&mut self, unsent: usize) -> Vec<Due> {
        let sent = self.handed.saturating_sub(unsent);
        let mut end = self.answered;
        self.split(|due| {
            end += due.length;
            end <= sent && !due.only_reads
        })
    }

    /// Moves the start time of all requests `ms` later.
    pub(crate) fn delay(&mut self, ms: u64) {
        self.dues.iter_mut().for_each(|due| due.since_ms += ms);
    }

    /// Removes and returns the requests that were read at `until_ms` or before.
    pub(crate) fn take_old(&mut self, until_ms: u64) -> Vec<Due> {
        let is_old = |due: &Due| due.since_ms <= until_ms;
        if self.dues.iter().any(is_old) { self.split(is_old) } else { Vec::new() }
    }

    /// Forgets requests whose replies nobody waits for.
    pub(crate) fn drop_unawaited(&mut self) {
        self.split(|due| due.to == Recipient::Nobody);
    }

    /// Takes everything out, each with its request.
    pub(crate) fn take_all(&mut self) -> Vec<(Due, Vec<u8>)> {
        let Queue { dues, bytes, answered, .. } = mem::take(self);
        let mut rest = &bytes[answered..];
        let with_request = |due: Due| {
            let (request, behind) = rest.split_at(due.length);
            rest = behind;
            (due, request.to_vec())
        };
        dues.into_iter().map(with_request).collect()
    }

    /// Takes out the dues that are `unwanted`. Nothing that stays counts as handed over.
    fn split(&mut self, mut unwanted: impl FnMut(&Due) -> bool) -> Vec<Due> {
        let mut taken = Vec::new();
        let Queue { dues, bytes, answered, .. } = mem::take(self);
        let mut rest = &bytes[answered..];
        for due in dues {
            let (request, behind) = rest.split_at(due.length);
            rest = behind;
            if unwanted(&due) {
                taken.push(due);
            } else {
                self.push(due, request);
            }
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn due(part: usize, length: usize, only_reads: bool) -> Due {
        let to = Recipient::Part { gather: 0, part };
        Due { to, only_reads, ..Due::own(length, part as u64) }
    }

    /// Requests `0000`, `1111`, ...; the odd ones only read.
    fn queue(count: usize) -> Queue {
        let mut queue = Queue::default();
        for part in 0..count {
            queue.push(due(part, 4, part % 2 == 1), part.to_string().repeat(4).as_bytes());
        }
        queue
    }

    fn parts(dues: &[Due]) -> Vec<usize> {
        let part = |due: &Due| match due.to {
            Recipient::Part { part, .. } => part,
            _ => usize::MAX,
        };
        dues.iter().map(part).collect()
    }

    #[test]
    fn requests_are_handed_over_once_and_kept_until_answered() {
        let mut queue = queue(3);
        assert!(queue.next().is_none(), "nothing was asked yet");
        assert_eq!(queue.hand_over(6), b"000011");
        assert_eq!((queue.next_request(), queue.unhanded()), (b"0000".as_slice(), 6));
        assert_eq!(queue.next().copied(), Some(due(0, 4, false)));
        queue.pop();
        assert!(queue.next().is_none(), "only half of it was sent");
        assert_eq!(queue.hand_over_begun(), b"11");
        assert_eq!(queue.hand_over_begun(), b"");
        assert_eq!(queue.hand_over(100), b"2222");
        assert_eq!((queue.length(), queue.next_request()), (8, b"1111".as_slice()));
        queue.pop();
        queue.pop();
        assert!(queue.is_empty() && queue.pop().is_none());
        queue.push(due(9, 1, true), b"9");
        assert_eq!(queue.hand_over(100), b"9");
    }

    #[test]
    fn a_lost_connection_leaves_what_may_be_asked_again() {
        let check = |handed: usize, unsent: usize, lost: &[usize], left: &[u8]| {
            let mut queue = queue(5);
            queue.hand_over(handed);
            assert_eq!(parts(&queue.lose_connection(unsent)), lost, "{handed} {unsent}");
            assert_eq!(queue.hand_over(100), left, "{handed} {unsent}");
        };
        check(0, 0, &[], b"00001111222233334444");
        check(20, 0, &[0, 2, 4], b"11113333");
        check(20, 20, &[], b"00001111222233334444");
        // The last byte of 2 has not left.
        check(20, 9, &[0], b"1111222233334444");
        check(20, 8, &[0, 2], b"111133334444");
        check(12, 100, &[], b"00001111222233334444");
    }

    #[test]
    fn what_is_answered_does_not_come_back() {
        let mut queue = queue(4);
        queue.hand_over(100);
        queue.pop();
        assert_eq!(parts(&queue.lose_connection(0)), [2]);
        assert_eq!(parts(&queue.take_old(1)), [1]);
        let left = queue.take_all();
        assert_eq!(left, [(due(3, 4, true), b"3333".to_vec())]);
        assert!(queue.is_empty() && queue.length() == 0);
    }

    #[test]
    fn memory_of_answered_requests_is_given_back() {
        let mut queue = Queue::default();
        let request = vec![b'x'; 1000];
        for part in 0..10_000 {
            queue.push(due(part, 1000, false), &request);
            queue.hand_over(1000);
            if part >= 10 {
                assert_eq!(queue.next_request(), request);
                queue.pop();
            }
            assert!(queue.bytes.len() <= 3 * KEPT_BYTES_MAX, "{}", queue.bytes.len());
        }
        assert_eq!(queue.length(), 10_000);
    }
}
