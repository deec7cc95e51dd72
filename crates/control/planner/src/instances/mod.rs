//! Instances: their creation, settings and specifications.

pub mod advice;
pub mod auto_groups;
pub mod autoscaling;
pub mod consequences;
pub mod feeds;
pub mod fit;
pub mod key_groups;
pub mod model;
pub mod settings;
pub(crate) mod skew;
pub(crate) mod state;
pub mod top_keys;
