//! Describes and decides: the topology, what is desired and what was observed, who may be master, and the REST
//! contract in which all of this is spoken.
//!
//! Everything in here is pure: no clock, no randomness, no socket. Time
//! comes in as a value, so the same input gives the same plan, and a test owns the clock. The one exception is
//! the REST client, behind the feature `client`.

pub mod access;
pub mod alarms;
pub mod api;
pub mod backups;
mod balance;
#[cfg(feature = "client")]
pub mod client;
pub mod clocks;
mod conversion;
pub mod cutover;
mod disk;
pub mod drill;
pub mod ends;
pub mod failover;
pub mod fit;
pub mod health;
pub mod jobs;
pub mod lease;
pub mod lost;
pub mod majority;
pub mod observed;
pub mod orders;
pub mod outdated;
pub mod placement;
pub mod ports;
mod preference;
mod proxies;
mod recall;
pub mod reconcile;
pub mod recovery;
pub mod recycle_bin;
mod refill;
pub mod relocation;
mod resharding;
pub mod resources;
pub mod restore;
pub mod rotation;
pub mod routes;
pub mod scaling;
mod service;
pub mod settings;
mod settle;
pub mod silent;
pub mod state;
pub mod status;
pub mod switchover;
pub mod top_keys;
pub mod unknown;
pub mod vip;
