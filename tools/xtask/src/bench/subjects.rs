//! The servers that are measured: started alike, each with the first core for all of its threads.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail};
use testkit::certificates::Authority;
use testkit::client::{Client, Response};
use testkit::ports::free_address;
use testkit::wait::try_within;

use crate::servers::{Program, Server, cpu_seconds, main_thread_cpu_time, release, start_on};
use crate::stalls::settle;

const SERVER_CORE: &str = "0";
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// A server, or a proxy: where clients reach it, and the processes whose CPU time counts.
pub(super) struct Subject {
    pub(super) name: String,
    pub(super) port: u16,
    pub(super) pids: Vec<u32>,
    /// Where it speaks TLS, and the file that vouches for it.
    pub(super) tls: Option<(u16, PathBuf)>,
    /// Data that was made, by the words that make it.
    pub(super) data: BTreeSet<String>,
    /// It has a log, which is made shorter when it has grown.
    has_log: bool,
    /// Something was written since that was last done.
    has_written: Cell<bool>,
    /// Ends when the subject is dropped.
    _server: Option<Server>,
}

/// The programs to compare.
#[derive(Clone, Debug)]
pub(super) struct Programs {
    pub(super) pollux: PathBuf,
    /// Servers that understand the arguments and commands of redis-server.
    pub(super) rivals: Vec<PathBuf>,
    /// An older Pollux.
    pub(super) before: Option<PathBuf>,
}

impl Subject {
    /// One whose processes somebody else holds.
    pub(super) fn new(name: &str, port: u16, pids: Vec<u32>) -> Subject {
        Subject {
            name: name.to_owned(),
            port,
            pids,
            tls: None,
            data: BTreeSet::new(),
            has_log: false,
            has_written: Cell::new(false),
            _server: None,
        }
    }

    pub(super) fn call(&self, words: &[&[u8]]) -> Result<Response> {
        Ok(Client::connect_within(&format!("127.0.0.1:{}", self.port), PATIENCE)?.call(words)?)
    }

    /// Removes all data, and waits until it is freed.
    pub(super) fn empty(&mut self) -> Result<()> {
        self.data.clear();
        self.call(&[b"FLUSHALL"])?;
        self.note_writes(true);
        try_within(PATIENCE, Duration::from_millis(50), "the end of all freeing", || {
            let Response::Bulk(text) = self.call(&[b"INFO", b"memory"])? else { bail!("no INFO") };
            Ok(String::from_utf8_lossy(&text).contains("lazyfree_pending_objects:0").then_some(()))
        })
    }

    pub(super) fn note_writes(&self, are_there: bool) {
        self.has_written.set(self.has_written.get() || are_there);
    }

    /// Compacts its log if that has grown, and waits until that is done.
    pub(super) fn compact(&self) -> Result<()> {
        if self.has_log && self.has_written.take() {
            // A compaction that is under way does not have the newest writes.
            self.settle()?;
            self.call(&[b"BGREWRITEAOF"])?;
        }
        self.settle()
    }

    /// Waits until it does nothing but serve.
    pub(super) fn settle(&self) -> Result<()> {
        if self.has_log { settle(&format!("127.0.0.1:{}", self.port)) } else { Ok(()) }
    }

    pub(super) fn main_thread_seconds(&self) -> Result<f64> {
        self.pids.iter().map(|pid| Ok(main_thread_cpu_time(*pid)?.as_secs_f64())).sum()
    }

    pub(super) fn cpu_seconds(&self) -> Result<f64> {
        self.pids.iter().map(|pid| cpu_seconds(*pid)).sum()
    }
}

impl Programs {
    /// Starts all of them, Pollux last.
    pub(super) fn start(&self, is_tls: bool, scratch: &Path) -> Result<Vec<Subject>> {
        let mut subjects = Vec::new();
        for (at, rival) in self.rivals.iter().enumerate() {
            subjects.push(start(
                &release(rival)?,
                Program::Redis(rival),
                is_tls,
                &scratch.join(at.to_string()),
            )?);
        }
        let before = self.before.iter().map(|before| ("before", before));
        for (name, pollux) in before.chain([("Pollux", &self.pollux)]) {
            subjects.push(start(name, Program::Pollux(pollux), is_tls, &scratch.join(name))?);
        }
        Ok(subjects)
    }
}

fn start(name: &str, program: Program<'_>, is_tls: bool, scratch: &Path) -> Result<Subject> {
    let mut more = Vec::new();
    let tls = if is_tls { Some(encrypt("server", scratch, &mut more)?) } else { None };
    let server = start_on(SERVER_CORE, program, scratch, &more)?;
    let subject = Subject::new(name, server.port, vec![server.child.id()]);
    Ok(Subject { tls, has_log: true, _server: Some(server), ..subject })
}

/// Adds the arguments of a server that speaks TLS at another port. Returns that port, and the file of its authority.
fn encrypt(name: &str, scratch: &Path, arguments: &mut Vec<String>) -> Result<(u16, PathBuf)> {
    std::fs::create_dir_all(scratch)?;
    let authority = Authority::new(name);
    let (file, server) = (authority.write(scratch, name), authority.issue(scratch, name));
    let port = free_address().port();
    let path = |path: &Path| path.to_string_lossy().into_owned();
    for (name, value) in [
        ("--tls-port", port.to_string()),
        ("--tls-cert-file", path(&server.certificate_file)),
        ("--tls-key-file", path(&server.key_file)),
        ("--tls-ca-cert-file", path(&file)),
        ("--tls-auth-clients", "no".to_owned()),
    ] {
        arguments.extend([name.to_owned(), value]);
    }
    Ok((port, file))
}
