//! Writes of all types. A redis-server that takes no part in the migration gets each acknowledged write, and is the judge.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use testkit::client::{Client, Response};
use testkit::differential::{KeyContent, RedisServer, contents};
use testkit::random::Random;
use testkit::wait::eventually;

/// `%` is a hash tag, `#` a number that rises, and `?` a small number. No write depends on a clock or on chance.
const WRITES: &[&str] = &[
    "SET %text #",
    "SET %text # PXAT 40000?00000",
    "APPEND %text ?",
    "PERSIST %text",
    "INCRBY %count ?",
    "SET %once# ?",
    "SETBIT %bits ? 1",
    "RPUSH %list # ?",
    "RPOPLPUSH %list %done",
    "PEXPIREAT %list 41000?00000",
    "RENAME %done %renamed",
    "SADD %set ? m?",
    "SREM %set ?",
    "SUNIONSTORE %union %set",
    "HINCRBY %hash f? #",
    "HDEL %hash f?",
    "HPEXPIREAT %hash 4200000000? FIELDS 1 f?",
    "ZINCRBY %zset 0.5 m?",
    "ZPOPMIN %zset",
    "XADD %stream MAXLEN 9 #-1 f ?",
    "XGROUP CREATE %stream g 0",
    "XREADGROUP GROUP g c? COUNT 1 STREAMS %stream >",
    "DEL %union %bits",
    "EVAL redis.call('INCR',KEYS[1]) 1 %count",
];
const TAGS: usize = 40;
/// Leaves the CPU to the processes under test.
const PACE: Duration = Duration::from_micros(500);

pub(super) struct Load {
    judge: RedisServer,
    serial: AtomicU64,
    acknowledged: AtomicU64,
    /// The writer holds this lock during each write.
    writing: Mutex<()>,
}

/// Stops the writer even if the test panics.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Load {
    /// `judge` must be an empty server of the same version as the source.
    pub(super) fn new(judge: RedisServer) -> Load {
        Load {
            judge,
            serial: AtomicU64::new(1),
            acknowledged: AtomicU64::new(0),
            writing: Mutex::new(()),
        }
    }

    /// Writes so many keys that the first copy is a snapshot.
    pub(super) fn fill(&self, address: &str) {
        let mut clients = BTreeMap::new();
        for tag in 1..=TAGS {
            let pairs = (0..1000 / TAGS).map(|number| format!(" {{{tag}}}first{number} {number}"));
            let write = format!("MSET{}", String::from_iter(pairs));
            for server in [address, &self.judge.address()] {
                assert!(is_acknowledged(&mut clients, server, &write));
            }
        }
    }

    /// Writes to `address` before and during `work`. A refused write is left out.
    pub(super) fn during<T>(&self, address: &str, work: impl FnOnce() -> T) -> T {
        let is_stopped = AtomicBool::new(false);
        thread::scope(|scope| {
            let _stop = Stop(&is_stopped);
            scope.spawn(|| self.write(address, &is_stopped));
            self.wait_for(1000);
            work()
        })
    }

    /// Runs `work` between two writes.
    pub(super) fn paused(&self, work: impl FnOnce()) {
        let _writing = self.writing.lock().unwrap();
        work();
    }

    pub(super) fn wait_for(&self, writes: u64) {
        let wanted = self.acknowledged.load(Ordering::Relaxed) + writes;
        eventually("more writes", || {
            (self.acknowledged.load(Ordering::Relaxed) >= wanted).then_some(())
        });
    }

    fn write(&self, address: &str, is_stopped: &AtomicBool) {
        let (mut judge, mut clients) =
            (Client::connect(&self.judge.address()).unwrap(), BTreeMap::new());
        let has_field_deadlines = !matches!(judge.say("HTTL none FIELDS 1 f"), Response::Error(_));
        let mut random = Random::new(self.serial.load(Ordering::Relaxed));
        while !is_stopped.load(Ordering::Relaxed) {
            let write = random
                .pick(WRITES)
                .replace('%', &format!("{{{}}}", random.between(1, TAGS)))
                .replace('#', &self.serial.fetch_add(1, Ordering::Relaxed).to_string())
                .replace('?', &random.between(100, 109).to_string());
            let writing = self.writing.lock().unwrap();
            if (has_field_deadlines || !write.starts_with("HPEXPIREAT"))
                && is_acknowledged(&mut clients, address, &write)
            {
                assert!(!matches!(judge.say(&write), Response::Error(_)), "{write}");
                self.acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            drop(writing);
            thread::sleep(PACE);
        }
    }

    /// Asserts that these servers together have exactly the acknowledged writes.
    #[track_caller]
    pub(super) fn check(&self, addresses: &[String]) {
        let expected = replicated_contents(&self.judge.address());
        let found =
            BTreeMap::from_iter(addresses.iter().flat_map(|address| replicated_contents(address)));
        for key in expected.keys().chain(found.keys()) {
            assert_eq!(found.get(key), expected.get(key), "{key}");
        }
        println!("{} keys are equal after {:?} writes", found.len(), self.acknowledged);
    }
}

