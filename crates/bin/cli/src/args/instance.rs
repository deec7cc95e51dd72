//! `pollux instance`

use std::net::IpAddr;

use api::{Edition, HOST_BIND, ROUTED, ZonePair, check_bind};
use base::endpoint::VIP;
use base::{Durability, NodeId};
use clap::{Args, Subcommand};
use protocol::parameters::{NO_PERSISTENCE, PERSISTENCE};

use super::at::{At, Query};
use super::tls::Tls;
use super::value::{address, keyword, name, number, on_or_off, port, seconds, size, timeout};
use crate::moment::Moment;
use crate::shape::{ShapeArgs, edition};

#[derive(Debug, Subcommand)]
pub(crate) enum Instance {
    /// List the instances
    #[command(after_help = "Examples:\n  pollux instance list\n  pollux instance list --deleted")]
    List {
        #[command(flatten)]
        at: Query,
        /// List deleted instances that can come back
        #[arg(long)]
        deleted: bool,
        /// Only instances with this label; may be given several times
        #[arg(long, value_name = "NAME=VALUE", value_parser = label, conflicts_with = "deleted")]
        label: Vec<(String, Option<String>)>,
    },
    /// Create an instance
    #[command(after_help = "Examples:\n  pollux instance create cache --port 6400\n  \
                            pollux instance create jobs --port 6401 --replicas 2 --set appendfsync=always\n  \
                            pollux instance create shop --port 6379 --vip 10.0.0.100\n  \
                            pollux instance create shop --port 6379 --vip 10.99.0.100 --routed\n  \
                            pollux instance create big --edition cluster --shards 3 --proxies 2 --port 6400\n  \
                            pollux instance create orders --port 6402 --zones a,b\n  \
                            pollux instance create big --spec cluster-64g-8 --port 6400\n  \
                            pollux instance create shop --port 6379 --from redis://old.example.org:6379\n  \
                            pollux instance create shop --port 6379 --from /var/lib/redis/dump.rdb")]
    Create(Create),
    /// Let an instance replace the server that it follows, without losing a write
    #[command(
        after_help = "Examples:\n  pollux instance cutover shop\n  pollux instance cutover shop --writers-stopped\n\n\
                      The source refuses writes from then on. If the cutover fails, it accepts them again, and the \
                      instance goes on following it."
    )]
    Cutover(Cutover),
    /// Delete an instance. For 7 days it can come back with its data
    #[command(after_help = "Examples:\n  pollux instance delete cache --yes\n  \
                            pollux instance delete cache --now --yes\n  \
                            pollux instance delete cache --deleted --yes\n\n\
                            --now removes the data as soon as the archive has the last writes, after 60 s at the latest. \
                            --deleted removes what is left of instances that were deleted before. Both free \
                            disk space. An instance without data is always removed at once. Backups are kept as long as their policy says.")]
    Delete(Delete),
    /// Bring a deleted instance back, with its data
    #[command(after_help = "Examples:\n  pollux instance undelete cache\n  \
                            pollux instance undelete cache --as old-cache --port 6401")]
    Undelete(Undelete),
    /// Remove a deleted instance for good, with its archive and its backups
    #[command(after_help = "Examples:\n  pollux instance erase cache --yes\n  \
                            pollux instance erase cache --store s3://backups/pollux --yes\n\n\
                            All deleted instances of that name go. An instance that runs is not touched.")]
    Erase(Erase),
    /// Make a new instance with the data of another one, which keeps running
    #[command(after_help = "Examples:\n  pollux instance clone shop staging\n  \
                            pollux instance clone shop yesterday --at '1d ago' --port 6401\n\n\
                            The data comes from the archive of the instance: see `pollux backup policy`.")]
    Clone(CloneInstance),
    /// Make another node the master, without losing an acknowledged write. If that is impossible, nothing changes
    #[command(after_help = "Examples:\n  pollux instance failover default\n  \
                            pollux instance failover default --target node-2 --timeout 5")]
    Failover(Failover),
    /// Change an instance while it serves: parameters of redis.conf, port, durability, place of the master
    #[command(
        after_help = "Examples:\n  pollux instance set default maxmemory=2gb maxmemory-policy=allkeys-lru\n  \
                            pollux instance set default --unset maxmemory\n  \
                            pollux instance set default --port 6380\n  \
                            pollux instance set default --tls required --tls-names db.example.org\n  \
                            pollux instance set default --label team=shop\n  \
                            pollux instance set default --durability sync\n  \
                            pollux instance set cache --durability async\n  \
                            pollux instance set default --prefer-zone a\n  \
                            pollux instance set default --zones a,b\n  \
                            pollux instance set default --priority node-3=0\n  \
                            pollux instance set default --vip 10.0.0.100\n  \
                            pollux instance set default --edition cluster --proxies 2\n  \
                            pollux instance set default --read-replicas on\n  \
                            pollux instance set default --spec standard-8g\n\n\
                            Durability says which nodes have a write before it is acknowledged:\n\
                            async: the master. If it fails, writes that no replica has yet are lost.\n\
                            sync: every node that may become master. Without replicas, the master accepts writes.\n\
                            strict: at least two nodes. Without replicas, the master refuses writes."
    )]
    Set(Set),
    /// Change the number of replicas online; in the cluster edition also the number of shards and proxies
    #[command(after_help = "Examples:\n  pollux instance scale big --shards 5\n  \
                            pollux instance scale big --shards 5 --dry-run\n  \
                            pollux instance scale big --proxies 4 --replicas 2\n\n\
                            It returns when everything is in its place. Ctrl-C ends only the waiting; the same command again shows \
                            how far it is. A size into which the data does not fit is refused. --dry-run checks the same, and lists \
                            the slots that would move.")]
    Scale(Scale),
    /// Let an instance grow and shrink by itself, within bounds. Without options, show its bounds
    #[command(after_help = "Examples:\n  pollux instance autoscale big --shards 2-16\n  \
                            pollux instance autoscale default --maxmemory 1gb-8gb --memory-target 80\n  \
                            pollux instance autoscale big --off\n\n\
                            The instance grows before it is full: first by maxmemory, then by shards. It shrinks by a quarter at a time. \
                            `pollux events` gives the reason for each step.")]
    Autoscale(Autoscale),
    /// Show an instance: its parameters, its users, and how they have changed
    #[command(after_help = "Examples:\n  pollux instance show default\n  \
                            pollux instance show default --json\n\nSecrets are hidden.")]
    Show {
        /// Name of the instance
        name: String,
        #[command(flatten)]
        at: Query,
    },
    /// Suggest settings from the measurements of the last day, each with its reason and its command
    #[command(after_help = "Example:\n  pollux instance advise default\n\n\
                            Nothing is changed. Measurements from before the last change of parameters do not count.")]
    Advise {
        /// Name of the instance
        name: String,
        #[command(flatten)]
        at: Query,
    },
    /// Add, change and remove users of an instance
    #[command(subcommand)]
    User(User),
    /// Show the keys that are used most at present: by commands, and by data read and written
    #[command(after_help = "Examples:\n  pollux instance hotkeys default\n  \
                            pollux instance hotkeys default --limit 3 --json\n\n\
                            The nodes know them at any time, without MONITOR. Rates are estimates for the last few seconds.")]
    Hotkeys(TopKeys),
    /// Show the largest keys: by memory, and by number of elements
    #[command(after_help = "Examples:\n  pollux instance bigkeys default\n  \
                            pollux instance bigkeys default --limit 3 --json\n\n\
                            The nodes know them at any time, without SCAN. A key that nobody has used since it grew is found within \
                            seconds, or minutes if there are many millions.")]
    Bigkeys(TopKeys),
    /// Compare the data in memory of replicas with that of their master, slot by slot, as of one op
    #[command(after_help = "Examples:\n  pollux instance verify default\n  \
                            pollux instance verify default --json\n\n\
                            Exit code: 0 when every replica has the data of its master, else 1. Nothing is repaired.")]
    Verify(Verify),
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true).args(["tls", "tls_names", "tls_cert"]))]
pub(crate) struct Set {
    /// Name of the instance
    pub(crate) name: String,
    /// Parameters of redis.conf with their new values, for all nodes: see docs/reference/settings.md
    #[arg(value_name = "NAME=VALUE", value_parser = parameter, group = "change")]
    pub(crate) params: Vec<(String, String)>,
    #[command(flatten)]
    pub(crate) at: Query,
    /// Reset this parameter to its default; may be given several times
    #[arg(long, value_name = "NAME", group = "change")]
    pub(crate) unset: Vec<String>,
    /// Port of the endpoint. Clients lose their connections
    #[arg(long, value_parser = port, group = "change")]
    pub(crate) port: Option<u16>,
    #[command(flatten)]
    pub(crate) encryption: Tls,
    /// A label by which to find the instance; an empty value removes the label. May be given several times
    #[arg(long, value_name = "NAME=VALUE", value_parser = label, group = "change")]
    pub(crate) label: Vec<(String, Option<String>)>,
    /// Which nodes have a write before it is acknowledged: `async`, `sync` or `strict` (see below)
    #[arg(long, value_parser = durability, group = "change")]
    pub(crate) durability: Option<Durability>,
    /// Zone in which the master should be; `any`: no preference
    #[arg(long, value_name = "ZONE", value_parser = name, group = "change")]
    pub(crate) prefer_zone: Option<String>,
    /// Two zones: the first has all masters, the second a full copy and proxies; `any`: no fixed zones. Nodes move while clients work
    #[arg(long, value_name = "HOME,STANDBY", value_parser = zones, group = "change", conflicts_with = "prefer_zone")]
    pub(crate) zones: Option<Zones>,
    /// Priority of a node: of equally good ones the one with the smallest number becomes master; 0: never. May be given several times
    #[arg(long, value_name = "NODE=N", value_parser = priority, group = "change")]
    pub(crate) priority: Vec<(NodeId, u32)>,
    /// Address of the endpoint that moves with the master from host to host; `none`: the address of its host. Clients lose their
    /// connections
    #[arg(long, value_name = "IP", value_parser = vip_or_none, group = "change")]
    pub(crate) vip: Option<String>,
    /// With `--vip`: the address is outside the networks of the hosts, and routing software such as BIRD announces it
    #[arg(long, requires = "vip")]
    pub(crate) routed: bool,
    /// `cluster`: proxies at the same address, and more shards with `pollux instance scale`; `standard`: one shard without proxies.
    /// Clients lose their connections
    #[arg(long, value_parser = edition, group = "change")]
    pub(crate) edition: Option<Edition>,
    /// With `--edition cluster`: proxies, 1 to 1024 [default: 2]
    #[arg(long, value_name = "N", value_parser = number::<u16>(1..=1024, 2), requires = "edition")]
    pub(crate) proxies: Option<u16>,
    /// `on`: proxies of the cluster edition let replicas answer reads. Each client reads its own writes
    #[arg(long, value_name = "on|off", value_parser = on_or_off, group = "change")]
    pub(crate) read_replicas: Option<bool>,
    /// The version of Redis that clients see, from 2.8 to 8.6. Data and connections stay
    #[arg(long, value_name = "VERSION", group = "change")]
    pub(crate) redis_version: Option<String>,
    /// Keep the data in memory alone, as a cache: no log on disk, and no backups. See `pollux help cache`
    #[arg(long, group = "change")]
    pub(crate) no_disk: bool,
    /// Write the data to disk again. Clients go on meanwhile
    #[arg(long, group = "change", conflicts_with = "no_disk")]
    pub(crate) disk: bool,
    /// Another specification of the same edition: see `pollux spec list`. The size changes while clients work; `none`: no limits
    #[arg(long, value_name = "SPEC", conflicts_with = "edition", group = "change")]
    pub(crate) spec: Option<String>,
    /// Only check the change, and show what it would do to data and clients
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask about the consequences
    #[arg(long)]
    pub(crate) yes: bool,
    /// Go on although the data does not fit, and do not ask. Keys may be evicted
    #[arg(long)]
    pub(crate) force: bool,
}

