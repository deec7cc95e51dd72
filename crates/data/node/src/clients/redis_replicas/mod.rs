//! Clients that follow this node by the replication protocol of Redis.

pub(crate) mod downstream;
pub(crate) mod image;
pub(crate) mod source;
