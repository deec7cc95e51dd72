//! The status of the cluster, as users see it.

pub mod health;
pub(crate) mod service;
mod summary;
pub(crate) mod wording;

pub use summary::{host_status, hosts, instance_status, loss_ms_max, status, status_of_host};
