//! The differential tester for as long as one likes: `pollux server` beside redis-server.
//!
//! ```text
//!   seed, seed + 1, ... -> a script each -> both servers -> keyspaces compared
//!                                             `- Pollux killed, started from its log, keyspaces compared again
//! ```

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use testkit::client::{Client, Response};
use testkit::differential::{
    Difference, Duel, Gap, Peer, RedisServer, Report, Script, ThroughProxy, left_out,
};

use crate::servers::{Binary, scratch, start_pollux_anywhere};

/// Loading that gets nowhere for so long is a failure.
const STUCK_AFTER: Duration = Duration::from_secs(60);

/// Send random commands to Pollux and redis-server, and compare
///
/// Compares the replies, the keyspaces, and the keyspace of Pollux after a kill and a restart. Fails at a difference, and prints
/// the shortest script that shows the difference. REDIS_SERVER names another program than redis-server. With Redis 8.8 or
/// Valkey 9.1, their newer commands are compared too.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The first seed [default: from the clock]
    #[arg(long, default_value_t = base::clock::unix_ms().0 / 1000, hide_default_value = true)]
    seed: u64,
    /// Commands in all
    #[arg(long, default_value_t = 100_000)]
    commands: usize,
    /// Run for this long, whatever --commands says
    #[arg(long)]
    minutes: Option<u64>,
    /// Commands of one seed
    #[arg(long, default_value_t = 3000)]
    steps: usize,
    /// Collect the differences of all seeds, without shortening their scripts
    #[arg(long = "keep-going", action = clap::ArgAction::Set, default_value_t = false)]
    keeps_going: bool,
    /// Use the proxy of three shards instead. Replies are not compared: each command must get one, and no process may end
    #[arg(long = "proxy", action = clap::ArgAction::Set, default_value_t = false)]
    uses_proxy: bool,
    #[command(flatten)]
    bin: Binary,
}

impl Options {
    /// Whether a run that has sent this many commands is complete.
    fn is_over(&self, started: Instant, commands: usize) -> bool {
        match self.minutes {
            Some(minutes) => started.elapsed() >= Duration::from_secs(60 * minutes),
            None => commands >= self.commands,
        }
    }
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let bin = options.bin.path(root)?;
    if options.uses_proxy {
        return play_through_proxy(&bin, options);
    }
    play(&bin, scratch()?.path(), options)
}

/// Seeds until enough commands were answered, or one was not.
fn play_through_proxy(bin: &Path, options: &Options) -> Result<()> {
    let proxy = ThroughProxy::start(bin.to_str().context("the path of the binary")?);
    let (started, mut commands, mut seeds) = (Instant::now(), 0, 0_u64);
    println!("first seed: {}", options.seed);
    while !options.is_over(started, commands) {
        commands += proxy.play(options.seed + seeds, options.steps)?;
        seeds += 1;
        if seeds.is_multiple_of(10) {
            println!("{commands} commands, {seeds} seeds");
        }
    }
    let took = started.elapsed();
    println!("{commands} commands of {seeds} seeds in {took:.0?}: all answered, no process ended");
    Ok(())
}

