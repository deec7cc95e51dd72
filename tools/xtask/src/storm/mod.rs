//! The storm: random operations together with random faults, on three hosts that are short of CPU, while every write is checked.
//!
//! ```text
//!   writers     all types, through proxies and directly --> ledger <-- compared after each operation
//!   readers     hot keys, from the caches of proxies                   no read is stale
//!   searcher    changes documents, and queries their index             each query equals a plain scan
//!   batches     aggregates many documents, and deletes them with DD    the sum is exact, and no document stays
//!   definer     changes functions, indexes and aliases                 each shard has each acknowledged change
//!   operator    scale, edition, drain, failover, backup, restore ...   one after the other
//!   faults      kill, stop, cut, slow line, slow disk, clock ...       one after the other, at the same time
//!   afterwards  health becomes "well" by itself; every listed backup is restored and compared; nothing is left over
//! ```
//!
//! The seed chooses operations and faults. How they interleave is up to the machine, so a seed does not repeat a run exactly.
//! [`scripts`] use the same parts in a fixed order.

mod auto_groups;
mod batches;
mod churn;
mod config_servers;
mod definitions;
mod faults;
mod feed;
mod growth;
mod hosts;
mod hot_keys;
mod import;
mod interruptions;
mod ledger;
mod lost_zone;
mod meter;
mod migration;
mod no_disk;
mod operations;
mod operator;
mod regions;
pub(crate) mod scripts;
mod searcher;
mod tls;
mod upgrade;
mod values;
mod writers;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockWriteGuard};
use std::time::Instant;
use std::{fmt, thread};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use definitions::Definitions;
use faults::Fault;
use hot_keys::HotKeys;
use ledger::{Ledger, Time, Window};
use meter::Meter;
use operations::{OPERATIONS, Operation};
use operator::{Counts, Operator};
use scripts::Size;
use serde_json::Value;
use testkit::cluster::list;
use testkit::machines::{CLIENTS, Hardware, Launch, Machines, NAMES};
use testkit::random::Random;
use writers::{Route, Writer};

use crate::servers::Binary;

const INSTANCE: &str = "storm";
const PORT: u16 = 6400;
/// The default length of a random storm.
const MINUTES: u64 = 5;
/// Six shards, a restored copy and a replaced instance need their logs at the same time.
const HARDWARE: Hardware = Hardware { disk_bytes: 3 << 30, has_handicap: true };
const WRITERS: [Route; 4] = [Route::Endpoint, Route::Endpoint, Route::Direct, Route::Direct];
/// These alarms rightly stay for up to ten minutes after the last fault, and health is not "well" while an alarm is raised.
const ALARMS_OF_THE_PAST: [&str; 4] =
    ["node-restarts", "full-syncs", "latency-high", "slow-commands"];

/// Run random operations together with random faults on three hosts, or a fixed script
///
/// Clients write all types to an instance of the cluster edition with durability sync. Fails if a write is lost, doubled or back from
/// the dead, if a backup does not restore the data of its moment, if a command keeps failing without faults, or if health is not
/// "well" at the end. A failed run keeps the disks of the hosts, and names their directory.
/// Needs root, iproute2, redis-server and cc, on x86-64, and touches nothing outside of its own namespaces.
#[derive(clap::Args)]
#[command(after_help = choices())]
pub(crate) struct Options {
    /// Run a fixed script instead of random operations
    #[arg(long, value_name = "NAME", value_parser = scripts::names(), conflicts_with_all = ["operations", "faults", "regions", "busy"])]
    script: Option<String>,
    /// List the scripts with their options
    #[arg(long)]
    list: bool,
    #[command(flatten)]
    size: Size,
    /// With an odd seed backups are in a shared directory, else on each host. Seeds 2, 3, 6, 7 and so on encrypt backups.
    /// With seeds 4 to 7, 12 to 15 and so on, every host runs `pollux host run`.
    /// With a multiple of 3 the searched documents are JSON, beside a Bloom filter. redis-server cannot load these from an export
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Only these operations, separated by commas
    #[arg(long)]
    operations: Option<String>,
    /// Only these faults, or `none`
    #[arg(long)]
    faults: Option<String>,
    /// Instead of three hosts, this many clusters that are 80 ms apart and share a global instance. Needs vde-switch and
    /// vde-wirefilter
    #[arg(long, value_parser = clap::value_parser!(u8).range(2..=5))]
    regions: Option<u8>,
    /// Threads that take CPU time away; by default one for each core
    #[arg(long, default_value_t = thread::available_parallelism().map_or(1, usize::from))]
    busy: usize,
    #[command(flatten)]
    bin: Binary,
}

