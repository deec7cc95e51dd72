//! Strangers who may not connect, thousands of them each second: what clients notice who are connected, and what a long list of networks
//! costs everybody who connects.
//!
//! ```text
//!   127.0.0.1         50 clients, without a pause     [ alone | while the strangers come ] x rounds
//!   127.0.0.2 to .65  connect --> refused, or dropped         | 20,000 a second
//! ```
//!
//! All processes of the instance share the first core; clients and strangers share the second. The command of the clients costs the
//! server much and them little, so they wait for the server and not for the strangers.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, iter, thread};

use anyhow::{Context as _, Result, ensure};
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use socket2::{Domain, Protocol, Socket, Type};
use testkit::client::Client;
use testkit::cluster::running;
use testkit::site::Site;

use crate::bounds::median;
use crate::full_load::FullLoad;
use crate::servers::{Binary, pin, scratch};

/// What is wanted: the others keep so much of their throughput (percent).
const KEPT_MIN: f64 = 90.0;
/// Lines of the list.
const NETWORKS: u32 = 100_000;
/// Connections of which the time is measured.
const CONNECTIONS: usize = 2_000;
/// Between two new clients that may connect, while the 50 work.
const NEWCOMER_PAUSE: Duration = Duration::from_millis(20);

const ROUNDS: usize = 15;
/// Elements of the list that the clients search through, in vain.
const ELEMENTS: usize = 10_000;

const THREADS: u64 = 2;
/// Number of source addresses: 127.0.0.2 and the next ones. One address has only about 28,000 ports.
const SOURCES: u64 = 64;
/// File descriptors that this process keeps for everything except the flood.
const DESCRIPTORS_RESERVED: usize = 300;
/// Connections that a thread begins before it looks for answers again.
const BATCH: usize = 100;
/// A connection that has neither an answer nor an end after this is given up.
const PATIENCE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(1);

const HEADER: &str = "\
| edition | connect, open | with 100,000 networks | 50 clients alone | with strangers | kept | p99 of a new client, alone | with strangers | \
strangers/s |
|---|---|---|---|---|---|---|---|---|";

/// Those who may not connect.
#[derive(Clone, Copy)]
struct Strangers {
    address: SocketAddr,
    /// Connections a second.
    rate: u64,
    time: Duration,
    /// So many have a socket at the same time.
    at_once: usize,
}

/// Flood an instance from refused addresses, and measure what allowed clients notice
///
/// Runs both editions on the loopback interface, with 100,000 allowed networks and 50 busy clients. Prints the time to connect, the
/// throughput that the 50 keep (medians of 15 rounds), and how long a new allowed client waits for its first reply.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Refused connections a second, at most 100000
    #[arg(long, default_value_t = 20_000)]
    rate: u64,
    /// Length of each phase, at most 60
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let &Options { rate, seconds, .. } = options;
    ensure!((1..=100_000).contains(&rate), "--rate: 1 to 100000");
    ensure!((1..=60).contains(&seconds), "--seconds: 1 to 60");
    let binary = options.bin.path(root)?.to_string_lossy().into_owned();
    let scratch = scratch()?;
    let list = scratch.path().join("networks.txt");
    fs::write(&list, networks())?;
    let at_once = provide_descriptors(usize::try_from(rate)?)?;
    let strangers = |site: &Site| Strangers {
        address: SocketAddr::from((Ipv4Addr::LOCALHOST, site.port())),
        rate,
        time: Duration::from_secs(seconds),
        at_once,
    };
    compare(&binary, &list, strangers)
}

/// Raises the limit of open files as far as the system allows. Returns how many clients may have a connection at the same time.
fn provide_descriptors(clients: usize) -> Result<usize> {
    let limit = getrlimit(Resource::Nofile);
    // The servers inherit this limit.
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })
        .context("the limit of open files cannot be raised")?;
    let fit =
        limit.maximum.map_or(usize::MAX, |count| usize::try_from(count).unwrap_or(usize::MAX));
    let fit = fit.saturating_sub(DESCRIPTORS_RESERVED);
    ensure!(fit > 0, "the limit of open files is too low: see `ulimit -Hn`");
    if fit < clients {
        eprintln!("the limit of open files (`ulimit -Hn`) allows only {fit} connections at once");
    }
    Ok(fit.min(clients))
}

