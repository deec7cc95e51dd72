//! A bank for transactions over shards: tellers move amounts between accounts, and auditors read the total, which must stay 0.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::client::{Client, Response};
use crate::random::Random;

const ACCOUNTS: usize = 12;
/// Longer than a proxy tries a transaction.
const REPLY_TIME: Duration = Duration::from_secs(25);
/// Limits the load, and the rate of reconnections.
const PAUSE: Duration = Duration::from_millis(2);
const DECLARED: &str =
    "redis.call('decrby',KEYS[1],ARGV[1]);return(redis.call('incrby',KEYS[2],ARGV[1]))";
const UNDECLARED: &str =
    "redis.call('decrby',KEYS[1],ARGV[2]);return(redis.call('incrby',ARGV[1],ARGV[2]))";
/// Replaces equal copies of a large value, and returns the number of copies that differed.
/// The script runs a busy loop after each copy, and so holds the lock of an account for a long time.
const STATEMENTS: &str = "redis.call('incrby', KEYS[1], 0) \
    local first, differing = redis.call('get', KEYS[2]), 0 \
    for at = 2, #KEYS do \
        if redis.call('get', KEYS[at]) ~= first then differing = differing + 1 end \
        redis.call('set', KEYS[at], string.rep('.', 20000) .. ARGV[1]) \
        for _ = 1, ARGV[1] * 2000 do end \
    end \
    return differing";
const STATEMENTS_PAUSE: Duration = Duration::from_millis(300);

/// Each job has one client.
#[derive(Clone, Copy, Debug)]
enum Job {
    Multi,
    Watch,
    Script,
    UndeclaredKey,
    Audit,
    /// Only after [`Bank::with_statements`].
    Statements,
}

const JOBS: [Job; 5] = [Job::Multi, Job::Watch, Job::Script, Job::UndeclaredKey, Job::Audit];

#[derive(Debug, Default)]
struct Shared {
    is_over: AtomicBool,
    successes: [AtomicU64; JOBS.len() + 1],
    wrong_totals: Mutex<Vec<i64>>,
    errors: Mutex<Vec<String>>,
}

/// The accounts are in database 1.
#[derive(Debug)]
pub struct Bank {
    accounts: Vec<String>,
    endpoints: Vec<String>,
    shared: Arc<Shared>,
    jobs: usize,
    threads: Vec<JoinHandle<()>>,
}

impl Bank {
    pub fn open(name: &str, endpoints: &[String]) -> Bank {
        let accounts: Vec<String> =
            (0..ACCOUNTS).map(|number| format!("{name}:{number}")).collect();
        let (shared, jobs, threads) = Default::default();
        let bank = Bank { accounts, endpoints: endpoints.to_vec(), shared, jobs, threads };
        JOBS.into_iter().fold(bank, Bank::with_job)
    }

    /// Adds transactions that replace large values, and hold their locks for long.
    #[must_use]
    pub fn with_statements(self) -> Bank {
        self.with_job(Job::Statements)
    }

    fn with_job(mut self, job: Job) -> Bank {
        let (shared, accounts, endpoints) =
            (Arc::clone(&self.shared), self.accounts.clone(), self.endpoints.clone());
        self.threads.push(thread::spawn(move || work(job, &shared, &accounts, &endpoints)));
        self.jobs += 1;
        self
    }

    /// How often each job has succeeded.
    pub fn successes(&self) -> Vec<u64> {
        let counts = &self.shared.successes[..self.jobs];
        counts.iter().map(|count| count.load(Ordering::Relaxed)).collect()
    }

