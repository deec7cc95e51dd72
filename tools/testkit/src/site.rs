//! `pollux up` in a directory of its own, on free ports, that is gone when the test is.
//!
//! What a process printed is part of every failure.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::client::Client;
use crate::leases;
use crate::machines::Terminal;
use crate::ports::free_address;
use crate::rest::{Rest, request};
use crate::wait::{DEADLINE, eventually, within};

/// The pause between two looks at the status.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// One of several config servers may be stopped. The next one is asked after this time.
const NEXT_SERVER_AFTER: Duration = Duration::from_millis(500);
/// How long the only config server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// A machine with one `pollux up`.
#[derive(Debug)]
pub struct Site {
    binary: PathBuf,
    /// Removed at the end, after the processes.
    dir: tempfile::TempDir,
    port: u16,
    /// In the environment of `pollux up`, and so of all its processes.
    variables: BTreeMap<String, String>,
    up: Option<Child>,
}

impl Site {
    /// A directory and a port; nothing runs yet. Its cluster gets long [`leases`].
    pub fn new(binary: &str) -> Site {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (port, variables) = (free_address().port(), leases::variable().into_iter().collect());
        Site { binary: binary.into(), dir, port, variables, up: None }
    }

    /// All processes find this in their environment, from the next start on.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    /// The environment of `pollux up`. Further hosts of the cluster need it too.
    pub(crate) fn variables(&self) -> &BTreeMap<String, String> {
        &self.variables
    }

    /// A new cluster, waited for until it serves and every node is in sync.
    pub fn running(binary: &str, options: &[&str]) -> Site {
        let mut site = Site::new(binary);
        let port = site.port.to_string();
        site.up(&[&["--port", &port], options].concat());
        site.wait_ready();
        site
    }

