//! The commands of clients. Each function here takes the [`Relay`](crate::relay::Relay), which never calls back.
//!
//! `dispatch` is the entry: it checks whether a request may run now, and passes the request to one of the other modules.

pub(crate) mod all_clients;
pub(crate) mod atomic;
pub(crate) mod blocking;
mod cached;
pub(crate) mod client_list;
mod connection;
mod denials;
pub(crate) mod dispatch;
mod forward;
mod monitor;
mod one_shard;
pub(crate) mod order;
pub(crate) mod pause;
pub(crate) mod pubsub;
pub(crate) mod restore;
mod scripting;
mod sequence;
mod session;
pub(crate) mod tracking;
mod transaction;

pub(crate) use connection::log_in_by_certificate;
