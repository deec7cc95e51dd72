//! `cargo xtask fleet`: three real config servers with [simulated hosts](fleet), which lose a host, a zone and their leader.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use api::client::{Client, LEADER_WAIT};
use api::{ChangeBackupPolicy, ChangeHost, CreateInstance};
use base::{ShardId, clock};
use fleet::{Fleet, Host};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use serde_json::{Value, json};
use testkit::ports::free_address;
use testkit::site::Site;
use tokio::time::sleep;

use crate::servers::{Binary, cpu_seconds, resident_bytes};

const PATIENCE: Duration = Duration::from_secs(180);
const CREATIONS_COUNT_MAX: usize = 8;
const STATUS_REQUESTS: usize = 200;

/// Measure the config servers with simulated hosts. Fails if a bound of SPECIFICATION.md is violated
///
/// Each host has ten nodes that take writes. The links are plain, and the instances have no backups.
#[derive(clap::Args)]
pub(crate) struct Options {
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u16).range(6..=1023))]
    hosts: u16,
    /// How long the CPU time is measured
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Before the losses, run this shell command. It finds the cluster in $POLLUX_DIR, and the leader in $LEADER and $LEADER_PID
    #[arg(long, value_name = "COMMAND")]
    run: Option<String>,
    #[command(flatten)]
    bin: Binary,
}

struct Lab {
    site: Site,
    client: Client,
    fleet: Fleet,
    violations: Vec<String>,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    let (binary, port) = (options.bin.path(root)?, free_address().port().to_string());
    let first = [
        "--listen",
        "127.0.0.1",
        "--plain",
        "--name",
        "real",
        "--config-servers",
        "3",
        "--config-port",
        &port,
    ];
    let site =
        Site::running(&binary.to_string_lossy(), &[&first[..], &["--edition", "single"]].concat());
    let layout: Value = serde_json::from_slice(&std::fs::read(site.data().join("pollux.json"))?)?;
    let servers = serde_json::from_value(layout["config_servers"].clone())?;
    let (cluster, secret) =
        (serde_json::from_value(layout["cluster"].clone())?, layout["secret"].as_str());
    let client = Client::new(servers, cluster, secret.context("no secret")?).patient(LEADER_WAIT);
    // The hosts run on the runtime's only worker, so a blocking call here delays no report.
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    runtime.block_on(async {
        client.remove_instance("default").await?;
        client.change_host("real", &ChangeHost { draining: Some(true) }).await?;
        let fleet = Fleet::join(&client, options.hosts).await?;
        let mut lab = Lab { site, client, fleet, violations: Vec::new() };
        lab.create(options.hosts).await?;
        lab.measure(Duration::from_secs(options.seconds)).await?;
        if let Some(command) = &options.run {
            lab.run(command)?;
        }
        lab.lose().await?;
        ensure!(lab.violations.is_empty(), "above their bounds: {}", lab.violations.join("; "));
        Ok(())
    })
}

impl Lab {
    fn note(&mut self, name: &str, value: f64, bound: Option<f64>) {
        println!(
            "{name:58}{value:10.2}{}",
            bound.map(|it| format!("  at most {it}")).unwrap_or_default()
        );
        self.violations.extend(bound.is_some_and(|bound| value > bound).then(|| name.to_owned()));
    }

    /// The seconds until the condition holds.
    async fn until(&self, what: &str, holds: impl Fn(&Fleet) -> bool) -> Result<f64> {
        let begun = Instant::now();
        while !holds(&self.fleet) {
            if begun.elapsed() > PATIENCE {
                let log = self.site.everything_printed();
                let warnings =
                    Vec::from_iter(log.lines().rev().filter(|it| it.contains("WARN")).take(20));
                bail!("waited in vain for {what}\n{}", warnings.join("\n"));
            }
            sleep(Duration::from_millis(100)).await;
        }
        Ok(begun.elapsed().as_secs_f64())
    }

    /// Five instances for each host, of 1 to 6 GiB. The first has a shard for each four hosts, and 256 shards with a thousand hosts.
    async fn create(&mut self, hosts: u16) -> Result<()> {
        self.until("the first reports", |fleet| {
            fleet.alive().all(|host| host.seen().leased_at > 0)
        })
        .await?;
        sleep(Duration::from_secs(2)).await;
        let (begun, count, shards) = (Instant::now(), hosts * 5, u32::from(hosts) * 256 / 1000);
        let no_backups = ChangeBackupPolicy {
            schedule: Some(api::NEVER.into()),
            window_seconds: Some(0),
            ..Default::default()
        };
        let (client, no_backups) = (&self.client, &no_backups);
        let create = |number: u16| async move {
            let (name, maxmemory) =
                (format!("i{number}"), format!("{}gb", 1 + number * 7 % 11 / 2));
            let mut request =
                json!({"name": name, "port": 2000 + number, "params": {"maxmemory": maxmemory}});
            if number == 0 {
                (request["edition"], request["shards"], request["proxies"]) =
                    ("cluster".into(), shards.into(), 4.into());
            }
            let request: CreateInstance = serde_json::from_value(request)?;
            client.create_instance(&request).await.with_context(|| format!("instance {name}"))?;
            client.change_backup_policy(&name, no_backups).await?;
            if (number + 1).is_multiple_of(500) {
                println!("{} instances after {} s", number + 1, begun.elapsed().as_secs());
            }
            anyhow::Ok(())
        };
        stream::iter((0..count).map(create))
            .buffer_unordered(CREATIONS_COUNT_MAX)
            .try_collect::<()>()
            .await?;
        let all = usize::from(count) - 1 + shards as usize;
        self.until("all replicas", |fleet| {
            fleet.alive().map(|it| it.seen().complete).sum::<usize>() == all
        })
        .await?;
        self.note(
            &format!("{count} instances are created and in sync, s"),
            begun.elapsed().as_secs_f64(),
            None,
        );
        Ok(())
    }