impl Set {
    /// Parameters to be set, those with an option of their own included.
    pub(crate) fn all_params(&self) -> Vec<(String, String)> {
        let has_disk = (self.disk || self.no_disk).then_some(self.disk);
        with_options(
            &self.encryption,
            &self.params,
            self.read_replicas,
            self.redis_version.as_deref(),
            has_disk,
        )
    }
}

/// The value of `--zones`: two names, or none.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Zones(pub(crate) Vec<String>);

fn zones(text: &str) -> Result<Zones, String> {
    if matches!(keyword(text).as_str(), "any" | "none") {
        return Ok(Zones::default());
    }
    let names: Vec<String> = text.split(',').map(|zone| zone.trim().to_owned()).collect();
    match ZonePair::parse(&names) {
        Ok(_) => Ok(Zones(names)),
        Err(_) => Err("two different zones, such as a,b: first the zone of the masters".into()),
    }
}

fn label(text: &str) -> Result<(String, Option<String>), String> {
    let (name, value) = text.split_once('=').ok_or("a name and a value, such as team=shop")?;
    Ok((name.to_owned(), (!value.is_empty()).then(|| value.to_owned())))
}

/// A parameter that the user names wins over the options of TLS, so `tls-port=6380` chooses the port.
fn with_options(
    tls: &Tls,
    params: &[(String, String)],
    read_replicas: Option<bool>,
    redis_version: Option<&str>,
    has_disk: Option<bool>,
) -> Vec<(String, String)> {
    let read_replicas = read_replicas.map(|is_on| if is_on { "yes" } else { "no" });
    let persistence = has_disk.map(|has_disk| if has_disk { "disk" } else { NO_PERSISTENCE });
    let options = [
        ("read-replicas", read_replicas),
        ("redis-version", redis_version),
        (PERSISTENCE, persistence),
    ];
    let given = options.into_iter().filter_map(|(name, value)| Some((name.into(), value?.into())));
    let is_free = |(name, _): &(String, String)| {
        params.iter().all(|(other, _)| !other.eq_ignore_ascii_case(name))
    };
    tls.params().filter(is_free).chain(params.iter().cloned()).chain(given).collect()
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("size").required(true).multiple(true))]
pub(crate) struct Scale {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: At,
    /// Shards, 1 to 1024
    #[arg(long, value_name = "N", value_parser = number::<u16>(1..=1024, 3), group = "size")]
    pub(crate) shards: Option<u16>,
    /// Proxies, 1 to 1024. One that is removed lets its clients finish
    #[arg(long, value_name = "N", value_parser = number::<u16>(1..=1024, 2), group = "size")]
    pub(crate) proxies: Option<u16>,
    /// Replicas of each master, 0 to 5
    #[arg(long, value_name = "N", value_parser = number::<u8>(0..=5, 1), group = "size")]
    pub(crate) replicas: Option<u8>,
    /// Only show what would be done
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask about the consequences
    #[arg(long)]
    pub(crate) yes: bool,
    /// Go on although memory, disks, clocks or a lost zone speak against it. Keys may be evicted
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Autoscale {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// The least and the greatest number of shards, in the cluster edition
    #[arg(long, value_name = "MIN-MAX", value_parser = bounds(number::<u64>(1..=1024, 4), "1-4"))]
    pub(crate) shards: Option<api::Bounds>,
    /// The least and the greatest maxmemory of each shard
    #[arg(long, value_name = "MIN-MAX", value_parser = bounds(size, "1gb-8gb"))]
    pub(crate) maxmemory: Option<api::Bounds>,
    /// Grow before the fullest shard uses this percentage of maxmemory [default: 70]
    #[arg(long, value_name = "PERCENT", value_parser = number::<u8>(10..=95, 70))]
    pub(crate) memory_target: Option<u8>,
    /// Add shards when each master uses this percentage of a core [default: 60]
    #[arg(long, value_name = "PERCENT", value_parser = number::<u8>(10..=95, 60))]
    pub(crate) cpu_target: Option<u8>,
    /// Shrink when a smaller size would have been enough for this long [default: 30m]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub(crate) shrink_after: Option<u64>,
    /// Keep the present size from now on
    #[arg(long, conflicts_with_all = ["shards", "maxmemory", "memory_target", "cpu_target", "shrink_after"])]
    pub(crate) off: bool,
}

/// Two values with a hyphen between them.
fn bounds(
    value: impl Fn(&str) -> Result<u64, String> + Clone,
    example: &'static str,
) -> impl Fn(&str) -> Result<api::Bounds, String> + Clone {
    move |text| {
        let wrong = || format!("the least and the greatest value, such as {example}");
        let (min, max) = text.split_once('-').ok_or_else(wrong)?;
        let (min, max) = (value(min.trim())?, value(max.trim())?);
        if min <= max { Ok(api::Bounds { min, max }) } else { Err(wrong()) }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum User {
    /// Add a user, or change one. The rules are those of ACL SETUSER, and are added to those that the user has
    #[command(
        after_help = "Examples:\n  pollux instance user set default alice on '>password' '~cache:*' +@read\n  \
                            pollux instance user set default alice -@dangerous\n  \
                            pollux instance user set default default off\n\n\
                            --password-file FILE adds the first line of a file as a password."
    )]
    Set {
        /// Name of the instance
        name: String,
        /// Name of the user
        user: String,
        #[command(flatten)]
        at: At,
        /// Rules of ACL SETUSER
        #[arg(value_name = "RULE", allow_hyphen_values = true)]
        rules: Vec<String>,
    },
    /// Remove a user; its connections are closed
    #[command(after_help = "Example:\n  pollux instance user delete default alice")]
    Delete {
        /// Name of the instance
        name: String,
        /// Name of the user
        user: String,
        #[command(flatten)]
        at: At,
    },
    /// List the users with their rules
    #[command(after_help = "Example:\n  pollux instance user list default")]
    List {
        /// Name of the instance
        name: String,
        #[command(flatten)]
        at: Query,
    },
}

#[derive(Debug, Args)]
pub(crate) struct TopKeys {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// Keys in each list, 1 to 100
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = number::<u16>(1..=100, 20))]
    pub(crate) limit: u16,
}

