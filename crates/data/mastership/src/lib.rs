//! When a node may act as master of its shard, and which nodes its replies wait for (docs/internals/design/durability.md).
//!
//! ```text
//!   Lease          until when the config servers let this node act as master
//!   PeerPromises   the same by the promises of all nodes that could replace it
//!   Promises       what such a node has promised
//!   Guard          which nodes replies wait for
//! ```
//!
//! Everything here is pure: time is passed in. The node and the simulation of `planner` run the same code.

pub mod guard;
pub mod lease;
pub mod promises;

pub use guard::Guard;
pub use lease::Lease;
pub use promises::{PeerPromises, Promises};
