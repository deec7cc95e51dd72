//! The agent: keeps one host as ordered.
//!
//! ```text
//!   host ------------- the loop: a report goes to the config servers, and orders come back
//!    |- control ------ reports and orders, the backup of the config servers, programs for upgrades
//!    |- network ------ virtual IP addresses, relays, ports of other programs, cuts in drills
//!    |- nodes -------- a supervisor for each node
//!    |- proxies ------ a supervisor for each proxy
//!    |- workers ------ archives, backups, restores, migrations, links to other regions
//!    |- resources ---- metrics, and the budget of memory, CPU and disk
//!    |- links -------- what to say to a node or proxy (`obey`, pure), and how
//!    `- processes ---- when to start or end a process (`decide`, pure), and how
//! ```
//!
//! The agent decides nothing that concerns more than one host: the config servers say which nodes and proxies this host
//! runs and what each of them is; the agent makes it so and reports what it saw.

mod basics;
mod control;
mod host;
mod links;
mod network;
mod nodes;
mod processes;
mod proxies;
mod resources;
mod workers;

pub use basics::directory;
pub use basics::machine_id::machine_id;
pub use control::config_backup::BACKUP_FILE;
pub use control::orders::told_config_servers;
pub use host::{Options, RunError, Stop, run};
pub use network::relay::handover::hold;
pub use nodes::supervisor::DAMAGE_FILE;
pub use processes::decide::{self, Patience};
pub use processes::lifecycle::kill_all;
pub use processes::process;
pub use workers::transfers::backups_dir;
