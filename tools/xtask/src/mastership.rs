//! How long a change of master takes, and what it costs: measured on `pollux up` under write load.
//!
//! ```text
//!   failover    signal to the master ----> first good write on the same port ----> old master in sync again
//!   switchover  the writers' longest wait around the command; lost writes, judged at the end
//! ```
//!
//! Writers at full speed run throughout, so a failover happens with replication busy and its loss is counted.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use base::Durability;
use rustix::process::Signal;
use testkit::client::Client;
use testkit::oracle::{Oracle, judge};
use testkit::site::{Site, discarded_ops, master, node_of, pid, signal};
use testkit::wait::{DEADLINE, within};
use wire::resp::response::Response;

use crate::bounds::{Bounds, median};
use crate::servers::Binary;

/// Pause of the prober between two attempts.
const PROBE: Duration = Duration::from_millis(1);
/// Writes before each round. The bound on the return of the old master holds only for this little data.
const WRITES: u64 = 2_000;
/// Bound on the median time from SIGKILL to the first good write.
const KILLED_SECONDS_MAX: f64 = 1.0;
/// Bound on the longest time until a killed master is in sync again.
const RETURN_SECONDS_MAX: f64 = 5.0;
/// Bound on the longest time from SIGSTOP to the first good write.
const STOPPED_SECONDS_MAX: f64 = 5.0;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Changes of master [default: 20 failovers, 50 switchovers]
    #[arg(long)]
    rounds: Option<usize>,
    /// Connections that write without a pause
    #[arg(long, default_value_t = 4)]
    writers: usize,
    /// Writes before each round; many writes make a long log, which the old master has to load
    #[arg(long, default_value_t = WRITES)]
    writes: u64,
    /// The signal that the master gets in a failover
    #[arg(long, default_value = "kill", value_parser = ["kill", "stop"])]
    signal: String,
    /// With sync or strict, no acknowledged write may be lost
    #[arg(long, default_value = "async")]
    durability: Durability,
    #[command(flatten)]
    bin: Binary,
}

impl Options {
    fn start(&self, root: &Path) -> Result<(Site, Oracle)> {
        ensure!(self.rounds != Some(0) && self.writers > 0, "numbers must be positive");
        let bin = self.bin.path(root)?;
        let site = Site::running(&bin.to_string_lossy(), &[]);
        let oracle = Oracle::start(&site.endpoint(), self.writers);
        if self.durability.waits() {
            let durability = self.durability.to_string();
            site.run(&["instance", "set", "default", "--durability", &durability]);
        }
        Ok((site, oracle))
    }
}

pub(crate) fn failover(root: &Path, options: &Options) -> Result<()> {
    let is_kill = options.signal == "kill";
    let (site, oracle) = options.start(root)?;
    let mut syncs = Syncs::default();
    let (mut writes, mut returns) = (Vec::new(), Vec::new());
    println!("round  old master  first good write  in sync again  by       discarded ops");
    for round in 1..=options.rounds.unwrap_or(20) {
        oracle.wait_for(options.writes);
        let before = site.wait_ready();
        let old = master(&before);
        let begin = Instant::now();
        signal(pid(old), if is_kill { Signal::KILL } else { Signal::STOP });
        first_good_write(&site, &old["id"])?;
        let write = begin.elapsed();
        let after = site.wait_shard("the old master in sync again", |shard| {
            let node = node_of(shard, &old["id"]);
            shard["master"] != old["id"]
                && node["pid"] != old["pid"]
                && node["state"] == "in-sync"
                && node["in_sync"] == true
        });
        let back = begin.elapsed();
        let by = syncs.newest(&site, pid(master(&after)))?;
        println!(
            "{round:>5}  {:<10}  {:>13} ms  {:>10} ms  {by:<7}  {:>13}",
            old["id"].as_str().unwrap_or_default(),
            write.as_millis(),
            back.as_millis(),
            discarded_ops(&after) - discarded_ops(&before),
        );
        writes.push(write);
        returns.push(back);
    }
    println!("first good write: {}", Spread(&writes));
    println!("in sync again:    {}", Spread(&returns));
    let accounts = oracle.stop();
    let verdict = judge(&mut site.client(), &accounts);
    let told = discarded_ops(&site.wait_ready());
    let acknowledged: usize = accounts.iter().map(|account| account.acknowledged.len()).sum();
    println!(
        "of {acknowledged} acknowledged writes {} are lost, the status admits to {told} discarded ops; {verdict:?}",
        verdict.lost
    );
    ensure!(verdict.lost <= told, "a loss that nobody was told of");
    ensure!(verdict.lost == 0 || !options.durability.waits(), "a loss where none may be");
    ensure!(verdict.doubled + verdict.reordered + verdict.invented == 0, "history is wrong");
    let longest = |times: &[Duration]| times.iter().max().map_or(0.0, Duration::as_secs_f64);
    let mut bounds = Bounds::default();
    if is_kill {
        let median = median(writes.iter().map(Duration::as_secs_f64));
        bounds.at_most("median seconds to the first good write", median, KILLED_SECONDS_MAX);
    } else {
        bounds.at_most("seconds to the first good write", longest(&writes), STOPPED_SECONDS_MAX);
    }
    if is_kill && options.writes <= WRITES {
        bounds.at_most("seconds until in sync again", longest(&returns), RETURN_SECONDS_MAX);
    }
    bounds.verdict()
}

