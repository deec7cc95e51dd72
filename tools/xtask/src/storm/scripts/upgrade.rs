//! Upgrades from the last release to this version and back, host by host.
//! Each direction is one round of [`super::faults`].

use std::fs;
use std::path::{self, Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::faults::{PATIENCE, check_at_rest, found, round};
use super::{Figures, Setup};
use crate::servers::target;
use crate::storm::faults::{Fault, Scene, Struck};

/// The last release, and its commit.
const RELEASE: &str = "0.5.0";
const RELEASE_COMMIT: &str = "7505ebe66312176cbfa92c779fbe6cbfd0bfcc3d";

/// Upgrades and rolls back. `--rounds 1` skips the rollback: use it for a version whose rollback needs a backup.
pub(super) fn play(setup: &Setup<'_>, figures: &mut Figures) -> Result<()> {
    let old = match &setup.size.from {
        Some(from) => path::absolute(from)?,
        None => build_release(setup.root)?,
    };
    let old = &*old.to_string_lossy();
    let mut machines = found(old)?;
    let directions = [("upgrade", setup.bin), ("rollback", old)].into_iter().cycle();
    for (number, (name, program)) in (0..setup.size.rounds.unwrap_or(2)).zip(directions) {
        machines.install(program);
        let fault = Fault { name, what: "each host gets another version", strike: restart_hosts };
        round(&mut machines, figures, &fault, setup.seed.wrapping_add(number)).context(name)?;
    }
    check_at_rest(&machines)
}

fn restart_hosts(scene: &mut Scene<'_>) -> Struck {
    // The host with the first config server comes last: it may lead, and the others must be able to take over.
    for host in [1, 2, 0] {
        scene.machines.shut_down(host);
        scene.machines.start(host);
        // The round reports a host that has not come back.
        if scene.machines.wait_ready(PATIENCE).is_err() {
            break;
        }
    }
    scene.all()
}

/// Returns the program of [`RELEASE`], and builds it from the history of git unless an earlier run has done so.
fn build_release(root: &Path) -> Result<PathBuf> {
    let tree = path::absolute(target(root))?.join("released").join(RELEASE);
    let (program, archive) = (tree.join("target/release/pollux"), tree.join("source.tar"));
    if program.is_file() {
        return Ok(program);
    }
    eprintln!("building {RELEASE} ...");
    fs::create_dir_all(&tree)?;
    let mut git = Command::new("git");
    git.current_dir(root).args(["archive", "--output"]).arg(&archive).arg(RELEASE_COMMIT);
    execute(&mut git).context("no source of the release: fetch all history, or use --from")?;
    execute(Command::new("tar").current_dir(&tree).arg("-xf").arg(&archive))?;
    fs::remove_file(&archive)?;
    let build = "build --quiet --locked --release --bin pollux --target-dir target";
    execute(Command::new("cargo").current_dir(&tree).args(build.split(' ')))?;
    Ok(program)
}

fn execute(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("{command:?}"))?;
    ensure!(status.success(), "{command:?}: {status}");
    Ok(())
}