/// What the threads of a storm share.
struct Storm {
    begun: Instant,
    /// The region's name, which its writers put before their own names. Empty without regions.
    region: &'static str,
    /// Addresses of the hosts. Two hosts may swap their addresses.
    hosts: Mutex<Vec<String>>,
    /// The address of the clients, and of the redis-server that is imported.
    clients: String,
    /// The port of the instance's endpoint. `endpoints` lists the addresses at which the endpoint may be.
    port: u16,
    endpoints: Vec<String>,
    /// The nodes' own addresses for clients, as the operator saw them last.
    nodes: Mutex<Vec<String>>,
    ledger: Mutex<Ledger>,
    meter: Mutex<Meter>,
    /// The operations that may lose acknowledged writes.
    losses: Mutex<Vec<Window>>,
    /// Writers share this lock from a request to its reply. The operator takes it to pause them.
    writing: RwLock<()>,
    /// No new fault begins.
    is_calm: AtomicBool,
    is_over: AtomicBool,
    /// The first thing that went wrong.
    failure: Mutex<Option<String>>,
}

impl Storm {
    fn new(region: &'static str, hosts: Vec<String>, clients: String) -> Storm {
        Storm {
            begun: Instant::now(),
            region,
            port: PORT,
            endpoints: hosts.iter().map(|host| format!("{host}:{PORT}")).collect(),
            hosts: Mutex::new(hosts),
            clients,
            nodes: Mutex::default(),
            ledger: Mutex::default(),
            meter: Mutex::default(),
            losses: Mutex::default(),
            writing: RwLock::default(),
            is_calm: AtomicBool::new(false),
            is_over: AtomicBool::new(false),
            failure: Mutex::default(),
        }
    }

    /// A storm on one host without a network namespace, so the port must be free on this machine.
    fn on_loopback(port: u16) -> Storm {
        let host = "127.0.0.1".to_owned();
        let endpoints = vec![format!("{host}:{port}")];
        Storm { port, endpoints, ..Storm::new("", vec![host.clone()], host) }
    }

    /// Waits for the replies to all requests. No writer sends a request until the returned guard is dropped.
    fn pause_writers(&self) -> RwLockWriteGuard<'_, ()> {
        self.writing.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn hosts(&self) -> Vec<String> {
        locked(&self.hosts).clone()
    }

    /// Whether a key belongs in this storm's ledger. The second part of a key is the name of its writer.
    fn owns(&self, key: &str) -> bool {
        key.split(':').nth(1).unwrap_or_default().starts_with(self.region)
    }

    /// Takes CPU time away until the storm is over.
    fn spin(&self) {
        while !self.is_over() {
            std::hint::spin_loop();
        }
    }

    fn now(&self) -> Time {
        self.begun.elapsed()
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    fn fail(&self, why: String) {
        self.log(format_args!("FAILED: {why}"));
        locked(&self.failure).get_or_insert(why);
        self.is_over.store(true, Ordering::Relaxed);
    }

    fn has_failed(&self) -> bool {
        locked(&self.failure).is_some()
    }

    /// Prints a line with the time as the hosts' logs have it.
    #[expect(clippy::print_stdout, reason = "a storm takes minutes")]
    fn log(&self, line: fmt::Arguments<'_>) {
        let now = base::calendar::DateTime::of(base::clock::unix_ms());
        match self.region {
            "" => println!("{now} {line}"),
            region => println!("{now} {region}: {line}"),
        }
    }
}

/// Ends a storm when dropped, so that a panic in one thread does not leave the other threads running.
struct Ending<'s>(&'s Storm);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The instance of the storm in a status; null if it is missing.
fn instance(status: &Value) -> &Value {
    let found = list(&status["instances"]).iter().find(|one| one["name"] == INSTANCE);
    found.unwrap_or(&Value::Null)
}

