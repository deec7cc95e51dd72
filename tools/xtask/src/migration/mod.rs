//! Measures a migration beside REPLICAOF of Redis: the first copy of small keys, and large keys that keep changing.

mod busy_keys;
mod first_copy;
mod meter;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tempfile::TempDir;
use testkit::client::{Client, Response};
use testkit::site::Site;
use testkit::wait::try_within;

use crate::bounds::Bounds;
use crate::servers::{Binary, Program, Server, install_peers, release, scratch, start_on};

/// The sizes that the bounds speak of. With less data fixed costs dominate, so no bound applies.
const KEYS_PROMISED: u64 = 1_000_000;
const ELEMENTS_PROMISED: usize = 500_000;
const PATIENCE: Duration = Duration::from_secs(300);
const ALL_CORES: &str = "0-1023";

/// Measure a migration beside REPLICAOF: time, CPU time, lag, traffic, and the stop of writes
///
/// Fails if the sides end with different data, or if a figure at the default sizes exceeds its bound.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Small keys of the first copy. 0 skips this part
    #[arg(long, default_value_t = KEYS_PROMISED)]
    keys: u64,
    /// Elements of the stream, the list and the sorted set. 0 skips this part
    #[arg(long, default_value_t = ELEMENTS_PROMISED)]
    elements: usize,
    /// Changes of each of these keys in a second
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// How long lag and traffic are measured in each direction
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// The program of the old server and of its replica [default: the current Redis, which is installed]
    #[arg(long)]
    redis: Option<PathBuf>,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let pollux = options.bin.path(root)?;
    let pollux = pollux.to_str().context("the path of the binary is not UTF-8")?;
    let redis = match &options.redis {
        Some(program) => program.clone(),
        None => install_peers(root)?.remove(0),
    };
    println!(
        "old server and replica: {}, without persistence or a delay before the fork",
        release(&redis)?
    );
    let mut bounds = Bounds::default();
    if options.keys > 0 {
        first_copy::run(pollux, &redis, options.keys, &mut bounds)?;
    }
    if options.elements > 0 {
        busy_keys::run(pollux, &redis, options, &mut bounds)?;
    }
    bounds.verdict()
}

struct Redis {
    server: Server,
    address: String,
    client: Client,
    _dir: TempDir,
}

impl Redis {
    fn start(program: &Path) -> Result<Redis> {
        let words = "--bind 127.0.0.1 --appendonly no --repl-diskless-sync-delay 0 --enable-debug-command local";
        let (words, dir) = (Vec::from_iter(words.split(' ').map(str::to_owned)), scratch()?);
        let server = start_on(ALL_CORES, Program::Redis(program), dir.path(), &words)?;
        let address = format!("127.0.0.1:{}", server.port);
        Ok(Redis {
            client: Client::connect_within(&address, PATIENCE)?,
            server,
            address,
            _dir: dir,
        })
    }

    /// Returns when the first copy is loaded.
    fn follow(&mut self, master: &str) -> Result<()> {
        ask(&mut self.client, &format!("REPLICAOF {}", master.replace(':', " ")))?;
        try_within(PATIENCE, Duration::from_millis(10), "the replica's first copy", || {
            Ok(self.client.info("replication")?.contains("master_link_status:up").then_some(()))
        })
    }
}

/// An error reply is an error.
fn ask(client: &mut Client, command: &str) -> Result<Response> {
    match client.call(&Vec::from_iter(command.split(' ').map(str::as_bytes)))? {
        Response::Error(why) => bail!("{command}: {why}"),
        reply => Ok(reply),
    }
}

fn count(client: &mut Client, command: &str) -> Result<usize> {
    let Response::Integer(count) = ask(client, command)? else {
        bail!("{command} gives no number")
    };
    Ok(count.try_into()?)
}

/// Runs `pollux migrate` with these words.
fn migrate(site: &Site, words: &str) -> Result<()> {
    let output = site.pollux(&Vec::from_iter(["migrate"].into_iter().chain(words.split(' '))));
    let printed = [output.stdout, output.stderr].concat();
    ensure!(
        output.status.success(),
        "pollux migrate {words}: {}",
        String::from_utf8_lossy(&printed)
    );
    Ok(())
}