/// Begins a connection; `number` chooses the source address.
fn begin(address: SocketAddr, number: u64) -> io::Result<Socket> {
    let host = 2 + u8::try_from(number % SOURCES).expect("few addresses");
    let source = SocketAddr::from((Ipv4Addr::new(127, 0, 0, host), 0));
    let socket = Socket::new(Domain::IPV4, Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    socket.bind(&source.into())?;
    match socket.connect(&address.into()) {
        Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => Err(error),
        _ => Ok(socket),
    }
}

/// The clients' own address, and many that nobody has here.
fn networks() -> String {
    let others = (1..NETWORKS).map(|number| Ipv4Addr::from_bits((10 << 24) + number).to_string());
    let lines: Vec<String> = ["127.0.0.1".to_owned()].into_iter().chain(others).collect();
    lines.join("\n")
}

fn compare(binary: &str, list: &Path, strangers: impl Fn(&Site) -> Strangers) -> Result<()> {
    println!("{HEADER}");
    let cluster = || running(binary, &["--shards", "3", "--proxies", "2"]);
    let standard = || Site::running(binary, &[]);
    let starts: [(&str, &dyn Fn() -> Site); 2] = [("cluster", &cluster), ("standard", &standard)];
    let mut is_reached = true;
    // One after the other, so that none takes time from the next.
    for (name, start) in starts {
        let site = start();
        is_reached &= measure(name, &site, list, strangers(&site))?;
    }
    let word = if is_reached { "reached" } else { "missed" };
    println!(
        "\naim: {KEPT_MIN} % kept, with nine tenths of the strangers that were asked for: {word}"
    );
    Ok(())
}

/// Prints the line of an instance; whether it did as is wanted.
fn measure(name: &str, site: &Site, list: &Path, strangers: Strangers) -> Result<bool> {
    site.pids().into_iter().try_for_each(|pid| pin(pid, "0"))?;
    pin(std::process::id(), "1")?;
    let open = time_to_connect(&site.endpoint())?;
    site.run(&["access", "import", "default", &list.to_string_lossy()]);
    let listed = time_to_connect(&site.endpoint())?;
    let elements = ["RPUSH", "list"].into_iter().chain(iter::repeat_n("element", ELEMENTS));
    Client::connect(&site.endpoint())?.call(&elements.map(str::as_bytes).collect::<Vec<_>>())?;
    let mut load =
        FullLoad::begin(&["taskset", "-c", "1"], strangers.address, &["LPOS", "list", "x"])?;
    let (mut alone, mut flooded, mut attempts) = (Vec::new(), Vec::new(), 0_u64);
    let (mut new_alone, mut new_flooded) = (Vec::new(), Vec::new());
    let newcomers = || newcomers(&strangers.address.to_string(), strangers.time);
    for _ in 0..ROUNDS {
        let (rate, waits) = load.rate_during(newcomers)?;
        alone.push(rate);
        new_alone.extend(waits?);
        let (measured, came) = thread::scope(|scope| {
            let flood = scope.spawn(|| strangers.run());
            (load.rate_during(newcomers), flood.join().expect("it does not panic"))
        });
        let (rate, waits) = measured?;
        flooded.push(rate);
        new_flooded.extend(waits?);
        attempts += came;
        // The queue of the listener runs empty.
        thread::sleep(PATIENCE);
    }
    // Within a round: the speed of a machine may change between them.
    let kept: Vec<f64> = iter::zip(&flooded, &alone).map(|(with, alone)| with / alone).collect();
    let (alone, flooded, kept) = (median(alone), median(flooded), 100.0 * median(kept));
    let rate = attempts as f64 / strangers.time.as_secs_f64() / ROUNDS as f64;
    let [open, listed] = [open, listed].map(|time| time.as_micros());
    let [new_alone, new_flooded] =
        [new_alone, new_flooded].map(|waits| percentile(waits, 99).as_secs_f64() * 1e3);
    println!(
        "| {name} | {open} µs | {listed} µs | {alone:.0}/s | {flooded:.0}/s | {kept:.0} % | {new_alone:.1} ms | {new_flooded:.1} ms | \
         {rate:.0} |"
    );
    Ok(kept >= KEPT_MIN && rate >= 0.9 * strangers.rate as f64)
}

/// The time until a new client has its first answer.
fn first_answer(address: &str) -> io::Result<Duration> {
    let begun = Instant::now();
    Client::connect(address)?.call(&[b"PING"])?;
    Ok(begun.elapsed())
}

/// Its median, for clients that come one after the other.
fn time_to_connect(address: &str) -> Result<Duration> {
    let times: io::Result<_> = (0..CONNECTIONS).map(|_| first_answer(address)).collect();
    Ok(percentile(times?, 50))
}

/// Connects a new client now and then during `time`; returns how long each waited for its first answer.
fn newcomers(address: &str, time: Duration) -> io::Result<Vec<Duration>> {
    let (begun, mut waits) = (Instant::now(), Vec::new());
    while begun.elapsed() < time {
        waits.push(first_answer(address)?);
        thread::sleep(NEWCOMER_PAUSE);
    }
    Ok(waits)
}

fn percentile(mut times: Vec<Duration>, percent: usize) -> Duration {
    times.sort_unstable();
    times[times.len() * percent / 100]
}

impl Strangers {
    /// Returns the number of connections that were begun.
    fn run(self) -> u64 {
        thread::scope(|scope| {
            let start = |thread| scope.spawn(move || self.come(thread));
            let threads: Vec<_> = (0..THREADS).map(start).collect();
            threads.into_iter().map(|thread| thread.join().expect("it does not panic")).sum()
        })
    }

    /// The share of one thread.
    fn come(self, thread: u64) -> u64 {
        let at_once = (self.at_once / 2).max(1);
        let (begun, mut attempts) = (Instant::now(), 0);
        let mut open: VecDeque<(Instant, Socket)> = VecDeque::new();
        let mut count = 0;
        loop {
            let is_over = begun.elapsed() >= self.time;
            if is_over && open.is_empty() {
                return attempts;
            }
            let ms = u64::try_from(begun.elapsed().as_millis()).expect("a minute at most");
            let due = if is_over { count } else { ms * self.rate / THREADS / 1_000 };
            for _ in 0..BATCH {
                if count >= due || open.len() >= at_once {
                    break;
                }
                if let Ok(socket) = begin(self.address, count * THREADS + thread) {
                    open.push_back((Instant::now(), socket));
                    attempts += 1;
                }
                count += 1;
            }
            while let Some((since, socket)) = open.front_mut() {
                let answer = socket.read(&mut [0; 256]).map_err(|error| error.kind());
                if answer == Err(ErrorKind::WouldBlock) && since.elapsed() < PATIENCE {
                    break;
                }
                open.pop_front();
            }
            if count >= due {
                thread::sleep(PAUSE);
            }
        }
    }
}
