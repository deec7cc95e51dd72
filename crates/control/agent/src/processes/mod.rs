//! One child process: when to start or end it, and how to find it again. Nothing here speaks with the process.

pub mod decide;
pub(crate) mod lifecycle;
pub mod process;
pub(crate) mod progress;