    /// Starts `pollux up` on the directory with further options.
    pub fn up(&mut self, options: &[&str]) {
        assert!(self.up.is_none(), "it runs already");
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.dir.path().join("up.log"))
            .expect("the log of up");
        let child = Command::new(&self.binary)
            .arg("up")
            .arg("--dir")
            .arg(self.data())
            .args(options)
            .envs(&self.variables)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .spawn()
            .expect("pollux up starts");
        self.up = Some(child);
    }

    /// The directory of `pollux up`.
    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// `ip:port` of the endpoint.
    pub fn endpoint(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// `ip:port` of the first Sentinel port.
    pub fn sentinel(&self) -> String {
        let layout = self.layout().expect("pollux.json");
        layout["sentinels"][0].as_str().expect("a Sentinel port").to_owned()
    }

    /// `None`: `pollux up` has not written the file yet.
    fn layout(&self) -> Option<Value> {
        let told = fs::read(self.data().join("pollux.json")).ok()?;
        Some(serde_json::from_slice(&told).expect("JSON"))
    }

    /// What `pollux up` printed.
    pub fn printed(&self) -> String {
        fs::read_to_string(self.dir.path().join("up.log")).unwrap_or_default()
    }

    /// Runs `pollux` with these arguments on the directory.
    pub fn pollux(&self, args: &[&str]) -> Output {
        self.begin(args).wait_with_output().expect("pollux runs")
    }

    /// As [`Site::pollux`], for a command that must succeed. Returns its standard output.
    #[track_caller]
    pub fn run(&self, args: &[&str]) -> String {
        let output = self.pollux(args);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let errors = String::from_utf8_lossy(&output.stderr);
        let is_done = output.status.success();
        assert!(is_done, "pollux {args:?}: {printed}{errors}\n{}", self.everything_printed());
        printed
    }

    /// As [`Site::run`], with one space between the arguments.
    #[track_caller]
    pub fn run_line(&self, line: &str) -> String {
        self.run(&line.split(' ').collect::<Vec<&str>>())
    }

    /// Returns a terminal that runs commands on the site's directory, without borrowing the site.
    pub fn terminal(&self) -> Terminal {
        let binary = self.binary.to_string_lossy().into_owned();
        Terminal { binary, dir: self.data(), disk: None, door: None }
    }

    /// Starts `pollux` with these arguments on the directory.
    pub fn begin(&self, args: &[&str]) -> Child {
        Command::new(&self.binary)
            .args(args)
            .arg("--dir")
            .arg(self.data())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("pollux starts")
    }

    /// What REST answers to `GET path`, for looks that must not take long. `None`: no config server answers that now.
    pub fn get(&self, path: &str) -> Option<Value> {
        let layout = self.layout()?;
        let servers = layout["config_servers"].as_array().expect("config servers");
        let patience = if servers.len() == 1 { ANSWER_MAX } else { NEXT_SERVER_AFTER };
        servers.iter().find_map(|address| get(address.as_str()?, path, patience).ok()?)
    }

    /// The API for somebody who has the cluster's secret.
    pub fn rest(&self) -> Rest {
        let layout = self.layout().expect("pollux.json");
        let servers = layout["config_servers"].as_array().into_iter().flatten();
        let servers = servers.filter_map(|address| address.as_str().map(str::to_owned)).collect();
        let secret = layout["secret"].as_str().expect("the secret of the cluster");
        Rest::new(servers, format!("x-pollux-secret: {secret}"))
    }

    /// What `pollux status --json` prints; `None` while it cannot be had.
    ///
    /// A process for each look would cost more CPU time than the cluster does. So the command runs only when a plain
    /// request fails: the command has TLS and the secret, knows the servers that joined, and waits for an election.
    pub fn status(&self) -> Option<Value> {
        self.get("/v1/status").or_else(|| {
            let output = self.pollux(&["status", "--json"]);
            output.status.success().then(|| serde_json::from_slice(&output.stdout).expect("JSON"))
        })
    }

    /// An instance as the status shows it.
    pub fn instance(&self, name: &str) -> Option<Value> {
        let status = self.status()?;
        let instances = status["instances"].as_array()?;
        instances.iter().find(|instance| instance["name"] == name).cloned()
    }

    /// The only shard of instance `default`.
    pub fn shard(&self) -> Option<Value> {
        self.instance("default")?["shards"].get(0).cloned()
    }

    /// Waits for an instance to be as `condition` wants it, and returns it.
    pub fn wait_instance(
        &self,
        name: &str,
        what: &str,
        condition: impl Fn(&Value) -> bool,
    ) -> Value {
        self.wait_seen(what, || self.instance(name), condition)
    }

    /// The same of the only shard of instance `default`.
    pub fn wait_shard(&self, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
        self.wait_seen(what, || self.shard(), condition)
    }

    fn wait_seen(
        &self,
        what: &str,
        look: impl Fn() -> Option<Value>,
        condition: impl Fn(&Value) -> bool,
    ) -> Value {
        let mut last = None;
        let found = within(DEADLINE, LOOK_EVERY, what, || {
            last = look().or(last.take());
            last.clone().filter(&condition)
        });
        found.unwrap_or_else(|error| panic!("{error}\n{last:#?}\n{}", self.everything_printed()))
    }

    /// Waits until the shard has a master that serves and all nodes are in sync.
    pub fn wait_ready(&self) -> Value {
        self.wait_shard("ready", |shard| {
            let serves =
                |node: &Value| node["id"] == shard["master"] && node["endpoint_bound"] == true;
            is_in_sync(shard) && shard["nodes"].as_array().into_iter().flatten().any(serves)
        })
    }

    /// A connection to the endpoint; waits until there is one.
    pub fn client(&self) -> Client {
        eventually("a connection to the endpoint", || Client::connect(&self.endpoint()).ok())
    }

    /// The log files of all processes, for messages of failed tests.
    pub fn everything_printed(&self) -> String {
        let mut text = self.printed();
        let paths = |folder: &str| {
            let entries = fs::read_dir(self.data().join(folder)).into_iter().flatten().flatten();
            entries.map(|entry| entry.path())
        };
        let nodes = paths("nodes").map(|dir| dir.join("node.log"));
        let proxies = paths("proxies").map(|dir| dir.join("proxy.log"));
        let worker = [self.data().join("agent").join("transfer.log")];
        for path in paths("log").chain(nodes).chain(proxies).chain(worker) {
            let log = fs::read_to_string(&path).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let end = &lines[lines.len().saturating_sub(40)..];
            text.push_str(&format!("\n--- end of {}\n{}\n", path.display(), end.join("\n")));
        }
        text
    }

    /// Pid of the running `pollux up`.
    pub fn up_pid(&self) -> u32 {
        self.up.as_ref().expect("it runs").id()
    }

    /// Stops `pollux up` as Ctrl-C does and waits for its end.
    pub fn stop(&mut self) -> ExitStatus {
        signal(self.up_pid(), Signal::INT);
        self.wait_up()
    }

    /// Waits for the end of `pollux up`.
    pub fn wait_up(&mut self) -> ExitStatus {
        let mut up = self.up.take().expect("it runs");
        eventually("the end of pollux up", || up.try_wait().expect("our child"))
    }

    /// Pids of all processes that work in our directory, by their command lines.
    pub fn pids(&self) -> Vec<u32> {
        pids_in(&self.data())
    }

    /// Pid of the process whose command line has `role` behind the program's name, say `agent`.
    pub fn pid_of(&self, role: &str) -> Option<u32> {
        self.pids_of(role).first().copied()
    }

    /// Pids of all such processes.
    pub fn pids_of(&self, role: &str) -> Vec<u32> {
        pids_of_in(&self.data(), role)
    }

    /// Pid of the config server that leads.
    pub fn leading_config_server(&self) -> Option<u32> {
        let leader = self.get("/v1/cluster")?["leader"].as_u64()?.to_string();
        let is_it = |pid: &u32| {
            let line = command_line(*pid).unwrap_or_default();
            line.windows(2).any(|pair| pair[0] == "--id" && pair[1] == leader)
        };
        self.pids_of("config").into_iter().find(is_it)
    }

    /// Sends a signal to a process that must be one of ours.
    pub fn signal(&self, pid: u32, which: Signal) {
        assert!(self.pids().contains(&pid), "{pid} does not work in {}", self.data().display());
        signal(pid, which);
    }

    /// Kills everything at once, as a power cut of the processes would; data on disk stays.
    pub fn kill_all(&mut self) {
        let up = self.up.take();
        if let Some(up) = &up {
            signal(up.id(), Signal::KILL);
        }
        kill_in(&self.data());
        if let Some(mut up) = up {
            up.wait().expect("our child");
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.kill_all();
    }
}

/// All files in a folder, and in those below it. One that goes meanwhile may be among them, or not.
pub fn files_in(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let files = entries.flat_map(|entry| match entry.file_type() {
        Ok(kind) if kind.is_dir() => files_in(&entry.path()),
        Ok(_) | Err(_) => vec![entry.path()],
    });
    files.collect()
}

/// Stops (SIGSTOP) all processes that work in `dir`.
pub fn freeze_in(dir: &Path) {
    pids_in(dir).into_iter().for_each(|pid| signal(pid, Signal::STOP));
}

/// Kills all processes that work in `dir`, and returns when they are gone.
pub fn kill_in(dir: &Path) {
    // A process that was just being started shows itself only after its parent is gone.
    let mut killed = Vec::new();
    eventually("the end of all processes", || {
        let pids = pids_in(dir);
        pids.iter().for_each(|pid| signal(*pid, Signal::KILL));
        killed.extend(&pids);
        (pids.is_empty() && killed.iter().all(|pid| has_ended(*pid))).then_some(())
    });
}

/// Kills a process that the test started, and returns when the process is gone.
pub fn kill(pid: u32) {
    signal(pid, Signal::KILL);
    wait_for_end(pid);
}

/// Waits until a killed process has released its ports and locks.
pub fn wait_for_end(pid: u32) {
    eventually("the end of the process", || has_ended(pid).then_some(()));
}

/// A killed process loses its command line first. Its ports and locks stay until its last thread has ended.
fn has_ended(pid: u32) -> bool {
    let Ok(status) = fs::read_to_string(format!("/proc/{pid}/status")) else { return true };
    status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n")
}

/// Whether a shard has nodes, and all of them hold what they should.
pub fn is_in_sync(shard: &Value) -> bool {
    let nodes = shard["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
    let holds_all = |node: &Value| node["state"] == "in-sync" && node["in_sync"] == true;
    !nodes.is_empty() && nodes.iter().all(holds_all)
}

/// The node of a shard's status that is master.
pub fn master(shard: &Value) -> &Value {
    node(shard, "master", |node| node["id"] == shard["master"])
}

/// The first replica of a shard's status.
pub fn replica(shard: &Value) -> &Value {
    node(shard, "replica", |node| node["role"] == "replica")
}

/// The node `id` of a shard's status.
pub fn node_of<'a>(shard: &'a Value, id: &Value) -> &'a Value {
    node(shard, "node", |node| node["id"] == *id)
}

