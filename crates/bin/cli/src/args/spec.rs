//! `pollux spec`

use clap::{Args, Subcommand};

use super::at::{At, Query};
use super::value::{number, size};

#[derive(Debug, Subcommand)]
pub(crate) enum Spec {
    /// List the specifications
    #[command(after_help = "Examples:\n  pollux spec list\n  pollux spec list --json")]
    List {
        #[command(flatten)]
        at: Query,
    },
    /// Show a specification
    #[command(after_help = "Example:\n  pollux spec show standard-4g")]
    Show {
        /// Name of the specification
        name: String,
        #[command(flatten)]
        at: Query,
    },
    /// Change a specification, or add one. Instances keep the limits that they have
    #[command(after_help = "Examples:\n  pollux spec set standard-4g --connections 20000\n  \
                            pollux spec set shop --memory 24gb --shards 3 --proxies 2 --bandwidth 300mb\n\n\
                            What is not given stays as it is. A new specification needs --memory; by default it has one shard with one \
                            replica.")]
    Set(SetSpec),
    /// Remove a specification. Instances keep the limits that they have
    #[command(after_help = "Example:\n  pollux spec delete standard-64g")]
    Delete {
        /// Name of the specification
        name: String,
        #[command(flatten)]
        at: At,
    },
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("value").required(true).multiple(true))]
pub(crate) struct SetSpec {
    /// Name of the specification: lowercase letters, digits and hyphens
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// Memory for the data of all shards together: 64gb
    #[arg(long, value_name = "SIZE", value_parser = size, group = "value")]
    pub(crate) memory: Option<u64>,
    /// Shards, 1 to 1024
    #[arg(long, value_name = "N", value_parser = number::<u16>(1..=1024, 3), group = "value")]
    pub(crate) shards: Option<u16>,
    /// Replicas of each master, 0 to 5
    #[arg(long, value_name = "N", value_parser = number::<u8>(0..=5, 1), group = "value")]
    pub(crate) replicas: Option<u8>,
    /// Proxies, 0 to 1024; 0 only with one shard
    #[arg(long, value_name = "N", value_parser = number::<u16>(0..=1024, 2), group = "value")]
    pub(crate) proxies: Option<u16>,
    /// Clients at the same time; 0: as many as `maxclients` allows
    #[arg(long, value_name = "N", value_parser = number::<u32>(.., 20_000), group = "value")]
    pub(crate) connections: Option<u32>,
    /// Data that all clients together send and receive in a second: 300mb; 0: no limit
    #[arg(long, value_name = "SIZE", value_parser = size, group = "value")]
    pub(crate) bandwidth: Option<u64>,
}
