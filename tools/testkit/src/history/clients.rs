//! Clients that write and read a few keys of one instance, follow its master, and remember everything.
//!
//! ```text
//!   each client: find the master --> what epoch is it of? --> get | set | swap a register, add to the own list, again and again
//!                      ^                                            | no answer, or a refusal
//!                      '--------------------------------------------'
//! ```
//!
//! Half of them ask the Sentinel ports, the others try all addresses in turn: these find a master that is cut off as well, should it still answer.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use wire::resp::response::Response;

use super::{Act, Micros, Operation, Outcome};
use crate::client::Client;
use crate::network::Door;
use crate::random::Random;

/// Keys that all clients change.
pub const REGISTERS: usize = 3;

const CONNECT_PATIENCE: Duration = Duration::from_millis(500);
/// As applications have it, and short enough to see the next master soon.
const REPLY_PATIENCE: Duration = Duration::from_secs(2);
/// Between operations: the history is to be long in time, not in memory.
const PAUSE_MS: (usize, usize) = (2, 12);
const RECONNECT: Duration = Duration::from_millis(10);

/// Values of a client are above `client * CLIENT`, so that each is set once.
const CLIENT: u64 = 1_000_000_000;

/// Registers would be gone an hour later, so that a clock which is set shows itself.
const LIFE: &[u8] = b"3600";
const SWAP: &[u8] = b"local found = redis.call('GET', KEYS[1]) \
                      if found == ARGV[1] then redis.call('SET', KEYS[1], ARGV[2], 'KEEPTTL') end \
                      return found";

/// What the clients of one instance are told.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Of all keys.
    pub prefix: String,
    /// Name of the instance, for Sentinels.
    pub instance: String,
    /// Where its master may be.
    pub addresses: Vec<String>,
    pub sentinels: Vec<String>,
    /// Where the clients are.
    pub door: Door,
    pub seed: u64,
    /// What all times count from.
    pub begin: Instant,
}

/// Clients at work.
#[derive(Debug)]
pub struct Clients {
    plan: Plan,
    count: usize,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    good_writes: AtomicU64,
    notes: Mutex<Notes>,
}

#[derive(Debug, Default)]
struct Notes {
    operations: Vec<Operation>,
    refusals: BTreeMap<String, u64>,
}

impl Shared {
    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Everything that clients saw of one instance, and what it held at the end.
#[derive(Clone, Debug)]
pub struct Seen {
    pub operations: Vec<Operation>,
    /// What the list of each client held: serials. An error when no master could be read in time.
    pub lists: Result<Vec<Vec<u64>>, String>,
    /// Error replies, and how often each came.
    pub refusals: BTreeMap<String, u64>,
}

impl Clients {
    /// Starts `count` clients.
    pub fn start(plan: &Plan, count: usize) -> Clients {
        let shared = Arc::new(Shared::default());
        let threads = (0..count)
            .map(|number| {
                let mut worker = Worker::new(plan.clone(), number, Arc::clone(&shared));
                std::thread::spawn(move || {
                    worker.plan.door.enter();
                    worker.work();
                })
            })
            .collect();
        Clients { plan: plan.clone(), count, shared, threads }
    }

    /// Writes that were answered so far.
    pub fn good_writes(&self) -> u64 {
        self.shared.good_writes.load(Ordering::Relaxed)
    }

    /// Stops the clients, reads all keys once more, and deletes them. A master is looked for as long as `patience` says.
    pub fn finish(mut self, patience: Duration) -> Seen {
        self.shared.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().expect("a client does not panic");
        }
        let count = self.count;
        let mut reader = Worker::new(self.plan.clone(), count, Arc::clone(&self.shared));
        let read = move || {
            reader.plan.door.enter();
            let end = Instant::now() + patience;
            loop {
                match reader.read_all(count) {
                    Ok(lists) => return Ok(lists),
                    Err(error) if Instant::now() > end => return Err(error.to_string()),
                    Err(_) => std::thread::sleep(RECONNECT),
                }
            }
        };
        let lists = std::thread::spawn(read).join().expect("the reader does not panic");
        let Notes { operations, refusals } = std::mem::take(&mut *self.shared.notes());
        Seen { operations, lists, refusals }
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
    }
}

struct Session {
    client: Client,
    epoch: u64,
}

struct Worker {
    plan: Plan,
    number: usize,
    shared: Arc<Shared>,
    random: Random,
    session: Option<Session>,
    /// Which address or Sentinel is next.
    turn: usize,
    serial: u64,
    /// What each register was last seen to hold.
    known: [u64; REGISTERS],
}

impl Worker {
    fn new(plan: Plan, number: usize, shared: Arc<Shared>) -> Worker {
        let random = Random::new(plan.seed.wrapping_add(CLIENT * (number as u64 + 1)));
        let known = [0; REGISTERS];
        Worker { plan, number, shared, random, session: None, turn: number, serial: 0, known }
    }

    fn work(&mut self) {
        while !self.shared.stop.load(Ordering::Relaxed) {
            if self.session.is_none() {
                self.session = self.find().ok();
            }
            if self.session.is_none() {
                std::thread::sleep(RECONNECT);
                continue;
            }
            let (key, act) = self.choose();
            let outcome = self.carry_out(key, act);
            if !matches!(outcome, Outcome::Answered(_)) {
                self.session = None;
            } else if act != Act::Get {
                self.shared.good_writes.fetch_add(1, Ordering::Relaxed);
            }
            let pause = self.random.between(PAUSE_MS.0, PAUSE_MS.1) as u64;
            std::thread::sleep(Duration::from_millis(pause));
        }
    }

