//! The port by which regions reach each other, its client, and the verifier.
//!
//! ```text
//!   Client ── TLS, proof of the global secret, frames ──> serve ─┬─ Region::shards, Region::control
//!   (channel, copy, verifier, config leader)                     └─ NodeLink ─ POLLUX GLOBAL ─> master
//! ```
//!
//! `docs/internals/design/channels.md` explains the design.
//!
//! Invariants
//! - Nothing but the ID of the global instance is sent before both ends have proved its secret.
//! - The calls of one connection reach each master in the order in which they were made.
//! - Every call ends: with a reply, or because a connection has made no progress.

mod client;
mod frame;
mod node;
mod proof;
mod reply;
mod server;
mod verifier;

pub use client::{Answer, Client, ShardSlots, ask};
pub use dial::Identity;
pub use node::{Master, NodeLink};
pub use reply::{Error, Pending};
pub use server::{Region, Shard, serve};
pub use verifier::{Comparison, DIFFERENCES_COUNT_MAX, Difference, compare, repair};
