//! Slots move between shards, and one process after the other fails in the middle of it, while clients write.
//!
//! ```text
//!   round:  clients --> 3 shards become 4, or 4 become 3 --> a move is at the stage: kill or stop --> everything is in its place
//!                                                                                              '--> compare, delete, next round
//! ```

use std::path::Path;
use std::slice;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base::Durability;
use testkit::client::Client;
use testkit::cluster::running;
use testkit::dataset::Dataset;
use testkit::moves::{Blow, Case, Part, Stage, scale, wait_spread};
use testkit::oracle::Account;
use testkit::random::Random;
use testkit::site::Site;
use testkit::wait::{DEADLINE, within};
use testkit::workload::{Held, Seen, Workload, look};

use crate::servers::Binary;

/// Numbers of shards by turns.
const SHARDS: [usize; 2] = [3, 4];

/// What all masters may use beyond half as much again as at first, when the data is the same.
const MEMORY_MARGIN_BYTES: u64 = 64 << 20;

const MIB: u64 = 1 << 20;

const HEADER: &str = "\
case                                  struck     time   writes  longest pause  errors     lost   memory";

/// Kill or stop each process at each stage of a slot move, under load
///
/// Scales an instance between 3 and 4 shards while clients write. Fails if an acknowledged write is lost or doubled, if a slot has
/// no owner or two, or if keys or memory stay behind. The name of a case has a stage (copying, following, fenced, dropping), a process
/// (giving or taking master or replica, proxy, agent, config server), and killed or stopped.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Number of cases [default: each process at each stage, 28]
    #[arg(long)]
    rounds: Option<usize>,
    /// With more keys a stage lasts longer, and is hit more often
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Only cases whose name contains this word
    #[arg(long)]
    only: Option<String>,
    /// With async a failover may lose writes, and the table says how many
    #[arg(long, default_value = "sync")]
    durability: Durability,
    /// Seed of the order of the cases
    #[arg(long, default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let cases = cases(options.only.as_deref().unwrap_or_default(), options.seed);
    ensure!(!cases.is_empty(), "no case has this word in its name");
    let binary = options.bin.path(root)?;
    let shape = ["--shards", "3", "--proxies", "2", "--config-servers", "3"];
    let site = running(&binary.to_string_lossy(), &shape);
    let durability = options.durability.to_string();
    site.run(&["instance", "set", "default", "--durability", &durability]);
    measure(&site, options, &cases)
}

/// Each part at each stage, killed or stopped by turns, and then the other way round.
fn cases(only: &str, seed: u64) -> Vec<Case> {
    let mut order: Vec<(Stage, Part)> =
        Stage::ALL.iter().flat_map(|stage| Part::ALL.map(|part| (*stage, part))).collect();
    let mut random = Random::new(seed);
    for at in (1..order.len()).rev() {
        order.swap(at, random.between(0, at));
    }
    let blows = [[Blow::Killed, Blow::Stopped], [Blow::Stopped, Blow::Killed]];
    let all = blows.iter().flat_map(|blows| order.iter().zip(blows.iter().cycle()));
    let all = all.map(|((stage, part), blow)| Case { stage: *stage, part: *part, blow: *blow });
    all.filter(|case| case.to_string().contains(only)).collect()
}

/// Number of cases that differ in more than the signal.
fn kinds(cases: &[Case]) -> usize {
    let is_new = |(at, case): &(usize, &Case)| {
        cases[..*at].iter().all(|other| (other.stage, other.part) != (case.stage, case.part))
    };
    cases.iter().enumerate().filter(is_new).count()
}

