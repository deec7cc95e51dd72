//! [`Frontend`](frontend::Frontend): connections, and all that is kept for them. Nothing here runs a command or knows the role.

pub(crate) mod access;
pub mod blocking;
pub mod client;
pub(crate) mod client_list;
pub mod frontend;
pub(crate) mod migrate;
pub(crate) mod monitor;
pub(crate) mod monitor_lines;
pub(crate) mod parked_links;
pub(crate) mod peekers;
pub(crate) mod proxy_calls;
pub(crate) mod proxy_notes;
pub mod pubsub;
pub(crate) mod redis_replicas;
pub(crate) mod searches;
pub(crate) mod threads;
pub mod tracking;
pub mod users;
