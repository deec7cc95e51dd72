//! Oracle writers: clients that remember what was acknowledged, and a judge who compares.
//!
//! ```text
//!   writer c: RPUSH oracle:<c> 1, 2, 3, ...     acknowledged | refused | unknown (no reply, or one that leaves it open)
//!   judge:    LRANGE oracle:<c> 0 -1            each acknowledged once and in order,
//!                                               each unknown at most once, nothing else
//! ```
//!
//! An append shows what a SET hides: a lost write is a gap, a repeated one a double, a resurrected tail a
//! number out of order. Unknown is neither lost nor written: both are right.
//! A counter shows the same by its replies alone: they grow, and its end is what was sent.
//! Of a transaction both halves must be there, or none.

use std::io;
use std::ops::AddAssign;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use wire::resp::response::{Response, encode_command};

use crate::client::Client;

/// Pause of a writer that found no server.
pub(crate) const RECONNECT: Duration = Duration::from_millis(5);

/// In the error of a proxy that lost a shard after it had sent the request.
const OPEN: &str = "may have been";

/// What a writer does with its key, again and again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Work {
    /// RPUSH of the next serial.
    #[default]
    Append,
    /// INCR.
    Count,
    /// SADD of the next serial.
    Collect,
    /// RPUSH of the next serial and INCR of a second key in the same slot, as one transaction.
    Transact,
}

/// What one writer knows.
#[derive(Clone, Debug, Default)]
pub struct Account {
    pub key: String,
    pub work: Work,
    /// Serials with a reply that was no error, ascending. Of a counter: the replies, in the order in which they came.
    pub acknowledged: Vec<u64>,
    /// Serials that were sent and may have been carried out or not.
    pub unknown: Vec<u64>,
    /// Number of connections that ended.
    pub disconnected: u64,
    /// Number of error replies, and the last one.
    pub refused: u64,
    pub last_refusal: Option<String>,
}

impl Account {
    /// All keys that its writer changes.
    pub fn keys(&self) -> Vec<String> {
        let counter = (self.work == Work::Transact).then(|| counter_of(&self.key));
        std::iter::once(self.key.clone()).chain(counter).collect()
    }
}

/// The second key of a transaction.
fn counter_of(key: &str) -> String {
    format!("{{{key}}}:count")
}

/// Writers at full speed against one instance.
#[derive(Debug)]
pub struct Oracle {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<Vec<Account>>>,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    acknowledged: AtomicU64,
    /// Longest time between two acknowledgements of one writer since it was last taken, microseconds.
    gap_us: AtomicU64,
    /// How long each acknowledged write took since they were last taken, microseconds.
    times_us: Mutex<Vec<u32>>,
}

impl Oracle {
    /// Starts `count` writers against `address`.
    pub fn start(address: &str, count: usize) -> Oracle {
        Oracle::start_anywhere(&[address.to_owned()], count)
    }

    /// The same for an instance whose endpoint may be at any of these addresses: the next one is tried after each failure.
    pub fn start_anywhere(addresses: &[String], count: usize) -> Oracle {
        let tasks = (0..count).map(|writer| (format!("oracle:{writer}"), Work::Append));
        Oracle::start_tasks(addresses, tasks.collect())
    }

    /// Starts a writer for each of these keys.
    pub fn start_tasks(addresses: &[String], tasks: Vec<(String, Work)>) -> Oracle {
        Oracle::start_rounds(addresses, tasks.into_iter().map(|task| vec![task]).collect())
    }

    /// Starts a writer for each of these lists of keys. It writes to one key after the other, again and again.
    pub fn start_rounds(addresses: &[String], rounds: Vec<Vec<(String, Work)>>) -> Oracle {
        let shared = Arc::new(Shared::default());
        let writers = rounds
            .into_iter()
            .map(|tasks| {
                let addresses = addresses.to_vec();
                let shared = Arc::clone(&shared);
                let account = |(key, work)| Account { key, work, ..Account::default() };
                let accounts = tasks.into_iter().map(account).collect();
                std::thread::spawn(move || write(&addresses, accounts, &shared))
            })
            .collect();
        Oracle { shared, writers }
    }

    /// Writes acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Longest time that a writer went without an acknowledgement since this was last asked. A wait counts when it
    /// is over.
    pub fn take_longest_gap(&self) -> Duration {
        Duration::from_micros(self.shared.gap_us.swap(0, Ordering::Relaxed))
    }

    /// The 99th percentile of how long acknowledged writes took since this was last asked.
    pub fn take_p99(&self) -> Duration {
        let mut times_us = std::mem::take(&mut *self.shared.times_us());
        times_us.sort_unstable();
        let at = (times_us.len() * 99).div_ceil(100).saturating_sub(1);
        Duration::from_micros(times_us.get(at).copied().unwrap_or(0).into())
    }

