//! From the last release to this version and back, host by host, while clients write: three hosts in network namespaces,
//! as in [`crate::faults`].
//!
//! ```text
//!   found with --from --> host b: stop, replace the program, start, all in order --> c --> a --> the verdict over what clients saw
//!                     --> the same steps back to --from --> a second verdict
//! ```

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, anyhow, ensure};
use testkit::machines::{Machines, NAMES};

use crate::faults::figures;
use crate::faults::kinds::{Kind, Scene, Struck};
use crate::faults::round::{self, PATIENCE};
use crate::servers::{binary, target};

/// The last release, and its commit.
const RELEASE: &str = "0.5.0";
const RELEASE_COMMIT: &str = "7505ebe66312176cbfa92c779fbe6cbfd0bfcc3d";

/// The host with the first config server comes last: it may lead, and the others should be able to take over from it.
const ORDER: [usize; NAMES.len()] = [1, 2, 0];

/// Upgrade three hosts from the last release, one by one while clients write, and go back
///
/// Clients write to an instance of each durability class. Fails if an acknowledged write is lost, or if a host does not come back.
/// Needs root and iproute2. The first run builds the release from the history of git, which takes as long as any first build.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The pollux binary that founds the cluster [default: the last release, built once in target/released]
    #[arg(long)]
    from: Option<PathBuf>,
    /// Build the last release in the profile dev instead of release
    #[arg(long, conflicts_with = "from")]
    from_debug: bool,
    /// The binary to go to [default: built in the profile release]
    #[arg(long)]
    to: Option<PathBuf>,
    /// Do not go back, for a version whose roll-back needs a backup
    #[arg(long)]
    one_way: bool,
    /// Seed of the clients
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let from = match &options.from {
        Some(from) => std::path::absolute(from)?,
        None => build_release(root, options.from_debug)?,
    };
    let to = binary(root, options.to.clone())?;
    let mut machines = round::found(&from.to_string_lossy())?;
    change(&mut machines, "upgrade", &to, options.seed)?;
    if !options.one_way {
        // The seed is part of the keys' names, and each verdict needs new keys.
        change(&mut machines, "roll-back", &from, options.seed.wrapping_add(1))?;
    }
    Ok(())
}

/// Returns the program of [`RELEASE`]. Builds the program unless an earlier run has done so.
fn build_release(root: &Path, is_debug: bool) -> Result<PathBuf> {
    let (profile, folder) = if is_debug { ("dev", "debug") } else { ("release", "release") };
    let tree = std::path::absolute(target(root))?.join("released").join(RELEASE);
    let program = tree.join("target").join(folder).join("pollux");
    if program.is_file() {
        return Ok(program);
    }
    eprintln!("building {RELEASE} in the profile {profile} ...");
    fs::create_dir_all(&tree)?;
    let archive = tree.join("source.tar");
    let mut git = Command::new("git");
    git.current_dir(root).args(["archive", "--output"]).arg(&archive).arg(RELEASE_COMMIT);
    execute(&mut git).context("no source of the release: fetch all history, or use --from")?;
    execute(Command::new("tar").current_dir(&tree).arg("-xf").arg(&archive))?;
    fs::remove_file(&archive)?;
    let mut cargo = Command::new("cargo");
    cargo.current_dir(&tree).args(["build", "--quiet", "--locked", "--bin", "pollux"]);
    execute(cargo.args(["--profile", profile, "--target-dir", "target"]))?;
    Ok(program)
}

fn execute(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("{command:?}"))?;
    ensure!(status.success(), "{command:?}: {status}");
    Ok(())
}

/// Restarts each host with `program` while clients write, and judges what the clients saw.
#[expect(clippy::print_stdout, reason = "the figures are what the task is asked for")]
fn change(machines: &mut Machines, name: &'static str, program: &Path, seed: u64) -> Result<()> {
    machines.install(&program.to_string_lossy());
    let kind = Kind { name, what: "each host gets another version", strike: roll };
    match round::run(machines, &kind, seed) {
        Ok(costs) => {
            println!("{name}: longest time without a good write, s: {}", figures::line(&costs));
            Ok(())
        }
        Err(failure) => {
            let kept = round::keep(machines, &failure)?;
            Err(anyhow!("{name}: {}\nlogs, data and history: {}", failure.why, kept.display()))
        }
    }
}

fn roll(scene: &mut Scene<'_>) -> Struck {
    for host in ORDER {
        scene.machines.shut_down(host);
        scene.machines.start(host);
        // Whether everything came back in the end is judged by the round.
        if scene.machines.wait_ready(PATIENCE).is_err() {
            break;
        }
    }
    scene.masters.iter().map(|master| master.instance.clone()).collect()
}
