//! The keys, and how their changes are logged. Nothing here knows a client.

pub(crate) mod cuts;
pub mod keyspace;
pub mod redis_stream;
pub(crate) mod scrub;
