//! `cargo xtask keep-together`: the cost of moving a queue into one shard and back, and the gain.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testkit::client::{Client, Response};
use testkit::cluster::{Instance, running};
use testkit::oracle::{Oracle, Work, judge};
use testkit::site::Site;

use crate::servers::{Binary, cpu_seconds};

/// Adds a job and finishes the job. As in job queues, the key of the job is not declared.
const JOB: &str = "local job = 'bull:job' .. redis.call('incr', KEYS[1]) \
                   redis.call('hset', job, 'data', 'x') redis.call('lpush', KEYS[2], job) \
                   return redis.call('del', redis.call('rpop', KEYS[2]))";
const JOBS: u32 = 5000;

/// Measure a change of keep-together on three shards with replicas
///
/// Clients write to keys of the queue meanwhile. Fails if a client gets an error, or if a key or a write is lost.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Keys of the instance; a tenth of them belongs to the queue
    #[arg(long, default_value_t = 1_000_000)]
    keys: usize,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    // The jobs would form their group again.
    let site = start(&options.bin.path(root)?, options.keys, &["--set", "keep-together-auto=no"])?;
    let instance = Instance::ready(&site, "default");
    let (mut client, pids) =
        (instance.client(), [site.pids_of("node"), instance.proxies()].concat());
    println!("| keep-together | time of the change | longest pause | a job afterwards, CPU µs |");
    println!("|---|---|---|---|");
    for (number, groups) in ["bull:*", ""].into_iter().enumerate() {
        let (took, pause) = change(&instance, number, groups)?;
        println!(
            "| `'{groups}'` | {took:.1?} | {pause:.0?} | {:.0} |",
            job_micros(&mut client, &pids)?
        );
    }
    Ok(())
}

/// The time in which the queue moves into one shard.
pub(crate) fn time(binary: &Path, keys: usize) -> Result<Duration> {
    let site = start(binary, keys, &[])?;
    Ok(change(&Instance::ready(&site, "default"), 0, "bull:*")?.0)
}

fn start(binary: &Path, keys: usize, more: &[&str]) -> Result<Site> {
    let options = [&["--shards", "3", "--proxies", "1"], more].concat();
    let site = running(&binary.to_string_lossy(), &options);
    fill(&mut site.client(), keys)?;
    Ok(site)
}

/// Returns the time of the change, and the longest pause of a client.
fn change(instance: &Instance<'_>, number: usize, groups: &str) -> Result<(Duration, Duration)> {
    let (site, mut client) = (instance.site, instance.client());
    let tasks =
        instance.keys(&format!("bull:list{number}")).into_iter().map(|key| (key, Work::Count));
    let oracle =
        Oracle::start_rounds(std::slice::from_ref(&instance.endpoint), vec![tasks.collect()]);
    oracle.wait_for(100);
    let (size, _, begun) = (client.say("DBSIZE"), oracle.take_longest_gap(), Instant::now());
    ensure!(
        site.begin(&["instance", "set", "default", &format!("keep-together={groups}")])
            .wait_with_output()?
            .status
            .success()
    );
    let took = begun.elapsed();
    oracle.wait_for(100);
    let (pause, accounts) = (oracle.take_longest_gap(), oracle.stop());
    ensure!(accounts.iter().all(|it| it.last_refusal.is_none()), "a client has got an error");
    ensure!(
        judge(&mut client, &accounts).is_clean() && client.say("DBSIZE") == size,
        "data is lost"
    );
    Ok((took, pause))
}

fn fill(client: &mut Client, keys: usize) -> Result<()> {
    let pair = |number: usize| {
        format!(
            " {}:{number} {number:064}",
            if number.is_multiple_of(10) { "bull" } else { "user" }
        )
    };
    for first in (0..keys).step_by(1000) {
        let reply = client
            .say(&format!("MSET{}", (first..keys.min(first + 1000)).map(pair).collect::<String>()));
        ensure!(matches!(reply, Response::Simple(_)), "MSET replies {reply:?}");
    }
    Ok(())
}

/// The CPU time of these processes for one job.
fn job_micros(client: &mut Client, pids: &[u32]) -> Result<f64> {
    let used = || pids.iter().map(|pid| cpu_seconds(*pid)).sum::<Result<f64>>();
    let before = used()?;
    for _ in 0..JOBS {
        let reply = client.call(&["EVAL", JOB, "2", "bull:id", "bull:wait"].map(str::as_bytes))?;
        ensure!(reply == Response::Integer(1), "the script replies {reply:?}");
    }
    Ok((used()? - before) * 1e6 / f64::from(JOBS))
}
