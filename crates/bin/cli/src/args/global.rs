//! `pollux global`

use api::{GlobalToken, OldKeys};
use clap::{Args, Subcommand};

use super::at::Query;
use super::value::{name, number, size};

#[derive(Debug, Subcommand)]
pub(crate) enum GlobalCommand {
    /// Make an instance the first region of a global instance, and print a token for other regions
    #[command(
        after_help = "Examples:\n  pollux global create orders --instance default --region eu\n  \
                            pollux global create carts --instance shop --keys 'cart:*' --keys 'user:*'\n\n\
                            The instance goes on serving. The token opens all shared data: keep it like a password."
    )]
    Create(Create),
    /// Print a token with which another region joins
    #[command(after_help = "Example:\n  pollux global token orders >orders.token")]
    Token(One),
    /// Make an instance, empty or not, a further region of a global instance
    #[command(
        after_help = "Examples:\n  pollux global join --token-file orders.token --instance default --region us\n  \
                            pollux global join TOKEN --instance default --read-only\n\n\
                            Both regions go on serving. Where both have a key, the value of the global instance wins, and the\n\
                            local value is set aside in a file. Ctrl-C ends only the waiting."
    )]
    Join(Join),
    /// List the global instances of this cluster
    #[command(after_help = "Example:\n  pollux global list")]
    List(Common),
    /// Show regions and channels: state, lag, conflicts, and what holds a channel up
    #[command(
        after_help = "Examples:\n  pollux global status orders\n  pollux global status orders --json | jq .channels"
    )]
    Status(One),
    /// Stop the channels to and from other regions. Writes are kept, and sent after `resume`
    #[command(
        after_help = "Examples:\n  pollux global pause orders\n  pollux global pause orders us"
    )]
    Pause(Channels),
    /// Start paused channels again
    #[command(
        after_help = "Examples:\n  pollux global resume orders\n  pollux global resume orders us"
    )]
    Resume(Channels),
    /// Limit the channels, or change the addresses at which other regions reach this one
    #[command(after_help = "Examples:\n  pollux global set orders --bytes-per-second 10mb\n  \
                            pollux global set orders us --bytes-per-second 0\n  \
                            pollux global set orders --advertise eu.example.org:7380")]
    Set(Set),
    /// Take this region out of a global instance. The instance keeps its data
    #[command(
        after_help = "Examples:\n  pollux global leave orders\n  pollux global leave orders --force --yes"
    )]
    Leave(Leave),
    /// Remove another region for good, such as one that is lost
    #[command(after_help = "Example:\n  pollux global remove orders us\n\n\
                            Writes of that region that have reached no other region are lost. If it still runs, prefer\n\
                            `pollux global leave` there.")]
    Remove(Remove),
    /// Make this read-only region writable
    #[command(
        after_help = "Examples:\n  pollux global promote orders --dry-run\n  pollux global promote orders\n\n\
                            It first shows the writes that this region lacks. They arrive when the old region returns."
    )]
    Promote(Promote),
    /// List the newest writes that lost against a write in another region, with both values
    #[command(after_help = "Example:\n  pollux global conflicts orders --limit 100")]
    Conflicts(Conflicts),
    /// Compare this region with the others while they serve, and name the keys that differ
    #[command(
        after_help = "Examples:\n  pollux global verify orders\n  pollux global verify orders us --repair\n\n\
                            The exit code is 1 if keys differ and were not repaired."
    )]
    Verify(Verify),
    /// Tell scripts by the exit code whether applications should use this region
    #[command(
        after_help = "Example:\n  pollux global health orders --lag-ms-max 500 --writable\n\n\
                            The exit code is 0 if so, and else 1. Load balancers ask GET /v1/global/orders/health?lag_ms_max=500."
    )]
    Health(Health),
}

#[derive(Debug, Args)]
pub(crate) struct Common {
    #[command(flatten)]
    pub(crate) at: Query,
}

#[derive(Debug, Args)]
pub(crate) struct One {
    /// Name of the global instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) common: Common,
}