fn choices() -> String {
    let row = |name: &str, what: &str| format!("  {name:<13} {what}\n");
    let operations: String = OPERATIONS.iter().map(|one| row(one.name, one.what)).collect();
    let faults: String = faults::of_storm().map(|one| row(one.name, one.what)).collect();
    let regions = regions::choices(row);
    let scripted = Vec::from_iter(faults::of_scripts().map(|one| one.name)).join(", ");
    format!(
        "Operations:\n{operations}\nFaults:\n{faults}\n{regions}\nFaults with --script faults:\n  {scripted}"
    )
}

/// The rows that a list names; all rows without a list.
fn choose<T: Copy>(
    rows: Vec<T>,
    name: fn(T) -> &'static str,
    list: Option<&str>,
) -> Result<Vec<T>> {
    let Some(list) = list else { return Ok(rows) };
    let find = |word| rows.iter().copied().find(|row| name(*row) == word);
    let words = list.split(',').filter(|word| *word != "none");
    words.map(|word| find(word).with_context(|| format!("nothing is called {word}"))).collect()
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    if options.list {
        print!("{}", scripts::list());
        return Ok(());
    }
    if let Some(name) = &options.script {
        return scripts::play(root, &options.bin.path(root)?, name, options.seed, &options.size)
            .map(drop);
    }
    if let Some(count) = options.regions {
        return regions::run(root, options, count.into());
    }
    let mut operations: Vec<&Operation> =
        choose(OPERATIONS.iter().collect(), |one| one.name, options.operations.as_deref())?;
    if !has_shared_store(options.seed) {
        let count = operations.len();
        operations.retain(|operation| operation.name != "empty-disk");
        ensure!(
            options.operations.is_none() || operations.len() == count,
            "empty-disk needs an odd seed: with an even seed the backups are on the hosts' disks"
        );
    }
    if has_json(options.seed) {
        operations.retain(|operation| operation.name != "export");
    }
    let kinds: Vec<&Fault> =
        choose(faults::of_storm().collect(), |one| one.name, options.faults.as_deref())?;
    ensure!(!operations.is_empty(), "a storm needs an operation");
    let bin = options.bin.path(root)?.to_string_lossy().into_owned();
    let launch = if options.seed % 8 >= 4 { Launch::HostRun } else { Launch::Invited };
    let machines = Machines::found_on(&bin, HARDWARE, launch).map_err(|why| anyhow!(why))?;
    let storm = Storm::new("", machines.addresses(), machines.network.address(CLIENTS));
    // Threads inherit the network of the thread that starts them.
    let clients = machines.network.door(CLIENTS);
    let machines = Mutex::new(machines);
    let (counts, faults) = clients.on(|| play(&storm, &machines, options, &operations, &kinds));
    storm.log(format_args!(
        "seed {}: {} writes, {faults} faults, {counts}",
        options.seed,
        locked(&storm.ledger).acknowledged,
    ));
    let Some(why) = locked(&storm.failure).take() else { return Ok(()) };
    bail!("{why}\nlogs and data: {}", keep_hosts(&locked(&machines), &why)?.display())
}

