//! The servers under test: a real redis-server and Pollux, started alike; pinned to core 0 where they are measured.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use testkit::ports::free_address;
use testkit::wait::listening;

/// A server under test; killed when dropped.
pub(crate) struct Server {
    pub(crate) name: &'static str,
    pub(crate) child: Child,
    pub(crate) port: u16,
    dir: PathBuf,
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

/// A program of the project that is only for measurements: an example of a crate, as fast as what `cargo build --release` gives.
pub(crate) fn build_example(root: &Path, name: &str) -> Result<PathBuf> {
    // With the features of the whole workspace all examples share one build of their dependencies.
    build_example_of(root, "--workspace", name)
}

/// The same with the features of the packages that `packages` selects, such as `--package=node`.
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

/// Installs the current releases of Redis and Valkey, and returns their programs.
pub(crate) fn install_peers(root: &Path) -> Result<Vec<PathBuf>> {
    let names = ["redis", "valkey"];
    let status =
        Command::new(root.join("tests/install")).args(names).stdout(std::io::stderr()).status()?;
    ensure!(
        status.success(),
        "Redis and Valkey were not installed: that needs micromamba. --peer names other servers"
    );
    Ok(names.map(|name| root.join(format!("target/{name}/bin/{name}-server"))).to_vec())
}

/// `Redis 8.8.0`, from `Redis server v=8.8.0 sha=...`. For other output, the name of the file.
pub(crate) fn release(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(match text.split_once(" server v=") {
        Some((name, rest)) => format!("{name} {}", rest.split(' ').next().unwrap_or_default()),
        None => program.file_name().unwrap_or_default().to_string_lossy().into_owned(),
    })
}

/// What is started.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Program<'a> {
    /// redis-server, or one that understands its arguments.
    Redis(&'a Path),
    Pollux(&'a Path),
}

/// Starts a server that has only this core, with further arguments, which count more than the usual ones.
pub(crate) fn start_on(
    core: &str,
    program: Program<'_>,
    scratch: &Path,
    more: &[String],
) -> Result<Server> {
    let mut command = Command::new("taskset");
    command.args(["-c", core]);
    match program {
        Program::Redis(program) => {
            let (dir, port) = place(scratch, "redis")?;
            command.arg(program);
            let mut command = redis(command, port, &dir);
            command.args(more);
            start("redis-server", command, port, dir)
        }
        Program::Pollux(bin) => {
            let (dir, port) = place(scratch, "pollux")?;
            command.arg(bin);
            let mut command = pollux(command, port, &dir);
            command.args(more);
            start("pollux", command, port, dir)
        }
    }
}

/// Starts redis-server on whatever core is free.
pub(crate) fn start_redis_anywhere(scratch: &Path) -> Result<Server> {
    let (dir, port) = place(scratch, "redis")?;
    start("redis-server", redis(Command::new("redis-server"), port, &dir), port, dir)
}

/// The arguments behind the program.
fn redis(mut command: Command, port: u16, dir: &Path) -> Command {
    command.args(["--port", &port.to_string(), "--dir"]).arg(dir);
    command.args(["--appendonly", "yes", "--appendfsync", "everysec", "--save", ""]);
    command.args(["--maxclients", "20000"]);
    command
}

/// Starts Pollux on whatever core is free: where nothing is measured.
pub(crate) fn start_pollux_anywhere(bin: &Path, scratch: &Path) -> Result<Server> {
    let (dir, port) = place(scratch, "pollux")?;
    start("pollux", pollux(Command::new(bin), port, &dir), port, dir)
}

/// The arguments behind the program.
fn pollux(mut command: Command, port: u16, dir: &Path) -> Command {
    command.args(["server", "--port", &port.to_string(), "--dir"]).arg(dir);
    command.args(["--appendfsync", "everysec", "--save", "", "--maxclients", "20000"]);
    command.args(["--enable-debug-command", "local"]);
    command
}

/// The proxy nutcracker, on the first core. `conf`: its configuration for the port at which clients reach it.
pub(crate) fn start_nutcracker(scratch: &Path, conf: impl FnOnce(u16) -> String) -> Result<Server> {
    let (dir, port) = place(scratch, "nutcracker")?;
    fs::write(dir.join("conf"), conf(port))?;
    let mut command = Command::new("taskset");
    command.args(["-c", "0", "nutcracker", "--conf-file"]).arg(dir.join("conf"));
    // It has places for these that belong to the system.
    command.arg("--output").arg(dir.join("log")).arg("--pid-file").arg(dir.join("pid"));
    let stats = free_address().port().to_string();
    command.args(["--stats-addr", "127.0.0.1", "--stats-port", &stats]);
    let log = dir.join("log");
    start("nutcracker", command, port, dir).with_context(|| {
        let log = fs::read_to_string(log).unwrap_or_default();
        format!("nutcracker (Debian: nutcracker) is needed\n{log}")
    })
}

/// A directory of its own for a server, and a free port.
fn place(scratch: &Path, name: &str) -> Result<(PathBuf, u16)> {
    let dir = scratch.join(name);
    fs::create_dir_all(&dir)?;
    let port = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
    Ok((dir, port))
}

fn start(name: &'static str, mut command: Command, port: u16, dir: PathBuf) -> Result<Server> {
    let log = fs::File::create(dir.with_extension("log"))?;
    let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
    let mut server = Server { name, child, port, dir };
    listening(&mut server.child, port).with_context(|| {
        let log = fs::read_to_string(server.dir.with_extension("log")).unwrap_or_default();
        format!("{name} does not start:\n{log}")
    })?;
    Ok(server)
}

impl Drop for Server {
    fn drop(&mut self) {
        // A child that is gone already is what is wanted.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// All cores, as `taskset` names them.
pub(crate) fn all_cores() -> Result<String> {
    Ok(format!("0-{}", std::thread::available_parallelism()?.get() - 1))
}

/// Lets a process with all of its threads, and what it starts from now on, run on these cores only.
pub(crate) fn pin(pid: u32, cores: &str) -> Result<()> {
    let pinned = Command::new("taskset")
        .args(["-a", "-c", "-p", cores, &pid.to_string()])
        .stdout(Stdio::null())
        .status()
        .context("taskset (Debian: util-linux) is needed")?;
    ensure!(pinned.success(), "process {pid} cannot be bound to cores {cores}");
    Ok(())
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

/// CPU time of the living threads of a process, exact while they sleep: the first field of /proc/<pid>/task/*/schedstat, in ns.
pub(crate) fn threads_cpu_time(pid: u32) -> Result<Duration> {
    let mut total = Duration::ZERO;
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        // A thread may have just ended.
        let Ok(stat) = fs::read_to_string(task?.path().join("schedstat")) else { continue };
        total += parse_schedstat(&stat)?;
    }
    ensure!(!total.is_zero(), "/proc/{pid}/task has no schedstat: Linux needs CONFIG_SCHED_INFO");
    Ok(total)
}

pub(crate) fn main_thread_cpu_time(pid: u32) -> Result<Duration> {
    parse_schedstat(&fs::read_to_string(format!("/proc/{pid}/schedstat"))?)
}

fn parse_schedstat(stat: &str) -> Result<Duration> {
    Ok(Duration::from_nanos(stat.split(' ').next().unwrap_or_default().parse()?))
}

/// Resident memory of a process in bytes, from /proc/<pid>/status.
pub(crate) fn resident_bytes(pid: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
    let kib: u64 = line.trim().trim_end_matches(" kB").parse().context("VmRSS")?;
    Ok(kib * 1024)
}
