//! Clusters that are far apart: each region is one host in a network namespace, with a `pollux up` of its own.
//!
//! It takes root, and Debian's vde-switch and vde-wirefilter.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::machines::Terminal;
use crate::network::Network;
use crate::site::kill_in;
use crate::wait::{DEADLINE, within};

/// Names of the regions, in the order of their numbers.
pub const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// A join copies all data.
const COMMAND_TIME: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(250);

/// See the module. All processes and files are gone with it.
#[derive(Debug)]
pub struct Regions {
    binary: String,
    /// The `pollux up` of each region, while it runs.
    ups: Vec<Option<Child>>,
    /// Region `n` is host `n`. Its clients run there too: see [`Network::on`].
    pub network: Network,
}

impl Regions {
    /// Starts a cluster for each of `options`, which are further options of `pollux up`, and waits until each serves its
    /// instance `default` at port 6379.
    pub fn found(
        binary: &str,
        round_trip: Duration,
        options: &[&[&str]],
    ) -> Result<Regions, String> {
        let network = Network::distant(options.len(), round_trip)?;
        let ups = options.iter().map(|_| None).collect();
        let mut regions = Regions { binary: binary.to_owned(), ups, network };
        for (region, options) in options.iter().enumerate() {
            fs::create_dir(regions.dir(region)).map_err(|error| error.to_string())?;
            let (address, name) = (regions.network.address(region), NAMES[region]);
            let place = ["--listen", &address, "--name", name, "--region", name];
            regions.up(region, &[&place[..], &["--set", "protected-mode=no"], options].concat());
        }
        for region in 0..regions.count() {
            let printed = || fs::read_to_string(regions.log(region)).unwrap_or_default();
            let is_up = || printed().contains("\nstarted in ").then_some(());
            within(DEADLINE, POLL, "the start of a region", is_up)
                .map_err(|error| format!("{error}\n{}", printed()))?;
        }
        Ok(regions)
    }

    fn up(&mut self, region: usize, options: &[&str]) {
        let log = File::options().create(true).append(true).open(self.log(region));
        let log = log.expect("a directory of our own");
        let mut command = Command::new(&self.binary);
        command.arg("up").args(options).arg("--dir").arg(self.data(region));
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle")).stderr(log);
        let child = self.network.on(region, || command.process_group(0).spawn());
        self.ups[region] = Some(child.expect("pollux up starts"));
    }

    pub fn count(&self) -> usize {
        self.ups.len()
    }

    fn dir(&self, region: usize) -> PathBuf {
        self.network.dir().join(NAMES[region])
    }

    fn log(&self, region: usize) -> PathBuf {
        self.dir(region).join("up.log")
    }

    /// The directory of a region's `pollux up`.
    pub fn data(&self, region: usize) -> PathBuf {
        self.dir(region).join("data")
    }

    /// The operator's terminal in a region.
    pub fn terminal(&self, region: usize) -> Terminal {
        let (binary, door) = (self.binary.clone(), self.network.door(region));
        Terminal { binary, dir: self.data(region), disk: None, door: Some(door) }
    }

    /// Runs a command that must succeed, with one space between its arguments. Returns its standard output.
    pub fn run(&self, region: usize, line: &str) -> Result<String, String> {
        let words: Vec<&str> = line.split(' ').collect();
        let output = self.terminal(region).pollux(&words, COMMAND_TIME);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let errors = String::from_utf8_lossy(&output.stderr);
        match output.status.success() {
            true => Ok(printed),
            false => Err(format!("pollux {line} in region {}: {printed}{errors}", NAMES[region])),
        }
    }

    /// As [`Regions::run`], with `--json`.
    pub fn json(&self, region: usize, line: &str) -> Result<Value, String> {
        let printed = self.run(region, &format!("{line} --json"))?;
        serde_json::from_str(&printed).map_err(|error| format!("{error}: {printed}"))
    }

    /// Makes `instance` of the first region global under `name`, and lets the same instance of each other region join.
    pub fn link(&self, name: &str, instance: &str) -> Result<(), String> {
        self.run(0, &format!("global create {name} --instance {instance}"))?;
        (1..self.count()).try_for_each(|region| self.join(region, name, instance))
    }

    /// Lets `instance` of a region join, with a token of the first region.
    pub fn join(&self, region: usize, name: &str, instance: &str) -> Result<(), String> {
        let made = self.json(0, &format!("global token {name}"))?;
        let token = made["token"].as_str().ok_or("no token")?;
        self.run(region, &format!("global join {token} --instance {instance}")).map(drop)
    }

    /// Drops all packets between a region and the others, until [`Network::mend_all`].
    pub fn cut_off(&self, region: usize) {
        for other in (0..self.count()).filter(|other| *other != region) {
            self.network.cut(region, other);
            self.network.cut(other, region);
        }
    }

    /// Kills all processes of a region at once. Its files stay.
    pub fn lose_power(&mut self, region: usize) {
        kill_in(&self.data(region));
        if let Some(mut up) = self.ups[region].take() {
            up.wait().expect("our child");
        }
    }

    /// Starts a region again after [`Regions::lose_power`].
    pub fn start(&mut self, region: usize) {
        assert!(self.ups[region].is_none(), "it runs already");
        self.up(region, &[]);
    }

    /// Copies the logs and data of all regions to a directory.
    pub fn save(&self, to: &Path) {
        for region in 0..self.count() {
            let mut copy = Command::new("cp");
            copy.args(["-r", "--sparse=always"]).arg(self.dir(region)).arg(to);
            // Files come and go, and sockets cannot be copied.
            let _ = copy.stdin(Stdio::null()).stderr(Stdio::null()).status();
        }
    }
}

impl Drop for Regions {
    fn drop(&mut self) {
        (0..self.count()).for_each(|region| self.lose_power(region));
    }
}
