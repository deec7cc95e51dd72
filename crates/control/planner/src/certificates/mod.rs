//! The certificate authority of the cluster, and its rotation.

pub mod instances;
pub mod rotation;
pub(crate) mod state;
