//! Clients that write all types, through the endpoint or directly to the nodes, and note each write in the ledger.
//!
//! ```text
//!   a key:  some writes --> read and judged --> deleted --> never written again; a new key takes its place
//! ```

use std::collections::BTreeMap;
use std::io;
use std::thread;
use std::time::Duration;

use base::Slot;
use testkit::client::{Client, Response};
use testkit::random::Random;

use super::ledger::{Time, Window};
use super::values::{PAIR, Request, TYPES, serials};
use super::{Storm, locked};

/// Keys that a writer has at a time.
const KEYS: usize = 64;
/// One write in so many is followed by the end of its key.
const WRITES_PER_KEY: usize = 30;
/// Keys that are written once, before the storm, and that every move has to carry.
const RESTING_KEYS: usize = 2_000;
/// The pace in a random storm: the writers leave the CPU to the hosts, and time out early on a silent server.
const GENTLE: Pace = Pace {
    pause: Duration::from_millis(10),
    reconnect: Duration::from_millis(50),
    reply_time: Duration::from_secs(3),
    pairs_percent: 0,
};
/// The pace in a script: the writers keep replication busy, and their pauses are measured.
const FULL_SPEED: Pace = Pace {
    pause: Duration::ZERO,
    reconnect: Duration::from_millis(5),
    reply_time: Duration::from_secs(30),
    pairs_percent: 20,
};
/// In the error of a proxy that lost a shard after it had sent the request.
pub(super) const OPEN: &str = "may have been";

#[derive(Clone, Copy)]
struct Pace {
    pause: Duration,
    reconnect: Duration,
    reply_time: Duration,
    pairs_percent: u64,
}

/// How a writer reaches the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Route {
    /// A proxy, or the master in the standard edition.
    Endpoint,
    /// The nodes' own ports, as a cluster-aware client.
    Direct,
}

pub(super) struct Writer<'s> {
    storm: &'s Storm,
    route: Route,
    pace: Pace,
    /// When the last write was acknowledged, or the operator's pause ended.
    last_write: Time,
    name: String,
    random: Random,
    /// Number of keys that the writer has begun.
    begun: usize,
    connections: BTreeMap<String, Client>,
    /// Where to send a request whose slot is not in `owners`.
    current: Option<String>,
    /// From MOVED replies.
    owners: BTreeMap<Slot, String>,
}

impl<'s> Writer<'s> {
    pub(super) fn new(storm: &'s Storm, route: Route, name: &str, seed: u64) -> Writer<'s> {
        Writer {
            storm,
            route,
            pace: GENTLE,
            last_write: storm.now(),
            name: name.to_owned(),
            random: Random::new(seed),
            begun: 0,
            connections: BTreeMap::new(),
            current: None,
            owners: BTreeMap::new(),
        }
    }

    pub(super) fn at_full_speed(self) -> Writer<'s> {
        Writer { pace: FULL_SPEED, ..self }
    }

    /// Writes the keys that rest from then on.
    pub(super) fn fill(mut self) {
        for _ in 0..RESTING_KEYS {
            let key = self.new_key();
            self.write(&key);
        }
    }

    /// Writes until the storm is over.
    pub(super) fn run(mut self) {
        let mut keys: Vec<String> = (0..KEYS).map(|_| self.new_key()).collect();
        let mut ending = Vec::new();
        while !self.storm.is_over() {
            thread::sleep(self.pace.pause);
            let Ok(_writing) = self.storm.writing.try_read() else {
                // After a restore in place these addresses may be of the replaced instance.
                (self.connections, self.owners, self.current) = Default::default();
                thread::sleep(self.pace.reconnect);
                self.last_write = self.storm.now();
                continue;
            };
            let at = self.random.between(0, KEYS - 1);
            self.write(&keys[at]);
            if self.random.between(1, WRITES_PER_KEY) == 1 && self.judge(&keys[at]) {
                ending.push(std::mem::replace(&mut keys[at], self.new_key()));
            }
            if ending.last().is_some_and(|key| self.delete(key)) {
                ending.pop();
            }
        }
    }