    fn leader(&self) -> Result<u32> {
        self.site.leading_config_server().context("no leader")
    }

    async fn measure(&mut self, time: Duration) -> Result<()> {
        sleep(time / 2).await;
        self.fleet.take_lease_gap_ms();
        let (leader, own) = (self.leader()?, std::process::id());
        let before = (cpu_seconds(leader)?, cpu_seconds(own)?, self.fleet.reports());
        sleep(time).await;
        let (cpu, reports) =
            (cpu_seconds(leader)? - before.0, (self.fleet.reports() - before.2) as f64);
        let seconds = time.as_secs_f64();
        self.note("cores of the leader", cpu / seconds, Some(1.0));
        self.note("cores of the simulation", (cpu_seconds(own)? - before.1) / seconds, None);
        self.note("memory of the leader, MB", resident_bytes(leader)? as f64 / 1e6, None);
        self.note("reports a second", reports / seconds, None);
        self.note("CPU time of the leader for each report, ms", 1000.0 * cpu / reports, None);
        self.note(
            "longest time between two leases of a host, s",
            self.fleet.take_lease_gap_ms() as f64 / 1000.0,
            Some(2.0),
        );
        let mut times = Vec::new();
        for _ in 0..STATUS_REQUESTS {
            let begun = Instant::now();
            self.client.instance("i1").await?;
            times.push(begun.elapsed());
        }
        // The quickest answers have not waited for a core.
        times.sort();
        self.note(
            "status of one instance (quickest tenth), ms",
            times[STATUS_REQUESTS / 10].as_secs_f64() * 1000.0,
            None,
        );
        let hosts = self.client.hosts().await?;
        let promised = Vec::from_iter(
            hosts.iter().filter(|it| it.name != "real").map(|it| it.promised_bytes as f64),
        );
        let mean = promised.iter().sum::<f64>() / promised.len() as f64;
        self.note(
            "promised memory of the fullest host, times the mean",
            promised.into_iter().fold(0.0, f64::max) / mean,
            None,
        );
        Ok(())
    }

    fn run(&mut self, command: &str) -> Result<()> {
        let mut shell = std::process::Command::new("sh");
        shell
            .args(["-c", command])
            .env("POLLUX_DIR", self.site.data())
            .env("LEADER_PID", self.leader()?.to_string());
        ensure!(
            shell.env("LEADER", &self.client.servers()[0]).status()?.success(),
            "the command has failed"
        );
        self.note(
            "longest time between two leases meanwhile, s",
            self.fleet.take_lease_gap_ms() as f64 / 1000.0,
            Some(2.0),
        );
        Ok(())
    }

    /// The seconds until live hosts have the masters of the lost hosts.
    async fn replace(&self, is_lost: impl Fn(&Host) -> bool) -> Result<(usize, f64)> {
        let orphans = self.fleet.lose(is_lost);
        let is_over = |fleet: &Fleet| {
            let masters: BTreeSet<ShardId> =
                fleet.alive().flat_map(|host| host.seen().masters).collect();
            orphans.is_subset(&masters)
        };
        Ok((orphans.len(), self.until("new masters", is_over).await?))
    }

    async fn lose(&mut self) -> Result<()> {
        let first =
            self.fleet.alive().max_by_key(|host| host.seen().masters.len()).context("no host")?;
        let (name, zone) = (first.name.clone(), first.place.zone.clone());
        let (count, seconds) = self.replace(|host| host.name == name).await?;
        self.note(
            &format!("the {count} masters of a lost host are replaced, s"),
            seconds,
            Some(5.0),
        );
        // No shard has two nodes in this zone, so each shard keeps a copy.
        let hosts = self.fleet.alive().filter(|host| host.place.zone == zone).count();
        let (count, seconds) = self.replace(|host| host.place.zone == zone).await?;
        self.note(
            &format!("the {count} masters of {hosts} more hosts, a zone, are replaced, s"),
            seconds,
            Some(30.0),
        );
        self.note(
            "longest time between two leases meanwhile, s",
            self.fleet.take_lease_gap_ms() as f64 / 1000.0,
            None,
        );
        sleep(Duration::from_secs(5)).await;
        self.site.signal(self.leader()?, Signal::KILL);
        // An answer of the old leader may still be on its way.
        let after = clock::unix_ms().0 + 200;
        let seconds = self
            .until("leases of a new leader", |fleet| {
                fleet.alive().all(|it| it.seen().leased_at > after)
            })
            .await?;
        self.note("a new leader has given leases to all hosts, s", seconds, Some(10.0));
        Ok(())
    }
}
