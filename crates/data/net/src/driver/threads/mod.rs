//! I/O threads: a busy driver lends sockets to other threads, which read, encrypt and write for it.
//!
//! ```text
//!   own socket -- inputs in crowded turns --> lent -- recall --> recalled -- Returned --> own socket
//!
//!   owner   input buffer  <-- Report::Received --   I/O thread <-> TLS <-> socket
//!           output buffer --- Order::Send ------->
//! ```
//!
//! An I/O thread serves only the usual case. A long message, a full socket, a full input or the end of the stream
//! makes the driver recall the socket, so limits and closing work in one place.
//!
//! Invariants
//! - The buffers of a connection, and its token, stay with the owner's driver.
//! - An I/O thread gets only released output, and only from `flush`. That output counts as sent.
//! - No output follows a recall. Output that the thread could not send returns to the front of the buffer.
//! - A flush that meets a recalled socket is completed when the socket returns, or before the connection is closed.

mod mailbox;
mod memory;
mod worker;

use std::sync::Arc;
use std::{io, mem, thread};

use super::{CloseReason, Driver, Event, SHORT_INPUT_BYTES, Token, find};
use crate::backend::Backend;
use crate::connection::{Connection, Reception};
use crate::socket::{Loan, Socket};
use mailbox::{Batch, Mailbox, Outbox};
pub use memory::thread_buffer_bytes;
use worker::{Order, RELAYED_BYTES_MAX, Report, WorkerHandle};

/// A turn with inputs of this many connections is crowded: requests queue up for the owner.
const CROWD_MIN: usize = 8;
/// An own socket gains this score for an input in a crowded turn, and loses 1 for another input.
/// Its score therefore grows if more than a fifth of its inputs meet a crowd.
const CROWD_SCORE: u16 = 4;
const LEND_SCORE: u16 = 40;
/// A lent socket gains 1 for an input without a crowd, and loses its whole score in a crowded turn.
const RECALL_SCORE: u16 = 256;

/// The work of one I/O thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ThreadStats {
    /// Connections that the thread serves now.
    pub connections: usize,
    pub reads: u64,
    pub writes: u64,
}

#[derive(Debug)]
pub(super) struct Threads {
    /// Threads that may get sockets. Each starts with its first socket.
    count: usize,
    /// See [`Backend::Threads`].
    is_forced: bool,
    workers: Vec<(WorkerHandle, ThreadStats)>,
    mailbox: Arc<Mailbox<Report>>,
    spare: Batch<Report>,
    /// The error that ended a thread. Each later `wait` fails.
    failure: Option<io::ErrorKind>,
    /// Bytes that counted as sent, and came back.
    returned_bytes: u64,
}

impl Threads {
    /// Whether no report waits. If so, the next report ends the driver's wait.
    pub(super) fn prepare_sleep(&self) -> bool {
        self.failure.is_none() && (self.workers.is_empty() || self.mailbox.prepare_sleep())
    }

    /// Whether a thread has read a short input of another connection than `busy`.
    pub(super) fn has_short_input(&self, busy: Token) -> bool {
        self.mailbox.contains(|report, length| {
            matches!(report, Report::Received(token) if *token != busy)
                && length <= SHORT_INPUT_BYTES
        })
    }

    /// Posts the output of a flush, and removes from `sent_bytes` the bytes that were counted twice.
    pub(super) fn end_flush(&mut self, sent_bytes: &mut u64) {
        self.workers.iter_mut().for_each(|(worker, _)| worker.orders.post());
        let twice = self.returned_bytes.min(*sent_bytes);
        self.returned_bytes -= twice;
        *sent_bytes -= twice;
    }

    /// Closes a lent socket, after the output that its thread already has.
    pub(super) fn close(&mut self, token: Token, loan: &Loan) {
        let (worker, stats) = &mut self.workers[loan.thread];
        worker.order(Order::Close(token));
        stats.connections -= 1;
    }

