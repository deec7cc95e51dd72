//! Sends the writes of a master to other regions, and copies their slots for a join: `pollux transfer --channels`.
//!
//! ```text
//!   worker ─┬─ source    asks the master how much of its log may be sent
//!           ├─ channel   one for each target and origin ─ session ─ router: log records to calls of Merge
//!           ├─ past      one for each target, while the master checks whether it has gone back in time
//!           └─ copy      while slots are not global yet
//! ```
//!
//! `docs/internals/design/channels.md` explains the design.
//!
//! Invariants
//! - Nothing after `Outlet::held` is sent.
//! - The receiver has the only lasting position, so the process may be killed at any moment.
//! - Channels share no queue and no connection to a gateway.

mod channel;
mod copy;
mod past;
mod router;
mod session;
mod source;
mod status;
mod throttle;
mod worker;

pub use worker::run;
