//! A migration as it is stored, its commands, and the phases of its operations.

use api::{
    ChangeMigration, CopyOptions, MigrationGoal, MigrationLogin, MigrationSwitched, OldServer,
    SwitchMigration,
};
use base::{Epoch, UnixMs};
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Migration {
    pub server: OldServer,
    pub options: CopyOptions,
    /// The migration enables keyspace events at the source, which sent none before.
    pub enables_events: bool,
    /// The instance takes the writes.
    pub is_cut_over: bool,
    /// The revision and the time of the start, or of the last switch.
    pub since: (u64, UnixMs),
    pub goal: MigrationGoal,
    /// The revision of the newest order.
    pub order: u64,
    /// `None`: the source was never fenced. Otherwise, whether the last cutover asked for a fence.
    pub uses_fence: Option<bool>,
    /// See [`api::MigrationOrder::complete_keys`].
    pub complete_keys: Option<u64>,
    /// See [`api::MigrationOrder::paused`].
    pub paused: Option<String>,
}

impl Migration {
    /// See [`api::MigrationOrder::fence`].
    pub fn fence(&self) -> Option<bool> {
        self.uses_fence.map(|uses| uses && (self.is_cut_over || self.goal == MigrationGoal::Drain))
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MigrationChange {
    Start {
        server: Box<OldServer>,
        options: CopyOptions,
        enables_events: bool,
    },
    Set(ChangeMigration),
    /// The first copy is complete.
    Complete {
        order: u64,
        keys: u64,
    },
    /// No keys are copied until a user asks for a repair.
    Pause(String),
    /// An operation gives its goal to the process. `is_cut_over`: the stage that the operation expects.
    Begin {
        goal: MigrationGoal,
        is_cut_over: bool,
    },
    /// The writers are stopped. `fences` matters only for a cutover.
    Drain {
        fences: bool,
    },
    /// An operation ends without a switch.
    Resume,
    /// The other side takes the writes, and has this many keys. `ends`: the migration ends as well.
    Switch {
        order: u64,
        epochs: Vec<Epoch>,
        keys: u64,
        ends: bool,
    },
    End {
        without_cutover: bool,
    },
    /// The migration loads a file. After the last `Switch`, the instance replaces the instance with this name.
    Replace(String),
    /// Changes the user or password for the source.
    Login(MigrationLogin),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MigrationPhase {
    FirstCopy,
    Verify(MigrationGoal),
    Prepare(SwitchMigration),
    /// `stopped`: when the writers were ordered to stop.
    Drain {
        request: SwitchMigration,
        stopped: UnixMs,
        /// The consequences, for the result.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<String>,
    },
    Open {
        result: Box<MigrationSwitched>,
        stopped: UnixMs,
    },
}

impl MigrationPhase {
    pub fn name(&self) -> &'static str {
        match self {
            MigrationPhase::FirstCopy => "copies the data",
            MigrationPhase::Verify(_) | MigrationPhase::Prepare(_) => "compares the keys",
            MigrationPhase::Drain { .. } => "waits for the last writes",
            MigrationPhase::Open { .. } => "admits the writers",
        }
    }
}