/// The part of this cluster in a global instance.
#[derive(Debug, Args)]
pub(crate) struct Part {
    /// The instance in this cluster
    #[arg(long, value_name = "NAME")]
    pub(crate) instance: String,
    /// Name of this region [default: the region of the hosts, or else region-1, region-2, ...]
    #[arg(long, value_name = "REGION", value_parser = name)]
    pub(crate) region: Option<String>,
    /// Where other regions reach a config server of this region, such as through NAT. May be given several times
    /// [default: the addresses of the config servers, with --region-port]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    pub(crate) global: One,
    #[command(flatten)]
    pub(crate) part: Part,
    /// Share only the keys of this pattern (as in KEYS); others stay in their region. May be given several times [default: all keys]
    #[arg(long, value_name = "GLOB")]
    pub(crate) keys: Vec<String>,
    /// Only check, and show what would stop working or get much dearer
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask about the consequences
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("invitation").required(true))]
pub(crate) struct Join {
    /// Token that `pollux global create` or `pollux global token` printed
    #[arg(value_name = "TOKEN", group = "invitation")]
    pub(crate) word: Option<GlobalToken>,
    /// The same as an option. Safer: a file, with --token-file FILE (`-`: standard input)
    #[arg(long, value_name = "TOKEN", group = "invitation")]
    pub(crate) token: Option<GlobalToken>,
    #[command(flatten)]
    pub(crate) part: Part,
    /// Refuse writes of shared keys until `pollux global promote`. The copy replaces the shared keys of the instance
    #[arg(long)]
    pub(crate) read_only: bool,
    /// With --read-only: go ahead although the instance has keys
    #[arg(long, requires = "read_only")]
    pub(crate) accept_data_loss: bool,
    /// Only check, and show what would stop working or get much dearer
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask about the consequences. With --read-only, also the same as --accept-data-loss
    #[arg(long)]
    pub(crate) yes: bool,
    /// For an instance with data of a former region. `replace` sets its shared keys aside in a file. `share` sends them to all
    /// regions, also keys that were deleted there [default for a removed region: replace]
    #[arg(long, value_name = "replace|share", value_parser = old_keys)]
    pub(crate) old_keys: Option<OldKeys>,
    /// Join although the data does not fit into maxmemory or onto the hosts, or the numbers of databases differ. Keys may be evicted in all regions
    #[arg(long)]
    pub(crate) force: bool,
    /// Limit of each channel to and from this region, such as 10mb [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub(crate) bytes_per_second: Option<u64>,
    #[command(flatten)]
    pub(crate) common: Common,
}

#[derive(Debug, Args)]
pub(crate) struct Channels {
    #[command(flatten)]
    pub(crate) global: One,
    /// The other region [default: all other regions]
    #[arg(value_parser = name)]
    pub(crate) region: Option<String>,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub(crate) struct Set {
    #[command(flatten)]
    pub(crate) channels: Channels,
    /// Limit of each channel, such as 10mb. 0: no limit
    #[arg(long, value_name = "SIZE", value_parser = size, group = "change")]
    pub(crate) bytes_per_second: Option<u64>,
    /// Where other regions reach a config server of this region. May be given several times. `own`: at their own addresses
    #[arg(long, value_name = "HOST:PORT", group = "change")]
    pub(crate) advertise: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Leave {
    #[command(flatten)]
    pub(crate) global: One,
    /// Do not wait for the other regions. They may lack the last writes, and must remove this region themselves
    #[arg(long)]
    pub(crate) force: bool,
    /// With --force: do not ask
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Remove {
    #[command(flatten)]
    pub(crate) global: One,
    /// The region to remove
    #[arg(value_parser = name)]
    pub(crate) region: String,
    /// Do not ask
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Promote {
    #[command(flatten)]
    pub(crate) global: One,
    /// Only show what would happen
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Leave the only writable region writable [default: it becomes read-only]
    #[arg(long)]
    pub(crate) keep_writable: bool,
    /// Do not ask, even if a writable region does not answer
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Conflicts {
    #[command(flatten)]
    pub(crate) global: One,
    /// How many to list
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = number::<u16>(1..=1000, 20))]
    pub(crate) limit: u16,
}

#[derive(Debug, Args)]
pub(crate) struct Verify {
    #[command(flatten)]
    pub(crate) channels: Channels,
    /// Write this region's value of each differing key again, so that all regions get it
    #[arg(long)]
    pub(crate) repair: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Health {
    #[command(flatten)]
    pub(crate) global: One,
    /// The most that this region may lag behind a writable region [default: any lag]
    #[arg(long, value_name = "MS", value_parser = number::<u64>(.., 500))]
    pub(crate) lag_ms_max: Option<u64>,
    /// This region must take writes
    #[arg(long)]
    pub(crate) writable: bool,
}

fn old_keys(text: &str) -> Result<OldKeys, String> {
    serde_json::from_value(text.into()).map_err(|_| "write replace or share".to_owned())
}
