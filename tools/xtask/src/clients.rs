//! Whether client libraries get over changes of the master by themselves, and how long each is without a good write.
//!
//! The applications run throughout, each with the one client object that it made at its start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::Signal;
use testkit::followers::{Programs, followers};
use testkit::site::{Site, master, pid, signal};

use crate::servers::Binary;

const STUCK: Duration = Duration::from_secs(10);

/// Measure how long each client library cannot write when the master changes
///
/// Runs an application for each library, in plain and in Sentinel mode. Takes the master away by SIGKILL, by SIGSTOP and by
/// `pollux instance failover`. Fails if an application is stuck for 10 s.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Changes of master of each kind
    #[arg(long, default_value_t = 20)]
    rounds: usize,
    /// A Python with redis-py [default: target/python/bin/python, which ./test makes]
    #[arg(long)]
    python: Option<PathBuf>,
    /// A directory with node_modules/ioredis [default: target/frameworks, which ./test makes]
    #[arg(long)]
    node: Option<PathBuf>,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let (rounds, python, node) = (options.rounds, options.python.clone(), options.node.clone());
    ensure!(rounds > 0, "--rounds must be positive");
    let made = |path: &str| Some(root.join(path)).filter(|path| path.exists());
    let has_library = |folder: &PathBuf| folder.join("node_modules/ioredis").exists();
    let programs = Programs {
        python: python.or_else(|| made("target/python/bin/python")),
        node: node.or_else(|| made("target/frameworks").filter(has_library)),
    };
    let bin = options.bin.path(root)?;
    let site = Site::running(&bin.to_string_lossy(), &[]);
    let followers = followers(&site, &programs);
    let mut gaps: BTreeMap<(&str, &str), Vec<Duration>> = BTreeMap::new();
    for round in 1..=rounds {
        for what in ["kill", "stop", "switchover"] {
            let before = site.wait_ready();
            followers.iter().for_each(|follower| follower.begin());
            match what {
                "kill" => signal(pid(master(&before)), Signal::KILL),
                "stop" => signal(pid(master(&before)), Signal::STOP),
                _ => {
                    site.run(&["instance", "failover", "default"]);
                }
            }
            site.wait_shard("a new master", |shard| {
                shard["master"].is_string() && shard["master"] != before["master"]
            });
            site.wait_ready();
            let mut line = format!("{round:>3} {what:<10}");
            for follower in &followers {
                follower.begin_steady();
                let outage = follower.recovered();
                line += &format!("  {} {} ms", follower.name, outage.gap.as_millis());
                ensure!(outage.gap < STUCK, "{} was stuck: {outage:?}\n{line}", follower.name);
                gaps.entry((what, follower.name)).or_default().push(outage.gap);
            }
            println!("{line}");
        }
    }
    for ((what, name), gaps) in &gaps {
        println!("{what:<10}  {name:<17}  {}", Spread(gaps));
    }
    Ok(())
}

/// Displays the median, the minimum and the maximum of some durations.
struct Spread<'a>(&'a [Duration]);

impl std::fmt::Display for Spread<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut sorted = self.0.to_vec();
        sorted.sort_unstable();
        let (Some(first), Some(last)) = (sorted.first(), sorted.last()) else {
            return f.write_str("nothing measured");
        };
        let median = sorted[sorted.len() / 2];
        write!(
            f,
            "median {} ms, {} to {} ms in {} rounds",
            median.as_millis(),
            first.as_millis(),
            last.as_millis(),
            sorted.len()
        )
    }
}
