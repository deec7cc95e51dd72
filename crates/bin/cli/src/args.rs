//! The command line: what can be said, with an example for each.

pub(crate) mod access;
pub(crate) mod alarm;
mod at;
pub(crate) mod audit;
pub(crate) mod backup;
#[cfg(test)]
mod documented;
pub(crate) mod drill;
pub(crate) mod feed;
pub(crate) mod global;
mod health;
mod host;
mod instance;
mod log;
mod log_point;
pub(crate) mod login;
pub(crate) mod logs;
pub(crate) mod migrate;
mod operation;
mod recover;
mod spec;
pub(crate) mod tls;
pub(crate) mod top;
pub(crate) mod upgrade;
pub(crate) mod user;
pub(crate) mod value;
pub(crate) mod zone;

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;

pub(crate) use access::Access;
pub(crate) use alarm::{Alarm, Notify};
use api::Token;
pub(crate) use at::{At, Query, default_dir, variable};
pub(crate) use audit::{Audit, Events};
pub(crate) use backup::Backup;
use clap::{Args, Parser, Subcommand};
pub(crate) use drill::Drill;
pub(crate) use health::Health;
pub(crate) use host::{Host, HostCommand, RunHost};
pub(crate) use instance::{
    Autoscale, CloneInstance, Create, Cutover, Delete, Erase, Failover, Instance, NewInstance,
    Scale, Set, TopKeys, Undelete, User, Verify, vip_bind,
};
pub(crate) use log::{Dump, DumpFormat, Log, Prune};
pub(crate) use log_point::LogPoint;
pub(crate) use operation::{OneOperation, Operation};
pub(crate) use recover::Recover;
pub(crate) use spec::Spec;
pub(crate) use top::Top;
pub(crate) use user::Person;
use value::{address, name, number, one_or_three, own_address, port, timeout};

use crate::dns::Zone;
use crate::shape::ShapeArgs;

