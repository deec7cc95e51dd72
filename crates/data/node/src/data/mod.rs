//! The keys, and how their changes are logged. Nothing here knows a client.

pub(crate) mod cuts;
pub(crate) mod feed_state;
pub mod keyspace;
mod labels;
pub mod redis_stream;
pub(crate) mod scrub;
