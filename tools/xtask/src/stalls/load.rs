//! The load: batches that are due at even times, whether the server keeps up or not.
//!
//! ```text
//!   connection 1   due--------due--------due          a batch is sent when it is due, or as soon as the one before is answered
//!   connection 2      due--------due--------due       latency = answered - due
//! ```
//!
//! A client that has no core when its batch is due sends it late, and the server does not know of it. So each says how late it woke,
//! and the server's own figures begin when it was awake.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use testkit::client::Client;
use testkit::wait::try_within;

use super::data::Data;
use super::standstill::Standstills;
use super::subject::{PATIENCE, Subject, resident};

/// Connections of the load.
const CONNECTIONS: u32 = 8;
/// Commands of a batch.
pub(super) const BATCH: u32 = 16;
/// The clients come before everything on the machine: their own wait for a core is not the server's.
const NICENESS: i32 = -10;
const BEAT: Duration = Duration::from_millis(1);

/// What happens beside the load.
pub(super) struct Phase<'a> {
    pub(super) begin: &'a dyn Fn(&mut Client) -> Result<()>,
    pub(super) is_over: &'a dyn Fn(&mut Client) -> Result<bool>,
}

/// One thing that the server was asked for.
#[derive(Clone, Copy, Debug)]
struct Wait {
    due: Instant,
    /// When its client last woke. After `due`: it has slept for too long.
    awake: Instant,
    answered: Instant,
}

#[derive(Clone, Debug, Default)]
struct Waits(Vec<Wait>);

impl Waits {
    /// How long they took from the moment at which they were due, ascending.
    fn lengths(&self) -> Vec<Duration> {
        sorted(self.0.iter().map(|wait| wait.answered - wait.due))
    }

    /// The same without the time in which the client slept or the machine stood still.
    fn own_lengths(&self, standstills: &Standstills) -> Vec<Duration> {
        sorted(self.0.iter().map(|wait| {
            let begun = wait.due.max(wait.awake);
            let length = wait.answered - begun;
            length.saturating_sub(standstills.within(begun, wait.answered))
        }))
    }
}

fn sorted(lengths: impl Iterator<Item = Duration>) -> Vec<Duration> {
    let mut lengths: Vec<Duration> = lengths.collect();
    lengths.sort_unstable();
    lengths
}

/// What the clients saw.
#[derive(Clone, Debug)]
pub(super) struct Outcome {
    pub(super) took: Duration,
    /// Of each batch, ascending.
    latencies: Vec<Duration>,
    /// The same without the time in which the client slept or the machine stood still.
    own_latencies: Vec<Duration>,
    /// Share of the time in which the machine stood still.
    pub(super) still: f64,
    pub(super) more_memory: u64,
}

impl Outcome {
    /// Commands a second.
    pub(super) fn rate(&self) -> f64 {
        self.latencies.len() as f64 * f64::from(BATCH) / self.took.as_secs_f64()
    }

    /// The latency that so large a share of the batches stayed below.
    pub(super) fn share(&self, share: f64) -> Duration {
        at_share(&self.latencies, share)
    }

    /// The same without the time in which the client slept or the machine stood still.
    pub(super) fn own_share(&self, share: f64) -> Duration {
        at_share(&self.own_latencies, share)
    }
}

fn at_share(ascending: &[Duration], share: f64) -> Duration {
    let last = ascending.len().saturating_sub(1);
    ascending.get((last as f64 * share) as usize).copied().unwrap_or_default()
}

/// Nothing happens beside the load for `time`.
pub(super) fn quiet(
    subject: &dyn Subject,
    data: Data,
    rate: Option<f64>,
    time: Duration,
) -> Result<Outcome> {
    let start = Instant::now();
    let is_over = |_: &mut Client| Ok(start.elapsed() >= time);
    run(subject, data, rate, &Phase { begin: &|_| Ok(()), is_over: &is_over })
}

