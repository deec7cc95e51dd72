//! Speaking with real Redis: its replication protocol on the data port, as a source and as a sink.
//!
//! ```text
//!   Keyspace::apply -> Stream (translate, backlog) -> Source -> output of each replica's connection
//!   checkpoint file -> ImageReader (a thread) -----------^
//!
//!   master of Redis -> Link (a thread) -> Sink -> master client -> handlers -> Keyspace::apply
//!                                                      `- its bytes -> Stream
//!   in an instance: the process of an import -> Import -> master client
//! ```
//!
//! `docs/internals/design/interop.md` has the plan and the reasons.
//!
//! Invariants
//! - The stream is one sequence of bytes for all replicas; an offset counts its bytes, as in Redis.
//! - What a replica was not sent yet stays in the backlog; a replica that falls behind its output limit is closed.

pub(crate) mod failover;
pub(crate) mod follower;
pub(crate) mod import;
pub(crate) mod link;
pub(crate) mod sink;
