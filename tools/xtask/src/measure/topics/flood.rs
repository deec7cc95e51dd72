//! What allowed clients notice of a flood of connections from refused addresses, and of a long access list.
//!
//! ```text
//!   127.0.0.1         50 clients, without a pause     [ alone | during the flood ] x rounds
//!   127.0.0.2 to .65  connect --> refused, or dropped           | 20,000 a second
//! ```
//!
//! The instance has the first core. The clients and the flood share the second core. The clients' command is expensive for the
//! server and cheap for the clients, so the clients wait for the server and not for the flood.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::Result;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use socket2::{Domain, Protocol, Socket, Type};
use testkit::load::{Clients, Length, Numbers, Template};

use crate::measure::case::Limit::AtLeast;
use crate::measure::case::{Case, Figures, Size, Topic};
use crate::measure::deployment::{Deployment, ask, connect, timed};
use crate::measure::latency::percentile;
use crate::measure::load::Data;
use crate::measure::setup::{Lab, POLLUX, Setup, Shape, on_cores, pin};
use crate::servers::scratch;

pub(super) const FLOOD: Topic = Topic {
    name: "flood",
    title: "A flood of refused connections",
    about: "The access list has 100,000 networks, and refused addresses try to connect 20,000 times a second.",
    cases,
};

const KEPT: &str = "throughput that 50 clients keep, %";
const ATTEMPTS: &str = "refused connections/s";
const RATE: u64 = 20_000;
const THREADS: u64 = 2;
/// The number of source addresses, from 127.0.0.2 upwards. One address has only about 28,000 ports.
const SOURCES: u64 = 64;
/// File descriptors for everything except the flood.
const DESCRIPTORS_RESERVED: u64 = 300;
/// Connections that a thread opens before it looks for replies again.
const BATCH: usize = 100;
/// A connection without a reply is closed after this time.
const TIMEOUT: Duration = Duration::from_secs(1);

fn cases(_: Size) -> Vec<Case> {
    let case = |name: &str, setup| {
        Case::procedure(name, &[setup], measure)
            .goal(KEPT, AtLeast(90.0))
            .goal(ATTEMPTS, AtLeast(0.9 * RATE as f64))
    };
    vec![
        case("standard edition", POLLUX.shaped(Shape::Standard)),
        case("cluster edition", POLLUX.shaped(Shape::Cluster(3)).with("--proxies 2")),
    ]
}

fn measure(lab: &Lab, setup: Setup) -> Result<Figures> {
    let (instance, mut figures) = (Deployment::start(lab, setup)?, Figures::default());
    let (port, (rounds, ms)) = (instance.port, lab.size.pick((1, 100), (5, 2000), (15, 2000)));
    let time = Duration::from_millis(ms);
    instance.pids().into_iter().try_for_each(|pid| pin(pid, &[0]))?;
    on_cores(&[1], || {
        let connect_us = || -> Result<f64> {
            let times = (0..lab.size.scale(2000)).map(|_| first_reply_ms(port));
            Ok(percentile(&times.collect::<Result<Vec<_>>>()?, 50) * 1e3)
        };
        figures.add("µs to connect without the list", connect_us()?);
        import_access_list(&instance, lab.size.scale(100_000))?;
        figures.add("µs to connect with the list", connect_us()?);
        Data::new("RPUSH list element", 10_000).fill(port)?;
        let (mut clients, mut waits) = (Clients::connect(port, 50, None)?, Vec::new());
        for _ in 0..rounds {
            let (alone, _) = serve(&mut clients, port, time)?;
            let (served, attempts) = thread::scope(|scope| {
                let start = |thread| scope.spawn(move || flood(port, thread, time));
                let threads = Vec::from_iter((0..THREADS).map(start));
                let served = serve(&mut clients, port, time);
                let attempts = threads.into_iter().map(|it| it.join().expect("no panic"));
                (served, attempts.sum::<u64>())
            });
            let (flooded, new_waits) = served?;
            waits.extend(new_waits);
            figures.add(KEPT, 100.0 * flooded / alone);
            figures.add(ATTEMPTS, attempts as f64 / time.as_secs_f64());
            // Let the listen queue drain.
            thread::sleep(time / 2);
        }
        figures.add("p99 of a new client's first reply, ms", percentile(&waits, 99));
        Ok(figures)
    })
}

/// Allows the clients' own address, and many addresses that never connect.
fn import_access_list(instance: &Deployment, networks: u64) -> Result<()> {
    let others =
        (1..u32::try_from(networks)?).map(|number| Ipv4Addr::from_bits((10 << 24) + number));
    let lines = [Ipv4Addr::LOCALHOST].into_iter().chain(others).map(|ip| format!("{ip}\n"));
    let scratch = scratch()?;
    let file = scratch.path().join("networks.txt");
    fs::write(&file, String::from_iter(lines))?;
    instance.site().run(&["access", "import", "default", &file.to_string_lossy()]);
    Ok(())
}

fn first_reply_ms(port: u16) -> Result<f64> {
    Ok(timed(|| ask(&mut connect(port)?, "PING"))? * 1e3)
}

/// Returns the requests a second of the busy clients, and how long new clients waited for their first reply.
fn serve(clients: &mut Clients, port: u16, time: Duration) -> Result<(f64, Vec<f64>)> {
    let begun = Instant::now();
    thread::scope(|scope| {
        let newcomers = scope.spawn(|| {
            let mut waits = Vec::new();
            while begun.elapsed() < time {
                waits.push(first_reply_ms(port)?);
                thread::sleep(Duration::from_millis(20));
            }
            anyhow::Ok(waits)
        });
        let (request, numbers) = (Template::new("LPOS list x"), &mut Numbers::in_order(1));
        let requests = clients.run(&request, numbers, 1, Length::Time(time))?;
        let rate = requests as f64 / begun.elapsed().as_secs_f64();
        Ok((rate, newcomers.join().expect("no panic")?))
    })
}

/// Runs one thread's share of the flood, and returns the number of its connection attempts.
fn flood(port: u16, thread: u64, time: Duration) -> u64 {
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let open_max = (descriptors.saturating_sub(DESCRIPTORS_RESERVED).min(RATE) / THREADS).max(1);
    let (begun, mut open, mut count, mut attempts) = (Instant::now(), VecDeque::new(), 0, 0);
    while begun.elapsed() < time || !open.is_empty() {
        let due = match begun.elapsed() {
            now if now < time => (now.as_secs_f64() * (RATE / THREADS) as f64) as u64,
            _ => count,
        };
        for _ in 0..BATCH {
            if count >= due || open.len() as u64 >= open_max {
                break;
            }
            if let Ok(socket) = begin_to_connect(port, count * THREADS + thread) {
                open.push_back((Instant::now(), socket));
                attempts += 1;
            }
            count += 1;
        }
        while let Some((since, socket)) = open.front_mut() {
            let reply = socket.read(&mut [0; 256]).map_err(|error| error.kind());
            if reply == Err(ErrorKind::WouldBlock) && since.elapsed() < TIMEOUT {
                break;
            }
            open.pop_front();
        }
        if count >= due {
            thread::sleep(Duration::from_millis(1));
        }
    }
    attempts
}

/// Starts a non-blocking connect. `number` chooses the source address.
fn begin_to_connect(port: u16, number: u64) -> io::Result<Socket> {
    let source = Ipv4Addr::new(127, 0, 0, 2 + (number % SOURCES) as u8);
    let socket = Socket::new(Domain::IPV4, Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((source, 0)).into())?;
    match socket.connect(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into()) {
        Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => Err(error),
        _ => Ok(socket),
    }
}
