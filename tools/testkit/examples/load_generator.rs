//! The load of `cargo xtask bench`: one thread that keeps many connections busy.
//!
//! ```text
//!   connect, greet --> prints "ready" --> a line on stdin --> batch, replies, batch, replies, ... --> prints the figures
//! ```
//!
//! A connection sends its next batch as soon as the one before is answered, by one call of the system, and one receives the
//! replies. That is what the server does for them, so this side is not the slower one. redis-benchmark needs five calls more for each
//! batch.
//!
//! `load_generator --port N [OPTIONS] -- WORD ...`: the words of one request. `;` between them begins another command of the same
//! request, and `__rand_int__` is a number of 12 digits below `--keys`, another one each time.

use std::io::{self, BufRead as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use net::{CloseReason, Driver, Event, TcpOptions, TlsConnector, TlsOptions, Token};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use testkit::random::Random;
use wire::resp::response::encode_command;
use wire::resp::scan::ReplyScanner;

/// Stands for a number, and is as long as one.
const NUMBER: &[u8; DIGITS] = b"__rand_int__";
const DIGITS: usize = 12;
/// Connections that are begun at once: a server has that many places in its queue.
const CONNECTING_MAX: usize = 256;
/// A server that says nothing for so long is stuck.
const PATIENCE: Duration = Duration::from_secs(60);
/// Bytes of one reply.
const REPLY_BYTES_MAX: usize = 1 << 30;

#[derive(Parser)]
struct Options {
    #[arg(long)]
    port: u16,
    #[arg(long, default_value_t = 50)]
    connections: usize,
    #[arg(long, default_value_t = 1)]
    pipeline: usize,
    /// The load ends after this time, or after --requests
    #[arg(long, default_value_t = 3600.0)]
    seconds: f64,
    #[arg(long, default_value_t = u64::MAX)]
    requests: u64,
    #[arg(long, default_value_t = 1)]
    keys: u64,
    /// Numbers come one after the other, not at random
    #[arg(long)]
    in_order: bool,
    /// The authority of the server, which then speaks TLS
    #[arg(long = "ca")]
    authority: Option<PathBuf>,
    #[arg(last = true, required = true)]
    words: Vec<String>,
}

/// What is sent at once.
struct Batch {
    bytes: Vec<u8>,
    /// Where numbers belong.
    numbers: Vec<usize>,
    replies: usize,
}

impl Batch {
    fn new(words: &[String], requests: usize) -> Batch {
        let (mut request, mut commands) = (Vec::new(), 0);
        for command in words.split(|word| word == ";") {
            let words: Vec<&[u8]> = command.iter().map(String::as_bytes).collect();
            encode_command(&mut request, &words);
            commands += 1;
        }
        let bytes = request.repeat(requests);
        let is_number = |at: &usize| bytes[*at..].starts_with(NUMBER);
        let numbers = (0..bytes.len()).filter(is_number).collect();
        Batch { bytes, numbers, replies: commands * requests }
    }
}

/// The numbers of the requests.
struct Numbers {
    random: Random,
    next: u64,
    below: u64,
    in_order: bool,
}

impl Numbers {
    fn write(&mut self, place: &mut [u8]) {
        let number = if self.in_order { self.next } else { self.random.next_u64() };
        self.next += 1;
        let mut rest = number % self.below;
        for digit in place.iter_mut().rev() {
            *digit = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
    }
}

struct Link {
    token: Token,
    scanner: ReplyScanner,
    /// Replies still to come.
    missing: usize,
}

struct Load {
    driver: Driver,
    links: Vec<Link>,
    numbers: Numbers,
    /// Connections that wait for replies.
    waiting: usize,
    events: Vec<Event>,
    /// When something was heard last.
    now: Instant,
}

impl Load {
    /// Connects, and hears a reply on each connection.
    fn connect(options: &Options) -> io::Result<Load> {
        let seed = u64::try_from(clock_gettime(ClockId::Realtime).tv_nsec).unwrap_or(0);
        let numbers = Numbers {
            random: Random::new(seed),
            next: 0,
            below: options.keys,
            in_order: options.in_order,
        };
        let mut load = Load {
            driver: Driver::new()?,
            links: Vec::new(),
            numbers,
            waiting: 0,
            events: Vec::new(),
            now: Instant::now(),
        };
        let connector = options.authority.clone().map(|file| {
            let options = TlsOptions { ca_file: Some(file), ..TlsOptions::default() };
            TlsConnector::load(&options).map_err(io::Error::other)
        });
        let connector = connector.transpose()?;
        let greeting = Batch::new(&["PING".to_owned()], 1);
        let mut answered = Vec::new();
        while load.links.len() < options.connections {
            let end = options.connections.min(load.links.len() + CONNECTING_MAX);
            while load.links.len() < end {
                load.begin(options.port, connector.as_ref(), &greeting)?;
            }
            while load.waiting > 0 {
                load.hear(&mut answered)?;
            }
        }
        Ok(load)
    }

    fn begin(
        &mut self,
        port: u16,
        connector: Option<&TlsConnector>,
        greeting: &Batch,
    ) -> io::Result<()> {
        let (address, options) =
            (SocketAddr::from((Ipv4Addr::LOCALHOST, port)), TcpOptions::default());
        let token = match connector {
            None => self.driver.connect(address, &options, PATIENCE)?,
            Some(connector) => {
                self.driver.connect_tls(address, &options, PATIENCE, connector, "localhost")?
            }
        };
        let at = self.links.len();
        assert_eq!(token.index(), at, "no connection has ended");
        let scanner = ReplyScanner::default();
        self.links.push(Link { token, scanner, missing: 0 });
        self.send(at, greeting)
    }

    /// Sends the next batch of a connection whose last one is answered.
    fn send(&mut self, at: usize, batch: &Batch) -> io::Result<()> {
        let link = &mut self.links[at];
        let output = self.driver.output(link.token).ok_or(io::ErrorKind::NotConnected)?;
        let buffer = output.buffer();
        let start = buffer.len();
        buffer.extend_from_slice(&batch.bytes);
        for number in &batch.numbers {
            self.numbers.write(&mut buffer[start + number..start + number + DIGITS]);
        }
        output.release();
        link.missing = batch.replies;
        self.waiting += 1;
        Ok(())
    }

    /// Waits for replies, and lists the connections that have all of theirs.
    fn hear(&mut self, answered: &mut Vec<usize>) -> io::Result<()> {
        self.driver.flush();
        let mut events = std::mem::take(&mut self.events);
        self.driver.wait(Some(PATIENCE), &mut events)?;
        if events.is_empty() && self.now.elapsed() >= PATIENCE {
            return Err(io::ErrorKind::TimedOut.into());
        }
        answered.clear();
        for event in events.drain(..) {
            match event {
                Event::Received { token, .. } => {
                    if self.receive(token)? {
                        answered.push(token.index());
                    }
                }
                Event::Closed { reason: CloseReason::Failed(error), .. } => return Err(error),
                Event::Closed { reason: CloseReason::Flushed, .. } | Event::Ended { .. } => {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                Event::Accepted { .. } | Event::AcceptFailed { .. } | Event::Woken => {}
            }
        }
        self.events = events;
        if !answered.is_empty() {
            self.now = Instant::now();
        }
        Ok(())
    }

    /// Whether this was the rest of what the connection has waited for. An error reply ends the load.
    fn receive(&mut self, token: Token) -> io::Result<bool> {
        let link = &mut self.links[token.index()];
        if link.missing == 0 {
            return Ok(false);
        }
        let input = self.driver.take_input(token);
        let mut at = 0;
        while link.missing > 0
            && let Some(length) = link.scanner.find_end(&input[at..]).map_err(io::Error::other)?
        {
            if input[at] == b'-' {
                let text = String::from_utf8_lossy(&input[at + 1..at + length]);
                return Err(io::Error::other(text.trim_end().to_owned()));
            }
            at += length;
            link.missing -= 1;
        }
        let has_rest = at < input.len();
        self.driver.put_input(token, input, at);
        if has_rest {
            self.driver.allow_input(token, REPLY_BYTES_MAX, 0);
        }
        self.waiting -= usize::from(link.missing == 0);
        Ok(link.missing == 0)
    }

    /// Returns the number of requests, and the seconds that they took.
    fn run(&mut self, options: &Options) -> io::Result<(u64, f64)> {
        let batch = Batch::new(&options.words, options.pipeline);
        let begun = Instant::now();
        let time = Duration::from_secs_f64(options.seconds);
        self.now = begun;
        let mut requests = 0;
        let (mut free, mut answered): (Vec<usize>, _) =
            ((0..self.links.len()).collect(), Vec::new());
        loop {
            for at in free.drain(..) {
                if requests < options.requests && self.now - begun < time {
                    self.send(at, &batch)?;
                    requests += options.pipeline as u64;
                }
            }
            if self.waiting == 0 {
                break;
            }
            self.hear(&mut answered)?;
            std::mem::swap(&mut free, &mut answered);
        }
        Ok((requests, (self.now - begun).as_secs_f64()))
    }
}

/// As many connections as the system allows at all.
fn allow_descriptors() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })?;
    Ok(())
}

fn run() -> io::Result<()> {
    let options = Options::parse();
    allow_descriptors()?;
    let mut load = Load::connect(&options)?;
    let mut out = io::stdout().lock();
    writeln!(out, "ready")?;
    out.flush()?;
    io::stdin().lock().read_line(&mut String::new())?;
    let (requests, seconds) = load.run(&options)?;
    writeln!(out, "{requests} {seconds:.6}")
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
