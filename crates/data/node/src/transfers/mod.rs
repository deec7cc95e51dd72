//! Work between this node and others that depends on its role: slot moves, regions, following Redis, comparing with replicas.

pub mod interop;
pub(crate) mod moves;
pub(crate) mod regions;