/// Follows the redirects of a Redis Cluster.
fn is_acknowledged(clients: &mut BTreeMap<String, Client>, address: &str, write: &str) -> bool {
    let (mut address, mut is_asking) = (address.to_owned(), false);
    for _ in 0..3 {
        let client = clients.entry(address).or_insert_with_key(|it| Client::connect(it).unwrap());
        if is_asking {
            client.say("ASKING");
        }
        let Response::Error(why) = client.say(write) else { return true };
        let [kind @ ("MOVED" | "ASK"), _, to] = why.split(' ').collect::<Vec<_>>()[..] else {
            break;
        };
        (address, is_asking) = (to.to_owned(), kind == "ASK");
    }
    false
}

/// The texts and numbers of a reply, depth first.
pub(super) fn words(reply: Response) -> Vec<String> {
    match reply {
        Response::Array(items) => items.into_iter().flat_map(words).collect(),
        Response::Integer(number) => vec![number.to_string()],
        reply => Vec::from_iter(reply.as_bytes().map(|bytes| bytes.escape_ascii().to_string())),
    }
}

/// Reads all keys, without those counters of consumer groups that differ even between the source and its own replica.
/// Redis 7.0 does not replicate `entries-read`, from which `lag` is computed. A read without a result creates no consumer
/// in Redis 7.0, and Valkey does not replicate that consumer.
fn replicated_contents(address: &str) -> BTreeMap<String, KeyContent> {
    let mut all = detailed_contents(address);
    for content in all.values_mut().filter(|content| content.kind == "stream") {
        let mut previous = "";
        let words = content.value.split(' ').filter(|word| {
            let name = std::mem::replace(&mut previous, word).trim_matches('"');
            !["consumers", "entries-read", "lag"].contains(&name)
        });
        content.value = Vec::from_iter(words).join(" ");
    }
    all
}

/// The [`contents`] of a server. Keys of database 0 also get their pending entries, and the deadlines of their fields.
pub(super) fn detailed_contents(address: &str) -> BTreeMap<String, KeyContent> {
    let mut client = Client::connect(address).unwrap();
    let mut all = contents(&mut client).unwrap();
    for (name, content) in &mut all {
        let Some(key) = name.strip_prefix("0 ") else { continue };
        let mut ask = |command: &str| words(client.say(&command.replace('%', key)));
        let details = match content.kind.as_str() {
            "stream" => ask("XPENDING % g"),
            "hash" => Vec::from_iter(BTreeSet::from_iter(ask("HKEYS %")).iter().map(|field| {
                // A server without this command has no deadlines of fields.
                ask(&format!("HPEXPIRETIME % FIELDS 1 {field}")).concat().replace("-1", "")
            })),
            _ => continue,
        };
        content.value += &format!(" {details:?}");
    }
    all
}
