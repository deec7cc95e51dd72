//! `pollux migrate`

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::at::Query;
use super::instance::NewInstance;
use super::value::{number, port, size, timeout};

#[derive(Debug, Subcommand)]
pub(crate) enum Migrate {
    /// Check the source, copy its keys, users and settings, and follow its changes
    #[command(
        after_help = "Examples:\n  pollux migrate start shop --from redis://10.0.0.9:6379 --port 6400\n  \
                            pollux migrate start big --from redis://10.0.0.9:7000 --port 6400 --edition cluster\n  \
                            pollux migrate start shop --from redis://10.0.0.9:26379 --master-name mymaster --dry-run\n  \
                            pollux migrate start default --from rediss://cache.example.org:6380 --keys 'cart:*'\n\n\
                            With --port the instance is created; without it, the instance must exist.\n\
                            POLLUX_SOURCE_PASSWORD has the password if the address names none."
    )]
    Start(Box<Start>),
    /// Show which side takes the writes, how far the other side is, and the keys that are not copied
    #[command(after_help = "Example:\n  pollux migrate status shop")]
    Status(Target),
    /// Change the throttle or the login, or leave out keys of unknown types
    #[command(after_help = "Examples:\n  pollux migrate set shop --bytes-per-second 0\n  \
                            pollux migrate set shop --skip-unknown-types\n  \
                            pollux migrate set shop --from redis://10.0.0.9:6379\n\n\
                            POLLUX_SOURCE_PASSWORD has the password if the address names none.")]
    Set(Set),
    /// Compare the types, values and deadlines of all keys while clients work
    #[command(after_help = "Example:\n  pollux migrate verify shop\n\n\
                            The exit code is 1 if keys differ and were not repaired.")]
    Verify {
        #[command(flatten)]
        target: Target,
        /// Copy the keys that differ. This also resumes a migration that was paused to protect the side that follows
        #[arg(long)]
        repair: bool,
    },
    /// Move the writes to the instance without losing any. The source then follows the instance
    #[command(
        after_help = "Examples:\n  pollux migrate cutover shop\n  pollux migrate cutover shop --writers-stopped\n\n\
                            All keys are compared first. If the cutover fails, the source takes writes again."
    )]
    Cutover(Cutover),
    /// Move the writes back to the source without losing any. The instance then follows again
    #[command(after_help = "Example:\n  pollux migrate back shop")]
    Back(Switch),
    /// End the migration. A rollback is then no longer possible
    #[command(
        after_help = "Examples:\n  pollux migrate finish shop\n  pollux migrate finish shop --without-cutover"
    )]
    Finish {
        #[command(flatten)]
        target: Target,
        /// Give the migration up, or go on without a lost server: the instance takes writes with the keys that it has
        #[arg(long)]
        without_cutover: bool,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
}

#[derive(Debug, Args)]
pub(crate) struct Start {
    #[command(flatten)]
    pub(crate) target: Target,
    /// A server, a Sentinel, or any node of a Redis Cluster. rediss:// uses TLS
    #[arg(long, value_name = "redis://[USER:PASSWORD@]HOST:PORT")]
    pub(crate) from: String,
    /// Only check, and show what would be done
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask about the consequences
    #[arg(long)]
    pub(crate) yes: bool,
    /// Start although the check finds obstacles
    #[arg(long)]
    pub(crate) force: bool,
    /// Name of the master, if the Sentinel watches several
    #[arg(long, value_name = "NAME")]
    pub(crate) master_name: Option<String>,
    /// Password of the Sentinels, if it is not that of the server
    #[arg(long, value_name = "PASSWORD")]
    pub(crate) sentinel_password: Option<String>,
    /// Authority of the server's certificate, at this path on every host [default: those of the system]
    #[arg(long, value_name = "FILE")]
    pub(crate) cacert: Option<PathBuf>,
    /// Client certificate for the server, at this path on every host
    #[arg(long, value_name = "FILE", requires_all = ["cert_key", "cacert"])]
    pub(crate) cert: Option<PathBuf>,
    /// Private key of the client certificate, at this path on every host
    #[arg(long, value_name = "FILE", requires = "cert")]
    pub(crate) cert_key: Option<PathBuf>,
    /// Copy only this database; may be given several times
    #[arg(long = "db", value_name = "N", value_parser = number::<u16>(0..=65_535, 0))]
    pub(crate) dbs: Vec<u16>,
    /// Copy only the keys that match this pattern; may be given several times
    #[arg(long, value_name = "PATTERN")]
    pub(crate) keys: Vec<String>,
    /// Leave out the keys that match this pattern; may be given several times
    #[arg(long, value_name = "PATTERN")]
    pub(crate) exclude: Vec<String>,
    /// Leave out and list the keys that the instance cannot hold
    #[arg(long)]
    pub(crate) skip_unknown_types: bool,
    /// Read at most this much data in a second, such as 10mb [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub(crate) bytes_per_second: Option<u64>,
    /// Learn of changes from keyspace events [default: only if the server refuses PSYNC]
    #[arg(long)]
    pub(crate) events: bool,
    /// Replace or remove the selected keys that the instance has already
    #[arg(long, conflicts_with = "port")]
    pub(crate) replace: bool,
    /// Do not copy the users and settings of the source
    #[arg(long)]
    pub(crate) no_settings: bool,
    /// Create the instance, with this port for its endpoint
    #[arg(long, value_parser = port, help_heading = "A new instance")]
    pub(crate) port: Option<u16>,
    #[command(flatten, next_help_heading = "A new instance")]
    pub(crate) new: NewInstance,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct Set {
    #[command(flatten)]
    pub(crate) target: Target,
    /// Read at most this much data in a second, such as 10mb. 0: no limit
    #[arg(long, value_name = "SIZE", value_parser = size, group = "change")]
    pub(crate) bytes_per_second: Option<u64>,
    /// Leave out and list the keys that the instance cannot hold
    #[arg(long, group = "change")]
    pub(crate) skip_unknown_types: bool,
    /// The same source, with another user or password
    #[arg(long, value_name = "redis://[USER:PASSWORD@]HOST:PORT", group = "change")]
    pub(crate) from: Option<String>,
    /// Another password of the Sentinels
    #[arg(long, value_name = "PASSWORD", requires = "from")]
    pub(crate) sentinel_password: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Switch {
    #[command(flatten)]
    pub(crate) target: Target,
    /// Go on although keys cannot be copied, or were evicted
    #[arg(long)]
    pub(crate) force: bool,
    /// Give up when neither side has taken writes for this long
    #[arg(long, default_value_t = 30, value_name = "SECONDS", value_parser = timeout(1..=3600, 30))]
    pub(crate) timeout: u64,
}

#[derive(Debug, Args)]
pub(crate) struct Cutover {
    #[command(flatten)]
    pub(crate) switch: Switch,
    /// You have stopped the writers, so the source need not refuse writes
    #[arg(long)]
    pub(crate) writers_stopped: bool,
    /// With a filter: let the source also refuse writes to keys outside the filter
    #[arg(long, conflicts_with = "writers_stopped")]
    pub(crate) stop_all_writers: bool,
    /// End the migration at once: no key of the source is changed, and there is no rollback
    #[arg(long)]
    pub(crate) finish: bool,
    #[command(flatten)]
    pub(crate) consent: Consent,
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Consent {
    /// Only show what would stop working
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask about the consequences
    #[arg(long)]
    pub(crate) yes: bool,
}
