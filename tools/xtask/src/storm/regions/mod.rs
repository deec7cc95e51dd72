//! The storm for regions: clusters that are 80 ms apart share a global instance, and each has writers.
//!
//! ```text
//!   in each region  a `Storm` with its own writers and ledger, and a writer of the keys that all regions share
//!   operator        one operation after the other, each in some region; then that region is compared with its ledger
//!   faults          one after the other, at the same time
//!   afterwards      every region has the writes of every ledger, exact counters, and equal digests; nothing is left over
//! ```

mod faults;
mod guest;
mod members;
mod operations;
mod shared;

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use faults::{FAULTS, Fault};
use operations::{OPERATIONS, Operation, Run};
use shared::Tally;
use testkit::client::Client;
use testkit::machines::Terminal;
use testkit::network::Door;
use testkit::random::Random;
use testkit::regions::{NAMES, Regions};

use super::operator::Operator;
use super::writers::{Route, Writer};
use super::{ALARMS_OF_THE_PAST, Ending, INSTANCE, MINUTES, Options, PORT, Storm, choose, locked};

/// Name of the global instance.
const GLOBAL: &str = "world";
const ROUND_TRIP: Duration = Duration::from_millis(80);
const REPLY_TIME: Duration = Duration::from_secs(15);
/// The regions take turns in these shapes.
const SHAPES: [&str; 3] = [
    "--edition cluster --shards 2 --proxies 1",
    "--edition standard",
    "--edition cluster --shards 3 --proxies 1",
];

/// One region, as the operator sees it.
struct Region<'s> {
    operator: Operator<'s>,
    door: Door,
}

