//! `pollux logs`

use api::LOG_LINES_MAX;
use clap::Args;

use super::at::Query;
use super::value::number;

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  pollux logs shop\n  pollux logs shop --follow --process node-3\n\n\
                        With --json, each line is one JSON object. The log of writes has its own command: `pollux log`."
)]
pub(crate) struct Logs {
    /// Name of the instance
    pub(crate) name: String,
    /// Go on printing new lines, until Ctrl-C
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// Begin with this many of the last lines, 0 to 1000
    #[arg(long, short = 'n', default_value_t = 100, value_name = "N", value_parser = number::<u16>(0..=LOG_LINES_MAX as u16, 100))]
    pub(crate) lines: u16,
    /// Only this node or proxy, such as node-3; may be given several times
    #[arg(long, value_name = "NAME")]
    pub(crate) process: Vec<String>,
    #[command(flatten)]
    pub(crate) at: Query,
}
