//! Clients that wait in BLPOP for an item that another client adds.
//!
//! ```text
//!   one pair      BLPOP key, RPUSH key, the item arrives; the same with the next key, until it is stopped
//!   other pairs   BLPOP key at the start ......................................... RPUSH key at the stop, the item arrives
//! ```
//!
//! Each item has a key of its own, which goes with it: an item that is delivered and stays shows in the number of keys.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

use wire::resp::response::encode_command;

use crate::client::{Client, Response};
use crate::oracle::RECONNECT;

/// Pairs that wait from the start to the stop.
const PATIENT: usize = 16;

const ITEM: &[u8] = b"item";

/// Pairs of clients at work.
#[derive(Debug)]
pub struct Queue {
    shared: Arc<Shared>,
    busy: JoinHandle<Handed>,
    patient: Vec<(String, Pair)>,
}

#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    handed: AtomicU64,
}

/// What the clients saw.
#[derive(Clone, Debug, Default)]
pub struct Handed {
    /// Items that have arrived.
    pub count: u64,
    /// Times that a pair lost its connections.
    pub disconnected: u64,
    /// Replies that are wrong, errors among them, and items that did not arrive.
    pub wrong: Vec<String>,
    /// Keys that may still hold an item, as it was not seen to arrive.
    pub open: Vec<String>,
}

impl Queue {
    /// Starts all pairs. Their keys begin with `name`.
    pub fn start(address: &str, name: &str) -> Queue {
        let patient = (0..PATIENT).map(|number| {
            let key = format!("{name}:patient:{number}");
            let mut pair = Pair::connect(address).expect("connections to the endpoint");
            pair.wait(&key).expect("a server that reads");
            (key, pair)
        });
        let patient = patient.collect();
        let shared = Arc::new(Shared::default());
        let (address, name, theirs) = (address.to_owned(), name.to_owned(), Arc::clone(&shared));
        let busy = std::thread::spawn(move || hand_over(&address, &name, &theirs));
        Queue { shared, busy, patient }
    }

    /// Returns when `count` more items have arrived.
    pub fn wait_for(&self, count: u64) {
        let handed = || self.shared.handed.load(Ordering::Relaxed);
        let target = handed() + count;
        crate::wait::eventually(&format!("{count} more items"), || {
            (handed() >= target).then_some(())
        });
    }

    /// Gives an item to those who still wait, and stops everybody.
    pub fn stop(self) -> Handed {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut handed = self.busy.join().expect("a pair of clients");
        for (key, mut pair) in self.patient {
            let outcome = pair.give(&key);
            handed.note(&key, outcome);
        }
        handed
    }
}

fn hand_over(address: &str, name: &str, shared: &Shared) -> Handed {
    let mut handed = Handed::default();
    let mut connected = None;
    let mut number = 0_u64;
    while !shared.stop.load(Ordering::Relaxed) {
        let Some(pair) = &mut connected else {
            connected = Pair::connect(address).ok();
            if connected.is_none() {
                std::thread::sleep(RECONNECT);
            }
            continue;
        };
        number += 1;
        let key = format!("{name}:busy:{number}");
        let outcome = pair.wait(&key).and_then(|()| pair.give(&key));
        if handed.note(&key, outcome) {
            shared.handed.fetch_add(1, Ordering::Relaxed);
        } else {
            connected = None;
        }
    }
    handed
}

impl Handed {
    /// Returns whether the item has arrived.
    fn note(&mut self, key: &str, outcome: io::Result<Response>) -> bool {
        let parts = [key.as_bytes(), ITEM].map(|part| Response::Bulk(part.to_vec()));
        let item = Response::Array(parts.into());
        match outcome {
            Ok(reply) if reply == item => {
                self.count += 1;
                return true;
            }
            Ok(reply) => self.wrong.push(format!("{key}: {reply:?}")),
            Err(error) if is_silence(&error) => self.wrong.push(format!("{key}: {error}")),
            Err(_) => self.disconnected += 1,
        }
        self.open.push(key.to_owned());
        false
    }
}

/// The connection is there, but no reply came in time.
fn is_silence(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}

#[derive(Debug)]
struct Pair {
    taker: Client,
    giver: Client,
}

impl Pair {
    fn connect(address: &str) -> io::Result<Pair> {
        Ok(Pair { taker: Client::connect(address)?, giver: Client::connect(address)? })
    }

    /// From now on the taker waits for an item.
    fn wait(&mut self, key: &str) -> io::Result<()> {
        let mut output = Vec::new();
        encode_command(&mut output, &[b"BLPOP", key.as_bytes(), b"0"]);
        self.taker.send(&output)
    }

    /// Adds an item. Returns what the taker gets, or what the giver was told instead of the length of the list.
    fn give(&mut self, key: &str) -> io::Result<Response> {
        let told = self.giver.call(&[b"RPUSH", key.as_bytes(), ITEM])?;
        if told != Response::Integer(1) {
            return Ok(told);
        }
        self.taker.receive().map(|(reply, _)| reply)
    }
}
