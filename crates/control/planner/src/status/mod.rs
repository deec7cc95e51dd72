//! The status of the cluster, as users see it.

pub mod health;
pub(crate) mod service;
mod summary;
pub(crate) mod wording;

pub use summary::{hosts, instance_status, loss_ms_max, status};