    /// Returns when `count` more writes were acknowledged.
    pub fn wait_for(&self, count: u64) {
        let target = self.acknowledged() + count;
        crate::wait::eventually(&format!("{count} more acknowledged writes"), || {
            (self.acknowledged() >= target).then_some(())
        });
    }

    /// Stops the writers and returns what they know.
    pub fn stop(self) -> Vec<Account> {
        self.shared.stop.store(true, Ordering::Relaxed);
        self.writers.into_iter().flat_map(|writer| writer.join().expect("a writer")).collect()
    }
}

impl Shared {
    fn times_us(&self) -> MutexGuard<'_, Vec<u32>> {
        self.times_us.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A write was acknowledged that was begun at `called`; the one before it at `last`.
    fn note(&self, called: Instant, last: Instant) {
        let gap_us = u64::try_from(last.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.gap_us.fetch_max(gap_us, Ordering::Relaxed);
        let time_us = u32::try_from(called.elapsed().as_micros()).unwrap_or(u32::MAX);
        self.times_us().push(time_us);
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
    }
}

fn write(addresses: &[String], mut accounts: Vec<Account>, shared: &Shared) -> Vec<Account> {
    let mut client = None;
    let mut places = addresses.iter().cycle();
    let mut serial = 0_u64;
    let mut last = Instant::now();
    while !shared.stop.load(Ordering::Relaxed) {
        let Some(connection) = &mut client else {
            client = places.next().and_then(|address| Client::connect(address).ok());
            if client.is_none() {
                std::thread::sleep(RECONNECT);
            }
            continue;
        };
        let turn = serial as usize % accounts.len();
        let account = &mut accounts[turn];
        serial += 1;
        let called = Instant::now();
        match carry_out(connection, account, serial) {
            Ok(Response::Error(text)) => {
                if text.contains(OPEN) {
                    account.unknown.push(serial);
                } else {
                    account.refused += 1;
                }
                account.last_refusal = Some(text);
                std::thread::sleep(RECONNECT);
            }
            Ok(reply) => {
                account.acknowledged.push(match (account.work, reply) {
                    (Work::Count, Response::Integer(count)) => count.unsigned_abs(),
                    _ => serial,
                });
                shared.note(called, last);
                last = Instant::now();
            }
            Err(_) => {
                account.unknown.push(serial);
                account.disconnected += 1;
                client = None;
            }
        }
    }
    accounts
}

/// Does the work of an account once, and gives the reply that says how it went.
fn carry_out(client: &mut Client, account: &Account, serial: u64) -> io::Result<Response> {
    let (key, value) = (account.key.as_bytes(), serial.to_string());
    let value = value.as_bytes();
    match account.work {
        Work::Append => client.call(&[b"RPUSH", key, value]),
        Work::Count => client.call(&[b"INCR", key]),
        Work::Collect => client.call(&[b"SADD", key, value]),
        Work::Transact => {
            let counter = counter_of(&account.key);
            let mut output = Vec::new();
            encode_command(&mut output, &[b"MULTI"]);
            encode_command(&mut output, &[b"RPUSH", key, value]);
            encode_command(&mut output, &[b"INCR", counter.as_bytes()]);
            encode_command(&mut output, &[b"EXEC"]);
            client.send(&output)?;
            for _ in ["MULTI", "RPUSH", "INCR"] {
                client.receive()?;
            }
            client.receive().map(|(reply, _)| reply)
        }
    }
}

/// What the judge found.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verdict {
    /// Acknowledged and not there.
    pub lost: u64,
    /// There more than once, or counted more often than sent.
    pub doubled: u64,
    /// There behind a later one.
    pub reordered: u64,
    /// There though never sent, or refused.
    pub invented: u64,
}

impl Verdict {
    /// Nothing acknowledged is missing, and nothing is there that should not be.
    pub fn is_clean(&self) -> bool {
        *self == Verdict::default()
    }
}

impl AddAssign for Verdict {
    fn add_assign(&mut self, other: Verdict) {
        self.lost += other.lost;
        self.doubled += other.doubled;
        self.reordered += other.reordered;
        self.invented += other.invented;
    }
}

/// Compares what the writers know with what the server behind `client` holds.
pub fn judge(client: &mut Client, accounts: &[Account]) -> Verdict {
    let mut verdict = Verdict::default();
    for account in accounts {
        let key = account.key.as_bytes();
        verdict += match account.work {
            Work::Append => compare(&numbers(client, &[b"LRANGE", key, b"0", b"-1"]), account),
            Work::Count => compare_count(count(client, &account.key), account),
            Work::Collect => {
                let mut members = numbers(client, &[b"SMEMBERS", key]);
                members.sort_unstable();
                compare(&members, account)
            }
            Work::Transact => {
                let list = numbers(client, &[b"LRANGE", key, b"0", b"-1"]);
                let counted = count(client, &counter_of(&account.key));
                let mut found = compare(&list, account);
                found.lost += counted.abs_diff(list.len() as u64);
                found
            }
        };
    }
    verdict
}

