//! The phases of the operations of global instances.

use serde::{Deserialize, Serialize};

/// What an operation waits for. `site`: the ID of a region in the roster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum GlobalPhase {
    Found,
    Join,
    /// The shards follow a change of the channels, or a promotion.
    Follow {
        result: String,
    },
    /// The other regions receive this region's writes up to a stamp.
    Drain {
        until: u64,
    },
    /// The other regions seal this region.
    Depart,
    Remove {
        site: String,
    },
}

impl GlobalPhase {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            GlobalPhase::Found => "makes the data global",
            GlobalPhase::Join => "joins",
            GlobalPhase::Follow { .. } => "tells the shards",
            GlobalPhase::Drain { .. } => "sends the last writes",
            GlobalPhase::Depart => "leaves",
            GlobalPhase::Remove { .. } => "removes the region",
        }
    }

    pub(crate) fn can_cancel(&self) -> bool {
        matches!(self, GlobalPhase::Join | GlobalPhase::Drain { .. })
    }
}
