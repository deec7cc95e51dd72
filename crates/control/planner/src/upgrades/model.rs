//! The stored state of upgrades, and its commands.

use std::collections::BTreeSet;
use std::fmt;

use api::{Capabilities, MaintenanceWindow, ProcessId, Sha256, UpgradeStage};
use base::{NodeId, ProxyId, UnixMs};
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Upgrades {
    pub open: Option<Upgrade>,
    pub window: Option<MaintenanceWindow>,
    /// The program of the newest upgrade. The maintenance window does not try this program again.
    pub tried: Option<Sha256>,
}

impl Upgrades {
    pub fn is_empty(&self) -> bool {
        *self == Upgrades::default()
    }

    /// The capabilities that stay off until the open upgrade is finished.
    pub fn held_back(&self) -> Capabilities {
        self.open.as_ref().map_or(Capabilities::NONE, |open| Capabilities::ALL - open.terms.allowed)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Upgrade {
    /// The revision at which the upgrade began.
    pub number: u64,
    pub terms: Terms,
    pub stage: UpgradeStage,
    /// The newest step of this stage. The step may be complete.
    pub step: Option<Step>,
    /// The services that were ordered to run the new program.
    pub switched: BTreeSet<Service>,
    /// The end of the trial.
    pub finish_at: Option<UnixMs>,
}

/// The values that are fixed when an upgrade begins.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Terms {
    pub sha256: Sha256,
    /// The capabilities that the previous programs have.
    pub allowed: Capabilities,
    pub trial_ms: u64,
    /// The longest time without progress.
    pub timeout_ms: u64,
    /// A master without a successor may restart in place.
    #[serde(default)]
    pub force: bool,
}

/// A process that changes its own program.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Service {
    Server(u64),
    Agent(String),
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Service::Server(id) => write!(f, "config server {id}"),
            Service::Agent(host) => write!(f, "agent of host {host}"),
        }
    }
}

/// The restart of one process. The step names the process, so a repeated order restarts nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Step {
    Service(Service),
    Proxy(ProxyId, ProcessId),
    Node(NodeId, ProcessId),
    /// A new proxy on the same host takes the clients of `old`. Its id is greater than `newest`.
    ReplaceProxy {
        old: ProxyId,
        newest: ProxyId,
    },
    /// Several of the other steps at once, on different hosts and for different shards.
    Wave(Vec<Step>),
}

impl Step {
    /// The steps of a wave, or this step alone.
    pub fn parts(&self) -> &[Step] {
        match self {
            Step::Wave(steps) => steps,
            step => std::slice::from_ref(step),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Service(service) => service.fmt(f),
            Step::Proxy(proxy, _) | Step::ReplaceProxy { old: proxy, .. } => proxy.fmt(f),
            Step::Node(node, _) => node.fmt(f),
            Step::Wave(steps) => write!(f, "{} processes", steps.len()),
        }
    }
}

/// Stored as JSON. The previous version reads these commands during an upgrade, so a new variant needs a capability.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum UpgradeChange {
    Begin(Terms),
    Take(Step),
    /// All processes run the new program.
    Complete,
    Finish,
    GoBack,
    /// All processes run their previous program.
    End,
    SetWindow(Option<MaintenanceWindow>),
}
