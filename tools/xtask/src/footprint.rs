//! What data and connections cost in memory: Pollux beside redis-server.

mod types;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use testkit::client::{Client, Response};
use wire::resp::response::encode_command;

use crate::bounds::{Bounds, KEYS_PROMISED};
use crate::servers::{
    Binary, Program, Server, cpu_seconds, install_peers, resident_bytes, scratch, start_on,
};

const PIPELINE: u64 = 1000;
const VALUE: [u8; 64] = [b'v'; 64];
/// The number of idle connections that SPECIFICATION.md speaks of.
const CONNECTIONS_PROMISED: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// Resident memory of keys with values of 64 bytes, and of idle connections
    Strings,
    /// Bytes for each key or element of each type, beside the current Redis and Valkey
    Types,
}

/// Memory of a server (bytes).
#[derive(Clone, Copy, Debug)]
struct Memory {
    /// As it counts itself.
    used: u64,
    resident: u64,
}

/// Measure the memory of keys, connections and data types, beside redis-server
///
/// With the default numbers or more, fails if strings or idle connections take more memory than in redis-server.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only this part
    #[arg(long)]
    only: Option<Part>,
    /// Number of keys; the part `types` uses a fifth
    #[arg(long, default_value_t = KEYS_PROMISED)]
    keys: u64,
    /// Idle connections; the limit of open files must allow twice as many
    #[arg(long, default_value_t = CONNECTIONS_PROMISED)]
    connections: usize,
    /// For the part `types`: a server that understands the arguments of redis-server; repeatable [default: from micromamba]
    #[arg(long = "peer", value_name = "PROGRAM")]
    peers: Vec<PathBuf>,
    #[command(flatten)]
    bin: Binary,
}

pub(crate) fn run(root: &Path, options: &Options) -> Result<()> {
    let &Options { only, keys, connections, .. } = options;
    ensure!(keys > 0, "--keys must be positive");
    let is_wanted = |part| only.is_none_or(|only| only == part);
    let (bin, scratch) = (options.bin.path(root)?, scratch()?);
    let mut bounds = Bounds::default();
    if is_wanted(Part::Strings) {
        let [redis, pollux] = measure(&bin, scratch.path(), keys, connections)?;
        if keys >= KEYS_PROMISED {
            bounds.at_most("memory of keys relative to redis-server", pollux.0 / redis.0, 1.0);
        }
        if connections >= CONNECTIONS_PROMISED {
            let what = "memory of idle connections relative to redis-server";
            bounds.at_most(what, pollux.1 / redis.1, 1.0);
        }
    }
    if is_wanted(Part::Types) {
        let peers =
            if options.peers.is_empty() { install_peers(root)? } else { options.peers.clone() };
        types::table(&bin, &peers, scratch.path(), keys / 5)?;
    }
    bounds.verdict()
}

impl Memory {
    fn of(server: &Server) -> Result<Memory> {
        let mut client = Client::connect(&format!("127.0.0.1:{}", server.port))?;
        let used = client.info_field("memory", "used_memory")?;
        Ok(Memory { used, resident: resident_bytes(server.child.id())? })
    }
}

/// Sends commands 0 to `count`, many at once. An error reply is an error.
fn send(port: u16, count: u64, command: impl Fn(u64, &mut Vec<u8>)) -> Result<()> {
    let mut client = Client::connect(&format!("127.0.0.1:{port}"))?;
    let mut next = 0;
    while next < count {
        let end = count.min(next + PIPELINE);
        let mut output = Vec::new();
        (next..end).for_each(|number| command(number, &mut output));
        client.send(&output)?;
        for _ in next..end {
            let (reply, _) = client.receive()?;
            ensure!(!matches!(reply, Response::Error(_)), "a command is refused: {reply:?}");
        }
        next = end;
    }
    Ok(())
}

/// As [`send`], with one space between the words of a command.
pub(crate) fn send_lines(port: u16, count: u64, line: impl Fn(u64) -> String) -> Result<()> {
    send(port, count, |number, output| {
        encode_command(output, &line(number).split(' ').map(str::as_bytes).collect::<Vec<_>>());
    })
}

/// Bytes that a new server counts, and that are resident, for each of `count` commands.
pub(crate) fn of_lines(
    program: Program<'_>,
    count: u64,
    line: impl Fn(u64) -> String,
) -> Result<(f64, f64)> {
    types::measure(program, scratch()?.path(), count, |port| send_lines(port, count, line))
}

/// Returns the resident bytes with keys, and the bytes that connections add: for redis-server, then for Pollux.
fn measure(bin: &Path, scratch: &Path, keys: u64, connections: usize) -> Result<[(f64, f64); 2]> {
    println!(
        "| server | empty MB | with {keys} keys MB | bytes per key | {connections} idle connections MB | CPU while idle ms/s |"
    );
    println!("|---|---|---|---|---|---|");
    let mut costs = [(0.0, 0.0); 2];
    // One at a time: both at once would measure who swaps.
    let programs = [Program::Redis(Path::new("redis-server")), Program::Pollux(bin)];
    for (program, cost) in programs.into_iter().zip(&mut costs) {
        let server = start_on("0", program, scratch, &[])?;
        let empty = resident_bytes(server.child.id())?;
        send(server.port, keys, |key, output| {
            encode_command(output, &[b"SET", format!("key:{key:012}").as_bytes(), &VALUE]);
        })?;
        let full = resident_bytes(server.child.id())?;
        let held = open_idle(&server, connections)?;
        let connected = resident_bytes(server.child.id())?;
        // Writing the keys may have started a checkpoint. Wait for its end before measuring idle CPU time.
        crate::stalls::settle(&format!("127.0.0.1:{}", server.port))?;
        let (cpu, start) = (cpu_seconds(server.child.id())?, Instant::now());
        std::thread::sleep(std::time::Duration::from_secs(5));
        let idle = (cpu_seconds(server.child.id())? - cpu) * 1000.0 / start.elapsed().as_secs_f64();
        println!(
            "| {} | {} | {} | {} | {} | {idle:.1} |",
            server.name,
            empty >> 20,
            full >> 20,
            full.saturating_sub(empty) / keys,
            connected.saturating_sub(full) >> 20,
        );
        *cost = (full as f64, connected.saturating_sub(full) as f64);
        drop(held);
    }
    Ok(costs)
}

fn open_idle(server: &Server, connections: usize) -> Result<Vec<TcpStream>> {
    let mut held = Vec::with_capacity(connections);
    for _ in 0..connections {
        let mut stream =
            TcpStream::connect(("127.0.0.1", server.port)).context("connecting (ulimit -n?)")?;
        stream.write_all(b"PING\r\n")?;
        let mut answer = [0; 7];
        stream.read_exact(&mut answer)?;
        held.push(stream);
    }
    Ok(held)
}
