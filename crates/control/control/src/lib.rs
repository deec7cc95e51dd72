//! The config server: keeps the desired state by Raft, decides who is master, and answers users and agents.
//!
//! ```text
//!                 users, agents                              other config servers
//!                      |  REST (rest)                                 |  /v1/raft
//!                      v                                              v
//!   reports -> controller --decide (planner, pure)--> commands -> consensus (Raft, redb) -> State
//!                  ^------------------------------------------------------------------------/
//! ```
//!
//! The decisions are pure functions of the crate `planner`; this crate gives them a clock, a memory, a log on disk and
//! a network. The crates `alarms`, `auth`, `browser` and `discovery` run in the same process, and reach the config
//! server only through the traits that `adapters.rs` implements.

mod absence;
mod adapters;
mod alarm_watch;
mod auto_groups;
pub mod backup;
mod callers;
mod changes;
mod confirmed;
mod consensus;
mod controller;
mod directory;
mod event_stamp;
mod host_port;
mod metrics;
mod operations;
mod options;
mod peers;
pub mod probe;
mod records;
mod rediscovery;
mod regions;
mod rest;
mod roster;
mod server;
mod server_programs;
mod servers;
mod signer;
mod superseded;
mod takeover;

pub use callers::{LISTEN_FOR_CLUSTER, calling_cluster};
pub use consensus::{GroupId, Members, OpenError, ServerId};
pub use directory::{DirectoryError, join};
pub use discovery::{DnsOptions, SentinelOptions};
pub use host_port::HostPort;
pub use options::{Options, StartError};
pub use rest::rights;
pub use server::{Server, run};
pub use signer::{AUTHORITIES_FILE, CERTIFICATES_FILE, SignerError, hold};
