//! `pollux drill`

use clap::{Args, Subcommand};
use planner::drills::{SECONDS_MAX, SECONDS_MIN};

use super::at::Query;
use super::value::duration;

#[derive(Debug, Subcommand)]
pub(crate) enum Drill {
    /// Kill the process of the master
    #[command(
        after_help = "Examples:\n  pollux drill process default\n  pollux drill process default --yes --json"
    )]
    Process(Target),
    /// Take the host of the master offline for a while: its nodes are killed, its agent and its config server do not answer
    #[command(
        after_help = "Examples:\n  pollux drill host default --for 30s\n  pollux drill host default --cut-network\n\nThe host comes back by itself, even if this command is stopped."
    )]
    Host {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        outage: Outage,
    },
    /// Take all hosts in the zone of the master offline for a while
    #[command(
        after_help = "Examples:\n  pollux drill zone default --for 1m\n  pollux drill zone default --cut-network"
    )]
    Zone {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        outage: Outage,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// User for the writes that measure the failure [default: the default user]
    #[arg(long, value_name = "USER", requires = "password")]
    pub(crate) user: Option<String>,
    /// Password of the user, if the instance needs one. Safer: the first line of a file, with --password-file FILE
    #[arg(long, value_name = "PASSWORD")]
    pub(crate) password: Option<String>,
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Outage {
    /// How long the hosts are offline: 10s to 10m
    #[arg(long = "for", default_value = "20s", value_name = "TIME", value_parser = duration(SECONDS_MIN..=SECONDS_MAX))]
    pub(crate) seconds: u64,
    /// Leave the processes alive, and drop the packets of Pollux between these hosts and all other machines. The hosts need nftables
    /// and CAP_NET_ADMIN. Run the command on another host
    #[arg(long)]
    pub(crate) cut_network: bool,
}
