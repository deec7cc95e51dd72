//! Keys and values for people: this config server speaks with the nodes of an instance as a client.
//!
//! ```text
//!   REST handlers  --> keys, value, command, report, removal, prefixes
//!                        |   command --> rights: who may
//!                        v
//!                      asker --> target: which node --> pace --> links --POLLUX HELLO, CLIENT--> nodes
//!                        ^-------- MOVED, another master --------'
//! ```
//!
//! Invariants
//! - Reads go to a replica in sync where there is one, else to the master.
//! - What a request costs a node is bounded: few keys at a time, a pause after each step, and a number of requests at once.
//! - Nothing here reads a whole value to show a part of it.

mod asker;
mod audit;
mod browser;
mod command;
mod keys;
mod link;
mod links;
mod merge;
mod pace;
mod prefixes;
mod removal;
mod reply;
mod report;
mod rights;
mod server;
mod target;
mod value;

pub use asker::Asker;
pub use audit::audit_entry;
pub use browser::Browser;
pub use command::{Typed, carry_out, help};
pub use keys::{Search, find};
pub use pace::Kind;
pub use prefixes::find_prefixes;
pub use removal::{check as check_removal, remove};
pub use report::{clients, close_client, slow_commands};
pub use server::ConfigServer;
pub use value::{Part, page};
