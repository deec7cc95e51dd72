//! Three hosts of one cluster, each with a network card, an address and a disk of its own, and all its processes as people start them.
//!
//! ```text
//!   a  zone a  `pollux up`                       config server 1, agent, nodes
//!   b  zone b  `pollux agent`, `pollux config`   config server 2, agent, nodes      + a place for clients
//!   c  zone c  `pollux agent`, `pollux config`   config server 3, agent, nodes
//! ```
//!
//! With [`Launch::HostRun`] each host has the one program `pollux host run` instead.
//!
//! Unlike [`crate::hosts`] they can be cut off from each other, stopped as a whole, and have their disks filled. It takes root, or the right to
//! make namespaces.

use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::handicap::Handicap;
use crate::leases;
use crate::network::{Door, Network};
use crate::site::{kill, kill_in, pids_in, pids_of_in, signal};
use crate::small_disk::{MountNamespace, SmallDisk};
use crate::wait::within;

/// Names of the hosts, in the order of their numbers.
pub const NAMES: [&str; 3] = ["a", "b", "c"];
/// Roles of the processes of a host.
pub const ROLES: [&str; 5] = ["node", "proxy", "agent", "config", "transfer"];
/// Number of the place for clients, which is no host of the cluster.
pub const CLIENTS: usize = 3;

/// A command of the operator that takes longer is given up.
const COMMAND_TIME: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(250);
/// For an orderly end of a host's programs, as init systems give it.
const SHUTDOWN: Duration = Duration::from_secs(30);
const SHOWN_LOG_LINES: usize = 60;
const CONFIG_PORT: u16 = 7379;
const SENTINEL_PORT: u16 = 26379;
const PLAIN: Hardware = Hardware { disk_bytes: 1 << 30, has_handicap: false };

/// See the module. Everything is gone with it.
#[derive(Debug)]
pub struct Machines {
    binary: String,
    machines: Vec<Machine>,
    pub launch: Launch,
    /// Ends last: the disks are mounted in its directory.
    pub network: Network,
}

#[derive(Debug)]
struct Machine {
    dir: PathBuf,
    disk: SmallDisk,
    handicap: Option<Handicap>,
    programs: Vec<Program>,
}

/// What each host has.
#[derive(Clone, Copy, Debug)]
pub struct Hardware {
    /// Logs are allotted in pieces of 64 MiB.
    pub disk_bytes: u64,
    /// Its clock can be set and its disk slowed down: see [`Machines::handicap`].
    pub has_handicap: bool,
}

/// How the hosts are started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Launch {
    /// `pollux up` founds the cluster, and the other hosts join with a token.
    Invited,
    /// Every host runs `pollux host run`.
    HostRun,
}

/// Runs `pollux` on one host. Another thread can use it while [`Machines`] breaks things.
#[derive(Clone, Debug)]
pub struct Terminal {
    pub(crate) binary: String,
    pub(crate) dir: PathBuf,
    /// `None`: the host has no disk of its own.
    pub(crate) disk: Option<MountNamespace>,
    /// `None`: the host has no network namespace of its own.
    pub(crate) door: Option<Door>,
}

impl Terminal {
    /// A command that takes a program and its arguments, and runs the program with the host's disk.
    fn command(&self) -> Command {
        self.disk.map_or_else(|| Command::new("env"), MountNamespace::command)
    }

    /// The path of the installed program.
    pub fn binary(&self) -> &str {
        &self.binary
    }

    /// Runs `pollux` with these arguments, and kills it after `patience`.
    pub fn pollux(&self, args: &[&str], patience: Duration) -> Output {
        let mut command = self.command();
        command.args(["timeout", "-s", "KILL", &patience.as_secs().to_string(), &self.binary]);
        command.args(args).arg("--dir").arg(&self.dir).stdin(Stdio::null());
        let output = match &self.door {
            Some(door) => door.on(|| command.output()),
            None => command.output(),
        };
        output.expect("nsenter is part of util-linux")
    }

    /// The files of this host's nodes.
    pub fn node_files(&self) -> Vec<PathBuf> {
        let mut find = self.command();
        find.arg("find").arg(self.dir.join("nodes")).args(["-type", "f"]);
        let found = find.output().expect("nsenter is part of util-linux").stdout;
        String::from_utf8_lossy(&found).lines().map(PathBuf::from).collect()
    }

    /// Kills the processes of this host that have this role, such as `config`.
    pub fn kill(&self, role: &str) {
        let host = self.dir.parent().expect("the data directory is inside the host's directory");
        pids_of_in(host, role).into_iter().for_each(kill);
    }