impl<'s> Region<'s> {
    /// Does something in the region's network.
    fn on<T: Send>(
        &mut self,
        act: impl FnOnce(&mut Operator<'s>) -> Result<T> + Send,
    ) -> Result<T> {
        let (name, operator) = (self.operator.storm.region, &mut self.operator);
        self.door.on(|| act(operator)).with_context(|| format!("region {name}"))
    }
}

pub(super) fn choices(row: impl Fn(&str, &str) -> String) -> String {
    let operations: String = OPERATIONS.iter().map(|one| row(one.name, one.what)).collect();
    let faults: String = FAULTS.iter().map(|one| row(one.name, one.what)).collect();
    format!("Operations with --regions:\n{operations}\nFaults with --regions:\n{faults}")
}

pub(super) fn run(root: &Path, options: &Options, count: usize) -> Result<()> {
    let operations: Vec<&Operation> =
        choose(OPERATIONS.iter().collect(), |one| one.name, options.operations.as_deref())?;
    let kinds: Vec<&Fault> =
        choose(FAULTS.iter().collect(), |one| one.name, options.faults.as_deref())?;
    ensure!(!operations.is_empty(), "a storm needs an operation");
    let bin = options.bin.path(root)?.to_string_lossy().into_owned();
    // The first region has three config servers, so that its leader can change.
    let mut ups: Vec<&[&str]> = vec![&["--edition", "single"]; count];
    ups[0] = &["--edition", "single", "--config-servers", "3"];
    let mut clusters = Regions::found(&bin, ROUND_TRIP, &ups).map_err(|why| anyhow!(why))?;
    let storm = |region: usize| {
        let address = clusters.network.address(region);
        Storm::new(NAMES[region], vec![address.clone()], address)
    };
    let storms: Vec<Storm> = (0..count).map(storm).collect();
    let outcome = play(&storms, &mut clusters, options, &operations, &kinds);
    // The failure of a writer comes first: it has ended the operations.
    let of_writer = storms.iter().find_map(|storm| locked(&storm.failure).take());
    let Some(why) = of_writer.or(outcome.err().map(|error| format!("{error:#}"))) else {
        return Ok(());
    };
    bail!("{why}\nlogs and data: {}", keep(&clusters, &why)?.display())
}

fn play(
    storms: &[Storm],
    clusters: &mut Regions,
    options: &Options,
    chosen: &[&Operation],
    kinds: &[&Fault],
) -> Result<()> {
    let mut seeds = Random::new(options.seed);
    let terminals: Vec<Terminal> = (0..storms.len()).map(|at| clusters.terminal(at)).collect();
    let region = |at: usize| Region {
        operator: Operator::new(&storms[at], &terminals[at..=at], String::new(), seeds.next_u64()),
        door: clusters.network.door(at),
    };
    let mut regions: Vec<Region<'_>> = (0..storms.len()).map(region).collect();
    for (region, shape) in regions.iter_mut().zip(SHAPES.iter().cycle()) {
        region.on(|operator| create(operator, shape))?;
    }
    clusters.link(GLOBAL, INSTANCE).map_err(|why| anyhow!(why))?;
    storms[0].log(format_args!("all regions have joined"));
    let tally = Mutex::default();
    let (done, faults) = thread::scope(|scope| {
        let endings: Vec<Ending<'_>> = storms.iter().map(Ending).collect();
        for _ in 0..options.busy {
            scope.spawn(|| storms[0].spin());
        }
        for (storm, Region { door, .. }) in storms.iter().zip(&regions) {
            let writer = Writer::new(storm, Route::Endpoint, storm.region, seeds.next_u64());
            let (one, other, seed, tally) = (door.clone(), door.clone(), seeds.next_u64(), &tally);
            scope.spawn(move || one.on(|| writer.run()));
            scope.spawn(move || other.on(|| shared::write(storm, tally, seed)));
        }
        let seed = seeds.next_u64();
        let faults = scope.spawn(move || faults::run(storms, clusters, kinds, seed));
        let time = options.size.time(MINUTES);
        let done = operate(&mut regions, chosen, time, &mut seeds);
        drop(endings);
        (done, faults.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    });
    let (operations, tally) = (done?, locked(&tally));
    afterwards(&mut regions, storms, &tally).context("after the storm")?;
    let own: u64 = storms.iter().map(|storm| locked(&storm.ledger).acknowledged).sum();
    let repeated: u64 = regions.iter().map(|region| region.operator.counts.repeated).sum();
    let changes: u64 = regions.iter().map(|region| region.operator.counts.membership_changes).sum();
    storms[0].log(format_args!(
        "seed {}: {} regions are equal after {own} writes of own keys, {} of shared keys ({} more without a reply), \
         {faults} faults and {operations} operations ({repeated} steps repeated) with {changes} changes of membership",
        options.seed,
        storms.len(),
        tally.acknowledged,
        tally.unanswered,
    ));
    Ok(())
}

/// Creates a region's instance, with keys that its join has to bring to the others.
fn create(operator: &mut Operator<'_>, shape: &str) -> Result<()> {
    operator.run("instance delete default --now --yes")?;
    operator.run(&format!(
        "instance create {INSTANCE} --port {PORT} {shape} --replicas 1 --share-hosts --durability sync \
         --set protected-mode=no --set auto-aof-rewrite-min-size=1mb --set mass-removal-percent=0"
    ))?;
    for rule in ALARMS_OF_THE_PAST {
        operator.command(&format!("alarm silence --rule {rule} --for 7d"))?;
    }
    operator.compare()?;
    let storm = operator.storm;
    Writer::new(storm, Route::Endpoint, &format!("{}-rest", storm.region), 0).fill();
    ensure!(locked(&storm.ledger).acknowledged > 0, "no write was acknowledged");
    Ok(())
}

/// Runs operations until `time` has passed, and returns their number.
fn operate(
    regions: &mut [Region<'_>],
    from: &[&Operation],
    time: Duration,
    random: &mut Random,
) -> Result<u64> {
    let lots: Vec<&Operation> = from.iter().flat_map(|one| vec![*one; one.weight]).collect();
    let storms: Vec<&Storm> = regions.iter().map(|region| region.operator.storm).collect();
    let (end, mut count) = (storms[0].now() + time, 0);
    while storms[0].now() < end && !storms.iter().any(|storm| storm.has_failed()) {
        let (operation, at) = (*random.pick(&lots), random.between(0, regions.len() - 1));
        let other = (at + random.between(1, regions.len() - 1)) % regions.len();
        let [region, partner] = regions.get_disjoint_mut([at, other])?;
        let done = match operation.run {
            Run::Here(run) => region.on(run),
            Run::Towards(run) => region.on(|operator| run(operator, NAMES[other])),
            Run::InBoth(run) => run(region, partner),
        };
        done.and_then(|()| region.on(Operator::compare))
            .with_context(|| format!("operation {}", operation.name))?;
        count += 1;
    }
    Ok(count)
}

/// Without help, every region gets every write, and becomes healthy.
fn afterwards(regions: &mut [Region<'_>], storms: &[Storm], tally: &Tally) -> Result<()> {
    for region in regions.iter_mut() {
        region
            .on(|operator| operator.insist(|operator| has_all_writes(operator, storms, tally)))?;
    }
    // The last write of a contested key may still be on its way, and only the other regions can show that.
    let places: Vec<(Door, &Storm)> =
        regions.iter().map(|region| (region.door.clone(), region.operator.storm)).collect();
    regions[0].operator.insist(|_| {
        let read =
            |(door, storm): &(Door, &Storm)| door.on(|| shared::contested(&mut connect(storm)?));
        let all = places.iter().map(read).collect::<Result<Vec<_>>>()?;
        for (name, other) in NAMES.iter().zip(&all).skip(1) {
            let differing = all[0].iter().zip(other).find(|(first, other)| first != other);
            ensure!(differing.is_none(), "regions a and {name} differ: {differing:?}");
        }
        Ok(())
    })?;
    for region in regions.iter_mut() {
        region.on(|operator| {
            operations::verify(operator)?;
            operator.command(&format!("instance verify {INSTANCE}"))?;
            operator.command(&format!("global health {GLOBAL} --lag-ms-max 5000"))?;
            operator.command("health")
        })?;
    }
    regions.iter_mut().try_for_each(|region| region.on(Operator::check_at_rest))
}

/// Compares a region with the ledgers of all regions, and with the tally of the shared keys.
fn has_all_writes(operator: &mut Operator<'_>, storms: &[Storm], tally: &Tally) -> Result<()> {
    let (contents, _) = operator.read_once(PORT)?;
    for storm in storms {
        let mut own = contents.clone();
        own.retain(|key, _| storm.owns(key));
        let window = super::ledger::Window { from: storm.now(), until: storm.now() };
        let wrong = locked(&storm.ledger).judge(&own, window);
        operator.accept(&format!("the writers in {}", storm.region), &wrong)?;
    }
    let wrong = tally.judge(&mut connect(operator.storm)?)?;
    operator.accept("all regions", &wrong)
}

fn connect(storm: &Storm) -> Result<Client> {
    Ok(Client::connect_within(&storm.endpoints[0], REPLY_TIME)?)
}

/// Whether an operator repeats a step, and no new fault may begin.
fn is_calm(storms: &[Storm]) -> bool {
    storms.iter().any(|storm| storm.is_calm.load(Ordering::Relaxed))
}

/// Copies the files of all regions, their status and their events to a new directory that stays.
fn keep(clusters: &Regions, why: &str) -> Result<PathBuf> {
    let dir = tempfile::Builder::new().prefix("pollux-regions-").tempdir()?.keep();
    clusters.save(&dir);
    for (region, name) in NAMES.iter().enumerate().take(clusters.count()) {
        let lines = ["status", &format!("global status {GLOBAL}"), "events --limit 500"];
        let texts = lines.map(|line| clusters.run(region, line).unwrap_or_else(|error| error));
        std::fs::write(dir.join(format!("status-{name}.txt")), texts.join("\n"))?;
    }
    std::fs::write(dir.join("why.txt"), why)?;
    Ok(dir)
}
