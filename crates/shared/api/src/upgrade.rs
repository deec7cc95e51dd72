//! Upgrades: the requests of administrators, and the conversation between the leader and the services.
//!
//! A *service* is a config server or an agent. Nodes and proxies get their program from the agent that starts them.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use base::UnixMs;
use protocol::Capabilities;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ProcessId;

/// Programs are uploaded and downloaded in parts of this size.
pub const PROGRAM_PART_BYTES: usize = 4 << 20;
pub const PROGRAM_BYTES_MAX: u64 = 1 << 30;

/// The SHA-256 of a file, as 64 hexadecimal digits.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
#[schemars(inline)]
pub struct Sha256(String);

impl Sha256 {
    /// The digits are safe as the name of a file.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The first digits, for messages.
    pub fn short(&self) -> &str {
        &self.0[..12]
    }
}

impl From<[u8; 32]> for Sha256 {
    fn from(digest: [u8; 32]) -> Sha256 {
        Sha256(base::hex::encode(&digest))
    }
}

impl FromStr for Sha256 {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Sha256, Self::Err> {
        let digest = base::hex::decode(text).and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
        digest.map(Sha256::from).ok_or("a SHA-256 has 64 hexadecimal digits")
    }
}

impl TryFrom<String> for Sha256 {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Sha256, Self::Error> {
        text.parse()
    }
}

/// The output of `pollux version --json`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProgramVersion {
    pub version: String,
    pub capabilities: Capabilities,
}

impl ProgramVersion {
    pub fn own() -> ProgramVersion {
        let version = env!("CARGO_PKG_VERSION").to_owned();
        ProgramVersion { version, capabilities: Capabilities::ALL }
    }
}

/// One build of Pollux.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Program {
    pub sha256: Sha256,
    pub version: String,
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (program {})", self.version, self.sha256.short())
    }
}

/// Body of `POST /v1/upgrade`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UpgradeRequest {
    /// The SHA-256 of a program that was uploaded, or that is installed on the hosts.
    pub sha256: Sha256,
    /// The upgrade is finished this long after its last step. Default: one day.
    #[serde(default)]
    pub finish_after_seconds: Option<u64>,
    /// The upgrade goes back after this long without progress. Default: 120.
    #[serde(default)]
    pub timeout_seconds: Option<u64>,
    /// Go on although the clients of some instances must wait while a node restarts.
    #[serde(default)]
    pub force: bool,
}

/// The times at which an upgrade to an installed program may begin.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceWindow {
    /// When the window opens: five fields as in crontab, in UTC.
    pub schedule: String,
    /// How long the window stays open.
    pub seconds: u64,
}

/// `GET /v1/upgrade`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeStatus {
    /// `null`: no upgrade is open.
    pub stage: Option<UpgradeStage>,
    /// The program of the open upgrade.
    pub sha256: Option<Sha256>,
    /// The open upgrade or the waiting program, in words.
    pub summary: Option<String>,
    /// The newest operation that has upgraded the cluster, or has taken an upgrade back.
    pub operation: Option<u64>,
    /// In the stage `trial`: when the upgrade is finished automatically.
    pub finish_ms: Option<UnixMs>,
    /// A program that is installed on all hosts, and does not run yet.
    pub waiting: Option<Program>,
    pub window: Option<MaintenanceWindow>,
    pub services: Vec<ServiceStatus>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum UpgradeStage {
    /// Processes are changing to the new program.
    Forward,
    /// All processes run the new program, and its new capabilities are still off.
    Trial,
    /// Processes are changing to their previous program.
    Back,
}

/// A config server or an agent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServiceStatus {
    /// For example `config server 2` or `agent of host b`.
    pub name: String,
    /// `null`: the service does not report, or its version has no upgrades.
    pub report: Option<ProgramReport>,
}

/// The programs of a config server or an agent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProgramReport {
    /// The version that runs.
    pub version: String,
    /// The program that runs. `null`: the service was started from the installed file.
    pub running: Option<Sha256>,
    /// The service accepts only the program that is installed on its host.
    pub installed_only: bool,
    /// A program that was installed since, and is not older.
    pub waiting: Option<Program>,
    /// The number of the upgrade that the following fields describe.
    pub upgrade: u64,
    pub state: ProgramState,
    /// The progress in the state `preparing`, or the reason in the state `failed`.
    pub details: String,
    /// The nodes and proxies of an agent that must restart to get the agent's program.
    pub outdated: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProgramState {
    /// The service takes part in no upgrade.
    #[default]
    Idle,
    /// The service is fetching and checking the new program.
    Preparing,
    /// The service has stored the new program and the previous program.
    Ready,
    /// The service works with the new program.
    New,
    /// The service has gone back, and works with its previous program.
    Previous,
    /// The service has refused the new program, or could not start with it.
    Failed,
}

/// The part of a config server or an agent in the open upgrade.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ProgramOrder {
    /// The number of the upgrade.
    pub upgrade: u64,
    pub sha256: Sha256,
    pub task: ProgramTask,
    /// An agent ends this node or proxy cleanly, and starts it again.
    #[serde(default)]
    pub restart: Option<ProcessId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProgramTask {
    /// Store both programs, and keep running.
    Prepare,
    RunNew,
    RunPrevious,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sha256_cannot_name_another_file() {
        let read = |text: &str| serde_json::from_value::<Sha256>(text.into()).ok();
        assert_eq!(read(&"AB".repeat(32)), Some(Sha256::from([0xab; 32])));
        for wrong in [String::new(), "ab".repeat(31), format!("../../{}", "a".repeat(61))] {
            assert_eq!(read(&wrong), None, "{wrong}");
        }
    }
}
