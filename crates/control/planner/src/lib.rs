//! The model of the cluster and its decisions: topology, desired state, observed state, and the choice of masters.
//!
//! Everything in here is pure: no clock, no randomness, no socket. Time comes in as a value, so the same input gives the same
//! plan, and a test owns the clock.

pub mod access;
pub mod alarms;
mod as_json;
pub mod backups;
pub mod capabilities;
pub mod certificates;
pub mod config_recovery;
pub mod drills;
pub mod edition;
pub mod exclusions;
pub mod global;
pub mod hosts;
pub mod import;
pub mod instances;
pub mod mastership;
pub mod migration;
pub mod observed;
pub mod operations;
pub mod orders;
pub mod placement;
pub mod reconcile;
pub mod resharding;
pub mod restore;
pub mod state;
pub mod status;
pub mod upgrades;
pub mod users;
pub mod zones;
