//! Starts the processes of a [`Setup`], and stops them when the deployment is dropped.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use base::{Slot, SlotSet};
use tempfile::TempDir;
use testkit::certificates::Authority;
use testkit::client::{Client, Response};
use testkit::cluster::{self, Instance, list};
use testkit::ports::{free_address, free_row};
use testkit::site::{self, Site};
use testkit::wait::{try_within, within};

use super::case::Size;
use super::meters::Reading;
use super::setup::{Lab, Setup, Shape, on_cores, pin};
use crate::servers::{Server, scratch};

pub(super) const TIMEOUT: Duration = Duration::from_secs(300);
/// Replicas, logs and archives have caught up when all processes together use less than this share of a core
/// for `QUIET_TIME`.
const QUIET_SHARE: f64 = 0.5;
const QUIET_TIME: Duration = Duration::from_millis(200);

pub(super) struct Deployment {
    pub(super) setup: Setup,
    /// The port for clients. In a Valkey cluster, the port of the first master.
    pub(super) port: u16,
    /// The TLS port, and the certificate of its CA.
    pub(super) tls: Option<(u16, PathBuf)>,
    /// The servers that run without `pollux up`.
    pub(super) masters: Vec<Server>,
    pub(super) replicas: Vec<Server>,
    nutcracker: Option<Server>,
    site: Option<Site>,
    program: PathBuf,
    dir: TempDir,
}

impl Deployment {
    /// Starts the setup, and waits until it serves clients and its replicas are in sync.
    pub(super) fn start(lab: &Lab, setup: Setup) -> Result<Deployment> {
        let mut new = Deployment {
            setup,
            port: 0,
            tls: None,
            masters: Vec::new(),
            replicas: Vec::new(),
            nutcracker: None,
            site: None,
            program: lab.path(setup.program)?,
            dir: scratch()?,
        };
        on_cores(setup.cores.servers, || match setup.shape {
            Shape::Server => new.start_server(),
            _ if setup.is_pollux() => new.start_site(),
            Shape::Cluster(shards) => {
                (0..shards).try_for_each(|shard| new.add_shard(Some(&slots_of(shard, shards))))?;
                new.wait_for_replicas()
            }
            _ => new.add_shard(None).and_then(|()| new.wait_for_replicas()),
        })?;
        if setup.cores.proxies != setup.cores.servers {
            new.proxies().into_iter().try_for_each(|pid| pin(pid, setup.cores.proxies))?;
        }
        Ok(new)
    }

    /// Like `start`, but also waits for the backup that an instance makes and tests after its first write.
    /// That backup would disturb a measurement.
    pub(super) fn start_undisturbed(lab: &Lab, setup: Setup) -> Result<Deployment> {
        let new = Deployment::start(lab, setup)?;
        let is_backed_up = lab.size != Size::Quick && !setup.args.contains("--no-disk");
        if let Some(site) = new.site.as_ref().filter(|_| is_backed_up) {
            ask(&mut site.client(), "SET key value")?;
            within(TIMEOUT, QUIET_TIME, "the first backup is tested", || {
                let backups = site.get("/v1/instances/default/backups")?;
                list(&backups).iter().any(|backup| !backup["check"].is_null()).then_some(())
            })?;
        }
        Ok(new)
    }

    fn start_server(&mut self) -> Result<()> {
        let mut args = self.setup.args.to_owned();
        if self.setup.has_tls {
            let (authority, dir) = (Authority::new("server"), self.dir.path());
            let (ca, own) = (authority.write(dir, "server"), authority.issue(dir, "server"));
            let port = free_address().port();
            args += &format!(
                " --tls-port {port} --tls-auth-clients no --tls-ca-cert-file {} --tls-cert-file {} --tls-key-file {}",
                ca.display(),
                own.certificate_file.display(),
                own.key_file.display()
            );
            self.tls = Some((port, ca));
        }
        let server = server(&self.program, self.setup, &self.dir.path().join("server"), &args)?;
        self.port = server.port;
        self.masters.push(server);
        Ok(())
    }

    fn start_site(&mut self) -> Result<()> {
        let (program, Setup { shape, args, .. }) = (self.program.to_string_lossy(), self.setup);
        let up = |start: fn(&str, &[&str]) -> Site, shape: String| {
            start(&program, &Vec::from_iter(format!("{shape} {args}").split_whitespace()))
        };
        let site = match shape {
            Shape::Server | Shape::Standard => up(Site::running, String::new()),
            Shape::Region(name) => up(
                Site::running,
                format!("--region {name} --region-port {}", free_address().port()),
            ),
            Shape::Cluster(shards) | Shape::Nutcracker(shards) => {
                let proxies = if args.contains("--proxies") { "" } else { "--proxies 1" };
                let site = up(cluster::running, format!("--shards {shards} {proxies}"));
                // The ports of the nodes count up from the endpoint's, so the next endpoint must lie beyond them.
                free_row(2 * shards, 1);
                site
            }
        };
        if !self.setup.changes.is_empty() {
            site.run_line(&format!("instance set default {}", self.setup.changes));
        }
        if let Shape::Nutcracker(_) = shape {
            self.nutcracker = Some(nutcracker(&site, &self.dir.path().join("nutcracker"))?);
        }
        self.port = self.nutcracker.as_ref().map_or(site.port(), |proxy| proxy.port);
        self.site = Some(site);
        Ok(())
    }

