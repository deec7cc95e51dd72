//! The commands, and the code that decides whether and how they run.

pub(crate) mod admit;
pub(crate) mod batch;
pub(crate) mod busy_script;
pub mod command;
pub(crate) mod execute;
pub(crate) mod run_script;
