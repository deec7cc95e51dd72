//! A cache with default settings that takes many times its disk in writes, and is then restored from what its archive has kept.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, bail, ensure};
use base::UnixMs;
use base::calendar::DateTime;
use base::clock::unix_ms;
use testkit::client::{Client, Response};
use testkit::cluster::list;
use testkit::ports::free_address;
use testkit::random::Random;
use testkit::site::{Site, pid};
use testkit::wait::eventually;

use crate::servers::{Binary, resident_bytes};

const MB: u64 = 1 << 20;
const MAXMEMORY: u64 = 100 * MB;
const VALUE_BYTES: usize = 100_000;
/// What a node may have in memory beside 1.3 times `maxmemory` and its idle size: the newest records for replicas, and the log buffer.
const LOG_MEMORY_BYTES: u64 = 48 * MB;
/// A restore to a time may be off by this much: an image names its time in whole seconds.
const TOLERANCE_MS: u64 = 2_000;

/// Write to a cache of 100 MB on a small disk, and restore its recovery window
///
/// Runs `pollux up` with default settings on a tmpfs. Fails if a write is refused, if a node takes more than 1.3 times `maxmemory` plus
/// its fixed part, or if the begin, the middle or the end of the window that the status names cannot be restored. Needs root.
#[derive(clap::Args)]
pub(crate) struct Options {
    #[arg(long, default_value_t = 20)]
    minutes: u64,
    /// Megabytes written in a second
    #[arg(long, default_value_t = 10)]
    rate: u64,
    /// Megabytes of the disk
    #[arg(long, default_value_t = 2_000)]
    disk: u64,
    /// More than 1: the cluster edition
    #[arg(long, default_value_t = 1)]
    shards: u64,
    #[command(flatten)]
    bin: Binary,
}

/// A tmpfs that is unmounted when dropped.
struct Mount(PathBuf);

impl Mount {
    fn new(path: PathBuf, megabytes: u64) -> Result<Mount> {
        fs::create_dir(&path)?;
        let options = format!("size={},mode=700", megabytes * 1_000_000);
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "tmpfs"])
            .arg(&path)
            .status()?;
        ensure!(mounted.success(), "cannot mount a tmpfs");
        Ok(Mount(path))
    }

    fn free_bytes(&self) -> Result<u64> {
        let system = rustix::fs::statvfs(&self.0)?;
        Ok(system.f_bavail * system.f_frsize)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // The task has its result already.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

fn value(number: u64) -> Vec<u8> {
    Random::new(number).bytes(VALUE_BYTES)
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    ensure!(options.rate > 0 && options.shards > 0, "--rate and --shards: at least 1");
    let mut site = Site::new(&options.bin.path(root)?.to_string_lossy());
    let disk = Mount::new(site.data(), options.disk)?;
    let outcome = play(&mut site, &disk, options);
    if outcome.is_err() {
        println!("{}", site.everything_printed());
    }
    site.kill_all();
    outcome
}

fn play(site: &mut Site, disk: &Mount, options: &Options) -> Result<()> {
    let (port, maxmemory) = (site.port(), MAXMEMORY / options.shards);
    let mut line =
        format!("--port {port} --set maxmemory={maxmemory} --set maxmemory-policy=allkeys-lru");
    if options.shards > 1 {
        line += &format!(" --edition cluster --shards {}", options.shards);
    }
    site.up(&Vec::from_iter(line.split(' ')));
    let instance = site.wait_instance("default", "in sync", |it| {
        !list(&it["shards"]).is_empty() && list(&it["shards"]).iter().all(testkit::site::is_in_sync)
    });
    let nodes = list(&instance["shards"]).iter().flat_map(|shard| list(&shard["nodes"]));
    let nodes: Vec<u32> = nodes.map(pid).collect();
    let largest =
        || nodes.iter().try_fold(0, |most, pid| anyhow::Ok(resident_bytes(*pid)?.max(most)));
    let mut client = site.client();
    eventually("the first write", || {
        matches!(client.say("SET last 0"), Response::Simple(_)).then_some(())
    });
    let (idle, begun) = (largest()?, Instant::now());
    let (mut resident, mut free, mut longest) = (idle, u64::MAX, Duration::ZERO);
    let per_second = options.rate * 1_000_000 / VALUE_BYTES as u64;
    let mut times = Vec::new();
    for number in 0..options.minutes * 60 * per_second {
        let (key, value, sent) = (format!("page:{number}"), value(number), Instant::now());
        for (key, value) in [(key.as_str(), &value[..]), ("last", number.to_string().as_bytes())] {
            let reply = client.call(&[b"SET", key.as_bytes(), value])?;
            ensure!(matches!(reply, Response::Simple(_)), "after {:?}: {reply:?}", begun.elapsed());
        }
        times.push(unix_ms());
        longest = longest.max(sent.elapsed());
        if number % 10 == 0 {
            (resident, free) = (resident.max(largest()?), free.min(disk.free_bytes()?));
        }
        thread::sleep(
            Duration::from_millis(number * 1000 / per_second).saturating_sub(begun.elapsed()),
        );
    }
    let bound = maxmemory * 13 / 10 + idle + LOG_MEMORY_BYTES;
    println!(
        "{} MB in {:.0?}, no write refused; longest wait {longest:.0?}; least free disk {} MiB; largest node {} MiB (idle {}, bound {})",
        times.len() * VALUE_BYTES / 1_000_000,
        begun.elapsed(),
        free / MB,
        resident / MB,
        idle / MB,
        bound / MB,
    );
    let end = *times.last().context("nothing was written")?;
    site.wait_instance("default", "the last write is archived", |it| {
        it["recovery"]["to_ms"].as_u64() > Some(end.0 + TOLERANCE_MS)
    });
    println!("{}", site.run_line("status"));
    for percent in [0, 50, 100] {
        let instance = site.instance("default").context("no status")?;
        let recovery = &instance["recovery"];
        ensure!(list(&recovery["gaps"]).is_empty(), "the window has gaps: {recovery}");
        let from = recovery["from_ms"].as_u64().context("there is no window")?;
        let at = UnixMs(from + end.0.saturating_sub(from) * percent / 100);
        let restored_at = times[restore(site, at)?];
        ensure!(
            restored_at.0.abs_diff(at.0.min(end.0))
                <= TOLERANCE_MS + u64::try_from(longest.as_millis())?,
            "the data is of {}",
            DateTime::of(restored_at)
        );
        println!(
            "restored {}, {} s before the last write",
            DateTime::of(at),
            end.0.saturating_sub(at.0) / 1000
        );
    }
    ensure!(resident <= bound, "a node took too much memory");
    Ok(())
}

/// Restores a moment as a new instance, and checks its newest value. Returns the number of that value.
fn restore(site: &Site, at: UnixMs) -> Result<usize> {
    let address = free_address();
    site.run_line(&format!(
        "restore default --at {} --as copy --port {}",
        DateTime::of(at),
        address.port()
    ));
    let mut client = Client::connect(&address.to_string())?;
    let Response::Bulk(last) = client.say("GET last") else { bail!("the copy has no data") };
    let number: u64 = String::from_utf8(last)?.parse()?;
    ensure!(
        client.say(&format!("GET page:{number}")) == Response::Bulk(value(number)),
        "value {number} is wrong"
    );
    site.run_line("instance delete copy --now --yes");
    site.run_line("instance erase copy --yes");
    Ok(usize::try_from(number)?)
}