    /// The thread with the fewest connections. `None`: the system starts no thread.
    fn choose(&mut self, backend: Backend) -> Option<usize> {
        let number = self.workers.len() + 1;
        if number <= self.count
            && let Ok(worker) = WorkerHandle::start(number, backend, Outbox::new(&self.mailbox))
        {
            self.workers.push((worker, ThreadStats::default()));
        }
        (0..self.workers.len().min(self.count)).min_by_key(|at| self.workers[*at].1.connections)
    }
}

impl Driver {
    /// Allows `count` I/O threads beside the owner's thread. Surplus threads lose their connections gradually, and then sleep.
    pub fn set_threads(&mut self, count: usize) {
        match &mut self.threads {
            Some(threads) if !threads.is_forced => {
                let before = mem::replace(&mut threads.count, count);
                if count > before {
                    // The sockets spread over all threads when they are lent again.
                    self.lent_tokens().into_iter().for_each(|token| self.recall(token));
                }
            }
            None if count > 0 => self.allow_threads(count, false),
            _ => {}
        }
    }

    pub(super) fn allow_threads(&mut self, count: usize, is_forced: bool) {
        self.threads = Some(Box::new(Threads {
            count,
            is_forced,
            workers: Vec::new(),
            mailbox: Mailbox::new(self.wake_handle()),
            spare: Batch::default(),
            failure: None,
            returned_bytes: 0,
        }));
    }

    /// The work of each I/O thread that has started.
    pub fn thread_stats(&self) -> impl Iterator<Item = ThreadStats> {
        self.threads.iter().flat_map(|threads| &threads.workers).map(|(_, stats)| *stats)
    }

    /// Sets the reads and writes of [`Driver::thread_stats`] to 0.
    pub fn reset_thread_stats(&mut self) {
        for (_, stats) in self.threads.iter_mut().flat_map(|threads| &mut threads.workers) {
            (stats.reads, stats.writes) = (0, 0);
        }
    }

    /// The end of a `wait`: takes the reports of the threads, and moves sockets. The events of this wait begin at `first`.
    pub(super) fn tend_threads(&mut self, events: &mut Vec<Event>, first: usize) -> io::Result<()> {
        if let Some(threads) = self.threads.as_mut().filter(|it| !it.workers.is_empty()) {
            let mut reports = threads.mailbox.take(mem::take(&mut threads.spare));
            self.take_reports(&mut reports, events);
            self.threads_mut().spare = reports;
        }
        let mut last = None;
        // The pieces of a long input come in a row.
        let inputs = events[first..].iter().filter_map(move |event| match *event {
            Event::Received { token, .. } if last.replace(token) != Some(token) => Some(token),
            _ => None,
        });
        let is_crowded = inputs.clone().nth(CROWD_MIN - 1).is_some();
        inputs.for_each(|token| self.balance(token, is_crowded));
        self.threads_mut().failure.map_or(Ok(()), |kind| {
            Err(io::Error::new(kind, format!("an I/O thread failed: {kind}")))
        })
    }

    /// Lends or recalls the socket of a connection that has just had input.
    fn balance(&mut self, token: Token, is_crowded: bool) {
        let (Some(threads), Some(connection)) = (&self.threads, find(&mut self.connections, token))
        else {
            return;
        };
        let thread = connection.socket.loan().map(|loan| loan.thread);
        let is_allowed = thread.unwrap_or(0) < threads.count
            && connection.input.len() <= RELAYED_BYTES_MAX
            && !(connection.is_paced && self.pacing.is_bound());
        let is_wanted = is_allowed && (is_crowded || threads.is_forced);
        connection.move_score = match (thread, is_wanted) {
            (None, true) if threads.is_forced => LEND_SCORE,
            (None, true) => connection.move_score + CROWD_SCORE,
            (None, false) => connection.move_score.saturating_sub(1),
            (Some(_), true) => 0,
            (Some(_), false) => connection.move_score + 1,
        };
        if thread.is_none() && connection.move_score >= LEND_SCORE {
            connection.move_score = 0;
            if let Err(error) = self.lend(token) {
                self.close_later(token, CloseReason::Failed(error));
            }
        } else if !is_allowed || connection.move_score >= RECALL_SCORE {
            self.recall(token);
        }
    }

