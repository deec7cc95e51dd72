//! The changes as Redis' replication stream: commands in RESP, with a backlog.

pub(crate) mod backlog;
pub(crate) mod quote;
pub mod stream;
pub(crate) mod translate;
