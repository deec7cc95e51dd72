//! Recovery of the config servers from a backup, from an older copy of their disks, or from a surviving minority.

pub mod model;
pub mod outdated;
pub(crate) mod recall;
pub(crate) mod seen;
pub(crate) mod settle;
pub(crate) mod state;
pub mod takeover;
pub mod unknown;
