//! `pollux access`

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::at::{At, Query};
use super::value::number;

#[derive(Debug, Subcommand)]
pub(crate) enum Access {
    /// Let networks connect to an instance. With the first one, all others are refused
    #[command(after_help = "Examples:\n  pollux access allow default 10.0.0.0/8\n  \
                            pollux access allow default 127.0.0.0/8 10.1.2.3 2001:db8::/32 office\n\n\
                            A network, an address, or the name of a group. The list applies to clients on the same machine, too. \
                            Connections from other networks are closed.")]
    Allow(Entries),
    /// Remove networks from the list of an instance. Their connections are closed
    #[command(after_help = "Example:\n  pollux access deny default 10.1.2.3 office\n\n\
                            Write the entries as `pollux access list` shows them. To remove the last one, use `pollux access open`.")]
    Deny(Entries),
    /// Remove the list of an instance: clients from all networks may connect
    #[command(after_help = "Example:\n  pollux access open default")]
    Open {
        /// Name of the instance
        name: String,
        #[command(flatten)]
        at: At,
    },
    /// Show who may connect to an instance, and how much one address may do
    #[command(
        after_help = "Examples:\n  pollux access list default\n  pollux access list default --json"
    )]
    List {
        /// Name of the instance
        name: String,
        #[command(flatten)]
        at: Query,
    },
    /// Limit how much one address may do
    #[command(after_help = "Examples:\n  pollux access limit default --connections 100\n  \
                            pollux access limit default --failures 20 --unauthenticated 50\n\n\
                            0: no limit. Limits that are not given stay as they are.")]
    Limit(SetLimits),
    /// Add the networks of a file to the list of an instance
    #[command(after_help = "Examples:\n  pollux access import default networks.txt\n  \
                            pollux access import default networks.txt --replace\n\n\
                            One network or address on each line; # begins a comment. Up to 100,000 of them.")]
    Import {
        /// Name of the instance
        name: String,
        /// File with the networks
        file: PathBuf,
        #[command(flatten)]
        at: At,
        /// Also remove networks that the file does not have
        #[arg(long)]
        replace: bool,
    },
    /// List the groups of networks, which instances can share
    #[command(after_help = "Examples:\n  pollux access groups\n  pollux access groups --json")]
    Groups {
        #[command(flatten)]
        at: At,
        /// Print JSON, with all networks
        #[arg(long)]
        json: bool,
    },
    /// Add networks to a group, remove some, or delete the group
    #[command(
        after_help = "Examples:\n  pollux access group office add 10.1.0.0/16 10.2.0.0/16\n  \
                            pollux access group office remove 10.2.0.0/16\n  pollux access group office delete\n\n\
                            The change applies at once to all instances that use the group."
    )]
    Group(ChangeGroup),
}

#[derive(Debug, Args)]
pub(crate) struct Entries {
    /// Name of the instance
    pub(crate) name: String,
    /// Networks, addresses or names of groups
    #[arg(value_name = "NETWORK", required = true)]
    pub(crate) entries: Vec<String>,
    #[command(flatten)]
    pub(crate) at: At,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("limit").required(true).multiple(true))]
pub(crate) struct SetLimits {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: At,
    /// New connections a second
    #[arg(long, value_name = "N", value_parser = number::<u32>(.., 100), group = "limit")]
    pub(crate) connections: Option<u32>,
    /// Wrong passwords a minute; after that the address is refused for a minute [default: 100]
    #[arg(long, value_name = "N", value_parser = number::<u32>(.., 20), group = "limit")]
    pub(crate) failures: Option<u32>,
    /// Clients at the same time that have not authenticated
    #[arg(long, value_name = "N", value_parser = number::<u32>(.., 50), group = "limit")]
    pub(crate) unauthenticated: Option<u32>,
}

#[derive(Debug, Args)]
pub(crate) struct ChangeGroup {
    /// Name of the group
    pub(crate) name: String,
    /// What to do
    #[arg(value_enum)]
    pub(crate) action: GroupAction,
    /// Networks and addresses
    #[arg(value_name = "NETWORK")]
    pub(crate) networks: Vec<String>,
    #[command(flatten)]
    pub(crate) at: At,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum GroupAction {
    Add,
    Remove,
    Delete,
}
