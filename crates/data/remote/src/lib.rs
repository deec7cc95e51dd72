//! A blocking client of Redis and compatible servers, for replicas, imports and migrations.
//!
//! ```text
//!   Login --open--> Connection --+--> Info, ClusterNode    the server and its neighbours
//!                                +--> psync                the handshake of a replica
//!                                '--> fence                stops the server's writers
//! ```
//!
//! Errors are texts for users: callers only report them and try again.
//!
//! Invariant: every wait for a byte has a timeout, and every reply has a bound.

mod connection;
pub mod fence;
mod info;
mod login;
pub mod psync;

pub use connection::{Connection, Signals};
pub use info::{ClusterNode, Database, Info, host_seen_from};
pub use login::Login;