    fn new_key(&mut self) -> String {
        self.begun += 1;
        let is_pair = self.random.chance(self.pace.pairs_percent);
        let kind = if is_pair { PAIR } else { self.random.pick(TYPES) };
        format!("{}:{}:{}", kind.name, self.name, self.begun)
    }

    fn write(&mut self, key: &str) {
        let storm = self.storm;
        let Some(address) = self.connect(key) else { return };
        let sent = storm.now();
        let serial = locked(&storm.ledger).send(key, sent);
        match self.call(&address, key, &Request::write(key, serial)) {
            Ok(Response::Error(text)) if !text.contains(OPEN) => locked(&storm.ledger).refuse(key),
            Ok(Response::Error(_)) | Err(_) => {}
            Ok(_) => {
                let now = storm.now();
                locked(&storm.meter).note_write(now - sent, now - self.last_write);
                locked(&storm.ledger).acknowledge(key, now);
                self.last_write = now;
            }
        }
    }

    /// Reads a key and compares it with the ledger. False if the key could not be read.
    fn judge(&mut self, key: &str) -> bool {
        let storm = self.storm;
        let Some(address) = self.connect(key) else { return false };
        let from = storm.now();
        let reply = self.call(&address, key, &Request::read(key));
        let Ok(held) = reply.and_then(|reply| serials(key, reply)) else { return false };
        let window = Window { from, until: storm.now() };
        locked(&storm.ledger).excuse_loss(key, &held);
        let wrong = locked(&storm.ledger).judge_key(key, &held, window);
        if let Some(wrong) = wrong {
            storm.fail(format!("a read at {address}: {wrong}"));
        }
        true
    }

    /// True if the DEL was acknowledged.
    fn delete(&mut self, key: &str) -> bool {
        let storm = self.storm;
        let Some(address) = self.connect(key) else { return false };
        locked(&storm.ledger).send_delete(key, storm.now());
        let reply = self.call(&address, key, &Request::delete(key));
        let is_done = matches!(reply, Ok(Response::Integer(_)));
        if is_done {
            locked(&storm.ledger).acknowledge_delete(key, storm.now());
        }
        is_done
    }

    /// The address to which a request for the key goes, if there is a connection to it.
    fn connect(&mut self, key: &str) -> Option<String> {
        if self.current.is_none() {
            let addresses = match self.route {
                Route::Endpoint => self.storm.endpoints.clone(),
                Route::Direct => locked(&self.storm.nodes).clone(),
            };
            self.current = (!addresses.is_empty()).then(|| self.random.pick(&addresses).clone());
        }
        let owner = self.owners.get(&Slot::of(key.as_bytes()));
        let address = owner.or(self.current.as_ref())?.clone();
        if !self.connections.contains_key(&address) {
            let Ok(client) = Client::connect_within(&address, self.pace.reply_time) else {
                self.forget(&address);
                return None;
            };
            self.connections.insert(address.clone(), client);
        }
        Some(address)
    }

    fn call(&mut self, address: &str, key: &str, request: &Request) -> io::Result<Response> {
        let reply = request.call(self.connections.get_mut(address).expect("it was connected"));
        locked(&self.storm.meter).note_reply(&reply);
        match &reply {
            Ok(Response::Error(text)) => match text.split(' ').collect::<Vec<_>>()[..] {
                ["MOVED", _, owner] if self.route == Route::Direct => {
                    self.owners.insert(Slot::of(key.as_bytes()), owner.to_owned());
                }
                _ => self.forget(address),
            },
            Ok(_) => {}
            Err(_) => self.forget(address),
        }
        reply
    }

    /// Closes the connection to an address that has failed, and pauses.
    fn forget(&mut self, address: &str) {
        self.connections.remove(address);
        self.owners.retain(|_, owner| owner != address);
        self.current = None;
        thread::sleep(self.pace.reconnect);
    }
}
