//! Recovery to any second: an instance lives through some minutes of random writes and trouble, and then seconds of that time are restored
//! and compared with what it had.
//!
//! ```text
//!   clients    ~~~~~|~~~~~|~~~~~|~~~~~|~~~~~|~~~~~       each second they pause, and all data is noted down
//!   instance   ---- new masters, a parameter, a backup, a restart, more shards ----
//!   afterwards    a second -------> pollux restore --at ...  a new instance has the same data
//!                    amid writes -> --op (or --at) ...       of each transaction it has all or nothing
//! ```

mod archive;
mod changes;
mod restores;
mod seconds;
mod writers;

use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use archive::Archive;
use changes::Change;
use restores::{Outcome, Point, restore_all};
use seconds::Second;
use testkit::cluster;
use testkit::random::Random;
use testkit::site::Site;
use writers::Gate;

use crate::servers::Binary;

/// Of so many seconds that are restored there is one moment amid the writes.
const AMID_PART: usize = 4;
/// Between two looks at the archive.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Points that are printed when many are not what they were.
const FAULTS_SHOWN_MAX: usize = 20;

const HEADER: &str = "                        asked restored    equal longest restore";

/// Scripts empty databases all the time, and nobody needs to hear of that. Checkpoints are made often, so that the archive has images.
const SETTINGS: [&str; 4] =
    ["--set", "mass-removal-percent=0", "--set", "auto-aof-rewrite-min-size=1mb"];

/// Write for some minutes, then restore random seconds: each must have the data of that time
///
/// Each second the clients pause, and all keys are recorded. Meanwhile masters are replaced and killed, a parameter changes, a backup
/// is made, and everything restarts. Moments in the middle of writes are restored too: each transaction must be whole or absent.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// How long clients write
    #[arg(long, default_value_t = 5)]
    minutes: u64,
    /// Number of seconds to restore
    #[arg(long, default_value_t = 200)]
    points: usize,
    /// Seed for the data and for the times to restore [default: from the clock]
    #[arg(long, default_value_t = base::clock::unix_ms().0 / 1000, hide_default_value = true)]
    seed: u64,
    /// Use an instance of 3 shards, which gets a fourth meanwhile
    #[arg(long = "cluster")]
    is_cluster: bool,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    ensure!(options.minutes > 0 && options.points > 0, "--minutes and --points must be positive");
    play(&options.bin.path(root)?.to_string_lossy(), options)
}

fn play(binary: &str, options: &Options) -> Result<()> {
    println!("seed {}", options.seed);
    let mut site = start(binary, options.is_cluster)?;
    let gate = Arc::new(Gate::default());
    let writers = writers::start(&gate, &site.endpoint(), options.seed);
    let recorder = seconds::record(&gate, &site.endpoint(), options.is_cluster);
    let archive = live(&mut site, options)?;
    gate.close();
    let seconds = recorder.join().expect("it only looks");
    for writer in writers {
        writer.join().expect("a writer does not panic");
    }
    println!("{} seconds noted, {} writes", seconds.len(), gate.writes());
    println!("archive: {}\n", archive.text(&site));
    ensure!(seconds.len() > 1, "nothing was noted\n{}", site.everything_printed());

    let mut random = Random::new(options.seed);
    let chosen: Vec<Point<'_>> =
        choose(&seconds, options.points, &mut random).into_iter().map(Point::of).collect();
    let amid = (0..options.points.div_ceil(AMID_PART)).filter_map(|_| amid(&seconds, &mut random));
    let amid: Vec<Point<'_>> = amid.collect();
    println!("{HEADER}");
    let mut faults = Vec::new();
    for (name, points) in [("seconds", &chosen), ("amid writes", &amid)] {
        let Outcome { restored, equal, longest, faults: found } =
            restore_all(&site, points, options.is_cluster)?;
        let seconds = longest.as_secs_f64();
        println!("{name:<20} {:>8} {restored:>8} {equal:>8} {seconds:>13.1} s", points.len());
        faults.extend(found);
    }
    faults.iter().take(FAULTS_SHOWN_MAX).for_each(|fault| println!("\n{fault}"));
    ensure!(faults.is_empty(), "{} points are not what they were", faults.len());
    Ok(())
}

/// An instance that loses no acknowledged write when its master changes: what is noted down stays true.
fn start(binary: &str, is_cluster: bool) -> Result<Site> {
    let shape = ["--shards", "3", "--proxies", "2"];
    let site = match is_cluster {
        true => cluster::running(binary, &[&shape[..], &SETTINGS].concat()),
        false => Site::running(binary, &SETTINGS),
    };
    changes::run(&site, &["instance", "set", "default", "--durability", "sync"])?;
    // Restored instances have the same policy, and are gone before a backup of them would be of use.
    changes::run(&site, &["backup", "policy", "default", "--schedule", "off"])?;
    Ok(site)
}

/// Lets the minutes pass, with a change of the instance now and then.
fn live(site: &mut Site, options: &Options) -> Result<Archive> {
    let changes = if options.is_cluster { Change::OF_CLUSTER } else { Change::OF_STANDARD };
    let (begun, time) = (Instant::now(), Duration::from_secs(60 * options.minutes));
    let mut archive = Archive::default();
    let mut watch = |site: &Site, until: Instant| {
        while Instant::now() < until {
            archive.look(site);
            thread::sleep(LOOK_EVERY);
        }
    };
    for (number, change) in changes.iter().enumerate() {
        let share = (number + 1) as f64 / (changes.len() + 1) as f64;
        watch(site, begun + time.mul_f64(share));
        println!("{:>5.0} s: {}", begun.elapsed().as_secs_f64(), change.name());
        change.make(site, options.is_cluster)?;
    }
    watch(site, begun + time);
    Ok(archive)
}

/// So many of the seconds, at random, none twice.
fn choose<'s>(seconds: &'s [Second], count: usize, random: &mut Random) -> Vec<&'s Second> {
    let mut chosen: Vec<&Second> = seconds.iter().collect();
    for at in (1..chosen.len()).rev() {
        chosen.swap(at, random.between(0, at));
    }
    chosen.truncate(count);
    chosen
}

/// A moment between two seconds, at which clients were writing. `None`: another master came between them.
fn amid(seconds: &[Second], random: &mut Random) -> Option<Point<'static>> {
    let at = random.between(1, seconds.len() - 1);
    seconds[at - 1].until(&seconds[at], random)
}