fn node<'a>(shard: &'a Value, what: &str, is_it: impl Fn(&Value) -> bool) -> &'a Value {
    let nodes = shard["nodes"].as_array().into_iter().flatten();
    nodes.into_iter().find(|node| is_it(node)).unwrap_or_else(|| panic!("no {what} in {shard:#}"))
}

/// Pid of a node's status.
pub fn pid(node: &Value) -> u32 {
    let pid = node["pid"].as_u64().and_then(|pid| u32::try_from(pid).ok());
    pid.unwrap_or_else(|| panic!("it does not run: {node:#}"))
}

/// Ops that the nodes of a shard set aside: the loss that the status admits to.
pub fn discarded_ops(shard: &Value) -> u64 {
    let nodes = shard["nodes"].as_array().into_iter().flatten();
    nodes.filter_map(|node| node["discarded_ops"].as_u64()).sum()
}

/// Sends a signal to a process that the test started; one that is gone already is fine.
///
/// After SIGSTOP, waits until all threads have stopped: they keep running until one of them has handled the signal.
pub fn signal(pid: u32, signal: Signal) {
    match kill_process(i32::try_from(pid).ok().and_then(Pid::from_raw).expect("a pid"), signal) {
        Ok(()) | Err(rustix::io::Errno::SRCH) => {}
        Err(errno) => panic!("cannot signal {pid}: {errno}"),
    }
    if signal == Signal::STOP {
        eventually("a stopped process to stand still", || (!has_running_thread(pid)).then_some(()));
    }
}