    /// Adds a master and a replica of Redis or Valkey.
    pub(super) fn add_shard(&mut self, slots: Option<&Range<usize>>) -> Result<()> {
        let master = self.start_peer()?;
        let mut client = connect(master.port)?;
        if let Some(Range { start, end }) = slots {
            ask(&mut client, &format!("CLUSTER ADDSLOTSRANGE {start} {}", end - 1))?;
        }
        let follow = match self.setup.shape {
            Shape::Cluster(_) => {
                format!("CLUSTER REPLICATE {}", text(&mut client, "CLUSTER MYID")?)
            }
            _ => format!("REPLICAOF 127.0.0.1 {}", master.port),
        };
        self.masters.push(master);
        self.port = self.masters[0].port;
        let replica = self.start_peer()?;
        let mut client = connect(replica.port)?;
        self.replicas.push(replica);
        wait("the replica knows its master", || Ok(ask(&mut client, &follow).is_ok()))
    }

    fn start_peer(&self) -> Result<Server> {
        // Disable the output buffer limit, so that a lagging replica needs no full sync.
        let mut args = format!("--client-output-buffer-limit replica 0 0 0 {}", self.setup.args);
        let (bus, is_cluster) =
            (free_address().port(), matches!(self.setup.shape, Shape::Cluster(_)));
        if is_cluster {
            args += &format!(
                " --cluster-enabled yes --cluster-port {bus} --cluster-allow-replica-migration no"
            );
        }
        let dir = self.dir.path().join(self.servers().count().to_string());
        let new = server(&self.program, self.setup, &dir, &args)?;
        for other in self.servers().filter(|_| is_cluster) {
            ask(&mut connect(other.port)?, &format!("CLUSTER MEET 127.0.0.1 {} {bus}", new.port))?;
        }
        Ok(new)
    }

    pub(super) fn wait_for_replicas(&self) -> Result<()> {
        for replica in &self.replicas {
            wait_for_text(replica.port, "INFO replication", "master_link_status:up")?;
        }
        for server in self.servers().filter(|_| matches!(self.setup.shape, Shape::Cluster(_))) {
            wait_for_text(server.port, "CLUSTER INFO", "cluster_state:ok")?;
        }
        Ok(())
    }

    /// Waits until the processes have finished the work that a load has caused.
    pub(super) fn settle(&self) -> Result<()> {
        match self.setup.shape {
            Shape::Server if !self.compacts() => sleep(Duration::from_millis(2)),
            Shape::Server => self.wait_for_saves()?,
            _ => wait("quiet processes", || Ok(self.share_of_core(QUIET_TIME) < QUIET_SHARE))?,
        }
        Ok(())
    }

    /// Whether this is a single server that compacts its log.
    pub(super) fn compacts(&self) -> bool {
        let is_off = ["--appendonly no", "--auto-aof-rewrite-percentage 0"];
        self.setup.shape == Shape::Server && !is_off.iter().any(|it| self.setup.args.contains(it))
    }

    /// Waits until the master writes no snapshot and compacts no log.
    pub(super) fn wait_for_saves(&self) -> Result<()> {
        let mut client = self.client()?;
        let busy = ["rdb_bgsave_in_progress:1", "aof_rewrite_in_progress:1", "scheduled:1"];
        wait("the end of all saving", || {
            let info = client.info("persistence")?;
            Ok(!busy.iter().any(|field| info.contains(field)))
        })
    }

    /// The share of a core that all processes take during the next `time`.
    pub(super) fn share_of_core(&self, time: Duration) -> f64 {
        let pids = self.pids();
        let (begun, before) = (Instant::now(), Reading::take(&pids));
        sleep(time);
        let seconds = begun.elapsed().as_secs_f64();
        Reading::take(&pids).exact_cpu_since(&before) / seconds
    }

    pub(super) fn client(&self) -> Result<Client> {
        connect(self.port)
    }

    /// The cluster that `pollux up` has started. Panics if the setup has none.
    pub(super) fn site(&self) -> &Site {
        self.site.as_ref().expect("the setup runs pollux up")
    }

    pub(super) fn site_mut(&mut self) -> &mut Site {
        self.site.as_mut().expect("the setup runs pollux up")
    }

    /// The port of the first master of a cluster.
    pub(super) fn master_port(&self) -> Result<u16> {
        let Some(site) = &self.site else { return Ok(self.port) };
        let masters = Instance::ready(site, "default").masters();
        Ok(masters[0].parse::<std::net::SocketAddr>()?.port())
    }

