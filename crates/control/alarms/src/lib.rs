//! Delivers alarms to contacts, by webhook and by email. The rules that raise alarms are in `planner::alarms`.
//!
//! ```text
//!   AlarmState --undelivered alarms--> Dispatcher --> Message --> webhook, mail
//!        ^-------- AlarmChange::Tell -----'
//! ```
//!
//! Invariants
//! - The state records which alarms each recipient has received. A new leader repeats a message only if the old leader
//!   died between sending and recording it.
//! - An unreachable recipient delays no other recipient.
//! - Logs, events and the status contain no URL, password or token.

mod dispatcher;
mod format;
pub mod mail;
mod message;
mod outage;
mod server;
pub mod webhook;

pub use dispatcher::Dispatcher;
pub use message::{Delivery, Destination, Message};
pub use outage::Outage;
pub use server::ConfigServer;
