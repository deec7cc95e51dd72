//! The bytes that a connection still has to send.
//!
//! ```text
//!            sent          released        end
//!   bytes  ----|---------------|------------|
//!    written   | may be written| waits      |
//!   chunks [ sealed ][ sealed ][ newest ...
//! ```
//!
//! Invariants
//! - `sent <= released <= end`.
//! - Stream positions count every byte ever appended, so that they stay valid while the front of
//!   the buffer is given back.
//! - A sealed chunk never moves: a client that reads nothing costs memory, but no copies of what waits.

use std::collections::VecDeque;
use std::io::IoSlice;

use base::allocation::size_class;
use base::buffer::{Buffer, Shared};

/// A buffer above this capacity (bytes) is given back as soon as it is empty.
const KEPT_CAPACITY_MAX: usize = 64 << 10;
/// A chunk of at least this many bytes is sealed before more is appended.
const CHUNK_BYTES: usize = 1 << 20;
/// Output of this many bytes is taken as the beginning of a large burst, if the previous burst was large.
const BURST_BEGINNING_BYTES: usize = 4 << 10;
/// Chunks that leave with one system call.
const PIECES_MAX: usize = 16;

/// Output of one connection: appended by its owner, released when it may leave.
#[derive(Debug)]
pub struct Output {
    sealed: VecDeque<Buffer>,
    /// Bytes of all sealed chunks.
    sealed_bytes: usize,
    newest: Vec<u8>,
    /// At this length, `newest` is sealed or gets the room of `burst_bytes`.
    full_at: usize,
    /// The length of the last large buffer that was given back. A buffer that grows to that length in steps copies all bytes again.
    burst_bytes: usize,
    /// Bytes of the oldest chunk that are in the kernel's hands.
    sent: usize,
    /// Stream position of the oldest chunk.
    base: u64,
    /// Stream position up to which bytes may leave.
    released: u64,
    /// Large buffers that were sent; see [`Driver::take_spent`](crate::Driver::take_spent).
    spent: Vec<Vec<u8>>,
}

/// Memory that a buffer takes (bytes).
pub(crate) fn allocated(buffer: &Vec<u8>) -> usize {
    if buffer.capacity() == 0 { 0 } else { size_class(buffer.capacity()) }
}

impl Default for Output {
    fn default() -> Output {
        Output {
            sealed: VecDeque::new(),
            sealed_bytes: 0,
            newest: Vec::new(),
            full_at: CHUNK_BYTES,
            burst_bytes: 0,
            sent: 0,
            base: 0,
            released: 0,
            spent: Vec::new(),
        }
    }
}

