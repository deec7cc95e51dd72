//! `pollux operation`

use clap::{Args, Subcommand};

use super::at::Query;
use super::value::number;

#[derive(Debug, Subcommand)]
pub(crate) enum Operation {
    /// List running and recent operations, newest first
    #[command(
        after_help = "Examples:\n  pollux operation list\n  pollux operation list --instance shop --running"
    )]
    List {
        #[command(flatten)]
        at: Query,
        /// Only operations of this instance
        #[arg(long, value_name = "NAME")]
        instance: Option<String>,
        /// Only operations that have not ended
        #[arg(long)]
        running: bool,
    },
    /// Show the progress or the result of an operation
    #[command(after_help = "Example:\n  pollux operation show 412")]
    Show(OneOperation),
    /// Wait until an operation ends. Fails if the operation fails or is cancelled
    #[command(after_help = "Example:\n  pollux operation wait 412")]
    Wait(OneOperation),
    /// Stop an operation, and take its work back as far as that is safe
    #[command(after_help = "Example:\n  pollux operation cancel 412")]
    Cancel(OneOperation),
}

#[derive(Debug, Args)]
pub(crate) struct OneOperation {
    /// As `pollux operation list` shows it
    #[arg(value_name = "ID", value_parser = number::<u64>(.., 412))]
    pub(crate) id: u64,
    #[command(flatten)]
    pub(crate) at: Query,
}
