//! [`Environment`](environment::Environment), and the features that need only the environment and the data.

pub(crate) mod definitions;
pub(crate) mod defrag;
pub mod environment;
pub mod script;
pub mod status;
pub(crate) mod top_keys;
