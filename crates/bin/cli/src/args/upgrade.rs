//! `pollux upgrade`

use std::path::PathBuf;

use api::Sha256;
use clap::{Args, Subcommand};
use planner::upgrades::policy::{TIMEOUT_SECONDS, TRIAL_SECONDS, WINDOW_SECONDS};

use super::at::At;
use super::value::{duration, timeout};

#[derive(Debug, Args)]
#[command(
    subcommand_negates_reqs = true,
    after_help = "Examples:\n  pollux upgrade --to pollux_0.6.0_amd64.deb\n  \
                  pollux upgrade --to /usr/bin/pollux --finish-after 7d\n  pollux upgrade status\n\n\
                  The processes restart one by one, while clients are served. If a step fails, all go back.\n\
                  Ctrl-C ends only the waiting."
)]
pub(crate) struct Upgrade {
    #[command(subcommand)]
    pub(crate) command: Option<UpgradeCommand>,
    #[command(flatten)]
    pub(crate) at: At,
    /// The new program, or a Debian package or tarball that contains it
    #[arg(long, value_name = "PROGRAM | PACKAGE", required = true)]
    pub(crate) to: Option<PathBuf>,
    /// Refuse the file unless it has this SHA-256
    #[arg(long, value_name = "DIGITS")]
    pub(crate) sha256: Option<Sha256>,
    /// Finish the upgrade this long after its last step [default: 1d]
    #[arg(long, value_name = "TIME", value_parser = duration(TRIAL_SECONDS))]
    pub(crate) finish_after: Option<u64>,
    /// Go back after this long without progress: seconds, or a duration such as 5m [default: 120]
    #[arg(long, value_name = "SECONDS", value_parser = timeout(TIMEOUT_SECONDS, 120))]
    pub(crate) timeout: Option<u64>,
    /// Go on although the clients of some instances must wait while a node restarts
    #[arg(long)]
    pub(crate) force: bool,
    /// Do not wait for the end
    #[arg(long)]
    pub(crate) no_wait: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum UpgradeCommand {
    /// Show the open upgrade, and the program of each config server and agent
    #[command(after_help = "Example:\n  pollux upgrade status")]
    Status {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Switch the features of the new program on. After that, `back` is refused
    #[command(after_help = "Example:\n  pollux upgrade finish")]
    Finish,
    /// Change all processes to their previous program
    #[command(after_help = "Example:\n  pollux upgrade back")]
    Back,
    /// Set when a program that was installed on all hosts is rolled out without a command
    #[command(
        after_help = "Examples:\n  pollux upgrade window '0 3 * * sun' --length 2h\n  pollux upgrade window never"
    )]
    Window {
        /// When the window opens: five fields as in crontab, in UTC. `never` removes the window
        schedule: String,
        /// How long an upgrade may still begin after that
        #[arg(long, default_value = "1h", value_name = "TIME", value_parser = duration(WINDOW_SECONDS))]
        length: u64,
    },
}