/// Runs the storm, and returns its counts and the number of faults. A failure is left in `storm`.
fn play(
    storm: &Storm,
    machines: &Mutex<Machines>,
    options: &Options,
    chosen: &[&'static Operation],
    kinds: &[&'static Fault],
) -> (Counts, u64) {
    let mut seeds = Random::new(options.seed);
    let store = store_flags(options.seed, locked(machines).network.dir());
    let terminals: Vec<_> = (0..NAMES.len()).map(|host| locked(machines).terminal(host)).collect();
    let mut operator = Operator::new(storm, &terminals, store, seeds.next_u64());
    operator.machines = Some(machines);
    let documents = if has_json(options.seed) { searcher::JSON } else { searcher::HASHES };
    if let Err(error) = create(&mut operator).and_then(|()| documents.create_index(storm)) {
        storm.fail(format!("{error:#}"));
        return (operator.counts, 0);
    }
    let (hot_keys, definitions) = (&HotKeys::default(), Definitions::default());
    let faults = thread::scope(|scope| {
        let _ending = Ending(storm);
        for _ in 0..options.busy {
            scope.spawn(|| storm.spin());
        }
        for (number, route) in WRITERS.into_iter().enumerate() {
            let writer = Writer::new(storm, route, &number.to_string(), seeds.next_u64());
            scope.spawn(|| writer.run());
        }
        let seed = seeds.next_u64();
        let faults = scope.spawn(move || {
            // A fault that panics is never lifted.
            let _ending = Ending(storm);
            faults::run(storm, machines, kinds, seed)
        });
        for address in &storm.endpoints {
            let seed = seeds.next_u64();
            scope.spawn(move || hot_keys.run(storm, address, seed));
        }
        scope.spawn(|| documents.search(storm, options.seed));
        scope.spawn(|| batches::run(storm, options.seed));
        scope.spawn(|| definitions.run(storm, options.seed));
        let time = options.size.time(MINUTES);
        if let Err(error) = operations::run(&mut operator, chosen, time) {
            storm.fail(format!("{error:#}"));
        }
        storm.is_over.store(true, Ordering::Relaxed);
        faults.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    hot_keys.conclude(storm);
    if !storm.has_failed()
        && let Err(error) = afterwards(&mut operator, &definitions)
    {
        storm.fail(format!("after the storm: {error:#}"));
    }
    (operator.counts, faults)
}

fn has_json(seed: u64) -> bool {
    seed.is_multiple_of(3)
}

fn has_shared_store(seed: u64) -> bool {
    seed % 2 == 1
}

/// The flags that name the store of a seed. Writes the key of an encrypted store.
fn store_flags(seed: u64, dir: &Path) -> String {
    let mut flags = match has_shared_store(seed) {
        false => "--store own".to_owned(),
        true => format!("--store shared:{}", dir.join("store").display()),
    };
    if seed % 4 >= 2 {
        let file = dir.join("store.key");
        std::fs::write(&file, format!("{seed:064x}")).expect("a directory of our own");
        flags += &format!(" --encrypt-key-file {}", file.display());
    }
    flags
}

/// Creates the instance, and writes its resting keys.
fn create(operator: &mut Operator<'_>) -> Result<()> {
    // Small logs make checkpoints frequent. The operator's own mistakes need no event.
    operator.run(&format!(
        "instance create {INSTANCE} --port {PORT} --edition cluster --shards 2 --proxies 2 --replicas 1 --durability sync \
         --set protected-mode=no --set auto-aof-rewrite-min-size=1mb --set mass-removal-percent=0 --set proxy-cache-bytes=1mb"
    ))?;
    operator.command(&format!("backup policy {INSTANCE} {}", operator.store))?;
    for rule in ALARMS_OF_THE_PAST {
        operator.command(&format!("alarm silence --rule {rule} --for 7d"))?;
    }
    operator.compare()?;
    Writer::new(operator.storm, Route::Endpoint, "rest", 0).fill();
    ensure!(locked(&operator.storm.ledger).acknowledged > 0, "no write was acknowledged");
    Ok(())
}

/// Nobody helps: health becomes "well" by itself, replicas equal their masters, and every backup holds its moment.
fn afterwards(operator: &mut Operator<'_>, definitions: &Definitions) -> Result<()> {
    operator.insist(Operator::delete_others)?;
    operator.command("health")?;
    operator.compare()?;
    operator.insist(|operator| definitions.conclude(operator.storm))?;
    operator.command(&format!("instance verify {INSTANCE}"))?;
    operations::restore_all(operator)?;
    operator.check_at_rest()
}

/// Copies the disks of all hosts, the status and the events to a new directory, which is kept after the run.
fn keep_hosts(machines: &Machines, why: &str) -> Result<PathBuf> {
    let dir = tempfile::Builder::new().prefix("pollux-faults-").tempdir()?.keep();
    machines.save(&dir);
    for (args, file) in
        [(&["status"][..], "status.txt"), (&["events", "--limit", "500"], "events.txt")]
    {
        std::fs::write(dir.join(file), machines.pollux(args).stdout)?;
    }
    std::fs::write(dir.join("why.txt"), why)?;
    Ok(dir)
}
