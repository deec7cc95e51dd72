//! A load generator: one thread that keeps many connections busy.
//!
//! A connection sends its next batch as soon as the previous batch is answered, with one system call to send and one to
//! receive. The server does the same work, so the generator is not the slower side.

mod template;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use net::{CloseReason, Driver, Event, TcpOptions, TlsConnector, TlsOptions, Token};
pub use template::{Numbers, Template, commands};
use wire::resp::scan::ReplyScanner;

/// The maximum number of connections that are opened at once. A server's listen queue has this length.
const CONNECTING_MAX: usize = 256;
/// A server that sends nothing for this long counts as stuck.
const TIMEOUT: Duration = Duration::from_secs(120);
const REPLY_BYTES_MAX: usize = 1 << 30;

/// When a load ends.
#[derive(Clone, Copy, Debug)]
pub enum Length {
    Requests(u64),
    Time(Duration),
}

/// Open connections to one server.
#[derive(Debug)]
pub struct Clients {
    driver: Driver,
    connections: Vec<Connection>,
    /// The number of connections that wait for replies.
    waiting: usize,
    events: Vec<Event>,
    last_reply: Instant,
}

#[derive(Debug)]
struct Connection {
    token: Token,
    scanner: ReplyScanner,
    missing_replies: usize,
}

impl Clients {
    /// Opens `count` connections, and waits for a first reply on each. With a `ca_file`, the connections use TLS.
    pub fn connect(port: u16, count: usize, ca_file: Option<&Path>) -> io::Result<Clients> {
        let connector = ca_file.map(|file| {
            let options = TlsOptions { ca_file: Some(file.to_owned()), ..TlsOptions::default() };
            TlsConnector::load(&options).map_err(io::Error::other)
        });
        let connector = connector.transpose()?;
        let mut clients = Clients {
            driver: Driver::new()?,
            connections: Vec::new(),
            waiting: 0,
            events: Vec::new(),
            last_reply: Instant::now(),
        };
        let (address, options) =
            (SocketAddr::from((Ipv4Addr::LOCALHOST, port)), TcpOptions::default());
        let (ping, numbers) = (Template::new("PING"), &mut Numbers::in_order(1));
        for at in 0..count {
            let driver = &mut clients.driver;
            let token = match &connector {
                None => driver.connect(address, &options, TIMEOUT)?,
                Some(tls) => driver.connect_tls(address, &options, TIMEOUT, tls, "localhost")?,
            };
            assert_eq!(token.index(), at, "no connection has ended");
            let scanner = ReplyScanner::default();
            clients.connections.push(Connection { token, scanner, missing_replies: 0 });
            clients.send(at, &ping, numbers, 1)?;
            while clients.waiting > if at + 1 < count { CONNECTING_MAX - 1 } else { 0 } {
                clients.receive(&mut Vec::new())?;
            }
        }
        Ok(clients)
    }

    /// Sends requests in batches of `pipeline`, and returns the number of requests. Fails on an error reply.
    pub fn run(
        &mut self,
        request: &Template,
        numbers: &mut Numbers,
        pipeline: u64,
        length: Length,
    ) -> io::Result<u64> {
        let (requests, time) = match length {
            Length::Requests(requests) => (requests, Duration::MAX),
            Length::Time(time) => (u64::MAX, time),
        };
        let (begun, mut sent, mut idle) =
            (Instant::now(), 0, Vec::from_iter(0..self.connections.len()));
        self.last_reply = begun;
        loop {
            for at in idle.drain(..) {
                if sent < requests && self.last_reply - begun < time {
                    let count = pipeline.min(requests - sent);
                    self.send(at, request, numbers, count)?;
                    sent += count;
                }
            }
            if self.waiting == 0 {
                return Ok(sent);
            }
            self.receive(&mut idle)?;
        }
    }

    fn send(
        &mut self,
        at: usize,
        request: &Template,
        numbers: &mut Numbers,
        count: u64,
    ) -> io::Result<()> {
        let connection = &mut self.connections[at];
        let output = self.driver.output(connection.token).ok_or(io::ErrorKind::NotConnected)?;
        let buffer = output.buffer();
        for _ in 0..count {
            request.write(numbers, at, buffer);
            connection.missing_replies += request.replies();
        }
        output.release();
        self.waiting += 1;
        Ok(())
    }

    /// Waits for replies, and adds the connections that have all of their replies to `idle`.
    fn receive(&mut self, idle: &mut Vec<usize>) -> io::Result<()> {
        self.driver.flush();
        let mut events = std::mem::take(&mut self.events);
        self.driver.wait(Some(TIMEOUT), &mut events)?;
        if events.is_empty() && self.last_reply.elapsed() >= TIMEOUT {
            return Err(io::ErrorKind::TimedOut.into());
        }
        for event in events.drain(..) {
            match event {
                Event::Received { token, .. } => {
                    idle.extend(self.take_replies(token)?.then(|| token.index()));
                }
                Event::Closed { reason: CloseReason::Failed(error), .. } => return Err(error),
                Event::Closed { reason: CloseReason::Flushed, .. } | Event::Ended { .. } => {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                Event::Accepted { .. } | Event::AcceptFailed { .. } | Event::Woken => {}
            }
        }
        self.events = events;
        if !idle.is_empty() {
            self.last_reply = Instant::now();
        }
        Ok(())
    }

    /// Consumes the replies that have arrived on a connection, and returns whether they complete its batch.
    fn take_replies(&mut self, token: Token) -> io::Result<bool> {
        let Connection { scanner, missing_replies, .. } = &mut self.connections[token.index()];
        if *missing_replies == 0 {
            return Ok(false);
        }
        let (input, mut at) = (self.driver.take_input(token), 0);
        while *missing_replies > 0
            && let Some(length) = scanner.find_end(&input[at..]).map_err(io::Error::other)?
        {
            if input[at] == b'-' {
                let text = String::from_utf8_lossy(&input[at + 1..at + length]);
                return Err(io::Error::other(text.trim_end().to_owned()));
            }
            at += length;
            *missing_replies -= 1;
        }
        let has_rest = at < input.len();
        self.driver.put_input(token, input, at);
        if has_rest {
            self.driver.allow_input(token, REPLY_BYTES_MAX, 0);
        }
        self.waiting -= usize::from(*missing_replies == 0);
        Ok(*missing_replies == 0)
    }
}
