//! An I/O thread. It has its own driver, and relays bytes between that driver and the owner's mailbox.
//!
//! Tokens in messages are those of the owner's driver.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::mailbox::{Batch, Mailbox, Outbox};
use super::memory::CountedBytes;
use crate::backend::Backend;
use crate::connection::Connection;
use crate::driver::{CloseReason, Driver, Event, Token};
use crate::urgency;

/// A longer input or output (bytes) is not relayed: the copies would cost more than the system calls.
pub(super) const RELAYED_BYTES_MAX: usize = 128 << 10;

/// Larger buffers of a connection (bytes) are freed after use: the owner does not count them for its clients.
const KEPT_BYTES_MAX: usize = 4 << 10;

/// From the owner to an I/O thread.
#[derive(Debug)]
pub(super) enum Order {
    Serve(Token, Box<Connection>),
    /// The payload is output.
    Send(Token),
    /// The answer is [`Report::Returned`] or [`Report::Closed`].
    Return(Token),
    Close(Token),
    Stop,
}

/// From an I/O thread to the owner.
#[derive(Debug)]
pub(super) enum Report {
    /// The payload is input.
    Received(Token),
    /// The owner must recall the connection. Further input stays in the connection.
    Stuck(Token),
    Returned(Token, Box<Connection>),
    Closed(Token, CloseReason),
    /// The thread has ended.
    Failed(io::Error),
}

impl Report {
    pub(super) fn concerns(&self, wanted: Token) -> bool {
        match self {
            Report::Received(token)
            | Report::Stuck(token)
            | Report::Returned(token, _)
            | Report::Closed(token, _) => *token == wanted,
            Report::Failed(_) => false,
        }
    }
}

/// The owner's end of an I/O thread. Dropping it waits until the thread has carried out all orders.
#[derive(Debug)]
pub(super) struct WorkerHandle {
    pub(super) orders: Outbox<Order>,
    thread: Option<JoinHandle<()>>,
}

impl WorkerHandle {
    pub(super) fn start(
        number: usize,
        backend: Backend,
        reports: Outbox<Report>,
    ) -> io::Result<WorkerHandle> {
        // Another ring may exceed the limit of locked memory.
        let driver = Driver::with(backend).or_else(|_| Driver::with(Backend::Epoll))?;
        let mailbox = Mailbox::new(driver.wake_handle());
        let orders = Outbox::new(&mailbox);
        let mut worker = Worker {
            driver,
            mailbox,
            reports,
            tokens: BTreeMap::new(),
            borrowed: BTreeMap::new(),
            written: Vec::new(),
            is_stopped: false,
        };
        let thread = thread::Builder::new().name(format!("io-{number}")).spawn(move || {
            // Without short time slices, the thread only waits a little longer for a core.
            let _ = urgency::hurry();
            if let Err(error) = worker.run() {
                worker.reports.push(Report::Failed(error), &[]);
                worker.reports.post();
            }
        })?;
        Ok(WorkerHandle { orders, thread: Some(thread) })
    }

    pub(super) fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Sends an order at once, after the orders that were collected.
    pub(super) fn order(&mut self, order: Order) {
        self.orders.push(order, &[]);
        self.orders.post();
    }
}

