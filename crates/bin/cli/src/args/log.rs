//! `pollux log`

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::log_point::LogPoint;
use super::value::{number, size};

#[derive(Debug, Subcommand)]
pub(crate) enum Log {
    /// List segments, checkpoints and discarded tails (OpIDs, times, epochs, sizes), and what still needs the log
    #[command(after_help = "Examples:\n  pollux log list /var/lib/pollux/nodes/node-1\n  \
                            pollux log list ./binlog --json | jq '.files[].last_opid'\n\nThe node may run \
                            meanwhile: nothing is locked or changed.")]
    List {
        /// Directory of a node, or its binlog directory
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Check every record, file and checkpoint against the manifest; exit code 1 if anything is damaged
    #[command(
        after_help = "Example:\n  pollux log verify /var/lib/pollux/nodes/node-1\n\nDamage is reported with file \
                            and byte. An unfinished record at the end of the newest segment is no damage: a crash may leave one, and \
                            the next start removes it. The node may run meanwhile."
    )]
    Verify {
        /// Directory of a node, or its binlog directory
        #[arg(value_name = "DIR")]
        dir: PathBuf,
    },
    /// Print records, one on each line: OpID, epoch, time, flags, database, effect
    #[command(after_help = "Examples:\n  pollux log dump ./binlog --from 1000 --to 1010\n  \
                            pollux log dump ./binlog --from 2026-11-21T12:00:00Z --key 'user:*' --db 0\n  \
                            pollux log dump ./binlog/discarded-4.binlog --format json\n\nIf the clock went \
                            back, a record has the latest time before it. The node may run meanwhile.")]
    Dump(Dump),
    /// Remove old segments that no checkpoint or consumer needs. The node must not run
    #[command(
        after_help = "Examples:\n  pollux log prune ./binlog --before 2026-11-01T00:00:00Z --dry-run\n  \
                            pollux log prune ./binlog --keep-bytes 256mb\n\nA node that runs removes old segments by \
                            itself: see log-retention-bytes and log-retention-seconds."
    )]
    Prune(Prune),
}

#[derive(Debug, Args)]
pub(crate) struct Dump {
    /// Directory of a node, its binlog directory, or one file of records, such as a discarded tail
    #[arg(value_name = "DIR | FILE")]
    pub(crate) path: PathBuf,
    /// First record: an OpID, a time (2026-11-21T12:00:00Z, '10m ago'), or unix milliseconds (1795262400000ms)
    #[arg(long, value_name = "PLACE")]
    pub(crate) from: Option<LogPoint>,
    /// Last record, in the same forms
    #[arg(long, value_name = "PLACE")]
    pub(crate) to: Option<LogPoint>,
    /// Only records of this database
    #[arg(long, value_name = "N", value_parser = number::<u16>(.., 0))]
    pub(crate) db: Option<u16>,
    /// Only records that change a key of this pattern (as in KEYS), or a whole database
    #[arg(long, value_name = "GLOB")]
    pub(crate) key: Option<String>,
    /// How each line is written
    #[arg(long, value_enum, default_value_t = DumpFormat::Text)]
    pub(crate) format: DumpFormat,
    /// Print values in full, not only their first 512 bytes
    #[arg(long)]
    pub(crate) whole: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum DumpFormat {
    Text,
    /// One JSON object on each line
    Json,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("bound").required(true).multiple(true))]
pub(crate) struct Prune {
    /// Directory of a node, or its binlog directory
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Remove segments whose records are all before this OpID, or older than this time
    #[arg(long, value_name = "PLACE", group = "bound")]
    pub(crate) before: Option<LogPoint>,
    /// Remove the oldest segments until the log takes no more than this
    #[arg(long, value_name = "SIZE", value_parser = size, group = "bound")]
    pub(crate) keep_bytes: Option<u64>,
    /// Forget this consumer, which will not come back: nothing is kept for it any more (see `pollux log list`)
    #[arg(long, value_name = "CONSUMER", group = "bound", conflicts_with = "dry_run")]
    pub(crate) forget: Option<String>,
    /// Only show what would be removed
    #[arg(long)]
    pub(crate) dry_run: bool,
}