#[derive(Debug, Parser)]
#[command(
    name = "pollux",
    version = env!("CARGO_PKG_VERSION"),
    about = "A managed Redis service that you run yourself",
    mut_subcommands = value::with_negative_numbers,
    after_help = "Start here:\n  pollux up                 everything on this machine, endpoint 127.0.0.1:6379\n  \
                  redis-cli set k v         any Redis client works\n  pollux status             what runs, and what is wrong\n  \
                  pollux help first-hour    a tutorial"
)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run everything on this machine: config server, agent, and a first instance
    Up(Up),
    /// Show what is wrong, then the instances with their masters and replicas
    Status(Status),
    /// Open a prompt for an instance, with its address, TLS and user
    Connect(login::Connect),
    /// Show the logs of all nodes and proxies of an instance
    Logs(logs::Logs),
    /// Sign in to a cluster, so that commands work from this machine with your own rights
    Login(login::Login),
    /// End the session of a login, and forget its context
    Logout(login::Logout),
    /// List the clusters of earlier logins; choose the cluster that commands use
    #[command(subcommand)]
    Context(login::Context),
    /// Tell scripts and probes by the exit code whether clients are served
    Health(Health),
    /// Create, list, change, scale and delete instances; move a master
    #[command(subcommand)]
    Instance(Instance),
    /// Make, list, test, export and delete backups; set when they are made and how long they are kept
    #[command(subcommand)]
    Backup(Backup),
    /// Point-in-time recovery to any second: as a new instance, in place, or some keys only
    Restore(Recover),
    /// Create, list and delete change feeds: streams with each change of some keys
    #[command(subcommand)]
    Feed(feed::Feed),
    /// Print the entries of a change feed as JSON lines
    Changes(feed::Changes),
    /// List, follow and cancel work that takes a while: restores, backups, scalings, drains
    #[command(subcommand)]
    Operation(Operation),
    /// Migrate from a running Redis, Valkey or Redis Cluster to an instance; a rollback is possible
    #[command(subcommand)]
    Migrate(migrate::Migrate),
    /// List and change specifications: sizes and limits for instances, under a name
    #[command(subcommand)]
    Spec(Spec),
    /// Run a host; let hosts join the cluster; list, drain and remove them
    #[command(subcommand)]
    Host(HostCommand),
    /// List zones; move masters to their standby zone, and back
    #[command(subcommand)]
    Zone(zone::ZoneCommand),
    /// Share an instance between regions that all accept writes (active-active)
    #[command(subcommand)]
    Global(global::GlobalCommand),
    /// Change all hosts to a new version while clients are served, or go back
    Upgrade(upgrade::Upgrade),
    /// Cause a real failure of an instance, and report what it cost
    #[command(subcommand)]
    Drill(Drill),
    /// Show what happened and why: failovers, switchovers, refusals
    Events(Events),
    /// Show live metrics of all instances, or of one
    Top(Top),
    /// Show alarms, set when they are raised, silence them
    #[command(subcommand)]
    Alarm(Alarm),
    /// Set who gets alarms, by webhook or email
    #[command(subcommand)]
    Notify(Notify),
    /// Manage the users of the console and the API, and tokens for programs
    #[command(subcommand)]
    User(Person),
    /// Set which networks may connect to an instance, and how much one address may do
    #[command(subcommand)]
    Access(Access),
    /// Show who changed what, when and from where
    Audit(Audit),
    /// Show when certificates of the cluster expire; replace its CA
    #[command(subcommand)]
    Trust(Trust),
    /// Read the log of writes of a node: list, verify and dump it; prune it
    #[command(subcommand)]
    Log(Log),
    /// Join a cluster with this host, and run its agent (started by `up` on the first host)
    Agent(Agent),
    /// Run a config server (started by `up`), or add one; list, remove and back them up
    Config(Config),
    /// Run one node without a cluster, with the parameters of redis.conf
    Server(Server),
    /// Run a data node (started by the agent)
    Node(Node),
    /// Run a proxy of the cluster edition (started by the agent)
    Proxy(Proxy),
    /// Archive logs, make backups and restore them (started by the agent)
    Transfer(Transfer),
    /// Keep relayed connections open while the agent restarts (started by the agent)
    #[command(
        after_help = "Example:\n  pollux hold\n\nIts standard input is a socket of the agent."
    )]
    Hold,
    /// Print the version
    Version {
        /// Print JSON, with the capabilities of this program
        #[arg(long)]
        json: bool,
    },
    /// Print completions for a shell
    #[command(
        after_help = "Example:\n  pollux completion bash >~/.local/share/bash-completion/completions/pollux"
    )]
    Completion {
        #[arg(value_name = "SHELL")]
        shell: clap_complete::Shell,
    },
    /// Write the manual pages to a directory (for packages)
    #[command(hide = true, after_help = "Example:\n  pollux manual /usr/share/man/man1")]
    Manual {
        #[arg(value_name = "DIR")]
        dir: PathBuf,
    },
}

