//! Fixed scripts: the storm's operations and faults in a chosen order, on a chosen cluster, with bounds.
//!
//! A random storm may repeat a command that has failed. In a script each command must succeed at the first attempt.

mod busy_cache;
mod failover;
mod faults;
mod figures;
mod host;
mod recovery;
mod slots;
mod upgrade;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use base::Durability;
pub(crate) use figures::Figures;

struct Script {
    name: &'static str,
    /// What the script does, and the options that it reads, with their defaults.
    what: &'static str,
    play: fn(&Setup<'_>, &mut Figures) -> Result<()>,
}

const SCRIPTS: &[Script] = &[
    Script {
        name: "failover",
        what: "`kill -9` of the master under load [--rounds 20 --durability async --keys 0]",
        play: failover::killed,
    },
    Script { name: "failover-stop", what: "the same with SIGSTOP", play: failover::stopped },
    Script {
        name: "switchover",
        what: "the master hands over under load [--rounds 50 --durability async --keys 0]",
        play: failover::planned,
    },
    Script {
        name: "scaling",
        what: "3, 5, 2 and 1 shards, then the standard edition and back [--keys 1000000]",
        play: slots::scaling,
    },
    Script {
        name: "moves",
        what: "each process fails at each stage of a slot migration [--rounds 28 --durability sync --keys 1000000 --only WORD]",
        play: slots::moves,
    },
    Script {
        name: "faults",
        what: "each fault once, on three hosts with async, sync and strict; needs root [--rounds N --minutes N --only FAULTS]",
        play: faults::play,
    },
    Script {
        name: "upgrade",
        what: "from the last release to --bin and back, host by host; needs root [--rounds 2 --from PROGRAM]",
        play: upgrade::play,
    },
    Script {
        name: "recovery",
        what: "random commands and failovers, then point-in-time recovery [--minutes 5 --rounds 200]",
        play: recovery::standard,
    },
    Script {
        name: "recovery-cluster",
        what: "the same while 3 shards become 4",
        play: recovery::cluster,
    },
    Script {
        name: "busy-cache",
        what: "a cache writes many times its disk, and is restored; needs root [--minutes 20]",
        play: busy_cache::standard,
    },
    Script {
        name: "busy-cache-cluster",
        what: "the same with 2 shards",
        play: busy_cache::cluster,
    },
];

// Not a doc comment: clap would show it as the help of the storm. `None` stands for the script's default.
#[derive(clap::Args, Default)]
pub(crate) struct Size {
    /// Stop starting new operations after this many minutes [default: 5, or that of the script]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) minutes: Option<u64>,
    /// Number of a script's failovers, faults or restores
    #[arg(long, requires = "script", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rounds: Option<u64>,
    /// Number of keys to load before a script starts
    #[arg(long, requires = "script")]
    pub(crate) keys: Option<u64>,
    /// With async a failover may lose writes, and the script counts them
    #[arg(long, requires = "script")]
    pub(crate) durability: Option<Durability>,
    /// For `faults`: only these faults, separated by commas. For `moves`: only cases with this word, such as `fenced: agent`
    #[arg(long, requires = "script")]
    pub(crate) only: Option<String>,
    /// For `upgrade`: the older program [default: the last release, built once in target/released]
    #[arg(long, requires = "script")]
    pub(crate) from: Option<PathBuf>,
}

impl Size {
    pub(super) fn time(&self, default_minutes: u64) -> Duration {
        Duration::from_secs(60 * self.minutes.unwrap_or(default_minutes))
    }
}

/// The input of a script.
struct Setup<'a> {
    root: &'a Path,
    bin: &'a str,
    seed: u64,
    size: &'a Size,
}

pub(super) fn names() -> Vec<&'static str> {
    SCRIPTS.iter().map(|script| script.name).collect()
}

pub(super) fn list() -> String {
    SCRIPTS.iter().map(|script| format!("{:<19} {}\n", script.name, script.what)).collect()
}

/// Runs a script, and prints its figures even if a check has failed.
pub(crate) fn play(root: &Path, bin: &Path, name: &str, seed: u64, size: &Size) -> Result<Figures> {
    let script = SCRIPTS.iter().find(|script| script.name == name);
    let script = script.with_context(|| format!("no script is called {name}"))?;
    let mut figures = Figures::default();
    let outcome =
        (script.play)(&Setup { root, bin: &bin.to_string_lossy(), seed, size }, &mut figures);
    println!("\n{figures}");
    outcome.map(|()| figures).with_context(|| format!("script {name}, seed {seed}"))
}
