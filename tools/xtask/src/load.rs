//! How long it takes to load an RDB file: Pollux beside redis-server.
//!
//! One file, written here, is what both find in their directories. What is measured is the time from the start of the
//! process until its first command is served, and the CPU time until then. Pollux loads it twice: once to take it over
//! (a copy becomes the first checkpoint of its log), once as its own.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use testkit::client::{Client, Response};
use testkit::random::Random;
use testkit::wait::try_within;
use wire::rdb::save::{Head, Usage, Writer};

use crate::bounds::{Bounds, KEYS_PROMISED, median};
use crate::servers::{Binary, cpu_seconds, resident_bytes, scratch};

const VALUE_BYTES: usize = 64;
/// Loading takes at most this share of the time of redis-server: a checkpoint, and a dump that is also copied.
const CHECKPOINT_SHARE_MAX: f64 = 1.0 / 3.0;
const DUMP_SHARE_MAX: f64 = 1.0 / 2.5;

/// A server that does not answer for so long is given up.
const PATIENCE: Duration = Duration::from_secs(300);
const BETWEEN_LOOKS: Duration = Duration::from_millis(5);
/// Bytes of the file between two writes.
const CHUNK_BYTES: usize = 1 << 20;

/// Measure how long an RDB file takes to load, beside redis-server
///
/// Prints medians: seconds and CPU seconds until the first command is served, and resident memory then.
/// With the default data, fails unless Pollux is 2.5 times as fast, and 3 times with its own checkpoint.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Number of strings
    #[arg(long, default_value_t = KEYS_PROMISED)]
    keys: u64,
    /// Loads by each server
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "--rounds must be positive");
    measure(options, &options.bin.path(root)?, scratch()?.path())
}

/// What one start has cost.
#[derive(Clone, Copy)]
struct Start {
    seconds: f64,
    cpu_seconds: f64,
    resident_bytes: u64,
}

fn measure(options: &Options, bin: &Path, scratch: &Path) -> Result<()> {
    let image = scratch.join("image.rdb");
    write_image(options, &image)?;
    let bytes = fs::metadata(&image)?.len();
    let (mut by_redis, mut taken_over, mut own) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..options.rounds {
        let dir = place(scratch, &image)?;
        by_redis.push(time(options, redis_server(&dir))?);
        fs::remove_dir_all(&dir)?;
        let dir = place(scratch, &image)?;
        taken_over.push(time(options, pollux_server(bin, &dir))?);
        own.push(time(options, pollux_server(bin, &dir))?);
        fs::remove_dir_all(&dir)?;
    }
    println!(
        "{} keys of {VALUE_BYTES} bytes, a file of {bytes} bytes, {} rounds",
        options.keys, options.rounds
    );
    println!("| | s | of redis-server | CPU s | resident MB |");
    println!("|---|---|---|---|---|");
    let redis_seconds = median(by_redis.iter().map(|start| start.seconds));
    let rows = [
        ("redis-server", by_redis, None),
        ("Pollux, taking it over", taken_over, Some(DUMP_SHARE_MAX)),
        ("Pollux", own, Some(CHECKPOINT_SHARE_MAX)),
    ];
    let mut bounds = Bounds::default();
    for (name, starts, share_max) in rows {
        let seconds = median(starts.iter().map(|start| start.seconds));
        let cpu = median(starts.iter().map(|start| start.cpu_seconds));
        let resident = median(starts.iter().map(|start| start.resident_bytes as f64)) / 1e6;
        println!(
            "| {name} | {seconds:.2} | 1/{:.1} | {cpu:.2} | {resident:.0} |",
            redis_seconds / seconds
        );
        if let Some(share_max) = share_max.filter(|_| options.keys >= KEYS_PROMISED) {
            let what = format!("{name}: time relative to redis-server");
            bounds.at_most(&what, seconds / redis_seconds, share_max);
        }
    }
    bounds.verdict()
}

/// A directory that holds the image.
fn place(scratch: &Path, image: &Path) -> Result<PathBuf> {
    let dir = scratch.join("data");
    fs::create_dir(&dir)?;
    // Written anew, so that it is in the page cache for both.
    fs::copy(image, dir.join("dump.rdb"))?;
    Ok(dir)
}

fn redis_server(dir: &Path) -> Command {
    let mut command = Command::new("redis-server");
    command.arg("--dir").arg(dir).args(["--save", "", "--appendonly", "no"]);
    command
}

fn pollux_server(program: &Path, dir: &Path) -> Command {
    let mut command = Command::new(program);
    command.arg("server").arg("--dir").arg(dir).args(["--save", ""]);
    command
}

/// A child that does not outlive the measurement.
struct Started(Child);

impl Drop for Started {
    fn drop(&mut self) {
        // A child that is gone already is what is wanted.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a server, waits until it has loaded, and stops it.
fn time(options: &Options, mut command: Command) -> Result<Start> {
    let port = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    command.args(["--port", &port.to_string()]).stdin(Stdio::null());
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let begun = Instant::now();
    let mut server = Started(command.spawn().context("starting a server")?);
    let address = format!("127.0.0.1:{port}");
    let connect = || -> Result<_> {
        ensure!(server.0.try_wait()?.is_none(), "a server ended at once");
        Ok(Client::connect_within(&address, PATIENCE).ok())
    };
    let mut client = try_within(PATIENCE, BETWEEN_LOOKS, "a server that listens", connect)?;
    // DBSIZE is refused while data is loaded.
    let count = || -> Result<_> {
        match client.call(&[b"DBSIZE"])? {
            Response::Integer(keys) => Ok(Some(keys)),
            Response::Error(_) => Ok(None),
            other => bail!("DBSIZE answers {other:?}"),
        }
    };
    let keys = try_within(PATIENCE, BETWEEN_LOOKS, "the end of loading", count)?;
    let seconds = begun.elapsed().as_secs_f64();
    let pid = server.0.id();
    let start =
        Start { seconds, cpu_seconds: cpu_seconds(pid)?, resident_bytes: resident_bytes(pid)? };
    ensure!(u64::try_from(keys) == Ok(options.keys), "{keys} keys were loaded");
    // It ends without an answer.
    let _ = client.call(&[b"SHUTDOWN", b"NOSAVE"]);
    server.0.wait()?;
    Ok(start)
}

fn write_image(options: &Options, path: &Path) -> Result<()> {
    let mut file = File::create(path)?;
    let mut writer = Writer::new(false);
    writer.aux("redis-ver", b"7.0.15");
    writer.select(0);
    writer.sizes(options.keys, 0);
    let (mut value, mut random) = ([0_u8; VALUE_BYTES], Random::new(1));
    for number in 0..options.keys {
        // The order of a file of redis-server, that of its hash table, is none.
        let key = format!("key:{:012}", number.wrapping_mul(0x9e37_79b1) % (1 << 36));
        value.fill_with(|| random.next_u64().to_le_bytes()[0]);
        let head = Head { key: key.as_bytes(), expire: None, usage: Usage::Unknown };
        writer.string(&head, &value);
        if writer.pending_bytes() >= CHUNK_BYTES {
            file.write_all(&writer.take())?;
        }
    }
    file.write_all(&writer.finish())?;
    Ok(())
}
