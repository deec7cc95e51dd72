//! Directories, ports, tasks and the identity of the machine. Nothing here knows a node.

pub mod directory;
pub(crate) mod drill;
pub(crate) mod machine_id;
pub(crate) mod ports;
pub(crate) mod task;
