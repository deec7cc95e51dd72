//! The time that keys take to move between shards, while clients write.

use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Result, ensure};
use base::Slot;
use testkit::cluster::Instance;
use testkit::load::Length;
use testkit::oracle::{Oracle, Work, judge};

use crate::measure::case::Limit::{AtMost, TimesBest};
use crate::measure::case::{Case, Figures, Size, Topic};
use crate::measure::deployment::{
    Deployment, ask, connect, count, expect_keys, slots_of, text, timed, wait_for_text,
};
use crate::measure::load::{DATA_PATH_CPU, Data, Load};
use crate::measure::setup::{Lab, POLLUX, Setup, Shape, VALKEY};

pub(super) const MOVES: Topic = Topic {
    name: "moves",
    title: "Scaling and key groups",
    about: "Clients write meanwhile. Pollux starts its new nodes within the time, and Valkey's run before.",
    cases,
};

const SECONDS: &str = "seconds";
/// Adds a job and finishes the job. As in job queues, the key of the job is not declared.
const JOB: &str = "local job = 'bull:job' .. redis.call('incr', KEYS[1]) \
                   redis.call('hset', job, 'data', 'x') redis.call('lpush', KEYS[2], job) \
                   return redis.call('del', redis.call('rpop', KEYS[2]))";

fn cases(size: Size) -> Vec<Case> {
    let scaling = |name: &str, strings, fields| {
        let setups = [VALKEY, POLLUX].map(|setup| setup.shaped(Shape::Cluster(2)));
        let (strings, fields) = (size.scale(strings), size.scale(fields));
        Case::procedure(name, &setups, move |lab, setup| scale(lab, setup, strings, fields))
    };
    // With automatic groups, the jobs would form their group again.
    let three_shards = POLLUX.shaped(Shape::Cluster(3)).with("--set keep-together-auto=no");
    vec![
        scaling("2 to 3 shards, 600,000 strings", 600_000, 0).goal(SECONDS, TimesBest(1.0)),
        scaling("2 to 3 shards, few keys beside a large hash", 15_000, 500_000)
            .goal(SECONDS, TimesBest(1.5)),
        Case::procedure("a group of a million keys", &[three_shards], keep_together)
            .goal("seconds to group", AtMost(60.0))
            .goal("seconds to ungroup", AtMost(60.0))
            .goal("longest pause to group, ms", AtMost(50.0))
            .goal("longest pause to ungroup, ms", AtMost(50.0)),
    ]
}

/// Measures a scaling from two shards to three. The hash tag `b` has slot 3,300, which stays in the first shard.
fn scale(lab: &Lab, setup: Setup, strings: u64, fields: u64) -> Result<Figures> {
    let mut cluster = Deployment::start_undisturbed(lab, setup)?;
    if setup.is_pollux() {
        Data::new("SET key:{n} {value}", strings).fill(cluster.port)?;
    } else {
        cluster.add_shard(None)?;
        cluster.wait_for_replicas()?;
        fill_masters(&cluster, strings)?;
    }
    Data::new("HSET {b}hash field:{n} {value}", fields).fill(cluster.port)?;
    cluster.settle()?;
    let mut client = cluster.client()?;
    scope(|scope| {
        let scaling = scope.spawn(|| timed(|| add_third_shard(&cluster)));
        while !scaling.is_finished() {
            ask(&mut client, "SET {b}written value")?;
            sleep(Duration::from_millis(1));
        }
        let seconds = scaling.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok([(SECONDS, seconds)].into())
    })
}

/// Fills a Valkey cluster. Valkey has no proxy, so each key is sent directly to its master.
fn fill_masters(cluster: &Deployment, strings: u64) -> Result<()> {
    for (shard, master) in (0..2).zip(&cluster.masters) {
        let is_here = |key: &String| slots_of(shard, 2).contains(&Slot::of(key.as_bytes()).index());
        let keys = (0..strings).map(|number| format!("key:{number}")).filter(is_here);
        let commands = Vec::from_iter(keys.map(|key| format!("SET {key} {}", "v".repeat(64))));
        let mut client = connect(master.port)?;
        for batch in commands.chunks(1000) {
            client.ask_all(batch);
            batch.iter().try_for_each(|_| client.receive().map(drop))?;
        }
        expect_keys(&mut client, commands.len() as u64)?;
    }
    Ok(())
}

