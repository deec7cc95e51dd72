//! Memory, CPU and disk of this host: what the instances use, and how they share it.

pub(crate) mod disk_claims;
pub(crate) mod isolation;
pub(crate) mod metrics;
pub(crate) mod running;
