//! The shared harness of the scripts that need only one host, and no network namespaces.
//!
//! ```text
//!   pollux up --> instance, dataset --> writers at full speed --> the script's steps --> all keys are compared --> clean at rest
//! ```

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, mem, thread};

use anyhow::{Result, anyhow, ensure};
use base::Durability;
use serde_json::Value;
use testkit::at_rest;
use testkit::client::{Client, Response};
use testkit::cluster::{self, list};
use testkit::dataset::Dataset;
use testkit::ports::free_address;
use testkit::site::{Site, is_in_sync};
use testkit::wait::{DEADLINE, try_within, within};

use super::Setup;
use crate::storm::meter::Meter;
use crate::storm::operator::Operator;
use crate::storm::writers::{Route, Writer};
use crate::storm::{Ending, INSTANCE, Storm, locked, operations, values};

const POLL: Duration = Duration::from_millis(20);
/// The number of acknowledged writes to wait for before a measured step, and again after it.
const WRITES: u64 = 2_000;

/// The cluster of a script.
pub(super) struct Shape<'a> {
    /// Flags of `pollux instance create`.
    pub(super) flags: &'a [&'a str],
    pub(super) durability: Durability,
    pub(super) config_servers: u8,
    /// The size of a tmpfs for all files; mounting needs root.
    pub(super) disk_bytes: Option<u64>,
    pub(super) dataset: Dataset,
    /// The number of writers. 0 for a script with its own clients: the ledger then knows nothing about the keys.
    pub(super) writers: u64,
}

impl Shape<'_> {
    /// A master and a replica with default settings.
    pub(super) const STANDARD: Shape<'static> = Shape {
        flags: &[],
        durability: Durability::Async,
        config_servers: 1,
        disk_bytes: None,
        dataset: Dataset { keys: 0, fields: 0 },
        writers: 4,
    };
    pub(super) const CLUSTER: Shape<'static> =
        Shape { flags: &["--edition cluster --shards 3 --proxies 2"], ..Shape::STANDARD };

    /// Starts the cluster and its writers, runs the steps, and judges the result.
    pub(super) fn play(
        &self,
        setup: &Setup<'_>,
        steps: impl FnOnce(&mut Host<'_>) -> Result<()>,
    ) -> Result<()> {
        let mut site = Site::new(setup.bin);
        let _disk = self.disk_bytes.map(|bytes| Tmpfs::mount(site.data(), bytes)).transpose()?;
        let (storm, terminals) = (&Storm::on_loopback(free_address().port()), [site.terminal()]);
        let mut operator = Operator::new(storm, &terminals, String::new(), setup.seed);
        operator.repeats = false;
        let host = &mut Host { site: &mut site, storm, operator, shape: self };
        let outcome = thread::scope(|scope| {
            let _ending = Ending(storm);
            host.create()?;
            for number in 0..self.writers {
                let seed = setup.seed.wrapping_add(number);
                let writer = Writer::new(storm, Route::Endpoint, &number.to_string(), seed);
                scope.spawn(|| writer.at_full_speed().run());
            }
            steps(host)
        });
        // A writer's failure has priority, because that failure is what stopped the steps.
        let of_writer = locked(&storm.failure).take();
        let outcome =
            of_writer.map_or(outcome, |why| Err(anyhow!(why))).and_then(|()| host.conclude());
        outcome.inspect_err(|_| println!("{}", site.everything_printed()))
    }
}

/// A running cluster, as the steps of a script see it.
pub(super) struct Host<'s> {
    pub(super) site: &'s mut Site,
    pub(super) storm: &'s Storm,
    pub(super) operator: Operator<'s>,
    shape: &'s Shape<'s>,
}