    fn lend(&mut self, token: Token) -> io::Result<()> {
        let backend = if self.has_ring() { Backend::Uring } else { Backend::Epoll };
        let suits = self.get(token).is_some_and(Connection::suits_thread);
        let threads = self.threads.as_mut().filter(|_| suits);
        let Some(thread) = threads.and_then(|threads| threads.choose(backend)) else {
            return Ok(());
        };
        // The last arrival from the ring may be the end of the stream.
        self.withdraw(token)?;
        let certificate = self.peer_certificate(token).cloned();
        let connection = find(&mut self.connections, token).filter(|it| it.suits_thread());
        let (Some(threads), Some(connection)) = (&mut self.threads, connection) else {
            return Ok(());
        };
        self.poll.remove(connection.socket.source())?;
        let encrypted = connection.encrypted.take();
        let is_encrypted = encrypted.is_some();
        let loan =
            Loan { thread, is_encrypted, certificate, is_recalled: false, owes_write: false };
        let socket = mem::replace(&mut connection.socket, Socket::Lent(Box::new(loan)));
        connection.reception = Reception::Thread;
        let (peer, local) = (connection.peer.clone(), connection.local.clone());
        let mut lent = Box::new(Connection::new(socket, peer, local, encrypted));
        lent.keeps_input = connection.keeps_input;
        let (worker, stats) = &mut threads.workers[thread];
        worker.order(Order::Serve(token, lent));
        stats.connections += 1;
        Ok(())
    }

    /// Keeps a connection away from I/O threads for good.
    pub fn never_lend(&mut self, token: Token) {
        if let Some(connection) = self.get_mut(token) {
            connection.is_lendable = false;
        }
        self.recall(token);
    }

    /// Asks for a socket back, if it is lent. The driver then notices the end of the stream some turns sooner.
    pub fn recall(&mut self, token: Token) {
        let Some(connection) = find(&mut self.connections, token) else { return };
        connection.move_score = 0;
        if let (Some(threads), Socket::Lent(loan)) = (&mut self.threads, &mut connection.socket)
            && !mem::replace(&mut loan.is_recalled, true)
        {
            threads.workers[loan.thread].0.order(Order::Return(token));
        }
    }

    /// Recalls a socket that is about to leave the driver, and waits for at most two turns of its thread.
    /// Reports of other connections stay in the mailbox until the next `wait`.
    pub(super) fn reclaim(&mut self, token: Token) {
        self.recall(token);
        let told = self.untold.len();
        while let Some(&Loan { thread, .. }) = self.loan(token) {
            let Threads { mailbox, workers, .. } = self.threads_mut();
            if workers[thread].0.has_ended() {
                self.drop_connection(token);
            } else if mailbox.contains(|report, _| report.concerns(token)) {
                let mut reports = mailbox.take_only(|report| report.concerns(token));
                self.take_reports(&mut reports, &mut Vec::new());
            } else {
                thread::yield_now();
            }
        }
        self.untold.truncate(told);
    }

    /// Before a connection is closed: writes the output that a flush could not send because the socket was on its way back.
    pub(super) fn complete_flush(&mut self, token: Token) {
        if self.loan(token).is_some_and(|loan| loan.owes_write) {
            self.reclaim(token);
        }
    }

    fn lent_tokens(&self) -> Vec<Token> {
        let lent = self.connections.iter().filter(|(_, it)| it.socket.loan().is_some());
        let token = |(index, it): (usize, &Connection)| Token {
            index: index as u32,
            generation: it.generation,
        };
        lent.map(token).collect()
    }

