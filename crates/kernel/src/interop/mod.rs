//! Speaking with real Redis: its replication protocol on the data port, as a source and as a sink.
//!
//! ```text
//!   Keyspace::apply -> Stream (translate, backlog) -> Source -> output of each replica's connection
//!   checkpoint file -> ImageReader (a thread) -----------^
//!
//!   master of Redis -> Link (a thread) -> Sink -> master client -> handlers -> Keyspace::apply
//!                                                      `- its bytes -> Stream
//!   the same in an instance: POLLUX SOURCE -> Adoption; the image goes through the log, too
//! ```
//!
//! `docs/design/interop.md` has the plan and the reasons.
//!
//! Invariants
//! - The stream is one sequence of bytes for all replicas; an offset counts its bytes, as in Redis.
//! - What a replica was not sent yet stays in the backlog; a replica that falls behind its output limit is closed.

mod adopt;
mod backlog;
mod failover;
mod image;
mod link;
mod probe;
pub(crate) mod quote;
mod sink;
mod source;
pub mod stream;
mod translate;
mod unpack;
mod values;

pub(crate) use adopt::Adoption;
pub(crate) use failover::{Failover, Order, Target};
pub(crate) use link::is_id;
pub(crate) use sink::{ROLE_CHANGED, Sink};
pub(crate) use source::{Downstream, Filter, Phase, Source, full_from, refresh_replicas};