/// The numbers in a list or set.
fn numbers(client: &mut Client, command: &[&[u8]]) -> Vec<u64> {
    match client.call(command).expect("a reply") {
        Response::Array(items) => items.iter().map(number).collect(),
        other => panic!("{}: {other:?}", command.join(&b' ').escape_ascii()),
    }
}

/// What a counter holds.
fn count(client: &mut Client, key: &str) -> u64 {
    match client.call(&[b"GET", key.as_bytes()]).expect("a reply") {
        Response::Null => 0,
        count @ Response::Bulk(_) => number(&count),
        other => panic!("{key}: {other:?}"),
    }
}

fn number(reply: &Response) -> u64 {
    let text = reply.as_bytes().and_then(|bytes| std::str::from_utf8(bytes).ok());
    text.and_then(|text| text.parse().ok()).expect("a number that was written")
}

/// Compares what a list holds with what its writer knows.
pub fn compare(held: &[u64], account: &Account) -> Verdict {
    let mut sorted = held.to_vec();
    sorted.sort_unstable();
    let is_missing = |serial: &&u64| sorted.binary_search(serial).is_err();
    let is_known = |serial: &u64| {
        account.acknowledged.binary_search(serial).is_ok()
            || account.unknown.binary_search(serial).is_ok()
    };
    Verdict {
        lost: account.acknowledged.iter().filter(is_missing).count() as u64,
        doubled: sorted.windows(2).filter(|pair| pair[0] == pair[1]).count() as u64,
        reordered: overtaken(held, account),
        invented: held.iter().filter(|serial| !is_known(serial)).count() as u64,
    }
}

/// Compares a counter with what its writer knows.
fn compare_count(held: u64, account: &Account) -> Verdict {
    let replies = &account.acknowledged;
    let sent = (replies.len() + account.unknown.len()) as u64;
    let repeated = replies.windows(2).filter(|pair| pair[1] <= pair[0]).count() as u64;
    let newest = replies.last().copied().unwrap_or(0);
    Verdict {
        lost: repeated + newest.saturating_sub(held),
        doubled: held.saturating_sub(sent),
        ..Verdict::default()
    }
}

/// How many acknowledged ones stand behind a later one. One without an answer may: its bytes can arrive when the network is whole again, and its writer
/// has gone on over another connection.
fn overtaken(held: &[u64], account: &Account) -> u64 {
    let mut newest = 0;
    let is_overtaken = |serial: &&u64| {
        newest = newest.max(**serial);
        **serial < newest && account.acknowledged.binary_search(serial).is_ok()
    };
    held.iter().filter(is_overtaken).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(held: &[u64], acknowledged: &[u64], unknown: &[u64], want: (u64, u64, u64, u64)) {
        let account = Account {
            acknowledged: acknowledged.to_vec(),
            unknown: unknown.to_vec(),
            ..Account::default()
        };
        let verdict = compare(held, &account);
        let got = (verdict.lost, verdict.doubled, verdict.reordered, verdict.invented);
        assert_eq!(got, want, "{held:?}");
    }

    #[test]
    fn the_judge_sees_each_kind_of_fault() {
        check(&[1, 2, 3], &[1, 2, 3], &[], (0, 0, 0, 0));
        check(&[1, 3], &[1, 3], &[2], (0, 0, 0, 0));
        check(&[1, 2, 3], &[1, 3], &[2], (0, 0, 0, 0));
        check(&[1, 3, 2], &[1, 3], &[2], (0, 0, 0, 0));
        check(&[1, 3], &[1, 2, 3], &[], (1, 0, 0, 0));
        check(&[1, 2, 2, 3], &[1, 2, 3], &[], (0, 1, 0, 0));
        check(&[1, 3, 2], &[1, 2, 3], &[], (0, 0, 1, 0));
        check(&[1, 2, 9], &[1, 2], &[], (0, 0, 0, 1));
    }

    #[test]
    fn a_counter_neither_goes_back_nor_counts_twice() {
        let check = |held: u64, replies: &[u64], unknown: &[u64], lost: u64, doubled: u64| {
            let (acknowledged, unknown) = (replies.to_vec(), unknown.to_vec());
            let account = Account { acknowledged, unknown, ..Account::default() };
            let want = Verdict { lost, doubled, ..Verdict::default() };
            assert_eq!(compare_count(held, &account), want, "{held} {replies:?}");
        };
        check(0, &[], &[], 0, 0);
        check(3, &[1, 2, 3], &[], 0, 0);
        check(3, &[1, 2], &[3], 0, 0);
        check(3, &[1, 3], &[2], 0, 0);
        check(2, &[1, 2, 3], &[], 1, 0);
        check(3, &[1, 2, 2, 3], &[], 1, 0);
        check(4, &[1, 2, 4], &[], 0, 1);
    }
}