fn add_third_shard(cluster: &Deployment) -> Result<()> {
    if cluster.setup.is_pollux() {
        cluster.site().run_line("instance scale default --shards 3");
        return Ok(());
    }
    // Both masters give a third of their slots at the same time.
    let target = text(&mut connect(cluster.masters[2].port)?, "CLUSTER MYID")?;
    let sources = [(0, slots_of(2, 6)), (1, slots_of(5, 6))]
        .map(|(at, slots)| (cluster.masters[at].port, slots.start, slots.end - 1));
    for (port, first, last) in sources {
        let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {first} {last} NODE {target}");
        ask(&mut connect(port)?, &command)?;
    }
    sources.into_iter().try_for_each(|(port, first, last)| {
        wait_for_text(port, "CLUSTER NODES", &format!(" {first}-{last}"))
    })
}

/// Moves the keys of a queue into one shard, and back.
fn keep_together(lab: &Lab, setup: Setup) -> Result<Figures> {
    let (cluster, mut figures) = (Deployment::start(lab, setup)?, Figures::default());
    Data::new("SET bull:{n} {value}", lab.size.scale(1_000_000)).fill(cluster.port)?;
    Data::new("SET user:{n} {value}", lab.size.scale(100_000)).fill(cluster.port)?;
    // Requests are split at spaces, so the script gets tabs in their place.
    let (job, jobs) =
        (format!("EVAL {} 2 bull:id bull:wait", JOB.replace(' ', "\t")), lab.size.scale(5000));
    let load = Load::new(&job, 1, Length::Requests(jobs)).clients(1);
    let instance = Instance::ready(cluster.site(), "default");
    for (verb, groups) in [("group", "bull:*"), ("ungroup", "")] {
        let (seconds, pause) = set_groups(&instance, verb, groups)?;
        ensure!(count(&mut cluster.client()?, &job)? == 1, "a job is not finished");
        let cost = load.measure(&cluster, jobs, &[DATA_PATH_CPU])?.values(DATA_PATH_CPU)[0];
        figures.add(format!("seconds to {verb}"), seconds);
        figures.add(format!("longest pause to {verb}, ms"), pause.as_secs_f64() * 1e3);
        figures.add(format!("CPU µs of a job, {verb}ed"), cost);
    }
    Ok(figures)
}

/// Sets `keep-together` to `groups`. Returns the seconds that the change took, and the longest pause of a writer.
/// Fails if a write is refused or lost.
fn set_groups(instance: &Instance<'_>, name: &str, groups: &str) -> Result<(f64, Duration)> {
    // The keys of the group are among these, so the pause includes their locks.
    let keys = ["bull", "user"].map(|prefix| instance.keys(&format!("{prefix}:{name}"))).concat();
    let counters = keys.into_iter().map(|key| (key, Work::Count));
    let endpoints = std::slice::from_ref(&instance.endpoint);
    let (writers, mut client) =
        (Oracle::start_rounds(endpoints, vec![counters.collect()]), instance.client());
    writers.wait_for(100);
    let keys = count(&mut client, "DBSIZE")?;
    writers.take_longest_gap();
    let change = format!("instance set default keep-together={groups}");
    let seconds = timed(|| Ok(instance.site.run_line(&change)))?;
    writers.wait_for(100);
    let (pause, accounts) = (writers.take_longest_gap(), writers.stop());
    ensure!(accounts.iter().all(|it| it.last_refusal.is_none()), "a write is refused");
    ensure!(judge(&mut client, &accounts).is_clean(), "a write is lost");
    expect_keys(&mut client, keys).map(|()| (seconds, pause))
}