/// Seeds until enough commands were said or something differs.
fn play(bin: &Path, scratch: &Path, options: &Options) -> Result<()> {
    let redis = RedisServer::start().context("starting redis-server")?;
    let peer = Peer::at(&redis.address())?;
    let mut pollux = start_pollux_anywhere(bin, scratch)?;
    let started = Instant::now();
    let (mut sum, mut seed, mut restarts) = (Report::default(), options.seed, 0);
    let mut slowest = Duration::ZERO;
    println!("first seed: {seed}");
    while !options.is_over(started, sum.commands) {
        let duel = Duel { redis: redis.address(), pollux: format!("127.0.0.1:{}", pollux.port) };
        let script = Script::generate_for(peer, seed, options.steps);
        let report = duel.run(&script).with_context(|| format!("seed {seed}"))?;
        if options.keeps_going {
            report.differences.iter().for_each(|found| println!("{found}\n"));
        } else if let Some(found) = report.differences.first() {
            println!("{}", explain(&duel, &script, found)?);
            bail!("seed {seed} shows a difference");
        }
        sum.add(report);
        // Killed: what was answered is in the log.
        drop(pollux);
        pollux = start_pollux_anywhere(bin, scratch)?;
        restarts += 1;
        let duel = Duel { pollux: format!("127.0.0.1:{}", pollux.port), ..duel };
        slowest = slowest.max(wait_until_loaded(&duel.pollux)?);
        if let Some(found) = duel.compare_keyspace()? {
            println!("{found}");
            ensure!(options.keeps_going, "seed {seed}: the keyspace differs after a restart");
            sum.differences.push(found);
        }
        seed += 1;
        if (seed - options.seed).is_multiple_of(10) {
            println!("{} commands, {} seeds", sum.commands, seed - options.seed);
        }
    }
    ensure!(sum.successes * 2 > sum.commands, "most commands failed: {sum:?}");
    println!(
        "{} commands of {} seeds in {:.0?}: {} succeeded, {} served to waiting clients, {} keys compared, {} payloads \
         exchanged and {} compared, {restarts} restarts from the log, of which the slowest took {slowest:.1?}",
        sum.commands,
        seed - options.seed,
        started.elapsed(),
        sum.successes,
        sum.served,
        sum.compared.keys,
        sum.compared.exchanged,
        sum.compared.payloads
    );
    for (reason, count) in &sum.known {
        println!("known, {count} times: {reason}");
    }
    report_coverage(&sum);
    ensure!(sum.differences.is_empty(), "{} differences", sum.differences.len());
    Ok(())
}

/// Totals, and everything that was not answered, with the reason.
fn report_coverage(sum: &Report) {
    for (what, of_options) in [("commands", false), ("options", true)] {
        let [all, said, answered] = sum.coverage.totals(of_options);
        println!(
            "{what}: {all} in the grammar, {said} said, {answered} answered not only with errors"
        );
    }
    let gaps = sum.coverage.gaps();
    let print = |title: &str, is_meant: &dyn Fn(&&Gap) -> bool| {
        let found: Vec<String> = gaps
            .iter()
            .filter(is_meant)
            .map(|gap| match gap.reason {
                Some(reason) => format!("{} ({reason})", gap.what),
                None => gap.what.clone(),
            })
            .collect();
        println!(
            "{title}: {}",
            if found.is_empty() { "none".to_owned() } else { found.join(", ") }
        );
    };
    print("never said", &|gap| !gap.is_said);
    print("only refused, for a reason", &|gap| gap.is_said && gap.reason.is_some());
    print("only refused, by chance", &|gap| gap.is_said && gap.reason.is_none());
    let left_out: Vec<String> = left_out().map(|(what, why)| format!("{what} ({why})")).collect();
    println!("left out: {}", left_out.join(", "));
}

/// Waits as long as loading goes on, however slow the machine is; how long it took.
fn wait_until_loaded(address: &str) -> Result<Duration> {
    let mut client = Client::connect(address)?;
    let begun = Instant::now();
    let (mut moved, mut loaded) = (begun, None);
    while let Response::Error(error) = client.call(&[b"PING"])? {
        ensure!(error.starts_with("LOADING"), "pollux answers after a restart: {error}");
        let info = client.call(&[b"INFO", b"persistence"])?;
        let info = String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).into_owned();
        let bytes = info.lines().find_map(|line| line.strip_prefix("loading_loaded_bytes:"));
        if bytes != loaded.as_deref() {
            (moved, loaded) = (Instant::now(), bytes.map(str::to_owned));
        }
        ensure!(moved.elapsed() < STUCK_AFTER, "pollux is stuck loading:\n{info}");
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(begun.elapsed())
}

/// The difference, and the shortest script found that shows it.
fn explain(duel: &Duel, script: &Script, found: &Difference) -> Result<String> {
    let (shortest, shown) = duel.shrink(script, found)?;
    Ok(format!("{found}\n\nshortest script:\n{shortest}{shown}"))
}
