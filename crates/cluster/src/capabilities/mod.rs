//! Which features all processes have. Pure. The names are in [`Capability`](api::Capability).
//!
//! ```text
//!   config servers, agents, nodes, proxies --report--> common set --SetCapabilities--> State --orders--> hosts
//! ```
//!
//! A Raft command needs only the config servers (commands.rs), so `control` asks them directly and a silent host blocks no command.
//! The committed set is for features that concern the hosts too, and it outlives a leader.
//!
//! Invariants
//! - A process that has not reported neither adds a capability to the committed set nor removes one.
//! - `SetCapabilities` is never the first entry of the log that 0.2.0 cannot read: an upgrade alone does not prevent a roll-back.

mod commands;
pub mod model;
mod plan;
mod seen;

pub(crate) use plan::{status, step};
