//! The nodes of this host: one supervisor for each.

pub(crate) mod certificates;
pub(crate) mod client;
pub(crate) mod damaged_data;
pub(crate) mod instance_certificates;
pub(crate) mod kept_writes;
pub(crate) mod supervisor;
pub(crate) mod top_keys;
