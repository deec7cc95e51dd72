//! Work that waits for shards: replies that are made of parts, retries, and lookups of scripts. No sockets.

pub(crate) mod all_shards;
pub(crate) mod gathers;
pub(crate) mod lookups;
pub(crate) mod pieces;
pub(crate) mod retries;
pub(crate) mod rounds;
