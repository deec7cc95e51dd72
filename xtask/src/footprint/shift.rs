//! Sizes shift: what is left of memory when values of other sizes take the place of most of the data.
//!
//! ```text
//!   fill          |aaaa|aaa|aaaaa|aaaa|aaa|aaaaa|       values of 40 to 80 bytes
//!   delete 70 %   |    |aaa|     |    |aaa|     |       at random, so hardly a page gets free
//!   refill        |    |aaa|     |    |aaa|     |bbbbbbbbbb|bbbbbbbbbbb|      as many bytes, 120 to 240 each
//! ```

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;
use testkit::client::{Client, Response};
use testkit::random::Random;
use wire::resp::response::encode_command;

use super::{Memory, send};
use crate::servers::{Program, Server, start_on};

/// Of 100 keys so many are deleted.
const DELETED_PERCENT: u64 = 70;
/// The new values are so many times as long, and so many times fewer.
const GROWTH: u64 = 3;
/// Shortest old value; the longest is twice as long (bytes).
const VALUE_BYTES_MIN: usize = 40;
/// A server may tidy up for so long.
const TIDY: Duration = Duration::from_secs(60);

pub(super) fn table(bin: &Path, scratch: &Path, keys: u64) -> Result<()> {
    println!("\nsizes shift: resident memory for each byte in use, and both in MB\n");
    println!(
        "| server | filled | sizes have shifted | {} s later | activedefrag |",
        TIDY.as_secs()
    );
    println!("|---|---|---|---|---|");
    let scratch = scratch.join("shift");
    let programs = [Program::Redis(Path::new("redis-server")), Program::Pollux(bin)];
    for program in programs {
        let server = start_on("0", program, &scratch, &["--appendonly", "no"].map(str::to_owned))?;
        send(&server, keys, |number, out| set("old", number, 1, out))?;
        let filled = Memory::of(&server)?;
        send(&server, keys, |number, out| {
            // What is not deleted is asked for something that changes nothing.
            let command: &[u8] = if is_deleted(number) { b"UNLINK" } else { b"EXISTS" };
            encode_command(out, &[command, key("old", number).as_bytes()]);
        })?;
        let new = keys * DELETED_PERCENT / 100 / GROWTH;
        send(&server, new, |number, out| set("new", number, GROWTH, out))?;
        let shifted = Memory::of(&server)?;
        let defrag = defrag(&server)?;
        sleep(TIDY);
        let later = Memory::of(&server)?;
        println!(
            "| {} | {} | {} | {} | {defrag} |",
            server.name,
            shown(&filled),
            shown(&shifted),
            shown(&later)
        );
    }
    Ok(())
}

/// Switches `activedefrag` on; whether the server has it.
fn defrag(server: &Server) -> Result<&'static str> {
    let mut client = Client::connect(&format!("127.0.0.1:{}", server.port))?;
    Ok(match client.call(&[b"CONFIG", b"SET", b"activedefrag", b"yes"])? {
        Response::Simple(_) => "on",
        _ => "not available",
    })
}

fn shown(memory: &Memory) -> String {
    let ratio = memory.resident as f64 / memory.used as f64;
    format!("{ratio:.2} ({} of {})", memory.resident >> 20, memory.used >> 20)
}

fn key(name: &str, number: u64) -> String {
    format!("{name}:{number:012}")
}

fn is_deleted(number: u64) -> bool {
    Random::new(number).chance(DELETED_PERCENT)
}

/// Appends a SET with a value of its own length, `times` as long as the old ones.
fn set(name: &str, number: u64, times: u64, out: &mut Vec<u8>) {
    let bytes = Random::new(!number).between(VALUE_BYTES_MIN, 2 * VALUE_BYTES_MIN);
    let value = vec![b'v'; bytes * times as usize];
    encode_command(out, &[b"SET", key(name, number).as_bytes(), &value]);
}
