//! `GET /v1/health[/{name}]` and `pollux health --json`: one word for scripts, probes and load balancers, and the reasons.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Whether clients are served, for scripts, probes and load balancers. Every config server answers: with 503 while clients of an instance are not
/// served, or nobody can tell; otherwise with 200, and requests that name their cluster in `x-pollux-cluster` get 200 in any case.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Health {
    /// The process of the config server works.
    pub live: bool,
    /// It knows a leader, so that requests can succeed.
    pub ready: bool,
    pub leader: Option<String>,
    pub version: String,
    /// The worst of all that is asked for.
    #[serde(default)]
    pub state: HealthWord,
    /// What is wrong, the worst first, each with what to do.
    #[serde(default)]
    pub problems: Vec<String>,
    #[serde(default)]
    pub instances: Vec<InstanceHealth>,
}

/// `GET /v1/live`: for probes that restart a config server when it does not answer. The status is 200, whatever else is wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Live {
    /// Always true.
    pub live: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InstanceHealth {
    pub name: String,
    pub state: HealthWord,
    /// Where clients find the master; the first is the newest that is known.
    #[serde(default)]
    pub endpoints: Vec<String>,
}

/// The exit status of `pollux health` is its place in this list.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum HealthWord {
    /// All is well.
    #[default]
    Well,
    /// Clients are served, but a person should look.
    Look,
    /// Clients are not served, or nobody can tell.
    Down,
}

impl HealthWord {
    /// 0, 1 or 2.
    pub fn exit_status(self) -> u8 {
        match self {
            HealthWord::Well => 0,
            HealthWord::Look => 1,
            HealthWord::Down => 2,
        }
    }
}

impl std::fmt::Display for HealthWord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            HealthWord::Well => "healthy",
            HealthWord::Look => "serves, but needs attention",
            HealthWord::Down => "does not serve",
        })
    }
}