    fn choose(&mut self) -> (usize, Act) {
        self.serial += 1;
        let new = (self.number as u64 + 1) * CLIENT + self.serial;
        let key = self.random.between(0, REGISTERS - 1);
        match self.random.between(0, 9) {
            0..=2 => (key, Act::Get),
            3 | 4 => (key, Act::Set(new)),
            5 | 6 if self.known[key] > 0 => (key, Act::Swap { expect: self.known[key], new }),
            _ => (REGISTERS + self.number, Act::Add { serial: self.serial }),
        }
    }

    /// Does it with the master of the session, and notes it.
    fn carry_out(&mut self, key: usize, act: Act) -> Outcome {
        let session = self.session.as_mut().expect("there is a session");
        let name = format!("{}:{key}", self.plan.prefix);
        let called = micros(self.plan.begin);
        let answer = ask(&mut session.client, name.as_bytes(), act);
        let outcome = match &answer {
            Ok(Ok(value)) => Outcome::Answered(*value),
            Ok(Err(_)) => Outcome::Refused,
            Err(_) => Outcome::Unknown,
        };
        let (client, ended, epoch) = (self.number, micros(self.plan.begin), session.epoch);
        let operation = Operation { client, key, act, called, ended, outcome, epoch };
        let mut notes = self.shared.notes();
        notes.operations.push(operation);
        if let Ok(Err(refusal)) = answer {
            *notes.refusals.entry(refusal).or_default() += 1;
        }
        drop(notes);
        if let (Some(known), Outcome::Answered(value)) = (self.known.get_mut(key), outcome) {
            *known = match act {
                Act::Set(new) => new,
                Act::Swap { expect, new } if value == expect => new,
                Act::Get | Act::Swap { .. } | Act::Add { .. } => value,
            };
        }
        outcome
    }

    /// A connection to a master, if the next place to look at has one.
    fn find(&mut self) -> io::Result<Session> {
        self.turn += 1;
        let next = |places: &[String]| places[self.turn % places.len()].clone();
        let address = if self.number.is_multiple_of(2) {
            let mut sentinel =
                Client::connect_within(&next(&self.plan.sentinels), CONNECT_PATIENCE)?;
            let name = self.plan.instance.as_bytes();
            let told = sentinel.call(&[b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", name])?;
            let Response::Array(words) = &told else { return Err(unexpected(&told)) };
            let words: Vec<&[u8]> = words.iter().filter_map(Response::as_bytes).collect();
            String::from_utf8_lossy(&words.join(&b':')).into_owned()
        } else {
            next(&self.plan.addresses)
        };
        let mut client = Client::connect_within(&address, CONNECT_PATIENCE)?;
        client.set_deadline(REPLY_PATIENCE)?;
        // The epoch is that of the newest op of the log, so there has to be one of this master.
        let door = format!("{}:door:{}", self.plan.prefix, self.number);
        match client.call(&[b"SET", door.as_bytes(), b"1", b"PX", b"60000"])? {
            Response::Simple(_) => {}
            other => return Err(unexpected(&other)),
        }
        let info = client.call(&[b"INFO", b"pollux"])?;
        let text = String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).into_owned();
        let epoch = text.lines().find_map(|line| line.strip_prefix("pollux_epoch:")?.parse().ok());
        let epoch = epoch.ok_or_else(|| unexpected(&info))?;
        Ok(Session { client, epoch })
    }

    /// The last reads, and the lists of all clients; the keys are gone then.
    fn read_all(&mut self, clients: usize) -> io::Result<Vec<Vec<u64>>> {
        self.session = Some(self.find()?);
        for key in 0..REGISTERS {
            if !matches!(self.carry_out(key, Act::Get), Outcome::Answered(_)) {
                return Err(io::ErrorKind::NotConnected.into());
            }
        }
        let session = self.session.as_mut().expect("it was just made");
        let name = |key: usize| format!("{}:{key}", self.plan.prefix);
        let mut lists = Vec::new();
        for key in REGISTERS..REGISTERS + clients {
            let reply = session.client.call(&[b"LRANGE", name(key).as_bytes(), b"0", b"-1"])?;
            let Response::Array(items) = &reply else { return Err(unexpected(&reply)) };
            let serials: Option<Vec<u64>> = items.iter().map(number).collect();
            lists.push(serials.ok_or_else(|| unexpected(&reply))?);
        }
        for key in 0..REGISTERS + clients {
            // What stays is in nobody's way, and was read.
            let _ = session.client.call(&[b"DEL", name(key).as_bytes()]);
        }
        Ok(lists)
    }
}

fn micros(begin: Instant) -> Micros {
    u64::try_from(begin.elapsed().as_micros()).expect("a history does not take for ever")
}

/// The answer, or the error reply.
fn ask(client: &mut Client, key: &[u8], act: Act) -> io::Result<Result<u64, String>> {
    let text = |value: u64| value.to_string().into_bytes();
    let reply = match act {
        Act::Get => client.call(&[b"GET", key])?,
        Act::Set(new) => client.call(&[b"SET", key, &text(new), b"EX", LIFE])?,
        Act::Swap { expect, new } => {
            client.call(&[b"EVAL", SWAP, b"1", key, &text(expect), &text(new)])?
        }
        Act::Add { serial } => client.call(&[b"RPUSH", key, &text(serial)])?,
    };
    match reply {
        Response::Error(refusal) => Ok(Err(refusal)),
        Response::Simple(_) | Response::Null => Ok(Ok(0)),
        other => number(&other).map(Ok).ok_or_else(|| unexpected(&other)),
    }
}

fn number(reply: &Response) -> Option<u64> {
    match reply {
        Response::Integer(value) => u64::try_from(*value).ok(),
        other => std::str::from_utf8(other.as_bytes()?).ok()?.parse().ok(),
    }
}

fn unexpected(reply: &Response) -> io::Error {
    io::Error::other(format!("unexpected reply {reply:?}"))
}
