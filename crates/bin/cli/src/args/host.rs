//! `pollux host`

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::at::{At, Query, default_dir};
use super::value::{name, number, own_address, port_range, seconds};
use crate::dns::Zone;

#[derive(Debug, Subcommand)]
pub(crate) enum HostCommand {
    /// Run this host with the same command as all others: it finds or founds the cluster, and may change its address
    Run(RunHost),
    #[command(flatten)]
    Manage(Host),
}

#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  pollux host run --peers db1,db2,db3 --secret-file /etc/pollux.secret\n\n\
                  The first peer founds the cluster when all peers run and have empty directories.\n\
                  After SIGTERM or Ctrl-C the host hands its masters over, writes everything to disk, and ends.\n\
                  Probes: /live and /ready at port 7378."
)]
pub(crate) struct RunHost {
    /// Directory that holds everything of this host
    #[arg(long, default_value_os_t = default_dir(), value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// The 1, 3 or 5 hosts that run config servers, in the same order on every host: IP addresses, or DNS names that begin
    /// with the names of these hosts
    #[arg(long, value_name = "HOST,...", value_parser = peers)]
    pub(crate) peers: Box<[String]>,
    /// File with the same 32 or more random characters on every host. The secret gives all rights in the cluster
    #[arg(long, value_name = "FILE")]
    pub(crate) secret_file: PathBuf,
    /// Name of this host in the cluster [default: the machine's own]
    #[arg(long, value_name = "NAME", value_parser = name)]
    pub(crate) name: Option<String>,
    /// Address at which other hosts reach this one. `auto` is the address of the default route
    #[arg(long, default_value = "auto", value_name = "IP", value_parser = own_address)]
    pub(crate) listen: IpAddr,
    /// Ports for the agent and its nodes. Each node takes two
    #[arg(long, default_value = "7400-7999", value_name = "FROM-TO", value_parser = port_range)]
    pub(crate) ports: RangeInclusive<u16>,
    /// Zone of this host: hosts that fail together, such as a rack, a building or an availability zone
    #[arg(long, value_name = "ZONE", value_parser = label)]
    pub(crate) zone: Option<String>,
    /// Region of this host, such as eu-west. The nodes of an instance are kept in one region
    #[arg(long, value_name = "REGION", value_parser = label)]
    pub(crate) region: Option<String>,
    /// Answer DNS queries for this zone at the peers, in which NAME is the master of instance NAME. Write ZONE:PORT for another port
    /// than 53 [default: no DNS]
    #[arg(long, value_name = "ZONE")]
    pub(crate) dns: Option<Zone>,
    /// How long a stop waits for a drain of this host that is under way
    #[arg(long, default_value = "1m", value_name = "TIME", value_parser = seconds)]
    pub(crate) drain_timeout: u64,
}

fn peers(text: &str) -> Result<Box<[String]>, String> {
    let peers: Box<[String]> = text.split(',').map(|it| it.trim().to_ascii_lowercase()).collect();
    let is_host = |peer: &String| {
        peer.parse::<IpAddr>().is_ok() || peer.trim_end_matches('.').split('.').all(api::is_name)
    };
    let are_distinct = BTreeSet::from_iter(&peers).len() == peers.len();
    match matches!(peers.len(), 1 | 3 | 5) && are_distinct && peers.iter().all(is_host) {
        true => Ok(peers),
        false => {
            Err("1, 3 or 5 different names or IP addresses without ports, such as db1,db2,db3"
                .into())
        }
    }
}

/// A zone or region as platforms write it. Empty text stands for a label that the machine lacks.
fn label(text: &str) -> Result<String, String> {
    match text {
        "" => Ok(String::new()),
        text => name(&text.to_ascii_lowercase().replace('_', "-")),
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Host {
    /// Make a token for other hosts to join with. It is shown once
    #[command(
        after_help = "Examples:\n  pollux host invite\n  pollux host invite --hosts 1 --expires 10m --json\n\n\
                            On the new host, with what this prints:\n  \
                            pollux agent --join 10.0.0.1:7379 --token TOKEN --zone b"
    )]
    Invite {
        #[command(flatten)]
        at: Query,
        /// How long the token is valid: 90s, 30m, 1h, 7d
        #[arg(long, default_value = "1h", value_name = "TIME", value_parser = seconds)]
        expires: u64,
        /// How many hosts and config servers may join with it [default: 10]
        #[arg(long, value_name = "N", value_parser = number::<u32>(1..=1024, 10))]
        hosts: Option<u32>,
    },
    /// List the tokens that are valid, and the hosts that joined with them
    #[command(after_help = "Example:\n  pollux host invitations")]
    Invitations {
        #[command(flatten)]
        at: Query,
    },
    /// Withdraw a token, so that no host can join with it any more
    #[command(after_help = "Example:\n  pollux host uninvite 5f0c7a11")]
    Uninvite {
        /// The token, or its part before the first point
        token: String,
        #[command(flatten)]
        at: At,
    },
    /// List the hosts with their nodes and their promised and free memory, and whether a loss would fit
    #[command(after_help = "Example:\n  pollux host list")]
    List {
        #[command(flatten)]
        at: Query,
    },
    /// Empty a host: its masters hand over without loss, and its replicas are replaced by new ones on other hosts
    #[command(after_help = "Examples:\n  pollux host drain b\n  pollux host drain b --no-wait\n\n\
                            Ctrl-C ends only the waiting. `pollux host undrain b` cancels the drain.")]
    Drain {
        /// Name of the host
        name: String,
        #[command(flatten)]
        at: At,
        /// Do not wait until it is empty
        #[arg(long)]
        no_wait: bool,
    },
    /// Cancel a drain: the host keeps the nodes that it still has, and gets new ones
    #[command(after_help = "Example:\n  pollux host undrain b")]
    Undrain {
        /// Name of the host
        name: String,
        #[command(flatten)]
        at: At,
    },
    /// Even out nodes and masters over the hosts, for example after new hosts have joined
    #[command(
        after_help = "Examples:\n  pollux host rebalance --dry-run\n  pollux host rebalance --keep-masters\n\n\
                            Each node is copied before the old node is removed, and masters hand over without loss. \
                            Ctrl-C ends only the waiting; `pollux operation cancel` stops the moves."
    )]
    Rebalance {
        #[command(flatten)]
        at: Query,
        /// Only show what would be done
        #[arg(long)]
        dry_run: bool,
        /// Move only replicas, so that no client has to find a new master
        #[arg(long)]
        keep_masters: bool,
        /// Do not wait for the end
        #[arg(long)]
        no_wait: bool,
    },
    /// Remove a host that is empty, or lost for good
    #[command(
        after_help = "Examples:\n  pollux host remove b            after `pollux host drain b`\n  \
                            pollux host remove b --lost     it will never come back\n\n\
                            With --lost you confirm that every process on the host has ended for good: replicas elsewhere take \
                            over. Should the host still run, what clients write there is lost."
    )]
    Remove {
        /// Name of the host
        name: String,
        #[command(flatten)]
        at: At,
        /// The host will never come back, and nothing runs on it any more
        #[arg(long)]
        lost: bool,
    },
    /// Set how long a host may be silent before its replicas are replaced on other hosts
    #[command(after_help = "Example:\n  pollux host replace-after 10m\n\nThe default is 5m.")]
    ReplaceAfter {
        /// How long: 90s, 10m, 1h
        #[arg(value_name = "TIME", value_parser = seconds)]
        seconds: u64,
        #[command(flatten)]
        at: At,
    },
}
