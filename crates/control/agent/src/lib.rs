//! The agent: keeps one host as ordered.
//!
//! ```text
//!   host ----- one conversation with the config servers: report in, orders out
//!    |- keeper (one a node) ----- decide (pure): what to do about the process
//!    |    |- life, process ------ start, find again, watch, end
//!    |    `- courier ------------ obey (pure): what to say to the node;  link: how to say it
//!    |- proxies (one keeper each) the same for proxies
//!    |- transfers --------------- the worker that archives, backs up and restores
//!    |- disk_claims ------------- the disk space that the next checkpoints of all nodes need
//!    |- companions -------------- processes beside masters, for global instances and migrations
//!    |- metrics ----------------- figures of host and processes, for every config server
//!    |- cut --------------------- drops the packets of Pollux in a drill
//!    `- isolation --------------- a control group for each instance
//! ```
//!
//! It decides nothing that concerns more than one process: the config server says which nodes and proxies this host
//! runs and what each of them is; the agent makes it so and reports what it saw.

mod access;
mod aside;
mod backup;
mod certificates;
mod companions;
mod conversation;
mod courier;
mod cut;
pub mod decide;
pub mod directory;
mod disk_claims;
mod drill;
mod effort;
mod host;
mod idle;
mod isolation;
mod keeper;
mod kept_writes;
mod life;
mod link;
mod listeners;
mod machine;
mod metrics;
mod moves;
mod netlink;
mod obey;
mod orders;
mod ports;
pub mod process;
mod proxies;
mod questions;
mod render;
mod running;
mod settings;
mod summons;
mod task;
mod top_keys;
mod transfers;
mod upgrade;
mod vip;

pub use backup::BACKUP_FILE;
pub use decide::Patience;
pub use host::{Options, RunError, Stop, run};
pub use keeper::DAMAGE_FILE;
pub use life::kill_all;
pub use machine::machine_id;
pub use orders::told_config_servers;
pub use transfers::backups_dir;