/// Runs the load, at `rate` commands a second or as fast as it goes, until the phase is over.
pub(super) fn run(
    subject: &dyn Subject,
    data: Data,
    rate: Option<f64>,
    phase: &Phase<'_>,
) -> Result<Outcome> {
    let (address, pid) = (subject.address(), subject.pid());
    let is_over = AtomicBool::new(false);
    let memory = AtomicU64::new(0);
    let before = resident(pid)?;
    thread::scope(|scope| {
        let (is_over, memory, address) = (&is_over, &memory, address.as_str());
        let clients: Vec<_> = (0..CONNECTIONS)
            .map(|number| scope.spawn(move || client(address, data, number, rate, is_over)))
            .collect();
        let standstills = scope.spawn(move || Standstills::watch(is_over));
        let watch = scope.spawn(move || {
            while !is_over.load(Ordering::Relaxed) {
                // A process that is gone is reported by the clients.
                memory.fetch_max(resident(pid).unwrap_or(0), Ordering::Relaxed);
                thread::sleep(BEAT * 100);
            }
        });
        let start = Instant::now();
        let wait = || -> Result<()> {
            let mut control = Client::connect_within(address, PATIENCE)?;
            (phase.begin)(&mut control)?;
            try_within(PATIENCE, BEAT * 200, "the end of the phase", || {
                (phase.is_over)(&mut control).map(|is_over| is_over.then_some(()))
            })
        };
        let waited = wait();
        let took = start.elapsed();
        is_over.store(true, Ordering::Relaxed);
        let mut batches = Waits::default();
        for client in clients {
            batches.0.extend(client.join().expect("a client does not panic")?.0);
        }
        let standstills = standstills.join().expect("it only watches")?;
        watch.join().expect("it only looks");
        waited?;
        let more_memory = memory.load(Ordering::Relaxed).saturating_sub(before);
        Ok(Outcome {
            took,
            latencies: batches.lengths(),
            own_latencies: batches.own_lengths(&standstills),
            still: standstills.within(start, start + took).as_secs_f64() / took.as_secs_f64(),
            more_memory,
        })
    })
}

/// Only newer kernels know short slices; without them the figures say more about the machine.
fn come_first() {
    let _ = rustix::process::setpriority_process(None, NICENESS);
    let _ = net::hurry();
}

/// One connection: batches when they are due.
fn client(
    address: &str,
    data: Data,
    number: u32,
    rate: Option<f64>,
    is_over: &AtomicBool,
) -> Result<Waits> {
    come_first();
    let mut client = Client::connect_within(address, PATIENCE)?;
    let every =
        rate.map(|rate| Duration::from_secs_f64(f64::from(CONNECTIONS) * f64::from(BATCH) / rate));
    let (mut waits, mut output) = (Waits::default(), Vec::new());
    let mut random = u64::from(number) + 1;
    let mut awake = Instant::now();
    let mut due = awake + every.unwrap_or_default() * number / CONNECTIONS;
    while !is_over.load(Ordering::Relaxed) {
        output.clear();
        for at in 0..BATCH {
            // A linear congruential generator (Knuth, MMIX); the upper bits are good.
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let item = (random >> 20) % data.items();
            data.command(item, at % 2 == 0, &mut output);
        }
        let now = Instant::now();
        if every.is_none() {
            due = now;
        } else if now < due {
            thread::sleep(due - now);
            awake = Instant::now();
        }
        client.send(&output)?;
        for _ in 0..BATCH {
            client.receive()?;
        }
        waits.0.push(Wait { due, awake, answered: Instant::now() });
        due += every.unwrap_or_default();
    }
    Ok(waits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_is_not_charged_for_a_client_that_sleeps() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let waits = [(0, 101), (3, 102), (110, 112)].map(|(due, answered)| Wait {
            due: at(due),
            awake: at(100),
            answered: at(answered),
        });
        let waits = Waits(waits.to_vec());
        let ms = |lengths: Vec<Duration>| -> Vec<u128> {
            lengths.iter().map(Duration::as_millis).collect()
        };
        assert_eq!(ms(waits.lengths()), [2, 99, 101]);
        assert_eq!(ms(waits.own_lengths(&Standstills::default())), [1, 2, 2]);
    }
}
