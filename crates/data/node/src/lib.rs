//! The data node: serves one shard.
//!
//! ```text
//!  turn = accept -> read -> parse -> execute -> commit -> reply -> housekeep      (executor/turn.rs)
//!
//!   net::Driver --input--> command::Args --> Handler --> Keyspace --> binlog
//!        ^                                      |        (effects)
//!        +------------- output <--- barrier <---+
//! ```
//!
//! Each folder is a layer, and imports only from the layers before it in this list:
//!
//! | folder | holds |
//! |---|---|
//! | `basics` | settings, clocks, counters, sockets |
//! | `data` | the keys and their log |
//! | `context` | the environment of a command, scripts, defragmentation |
//! | `clients` | connections, Pub/Sub, blocking, tracking |
//! | `policies` | eviction, slots, shutdown |
//! | `persistence` | checkpoints, and loading them |
//! | `roles` | master and replica |
//! | `transfers` | slot moves, regions, following Redis |
//! | `server` | the node as a whole, INFO, the write gate |
//! | `execution` | the commands |
//! | `executor` | the loop |
//! | `modes` | `pollux server` and `pollux node` |
//!
//! Invariants
//! - One thread, the executor, owns keys, clients and everything else in a [`Node`](server::node::Node).
//! - A command changes data only by `Keyspace::apply(Effect)`.
//! - The executor never waits for a disk or a peer; only replies do.

pub mod basics;
pub mod clients;
pub mod context;
pub mod data;
pub mod execution;
pub mod executor;
pub mod modes;
pub mod persistence;
mod policies;
pub mod roles;
pub mod server;
pub mod transfers;
