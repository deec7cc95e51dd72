//! Bytes for each key or element, by type: Pollux beside the current Redis and Valkey.
//!
//! Each row has a server of its own, without persistence, so that nothing but the data grows in it.

use std::path::{Path, PathBuf};

use anyhow::Result;
use wire::resp::response::encode_command;

use super::{Memory, send};
use crate::servers::{Program, release, start_on};

const VALUE: &str = "vvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvv";

/// What is stored, and how many of the usual number of keys there are of it.
const KINDS: [(&str, u64); 15] = [
    ("string of 64 bytes", 1),
    ("string of 64 bytes that expires", 1),
    ("integer", 1),
    ("hash of 3 fields", 3),
    ("hash of 10 fields", 10),
    ("list of 10 elements", 10),
    ("set of 3 members", 3),
    ("set of 10 members", 10),
    ("set of 10 integers", 10),
    ("sorted set of 10 members", 10),
    ("entry of a stream of 10", 1),
    ("field of a large hash", 1),
    ("member of a large set", 1),
    ("member of a large sorted set", 1),
    ("element of a large list", 1),
];

pub(super) fn table(bin: &Path, peers: &[PathBuf], scratch: &Path, keys: u64) -> Result<()> {
    let names = peers.iter().map(|peer| release(peer)).collect::<Result<Vec<_>>>()?;
    println!("\nresident bytes for each, and in brackets what the server counts:\n");
    println!("| data | {} | Pollux | to the best peer |", names.join(" | "));
    println!("|{}", "---|".repeat(peers.len() + 3));
    for (at, (kind, share)) in KINDS.into_iter().enumerate() {
        let count = (keys / share).max(1);
        let measure = |program, name: &str| {
            let fill = |port| send(port, count, |number, out| add(kind, number, out));
            measure(program, &scratch.join(format!("types-{at}-{name}")), count, fill)
        };
        let (mut cells, mut best) = (Vec::new(), f64::INFINITY);
        for (number, peer) in peers.iter().enumerate() {
            let (counted, resident) = measure(Program::Redis(peer), &number.to_string())?;
            cells.push(format!("{resident:.1} ({counted:.1})"));
            best = best.min(resident);
        }
        let (counted, resident) = measure(Program::Pollux(bin), "pollux")?;
        let (cells, ratio) = (cells.join(" | "), resident / best);
        println!("| {kind} | {cells} | {resident:.1} ({counted:.1}) | {ratio:.2} |");
    }
    Ok(())
}

/// Bytes that the server counts, and that are resident, for each of `count`. `fill` gets the port.
pub(super) fn measure(
    program: Program<'_>,
    folder: &Path,
    count: u64,
    fill: impl FnOnce(u16) -> Result<()>,
) -> Result<(f64, f64)> {
    let server = start_on("0", program, folder, &["--appendonly", "no"].map(str::to_owned))?;
    let before = Memory::of(&server)?;
    fill(server.port)?;
    let after = Memory::of(&server)?;
    let each = |before: u64, after: u64| after.saturating_sub(before) as f64 / count as f64;
    Ok((each(before.used, after.used), each(before.resident, after.resident)))
}

/// The command that adds one of a kind.
fn add(kind: &str, number: u64, out: &mut Vec<u8>) {
    let key = format!("key:{number:012}");
    let size = if kind.contains(" of 3 ") { 3 } else { 10 };
    let texts = |name: &str| -> Vec<String> {
        (0..size).map(|at| format!("{name}{:06}", (number * 10 + at) % 1_000_000)).collect()
    };
    let number = number.to_string();
    let mut words: Vec<String> = Vec::new();
    let mut say = |first: &[&str]| words.extend(first.iter().map(|word| (*word).to_owned()));
    match kind {
        "string of 64 bytes" => say(&["SET", &key, VALUE]),
        "string of 64 bytes that expires" => say(&["SET", &key, VALUE, "EX", "1000000"]),
        "integer" => say(&["SET", &key, &number]),
        "hash of 3 fields" | "hash of 10 fields" => {
            say(&["HSET", &key]);
            let fields = (0..10).map(|at| format!("field{at}"));
            words.extend(fields.zip(texts("value:")).flat_map(|(field, value)| [field, value]));
        }
        "list of 10 elements" => {
            say(&["RPUSH", &key]);
            words.extend(texts("value:"));
        }
        "set of 3 members" | "set of 10 members" => {
            say(&["SADD", &key]);
            words.extend(texts("member:"));
        }
        "set of 10 integers" => {
            say(&["SADD", &key]);
            words.extend(texts("1"));
        }
        "sorted set of 10 members" => {
            say(&["ZADD", &key]);
            let scores = (0..10).map(|at| at.to_string());
            words.extend(scores.zip(texts("member:")).flat_map(|(score, member)| [score, member]));
        }
        "entry of a stream of 10" => {
            // Ten numbers that differ in the last digit have one key.
            say(&["XADD", &key[..key.len() - 1], "*", "field", "value:000000"]);
        }
        "field of a large hash" => say(&["HSET", "big", &key, "value:000000"]),
        "member of a large set" => say(&["SADD", "big", &key]),
        "member of a large sorted set" => say(&["ZADD", "big", &number, &key]),
        _ => say(&["RPUSH", "big", "value:000000"]),
    }
    let words: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
    encode_command(out, &words);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_a_command_of_its_own() {
        let command = |kind: &str| {
            let mut out = Vec::new();
            add(kind, 7, &mut out);
            out
        };
        let mut commands: Vec<Vec<u8>> = KINDS.iter().map(|(kind, _)| command(kind)).collect();
        commands.sort();
        commands.dedup();
        assert_eq!(commands.len(), KINDS.len());
    }
}
