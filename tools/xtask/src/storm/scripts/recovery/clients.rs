//! Clients that send random commands, and transactions that write one number to a pair of keys. They ignore the replies.

use std::collections::BTreeMap;
use std::io;
use std::sync::PoisonError;
use std::thread::{self, Scope};
use std::time::Duration;

use testkit::client::Client;
use testkit::differential::{KeyContent, Script};
use wire::resp::response::encode_command;

use crate::storm::Storm;

const RANDOM_CLIENTS: u64 = 3;
const PAIR_CLIENTS: u64 = 2;
const COMMANDS_PER_SEED: usize = 3_000;
/// Only the keys of pairs contain this text.
const PAIR: &str = "{pair:";
/// The pause between batches. It keeps the data small, because the data is restored hundreds of times.
const PAUSE: Duration = Duration::from_millis(2);
const RECONNECT: Duration = Duration::from_millis(20);

type Command = Vec<Vec<u8>>;

pub(super) fn start<'s>(scope: &'s Scope<'s, '_>, storm: &'s Storm, seed: u64) {
    for number in 0..RANDOM_CLIENTS {
        let seeds = (0..).map(move |round| seed.wrapping_add(round * RANDOM_CLIENTS + number));
        let commands = seeds.flat_map(|seed| Script::generate(seed, COMMANDS_PER_SEED).writes());
        scope.spawn(|| write(storm, commands.map(|command| vec![command])));
    }
    for number in 0..PAIR_CLIENTS {
        scope.spawn(move || write(storm, (1..).map(|serial| pair(number, serial))));
    }
}

fn pair(number: u64, serial: u64) -> Vec<Command> {
    let set = |half| format!("SET {PAIR}{number}}}:{half} {serial}");
    let lines = ["MULTI".to_owned(), set('a'), set('b'), "EXEC".to_owned()];
    lines.iter().map(|line| line.split(' ').map(Vec::from).collect()).collect()
}

/// Sends each batch in one piece, so that no half of a pair is sent outside of its transaction after a lost connection.
fn write(storm: &Storm, batches: impl Iterator<Item = Vec<Command>>) {
    let mut connection = None;
    for batch in batches.take_while(|_| !storm.is_over()) {
        let writing = storm.writing.read().unwrap_or_else(PoisonError::into_inner);
        let client = connection.map_or_else(|| Client::connect(&storm.endpoints[0]), Ok);
        connection = client.and_then(|client| exchange(client, &batch)).ok();
        drop(writing);
        thread::sleep(if connection.is_some() { PAUSE } else { RECONNECT });
    }
}

fn exchange(mut client: Client, batch: &[Command]) -> io::Result<Client> {
    let mut output = Vec::new();
    for command in batch {
        encode_command(&mut output, &Vec::from_iter(command.iter().map(Vec::as_slice)));
    }
    client.send(&output)?;
    batch.iter().try_for_each(|_| client.receive().map(drop))?;
    Ok(client)
}

/// Returns an error line for each key that differs from the other key of its pair.
pub(super) fn torn_pairs(found: &BTreeMap<String, KeyContent>) -> Vec<String> {
    let torn = found.iter().filter(|(name, content)| {
        let other = match name.strip_suffix('a') {
            Some(stem) => format!("{stem}b"),
            None => format!("{}a", name.trim_end_matches('b')),
        };
        name.contains(PAIR) && found.get(&other) != Some(*content)
    });
    torn.map(|(name, content)| format!("half of a transaction: {name}: {content:?}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_transaction_is_found() {
        let torn = |keys: &[(&str, &str)]| {
            let content = |value: &str| KeyContent {
                kind: "string".into(),
                deadline: None,
                value: value.into(),
            };
            torn_pairs(&keys.iter().map(|&(name, value)| (name.into(), content(value))).collect())
                .len()
        };
        assert_eq!(torn(&[("0 k1", "7"), ("0 {pair:0}:a", "5"), ("0 {pair:0}:b", "5")]), 0);
        assert_eq!(torn(&[("0 {pair:0}:a", "5"), ("0 {pair:0}:b", "4")]), 2);
        assert_eq!(torn(&[("0 {pair:0}:a", "5"), ("1 {pair:0}:b", "5")]), 2);
    }
}