impl Drop for WorkerHandle {
    fn drop(&mut self) {
        self.order(Order::Stop);
        // A panic of the thread was already printed.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

struct Worker {
    driver: Driver,
    mailbox: Arc<Mailbox<Order>>,
    reports: Outbox<Report>,
    /// The local token for each token of the owner.
    tokens: BTreeMap<Token, Token>,
    /// By local token.
    borrowed: BTreeMap<Token, Borrowed>,
    /// Local tokens of the connections that got output since the last flush.
    written: Vec<Token>,
    is_stopped: bool,
}

struct Borrowed {
    /// The owner's token.
    token: Token,
    is_stuck: bool,
    buffers: CountedBytes,
}

impl Worker {
    fn run(&mut self) -> io::Result<()> {
        let (mut events, mut orders) = (Vec::new(), Batch::default());
        while !self.is_stopped {
            let timeout = (!self.mailbox.prepare_sleep()).then_some(Duration::ZERO);
            self.driver.wait(timeout, &mut events)?;
            orders = self.mailbox.take(orders);
            events.drain(..).for_each(|event| self.report(event));
            // The owner executes these requests while this thread sends.
            self.reports.post();
            orders.drain(|order, payload| self.obey(order, payload));
            self.flush();
            self.reports.post();
        }
        Ok(())
    }

    fn report(&mut self, event: Event) {
        match event {
            Event::Received { token, .. } => self.relay_input(token),
            Event::Ended { token } => self.report_stuck(token),
            Event::Closed { token, reason } => {
                if let Some(Borrowed { token, .. }) = self.borrowed.remove(&token) {
                    self.tokens.remove(&token);
                    self.reports.push(Report::Closed(token, reason), &[]);
                }
            }
            Event::Accepted { .. } | Event::AcceptFailed { .. } | Event::Woken => {}
        }
    }

    fn relay_input(&mut self, local: Token) {
        let Some(&Borrowed { token, is_stuck: false, .. }) = self.borrowed.get(&local) else {
            return;
        };
        let length = self.driver.input_length(local);
        if length > RELAYED_BYTES_MAX || !self.reports.has_room(length) {
            self.report_stuck(local);
        } else if length > 0 {
            let input = self.driver.take_input(local);
            self.reports.push(Report::Received(token), &input);
            self.driver.put_input(local, input, length);
            self.trim(local);
        }
    }

    fn trim(&mut self, local: Token) {
        let (input, output) = self.driver.buffer_bytes(local);
        if input + output > KEPT_BYTES_MAX {
            self.driver.trim(local);
        }
        self.count_memory(local, 0);
    }

    /// `coming`: bytes that the output is about to get. They are counted first, so that the owner never sees them uncounted.
    fn count_memory(&mut self, local: Token, coming: usize) {
        let (input, output) = self.driver.buffer_bytes(local);
        let needed = self.driver.output_pending(local) + coming;
        let output = if needed > output { 2 * needed } else { output };
        if let Some(borrowed) = self.borrowed.get_mut(&local) {
            borrowed.buffers.set(input + output);
        }
    }

    fn report_stuck(&mut self, local: Token) {
        if let Some(borrowed) = self.borrowed.get_mut(&local).filter(|it| !it.is_stuck) {
            borrowed.is_stuck = true;
            self.reports.push(Report::Stuck(borrowed.token), &[]);
        }
    }

    fn obey(&mut self, order: Order, payload: &[u8]) {
        match order {
            Order::Serve(token, connection) => match self.driver.insert(*connection) {
                Ok(local) => {
                    self.tokens.insert(token, local);
                    self.borrowed.insert(
                        local,
                        Borrowed { token, is_stuck: false, buffers: CountedBytes::default() },
                    );
                }
                Err(error) => {
                    self.reports.push(Report::Closed(token, CloseReason::Failed(error)), &[]);
                }
            },
            Order::Send(token) => {
                let Some(&local) = self.tokens.get(&token) else { return };
                self.count_memory(local, payload.len());
                let Some(output) = self.driver.output(local) else { return };
                output.buffer().extend_from_slice(payload);
                output.release();
                self.written.push(local);
            }
            Order::Return(token) => {
                let Some(local) = self.forget(token) else { return };
                let report = match self.driver.extract(local) {
                    Ok(connection) => Report::Returned(token, Box::new(connection)),
                    Err(error) => Report::Closed(token, CloseReason::Failed(error)),
                };
                self.driver.close(local);
                self.reports.push(report, &[]);
            }
            Order::Close(token) => {
                if let Some(local) = self.forget(token) {
                    self.driver.close(local);
                }
            }
            Order::Stop => self.is_stopped = true,
        }
    }

    /// Sends the output so far, and stops relaying for a connection. Returns its local token.
    fn forget(&mut self, token: Token) -> Option<Token> {
        let local = self.tokens.remove(&token)?;
        self.borrowed.remove(&local);
        self.flush();
        Some(local)
    }

    fn flush(&mut self) {
        self.driver.flush();
        self.driver.spent.clear();
        while let Some(local) = self.written.pop() {
            self.trim(local);
            if !self.driver.is_flushed(local) {
                self.report_stuck(local);
            }
        }
    }
}