    /// The pid of the master, in a setup with one shard.
    pub(super) fn master_pid(&self) -> u32 {
        match &self.site {
            Some(site) => site::pid(site::master(&site.wait_ready())),
            None => self.masters[0].child.id(),
        }
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        let own = self.servers().chain(&self.nutcracker).map(|server| server.child.id());
        own.chain(self.site.iter().flat_map(Site::pids)).collect()
    }

    pub(super) fn nodes(&self) -> Vec<u32> {
        let own = self.servers().map(|server| server.child.id());
        own.chain(self.site.iter().flat_map(|site| site.pids_of("node"))).collect()
    }

    pub(super) fn proxies(&self) -> Vec<u32> {
        match &self.nutcracker {
            Some(proxy) => vec![proxy.child.id()],
            None => self.site.iter().flat_map(|site| site.pids_of("proxy")).collect(),
        }
    }

    fn servers(&self) -> impl Iterator<Item = &Server> {
        self.masters.iter().chain(&self.replicas)
    }
}

/// Starts one server on the files in `dir`.
pub(super) fn server(program: &Path, setup: Setup, dir: &Path, args: &str) -> Result<Server> {
    let args = Vec::from_iter(args.split_whitespace());
    if setup.is_pollux() {
        Server::pollux(program, dir, &args)
    } else {
        Server::redis(program, dir, &args)
    }
}

/// Starts nutcracker as the proxy for the shards of `site`.
/// Each shard's weight is its number of slots, so that `crc16` modulo the sum of all weights is the slot of a key.
fn nutcracker(site: &Site, dir: &Path) -> Result<Server> {
    let (instance, port) = (Instance::ready(site, "default"), free_address().port());
    let mut conf = format!(
        "pollux:\n  listen: 127.0.0.1:{port}\n  hash: crc16\n  hash_tag: \"{{}}\"\n  distribution: modula\n  \
         redis: true\n  preconnect: true\n  servers:\n"
    );
    for (number, shard) in list(&instance.wait_ready()["shards"]).iter().enumerate() {
        let slots: SlotSet = shard["slots"].as_str().context("a shard has no slots")?.parse()?;
        let address = cluster::address(site::master(shard));
        conf += &format!("   - {address}:{} shard-{number}\n", slots.len());
    }
    fs::create_dir_all(dir)?;
    fs::write(dir.join("conf"), conf)?;
    let mut command = Command::new("nutcracker");
    command.current_dir(dir).args(["--conf-file", "conf", "--pid-file", "pid"]);
    command.args(["--stats-addr", "127.0.0.1", "--stats-port", &free_address().port().to_string()]);
    Server::start(command, port, dir)
}

/// The slots of a shard, if all shards have equal shares.
pub(super) fn slots_of(shard: u16, shards: u16) -> Range<usize> {
    let first = |shard| Slot::COUNT * usize::from(shard) / usize::from(shards);
    first(shard)..first(shard + 1)
}

pub(super) fn connect(port: u16) -> Result<Client> {
    Ok(Client::connect_within(&format!("127.0.0.1:{port}"), TIMEOUT)?)
}

/// Sends a command whose words are separated by single spaces. Fails on an error reply.
pub(super) fn ask(client: &mut Client, command: &str) -> Result<Response> {
    match client.call(&Vec::from_iter(command.split(' ').map(str::as_bytes)))? {
        Response::Error(error) => bail!("{command}: {error}"),
        reply => Ok(reply),
    }
}

pub(super) fn text(client: &mut Client, command: &str) -> Result<String> {
    Ok(String::from_utf8_lossy(ask(client, command)?.as_bytes().unwrap_or_default()).into_owned())
}

pub(super) fn count(client: &mut Client, command: &str) -> Result<u64> {
    match ask(client, command)? {
        Response::Integer(count) => Ok(count.try_into()?),
        other => bail!("{command} returns no number: {other:?}"),
    }
}

pub(super) fn expect_keys(client: &mut Client, keys: u64) -> Result<()> {
    let found = count(client, "DBSIZE")?;
    ensure!(found == keys, "the server has {found} keys instead of {keys}");
    Ok(())
}

pub(super) fn wait(what: &str, mut is_so: impl FnMut() -> Result<bool>) -> Result<()> {
    try_within(TIMEOUT, Duration::from_millis(10), what, || Ok(is_so()?.then_some(())))
}

/// Waits until the reply to `command` contains `part`.
pub(super) fn wait_for_text(port: u16, command: &str, part: &str) -> Result<()> {
    let mut client = connect(port)?;
    wait(part, || Ok(text(&mut client, command)?.contains(part)))
}

/// The seconds that `work` takes.
pub(super) fn timed<T>(work: impl FnOnce() -> Result<T>) -> Result<f64> {
    let begun = Instant::now();
    work().map(|_| begun.elapsed().as_secs_f64())
}