#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Examples:\n  pollux up\n  pollux up --dir /var/lib/pollux --port 7000 --replicas 2\n  \
                        pollux up --edition cluster --shards 3 --proxies 2\n  \
                        pollux up --regions 2                   two clusters that share their data\n  \
                        pollux up --dir ./ha --config-servers 3\n  \
                        pollux up --set maxmemory=2gb --set maxmemory-policy=allkeys-lru\n  \
                        pollux up --listen 10.0.0.1 --zone a    others may join: see `pollux host invite`\n\nThe first start decides the layout; later starts with \
                        the same --dir resume it and need no other option.\nCtrl-C stops everything cleanly."
)]
pub(crate) struct Up {
    /// Directory that holds everything
    #[arg(long, default_value_os_t = default_dir(), value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Port of the endpoint, where clients connect [default: 6379]
    #[arg(long, value_parser = port)]
    pub(crate) port: Option<u16>,
    /// Address of the endpoint [default: that of --listen, or 127.0.0.1]
    #[arg(long, value_name = "IP", value_parser = address)]
    pub(crate) bind: Option<IpAddr>,
    /// Address at which other hosts reach this one, so that they can join. Config servers and nodes listen there.
    /// `auto` is the address of the default route
    /// [default: 127.0.0.1, for this machine only]
    #[arg(long, value_name = "IP", value_parser = own_address)]
    pub(crate) listen: Option<IpAddr>,
    /// Ports for the agent and its nodes, such as 7400-7999. Each node takes two. In the cluster edition, nodes also
    /// serve clients 10000 above the endpoint [default: any free ports]
    #[arg(long, value_name = "FROM-TO", value_parser = value::port_range)]
    pub(crate) ports: Option<RangeInclusive<u16>>,
    /// Name of this host in the cluster [default: `local`; with --listen the machine's own]
    #[arg(long, value_name = "NAME", value_parser = name)]
    pub(crate) name: Option<String>,
    /// Zone of this host: hosts that fail together, such as a rack, a building or an availability zone
    #[arg(long, value_name = "ZONE", value_parser = name)]
    pub(crate) zone: Option<String>,
    /// Region of this host, such as eu-west. The nodes of an instance are kept in one region
    #[arg(long, value_name = "REGION", value_parser = name)]
    pub(crate) region: Option<String>,
    /// Run this many clusters, 2 to 5, as regions a, b, ... of one global instance. Their ports are 100 apart
    #[arg(long, value_name = "N", value_parser = number::<u8>(2..=5, 2), conflicts_with_all = ["region", "listen"])]
    pub(crate) regions: Option<u8>,
    /// Port at which other regions reach the first config server; the others take the next free ones. It is open only with a
    /// global instance [default: 7380 with --listen, else free ones]
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub(crate) region_port: Option<u16>,
    /// Encrypt the links between processes, with certificates that the cluster issues [default with --listen]
    #[arg(long)]
    pub(crate) encrypt: bool,
    /// Do not encrypt the links between hosts. Anyone who can listen on their network can take over the cluster
    #[arg(long, requires = "listen", conflicts_with = "encrypt")]
    pub(crate) plain: bool,
    /// Port of the first config server; the others take the next ones [default: 7379 with --listen, else free ones]
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub(crate) config_port: Option<u16>,
    /// Number of config servers: 1, or 3 to survive the loss of one [default: 1]
    #[arg(long, value_name = "N", value_parser = one_or_three)]
    pub(crate) config_servers: Option<u8>,
    /// Found a new cluster in an empty directory even if hosts of an earlier cluster still call this host
    #[arg(long)]
    pub(crate) new_cluster: bool,
    #[command(flatten)]
    pub(crate) shape: ShapeArgs,
    /// Keep the data in memory alone, as a cache: no log on disk, and no backups. See `pollux help cache`
    #[arg(long, conflicts_with = "regions")]
    pub(crate) no_disk: bool,
    /// Password of the default user. Without one, only clients on this machine can connect. Safer: the first line of a file, with
    /// --requirepass-file FILE, or the variable POLLUX_REQUIREPASS
    #[arg(long, value_name = "PASSWORD", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) requirepass: Option<String>,
    /// A parameter of redis.conf for the instance `default`, for the first start. May be given several times
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = instance::parameter)]
    pub(crate) params: Vec<(String, String)>,
    /// Sentinel port of the first config server; the others take the next ones [default: 20000 above --port]
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub(crate) sentinel_port: Option<u16>,
    /// Password of the Sentinel ports. Without one, they answer everyone who can connect. Safer: --sentinel-password-file FILE, or
    /// the variable POLLUX_SENTINEL_PASSWORD
    #[arg(long, value_name = "PASSWORD", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) sentinel_password: Option<String>,
    /// Answer DNS queries for this zone, in which NAME is the master of instance NAME. Write ZONE:PORT for another port than 53
    /// [default: no DNS]
    #[arg(long, value_name = "ZONE")]
    pub(crate) dns: Option<Zone>,
}

