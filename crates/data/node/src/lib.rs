//! The data node: serves one shard.
//!
//! ```text
//!  turn = accept -> read -> parse -> execute -> commit -> reply -> housekeep      (turn.rs)
//!
//!   net::Driver --input--> command::Args --> command::Handler --> keyspace::Keyspace --> binlog
//!        ^                                        |                    (effects)
//!        +------------- output <--- barrier <-----+
//! ```
//!
//! `layers.txt` lists the layers of the crate; a module imports only from its own layer and lower ones. [`node`] shows the parts of
//! a node.
//!
//! Invariants
//! - One thread, the executor, owns keys, clients and everything else in a [`node::Node`].
//! - A command changes data only by `Keyspace::apply(Effect)`.
//! - The executor never waits for a disk or a peer; only replies do.

mod access;
mod accounting;
mod admit;
pub mod alone;
mod barrier;
mod batch;
pub mod blocking;
pub mod boot;
mod bus;
pub mod client;
mod client_list;
mod clock;
pub mod command;
pub mod config;
mod cuts;
mod definitions;
mod defrag;
mod departure;
mod disk;
pub mod environment;
mod eviction;
mod execute;
mod expiry;
pub mod facts;
pub mod frontend;
pub mod handler;
pub mod holds;
mod housekeep;
pub mod info;
mod input;
mod instance;
pub mod interop;
pub mod journal;
pub mod keyspace;
pub mod latency;
pub mod limits;
pub mod listeners;
pub mod member;
mod metrics;
mod migrations;
mod monitor;
mod monitor_lines;
mod moves;
pub mod node;
mod oom;
mod pacer;
mod parked_links;
mod peekers;
pub mod persist;
pub mod process;
mod proxy_calls;
mod proxy_notes;
pub mod pubsub;
mod queued;
mod refusals;
mod regions;
mod removals;
pub mod replicate;
pub mod script;
mod scrub;
mod searches;
mod sharding;
pub mod slowlog;
pub mod stats;
pub mod stop;
pub mod stopper;
mod surroundings;
mod tls_reload;
mod top_keys;
pub mod tracking;
pub mod turn;
mod unserved;
pub mod users;
mod write_gate;
