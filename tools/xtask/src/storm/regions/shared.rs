//! The keys that the writers of all regions write, and what these keys must hold at the end.
//!
//! | keys | must hold |
//! |---|---|
//! | counters, also in a hash and a sorted set | the sum of the acknowledged increments, plus at most those without a reply |
//! | lists | each acknowledged push once, and each push without a reply at most once |
//! | a stream with a consumer group | each acknowledged entry. An entry is done after an XACK, and never without one |
//! | contested keys: set, changed and deleted at random | the same in all regions |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use testkit::client::{Client, Response};
use testkit::oracle::{Account, compare};
use testkit::random::Random;

use crate::storm::values::words;
use crate::storm::writers::OPEN;
use crate::storm::{Storm, locked};

/// Keys of each kind. Few, so that regions write the same key within a round trip.
const KEYS: usize = 8;
const PUSHES_PER_LIST: u64 = 200;
const PAUSE: Duration = Duration::from_millis(10);
const RECONNECT: Duration = Duration::from_millis(50);
const REPLY_TIME: Duration = Duration::from_secs(3);

/// All regions add jobs to this stream, and read them in the group `g`.
const JOBS: &str = "shared:+:jobs";
/// One of this many steps of a writer concerns the jobs.
const STEPS_PER_JOB: usize = 10;

/// How a counter is incremented and read. `#` stands for the number of the key. The second part of a key names no region.
const COUNTERS: [(&str, &str); 3] = [
    ("INCRBY shared:+:count:# 1", "GET shared:+:count:#"),
    ("HINCRBY shared:+:fields:# n 1", "HGET shared:+:fields:# n"),
    ("ZINCRBY shared:+:scores:# 1 n", "ZSCORE shared:+:scores:# n"),
];

/// How a contested key is read, and its writes. `$` stands for one of a few elements, and `%` for a new value.
const CONTESTED: [(&str, &[&str]); 6] = [
    ("GET K", &["SET K %", "SET K %", "INCR K", "DEL K"]),
    ("HGETALL K", &["HSET K $ %", "HSET K $ %", "HINCRBY K $ 1", "HDEL K $", "DEL K"]),
    ("SMEMBERS K", &["SADD K $", "SADD K $", "SADD K $", "SREM K $", "DEL K"]),
    ("ZRANGE K 0 -1 WITHSCORES", &["ZADD K % $", "ZINCRBY K 1 $", "ZREM K $", "DEL K"]),
    ("LRANGE K 0 -1", &["RPUSH K %", "LPUSH K %", "RPUSH K %", "LPOP K", "DEL K"]),
    (
        "JSON.GET K",
        &["JSON.SET K . {\"$\":%}", "JSON.MERGE K . {\"$\":[%]}", "JSON.DEL K [\"$\"]", "DEL K"],
    ),
];

/// What the writers of all regions have sent.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// By the command that reads the counter: the least and the most that it may hold.
    counters: BTreeMap<String, (u64, u64)>,
    lists: BTreeMap<String, Account>,
    jobs: Jobs,
    serials: u64,
    pub(super) acknowledged: u64,
    pub(super) unanswered: u64,
}

/// The IDs of jobs.
#[derive(Debug, Default)]
struct Jobs {
    /// The writer that creates the group, by its seed. A CREATE in a second region could open jobs again.
    creator: Option<u64>,
    has_group: bool,
    added: BTreeSet<String>,
    /// An XACK was sent, and was answered with 1.
    may_be_done: BTreeSet<String>,
    done: BTreeSet<String>,
}

impl Jobs {
    fn judge(&self, client: &mut Client) -> Result<Vec<String>> {
        if !self.has_group {
            return Ok(Vec::new());
        }
        let info = words(call(client, &format!("XINFO GROUPS {JOBS}"))?)?;
        let Some(position) = info.iter().skip_while(|word| *word != "last-delivered-id").nth(1)
        else {
            return Ok(vec![format!("{JOBS} has no group")]);
        };
        let all = job_ids(call(client, &format!("XRANGE {JOBS} - +"))?)?;
        let passed = job_ids(call(client, &format!("XRANGE {JOBS} - {position}"))?)?;
        let pending = job_ids(call(client, &format!("XPENDING {JOBS} g - + {}", all.len()))?)?;
        let done = &passed - &pending;
        let faults = [
            ("are lost", &self.added - &all),
            ("were skipped", &done - &self.may_be_done),
            ("are open after an XACK", &self.done - &done),
        ];
        let lines = faults.iter().filter_map(|(what, ids)| {
            Some(format!("{} jobs {what}, such as {}", ids.len(), ids.first()?))
        });
        Ok(lines.collect())
    }
}

/// No other word in replies about the jobs has a dash.
fn job_ids(reply: Response) -> std::io::Result<BTreeSet<String>> {
    Ok(words(reply)?.into_iter().filter(|word| word.contains('-')).collect())
}

/// Adds a job, reads some, and acknowledges most of them.
fn work(client: &mut Client, tally: &Mutex<Tally>, seed: u64, random: &mut Random) -> Result<()> {
    if !locked(tally).jobs.has_group {
        if *locked(tally).jobs.creator.get_or_insert(seed) == seed {
            let reply = call(client, &format!("XGROUP CREATE {JOBS} g 0 MKSTREAM"))?;
            locked(tally).jobs.has_group =
                !matches!(reply, Response::Error(text) if !text.starts_with("BUSYGROUP"));
        }
        return Ok(());
    }
    let added = job_ids(call(client, &format!("XADD {JOBS} * f v"))?)?;
    locked(tally).jobs.added.extend(added);
    let count = random.between(1, 3);
    for id in
        job_ids(call(client, &format!("XREADGROUP GROUP g c COUNT {count} STREAMS {JOBS} >"))?)?
    {
        if random.between(0, 3) > 0 {
            locked(tally).jobs.may_be_done.insert(id.clone());
            if words(call(client, &format!("XACK {JOBS} g {id}"))?)? == ["1"] {
                locked(tally).jobs.done.insert(id);
            }
        }
    }
    Ok(())
}

