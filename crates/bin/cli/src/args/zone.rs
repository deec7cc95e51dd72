//! `pollux zone`

use clap::{Args, Subcommand};

use super::at::Query;
use super::value::name;

#[derive(Debug, Subcommand)]
pub(crate) enum ZoneCommand {
    /// List the zones, and say what the loss of each would mean
    #[command(after_help = "Example:\n  pollux zone list")]
    List {
        #[command(flatten)]
        at: Query,
    },
    /// Move the masters to their standby zone, and keep them there until a failback
    #[command(
        after_help = "Examples:\n  pollux zone failover b --dry-run\n  pollux zone failover b\n\n\
                            Masters that answer hand over without loss. If the config servers have lost their majority with the other \
                            zone, run this on a host in ZONE: it says what would be lost, and asks before it takes over."
    )]
    Failover(ZoneFailover),
    /// Move all masters back to their home zones, without losing a write
    #[command(
        after_help = "Examples:\n  pollux zone failback --dry-run\n  pollux zone failback\n\n\
                            Each master moves when the copy in its home zone has caught up. Ctrl-C ends only the waiting."
    )]
    Failback(ZoneSwitch),
}

#[derive(Debug, Args)]
pub(crate) struct ZoneFailover {
    /// The zone that gets the masters
    #[arg(value_name = "ZONE", value_parser = name)]
    pub(crate) zone: String,
    /// Do not ask, even if writes are lost
    #[arg(long, visible_alias = "accept-data-loss")]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) switch: ZoneSwitch,
}

#[derive(Debug, Args)]
pub(crate) struct ZoneSwitch {
    #[command(flatten)]
    pub(crate) at: Query,
    /// Only show what would happen
    #[arg(long)]
    pub(crate) dry_run: bool,
}
