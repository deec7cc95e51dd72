//! Clients of many kinds at once, with keys in slots everywhere, while something is done to the instance.
//!
//! | kind | each time | at the end |
//! |---|---|---|
//! | lists, sets | the next serial | each acknowledged one is there once, lists in order |
//! | counters | INCR | each reply was one more than the last |
//! | transactions | a list and a counter in one slot | both have the same number |
//! | [queues](crate::queue) | one client waits, another one adds | every item has arrived once |

use crate::client::{Client, Response};
use crate::dataset::Dataset;
use crate::oracle::{Account, Oracle, Verdict, Work, judge};
use crate::queue::{Handed, Queue};

/// Keys of each writer.
const KEYS: usize = 64;

const WORKS: [Work; 4] = [Work::Append, Work::Count, Work::Collect, Work::Transact];

/// Clients at work.
#[derive(Debug)]
pub struct Workload {
    pub oracle: Oracle,
    queue: Queue,
}

/// What they know.
#[derive(Clone, Debug)]
pub struct Seen {
    pub accounts: Vec<Account>,
    pub handed: Handed,
}

impl Workload {
    /// Starts so many writers of each kind, and the queues. All keys begin with `name`.
    pub fn start(address: &str, name: &str, writers: usize) -> Workload {
        let mut rounds = Vec::new();
        for writer in 0..writers {
            for work in WORKS {
                let key = |number| format!("{name}:{work:?}:{writer}:{number}");
                rounds.push((0..KEYS).map(|number| (key(number), work)).collect());
            }
        }
        let oracle = Oracle::start_rounds(&[address.to_owned()], rounds);
        Workload { oracle, queue: Queue::start(address, name) }
    }

    /// Returns when there were more writes, and more items have arrived.
    pub fn go_on(&self) {
        self.oracle.wait_for(1_000);
        self.queue.wait_for(10);
    }

    /// Stops all clients.
    pub fn stop(self) -> Seen {
        Seen { handed: self.queue.stop(), accounts: self.oracle.stop() }
    }
}

impl Seen {
    /// Number of connections that were lost.
    pub fn disconnected(&self) -> u64 {
        let writers = self.accounts.iter().map(|account| account.disconnected);
        writers.sum::<u64>() + self.handed.disconnected
    }

    /// Number of error replies, and of replies that are wrong.
    pub fn error_count(&self) -> u64 {
        let open = |account: &Account| account.unknown.len() as u64 - account.disconnected;
        let writers = self.accounts.iter().map(|account| account.refused + open(account));
        writers.sum::<u64>() + self.handed.wrong.len() as u64
    }

    /// The last error of each key, and each wrong reply.
    pub fn errors(&self) -> Vec<String> {
        let last = |account: &Account| {
            account.last_refusal.as_ref().map(|text| format!("{}: {text}", account.key))
        };
        let refusals = self.accounts.iter().filter_map(last);
        refusals.chain(self.handed.wrong.iter().cloned()).collect()
    }
}

/// What an instance holds, compared with what it should.
#[derive(Clone, Debug)]
pub struct Held {
    /// Of the writes.
    pub verdict: Verdict,
    /// Values of the dataset that are missing or wrong.
    pub missing: u64,
    /// What DBSIZE says.
    pub dbsize: u64,
    /// Number of keys that should be there, and are.
    pub keys: u64,
}

impl Held {
    /// Everything is there once, and nothing else.
    pub fn is_clean(&self) -> bool {
        self.verdict.is_clean() && self.missing == 0 && self.dbsize == self.keys
    }
}

/// Looks at an instance that should hold the dataset and what these clients wrote. Deletes items that were not seen to arrive.
pub fn look(client: &mut Client, dataset: Dataset, all: &[Seen]) -> Held {
    let mut keys = dataset.key_count();
    let mut verdict = Verdict::default();
    for seen in all {
        for key in &seen.handed.open {
            number(client, &[b"DEL", key.as_bytes()]);
        }
        let names: Vec<String> = seen.accounts.iter().flat_map(Account::keys).collect();
        let mut words = vec![b"EXISTS".as_slice()];
        words.extend(names.iter().map(String::as_bytes));
        keys += number(client, &words);
        verdict += judge(client, &seen.accounts);
    }
    Held { verdict, missing: dataset.missing(client), dbsize: number(client, &[b"DBSIZE"]), keys }
}

fn number(client: &mut Client, command: &[&[u8]]) -> u64 {
    match client.call(command).expect("a reply") {
        Response::Integer(number) => number.unsigned_abs(),
        other => panic!("{} is no number: {other:?}", command[0].escape_ascii()),
    }
}
