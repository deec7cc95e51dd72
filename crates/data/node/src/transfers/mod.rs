//! Work between this node and others that depends on its role: slot moves, regions, snapshots of feeds, following Redis, comparing with replicas.

pub(crate) mod feed_images;
pub mod interop;
pub(crate) mod moves;
pub(crate) mod regions;
