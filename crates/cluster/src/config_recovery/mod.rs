//! Recovery of the config servers from a backup or from an older copy of their disks.

pub mod model;
pub mod outdated;
pub(crate) mod recall;
pub(crate) mod seen;
pub(crate) mod settle;
pub(crate) mod state;
pub mod unknown;
