//! A cache with default settings writes many times the size of its disk.
//! No write may be refused, memory must stay bounded, and the recovery window in the status must be restorable.
//!
//! The cache evicts keys, so the ledger cannot check its data. The check uses the key `last`, which identifies the newest page.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use base::UnixMs;
use base::calendar::DateTime;
use base::clock::unix_ms;
use testkit::client::{Client, Response};
use testkit::cluster::list;
use testkit::random::Random;
use testkit::site::pid;

use super::host::{Host, Shape};
use super::{Figures, Setup};
use crate::servers::resident_bytes;

const MIB: u64 = 1 << 20;
const MAXMEMORY: u64 = 100 * MIB;
const DISK_BYTES: u64 = 2_000_000_000;
/// One page of this size every `PAGE_EVERY` makes 10 MB a second.
const PAGE_BYTES: usize = 100_000;
const PAGE_EVERY: Duration = Duration::from_millis(10);
/// The allowance for the replication backlog and the log buffer.
/// A node's memory bound is 1.3 * `maxmemory` + its idle size + this allowance.
const LOG_MEMORY_BYTES: u64 = 48 * MIB;
/// A restore may miss its time by this much, because a snapshot records its time in whole seconds.
const TOLERANCE_MS: u64 = 2_000;

pub(super) fn standard(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    play(setup, figures, "--edition standard", MAXMEMORY)
}

pub(super) fn cluster(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    play(setup, figures, "--edition cluster --shards 2", MAXMEMORY / 2)
}

fn play(setup: &Setup<'_>, figures: &mut Figures, edition: &str, maxmemory: u64) -> Result<()> {
    let flags =
        &[edition, &format!("--set maxmemory={maxmemory} --set maxmemory-policy=allkeys-lru")];
    let shape = Shape { flags, disk_bytes: Some(DISK_BYTES), writers: 0, ..Shape::STANDARD };
    shape.play(setup, |host| {
        let written = write_pages(host, setup.size.time(20))?;
        figures.add_time("longest write", written.longest);
        figures.add("least free disk, MiB", written.least_free_bytes as f64 / MIB as f64);
        figures.add("idle node, MiB", written.idle_bytes as f64 / MIB as f64);
        figures.add("largest node, MiB", written.largest_bytes as f64 / MIB as f64);
        restore_window(host, figures, &written)?;
        let bound = maxmemory * 13 / 10 + written.idle_bytes + LOG_MEMORY_BYTES;
        figures.check_largest("largest node, MiB", bound as f64 / MIB as f64)
    })
}

#[derive(Default)]
struct Written {
    /// When each page was acknowledged.
    times: Vec<UnixMs>,
    longest: Duration,
    least_free_bytes: u64,
    /// Resident memory of the largest node, before the writes and at its peak.
    idle_bytes: u64,
    largest_bytes: u64,
}

fn page(number: u64) -> Vec<u8> {
    Random::new(number).bytes(PAGE_BYTES)
}

fn write_pages(host: &Host<'_>, time: Duration) -> Result<Written> {
    let instance = host.wait_ready();
    let nodes = list(&instance["shards"]).iter().flat_map(|shard| list(&shard["nodes"]));
    let largest =
        || nodes.clone().try_fold(0, |most, node| anyhow::Ok(resident_bytes(pid(node))?.max(most)));
    let (mut client, begun) = (host.client()?, Instant::now());
    let mut written =
        Written { idle_bytes: largest()?, least_free_bytes: u64::MAX, ..Written::default() };
    for number in 0..u32::try_from(time.as_millis() / PAGE_EVERY.as_millis())? {
        let (key, page, sent) = (format!("page:{number}"), page(number.into()), Instant::now());
        for (key, value) in [(key.as_str(), &page[..]), ("last", number.to_string().as_bytes())] {
            let reply = client.call(&[b"SET", key.as_bytes(), value])?;
            ensure!(matches!(reply, Response::Simple(_)), "after {:?}: {reply:?}", begun.elapsed());
        }
        written.times.push(unix_ms());
        written.longest = written.longest.max(sent.elapsed());
        if number % 10 == 0 {
            let disk = rustix::fs::statvfs(host.site.data())?;
            written.least_free_bytes = written.least_free_bytes.min(disk.f_bavail * disk.f_frsize);
            written.largest_bytes = written.largest_bytes.max(largest()?);
        }
        thread::sleep((PAGE_EVERY * number).saturating_sub(begun.elapsed()));
    }
    Ok(written)
}

/// Restores the beginning, the middle and the end of the recovery window.
fn restore_window(host: &mut Host<'_>, figures: &mut Figures, written: &Written) -> Result<()> {
    let [UnixMs(first), .., UnixMs(end)] = written.times[..] else { bail!("nothing was written") };
    for percent in [0, 50, 100] {
        let instance = host.wait("the last write in the archive", |instance| {
            instance["recovery"]["to_ms"].as_u64() > Some(end + TOLERANCE_MS)
        });
        let recovery = &instance["recovery"];
        ensure!(list(&recovery["gaps"]).is_empty(), "the window has gaps: {recovery}");
        let from = recovery["from_ms"].as_u64().context("there is no window")?;
        let window_ms = end.saturating_sub(from);
        figures.add("recovery window, s", window_ms as f64 / 1000.0);
        let at = UnixMs(from + window_ms * percent / 100);
        let newest = host.restore(&format!("--at {}", DateTime::of(at)), newest_page)?;
        // In a short run the window begins before the first write, and that copy is empty.
        let restored = match newest {
            None => UnixMs(first),
            Some((number, found)) => {
                ensure!(found == Response::Bulk(page(number)), "page {number} is wrong");
                written.times[usize::try_from(number)?]
            }
        };
        let tolerance_ms = TOLERANCE_MS + u64::try_from(written.longest.as_millis())?;
        let is_near = restored.0.abs_diff(at.0.clamp(first, end)) <= tolerance_ms;
        ensure!(is_near, "the restored data is of {}", DateTime::of(restored));
    }
    Ok(())
}

/// The number and the value of the newest page; `None` if there is no data.
fn newest_page(client: &mut Client) -> Result<Option<(u64, Response)>> {
    let number = match client.say("GET last") {
        Response::Null => return Ok(None),
        Response::Bulk(last) => String::from_utf8(last)?.parse()?,
        other => bail!("GET last: {other:?}"),
    };
    Ok(Some((number, client.say(&format!("GET page:{number}")))))
}
