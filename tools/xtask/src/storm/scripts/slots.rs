//! Slots migrate under full write load: without faults, and with a fault at an exact stage.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base::Durability;
use testkit::dataset::Dataset;
use testkit::moves::{Blow, Case, Part, Stage, scale, wait_spread};
use testkit::queue::Queue;
use testkit::random::Random;
use testkit::wait::{DEADLINE, within};

use super::host::{Host, Shape};
use super::{Figures, Setup};
use crate::storm::meter::Meter;
use crate::storm::{INSTANCE, locked, values};

const KEYS: u64 = 1_000_000;
/// With the same data, all masters may use 1.5 times their initial memory, plus this margin.
const MEMORY_MARGIN_BYTES: u64 = 64 << 20;

/// Scales and changes the edition. Clients must see no error, and only a change of the edition may disconnect them.
pub(super) fn scaling(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    let keys = setup.size.keys.unwrap_or(KEYS);
    Shape { dataset: Dataset { keys, fields: keys }, ..Shape::CLUSTER }.play(setup, |host| {
        for (step, may_disconnect) in [
            ("scale --shards 5", false),
            ("scale --shards 2", false),
            ("scale --shards 1", false),
            ("set --edition standard", true),
            ("set --edition cluster", true),
        ] {
            let meter = measure_with_queues(host, |host| {
                let time = host.run(&format!("instance {step} {INSTANCE}"))?;
                figures.add_time(&format!("{step}: command"), time);
                Ok(())
            })?;
            figures.add_time(&format!("{step}: longest pause"), meter.longest_pause);
            figures.add_time(&format!("{step}: p99"), meter.p99());
            let Meter { errors, last_error, lost_connections, .. } = meter;
            ensure!(errors == 0, "{step}: clients saw {errors} errors, at last {last_error:?}");
            ensure!(
                may_disconnect || lost_connections == 0,
                "{step} cost {lost_connections} connections"
            );
        }
        Ok(())
    })
}

/// Scales from 3 shards to 4 and back, with one fault each time.
/// The migration must complete without intervention, and leave no key and no memory behind.
pub(super) fn moves(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    let cases = cases(setup.size.only.as_deref().unwrap_or_default(), setup.seed);
    ensure!(!cases.is_empty(), "no case has this word in its name");
    let each_once = cases.len().min(Stage::ALL.len() * Part::ALL.len());
    let rounds = setup.size.rounds.map_or(Ok(each_once), usize::try_from)?;
    let shape = Shape {
        durability: setup.size.durability.unwrap_or(Durability::Sync),
        config_servers: 3,
        dataset: Dataset { keys: setup.size.keys.unwrap_or(KEYS), fields: 0 },
        ..Shape::CLUSTER
    };
    shape.play(setup, |host| {
        let bytes_max = wait_spread(host.site, INSTANCE).used_bytes * 3 / 2 + MEMORY_MARGIN_BYTES;
        for (case, shards) in cases.iter().cycle().zip([4, 3].repeat(rounds)).take(rounds) {
            host.storm.log(format_args!("to {shards} shards; {case}"));
            let lost = host.count_losses(|host| scale_with_fault(host, figures, shards, *case));
            figures.add("lost writes", lost.with_context(|| case.to_string())? as f64);
            figures.add("memory, MiB", (wait_for_memory(host, bytes_max)? >> 20) as f64);
        }
        Ok(())
    })
}

fn scale_with_fault(
    host: &mut Host<'_>,
    figures: &mut Figures,
    shards: usize,
    case: Case,
) -> Result<()> {
    let meter = measure_with_queues(host, |host| {
        let outcome = scale(host.site, INSTANCE, shards, case);
        // A stage may be over before the status shows it. With more keys it lasts longer.
        figures.add_time(
            if outcome.was_struck { "scaling" } else { "scaling, stage missed" },
            outcome.time,
        );
        Ok(())
    })?;
    figures.add_time("longest pause", meter.longest_pause);
    figures.add("errors", meter.errors as f64);
    Ok(())
}

/// Like [`Host::measure`], while more clients wait in BLPOP for items.
fn measure_with_queues(
    host: &mut Host<'_>,
    step: impl FnOnce(&mut Host<'_>) -> Result<()>,
) -> Result<Meter> {
    let queue = Queue::start(&host.storm.endpoints[0], "queue");
    queue.wait_for(10);
    let meter = host.measure(step).inspect(|_| queue.wait_for(10));
    let (handed, mut meter) = (queue.stop(), meter?);
    handed.wrong.into_iter().for_each(|reply| meter.note_error(reply));
    meter.lost_connections += handed.disconnected;
    // An item that has arrived must be gone, unless `async` has lost its removal.
    let (client, may_lose) = (&mut host.client()?, locked(&host.storm.ledger).excused.is_some());
    for key in if may_lose { values::words(client.say("KEYS queue:*"))? } else { handed.open } {
        client.call(&[b"DEL", key.as_bytes()])?;
    }
    Ok(meter)
}

/// Waits until each slot and its keys are at exactly one shard, and the masters use at most `bytes_max`. Returns their memory.
fn wait_for_memory(host: &Host<'_>, bytes_max: u64) -> Result<u64> {
    let mut bytes = 0;
    let found = within(DEADLINE, Duration::from_millis(200), "freed memory", || {
        bytes = wait_spread(host.site, INSTANCE).used_bytes;
        (bytes <= bytes_max).then_some(bytes)
    });
    found.with_context(|| format!("the masters use {bytes} bytes, the bound is {bytes_max}"))
}

/// Lists the cases: each process at each stage in random order, alternately killed and stopped.
/// The same list then follows with the signals swapped.
fn cases(only: &str, seed: u64) -> Vec<Case> {
    let mut order =
        Vec::from_iter(Stage::ALL.iter().flat_map(|stage| Part::ALL.map(|part| (*stage, part))));
    let mut random = Random::new(seed);
    order.sort_by_cached_key(|_| random.next_u64());
    let blows = [[Blow::Killed, Blow::Stopped], [Blow::Stopped, Blow::Killed]];
    let all = blows.iter().flat_map(|blows| order.iter().zip(blows.iter().cycle()));
    let all = all.map(|(&(stage, part), &blow)| Case { stage, part, blow });
    all.filter(|case| case.to_string().contains(only)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_process_fails_at_every_stage_in_both_ways() {
        let (all, pairs) = (cases("", 7), Stage::ALL.len() * Part::ALL.len());
        assert_eq!(BTreeSet::from_iter(all.iter().map(Case::to_string)).len(), 2 * pairs);
        let (first, second) = all.split_at(pairs);
        for (one, other) in first.iter().zip(second) {
            assert_eq!((one.stage, one.part), (other.stage, other.part));
        }
        assert!(first.windows(2).all(|pair| pair[0].blow != pair[1].blow));
        assert_ne!(all, cases("", 8));
    }

    #[test]
    fn a_word_chooses_cases() {
        assert_eq!(cases("fenced: agent", 1).len(), 2);
        assert_eq!(cases("killed", 1).len(), Stage::ALL.len() * Part::ALL.len());
        assert!(cases("nobody", 1).is_empty());
    }
}