    /// The totals other than 0 that the auditor has read, and the numbers of statements that differed.
    pub fn wrong_totals(&self) -> Vec<i64> {
        self.shared.wrong_totals.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The error replies and lost connections since the last call.
    pub fn take_errors(&self) -> Vec<String> {
        std::mem::take(&mut self.shared.errors.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Reads all accounts in one transaction, for example at a restored instance.
    pub fn balances_at(&self, address: &str) -> io::Result<Vec<i64>> {
        balances(&mut connect(address)?, &self.accounts)
    }

    /// Stops the clients.
    pub fn close(&mut self) {
        self.shared.is_over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            assert!(
                thread.join().is_ok() || thread::panicking(),
                "a client of the bank has panicked"
            );
        }
    }
}

impl Drop for Bank {
    fn drop(&mut self) {
        self.close();
    }
}

fn work(job: Job, shared: &Shared, accounts: &[String], endpoints: &[String]) {
    let (mut random, mut connection) = (Random::new(job as u64 + 1), None);
    while !shared.is_over.load(Ordering::Relaxed) {
        thread::sleep(PAUSE);
        let Some(client) = &mut connection else {
            connection = connect(random.pick(endpoints).as_str()).ok();
            continue;
        };
        let (first, amount) = (random.between(0, ACCOUNTS - 1), random.between(1, 1_000));
        let (from, to) =
            (&accounts[first], &accounts[(first + random.between(1, ACCOUNTS - 1)) % ACCOUNTS]);
        let reply = match job {
            Job::Multi => {
                exec(client, &[format!("DECRBY {from} {amount}"), format!("INCRBY {to} {amount}")])
            }
            Job::Watch => swap(client, from, to),
            Job::Script => call(client, &format!("EVAL {DECLARED} 2 {from} {to} {amount}")),
            Job::UndeclaredKey => {
                call(client, &format!("EVAL {UNDECLARED} 1 {from} {to} {amount}"))
            }
            Job::Audit => balances(client, accounts).map(|all| Response::Integer(all.iter().sum())),
            Job::Statements => replace_statements(client, &accounts[0], amount),
        };
        match (job, reply) {
            (Job::Audit | Job::Statements, Ok(Response::Integer(total))) if total != 0 => {
                shared.wrong_totals.lock().unwrap_or_else(PoisonError::into_inner).push(total)
            }
            (_, Ok(Response::Null)) => {}
            (_, Ok(_)) => _ = shared.successes[job as usize].fetch_add(1, Ordering::Relaxed),
            (_, Err(error)) => {
                shared
                    .errors
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .push(format!("{job:?}: {error}"));
                connection = None;
            }
        }
    }
}

/// Exchanges the balances of two accounts. That keeps the total only if WATCH notices every change.
fn swap(client: &mut Client, one: &str, other: &str) -> io::Result<Response> {
    call(client, &format!("WATCH {one} {other}"))?;
    let [first, second] = [one, other].map(|key| call(client, &format!("GET {key}")));
    exec(client, &[format!("MSET {one} {} {other} {}", balance(&second?), balance(&first?))])
}

fn replace_statements(client: &mut Client, account: &str, number: usize) -> io::Result<Response> {
    thread::sleep(STATEMENTS_PAUSE);
    let [a, b, c] = ["a", "b", "c"].map(|copy| format!("statement-{copy}:{account}"));
    let number = number.to_string();
    call_words(client, &["EVAL", STATEMENTS, "4", account, &a, &b, &c, &number].map(str::as_bytes))
}

fn balances(client: &mut Client, accounts: &[String]) -> io::Result<Vec<i64>> {
    let reads: Vec<String> = accounts.iter().map(|key| format!("GET {key}")).collect();
    match exec(client, &reads)? {
        Response::Array(values) => Ok(values.iter().map(balance).collect()),
        other => panic!("EXEC replies {other:?}"),
    }
}

fn balance(reply: &Response) -> i64 {
    match reply {
        Response::Null => 0,
        _ => reply
            .as_bytes()
            .and_then(base::number::parse_i64)
            .unwrap_or_else(|| panic!("no balance: {reply:?}")),
    }
}

fn connect(address: &str) -> io::Result<Client> {
    let mut client = Client::connect_within(address, REPLY_TIME)?;
    call(&mut client, "SELECT 1")?;
    Ok(client)
}

fn exec(client: &mut Client, commands: &[String]) -> io::Result<Response> {
    call(client, "MULTI")?;
    commands.iter().try_for_each(|command| call(client, command).map(drop))?;
    call(client, "EXEC")
}

fn call(client: &mut Client, line: &str) -> io::Result<Response> {
    call_words(client, &line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

fn call_words(client: &mut Client, words: &[&[u8]]) -> io::Result<Response> {
    match client.call(words)? {
        Response::Error(text) => Err(io::Error::other(text)),
        reply => Ok(reply),
    }
}
