//! Which features all processes have. Pure. The names are in [`Capability`](api::Capability).
//!
//! ```text
//!   config servers, agents, nodes, proxies --report--> common set --SetCapabilities--> State --orders--> hosts
//! ```
//!
//! A Raft command concerns only the config servers (commands.rs). `control` asks them directly, so a silent host blocks nothing.
//! The committed set is for features that also concern the hosts. The set survives a change of leader.
//!
//! Invariants
//! - A process that has not reported neither adds a capability to the committed set nor removes one.
//! - `SetCapabilities` is never the first log entry that 0.2.0 cannot read, so an upgrade alone does not prevent a rollback.

mod commands;
pub mod model;
mod plan;
mod seen;

pub use plan::{first_lacking, lacking};
pub(crate) use plan::{status, step};
