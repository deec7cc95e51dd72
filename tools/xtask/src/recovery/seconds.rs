//! What an instance had at a second.
//!
//! ```text
//!   one shard        clients pause --> the time, all keys --> clients go on when the clock shows another time
//!   several shards   clients pause --> a cut through the logs of all shards, all keys --> clients go on
//! ```

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use base::{Epoch, Position, UnixMs, clock};
use testkit::client::{Client, Response};
use testkit::differential::{KeyContent, contents};
use testkit::random::Random;
use testkit::wait::try_within;

use super::restores::Point;
use super::writers::Gate;

const EVERY: Duration = Duration::from_secs(1);
/// A master draws a cut once a second, if all shards can take part.
const CUT_MAX: Duration = Duration::from_millis(1_500);
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// Writes that are so far apart (ms) have different times, although a node does not read its clock for each.
const APART_MS: u64 = 20;

/// See the module.
#[derive(Debug)]
pub(super) struct Second {
    pub(super) at: UnixMs,
    /// Its last op, where there is one shard.
    position: Option<Position>,
    keys: BTreeMap<String, Print>,
}

/// What a key had, in little room.
#[derive(Clone, Copy, Debug)]
struct Print {
    content: u64,
    /// Unix ms.
    deadline: Option<u64>,
}

impl Print {
    fn of(content: &KeyContent) -> Print {
        let mut hasher = DefaultHasher::new();
        content.hash(&mut hasher);
        Print { content: hasher.finish(), deadline: content.deadline }
    }
}

impl Second {
    /// How what was found differs from it. Keys may have expired by `now`.
    pub(super) fn differences(
        &self,
        found: &BTreeMap<String, KeyContent>,
        now: UnixMs,
    ) -> Vec<String> {
        let is_missing = |(name, print): &(&String, &Print)| {
            !found.contains_key(*name) && print.deadline.is_none_or(|at| at > now.0)
        };
        let missing = self.keys.iter().filter(is_missing).map(|(name, _)| format!("no {name}"));
        let others = found.iter().filter_map(|(name, content)| match self.keys.get(name) {
            None => Some(format!("{name} was not there: {content:?}")),
            Some(print) if print.content == Print::of(content).content => None,
            Some(_) => Some(format!("{name} was another: {content:?}")),
        });
        missing.chain(others).collect()
    }

    /// A moment after this one, up to `later`. `None`: another master came between them.
    pub(super) fn until(&self, later: &Second, random: &mut Random) -> Option<Point<'static>> {
        let mut between = |from: u64, to: u64| {
            let span = usize::try_from(to.saturating_sub(from)).unwrap_or(usize::MAX);
            from + random.between(0, span) as u64
        };
        match (self.position, later.position) {
            (Some(from), Some(to)) if from.epoch != to.epoch => None,
            (Some(from), Some(to)) => {
                let opid = between(from.opid, to.opid);
                Some(Point::of_op(Position { epoch: from.epoch, opid }))
            }
            _ => Some(Point::of_time(UnixMs(between(self.at.0, later.at.0)))),
        }
    }
}

/// Notes down a second after the other, until the clients end. Those are left out at which nobody served the data.
pub(super) fn record(gate: &Arc<Gate>, address: &str, is_cluster: bool) -> JoinHandle<Vec<Second>> {
    let (gate, address) = (Arc::clone(gate), address.to_owned());
    thread::spawn(move || {
        let (mut seconds, mut client) = (Vec::new(), None);
        let mut due = Instant::now();
        while !gate.is_over() {
            due = (due + EVERY).max(Instant::now());
            thread::sleep(due.saturating_duration_since(Instant::now()));
            match note(&gate, &mut client, &address, is_cluster, seconds.len()) {
                Ok(second) => seconds.push(second),
                Err(_) => (client, due) = (None, Instant::now()),
            }
        }
        seconds
    })
}

fn note(
    gate: &Gate,
    client: &mut Option<Client>,
    address: &str,
    is_cluster: bool,
    number: usize,
) -> io::Result<Second> {
    let client = match client {
        Some(client) => client,
        none => none.insert(Client::connect(address)?),
    };
    let _quiet = gate.quiet();
    // A former master takes no write.
    mark(client, number)?;
    let (at, position) = match is_cluster {
        true => (next_cut(client, number)?, None),
        false => (clock::unix_ms(), Some(newest_op(client)?)),
    };
    let found = contents(client)?;
    let keys = found.iter().map(|(name, content)| (name.clone(), Print::of(content))).collect();
    while clock::unix_ms() <= at.plus_ms(APART_MS) {
        thread::sleep(LOOK_EVERY);
    }
    Ok(Second { at, position, keys })
}

/// No two seconds are alike.
fn mark(client: &mut Client, number: usize) -> io::Result<()> {
    match client.call(&[b"SET", b"second", number.to_string().as_bytes()])? {
        Response::Simple(_) => Ok(()),
        refused => Err(io::Error::other(format!("{refused:?}"))),
    }
}

/// Waits for the next cut. Its number is the time from which on it is restored.
fn next_cut(client: &mut Client, number: usize) -> io::Result<UnixMs> {
    let newest =
        |client: &mut Client| info(client, &[b"IINFO", b"0", b"pollux"], "pollux_newest_cut:");
    let before = newest(client)?;
    // There is none if nothing was written since the last one. The data stays the same.
    mark(client, number)?;
    let cut = try_within(CUT_MAX, LOOK_EVERY, "a cut", || {
        newest(client).map(|cut| (cut > before).then_some(cut))
    })?;
    Ok(UnixMs(cut))
}

fn newest_op(client: &mut Client) -> io::Result<Position> {
    let mut ask = |name: &str| info(client, &[b"INFO", b"pollux"], name);
    Ok(Position { epoch: Epoch(ask("pollux_epoch:")?), opid: ask("pollux_opid:")? })
}

/// A number of INFO.
fn info(client: &mut Client, question: &[&[u8]], name: &str) -> io::Result<u64> {
    let reply = client.call(question)?;
    let text = String::from_utf8_lossy(reply.as_bytes().unwrap_or_default());
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.parse().ok());
    value.ok_or_else(|| io::Error::other(format!("INFO does not say {name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_difference_is_told_but_what_has_expired() {
        let content = |value: &str, deadline: Option<u64>| KeyContent {
            kind: "string".to_owned(),
            deadline,
            value: value.to_owned(),
        };
        let held = [
            ("same", content("1", None)),
            ("changed", content("1", None)),
            ("gone", content("1", Some(200))),
            ("expired", content("1", Some(100))),
        ];
        let keys = held.iter().map(|(name, held)| ((*name).to_owned(), Print::of(held))).collect();
        let second = Second { at: UnixMs(50), position: None, keys };
        let found = [("same", "1"), ("changed", "2"), ("new", "1")];
        let found = found.map(|(name, value)| (name.to_owned(), content(value, None)));
        let told = second.differences(&found.into(), UnixMs(100));
        let told: Vec<&str> = told.iter().filter_map(|line| line.split(':').next()).collect();
        assert_eq!(told, ["no gone", "changed was another", "new was not there"]);
    }
}
