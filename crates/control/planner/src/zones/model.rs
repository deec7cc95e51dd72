//! The commands for zones.

use std::collections::BTreeSet;

use api::ZonePair;
use serde::{Deserialize, Serialize};

use crate::state::{Command, Instance};

/// Raft identifies a variant by its position. After a release, add new commands to [`Command`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ZoneChange {
    /// Wraps a `CreateInstance`, and places the instance in two zones.
    Create { instance: Box<Command>, zones: ZonePair },
    /// `None`: the nodes of the instance may be in any zone.
    Set { name: String, zones: Option<ZonePair> },
    /// Replaces `State::failed_zones`.
    Fail { zones: BTreeSet<String> },
}

impl From<ZoneChange> for Command {
    fn from(change: ZoneChange) -> Command {
        Command::ChangeZones(change)
    }
}

impl Command {
    /// Unwraps [`ZoneChange::Create`]. Any other command is returned as it is.
    pub(crate) fn without_zones(&self) -> (&Command, Option<&ZonePair>) {
        match self {
            Command::ChangeZones(ZoneChange::Create { instance, zones }) => (instance, Some(zones)),
            other => (other, None),
        }
    }
}

impl Instance {
    /// Whether the instance has a home zone and a standby zone.
    pub fn has_two_zones(&self) -> bool {
        !self.standby_zone.is_empty()
    }

    /// The zone in which the masters belong while these zones have failed. Empty: any zone.
    pub(crate) fn master_zone(&self, failed: &BTreeSet<String>) -> &str {
        if failed.contains(&self.prefer_zone) { &self.standby_zone } else { &self.prefer_zone }
    }
}