#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// How long the comparison may take: seconds, or a duration such as 2h
    #[arg(long, default_value_t = 3600, value_name = "SECONDS", value_parser = timeout(1..=604_800, 3600))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the new instance: lowercase letters, digits and hyphens
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: At,
    /// Port of the endpoint
    #[arg(long, value_parser = port)]
    pub(crate) port: u16,
    #[command(flatten)]
    pub(crate) new: NewInstance,
    /// Start with this data: a dump.rdb, an appendonlydir, or a running server, which the instance then follows
    #[arg(long, value_name = "FILE | redis://[USER:PASSWORD@]HOST:PORT")]
    pub(crate) from: Option<String>,
    /// Leave out and list the keys of an RDB file whose type Pollux lacks: arrays, vector sets, values of modules
    #[arg(long, requires = "from")]
    pub(crate) skip_unknown_types: bool,
    /// Import the data although it does not fit into maxmemory or onto the hosts. Keys may be evicted, or writes refused
    #[arg(long, requires = "from")]
    pub(crate) force: bool,
}

// The options of a new instance, except its name and port.
#[derive(Debug, Default, PartialEq, Args)]
pub(crate) struct NewInstance {
    /// Address of the endpoint [default: that of the host that has the master]
    #[arg(long, value_name = "IP", value_parser = address)]
    pub(crate) bind: Option<IpAddr>,
    /// Address of the endpoint that moves with the master from host to host: a free IPv4 address in the network of all hosts
    #[arg(long, value_name = "IP", value_parser = vip, conflicts_with = "bind")]
    pub(crate) vip: Option<String>,
    /// With `--vip`: the address is outside the networks of the hosts, and routing software such as BIRD announces it
    #[arg(long, requires = "vip", conflicts_with = "bind")]
    pub(crate) routed: bool,
    #[command(flatten)]
    pub(crate) shape: ShapeArgs,
    /// Specification with the size and the limits of the instance: see `pollux spec list`
    #[arg(long, value_name = "SPEC", conflicts_with_all = ["edition", "replicas", "shards", "proxies"])]
    pub(crate) spec: Option<String>,
    /// Which nodes have a write before it is acknowledged: `async`, `sync` or `strict`; see `pollux instance set --help`
    #[arg(long, default_value = "async", value_parser = durability)]
    pub(crate) durability: Durability,
    /// Two zones: the first has all masters, the second a full copy and proxies
    #[arg(long, value_name = "HOME,STANDBY", value_parser = zones)]
    pub(crate) zones: Option<Zones>,
    /// Allow several nodes on one host, if there are fewer hosts than nodes
    #[arg(long)]
    pub(crate) share_hosts: bool,
    #[command(flatten)]
    pub(crate) encryption: Tls,
    /// A parameter of redis.conf; may be given several times
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) params: Vec<(String, String)>,
    /// `on`: proxies of the cluster edition let replicas answer reads. Each client reads its own writes
    #[arg(long, value_name = "on|off", value_parser = on_or_off)]
    pub(crate) read_replicas: Option<bool>,
    /// The version of Redis that clients see, from 2.8 to 8.6 [default: 7.4]
    #[arg(long, value_name = "VERSION")]
    pub(crate) redis_version: Option<String>,
    /// Keep the data in memory alone, as a cache: no log on disk, and no backups. See `pollux help cache`
    #[arg(long)]
    pub(crate) no_disk: bool,
}

