//! `pollux backup`

use std::path::PathBuf;

use base::ShardId;
use base::duration::parse_seconds;
use clap::{Args, Subcommand};

use super::at::Query;
use super::value::size;

#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    /// Show or change where backups are stored, when they are made, and how far back any second can be restored
    #[command(after_help = "Examples:\n  pollux backup policy shop\n  \
                            pollux backup policy shop --schedule '0 */6 * * *' --keep 14d\n  \
                            pollux backup policy shop --store s3://backups/pollux\n  \
                            pollux backup policy shop --store shared:/mnt/nfs/backups --space-max 50gb\n  \
                            pollux backup policy shop --encrypt-key-file /etc/pollux.key\n  \
                            pollux backup policy cache --schedule off --recovery-window off\n\n\
                            The schedule has the five fields of crontab, in UTC: minute, hour, day, month, day of the week. Credentials of \
                            a store come from the environment of each agent or from a file: see `pollux help stores`.")]
    Policy(Policy),
    /// Make a backup of an instance now
    #[command(after_help = "Example:\n  pollux backup create shop\n\n\
                            It returns when the backup is complete. Ctrl-C ends only the waiting.")]
    Create {
        /// Name of the instance
        name: String,
        #[command(flatten)]
        at: Query,
    },
    /// List the backups, the latest first, with the results of their tests
    #[command(after_help = "Examples:\n  pollux backup list\n  pollux backup list shop --json\n  \
                            pollux backup list --store s3://backups/pollux\n\n\
                            `verified`: a test restored it and found the data of its time. `read`: every file is undamaged, but nothing was restored.")]
    List {
        /// Name of an instance [default: all]
        name: Option<String>,
        #[command(flatten)]
        at: Query,
        /// List the backups in this store instead, for example of a cluster that is lost
        #[arg(long, value_name = "STORE")]
        store: Option<String>,
        /// The file on the hosts with the key of that store
        #[arg(long, value_name = "FILE", requires = "store")]
        encrypt_key_file: Option<PathBuf>,
    },
    /// Show a backup: time, size, shards, store, and whether it passed its test
    #[command(after_help = "Example:\n  pollux backup show shop-20261221-0300")]
    Show(One),
    /// Test a backup: restore it, and compare it with the data of its time
    #[command(after_help = "Example:\n  pollux backup verify shop-20261221-0300\n\n\
                            Exit code: 1 if it is damaged. Each new backup is tested automatically.")]
    Verify(One),
    /// Write a backup, with all its shards, to one file that any Redis loads
    #[command(after_help = "Examples:\n  pollux backup export shop-20261221-0300 shop.rdb\n  \
                      pollux backup export big-20261221-0300 /mnt/big-1.rdb --shard shard-1")]
    Export {
        #[command(flatten)]
        backup: One,
        /// The new file
        file: PathBuf,
        /// Only the data of this shard
        #[arg(long, value_name = "SHARD", value_parser = shard)]
        shard: Option<ShardId>,
    },
    /// Delete a backup
    #[command(after_help = "Example:\n  pollux backup delete shop-20261221-0300\n\n\
                            Files that other backups or the recovery window need are kept.")]
    Delete(One),
}

#[derive(Debug, Args)]
pub(crate) struct One {
    /// ID of the backup: see `pollux backup list`
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) at: Query,
}

#[derive(Debug, Args)]
pub(crate) struct Policy {
    /// Name of the instance
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) at: Query,
    /// Where backups are stored: a directory on each host, `shared:DIR` if all hosts see the same one, s3://BUCKET/PREFIX, gs://... or
    /// az://...; `own`: `backups` in the directory of each host
    #[arg(long, value_name = "STORE")]
    pub(crate) store: Option<String>,
    /// Encrypt everything in the store with the key in this file, which each host must have; `off`: no encryption
    #[arg(long, value_name = "FILE")]
    pub(crate) encrypt_key_file: Option<PathBuf>,
    /// Choose the store without testing it
    #[arg(long)]
    pub(crate) force: bool,
    /// When backups are made, as in crontab, in UTC: '0 3 * * *', @daily; `off`: only by `pollux backup create`
    #[arg(long, value_name = "CRON")]
    pub(crate) schedule: Option<String>,
    /// How long backups are kept: 12h, 7d
    #[arg(long, value_name = "TIME", value_parser = span)]
    pub(crate) keep: Option<u64>,
    /// How far back any second can be restored: 12h, 7d; `off`: only backups can be restored
    #[arg(long, value_name = "TIME", value_parser = span_or_off)]
    pub(crate) recovery_window: Option<u64>,
    /// Space that all of this may take in the store: 50gb; 0: no limit
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub(crate) space_max: Option<u64>,
}

fn span(text: &str) -> Result<u64, String> {
    parse_seconds(text).ok_or_else(|| "a time, such as 12h or 7d".to_owned())
}

fn span_or_off(text: &str) -> Result<u64, String> {
    if super::value::keyword(text) == "off" { Ok(0) } else { span(text) }
}

fn shard(text: &str) -> Result<ShardId, String> {
    text.parse().map_err(|_| "a shard is named like shard-1; see `pollux status`".into())
}