impl Host<'_> {
    fn create(&mut self) -> Result<()> {
        let Shape { flags, durability, config_servers, dataset, .. } = self.shape;
        let (port, servers) = (self.site.port().to_string(), config_servers.to_string());
        self.site.up(&["--edition", "single", "--port", &port, "--config-servers", &servers]);
        self.site.wait_ready();
        self.run("instance delete default --now --yes")?;
        let create = format!(
            "instance create {INSTANCE} --port {} --replicas 1 --share-hosts --durability {durability}",
            self.storm.port
        );
        self.run(&[&[create.as_str()], *flags].concat().join(" "))?;
        self.wait_ready();
        dataset.fill(&mut self.client()?);
        Ok(())
    }

    fn conclude(&mut self) -> Result<()> {
        self.wait_ready();
        if self.shape.writers > 0 {
            self.compare()?;
            let writes = locked(&self.storm.ledger).acknowledged;
            self.storm.log(format_args!("all keys are right after {writes} writes"));
        }
        at_rest::check(&*self.site, INSTANCE)?;
        self.storm.log(format_args!("clean at rest"));
        Ok(())
    }

    /// Runs a command of `pollux`, and returns the time that it took.
    pub(super) fn run(&mut self, line: &str) -> Result<Duration> {
        let begun = Instant::now();
        self.operator.command(line).map(|()| begun.elapsed())
    }

    pub(super) fn client(&self) -> Result<Client> {
        let connect = || Client::connect(&self.storm.endpoints[0]).ok();
        Ok(within(DEADLINE, POLL, "a connection to the endpoint", connect)?)
    }

    /// Waits until the status of the instance meets a condition, and returns that status.
    pub(super) fn wait(&self, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        self.site.wait_instance(INSTANCE, what, condition)
    }

    /// Waits until the endpoint is served and all nodes are in sync.
    pub(super) fn wait_ready(&self) -> Value {
        self.wait("ready", |instance| {
            let shard = &instance["shards"][0];
            let serves =
                |node: &Value| node["id"] == shard["master"] && node["endpoint_bound"] == true;
            match instance["edition"] == "cluster" {
                true => cluster::is_ready(instance),
                false => is_in_sync(shard) && list(&shard["nodes"]).iter().any(serves),
            }
        })
    }

    pub(super) fn wait_for_writes(&self) -> Result<()> {
        let acknowledged = || locked(&self.storm.ledger).acknowledged;
        let wanted = acknowledged() + WRITES;
        try_within(DEADLINE, POLL, "more acknowledged writes", || {
            ensure!(!self.storm.has_failed(), "a writer has failed");
            Ok((acknowledged() >= wanted).then_some(()))
        })
    }

    /// Runs a step with writes before and after it, and returns what the writers noticed.
    pub(super) fn measure(&mut self, step: impl FnOnce(&mut Self) -> Result<()>) -> Result<Meter> {
        self.wait_for_writes()?;
        locked(&self.storm.meter).reset_times();
        step(self)?;
        self.wait_for_writes()?;
        Ok(mem::take(&mut locked(&self.storm.meter)))
    }

    /// Runs steps in which masters fail, and returns the number of lost writes.
    /// Only `async` may lose writes, and only during these steps.
    pub(super) fn count_losses(
        &mut self,
        steps: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<u64> {
        locked(&self.storm.ledger).excused = (!self.shape.durability.waits()).then_some(0);
        steps(self)?;
        self.compare()?;
        Ok(locked(&self.storm.ledger).excused.take().unwrap_or(0))
    }

    /// Pauses the writers, and checks that the instance has exactly the keys of the ledger and of the dataset, each once.
    pub(super) fn compare(&mut self) -> Result<()> {
        let (storm, dataset) = (self.storm, self.shape.dataset);
        let _paused = storm.pause_writers();
        let (contents, window) = self.operator.read(storm.port)?;
        locked(&storm.ledger).excuse_losses(&contents);
        let wrong = locked(&storm.ledger).judge(&contents, window);
        self.operator.accept("the running instance", &wrong)?;
        let client = &mut self.client()?;
        let missing = dataset.missing(client);
        ensure!(missing == 0, "{missing} values of the dataset are missing or wrong");
        let (size, keys) =
            (client.say("DBSIZE"), values::key_count(&contents) + dataset.key_count());
        ensure!(
            size == Response::Integer(keys.try_into()?),
            "DBSIZE is {size:?}, with {keys} keys"
        );
        Ok(())
    }

    /// Restores a point such as `--at TIME` into a new instance, reads that instance, and erases it.
    pub(super) fn restore<T>(
        &mut self,
        point: &str,
        read: impl Fn(&mut Client) -> Result<T>,
    ) -> Result<T> {
        let address = free_address();
        self.run(&format!("restore {INSTANCE} {point} --as copy --port {}", address.port()))?;
        let found = self.operator.wait(|_| read(&mut Client::connect(&address.to_string())?))?;
        operations::erase(&mut self.operator, "copy").map(|()| found)
    }
}

/// A mounted tmpfs, which is unmounted when dropped.
struct Tmpfs(PathBuf);

impl Tmpfs {
    fn mount(path: PathBuf, bytes: u64) -> Result<Tmpfs> {
        fs::create_dir(&path)?;
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={bytes},mode=700"), "tmpfs"]).arg(&path);
        ensure!(mount.status()?.success(), "cannot mount a tmpfs");
        Ok(Tmpfs(path))
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        // Unmount lazily, because the cluster still runs. A failure is ignored, because the script already has its result.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}