    /// Kills a node of this host and removes its files, as if its disk had died.
    pub fn destroy_node(&self, node: &str) {
        let dir = self.dir.join("nodes").join(node);
        // Stop, remove, then kill. If the node were killed first, the agent would restart it before the files are gone.
        pids_in(&dir).into_iter().for_each(|pid| signal(pid, Signal::STOP));
        let removed = self.command().args(["rm", "-rf"]).arg(&dir).status();
        removed.expect("nsenter is part of util-linux");
        pids_in(&dir).into_iter().for_each(|pid| signal(pid, Signal::KILL));
    }
}

/// What whoever owns the host starts, and starts again when it ends.
#[derive(Debug)]
struct Program {
    words: Vec<String>,
    child: Option<Child>,
}

impl Program {
    /// Gives a flag another value, if the program has that flag.
    fn replace(&mut self, flag: &str, value: &str) {
        if let Some(at) = self.words.iter().position(|word| word == flag) {
            value.clone_into(&mut self.words[at + 1]);
        }
    }
}

/// A master, as the status shows it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Master {
    pub instance: String,
    pub host: usize,
    pub pid: u32,
}

impl Machines {
    /// A new cluster without an instance. An error says what is missing on this machine.
    pub fn found(binary: &str) -> Result<Machines, String> {
        Machines::found_on(binary, PLAIN, Launch::Invited)
    }

    /// The same with each host, and the clients, in a site of its own: see [`Network::routed`].
    pub fn found_routed(binary: &str) -> Result<Machines, String> {
        Machines::found_with(
            Network::routed(NAMES.len() + 1)?,
            binary,
            PLAIN,
            Launch::Invited,
            NAMES,
        )
    }

    /// The same with the zone of each host.
    pub fn found_in(binary: &str, zones: [&str; 3]) -> Result<Machines, String> {
        Machines::found_with(Network::make(NAMES.len() + 1)?, binary, PLAIN, Launch::Invited, zones)
    }

    /// The same on other hardware, or with other programs.
    pub fn found_on(binary: &str, hardware: Hardware, launch: Launch) -> Result<Machines, String> {
        Machines::found_with(Network::make(NAMES.len() + 1)?, binary, hardware, launch, NAMES)
    }

    fn found_with(
        network: Network,
        binary: &str,
        hardware: Hardware,
        launch: Launch,
        zones: [&str; 3],
    ) -> Result<Machines, String> {
        let mut machines = Vec::new();
        for (host, name) in NAMES.iter().enumerate() {
            let path = network.dir().join(name);
            std::fs::create_dir(&path).map_err(|error| format!("{}: {error}", path.display()))?;
            let disk = network.on(host, || SmallDisk::mount(&path, hardware.disk_bytes));
            let disk = disk.ok_or("a tmpfs cannot be mounted")?;
            let handicap = hardware.has_handicap.then(|| Handicap::new(network.dir(), name));
            let handicap = handicap.transpose().map_err(|error| format!("cc: {error}"))?;
            machines.push(Machine { dir: path, disk, handicap, programs: Vec::new() });
        }
        let mut machines = Machines { binary: binary.to_owned(), machines, launch, network };
        match launch {
            Launch::Invited => machines.start_invited(zones)?,
            Launch::HostRun => machines.start_peers(zones),
        }
        machines.wait("three config servers with a vote", Duration::from_secs(60), |machines| {
            let output = machines.pollux(&["config", "list", "--json"]);
            let servers: Value = serde_json::from_slice(&output.stdout).ok()?;
            let voters = servers["members"].as_array()?.iter().filter(|m| m["voter"] == true);
            (voters.count() == NAMES.len()).then_some(())
        })?;
        if launch == Launch::Invited {
            machines.run(&["instance", "delete", "default", "--yes"])?;
        }
        machines.wait("an empty cluster", Duration::from_secs(60), |machines| {
            machines.status()?["instances"].as_array()?.is_empty().then_some(())
        })?;
        Ok(machines)
    }

    fn start_invited(&mut self, zones: [&str; 3]) -> Result<(), String> {
        let first = self.network.address(0);
        self.give(0, &["up", "--listen", &first, "--name", NAMES[0], "--zone", zones[0]], "data");
        let token = self.invite()?;
        let server = format!("{first}:{CONFIG_PORT}");
        for (host, name) in NAMES.iter().enumerate().skip(1) {
            let address = self.network.address(host);
            let join = ["--join", &server, "--token", &token, "--listen", &address];
            let place = ["--name", name, "--zone", zones[host]];
            self.give(host, &[&["agent"], &join[..], &place].concat(), "data");
            self.give(host, &[&["config"], &join[..]].concat(), "config");
        }
        Ok(())
    }

