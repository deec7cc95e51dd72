//! Measures latency with batches that are due at fixed intervals, whether the server keeps up or not.
//!
//! ```text
//!   connection 1   due--------due--------due          a batch is sent when it is due, or when the previous batch is answered
//!   connection 2      due--------due--------due       latency = answered - due
//! ```
//!
//! So a stall of the server adds to the latency of all batches that were due during the stall.

mod standstill;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use standstill::Standstills;
use testkit::load::{Numbers, Template};

use super::deployment::connect;

const CONNECTIONS: u32 = 8;
const BATCH_COMMANDS: u32 = 16;
/// The clients have priority over all other processes, so that their own wait for a core does not count as server latency.
const NICENESS: i32 = -10;

/// A load at a steady rate.
pub(super) struct PacedLoad {
    pub(super) port: u16,
    pub(super) request: Template,
    pub(super) keys: u64,
    /// Commands a second. `None`: as fast as the server answers.
    pub(super) rate: Option<f64>,
}

/// What the clients saw. Latencies are milliseconds for a batch.
pub(super) struct Latencies {
    pub(super) seconds: f64,
    pub(super) all: Vec<f64>,
    /// The same latencies, minus the time in which the client woke late or the whole machine stalled.
    pub(super) of_server: Vec<f64>,
}

struct Batch {
    due: Instant,
    /// When the client last woke. A time after `due` means that the client woke late.
    awake: Instant,
    answered: Instant,
}

/// Tells the threads of a load to exit when it is dropped, even after a panic.
struct EndOnDrop<'a>(&'a AtomicBool);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl PacedLoad {
    /// Sends the load until `work` returns. Needs root.
    pub(super) fn during(&self, work: impl FnOnce() -> Result<()>) -> Result<Latencies> {
        let is_over = &AtomicBool::new(false);
        thread::scope(|scope| {
            let end = EndOnDrop(is_over);
            let start = |number| scope.spawn(move || self.client(number, is_over));
            let clients = Vec::from_iter((0..CONNECTIONS).map(start));
            let standstills = scope.spawn(|| Standstills::watch(is_over));
            let seconds = super::deployment::timed(work)?;
            drop(end);
            let mut batches = Vec::new();
            for client in clients {
                batches.extend(client.join().expect("a client does not panic")?);
            }
            let standstills = standstills.join().expect("the watch does not panic")?;
            Ok(Latencies::of(seconds, &batches, &standstills))
        })
    }

    fn client(&self, number: u32, is_over: &AtomicBool) -> Result<Vec<Batch>> {
        rustix::process::setpriority_process(None, NICENESS)?;
        // Ask the scheduler for short time slices. Ignore a failure: only newer kernels support them.
        let _ = net::hurry();
        let (mut client, numbers) =
            (connect(self.port)?, &mut Numbers::random(self.keys, number.into()));
        let seconds = self.rate.map(|rate| f64::from(CONNECTIONS * BATCH_COMMANDS) / rate);
        let every = Duration::try_from_secs_f64(seconds.unwrap_or(0.0))?;
        let (mut batches, mut output, mut awake) = (Vec::new(), Vec::new(), Instant::now());
        let mut due = awake + every * number / CONNECTIONS;
        while !is_over.load(Ordering::Relaxed) {
            output.clear();
            for _ in 0..BATCH_COMMANDS as usize / self.request.replies() {
                self.request.write(numbers, 0, &mut output);
            }
            let now = Instant::now();
            if self.rate.is_none() {
                due = now;
            } else if now < due {
                thread::sleep(due - now);
                awake = Instant::now();
            }
            client.send(&output)?;
            for _ in 0..BATCH_COMMANDS {
                client.receive()?;
            }
            batches.push(Batch { due, awake, answered: Instant::now() });
            due += every;
        }
        Ok(batches)
    }
}

impl Latencies {
    fn of(seconds: f64, batches: &[Batch], standstills: &Standstills) -> Latencies {
        let ms = |time: Duration| time.as_secs_f64() * 1e3;
        let of_server = |batch: &Batch| {
            let begun = batch.due.max(batch.awake);
            ms((batch.answered - begun).saturating_sub(standstills.within(begun, batch.answered)))
        };
        Latencies {
            seconds,
            all: batches.iter().map(|batch| ms(batch.answered - batch.due)).collect(),
            of_server: batches.iter().map(of_server).collect(),
        }
    }

    /// Commands a second.
    pub(super) fn rate(&self) -> f64 {
        self.all.len() as f64 * f64::from(BATCH_COMMANDS) / self.seconds
    }
}

/// The value that this percentage of all values does not exceed. NaN if there are no values.
pub(super) fn percentile(values: &[f64], percent: usize) -> f64 {
    let mut values = values.to_vec();
    values.sort_unstable_by(f64::total_cmp);
    values.get(values.len().saturating_sub(1) * percent / 100).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_is_not_charged_for_a_client_that_sleeps() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let batches = [(0, 101), (3, 102), (110, 112)].map(|(due, answered)| Batch {
            due: at(due),
            awake: at(100),
            answered: at(answered),
        });
        let seen = Latencies::of(1.0, &batches, &Standstills::default());
        let whole = |values: &[f64]| Vec::from_iter(values.iter().map(|ms| ms.round() as u64));
        assert_eq!(whole(&seen.all), [101, 99, 2]);
        assert_eq!(whole(&seen.of_server), [1, 2, 2]);
        assert_eq!(whole(&[0, 50, 100].map(|it| percentile(&seen.all, it))), [2, 99, 101]);
    }
}
