//! From one version to another, host by host, while clients write: three hosts in network namespaces, as in [`crate::faults`].
//!
//! ```text
//!   found with --from --> host b: stop, replace the program, start, all in order --> c --> a --> the verdict over what clients saw
//! ```

use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use testkit::machines::NAMES;

use crate::faults::figures;
use crate::faults::kinds::{Kind, Scene, Struck};
use crate::faults::round::{self, PATIENCE};
use crate::servers::binary;

/// The host with the first config server comes last: it may lead, and the others should be able to take over from it.
const ORDER: [usize; NAMES.len()] = [1, 2, 0];

/// Upgrade three hosts one by one while clients write
///
/// Clients write to an instance of each durability class. Fails if an acknowledged write is lost, or if a host does not come back.
/// Swap --from and --to for the way back. Needs root and iproute2.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The pollux binary that founds the cluster
    #[arg(long)]
    from: PathBuf,
    /// The binary to go to [default: built in the profile release]
    #[arg(long)]
    to: Option<PathBuf>,
    /// Seed of the clients
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[expect(clippy::print_stdout, reason = "the figures are what the task is asked for")]
pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let from = std::path::absolute(&options.from)?;
    let to = binary(root, options.to.clone())?;
    let mut machines = round::found(&from.to_string_lossy())?;
    machines.install(&to.to_string_lossy());
    let upgrade = Kind { name: "upgrade", what: "each host gets another version", strike: roll };
    match round::run(&mut machines, &upgrade, options.seed) {
        Ok(costs) => {
            println!("longest time without a good write, s: {}", figures::line(&costs));
            Ok(())
        }
        Err(failure) => {
            let kept = round::keep(&machines, &failure)?;
            Err(anyhow!("{}\nlogs, data and history: {}", failure.why, kept.display()))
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