    fn start_peers(&mut self, zones: [&str; 3]) {
        let secret = self.network.dir().join("secret").to_string_lossy().into_owned();
        std::fs::write(&secret, "0123456789".repeat(4)).expect("a directory of our own");
        let addresses = self.addresses();
        let run = ["host", "run", "--peers", &addresses.join(","), "--secret-file", &secret];
        for (host, name) in NAMES.iter().enumerate() {
            let place = ["--listen", &addresses[host], "--name", name, "--zone", zones[host]];
            self.give(host, &[&run[..], &place, &["--drain-timeout", "5s"]].concat(), "data");
        }
    }

    fn invite(&mut self) -> Result<String, String> {
        self.wait("an invitation", Duration::from_secs(60), |machines| {
            let output = machines.pollux_on(0, &["host", "invite", "--json"]);
            let invited: Value = serde_json::from_slice(&output.stdout).ok()?;
            invited["token"].as_str().map(str::to_owned)
        })
    }

    /// Gives a host one more program with a directory of its own, and starts it.
    fn give(&mut self, host: usize, words: &[&str], dir: &str) {
        let dir = self.machines[host].dir.join(dir).to_string_lossy().into_owned();
        let words = words.iter().copied().chain(["--dir", &dir]).map(str::to_owned).collect();
        self.machines[host].programs.push(Program { words, child: None });
        self.start(host);
    }

    /// Ends the config server of host b or c and removes its files. [`Machines::start`] then lets a new server join with `token`.
    pub fn wipe_config_server(&mut self, host: usize, token: &str) {
        let paths: &[&str] = match self.launch {
            Launch::Invited => {
                kill_in(&self.machines[host].dir.join("config"));
                &["config"]
            }
            Launch::HostRun => {
                self.shut_down(host);
                &["data/config", "data/config.json"]
            }
        };
        self.wipe(host, paths, token);
    }

    /// Ends a host and removes all its files. [`Machines::start`] then lets the host join again with `token`.
    pub fn wipe_host(&mut self, host: usize, token: &str) {
        self.lose_power(host);
        self.wipe(host, &["config", "data"], token);
    }

