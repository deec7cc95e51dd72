//! Builds the programs under test, and starts single servers.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use testkit::wait::listening;

/// A server under test; killed when dropped.
pub(crate) struct Server {
    pub(crate) child: Child,
    pub(crate) port: u16,
}

#[derive(clap::Args)]
pub(crate) struct Binary {
    /// A pollux binary that is already built [default: built in the profile release]
    #[arg(long, alias = "binary")]
    bin: Option<PathBuf>,
}

impl Binary {
    pub(crate) fn path(&self, root: &Path) -> Result<PathBuf> {
        binary(root, self.bin.clone())
    }
}

/// The program under test: what was named, or else what `cargo build --release` gives.
pub(crate) fn binary(root: &Path, named: Option<PathBuf>) -> Result<PathBuf> {
    match named {
        Some(named) => Ok(std::path::absolute(named)?),
        None => build(root),
    }
}

/// Where servers keep their files; removed when dropped.
pub(crate) fn scratch() -> Result<TempDir> {
    tempfile::Builder::new()
        .prefix("pollux-xtask-")
        .tempdir()
        .context("a directory for the servers")
}

pub(crate) fn build(root: &Path) -> Result<PathBuf> {
    build_in(root, "release")
}

pub(crate) fn build_in(root: &Path, profile: &str) -> Result<PathBuf> {
    Ok(cargo_build(root, profile, &["--bin", "pollux"])?.join("pollux"))
}

/// Builds the operator on its own, so that its libraries enable no features in `pollux`.
pub(crate) fn build_operator(root: &Path) -> Result<PathBuf> {
    Ok(cargo_build(root, "release", &["--package", "pollux-operator"])?.join("pollux-operator"))
}

/// Builds an example in the release profile, with the features of `packages`, such as `--package=node`.
pub(crate) fn build_example_of(root: &Path, packages: &str, name: &str) -> Result<PathBuf> {
    let folder = cargo_build(root, "release", &["--example", name, packages])?;
    Ok(folder.join("examples").join(name))
}

/// Builds something, and returns the folder of that profile.
fn cargo_build(root: &Path, profile: &str, options: &[&str]) -> Result<PathBuf> {
    eprintln!("building {} in the profile {profile} ...", options[1]);
    let done = Command::new("cargo")
        .current_dir(root)
        .args(["build", "--quiet", "--profile", profile])
        .args(options)
        .status()?;
    ensure!(done.success(), "the build failed");
    Ok(target(root).join(profile))
}

/// Cargo's target directory.
pub(crate) fn target(root: &Path) -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from)
}

impl Server {
    /// Starts `pollux server` on the files in `dir`. The arguments `more` override the usual arguments.
    pub(crate) fn pollux(program: &Path, dir: &Path, more: &[&str]) -> Result<Server> {
        let mut command = Command::new(program);
        command.args(["server", "--enable-debug-command", "local"]);
        Server::with_usual_arguments(command, dir, more)
    }

    /// Starts Redis or Valkey on the files in `dir`. The AOF is enabled, because Pollux also writes a log.
    pub(crate) fn redis(program: &Path, dir: &Path, more: &[&str]) -> Result<Server> {
        let mut command = Command::new(program);
        command.args([
            "--bind",
            "127.0.0.1",
            "--appendonly",
            "yes",
            "--repl-diskless-sync-delay",
            "0",
        ]);
        Server::with_usual_arguments(command, dir, more)
    }

    fn with_usual_arguments(mut command: Command, dir: &Path, more: &[&str]) -> Result<Server> {
        let port = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        command.args(["--port", &port.to_string(), "--dir"]).arg(dir);
        command
            .args(["--appendfsync", "everysec", "--save", "", "--maxclients", "20000"])
            .args(more);
        Server::start(command, port, dir)
    }

    /// Runs `command`, and waits until the server listens on `port`. The server's output goes to a file beside `dir`.
    pub(crate) fn start(mut command: Command, port: u16, dir: &Path) -> Result<Server> {
        fs::create_dir_all(dir)?;
        let (name, path) = (command.get_program().display().to_string(), dir.with_extension("log"));
        let log = fs::File::create(&path)?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
        let mut server =
            Server { child: child.with_context(|| format!("cannot run {name}"))?, port };
        listening(&mut server.child, port).with_context(|| {
            format!("{name} does not start:\n{}", fs::read_to_string(path).unwrap_or_default())
        })?;
        Ok(server)
    }
}

/// Starts `pollux server` in the folder `pollux` of `scratch`.
pub(crate) fn start_pollux_anywhere(bin: &Path, scratch: &Path) -> Result<Server> {
    Server::pollux(bin, &scratch.join("pollux"), &[])
}

impl Drop for Server {
    fn drop(&mut self) {
        // A child that is gone already is what is wanted.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// User and system time of a process and of its children that have ended (a rewrite of the AOF is one), from
/// /proc/<pid>/stat (fields 14 to 17, in ticks of 10 ms).
pub(crate) fn cpu_seconds(pid: u32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = stat.rsplit_once(") ").context("unexpected /proc stat")?;
    let tick = |index: usize| -> Result<f64> {
        fields.split(' ').nth(index - 3).context("short /proc stat")?.parse().context("/proc stat")
    };
    Ok((tick(14)? + tick(15)? + tick(16)? + tick(17)?) / 100.0)
}

/// Resident memory of a process in bytes, from /proc/<pid>/status.
pub(crate) fn resident_bytes(pid: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
    let kib: u64 = line.trim().trim_end_matches(" kB").parse().context("VmRSS")?;
    Ok(kib * 1024)
}
