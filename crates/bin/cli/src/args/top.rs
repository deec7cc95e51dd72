//! `pollux top`

use clap::Args;

use super::at::At;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  pollux top\n  pollux top default\n  pollux top --once\n  \
                  pollux top --json | jq '.processes[0]'\n\n\
                  Shows the last seconds, the busiest instances and processes first. q or Ctrl-C ends it. \
                  Without a terminal it prints the metrics once.\n\
                  P99: 99 % of the commands that read or write data took no longer. CPU: 100 % is one core.")]
pub(crate) struct Top {
    /// Name of an instance [default: all]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) at: At,
    /// Print the metrics once
    #[arg(long)]
    pub(crate) once: bool,
    /// Print them once as one JSON object
    #[arg(long)]
    pub(crate) json: bool,
}
