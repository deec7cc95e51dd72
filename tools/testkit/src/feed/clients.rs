//! A writer, an XREAD client and two consumers of a group, which all survive failures of the server.
//!
//! The readers drop a batch at random, before or after they have applied it, and come back on a new connection.
//! Sometimes the XREAD client loses its copy, too, and begins again at the ID `0`.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, Scope};
use std::time::Duration;

use super::{Copy, Entry, call, random_writes};
use crate::client::{Client, Response};
use crate::random::Random;

const GROUP: &str = "copy";
/// Between two writes, and before the next connection.
const WRITE_PAUSE: Duration = Duration::from_millis(1);
const CONNECT_PAUSE: Duration = Duration::from_millis(20);
/// The share of batches at which a reader dies.
const DEATH_PERCENT: u64 = 4;
/// The share of those deaths after which the XREAD client has no copy.
const LOSS_PERCENT: u64 = 10;

#[derive(Debug)]
pub struct Clients<C> {
    key: String,
    connect: C,
    /// One copy by XREAD, and one by the group.
    copies: [Mutex<Copy>; 2],
    /// The writer holds this lock for each write, so a comparison can stop the writer.
    writing: Mutex<()>,
    writes: AtomicU64,
    deaths: AtomicU64,
    /// The first FEEDGAP or NOGROUP.
    failure: Mutex<Option<String>>,
    is_over: AtomicBool,
}

/// A reader that has panicked leaves a wrong copy, and the scope reports that panic.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<C: Fn() -> io::Result<Client> + Sync> Clients<C> {
    /// Creates the group at the beginning of the feed.
    pub fn new(feed: &str, connect: C) -> io::Result<Self> {
        let key = format!("pollux:feed:{feed}");
        match call(&mut connect()?, &format!("XGROUP CREATE {key} {GROUP} 0"))? {
            Response::Error(text) if !text.starts_with("BUSYGROUP") => {
                return Err(io::Error::other(text));
            }
            _ => {}
        }
        let (copies, writing, failure) = Default::default();
        let (writes, deaths, is_over) = Default::default();
        Ok(Clients { key, connect, copies, writing, writes, deaths, failure, is_over })
    }

    /// Runs the clients beside `work`.
    pub fn beside<T>(&self, seed: u64, work: impl FnOnce() -> T) -> T {
        struct Stopper<'a>(&'a AtomicBool);
        impl Drop for Stopper<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        thread::scope(|scope| {
            let _stopper = Stopper(&self.is_over);
            self.repeat(scope, seed, |client, random| self.write(client, random));
            let mut position = "0".to_owned();
            self.repeat(scope, seed + 1, move |client, random| {
                self.read(client, random, &mut position)
            });
            self.repeat(scope, seed + 2, |client, random| self.consume(client, random, "a"));
            self.repeat(scope, seed + 3, |client, random| self.consume(client, random, "b"));
            work()
        })
    }

    /// Runs `life` on one connection after the other.
    fn repeat<'s>(
        &'s self,
        scope: &'s Scope<'s, '_>,
        seed: u64,
        mut life: impl FnMut(&mut Client, &mut Random) -> io::Result<()> + Send + 's,
    ) {
        scope.spawn(move || {
            let mut random = Random::new(seed);
            while self.goes_on() {
                let Err(error) = (self.connect)().and_then(|mut it| life(&mut it, &mut random))
                else {
                    continue;
                };
                if ["FEEDGAP", "NOGROUP"].iter().any(|code| error.to_string().contains(code)) {
                    lock(&self.failure).get_or_insert(error.to_string());
                }
                thread::sleep(CONNECT_PAUSE);
            }
        });
    }

    fn goes_on(&self) -> bool {
        !self.is_over.load(Ordering::Relaxed)
    }

    fn write(&self, client: &mut Client, random: &mut Random) -> io::Result<()> {
        while self.goes_on() {
            thread::sleep(WRITE_PAUSE);
            let _writing = lock(&self.writing);
            for command in random_writes(random) {
                call(client, &command)?;
            }
            self.writes.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    fn dies(&self, random: &mut Random) -> bool {
        let dies = random.chance(DEATH_PERCENT);
        self.deaths.fetch_add(dies.into(), Ordering::Relaxed);
        dies
    }

    fn read(
        &self,
        client: &mut Client,
        random: &mut Random,
        position: &mut String,
    ) -> io::Result<()> {
        while self.goes_on() {
            let line = format!("XREAD COUNT 200 BLOCK 100 STREAMS {} {position}", self.key);
            let entries = Entry::all_of(&call(client, &line)?)?;
            let Some(last) = entries.last() else { continue };
            if self.dies(random) {
                if random.chance(LOSS_PERCENT) {
                    (*lock(&self.copies[0]), *position) = (Copy::default(), "0".to_owned());
                }
                break;
            }
            let changes = entries.iter().filter(|entry| entry.get("op") != b"progress");
            changes.for_each(|entry| {
                assert!(lock(&self.copies[0]).apply(entry), "{entry:?} comes late")
            });
            position.clone_from(&last.id);
        }
        Ok(())
    }

    /// Reads the consumer's pending entries first, and then new entries.
    fn consume(&self, client: &mut Client, random: &mut Random, name: &str) -> io::Result<()> {
        let (key, mut from) = (&self.key, "0");
        while self.goes_on() {
            let line =
                format!("XREADGROUP GROUP {GROUP} {name} COUNT 20 BLOCK 100 STREAMS {key} {from}");
            let entries = Entry::all_of(&call(client, &line)?)?;
            if entries.is_empty() {
                from = ">";
                continue;
            }
            if self.dies(random) {
                break;
            }
            entries.iter().for_each(|entry| _ = lock(&self.copies[1]).apply(entry));
            let ids = Vec::from_iter(entries.iter().map(|entry| entry.id.as_str())).join(" ");
            if self.dies(random)
                || !matches!(
                    call(client, &format!("XACK {key} {GROUP} {ids}"))?,
                    Response::Integer(_)
                )
            {
                break;
            }
        }
        Ok(())
    }

    /// The writes so far, and the deaths of readers.
    pub fn counts(&self) -> (u64, u64) {
        (self.writes.load(Ordering::Relaxed), self.deaths.load(Ordering::Relaxed))
    }

    /// Stops the writer until the guard is dropped.
    pub fn pause(&self) -> MutexGuard<'_, ()> {
        lock(&self.writing)
    }

    /// Fails while a copy differs from the instance. The caller has paused the writer, and repeats this call.
    pub fn compare(&self) -> io::Result<()> {
        let mut wrong = Vec::from_iter(lock(&self.failure).clone());
        for (copy, reader) in self.copies.iter().zip(["XREAD", "the group"]) {
            let copy = lock(copy).clone();
            let differences = copy.differences(&mut (self.connect)()?)?;
            wrong.extend(differences.into_iter().take(3).map(|it| format!("by {reader}, {it}")));
        }
        if wrong.is_empty() { Ok(()) } else { Err(io::Error::other(wrong.join("\n"))) }
    }
}
