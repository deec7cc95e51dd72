//! The contract between the data plane and the control plane. Both import it, so nothing here is declared twice.
//!
//! | module | holds |
//! |---|---|
//! | [`Verb`] | the internal commands, `POLLUX <verb> ...` |
//! | [`Capability`] | the features that processes of an older version lack |
//! | [`handshake`] | `POLLUX HELLO`, which opens every internal connection |
//! | [`message`] | the JSON in the arguments and replies of the verbs |
//! | [`global`] | orders, reports and calls of global instances |
//! | [`feeds`] | the parameter and the reports of change feeds |
//! | [`cuts`] | how long and how often masters hold their writes for a cut |
//! | [`proxied`] | the notes that a node pushes to a proxy, and pops that only peek |
//! | [`client`] | a RESP client without a socket |
//! | [`parameters`] | the parameters of redis.conf: types, defaults, descriptions |
//!
//! Invariant: this crate opens no socket or file, reads no clock, and links no async runtime.

mod capability;
pub mod client;
pub mod command_metrics;
pub mod cuts;
pub mod feeds;
pub mod global;
pub mod handshake;
pub mod memory;
pub mod message;
pub mod parameters;
pub mod proxied;
mod verb;

pub use capability::{Capabilities, Capability, ProcessKind};
pub use verb::Verb;