pub(crate) fn switchover(root: &Path, options: &Options) -> Result<()> {
    let (site, oracle) = options.start(root)?;
    let (mut gaps, mut times) = (Vec::new(), Vec::new());
    println!("round  new master  longest wait of a writer     command");
    for round in 1..=options.rounds.unwrap_or(50) {
        oracle.wait_for(options.writes);
        let before = site.wait_ready();
        oracle.take_longest_gap();
        let begin = Instant::now();
        site.run_line("instance failover default");
        let command = begin.elapsed();
        let after = site.wait_ready();
        ensure!(after["master"] != before["master"], "round {round}: the master did not move");
        oracle.wait_for(options.writes);
        let gap = oracle.take_longest_gap();
        println!(
            "{round:>5}  {:<10}  {:>21} ms  {:>7} ms",
            after["master"].as_str().unwrap_or_default(),
            gap.as_millis(),
            command.as_millis()
        );
        gaps.push(gap);
        times.push(command);
    }
    println!("longest wait: {}", Spread(&gaps));
    println!("command:      {}", Spread(&times));
    let accounts = oracle.stop();
    let verdict = judge(&mut site.client(), &accounts);
    let acknowledged: usize = accounts.iter().map(|account| account.acknowledged.len()).sum();
    let refused: u64 = accounts.iter().map(|account| account.refused).sum();
    println!(
        "of {acknowledged} acknowledged writes {} are lost; {refused} refused; {verdict:?}",
        verdict.lost
    );
    ensure!(verdict.is_clean(), "a switchover must lose nothing");
    Ok(())
}

/// Returns when a new connection to the endpoint has written something, to another process than the one that was
/// signalled: a stopped one still accepts connections into its backlog, but answers none.
fn first_good_write(site: &Site, old: &serde_json::Value) -> Result<()> {
    let written = within(DEADLINE, PROBE, "a good write", || {
        let attempt = Client::connect_within(&site.endpoint(), Duration::from_millis(100))
            .and_then(|mut client| client.call(&[b"SET", b"probe", b"1"]));
        matches!(attempt, Ok(Response::Simple(_))).then_some(())
    });
    written.with_context(|| {
        format!("nobody followed {old} at the endpoint\n{}", site.everything_printed())
    })
}

/// Full and partial syncs that each master process has served, by its own count.
#[derive(Default)]
struct Syncs {
    known: BTreeMap<u32, (u64, u64)>,
}

impl Syncs {
    /// What the newest sync with the master `pid` was.
    fn newest(&mut self, site: &Site, pid: u32) -> Result<&'static str> {
        let mut client = site.client();
        let mut field = |name: &str| client.info_field::<u64>("stats", name);
        let now = (field("sync_full")?, field("sync_partial_ok")?);
        let (full, partial) = self.known.insert(pid, now).unwrap_or_default();
        Ok(match (now.0 > full, now.1 > partial) {
            (true, _) => "full",
            (false, true) => "partial",
            (false, false) => "-",
        })
    }
}

/// Median and extremes.
pub(crate) struct Spread<'a>(pub(crate) &'a [Duration]);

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