impl NewInstance {
    /// The first parameters, those with an option of their own included.
    pub(crate) fn all_params(&self) -> Vec<(String, String)> {
        let has_disk = self.no_disk.then_some(false);
        with_options(
            &self.encryption,
            &self.params,
            self.read_replicas,
            self.redis_version.as_deref(),
            has_disk,
        )
    }
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: At,
    /// Confirm the deletion
    #[arg(long)]
    pub(crate) yes: bool,
    /// Remove the data now, for good
    #[arg(long)]
    pub(crate) now: bool,
    /// Remove for good what is left of deleted instances of that name. One that runs is not touched
    #[arg(long, conflicts_with = "now")]
    pub(crate) deleted: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Undelete {
    /// Name that the instance had. If there were several, the one that was deleted last comes back
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// Another name, if its own is taken
    #[arg(long = "as", value_name = "NEW")]
    pub(crate) new_name: Option<String>,
    /// Another port for the endpoint
    #[arg(long, value_parser = port)]
    pub(crate) port: Option<u16>,
}

#[derive(Debug, Args)]
pub(crate) struct Erase {
    /// Name that the instance had
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// Look into this store too, besides those that instances use
    #[arg(long, value_name = "STORE")]
    pub(crate) store: Option<String>,
    /// The file on the hosts with the key of that store
    #[arg(long, value_name = "FILE", requires = "store")]
    pub(crate) encrypt_key_file: Option<std::path::PathBuf>,
    /// Confirm that nothing can bring the data back
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CloneInstance {
    /// Name of the instance to copy
    pub(crate) name: String,
    /// Name of the new instance
    pub(crate) new_name: String,
    #[command(flatten)]
    pub(crate) dir: At,
    /// Copy the data as it was at this time: '10m ago', '2026-12-21 10:00:05' [default: now]
    #[arg(long, value_name = "TIME")]
    pub(crate) at: Option<Moment>,
    /// Port of the new instance [default: the next free one]
    #[arg(long, value_parser = port)]
    pub(crate) port: Option<u16>,
    /// Only check that the data is there and fits
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Also if the hosts lack disk space or memory for the copy
    #[arg(long)]
    pub(crate) force: bool,
    /// Print the outcome as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Cutover {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// No client writes to the source any more, so the source need not refuse writes
    #[arg(long)]
    pub(crate) writers_stopped: bool,
    /// The source is gone for good, and no replica took its place: accept writes with the data that has arrived
    #[arg(long, conflicts_with = "writers_stopped")]
    pub(crate) source_lost: bool,
    /// Cut over although the data is above maxmemory, or values differ from those of the source
    #[arg(long)]
    pub(crate) force: bool,
    /// How long the last writes may take to arrive, in seconds
    #[arg(long, default_value_t = 30, value_name = "SECONDS", value_parser = timeout(1..=3600, 30))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct Failover {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// The node that should become master [default: the best replica]
    #[arg(long, value_name = "NODE", value_parser = node)]
    pub(crate) target: Option<NodeId>,
    /// How long the target may take to catch up: seconds, or a duration such as 2m
    #[arg(long, default_value_t = 10, value_name = "SECONDS", value_parser = timeout(1..=3600, 30))]
    pub(crate) timeout: u64,
    /// If no complete copy is left, accept one that may lack acknowledged writes. A shard without any copy begins empty
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
}

fn durability(text: &str) -> Result<Durability, String> {
    keyword(text).parse().map_err(|_| "async, sync or strict".into())
}

fn node(text: &str) -> Result<NodeId, String> {
    text.parse().map_err(|_| "a node is named like node-2; see `pollux status`".into())
}

fn priority(text: &str) -> Result<(NodeId, u32), String> {
    let parse = || {
        let (node, priority) = text.split_once('=')?;
        Some((node.parse().ok()?, priority.parse().ok()?))
    };
    parse().ok_or_else(|| "a priority, such as node-2=50; 0: never master".into())
}

/// The `bind` of an endpoint whose address goes with the master.
fn vip(text: &str) -> Result<String, String> {
    let bind = format!("{VIP}{text}");
    check_bind(&bind).map_err(|error| error.to_string())?;
    Ok(bind)
}

/// The `bind` for `--vip` and `--routed` together.
pub(crate) fn vip_bind(vip: Option<&str>, is_routed: bool) -> Option<String> {
    vip.map(|bind| if is_routed { bind.replacen(VIP, ROUTED, 1) } else { bind.to_owned() })
}

fn vip_or_none(text: &str) -> Result<String, String> {
    if text == "none" { Ok(HOST_BIND.to_owned()) } else { vip(text) }
}

pub(super) fn parameter(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.trim().to_owned(), value.to_owned())),
        _ => Err("a parameter is written NAME=VALUE, for example maxmemory=1gb".into()),
    }
}