#[derive(Debug, Args)]
#[command(
    override_usage = "pollux server [CONFIG-FILE] [--NAME VALUE]...",
    after_help = "Examples:\n  pollux server --port 7000 --dir /var/lib/pollux\n  \
                  pollux server redis.conf --appendfsync always --maxmemory 1gb\n\nThe data is kept in \
                  DIR/binlog. After SIGTERM or Ctrl-C the node writes everything to disk, then ends."
)]
pub(crate) struct Server {
    /// A file in the form of redis.conf, then parameters: --port, --bind, --dir, --appendfsync, --maxclients,
    /// --requirepass, --maxmemory, --maxmemory-policy, --databases, ... (`pollux help settings`)
    #[arg(
        value_name = "CONFIG-FILE | --NAME VALUE",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    pub(crate) words: Vec<String>,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  pollux status\n  pollux status default\n  pollux status --dir /var/lib/pollux --json | jq .instances"
)]
pub(crate) struct Status {
    /// Name of an instance [default: everything]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) at: Query,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Trust {
    /// Show the authorities and certificates of the cluster, and when they expire
    #[command(after_help = "Examples:\n  pollux trust status\n  pollux trust status --json\n\n\
                            Certificates are renewed automatically, after half of their lifetime.")]
    Status {
        #[command(flatten)]
        at: Query,
    },
    /// Print the CA file that clients of instances need for TLS; replace that CA
    #[command(
        after_help = "Examples:\n  pollux trust ca > ca.pem\n  pollux trust ca --rotate begin > ca.pem\n  pollux trust ca --rotate finish\n\n\
                            `begin` adds a new CA to the file. When all clients have that file, `finish` renews all certificates \
                            and drops the old CA."
    )]
    Ca {
        #[command(flatten)]
        at: Query,
        /// Take this step of a rotation
        #[arg(long, value_name = "STEP", value_parser = ["begin", "finish"], ignore_case = true)]
        rotate: Option<String>,
    },
    /// Replace the authority of the cluster, and with it all certificates; no connection is cut
    #[command(after_help = "Example:\n  pollux trust rotate\n\n\
                            Ctrl-C ends only the waiting, and the command may be repeated: the cluster finishes the change by itself.\n\
                            It waits for hosts that are offline, which does no harm.")]
    Rotate {
        #[command(flatten)]
        at: At,
        /// How long to wait until it is done: seconds, or a duration such as 5m
        #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = timeout(.., 60))]
        timeout: u64,
    },
}