/// What a write adds to the tally.
enum Entry {
    Increment { read: String },
    Push { key: String, serial: u64 },
    Nothing,
}

impl Tally {
    fn next_write(&mut self, random: &mut Random) -> (String, Entry) {
        self.serials += 1;
        let (serial, number) = (self.serials, random.between(0, KEYS - 1));
        match random.between(0, 4) {
            0 | 1 => {
                let (write, read) = random.pick(&COUNTERS);
                let [write, read] = [write, read].map(|it| it.replace('#', &number.to_string()));
                (write, Entry::Increment { read })
            }
            2 => {
                let key = format!("shared:+:pushes:{}", serial / PUSHES_PER_LIST);
                (format!("RPUSH {key} {serial}"), Entry::Push { key, serial })
            }
            _ => {
                let kind = random.between(0, CONTESTED.len() - 1);
                let write = with_key(random.pick::<&str>(CONTESTED[kind].1), kind, number);
                let write = write.replace('$', &random.between(1, 5).to_string());
                (write.replace('%', &serial.to_string()), Entry::Nothing)
            }
        }
    }

    /// Notes a write that was not refused.
    fn note(&mut self, entry: Entry, is_acknowledged: bool) {
        self.acknowledged += u64::from(is_acknowledged);
        self.unanswered += u64::from(!is_acknowledged);
        match entry {
            Entry::Increment { read } => {
                let (least, most) = self.counters.entry(read).or_default();
                (*least, *most) = (*least + u64::from(is_acknowledged), *most + 1);
            }
            Entry::Push { key, serial } => {
                let Account { acknowledged, unknown, .. } = self.lists.entry(key).or_default();
                if is_acknowledged { acknowledged } else { unknown }.push(serial);
            }
            Entry::Nothing => {}
        }
    }

    /// Reads the jobs, counters and lists of one region, and returns a line for each wrong key.
    pub(super) fn judge(&self, client: &mut Client) -> Result<Vec<String>> {
        let mut wrong = self.jobs.judge(client)?;
        for (read, (least, most)) in &self.counters {
            let value = words(call(client, read)?)?.first().map_or(Ok(0), |word| word.parse())?;
            if !(least..=most).contains(&&value) {
                wrong.push(format!("{read} is {value}, and must be from {least} to {most}"));
            }
        }
        for (key, account) in &self.lists {
            let held = words(call(client, &format!("LRANGE {key} 0 -1"))?)?;
            let mut held = held.iter().map(|word| word.parse()).collect::<Result<Vec<u64>, _>>()?;
            // Pushes of different regions have no order that the writers know.
            held.sort_unstable();
            let mut account = account.clone();
            account.acknowledged.sort_unstable();
            account.unknown.sort_unstable();
            let verdict = compare(&held, &account);
            if !verdict.is_clean() {
                wrong.push(format!("{key}: {verdict:?}"));
            }
        }
        Ok(wrong)
    }
}

fn with_key(command: &str, kind: usize, number: usize) -> String {
    command.replace(" K", &format!(" shared:+:contested-{kind}:{number}"))
}

fn call(client: &mut Client, command: &str) -> std::io::Result<Response> {
    client.call(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

/// Writes in one region until the storm is over.
pub(super) fn write(storm: &Storm, tally: &Mutex<Tally>, seed: u64) {
    let mut random = Random::new(seed);
    while !storm.is_over() {
        thread::sleep(RECONNECT);
        let Ok(mut client) = Client::connect_within(&storm.endpoints[0], REPLY_TIME) else {
            continue;
        };
        while !storm.is_over() {
            thread::sleep(PAUSE);
            let _writing = storm.writing.read().unwrap_or_else(PoisonError::into_inner);
            if random.between(1, STEPS_PER_JOB) == 1
                && work(&mut client, tally, seed, &mut random).is_err()
            {
                break;
            }
            let (command, entry) = locked(tally).next_write(&mut random);
            let reply = call(&mut client, &command);
            let is_acknowledged = !matches!(reply, Ok(Response::Error(_)) | Err(_));
            if !matches!(&reply, Ok(Response::Error(text)) if !text.contains(OPEN)) {
                locked(tally).note(entry, is_acknowledged);
            }
            if !is_acknowledged {
                break;
            }
        }
    }
}

/// The contested keys of one region: the command that reads each, and its reply.
pub(super) fn contested(client: &mut Client) -> Result<Vec<(String, Vec<String>)>> {
    let mut all = Vec::new();
    for (kind, (read, _)) in CONTESTED.iter().enumerate() {
        for number in 0..KEYS {
            let command = with_key(read, kind, number);
            let mut reply = words(call(client, &command)?)?;
            // Hashes and sets have no order.
            match *read {
                "HGETALL K" => reply = reply.chunks(2).map(|pair| pair.join("=")).collect(),
                "SMEMBERS K" => {}
                _ => reply = vec![reply.join(" ")],
            }
            reply.sort();
            all.push((command, reply));
        }
    }
    Ok(all)
}
