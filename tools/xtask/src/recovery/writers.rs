//! Clients that write all the time, except while somebody looks.
//!
//! | clients | what they write |
//! |---|---|
//! | scripts | all types, in several databases, with and without transactions: what `cargo xtask follow` writes |
//! | pairs | the same number under two keys, in a transaction |
//!
//! They expect nothing of replies: what counts is what the instance has then.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use testkit::client::Client;
use testkit::differential::{KeyContent, Script};
use wire::resp::response::encode_command;

const SCRIPTS: u64 = 3;
const STEPS: usize = 3_000;
const PAIRS: u64 = 2;
/// In the names of pairs alone.
const PAIR: &str = "{pair:";
/// Between two writes of a client: whatever they write is restored hundreds of times.
const PAUSE: Duration = Duration::from_millis(2);
/// Before a client that found no server looks for one again.
const RECONNECT: Duration = Duration::from_millis(20);

/// Lets clients write, or somebody look.
#[derive(Debug, Default)]
pub(super) struct Gate {
    /// Clients share it, from a request to its reply.
    lock: RwLock<()>,
    is_over: AtomicBool,
    writes: AtomicU64,
}

impl Gate {
    /// Returns when all requests are answered. There are no others until the guard is dropped.
    pub(super) fn quiet(&self) -> RwLockWriteGuard<'_, ()> {
        self.lock.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// All clients end.
    pub(super) fn close(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Requests that were answered.
    pub(super) fn writes(&self) -> u64 {
        self.writes.load(Ordering::Relaxed)
    }
}

/// Starts the clients.
pub(super) fn start(gate: &Arc<Gate>, address: &str, seed: u64) -> Vec<JoinHandle<()>> {
    let writer = || Writer { gate: Arc::clone(gate), address: address.to_owned(), client: None };
    let scripts = (0..SCRIPTS).map(|number| {
        let writer = writer();
        thread::spawn(move || writer.write_scripts(seed + number))
    });
    let pairs = (0..PAIRS).map(|number| {
        let writer = writer();
        thread::spawn(move || writer.write_pairs(number))
    });
    scripts.chain(pairs).collect()
}

struct Writer {
    gate: Arc<Gate>,
    address: String,
    client: Option<Client>,
}

impl Writer {
    fn write_scripts(mut self, mut seed: u64) {
        while !self.gate.is_over() {
            for words in Script::generate(seed, STEPS).writes() {
                if self.gate.is_over() {
                    return;
                }
                self.write(&[words.iter().map(Vec::as_slice).collect()]);
            }
            seed += SCRIPTS;
        }
    }

    fn write_pairs(mut self, number: u64) {
        let keys = ["a", "b"].map(|half| format!("{PAIR}{number}}}:{half}"));
        let mut serial = 0_u64;
        while !self.gate.is_over() {
            serial += 1;
            let value = serial.to_string();
            let [one, other] = keys
                .each_ref()
                .map(|key| vec![b"SET".as_slice(), key.as_bytes(), value.as_bytes()]);
            // Sent at once: after a lost connection no half is said outside of a transaction.
            self.write(&[vec![b"MULTI".as_slice()], one, other, vec![b"EXEC".as_slice()]]);
        }
    }

    /// Sends these commands together, and waits for their replies.
    fn write(&mut self, commands: &[Vec<&[u8]>]) {
        let Writer { gate, address, client } = self;
        let shared = gate.lock.read().unwrap_or_else(PoisonError::into_inner);
        let answered = exchange(client, address, commands);
        drop(shared);
        match answered {
            Ok(()) => {
                gate.writes.fetch_add(1, Ordering::Relaxed);
                thread::sleep(PAUSE);
            }
            Err(_) => {
                *client = None;
                thread::sleep(RECONNECT);
            }
        }
    }
}

fn exchange(client: &mut Option<Client>, address: &str, commands: &[Vec<&[u8]>]) -> io::Result<()> {
    let client = match client {
        Some(client) => client,
        none => none.insert(Client::connect(address)?),
    };
    let mut output = Vec::new();
    commands.iter().for_each(|words| encode_command(&mut output, words));
    client.send(&output)?;
    commands.iter().try_for_each(|_| client.receive().map(drop))
}

/// Halves of pairs that are not like the other one.
pub(super) fn torn(found: &BTreeMap<String, KeyContent>) -> Vec<String> {
    let halves = found.iter().filter(|(name, _)| name.contains(PAIR));
    let torn = halves.filter(|(name, content)| {
        let (stem, other) = match name.strip_suffix('a') {
            Some(stem) => (stem, 'b'),
            None => (name.trim_end_matches('b'), 'a'),
        };
        found.get(&format!("{stem}{other}")) != Some(*content)
    });
    torn.map(|(name, content)| format!("half of a transaction: {name}: {content:?}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_transaction_is_found() {
        let found = |keys: &[(&str, &str)]| {
            let content = |value: &str| KeyContent {
                kind: "string".to_owned(),
                deadline: None,
                value: value.to_owned(),
            };
            let found = keys.iter().map(|(name, value)| ((*name).to_owned(), content(value)));
            torn(&found.collect()).len()
        };
        assert_eq!(found(&[("0 k1", "7"), ("0 {pair:0}:a", "5"), ("0 {pair:0}:b", "5")]), 0);
        assert_eq!(found(&[("0 {pair:0}:a", "5"), ("0 {pair:0}:b", "4")]), 2);
        assert_eq!(found(&[("0 {pair:0}:a", "5"), ("1 {pair:0}:b", "5")]), 2);
    }
}
