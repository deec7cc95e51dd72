//! What is wrong, what that means, and what to do: the rules of alarms, and when each is raised and over. Pure.
//!
//! ```text
//!   Facts --rules.rs: look--> signs --Watch--> AlarmChange::Note --Raft--> AlarmState --news--> what a recipient is told
//!                                     |  long enough?
//!                                     |  does planned work explain it? (planned.rs)
//!                                     '  over for long enough?
//! ```
//!
//! Invariants
//! - Nothing is raised because nothing is known: a new leader waits for reports.
//! - A node that is too busy to tell its figures does not make the wait for an alarm begin again.
//! - What is raised is in the state, so the next leader goes on and tells nobody twice.
//! - An alarm that comes back again and again takes longer each time until it counts as over.

pub(crate) mod contacts;
mod figures;
mod hosts;
mod instances;
mod load;
mod memory;
mod news;
mod planned;
mod rules;
mod scene;
mod settings;
mod sign;
pub(crate) mod state;
mod view;
mod watch;

use api::{ClusterStatus, LatestMetrics, Status};
use base::{Tick, UnixMs};
pub use news::{News, news, subject, text};
pub use rules::{RULES, Rule, find};
pub use settings::{Setting, changed, setting};
pub use sign::{Bound, number};
pub use view::{raised, shown, view};
pub use watch::Watch;

use crate::observed::Observed;
use crate::state::State;

/// A figure of [`Facts::latest`] that only alarms have: `memory_refusals` since the start of the node.
pub const REFUSALS_TOTAL: &str = "memory_refusals_total";

/// What the leader knows at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub desired: &'a State,
    pub observed: &'a Observed,
    /// Of the same moment.
    pub status: &'a Status,
    pub servers: &'a ClusterStatus,
    pub latest: &'a LatestMetrics,
    /// The newest time without a majority of the config servers, as this one has seen it.
    pub gap: Option<Gap>,
    pub now: Tick,
    pub at: UnixMs,
}

/// A time without a leader of the config servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Gap {
    /// When it ended.
    pub until: UnixMs,
    pub ms: u64,
}

impl Facts<'_> {
    /// See [`age_ms`].
    fn age_ms(&self, at: UnixMs) -> u64 {
        age_ms(at, self.at)
    }
}

/// How long ago something happened, ms. A time far ahead, from before the clock was put back, counts as old.
fn age_ms(then: UnixMs, now: UnixMs) -> u64 {
    now.0.abs_diff(then.0)
}