/// What every role command has.
#[derive(Debug, Args)]
pub(crate) struct Detach {
    /// Run in a new session, without the terminal
    #[arg(long)]
    pub(crate) detach: bool,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  pollux agent --join 10.0.0.1:7379 --token TOKEN --zone b --dir /var/lib/pollux\n  \
                        pollux agent --dir /var/lib/pollux        every start after the first\n\n\
                        `pollux host invite` on a host of the cluster makes the token. SIGTERM ends the agent and leaves its \
                        nodes running; SIGUSR1 ends the nodes cleanly first."
)]
pub(crate) struct Agent {
    #[command(flatten)]
    pub(crate) detach: Detach,
    /// Directory that holds everything of this host
    #[arg(long, default_value_os_t = default_dir(), value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Address of a config server of the cluster to join, such as 10.0.0.1:7379. Only for the first start
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) join: Option<String>,
    /// Token that `pollux host invite` printed. Safer: a file, with --token-file FILE (`-`: standard input), or the variable
    /// POLLUX_TOKEN
    #[arg(long, value_name = "TOKEN")]
    pub(crate) token: Option<Token>,
    /// Ports for the agent and its nodes, such as 7400-7999. Each node takes two. In the cluster edition, nodes also
    /// serve clients 10000 above the endpoint [default: any free ports]
    #[arg(long, value_name = "FROM-TO", value_parser = value::port_range)]
    pub(crate) ports: Option<RangeInclusive<u16>>,
    /// Name of this host in the cluster [default: the machine's own]
    #[arg(long, value_name = "NAME", value_parser = name)]
    pub(crate) name: Option<String>,
    /// Zone of this host: hosts that fail together, such as a rack, a building or an availability zone
    #[arg(long, value_name = "ZONE", value_parser = name)]
    pub(crate) zone: Option<String>,
    /// Region of this host, such as eu-west. The nodes of an instance are kept in one region
    #[arg(long, value_name = "REGION", value_parser = name)]
    pub(crate) region: Option<String>,
    /// Address at which other hosts reach this one [default: the one that it uses to reach the config server]
    #[arg(long, value_name = "IP", value_parser = own_address)]
    pub(crate) listen: Option<IpAddr>,
}

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "Examples:\n  pollux config --join 10.0.0.1:7379 --token TOKEN --dir /var/lib/pollux\n  \
                        pollux config --dir /var/lib/pollux        every start after the first\n  \
                        pollux config list\n\n\
                        `pollux host invite` makes the token. One config server is enough to begin with; three survive the loss of \
                        one, five that of two. A second one has no vote until a third has joined. SIGTERM ends it; the state is \
                        on disk already."
)]
pub(crate) struct Config {
    #[command(subcommand)]
    pub(crate) command: Option<Servers>,
    #[command(flatten)]
    pub(crate) detach: Detach,
    /// Directory that holds its state, or that of `pollux up`
    #[arg(long, default_value_os_t = default_dir(), value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// In a directory of `pollux up`: which of its config servers this is, 1 to 3
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = number::<u8>(1..=3, 1))]
    pub(crate) id: u8,
    /// Address of a config server of the cluster to join, such as 10.0.0.1:7379. Only for the first start
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) join: Option<String>,
    /// Token that `pollux host invite` printed. Safer: a file, with --token-file FILE (`-`: standard input), or the variable
    /// POLLUX_TOKEN
    #[arg(long, value_name = "TOKEN")]
    pub(crate) token: Option<Token>,
    /// Address at which other hosts reach this one [default: the one that it uses to reach the config server]
    #[arg(long, value_name = "IP", value_parser = own_address)]
    pub(crate) listen: Option<IpAddr>,
    /// Port of the config server [default: 7379]
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub(crate) port: Option<u16>,
    /// Port for clients in Sentinel mode [default: 26379]
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub(crate) sentinel_port: Option<u16>,
    /// Port for other regions, open only with a global instance [default: 7380]
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub(crate) region_port: Option<u16>,
    /// Answer DNS queries for this zone, in which NAME is the master of instance NAME. Write ZONE:PORT for another port than 53
    #[arg(long, value_name = "ZONE")]
    pub(crate) dns: Option<Zone>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Servers {
    /// List the config servers: address, vote, leader
    #[command(after_help = "Example:\n  pollux config list")]
    List {
        #[command(flatten)]
        at: Query,
    },
    /// Remove a config server from the cluster, whether it runs or not
    #[command(
        after_help = "Example:\n  pollux config remove 3\n\nThen end its process and remove its directory."
    )]
    Remove {
        /// Its number; see `pollux config list`
        #[arg(value_name = "N", value_parser = config_server)]
        id: u64,
        #[command(flatten)]
        at: At,
    },
    /// Back up the state of the config servers to a file, for the case that all of them are lost
    #[command(after_help = "Example:\n  pollux config backup /mnt/safe/pollux.backup\n\n\
                            The file holds secrets, so only you may read it. Each agent also keeps a copy, some seconds old, in \
                            DIR/agent/config.backup,\nexcept in clusters with encrypted links: their backup contains the key of the authority.")]
    Backup {
        /// The new file
        file: PathBuf,
        #[command(flatten)]
        at: At,
    },
    /// Start new config servers from a backup, when all old ones are lost
    #[command(
        after_help = "Examples:\n  pollux config restore pollux.backup --dir /var/lib/pollux-config --listen 10.0.0.4\n  \
                            pollux config restore agent/config.backup    where `pollux up` founded the cluster\n\n\
                            Masters and replicas keep running, whatever has happened since the backup."
    )]
    Restore(Restore),
    /// Go on with the hosts that are left, when most config servers are lost
    #[command(
        after_help = "Examples:\n  pollux config takeover --dry-run\n  pollux config takeover\n\n\
                            Run this on a host that has kept its data. It says what would be lost, and asks before it takes over."
    )]
    Takeover {
        /// Do not ask, even if writes are lost
        #[arg(long, visible_alias = "accept-data-loss")]
        yes: bool,
        #[command(flatten)]
        switch: zone::ZoneSwitch,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// The backup
    pub(crate) file: PathBuf,
    /// Directory for the new config server, or that of `pollux up`
    #[arg(long, default_value_os_t = default_dir(), value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Address at which other hosts reach this one [default: that of the agent in this directory]
    #[arg(long, value_name = "IP", value_parser = own_address)]
    pub(crate) listen: Option<IpAddr>,
    /// Port of the config server [default: 7379]
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub(crate) port: Option<u16>,
    /// Port for clients in Sentinel mode [default: 26379]
    #[arg(long, value_name = "PORT", value_parser = port)]
    pub(crate) sentinel_port: Option<u16>,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  pollux node --dir ./pollux-data/nodes/node-1\n\nThe directory holds node.conf. \
                        The node waits for the orders of its agent."
)]
pub(crate) struct Node {
    #[command(flatten)]
    pub(crate) detach: Detach,
    /// Directory of the node, with its node.conf
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  pollux proxy --dir ./pollux-data/proxies/proxy-1\n\nThe directory holds proxy.conf. \
                        The proxy waits for the orders of its agent."
)]
pub(crate) struct Proxy {
    #[command(flatten)]
    pub(crate) detach: Detach,
    /// Directory of the proxy, with its proxy.conf
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  pollux transfer --dir ./pollux-data\n\nIt reads jobs from standard input, one JSON object a line, \
                        and writes results to standard output. It ends when standard input does."
)]
pub(crate) struct Transfer {
    /// Directory of the host, for backups that go to no other store
    #[arg(long, value_name = "DIR", default_value_os_t = default_dir())]
    pub(crate) dir: PathBuf,
    /// Do one job, then end
    #[arg(long)]
    pub(crate) job: bool,
    /// Run the channels of one master of a global instance
    #[arg(long, conflicts_with = "job")]
    pub(crate) channels: bool,
    /// Copy the keys of one migration
    #[arg(long, conflicts_with_all = ["job", "channels"])]
    pub(crate) migration: bool,
}

