//! Several hosts on one machine: each has an address of its own in 127.0.0.0/8, a directory, and processes that can be killed
//! together, as if it had lost its power.
//!
//! The first runs `pollux up`, the others `pollux agent`, as people do it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::Value;

use crate::site::{Site, freeze_in, kill_in};

/// Port of the first config server; the addresses are a test's own, so the port may be the same in all.
const CONFIG_PORT: &str = "7379";

/// Clusters that this process has founded.
static FOUNDED: AtomicU32 = AtomicU32::new(0);

/// A host that joined.
#[derive(Debug)]
pub struct Joined {
    pub name: String,
    /// Removed at the end, after the processes.
    dir: tempfile::TempDir,
    agent: Option<Child>,
}

impl Joined {
    /// The directory of its agent.
    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// All its processes stand still.
    pub fn freeze(&self) {
        freeze_in(&self.data());
    }

    /// All its processes end at once; what is on disk stays.
    pub fn lose_power(&mut self) {
        let agent = self.agent.take();
        kill_in(&self.data());
        if let Some(mut agent) = agent {
            agent.wait().expect("our child");
        }
    }
}

/// The hosts of one cluster.
#[derive(Debug)]
pub struct Hosts {
    binary: String,
    /// The first three numbers of all addresses.
    network: String,
    pub first: Site,
    pub others: Vec<Joined>,
}

impl Hosts {
    /// The first host, `a`, at the first address, with further options for `pollux up`. It is not waited for.
    pub fn found(binary: &str, options: &[&str]) -> Hosts {
        // Each test is a process, so its number tells its addresses from those of others.
        let (pid, before) = (std::process::id(), FOUNDED.fetch_add(1, Ordering::Relaxed));
        let network = format!("127.{}.{}", 1 + ((pid >> 8) + 100 * before) % 250, pid & 255);
        let mut first = Site::new(binary);
        let (port, listen) = (first.port().to_string(), format!("{network}.1"));
        // Without the last flag, `up` first listens for an earlier cluster at this address.
        let own = ["--port", &port, "--listen", &listen, "--name", "a", "--new-cluster"];
        first.up(&[&own, options].concat());
        Hosts { binary: binary.to_owned(), network, first, others: Vec::new() }
    }

    /// Address of host 1, 2, ...
    pub fn address(&self, number: usize) -> String {
        format!("{}.{number}", self.network)
    }

    /// Where a config server answers.
    pub fn server(&self) -> String {
        format!("{}:{CONFIG_PORT}", self.address(1))
    }

    /// A new token, made on the first host.
    pub fn token(&self) -> String {
        let output = crate::wait::eventually("a token", || {
            let output = self.first.pollux(&["host", "invite", "--json"]);
            output.status.success().then_some(output)
        });
        let invited: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        invited["token"].as_str().expect("a token").to_owned()
    }

    /// A further host joins with a new token, at the next address.
    pub fn join(&mut self, name: &str, options: &[&str]) {
        let token = self.token();
        let dir = tempfile::tempdir().expect("a temporary directory");
        self.others.push(Joined { name: name.to_owned(), dir, agent: None });
        let at = self.others.len() - 1;
        let (listen, server) = (self.address(at + 2), self.server());
        let join = ["--join", &server, "--token", &token, "--name", name, "--listen", &listen];
        self.start(at, &[&join, options].concat());
    }

    /// A further host, at the next address, runs a config server and nothing else.
    pub fn join_config_server(&mut self, name: &str) {
        self.join_config_server_at(name, self.others.len() + 2);
    }

    /// The same at the address of host `number`, which may have an agent, too.
    pub fn join_config_server_at(&mut self, name: &str, number: usize) {
        let token = self.token();
        let dir = tempfile::tempdir().expect("a temporary directory");
        self.others.push(Joined { name: name.to_owned(), dir, agent: None });
        let at = self.others.len() - 1;
        let (listen, server) = (self.address(number), self.server());
        self.run(at, &["config", "--join", &server, "--token", &token, "--listen", &listen]);
    }

    /// A config server is founded anew from a backup, on a further host at the next address.
    pub fn restore_config_server(&mut self, name: &str, backup: &Path) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        self.others.push(Joined { name: name.to_owned(), dir, agent: None });
        let at = self.others.len() - 1;
        let (file, listen) = (backup.to_str().expect("UTF-8"), self.address(at + 2));
        let output = self.pollux_on(at, &["config", "restore", file, "--listen", &listen]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        self.run(at, &["config"]);
    }

    /// Waits for the end of a host's process that ends by itself.
    pub fn wait_agent(&mut self, at: usize) -> ExitStatus {
        let mut agent = self.others[at].agent.take().expect("it runs");
        crate::wait::eventually("the end of the agent", || agent.try_wait().expect("our child"))
    }

    /// Starts the agent of a host again, or for the first time.
    pub fn start(&mut self, at: usize, options: &[&str]) {
        self.run(at, &[&["agent"], options].concat());
    }

    fn run(&mut self, at: usize, words: &[&str]) {
        let host = &mut self.others[at];
        assert!(host.agent.is_none(), "it runs already");
        let log = host.dir.path().join("agent.log");
        let log = File::options().create(true).append(true).open(log).expect("a log");
        let child = Command::new(&self.binary)
            .args(words)
            .arg("--dir")
            .arg(host.data())
            .envs(self.first.variables())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .spawn()
            .expect("pollux agent starts");
        host.agent = Some(child);
    }

    /// Runs `pollux` with these arguments on a host that joined.
    pub fn pollux_on(&self, at: usize, args: &[&str]) -> Output {
        Command::new(&self.binary)
            .args(args)
            .arg("--dir")
            .arg(self.others[at].data())
            .envs(self.first.variables())
            .stdin(Stdio::null())
            .output()
            .expect("pollux runs")
    }

    /// A host as the status shows it.
    pub fn host(&self, name: &str) -> Option<Value> {
        let status = self.first.status()?;
        let hosts = status["hosts"].as_array()?;
        hosts.iter().find(|host| host["name"] == name).cloned()
    }

    /// What all processes printed, for messages of failed tests.
    pub fn everything_printed(&self) -> String {
        let mut text = self.first.everything_printed();
        for host in &self.others {
            let log = fs::read_to_string(host.dir.path().join("agent.log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            let end = &lines[lines.len().saturating_sub(40)..];
            text.push_str(&format!(
                "\n--- end of the agent of {}\n{}\n",
                host.name,
                end.join("\n")
            ));
        }
        text
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for host in &mut self.others {
            host.lose_power();
        }
    }
}
