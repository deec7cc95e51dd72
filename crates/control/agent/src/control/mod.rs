//! What the agent exchanges with the config servers: reports, orders, their backup, logs, and programs for upgrades.

pub(crate) mod config_backup;
pub(crate) mod held;
pub(crate) mod idle;
pub(crate) mod logs;
pub(crate) mod orders;
pub(crate) mod port;
pub(crate) mod reports;
pub(crate) mod upgrade;
