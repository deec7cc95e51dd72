//! `pollux events` and `pollux audit`

use clap::Args;

use super::at::At;
use super::value::number;
use crate::moment::Moment;

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  pollux events\n  pollux events --limit 5 --json\n  pollux events --instance shop --since '7d ago'\n\n\
                  Events are kept for 90 days."
)]
pub(crate) struct Events {
    #[command(flatten)]
    pub(crate) at: At,
    /// Only since this time: '2026-12-21 10:00:05', 2026-12-21T09:00:05Z, '2h ago'
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<Moment>,
    /// Only events of this instance
    #[arg(long, value_name = "NAME")]
    pub(crate) instance: Option<String>,
    /// Only the latest N [default: 20; with --since all]
    #[arg(long, value_name = "N", value_parser = number::<usize>(.., 20))]
    pub(crate) limit: Option<usize>,
    /// Print one JSON array with the full records
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  pollux audit\n  pollux audit --who alice --since '7d ago'\n  \
                  pollux audit --instance shop --since '2026-12-21 10:00' --json\n  \
                  pollux audit --since '90d ago' --jsonl >audit.jsonl\n\n\
                  Entries are kept for 90 days."
)]
pub(crate) struct Audit {
    #[command(flatten)]
    pub(crate) at: At,
    /// Only what this console user, token or user of the command line (such as root@host-1) did
    #[arg(long, value_name = "NAME")]
    pub(crate) who: Option<String>,
    /// Only what was done to this instance
    #[arg(long, value_name = "NAME")]
    pub(crate) instance: Option<String>,
    /// Only since this time: '2026-12-21 10:00:05', 2026-12-21T09:00:05Z, '2h ago'
    #[arg(long, value_name = "TIME")]
    pub(crate) since: Option<Moment>,
    /// Only the latest N [default: 20; with --since all]
    #[arg(long, value_name = "N", value_parser = number::<usize>(.., 20))]
    pub(crate) limit: Option<usize>,
    /// Print one JSON array
    #[arg(long, conflicts_with = "jsonl")]
    pub(crate) json: bool,
    /// Print one JSON object a line
    #[arg(long)]
    pub(crate) jsonl: bool,
}
