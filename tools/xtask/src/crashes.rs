//! Kills a server under load, again and again, and looks at what came back.
//!
//! ```text
//!   start --> writers: MULTI, SET last:<w> n, RPUSH all:<w> n, EXEC --> kill -9 at a random moment --> start --> check
//! ```
//!
//! Each writer counts up, so that what must be there is known without a model: all that was acknowledged, nothing that
//! was not sent, and of each transaction both halves or none.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use testkit::client::{Client, Response};
use testkit::wait::try_within;
use wire::resp::response::encode_command;

use crate::servers::{Binary, scratch, start_pollux_anywhere};

const PATIENCE: Duration = Duration::from_secs(30);
/// Transactions that a writer sends at a time.
const PIPELINE: u64 = 8;
/// A list that has become so long is begun anew, with what is counted: loading should not take longer than living.
const LENGTH_MAX: u64 = 20_000;

/// So that checkpoints are made, and the log behind them goes, in every other life.
const SETTINGS: [(&str, &str); 2] =
    [("auto-aof-rewrite-min-size", "65536"), ("auto-aof-rewrite-percentage", "1")];

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    ensure!(options.longest_ms > 0, "--longest must be positive");
    cycles(&options.bin.path(root)?, options)
}

/// Kill a server under load again and again: acknowledged writes must be there
///
/// After each restart every acknowledged transaction must be whole, and nothing may be there that was not sent. Checkpoints are
/// frequent, so that kills interrupt them.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Number of kills
    #[arg(long, default_value_t = 1000)]
    cycles: u64,
    /// Connections that send transactions
    #[arg(long, default_value_t = 4)]
    writers: usize,
    /// Longest life of a server, in milliseconds
    #[arg(long = "longest", default_value_t = 400)]
    longest_ms: u64,
    /// Seed of the times
    #[arg(long, default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    bin: Binary,
}

/// What a writer knows.
#[derive(Clone, Copy, Default)]
struct Count {
    /// The list holds the numbers from here on.
    first: u64,
    acknowledged: u64,
    sent: u64,
}

fn cycles(bin: &Path, options: &Options) -> Result<()> {
    let scratch = scratch()?;
    let mut counts = vec![Count { first: 1, ..Count::default() }; options.writers];
    let mut random = options.seed;
    let (mut acknowledged, mut found_more, begun) = (0, 0, Instant::now());
    for cycle in 1..=options.cycles {
        let mut server = start_pollux_anywhere(bin, scratch.path())?;
        let address = format!("127.0.0.1:{}", server.port);
        let mut control = Client::connect_within(&address, PATIENCE)?;
        wait_loaded(&mut control)?;
        for (name, value) in SETTINGS {
            let reply = control.call(&[b"CONFIG", b"SET", name.as_bytes(), value.as_bytes()])?;
            ensure!(matches!(reply, Response::Simple(_)), "{name}: {reply:?}");
        }
        for (writer, count) in counts.iter_mut().enumerate() {
            let last = check(&mut control, writer, count)
                .map_err(|error| error.context(format!("cycle {cycle}, writer {writer}")))?;
            found_more += last - count.acknowledged;
            *count = Count { first: count.first, acknowledged: last, sent: last };
        }
        // Knuth's generator; the upper bits are good.
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let lives = Duration::from_millis((random >> 33) % options.longest_ms);
        let after = thread::scope(|scope| {
            let address = address.as_str();
            let writers: Vec<_> = counts
                .iter()
                .enumerate()
                .map(|(writer, count)| scope.spawn(move || write(address, writer, *count)))
                .collect();
            thread::sleep(lives);
            if cycle % 3 == 0 {
                // A refusal (one is being made) is as good.
                let _ = control.call(&[b"BGSAVE"]);
            }
            server.child.kill()?;
            server.child.wait()?;
            Ok::<_, anyhow::Error>(
                writers
                    .into_iter()
                    .map(|writer| writer.join().expect("a writer does not panic"))
                    .collect::<Vec<Count>>(),
            )
        })?;
        for (before, after) in counts.iter().zip(&after) {
            acknowledged += after.acknowledged - before.acknowledged;
        }
        counts = after;
        if cycle % 100 == 0 || cycle == options.cycles {
            println!(
                "{cycle} kills in {:.0} s: {acknowledged} transactions acknowledged, 0 lost, {found_more} found that were not",
                begun.elapsed().as_secs_f64()
            );
        }
    }
    Ok(())
}

fn wait_loaded(control: &mut Client) -> Result<()> {
    try_within(PATIENCE, Duration::from_millis(1), "the end of loading", || {
        let reply = control.call(&[b"GET", b"nothing"])?;
        Ok(matches!(reply, Response::Null).then_some(()))
    })
}

/// Sends transactions until the server is gone.
fn write(address: &str, writer: usize, count: Count) -> Count {
    let mut count = count;
    let Ok(mut client) = Client::connect_within(address, PATIENCE) else { return count };
    loop {
        let mut output = Vec::new();
        for number in count.sent + 1..=count.sent + PIPELINE {
            let starts_anew = number - count.first >= LENGTH_MAX;
            let (last, all) = (format!("last:{writer}"), format!("all:{writer}"));
            let number_text = number.to_string();
            encode_command(&mut output, &[b"MULTI"]);
            encode_command(&mut output, &[b"SET", last.as_bytes(), number_text.as_bytes()]);
            if starts_anew {
                encode_command(&mut output, &[b"DEL", all.as_bytes()]);
                count.first = number;
            }
            encode_command(&mut output, &[b"RPUSH", all.as_bytes(), number_text.as_bytes()]);
            encode_command(&mut output, &[b"EXEC"]);
        }
        count.sent += PIPELINE;
        if client.send(&output).is_err() {
            return count;
        }
        while count.acknowledged < count.sent {
            match client.receive() {
                Ok((Response::Array(_), _)) => count.acknowledged += 1,
                Ok(_) => {}
                Err(_) => return count,
            }
        }
    }
}

fn number(reply: &Response) -> Result<u64> {
    match reply {
        Response::Null => Ok(0),
        Response::Integer(number) => Ok(u64::try_from(*number)?),
        Response::Bulk(text) => Ok(std::str::from_utf8(text)?.parse()?),
        other => bail!("a number was expected, not {other:?}"),
    }
}

/// The last number that is there.
fn check(control: &mut Client, writer: usize, count: &mut Count) -> Result<u64> {
    let (last, all) = (format!("last:{writer}"), format!("all:{writer}"));
    let last = number(&control.call(&[b"GET", last.as_bytes()])?)?;
    let length = number(&control.call(&[b"LLEN", all.as_bytes()])?)?;
    let first = number(&control.call(&[b"LINDEX", all.as_bytes(), b"0"])?)?;
    let tail = number(&control.call(&[b"LINDEX", all.as_bytes(), b"-1"])?)?;
    ensure!(last >= count.acknowledged, "{last} is there, {} was acknowledged", count.acknowledged);
    ensure!(last <= count.sent, "{last} is there, {} was the last that was sent", count.sent);
    ensure!(tail == last, "half of a transaction: SET {last}, RPUSH {tail}");
    let expected = if length == 0 { 0 } else { last - first + 1 };
    ensure!(length == expected, "{length} numbers from {first} to {last}");
    // Where the list begins may be what a transaction set that was not acknowledged.
    count.first = first.max(1);
    Ok(last)
}