fn config_server(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "a config server has a number: see `pollux config list`".into())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent_and_every_command_has_an_example() {
        Cli::command().debug_assert();
        fn check(command: &clap::Command) {
            for sub in command.get_subcommands() {
                let name = sub.get_name();
                let has_example = sub.get_after_help().is_some() || sub.has_subcommands();
                assert!(has_example || name == "version", "{name} has no example");
                check(sub);
            }
        }
        check(&Cli::command());
    }

    #[test]
    fn data_is_brought_back_in_many_ways() {
        for line in [
            "--at 2026-12-21T10:00:05Z",
            "--op 1-4711 --in-place",
            "--backup x-20261221-0300 --as y --port 7000",
            "--at 2026-12-21T10:00:05Z --keys user:* --db 0 --keep-new --dry-run",
            "--store s3://bucket --cluster 000000000000000000000000000000c1",
            "--from dump.rdb --as y --json",
            "--from dump.rdb --in-place --dry-run --skip-unknown-types",
            "--undo --json",
            "--shift-expiry",
        ] {
            let words = ["pollux", "restore", "x"].into_iter().chain(line.split(' '));
            if let Err(error) = Cli::try_parse_from(words) {
                panic!("{line}: {error}");
            }
        }
    }

    #[test]
    fn wrong_values_are_refused() {
        for line in [
            &["up", "--port", "0"][..],
            &["up", "--port", "65536"],
            &["up", "--bind", "localhost"],
            &["up", "--config-servers", "2"],
            &["up", "--replicas", "6"],
            &["up", "--edition", "sharded"],
            &["up", "--edition", "cluster", "--shards", "0"],
            &["up", "--edition", "cluster", "--proxies", "1025"],
            &["up", "--listen", "0.0.0.0"],
            &["up", "--zone", "Zone A"],
            &["agent", "--join", "10.0.0.1", "--token", "secret"],
            &["host", "invite", "--expires", "1"],
            &["host", "run", "--secret-file", "s", "--peers", "a,b"],
            &["host", "run", "--secret-file", "s", "--peers", "a,b,A"],
            &["host", "run", "--secret-file", "s", "--peers", "a:7379"],
            &["agent", "--ports", "7999-7400"],
            &["host", "invite", "--expires", "31d"],
            &["instance", "failover", "default", "--target", "2"],
            &["instance", "create", "x"],
            &["instance", "set", "x"],
            &["instance", "scale", "x"],
            &["instance", "scale", "x", "--dry-run"],
            &["instance", "scale", "x", "--shards", "0"],
            &["instance", "set", "x", "--durability", "always"],
            &["instance", "set", "x", "--vip", "any"],
            &["instance", "set", "x", "--port", "1", "--routed"],
            &["instance", "create", "x", "--port", "1", "--routed"],
            &["instance", "create", "x", "--port", "1", "--routed", "--bind", "10.0.0.9"],
            &["instance", "set", "x", "--edition", "sharded"],
            &["instance", "set", "x", "--proxies", "2"],
            &["instance", "create", "x", "--port", "1", "--spec", "y", "--replicas", "2"],
            &["spec", "set", "x"],
            &["spec", "set", "x", "--memory", "much"],
            &["instance", "create", "x", "--port", "1", "--vip", "fd00::1"],
            &["instance", "create", "x", "--port", "1", "--vip", "127.0.0.2"],
            &["instance", "create", "x", "--port", "1", "--vip", "10.0.0.9", "--bind", "10.0.0.9"],
            &["instance", "set", "x", "--priority", "2=1"],
            &["instance", "hotkeys", "x", "--limit", "0"],
            &["instance", "bigkeys", "x", "--limit", "101"],
            &["host", "replace-after", "0s"],
            &["drill", "disk", "x"],
            &["drill", "host", "x", "--for", "5s"],
            &["drill", "process", "x", "--user", "u"],
            &["instance", "create", "x", "--port", "1", "--set", "maxmemory"],
            &["backup"],
            &["backup", "create"],
            &["backup", "policy", "x", "--keep", "7"],
            &["backup", "policy", "x", "--space-max", "much"],
            &["backup", "export", "x-20261221-0300"],
            &["backup", "export", "x-20261221-0300", "x.rdb", "--shard", "1"],
            &["restore"],
            &["restore", "x", "--at", "01/02/2026"],
            &["restore", "x", "--op", "4711"],
            &["restore", "x", "--at", "10m ago", "--op", "1-4711"],
            &["restore", "x", "--in-place"],
            &["restore", "x", "--keys", "*"],
            &["restore", "x", "--at", "10m ago", "--in-place", "--as", "y"],
            &["restore", "x", "--at", "10m ago", "--in-place", "--keys", "*"],
            &["restore", "x", "--at", "10m ago", "--db", "0"],
            &["restore", "x", "--undo", "--as", "y"],
            &["restore", "x", "--from", "dump.rdb", "--in-place", "--as", "y"],
            &["restore", "x", "--skip-unknown-types"],
            &["instance", "clone", "x"],
            &["instance", "undelete"],
            &["access", "allow", "x"],
            &["access", "limit", "x"],
            &["access", "group", "x"],
            &["up", "--regions", "1"],
            &["global", "join", "--instance", "x"],
            &["global", "join", "global1.cut", "--instance", "x"],
            &["global", "set", "x"],
            &["nonsense"],
        ] {
            let line: Vec<&str> = std::iter::once("pollux").chain(line.iter().copied()).collect();
            assert!(Cli::try_parse_from(&line).is_err(), "{line:?}");
        }
    }
}