/// Whether a thread of the process has not stopped yet.
/// A thread that waits in the kernel (`D`) counts as stopped, because it stops before it runs any code of its own again.
fn has_running_thread(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok()).any(|stat| {
        // The state comes after the program's name, which is in brackets.
        stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with(['R', 'S']))
    })
}

/// Pids of all processes whose command line names a path in `dir`.
pub fn pids_in(dir: &Path) -> Vec<u32> {
    let own = std::process::id();
    let processes = fs::read_dir("/proc").expect("/proc").flatten();
    processes
        .filter_map(|process| process.file_name().to_str()?.parse::<u32>().ok())
        .filter(|pid| *pid != own)
        .filter(|pid| {
            command_line(*pid)
                .is_some_and(|line| line.iter().any(|arg| Path::new(arg).starts_with(dir)))
        })
        .collect()
}

/// Those of these processes that have `role` after the program's name, say `agent`.
///
/// A child has the command line of its parent until it runs its own program, and is left out.
pub fn pids_of_in(dir: &Path, role: &str) -> Vec<u32> {
    let is_one = |pid: &u32| {
        command_line(*pid).is_some_and(|line| line.get(1).is_some_and(|arg| arg == role))
    };
    let found: Vec<u32> = pids_in(dir).into_iter().filter(is_one).collect();
    let is_own = |pid: &u32| parent_of(*pid).is_some_and(|parent| !found.contains(&parent));
    found.iter().copied().filter(is_own).collect()
}

/// `None`: the process has ended.
fn parent_of(pid: u32) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The program's name in brackets is followed by the state and the parent.
    stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
}

/// The answer of a config server to `GET path`; `None`: another one leads, or there is no such thing.
fn get(address: &str, path: &str, patience: Duration) -> io::Result<Option<Value>> {
    let answer = request(address, &format!("GET {path}"), "", "", patience)?;
    Ok((answer.status == 200).then_some(answer.body))
}

fn command_line(pid: u32) -> Option<Vec<String>> {
    let bytes: io::Result<Vec<u8>> = fs::read(format!("/proc/{pid}/cmdline"));
    let bytes = bytes.ok()?;
    let args = bytes.split(|&byte| byte == 0);
    Some(args.map(|arg| String::from_utf8_lossy(arg).into_owned()).collect())
}