    /// Copies the files of a running host as they are at one moment. The next snapshot replaces the copy.
    pub fn snapshot_disk(&self, host: usize) {
        self.signal_all(host, Signal::STOP);
        self.with_snapshot(host, r#"rm -rf "$1"; mkdir "$1"; cp -a --sparse=always */ "$1""#);
        self.signal_all(host, Signal::CONT);
    }

    /// Puts the files of a stopped host back to its snapshot.
    pub fn put_disk_back(&self, host: usize) {
        self.with_snapshot(host, r#"rm -rf config data; cp -a "$1"/* .; rm -rf "$1""#);
    }

    /// Runs a script in the directory of a host. `$1` is the directory of the snapshot.
    fn with_snapshot(&self, host: usize, script: &str) {
        let Machine { dir, disk, .. } = &self.machines[host];
        let mut command = disk.command();
        command.args(["sh", "-ec", &format!(r#"cd "$0"; {script}"#)]);
        let status = command.arg(dir).arg(dir.with_extension("snapshot")).status();
        assert!(status.expect("nsenter is part of util-linux").success(), "{script}");
    }

    fn wipe(&mut self, host: usize, paths: &[&str], token: &str) {
        let Machine { dir, disk, programs, .. } = &mut self.machines[host];
        let paths = paths.iter().map(|path| dir.join(path));
        let removed = disk.command().args(["rm", "-rf"]).args(paths).status();
        assert!(removed.expect("nsenter is part of util-linux").success());
        programs.iter_mut().for_each(|program| program.replace("--token", token));
    }

    /// Gives each of two stopped hosts the address of the other host, also in `--listen` and `--join` of later starts.
    pub fn swap_addresses(&mut self, hosts: [usize; 2]) {
        self.network.swap_addresses(hosts);
        let addresses = self.addresses();
        for (machine, address) in self.machines.iter_mut().zip(&addresses) {
            for program in &mut machine.programs {
                program.replace("--listen", address);
                program.replace("--join", &format!("{}:{CONFIG_PORT}", addresses[0]));
            }
        }
    }

    /// The present address of each host.
    pub fn addresses(&self) -> Vec<String> {
        (0..NAMES.len()).map(|host| self.network.address(host)).collect()
    }

    /// Starts what does not run on a host, as its init system does. Returns what had ended by itself.
    pub fn start(&mut self, host: usize) -> Vec<String> {
        let mut ended = Vec::new();
        let Machine { disk, handicap, programs, .. } = &mut self.machines[host];
        for program in programs {
            if let Some(child) = &mut program.child {
                match child.try_wait().expect("our child") {
                    None => continue,
                    Some(status) => {
                        ended.push(format!("{} of {}: {status}", program.words[0], NAMES[host]));
                    }
                }
            }
            let log = disk.inside().join(format!("{}.log", program.words[0]));
            // On a full disk there may be no log.
            let output = || match File::options().create(true).append(true).open(&log) {
                Ok(log) => Stdio::from(log),
                Err(_) => Stdio::null(),
            };
            let mut command = disk.command();
            command.arg(&self.binary).args(&program.words).envs(leases::variable());
            if let Some(handicap) = handicap {
                handicap.apply(&mut command);
            }
            command.stdin(Stdio::null()).stdout(output()).stderr(output()).process_group(0);
            let child = self.network.on(host, || command.spawn());
            program.child = Some(child.expect("nsenter is part of util-linux"));
        }
        ended
    }

    /// The disks end with a failed test, so its output gets the ends of their logs.
    /// A program that has ended by itself is the likeliest cause, and comes first.
    #[expect(clippy::print_stderr, reason = "the output of a failed test")]
    fn print_logs(&mut self) {
        let mut logs = Vec::new();
        for (Machine { disk, programs, .. }, host) in self.machines.iter_mut().zip(NAMES) {
            for Program { words, child } in programs {
                let exit = child.as_mut().and_then(|child| child.try_wait().ok()?);
                let name = format!("{}.log", words[0]);
                let log = std::fs::read_to_string(disk.inside().join(&name)).unwrap_or_default();
                let skipped = log.lines().count().saturating_sub(SHOWN_LOG_LINES);
                let end = Vec::from_iter(log.lines().skip(skipped)).join("\n");
                let state = exit.map(|exit| format!(" ({exit})")).unwrap_or_default();
                logs.push((
                    exit.is_none(),
                    format!("{name} of host {host}{state} ends with:\n{end}"),
                ));
            }
        }
        logs.sort_by_key(|(runs, _)| *runs);
        for (_, text) in logs {
            eprintln!("{text}");
        }
    }

    /// The operator's terminal on a host.
    pub fn terminal(&self, host: usize) -> Terminal {
        let machine = &self.machines[host];
        Terminal {
            binary: self.binary.clone(),
            dir: machine.dir.join("data"),
            disk: Some(machine.disk.namespace()),
            door: Some(self.network.door(host)),
        }
    }

    /// Runs `pollux` with these arguments on a host.
    pub fn pollux_on(&self, host: usize, args: &[&str]) -> Output {
        self.terminal(host).pollux(args, COMMAND_TIME)
    }

    /// The same on the first host that can do it; the last answer when none can.
    pub fn pollux(&self, args: &[&str]) -> Output {
        let mut last = self.pollux_on(0, args);
        for host in 1..NAMES.len() {
            if last.status.success() {
                break;
            }
            last = self.pollux_on(host, args);
        }
        last
    }

    /// A command that has to succeed.
    pub fn run(&self, args: &[&str]) -> Result<(), String> {
        let output = self.pollux(args);
        match output.status.success() {
            true => Ok(()),
            false => Err(format!(
                "pollux {}: {}",
                args.join(" "),
                String::from_utf8_lossy(&output.stderr)
            )),
        }
    }

    /// `pollux status --json`; `None` while it cannot be had.
    pub fn status(&self) -> Option<Value> {
        let output = self.pollux(&["status", "--json"]);
        output.status.success().then(|| serde_json::from_slice(&output.stdout).ok()).flatten()
    }

    /// Waits until `look` finds something; programs that end meanwhile are started again.
    pub fn wait<T>(
        &mut self,
        what: &str,
        patience: Duration,
        mut look: impl FnMut(&Machines) -> Option<T>,
    ) -> Result<T, String> {
        let found = within(patience, POLL, what, || {
            let found = look(self);
            if found.is_none() {
                (0..NAMES.len()).for_each(|host| drop(self.start(host)));
            }
            found
        });
        found.map_err(|error| {
            let status = self.pollux(&["status"]);
            format!("{error}\n{}", String::from_utf8_lossy(&status.stdout))
        })
    }

    /// Waits until every instance has a master that serves and all nodes in sync; returns the masters.
    pub fn wait_ready(&mut self, patience: Duration) -> Result<Vec<Master>, String> {
        self.wait("all instances in order", patience, |machines| {
            let status = machines.status()?;
            let alive = status["hosts"].as_array()?.iter().filter(|host| host["state"] == "alive");
            if alive.count() < NAMES.len() {
                return None;
            }
            status["instances"].as_array()?.iter().map(master).collect()
        })
    }

    /// Where an instance with this port may have its master.
    pub fn endpoints(&self, port: u16) -> Vec<String> {
        (0..NAMES.len()).map(|host| format!("{}:{port}", self.network.address(host))).collect()
    }

    /// The Sentinel ports.
    pub fn sentinels(&self) -> Vec<String> {
        self.endpoints(SENTINEL_PORT)
    }

    /// Sends a signal to every process of a host. Those that are being started meanwhile get it, too.
    pub fn signal_all(&self, host: usize, what: Signal) {
        let mut known = Vec::new();
        loop {
            let pids = pids_in(&self.machines[host].dir);
            let new: Vec<u32> = pids.into_iter().filter(|pid| !known.contains(pid)).collect();
            if new.is_empty() {
                return;
            }
            new.iter().for_each(|pid| signal(*pid, what));
            known.extend(new);
        }
    }

    /// Pids of a host's processes with this role, say `config`.
    pub fn pids_of(&self, host: usize, role: &str) -> Vec<u32> {
        pids_of_in(&self.machines[host].dir, role)
    }

    /// All processes of a host end at once; what is on its disk stays.
    pub fn lose_power(&mut self, host: usize) {
        let machine = &mut self.machines[host];
        let children: Vec<Child> =
            machine.programs.iter_mut().filter_map(|program| program.child.take()).collect();
        kill_in(&machine.dir);
        for mut child in children {
            child.wait().expect("our child");
        }
    }

    /// The program that is started from now on, and that the operator's commands use. What runs goes on.
    pub fn install(&mut self, binary: &str) {
        binary.clone_into(&mut self.binary);
    }

    /// Ends the programs of a host as its init system does, and then whatever is left after half a minute.
    /// Returns whether all processes have ended by themselves.
    pub fn shut_down(&mut self, host: usize) -> bool {
        let children = self.machines[host].programs.iter().filter_map(|one| one.child.as_ref());
        children.for_each(|child| signal(child.id(), Signal::TERM));
        let machine = &mut self.machines[host];
        let ended = within(SHUTDOWN, POLL, "the end of all programs", || {
            // Our children are gone only when somebody has asked for their status.
            for child in machine.programs.iter_mut().filter_map(|program| program.child.as_mut()) {
                child.try_wait().expect("our child")?;
            }
            // A command of the operator has the same directory, and may go on.
            ROLES.iter().all(|role| pids_of_in(&machine.dir, role).is_empty()).then_some(())
        });
        self.lose_power(host);
        ended.is_ok()
    }

    /// The disk of a host.
    pub fn disk(&self, host: usize) -> &SmallDisk {
        &self.machines[host].disk
    }

    /// The clock of a host, and the speed of its disk.
    pub fn handicap(&self, host: usize) -> &Handicap {
        self.machines[host].handicap.as_ref().expect("founded on hardware that has handicaps")
    }

    /// Copies the disks, with all logs and data, to a directory.
    pub fn save(&self, to: &Path) {
        for (name, machine) in NAMES.iter().zip(&self.machines) {
            let mut copy = Command::new("cp");
            copy.args(["-r", "--sparse=always"]).arg(machine.disk.inside()).arg(to.join(name));
            // Files come and go, and sockets cannot be copied.
            let _ = copy.stdin(Stdio::null()).stderr(Stdio::null()).status();
        }
    }
}

/// The master of an instance whose nodes are all in order.
fn master(instance: &Value) -> Option<Master> {
    let shard = &instance["shards"][0];
    let nodes = shard["nodes"].as_array()?;
    let is_good = |node: &Value| node["state"] == "in-sync" && node["in_sync"] == true;
    let master = nodes.iter().find(|node| node["id"] == shard["master"])?;
    if !nodes.iter().all(is_good) || master["endpoint_bound"] != true {
        return None;
    }
    Some(Master {
        instance: instance["name"].as_str()?.to_owned(),
        host: NAMES.iter().position(|name| master["host"] == *name)?,
        pid: u32::try_from(master["pid"].as_u64()?).ok()?,
    })
}

impl Drop for Machines {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
        }
        for host in 0..self.machines.len() {
            self.lose_power(host);
        }
    }
}