fn measure(site: &Site, options: &Options, cases: &[Case]) -> Result<()> {
    let rounds = options.rounds.unwrap_or_else(|| kinds(cases));
    let dataset = Dataset { keys: options.keys, fields: 0 };
    dataset.fill(&mut site.client());
    let first_bytes = wait_spread(site).used_bytes;
    let bytes_max = first_bytes + first_bytes / 2 + MEMORY_MARGIN_BYTES;
    println!("{} keys, durability {}\n\n{HEADER}", dataset.keys, options.durability);
    let (mut struck, mut lost) = (0, 0);
    for (round, case) in cases.iter().cycle().take(rounds).enumerate() {
        let shards = SHARDS[(round + 1) % SHARDS.len()];
        let workload = Workload::start(&site.endpoint(), &format!("round-{round}"), 1);
        workload.go_on();
        workload.oracle.take_longest_gap();
        let outcome = scale(site, shards, *case);
        workload.go_on();
        let pause = workload.oracle.take_longest_gap();
        let seen = workload.stop();
        let held = look(&mut site.client(), dataset, slice::from_ref(&seen));
        delete(&mut site.client(), &seen)?;
        let used_bytes = wait_memory(site, bytes_max)?;
        println!(
            "{:<37} {:>6} {:>6.1} s {:>8} {:>11} ms {:>7} {:>8} {:>4} MiB",
            case.to_string(),
            if outcome.was_struck { "yes" } else { "no" },
            outcome.time.as_secs_f64(),
            seen.accounts.iter().map(|account| account.acknowledged.len()).sum::<usize>(),
            pause.as_millis(),
            seen.error_count(),
            held.verdict.lost,
            used_bytes / MIB,
        );
        let is_good = is_good(&held, options.durability);
        ensure!(is_good, "not everything is there once: {held:?}\n{}", site.everything_printed());
        struck += usize::from(outcome.was_struck);
        lost += held.verdict.lost;
    }
    let durability = options.durability;
    println!("\n{struck} of {rounds} processes were struck; {lost} writes lost with {durability}");
    if struck < rounds {
        println!(
            "the other stages were over before they were seen: with more --keys they last longer"
        );
    }
    Ok(())
}

/// Without a promise for each write a failover may lose the last ones, and nothing else.
fn is_good(held: &Held, durability: Durability) -> bool {
    let Held { verdict, missing, .. } = held;
    held.is_clean()
        || !durability.waits() && *missing == 0 && verdict.doubled == 0 && verdict.invented == 0
}

/// Removes what the clients of a round wrote, so that the next one has the same data to move.
fn delete(client: &mut Client, seen: &Seen) -> Result<()> {
    let keys: Vec<String> = seen.accounts.iter().flat_map(Account::keys).collect();
    let words = [b"UNLINK".as_slice()].into_iter().chain(keys.iter().map(String::as_bytes));
    client.call(&words.collect::<Vec<&[u8]>>())?;
    Ok(())
}

/// What the masters use, as soon as each slot and its keys are at one shard, and it is no more than this.
fn wait_memory(site: &Site, bytes_max: u64) -> Result<u64> {
    let mut last = 0;
    let found = within(DEADLINE, Duration::from_millis(200), "memory given back", || {
        last = wait_spread(site).used_bytes;
        (last <= bytes_max).then_some(last)
    });
    found.with_context(|| format!("the masters use {last} bytes, {bytes_max} would be fine"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_process_fails_at_every_stage_in_both_ways() {
        let all = cases("", 7);
        assert_eq!(all.len(), 2 * Stage::ALL.len() * Part::ALL.len());
        for (at, case) in all.iter().enumerate() {
            assert!(!all[..at].contains(case), "{case} comes twice");
        }
        let (first, second) = all.split_at(all.len() / 2);
        for (one, other) in first.iter().zip(second) {
            assert_eq!((one.stage, one.part), (other.stage, other.part));
        }
        assert!(first.windows(2).all(|pair| pair[0].blow != pair[1].blow));
        assert_ne!(all, cases("", 8));
    }

    #[test]
    fn a_word_chooses_cases() {
        let names: Vec<String> = cases("fenced: agent", 1).iter().map(Case::to_string).collect();
        assert_eq!(names.len(), 2, "{names:?}");
        assert_eq!(kinds(&cases("fenced", 1)), Part::ALL.len());
        assert_eq!(kinds(&cases("killed", 1)), Stage::ALL.len() * Part::ALL.len());
        assert!(cases("nobody", 1).is_empty());
    }
}