impl Output {
    /// The buffer to append to. Bytes that were there before must stay as they are.
    #[inline]
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.newest
    }

    /// As [`Output::buffer`]; a buffer that has grown large is sealed first, so the one given may be a new one.
    #[inline]
    pub fn chunk(&mut self) -> &mut Vec<u8> {
        if self.newest.len() >= self.full_at {
            self.make_room();
        }
        &mut self.newest
    }

    #[cold]
    fn make_room(&mut self) {
        self.full_at = CHUNK_BYTES;
        let burst_bytes = std::mem::take(&mut self.burst_bytes);
        if self.newest.len() >= CHUNK_BYTES {
            self.seal();
        } else {
            self.newest.reserve_exact(burst_bytes.saturating_sub(self.newest.len()));
        }
    }

    #[cold]
    fn seal(&mut self) {
        self.sealed_bytes += self.newest.len();
        self.sealed.push_back(std::mem::take(&mut self.newest).into());
    }

    /// Appends bytes without copying them.
    #[cold]
    pub fn append_shared(&mut self, bytes: Shared) {
        if !self.newest.is_empty() {
            self.seal();
        }
        self.sealed_bytes += bytes.len();
        self.sealed.push_back(Buffer::Shared(bytes));
    }

    /// Stream position of the end: what to release later, when only the bytes up to now may leave.
    #[inline]
    pub fn end(&self) -> u64 {
        self.base + (self.sealed_bytes + self.newest.len()) as u64
    }

    /// Inserts a whole message at `position`, an earlier result of [`Output::end`]. Bytes that were released since then stay first.
    ///
    /// An offset into [`Output::buffer`] cannot serve here: each flush may move the bytes of that buffer.
    #[inline]
    pub fn insert(&mut self, position: u64, message: &[u8]) {
        match self.end() - position.max(self.released) {
            0 => self.chunk().extend_from_slice(message),
            later => self.insert_before_last(later as usize, message),
        }
    }

    #[cold]
    fn insert_before_last(&mut self, mut later: usize, message: &[u8]) {
        if later > self.newest.len() {
            self.sealed_bytes += message.len();
        }
        for chunk in self.sealed.iter_mut().map(Buffer::make_mut).chain([&mut self.newest]).rev() {
            if let Some(offset) = chunk.len().checked_sub(later) {
                chunk.extend_from_slice(message);
                return chunk[offset..].rotate_right(message.len());
            }
            later -= chunk.len();
        }
        unreachable!("the chunks hold all bytes that are not released");
    }

    /// Lets everything up to the stream position `to` leave with the next flush.
    #[inline]
    pub fn release_to(&mut self, to: u64) {
        self.released = self.released.max(to.min(self.end()));
    }

    /// Lets everything leave with the next flush.
    #[inline]
    pub fn release(&mut self) {
        self.released = self.end();
    }

    /// Bytes not yet taken by the kernel, released or not.
    #[inline]
    pub fn pending(&self) -> usize {
        self.sealed_bytes + self.newest.len() - self.sent
    }

    /// Memory that it takes (bytes).
    pub fn allocated(&self) -> usize {
        let sealed = self.sealed.iter().map(|chunk| size_class(chunk.capacity()));
        sealed.sum::<usize>() + allocated(&self.newest)
    }

    /// What may be written now, as far as it lies in one piece; empty when nothing may.
    #[inline]
    pub(crate) fn sendable(&self) -> &[u8] {
        let oldest = self.sealed.front().map_or(self.newest.as_slice(), |chunk| &chunk[..]);
        let released = usize::try_from(self.released - self.base).unwrap_or(usize::MAX);
        &oldest[self.sent..released.min(oldest.len())]
    }

    /// Up to `bytes_max` of the bytes that may be written now. Unused pieces are empty.
    pub(crate) fn sendable_pieces(&self, bytes_max: usize) -> [IoSlice<'_>; PIECES_MAX] {
        let released = usize::try_from(self.released - self.base).unwrap_or(usize::MAX);
        let (mut sent, mut left) = (self.sent, bytes_max.min(released - self.sent));
        let mut chunks = self.chunks();
        std::array::from_fn(|_| {
            let unsent = &chunks.next().unwrap_or_default()[std::mem::take(&mut sent)..];
            let piece = &unsent[..left.min(unsent.len())];
            left -= piece.len();
            IoSlice::new(piece)
        })
    }

    fn chunks(&self) -> impl Iterator<Item = &[u8]> {
        self.sealed.iter().map(|chunk| &chunk[..]).chain([self.newest.as_slice()])
    }

    /// As [`Output::sendable`], if that piece is all that may be written now.
    #[inline]
    pub(crate) fn all_sendable(&self) -> Option<&[u8]> {
        self.sealed.is_empty().then(|| self.sendable())
    }

    /// `count` bytes of `sendable` are in the kernel's hands.
    #[inline]
    pub(crate) fn advance(&mut self, count: usize) {
        self.sent += count;
        if !self.sealed.is_empty() && !self.give_sealed_back() {
            return;
        }
        if self.sent == self.newest.len() {
            self.base += self.sent as u64;
            self.sent = 0;
            if self.newest.capacity() >= CHUNK_BYTES {
                self.spent.push(std::mem::take(&mut self.newest));
            } else if self.newest.capacity() > KEPT_CAPACITY_MAX {
                (self.burst_bytes, self.full_at) = (self.newest.len(), BURST_BEGINNING_BYTES);
                self.newest = Vec::new();
            } else {
                self.newest.clear();
            }
        } else if self.sent >= KEPT_CAPACITY_MAX && self.sent >= self.newest.len() / 2 {
            // At most as many bytes move as were sent since the last move.
            self.newest.drain(..self.sent);
            self.base += self.sent as u64;
            self.sent = 0;
        }
    }

    /// Undoes [`Output::advance`] for the last bytes that counted as sent.
    pub(crate) fn put_back(&mut self, mut unsent: Vec<u8>) {
        // The oldest chunk may still hold the end of these bytes.
        let held = self.sent.min(unsent.len());
        self.sent -= held;
        unsent.truncate(unsent.len() - held);
        if !unsent.is_empty() {
            self.base -= unsent.len() as u64;
            self.sealed_bytes += unsent.len();
            self.sealed.push_front(unsent.into());
        }
    }

    /// Removes the sealed chunks that were sent. Returns whether none is left.
    fn give_sealed_back(&mut self) -> bool {
        while let Some(oldest) = self.sealed.pop_front_if(|oldest| oldest.len() <= self.sent) {
            self.sealed_bytes -= oldest.len();
            self.base += oldest.len() as u64;
            self.sent -= oldest.len();
            self.spent.extend(oldest.into_allocation());
        }
        self.sealed.is_empty()
    }

    /// Large buffers that are of no use any more.
    #[inline]
    pub(crate) fn take_spent(&mut self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.spent)
    }

    /// All buffers, of a connection that is gone.
    pub(crate) fn into_buffers(self) -> impl Iterator<Item = Vec<u8>> {
        self.sealed
            .into_iter()
            .filter_map(Buffer::into_allocation)
            .chain([self.newest])
            .chain(self.spent)
    }

    /// Gives the memory of an empty buffer back.
    pub(crate) fn trim(&mut self) {
        if self.newest.is_empty() {
            self.newest = Vec::new();
        }
    }

    /// What was released or not, and not sent.
    pub(crate) fn into_unsent(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.pending());
        for chunk in self.chunks() {
            bytes.extend_from_slice(chunk);
        }
        bytes.drain(..self.sent);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_released_bytes_are_sendable() {
        let mut output = Output::default();
        output.buffer().extend_from_slice(b"first");
        let mark = output.end();
        output.buffer().extend_from_slice(b"second");
        assert_eq!(output.sendable(), b"");
        output.release_to(mark);
        assert_eq!(output.sendable(), b"first");
        output.advance(3);
        assert_eq!(output.sendable(), b"st");
        assert_eq!(output.pending(), 8);
        output.release();
        output.advance(8);
        assert_eq!((output.pending(), output.end()), (0, 11));
    }

    #[test]
    fn positions_survive_the_giving_back_of_the_front() {
        let mut output = Output::default();
        output.buffer().resize(2 * KEPT_CAPACITY_MAX, 1);
        let mark = output.end();
        output.release_to(mark);
        output.advance(KEPT_CAPACITY_MAX + 1);
        output.buffer().extend_from_slice(b"later");
        assert_eq!(output.end(), mark + 5);
        output.release_to(mark);
        assert_eq!(output.sendable().len(), KEPT_CAPACITY_MAX - 1);
        output.release_to(mark + 5);
        assert!(output.sendable().ends_with(b"later"));
    }

    #[test]
    fn chunks_leave_in_order_and_in_one_piece() {
        let mut output = Output::default();
        for number in 0..5_u8 {
            output.chunk().resize(CHUNK_BYTES + usize::from(number), number);
        }
        let waits_from = output.end() - 3;
        output.release_to(waits_from);
        let mut sent = Vec::new();
        while !output.sendable().is_empty() {
            let share = output.sendable().len().min(300_000);
            sent.extend_from_slice(&output.sendable()[..share]);
            output.advance(share);
        }
        let wanted: Vec<u8> =
            (0..5_u8).flat_map(|n| std::iter::repeat_n(n, CHUNK_BYTES + usize::from(n))).collect();
        assert!(sent == wanted[..wanted.len() - 3], "bytes, order or length differ");
        assert_eq!((output.pending(), output.end()), (3, wanted.len() as u64));
        assert_eq!(output.into_unsent(), [4, 4, 4]);
    }

    #[test]
    fn shared_bytes_leave_in_their_place_however_the_socket_cuts_them() {
        for share in 1..80 {
            let (mut output, mut sent) = (Output::default(), Vec::new());
            let value = Shared::new(b"value".to_vec());
            for _ in 0..20 {
                output.chunk().push(b'<');
                output.append_shared(value.clone());
                output.chunk().push(b'>');
            }
            for end in [31, output.end()] {
                output.release_to(end);
                while !output.sendable().is_empty() {
                    let before = sent.len();
                    output.sendable_pieces(share).iter().for_each(|it| sent.extend_from_slice(it));
                    output.advance(sent.len() - before);
                }
                assert_eq!(sent, b"<value>".repeat(20)[..end as usize]);
            }
            assert!(value.into_allocation().is_some(), "the output holds the value no longer");
        }
    }

    #[test]
    fn bytes_that_are_put_back_leave_first() {
        for start in 0..=6 {
            let mut output = Output::default();
            for (bytes, released) in [(&b"abc"[..], 3), (b"defghi", 6)] {
                output.buffer().extend_from_slice(bytes);
                output.release_to(released);
                output.advance(3);
            }
            output.put_back(b"abcdef"[start..].to_vec());
            assert_eq!((output.pending(), output.end()), (9 - start, 9));
            let mut sent = Vec::new();
            while !output.sendable().is_empty() {
                sent.push(output.sendable()[0]);
                output.advance(1);
            }
            assert_eq!(sent, b"abcdef"[start..]);
        }
    }

    #[test]
    fn an_inserted_message_divides_no_other_whatever_was_sent_meanwhile() {
        const EARLIER: usize = 3 * KEPT_CAPACITY_MAX;
        for (sent, later, is_released) in [
            (0, 0, false),
            (1, 9, false),
            (EARLIER - 1, 9, false),
            (EARLIER, CHUNK_BYTES, false),
            (1, CHUNK_BYTES, false),
            (EARLIER + 1, 9, true),
        ] {
            let mut output = Output::default();
            output.chunk().resize(EARLIER, b'a');
            output.release();
            let position = output.end();
            (0..2).for_each(|_| output.chunk().extend(vec![b'c'; later]));
            let (mut wanted, mut at) =
                ([vec![b'a'; EARLIER], vec![b'c'; 2 * later]].concat(), EARLIER);
            if is_released {
                output.release();
                at = wanted.len();
            }
            output.advance(sent);
            output.insert(position, b"b");
            wanted.insert(at, b'b');
            assert_eq!(output.end(), wanted.len() as u64);
            assert!(output.into_unsent() == wanted[sent..], "{sent} sent, {later} later");
        }
    }

    #[test]
    fn a_second_burst_gets_its_room_at_once() {
        let mut output = Output::default();
        let mut growths_in_burst = || {
            let mut capacities = Vec::new();
            for _ in 0..30 {
                output.chunk().extend([0; 16 << 10]);
                capacities.push(output.buffer().capacity());
            }
            output.release();
            output.advance(output.pending());
            assert_eq!(output.allocated(), 0);
            capacities.dedup();
            capacities.len()
        };
        assert_eq!([growths_in_burst(), growths_in_burst(), growths_in_burst()], [6, 2, 2]);
    }

    #[test]
    fn large_buffers_are_not_kept() {
        let mut output = Output::default();
        output.buffer().resize(KEPT_CAPACITY_MAX * 4, 0);
        output.release();
        output.advance(KEPT_CAPACITY_MAX * 4);
        assert_eq!(output.allocated(), 0);
    }
}
