//! Describes what is measured: a program, the shape of its processes, and their cores.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use super::case::Size;

/// A server configuration to measure. Each gets one column in the report.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Setup {
    pub(super) name: &'static str,
    pub(super) program: Program,
    pub(super) shape: Shape,
    /// Further arguments of the server, or of `pollux up`.
    pub(super) args: &'static str,
    /// Arguments of `pollux instance set`, for what `pollux up` cannot set.
    pub(super) changes: &'static str,
    pub(super) cores: Cores,
    pub(super) has_tls: bool,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Program {
    Pollux,
    /// The program of `--before`.
    OlderPollux,
    /// The installed redis-server. The promises of SPECIFICATION.md compare with this program.
    Redis7,
    Redis8,
    Valkey,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Shape {
    /// One process, with a log that is synced every second.
    Server,
    /// `pollux up`, or a master and a replica.
    Standard,
    /// `pollux up` as a region of this name.
    Region(&'static str),
    /// This many shards, each with a replica. Pollux has one proxy.
    Cluster(u16),
    /// Such a cluster of Pollux, with nutcracker in place of its proxy.
    Nutcracker(u16),
}

/// The cores that processes may use. An empty list stands for all cores.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Cores {
    pub(super) servers: &'static [usize],
    pub(super) proxies: &'static [usize],
    pub(super) load: &'static [usize],
}

impl Cores {
    pub(super) const ALL: Cores = Cores::shared(&[]);
    /// The servers run on the first core, and the load generator on the second.
    pub(super) const SPLIT: Cores = Cores { load: &[1], ..Cores::shared(&[0]) };

    pub(super) const fn shared(cores: &'static [usize]) -> Cores {
        Cores { servers: cores, proxies: cores, load: cores }
    }
}

pub(super) const POLLUX: Setup = Setup {
    name: "Pollux",
    program: Program::Pollux,
    shape: Shape::Server,
    args: "",
    changes: "",
    cores: Cores::SPLIT,
    has_tls: false,
};
pub(super) const REDIS_7: Setup = Setup { name: "Redis 7", program: Program::Redis7, ..POLLUX };
pub(super) const REDIS_8: Setup = Setup { name: "Redis 8", program: Program::Redis8, ..POLLUX };
pub(super) const VALKEY: Setup = Setup { name: "Valkey", program: Program::Valkey, ..POLLUX };

impl Setup {
    pub(super) const fn named(self, name: &'static str) -> Setup {
        Setup { name, ..self }
    }

    /// The same program in this shape, on all cores.
    pub(super) const fn shaped(self, shape: Shape) -> Setup {
        Setup { shape, cores: Cores::ALL, ..self }
    }

    pub(super) const fn with(self, args: &'static str) -> Setup {
        Setup { args, ..self }
    }

    pub(super) const fn on(self, cores: Cores) -> Setup {
        Setup { cores, ..self }
    }

    pub(super) fn is_pollux(self) -> bool {
        matches!(self.program, Program::Pollux | Program::OlderPollux)
    }
}

/// What all cases of a run share: the paths of the programs, and the size.
pub(super) struct Lab {
    pub(super) size: Size,
    pub(super) older: Option<PathBuf>,
    root: PathBuf,
    pollux: PathBuf,
    are_peers_installed: OnceCell<bool>,
}

impl Lab {
    pub(super) fn new(root: &Path, pollux: PathBuf, older: Option<PathBuf>, size: Size) -> Lab {
        Lab { size, older, root: root.to_owned(), pollux, are_peers_installed: OnceCell::new() }
    }

    /// Returns the path of a program. Installs Redis 8 and Valkey on first use.
    pub(super) fn path(&self, program: Program) -> Result<PathBuf> {
        let name = match program {
            Program::Pollux => return Ok(self.pollux.clone()),
            Program::OlderPollux => return self.older.clone().context("--before is missing"),
            Program::Redis7 => return Ok("redis-server".into()),
            Program::Redis8 => "redis",
            Program::Valkey => "valkey",
        };
        let install = || {
            let mut command = Command::new(self.root.join("tests/install"));
            command.args(["redis", "valkey"]).stdout(std::io::stderr());
            command.status().is_ok_and(|status| status.success())
        };
        ensure!(
            *self.are_peers_installed.get_or_init(install),
            "cannot install Redis 8 and Valkey: that needs micromamba"
        );
        Ok(self.root.join(format!("target/{name}/bin/{name}-server")))
    }
}

/// Runs `work` on these cores. The threads and processes that `work` starts stay on these cores.
pub(super) fn on_cores<T>(cores: &[usize], work: impl FnOnce() -> Result<T>) -> Result<T> {
    struct Restore(CpuSet);
    impl Drop for Restore {
        fn drop(&mut self) {
            sched_setaffinity(None, &self.0).expect("the thread had these cores before");
        }
    }
    let _restore = Restore(sched_getaffinity(None)?);
    if !cores.is_empty() {
        let mut set = CpuSet::new();
        cores.iter().for_each(|core| set.set(*core));
        sched_setaffinity(None, &set).with_context(|| format!("cannot run on cores {cores:?}"))?;
    }
    work()
}

/// Moves all threads of a running process to these cores.
pub(super) fn pin(pid: u32, cores: &[usize]) -> Result<()> {
    let cores = Vec::from_iter(cores.iter().map(usize::to_string)).join(",");
    output(Command::new("taskset").args(["-a", "-c", "-p", &cores, &pid.to_string()])).map(drop)
}

/// Runs a program that must succeed, and returns all that it prints.
pub(super) fn output(command: &mut Command) -> Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.stderr(Stdio::piped()).output();
    let output = output.with_context(|| format!("cannot run {name}"))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{name} failed: {text}");
    Ok(text)
}
