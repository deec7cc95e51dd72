//! Runs the program `nft` for the table of a cut. libnftables-json(5) describes the output that is read here.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use std::{env, io};

use api::{CutObstacle, NetworkCut};
use base::ClusterId;
use rustix::thread::{CapabilitySet, capabilities, capability_is_in_ambient_set};
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::time::timeout;

use super::rules;

/// Searched after `PATH`, which lacks them for ordinary users.
const SYSTEM_DIRS: [&str; 2] = ["/usr/sbin", "/sbin"];
/// `nft` is killed after this time.
const PATIENCE: Duration = Duration::from_secs(10);

/// Why `nft` cannot work here. The check does not run it, because that would load kernel modules on hosts that never drill.
pub(super) fn obstacle() -> Option<CutObstacle> {
    let needed = CapabilitySet::NET_ADMIN;
    // A program that the agent starts has the capabilities of root, or else the ambient ones: capabilities(7).
    let has_right = match rustix::process::geteuid().is_root() {
        true => capabilities(None).is_ok_and(|sets| sets.effective.contains(needed)),
        false => capability_is_in_ambient_set(needed).unwrap_or(false),
    };
    match (program(), has_right) {
        (None, _) => Some(CutObstacle::NoTool),
        (Some(_), false) => Some(CutObstacle::NoRight),
        (Some(_), true) => None,
    }
}

fn program() -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let dirs = env::split_paths(&path).chain(SYSTEM_DIRS.map(PathBuf::from));
    dirs.filter(|dir| dir.is_absolute()).map(|dir| dir.join("nft")).find(|file| file.is_file())
}

/// The table of one cluster's cuts.
#[derive(Debug)]
pub(super) struct Table {
    name: String,
}

/// What the kernel says about the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Listed {
    /// The timer has not expired.
    pub(super) is_cutting: bool,
    pub(super) dropped_packets: u64,
}

impl Table {
    pub(super) fn of(cluster: ClusterId) -> Table {
        Table { name: format!("pollux-drill-{cluster}") }
    }

    /// Begins the cut, in one transaction. An older table is replaced.
    pub(super) async fn add(&self, cut: &NetworkCut) -> Result<(), String> {
        let script = rules::removal(&self.name) + &rules::table(&self.name, cut);
        run(&["-f", "-"], &script).await.map(drop)
    }

    /// A missing table is no error.
    pub(super) async fn delete(&self) -> Result<(), String> {
        run(&["-f", "-"], &rules::removal(&self.name)).await.map(drop)
    }

    pub(super) async fn list(&self) -> Result<Listed, String> {
        let json = run(&["-j", "list", "table", "inet", &self.name], "").await?;
        listed(&json).ok_or_else(|| "the table is not complete".to_owned())
    }
}

/// `None`: the counter, the timer or all rules are missing.
fn listed(json: &[u8]) -> Option<Listed> {
    let json: Value = serde_json::from_slice(json).ok()?;
    let objects = json["nftables"].as_array()?;
    let first = |kind: &str| objects.iter().find_map(|object| object.get(kind));
    first("rule")?;
    Some(Listed {
        is_cutting: first("set")?["elem"].as_array().is_some_and(|elements| !elements.is_empty()),
        dropped_packets: first("counter")?["packets"].as_u64()?,
    })
}

/// Returns the output. The error is the first line that `nft` complains with.
async fn run(arguments: &[&str], input: &str) -> Result<Vec<u8>, String> {
    let mut command = Command::new(program().ok_or_else(|| CutObstacle::NoTool.to_string())?);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let running = async {
        let mut child = command.kill_on_drop(true).spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            // If nft has ended already, its status says why.
            drop(stdin.write_all(input.as_bytes()).await);
        }
        child.wait_with_output().await
    };
    let output = timeout(PATIENCE, running).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()));
    let output = output.map_err(|error| format!("cannot run nft: {error}"))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let complaint = String::from_utf8_lossy(&output.stderr);
    Err(format!("nft: {}", complaint.lines().next().unwrap_or(&output.status.to_string())))
}