    /// The number of the I/O thread that serves a connection; 0: the owner's thread.
    pub fn thread_of(&self, token: Token) -> usize {
        self.loan(token).map_or(0, |loan| loan.thread + 1)
    }

    pub(super) fn loan(&self, token: Token) -> Option<&Loan> {
        self.get(token)?.socket.loan()
    }

    /// Passes the released output of a connection to the thread that has its socket.
    pub(super) fn send_by_thread(&mut self, token: Token) {
        let (Some(threads), Some(connection)) =
            (&mut self.threads, find(&mut self.connections, token))
        else {
            return;
        };
        let Socket::Lent(loan) = &mut connection.socket else { return };
        let (worker, stats) = &mut threads.workers[loan.thread];
        let fits =
            |bytes: &&[u8]| bytes.len() <= RELAYED_BYTES_MAX && worker.orders.has_room(bytes.len());
        let is_usual = !loan.is_recalled && !connection.closing;
        let Some(bytes) = connection.output.all_sendable().filter(|it| is_usual && fits(it)) else {
            loan.owes_write = !connection.output.sendable().is_empty();
            return self.recall(token);
        };
        let count = bytes.len();
        if count > 0 {
            worker.orders.push(Order::Send(token), bytes);
            stats.writes += 1;
            connection.output.advance(count);
            self.note_sent(token, count);
        }
    }

    fn take_reports(&mut self, reports: &mut Batch<Report>, events: &mut Vec<Event>) {
        reports.drain(|report, payload| match report {
            Report::Received(token) => self.take_relayed(token, payload, events),
            Report::Stuck(token) => self.recall(token),
            Report::Returned(token, connection) => self.take_back(token, *connection, events),
            Report::Closed(token, reason) => self.end(token, reason, events),
            Report::Failed(error) => self.threads_mut().failure = Some(error.kind()),
        });
    }

    fn threads_mut(&mut self) -> &mut Threads {
        self.threads.as_mut().expect("only a driver with threads gets reports")
    }

    fn take_relayed(&mut self, token: Token, input: &[u8], events: &mut Vec<Event>) {
        let Some(connection) = self.get_mut(token).filter(|_| !input.is_empty()) else { return };
        connection.input.extend_from_slice(input);
        if let Some(&Loan { thread, .. }) = connection.socket.loan() {
            self.threads_mut().workers[thread].1.reads += 1;
        }
        self.note_received(token, input.len(), events);
    }

    fn take_back(&mut self, token: Token, returned: Connection, events: &mut Vec<Event>) {
        self.take_relayed(token, &returned.input, events);
        let Some(connection) = self.get_mut(token) else { return };
        let Socket::Lent(loan) = mem::replace(&mut connection.socket, returned.socket) else {
            unreachable!("only a lent socket returns")
        };
        connection.encrypted = returned.encrypted;
        connection.ended |= returned.ended;
        (connection.reception, connection.move_score) = (Reception::Leaving, 0);
        let unsent = returned.output.into_unsent();
        let unsent_bytes = unsent.len() as u64;
        // Epoll does not announce an end that TLS has already read.
        connection.read_queued = true;
        if connection.is_mute || returned.is_mute {
            self.mute(token);
        } else {
            connection.output.put_back(unsent);
        }
        let threads = self.threads_mut();
        threads.returned_bytes += unsent_bytes;
        threads.workers[loan.thread].1.connections -= 1;
        self.reads.push(token);
        if let Err(error) = self.begin_reception(token) {
            self.end(token, CloseReason::Failed(error), events);
        } else if loan.owes_write {
            self.write(token);
        }
        self.queue_write(token);
    }
}

impl Drop for Driver {
    /// The output of the last flush reaches the sockets, as it does without threads.
    fn drop(&mut self) {
        self.lent_tokens().into_iter().for_each(|token| self.complete_flush(token));
    }
}
