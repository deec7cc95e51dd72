//! Runs one command again and again at a node in this process: `cargo xtask instructions` counts what that takes.
//!
//! ```text
//!   this thread   request --> socket --> [ Executor::turn, in `counted` ] --> socket --> replies
//! ```
//!
//! Everything is on one thread and begins alike, so two runs hardly differ. Records are encoded and handed to the log, but replies
//! do not wait for it (`appendfsync no`).
//!
//! `hot_path COMMAND PIPELINE` prints how many commands were counted.

use std::alloc::System;
use std::error::Error;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::time::Duration;

use acl::Acl;
use base::{ClusterId, Epoch, Incarnation, NodeId, ShardId};
use binlog::{Directory, Owner, SyncPolicy};
use net::{Driver, TcpOptions};
use node::basics::boot::log_options;
use node::basics::limits::Limits;
use node::data::keyspace::Keyspace;
use node::executor::turn::Executor;
use node::server::node::Node;
use store::memory::CountingAllocator;
use store::{DATABASES_DEFAULT, Graveyard, Rng, Store};
use wire::resp::response::encode_command;
use wire::resp::scan::ReplyScanner;

#[global_allocator]
static ALLOCATOR: CountingAllocator<System> = CountingAllocator(System);

/// Of everything random in the node.
const SEED: u64 = 20_261_221;
/// Keys, or elements of the one key that a command uses. All are there before anything is counted.
const NUMBERS: usize = 1024;
/// Commands that are counted.
const COUNTED: usize = 4096;
const VALUE: [u8; 64] = [b'v'; 64];

struct Pair {
    executor: Executor,
    socket: TcpStream,
    input: Vec<u8>,
}

/// callgrind counts what happens in this function, which it knows by its name.
#[inline(never)]
fn counted(executor: &mut Executor) {
    executor.turn().expect("a socket of this process");
}

impl Pair {
    /// A node with a log in `dir`, and a client of it.
    fn start(dir: &Path) -> Result<Pair, Box<dyn Error>> {
        let mut driver = Driver::new()?;
        let listener = driver.listen((Ipv4Addr::LOCALHOST, 0).into(), &TcpOptions::default())?;
        let address = driver.local_address(listener).ok_or("it does not listen")?;
        let store = Store::new(DATABASES_DEFAULT, Graveyard::immediate(), Rng::new(SEED));
        let mut node = Node::new(driver, Limits::default());
        let mut keys = Keyspace::new(store, Rng::new(SEED));
        node.front.acl = Acl::new(b"");
        node.configure(&mut keys);
        // Nothing may go by the clock, which runs on while callgrind is slow: neither periodic work nor the end of a turn.
        node.env.is_cron_paused = true;
        node.env.limits.client_time = Duration::MAX;
        let owner = Owner {
            cluster: ClusterId(0),
            shard: ShardId(0),
            node: NodeId(0),
            incarnation: Incarnation(1),
        };
        let mut options = log_options(node.env.config.settings(), node.front.net.wake_handle());
        // Replies that wait for the writer would take as many turns as it is late.
        (options.policy, options.buffer) = (SyncPolicy::Never, None);
        let mut log = Directory::open(dir, owner)?.start(options)?;
        log.begin_mastership(Epoch(1))?;
        keys.attach_log(log);
        let executor = Executor::new(node, keys);
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        Ok(Pair { executor, socket, input: Vec::new() })
    }

    /// Runs so many commands, `pipeline` at once.
    fn run(
        &mut self,
        command: &str,
        pipeline: usize,
        count: usize,
        is_counted: bool,
    ) -> io::Result<()> {
        for batch in 0..count / pipeline {
            let mut requests = Vec::new();
            for at in 0..pipeline {
                request(command, batch * pipeline + at, &mut requests)?;
            }
            self.exchange(&requests, pipeline, is_counted)?;
        }
        Ok(())
    }

    /// Sends requests, and lets the node work until all replies are here.
    fn exchange(&mut self, requests: &[u8], replies: usize, is_counted: bool) -> io::Result<()> {
        self.socket.write_all(requests)?;
        let (mut scanner, mut missing, mut chunk) = (ReplyScanner::default(), replies, [0; 8192]);
        self.input.clear();
        let mut at = 0;
        while missing > 0 {
            if is_counted {
                counted(&mut self.executor);
            } else {
                self.executor.turn()?;
            }
            match self.socket.read(&mut chunk) {
                Ok(count) => self.input.extend_from_slice(&chunk[..count]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            while missing > 0
                && let Some(length) =
                    scanner.find_end(&self.input[at..]).map_err(io::Error::other)?
            {
                assert_ne!(self.input[at], b'-', "{}", self.input[at..].escape_ascii());
                at += length;
                missing -= 1;
            }
        }
        Ok(())
    }
}

/// Appends request `number` of a command.
fn request(command: &str, number: usize, out: &mut Vec<u8>) -> io::Result<()> {
    let number = format!("{:06}", number % NUMBERS);
    let named = |name: &str| format!("{name}:{number}").into_bytes();
    let (key, field) = (named("key"), named("field"));
    let words: &[&[u8]] = match command {
        "get" => &[b"GET", &key],
        "set" => &[b"SET", &key, &VALUE],
        "incr" => &[b"INCR", &key],
        "hset" => &[b"HSET", b"hash", &field, &VALUE],
        "zadd" => &[b"ZADD", b"zset", number.as_bytes(), &field],
        _ => return Err(io::Error::other(format!("unknown command {command:?}"))),
    };
    encode_command(out, words);
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let command = args.next().unwrap_or_default();
    let pipeline = args.next().unwrap_or_default().parse::<usize>()?.max(1);
    let dir = tempfile::tempdir()?;
    let mut pair = Pair::start(dir.path())?;
    let first: &str = if command == "get" { "set" } else { &command };
    pair.run(first, pipeline, NUMBERS, false)?;
    pair.run(&command, pipeline, NUMBERS, false)?;
    pair.run(&command, pipeline, COUNTED, true)?;
    if let Some(log) = pair.executor.keys.detach_log() {
        log.stop()?;
    }
    writeln!(io::stdout(), "{}", COUNTED / pipeline * pipeline)?;
    Ok(())
}
