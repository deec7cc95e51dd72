//! `pollux restore`

use base::{ClusterId, Position, ShardId};
use clap::Args;

use super::at::At;
use super::value::{number, port};
use crate::moment::Moment;

#[derive(Debug, Args)]
#[command(
    group = clap::ArgGroup::new("state"),
    after_help = "Examples:\n  pollux restore shop --at '2026-12-21 10:00:05'\n  \
                  pollux restore shop --at '10m ago' --in-place\n  \
                  pollux restore shop --op 1-4711 --in-place           as an event names it: see `pollux events`\n  \
                  pollux restore shop --at '1h ago' --keys 'user:*' --dry-run\n  \
                  pollux restore shop --backup shop-20261221-0300 --as audit\n  \
                  pollux restore shop --store s3://backups/pollux       the site is lost, and this is a new cluster\n  \
                  pollux restore shop --from dump.rdb --in-place        Ctrl-C cancels this restore\n  \
                  pollux restore shop --undo\n\n\
                  Without --in-place and --keys the data goes to a new instance, and the running one is not changed. Ctrl-C ends only the \
                  waiting. With --in-place the endpoint serves the restored data, and the data before that is kept for a day (--undo).\n\
                  Times without a zone are those of this machine."
)]
pub(crate) struct Recover {
    /// Name of the instance to restore. It may be deleted
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) dir: At,
    /// As it was at this time: '2026-12-21 10:00:05', 2026-12-21T09:00:05Z, '10m ago' [default: the newest state]
    #[arg(long, value_name = "TIME", group = "state")]
    pub(crate) at: Option<Moment>,
    /// As it was after this op, which `pollux events` names
    #[arg(long, value_name = "EPOCH-OPID", value_parser = op, group = "state")]
    pub(crate) op: Option<Position>,
    /// The timeline of the op or the time, as `pollux events` names it. Each restore in place begins a new one
    #[arg(long, value_name = "TIMELINE", value_parser = shard, conflicts_with_all = ["from", "undo"])]
    pub(crate) timeline: Option<ShardId>,
    /// With --at: these shards end exactly at these ops, as `pollux events` names them
    #[arg(long, value_name = "SHARD:OP,...", value_parser = shard_op, value_delimiter = ',', requires = "at",
          conflicts_with_all = ["op", "backup", "from", "undo"])]
    pub(crate) shard_ops: Vec<(ShardId, Position)>,
    /// As it was when this backup was made: see `pollux backup list`
    #[arg(long, value_name = "ID", group = "state")]
    pub(crate) backup: Option<String>,
    /// From a dump.rdb or an appendonlydir on this machine
    #[arg(long, value_name = "FILE", group = "state",
          conflicts_with_all = ["keys", "shift_expiry", "store", "cluster"])]
    pub(crate) from: Option<String>,
    /// Leave out and list the keys of an RDB file whose type Pollux lacks: arrays, vector sets, values of modules
    #[arg(long, requires = "from")]
    pub(crate) skip_unknown_types: bool,
    /// As it was before the last restore in place
    #[arg(long, group = "state",
          conflicts_with_all = ["new_name", "port", "in_place", "keys", "dry_run", "shift_expiry", "store", "cluster"])]
    pub(crate) undo: bool,
    /// Restore only this shard, which has lost all of its nodes, up to the end of its archive. The other shards go on
    #[arg(long, value_name = "SHARD", value_parser = shard, group = "state",
          conflicts_with_all = ["new_name", "port", "in_place", "keys", "shift_expiry", "store", "cluster"])]
    pub(crate) shard: Option<ShardId>,
    /// Name of the new instance [default: NAME, or NAME-restored if NAME exists]
    #[arg(long = "as", value_name = "NEW", conflicts_with_all = ["in_place", "keys"])]
    pub(crate) new_name: Option<String>,
    /// Port of the new instance [default: the next free one]
    #[arg(long, value_parser = port, conflicts_with_all = ["in_place", "keys"])]
    pub(crate) port: Option<u16>,
    /// Restore into the instance itself, at the same endpoint
    #[arg(long, requires = "state", conflicts_with = "keys")]
    pub(crate) in_place: bool,
    /// Restore only keys of these patterns (as in KEYS, such as 'cart:* user:*'), into the running instance
    #[arg(long, value_name = "PATTERN", requires = "state")]
    pub(crate) keys: Option<String>,
    /// Only keys of this database
    #[arg(long, value_name = "N", value_parser = number::<u16>(.., 0), requires = "keys")]
    pub(crate) db: Option<u16>,
    /// Keep keys of the pattern that did not exist at that time
    #[arg(long, requires = "keys")]
    pub(crate) keep_new: bool,
    /// Only show what would change
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Also if the data does not fit into maxmemory or onto the hosts, or other regions will replace it. With --undo: also if keys were restored since
    #[arg(long)]
    pub(crate) force: bool,
    /// Let keys expire later, by the time that has passed since
    #[arg(long)]
    pub(crate) shift_expiry: bool,
    /// Take the data from this store, not from that of the instance
    #[arg(long, value_name = "STORE")]
    pub(crate) store: Option<String>,
    /// The file on the hosts with the key of that store
    #[arg(long, value_name = "FILE", requires = "store")]
    pub(crate) encrypt_key_file: Option<std::path::PathBuf>,
    /// Take the data of the cluster with this ID, if several use the store and have an instance of that name
    #[arg(long, value_name = "ID", value_parser = cluster_id, requires = "store")]
    pub(crate) cluster: Option<ClusterId>,
    /// Print the outcome as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

fn op(text: &str) -> Result<Position, String> {
    text.parse()
        .map_err(|_| "an op is written EPOCH-OPID, such as 1-4711; see `pollux events`".into())
}

fn shard(text: &str) -> Result<ShardId, String> {
    text.parse().map_err(|_| "it is written like shard-4; see `pollux events`".into())
}

fn shard_op(text: &str) -> Result<(ShardId, Position), String> {
    let (id, position) = text.split_once(':').ok_or("it is written like shard-4:1-4711")?;
    Ok((shard(id)?, op(position)?))
}

fn cluster_id(text: &str) -> Result<ClusterId, String> {
    text.parse().map_err(|_| "the ID of a cluster has 32 digits and letters".into())
}
