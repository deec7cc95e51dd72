//! `--dir`, by which commands find their cluster, and `--json`.

use std::ops::Deref;
use std::path::PathBuf;

use clap::Args;

/// Where everything of this host is, unless `--dir` says something else: `POLLUX_DIR`, or `./pollux-data`.
pub(crate) fn default_dir() -> PathBuf {
    let named = std::env::var_os("POLLUX_DIR").filter(|dir| !dir.is_empty());
    named.map_or_else(|| "./pollux-data".into(), PathBuf::from)
}

/// Where the config servers are.
#[derive(Debug, Args)]
pub(crate) struct At {
    /// Directory of `pollux up`, or of `pollux agent` on a host that joined
    #[arg(long, default_value_os_t = default_dir(), value_name = "DIR", global = true)]
    pub(crate) dir: PathBuf,
}

/// The options of a command that prints an answer of the config servers.
#[derive(Debug, Args)]
pub(crate) struct Query {
    #[command(flatten)]
    at: At,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

impl Deref for Query {
    type Target = At;

    fn deref(&self) -> &At {
        &self.at
    }
}
