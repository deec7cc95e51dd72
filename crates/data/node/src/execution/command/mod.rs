//! Commands: what a handler gets, what it may answer, and how it is bound to its name.
//!
//! ```rust,ignore
//! pub(crate) const COMMANDS: &[(&str, Handler)] = &[("get", Handler::Data(get)), ...];
//!
//! fn get(cx: &mut CommandContext<'_>, args: &Args<'_>) -> CmdResult { ... }
//! ```
//!
//! A container's subcommand is bound under `"container|subcommand"`, and sees the full argument
//! list: `args[0]` is the container.
//!
//! Invariants
//! - A handler parses its arguments completely before it looks at a key, and looks at all keys
//!   before it changes one: an error leaves the data as it was.
//! - A handler that stops with an error or to block has written no reply; the shell writes it.

mod acl;
mod bitmap;
mod bloom;
mod bounds;
pub mod client;
mod cluster;
pub mod config;
pub mod connection;
mod copies;
pub mod debug;
pub mod describe;
mod digest;
mod dump;
pub(crate) mod element;
mod expiry;
pub(crate) mod flip;
mod function;
mod geo;
mod hash;
pub mod help;
mod hotkeys;
mod hyperloglog;
mod instance;
pub(crate) mod internal;
pub(crate) mod json;
mod keys;
pub mod latency;
mod lcs;
mod list;
pub mod memory;
mod migrate;
mod module;
mod object;
mod peek;
mod psync;
pub mod pubsub;
pub mod replication;
mod scan;
mod script;
mod search;
pub mod server;
mod set;
pub mod slowlog;
mod sort;
mod stream;
mod string;
pub mod table;
mod tracking;
pub mod transaction;
mod walk;
mod zset;

pub use catalog::Args;

pub use crate::basics::outcome::{Awaited, BlockOn, CmdResult, Stop, TimeoutReply};
pub use crate::basics::queued::Queued;
pub(crate) use crate::server::handler::Binding;
pub use crate::server::handler::{CommandContext, Handler, NodeContext};

/// The error for a subcommand with more arguments than any of its forms takes.
fn wrong_form(args: &Args<'_>) -> Stop {
    let name = String::from_utf8_lossy(args.key(1));
    let container = String::from_utf8_lossy(args.key(0)).to_uppercase();
    let text = "ERR unknown subcommand or wrong number of arguments for";
    Stop::Error(format!("{text} '{name}'. Try {container} HELP.").into())
}
