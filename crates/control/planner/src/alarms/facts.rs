//! The input of the alarm rules.

use api::{ClusterStatus, LatestMetrics, Status};
use base::{Tick, UnixMs};

use crate::observed::Observed;
use crate::state::State;

/// A metric of [`Facts::latest`] that only alarms use: `memory_refusals` since the start of the node.
pub const REFUSALS_TOTAL: &str = "memory_refusals_total";

/// What the leader knows at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub desired: &'a State,
    pub observed: &'a Observed,
    /// The status at the same moment.
    pub status: &'a Status,
    pub servers: &'a ClusterStatus,
    pub latest: &'a LatestMetrics,
    /// The latest period without a majority of the config servers, as this server has seen it.
    pub gap: Option<Gap>,
    pub now: Tick,
    pub at: UnixMs,
}

/// A period in which the config servers had no leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Gap {
    /// The end of the period.
    pub until: UnixMs,
    pub ms: u64,
}

impl Facts<'_> {
    /// See [`age_ms`].
    pub(super) fn age_ms(&self, at: UnixMs) -> u64 {
        age_ms(at, self.at)
    }
}

/// The age of an event, ms. A time far in the future was recorded before the clock was set back, and counts as old.
pub(super) fn age_ms(then: UnixMs, now: UnixMs) -> u64 {
    now.0.abs_diff(then.0)
}
