//! What breaks on one machine: processes, memory, clients, time, backups.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use rustix::process::Signal;
use serde_json::Value;
use socket2::SockRef;
use tempfile::TempDir;
use testkit::client::{Client, Response};
use testkit::ports::free_address;
use testkit::site::{Site, master, pid, replica};
use testkit::wait::try_within;
use testkit::webhook::Webhook;

use super::full_load::FullLoad;
use super::{Fault, LOOK_EVERY, PATIENCE, Place};
use crate::servers::{scratch, start_pollux_anywhere};

/// Clients that may be connected when there are too many.
const CLIENTS_MAX: usize = 60;
/// Keys that a slow command looks at.
const KEYS: usize = 1_000_000;
/// Memory that has not changed for so long has settled.
const STEADY: Duration = Duration::from_secs(3);
/// How long one call of a strike may go on.
const STRIKE: Duration = Duration::from_millis(700);

pub(crate) struct Machine {
    pub(crate) site: Site,
    hook: Webhook,
    bin: PathBuf,
    scratch: TempDir,
    /// Connections that are held.
    clients: Vec<Client>,
    load: Option<FullLoad>,
    /// Config servers that stand still.
    stopped: Vec<u32>,
    /// The newest process that was killed.
    killed: u32,
}

impl Machine {
    pub(super) fn start(bin: &Path) -> Result<Machine> {
        let options = ["--config-servers", "3", "--set", "enable-debug-command=yes"];
        let site = Site::running(&bin.to_string_lossy(), &options);
        let (hook, scratch) = (Webhook::open(), scratch()?);
        let machine = Machine {
            site,
            hook,
            bin: bin.to_owned(),
            scratch,
            clients: Vec::new(),
            load: None,
            stopped: Vec::new(),
            killed: 0,
        };
        machine.run(&format!("notify add webhook {}", machine.hook.url))?;
        Ok(machine)
    }

    /// Bytes that the data of the master takes.
    fn used(&self) -> Result<u64> {
        Ok(self.site.client().info_field("memory", "used_memory")?)
    }

    /// The memory in use once it has not changed for a while: what is written at once takes more until it is on disk.
    fn settled(&self) -> Result<u64> {
        let (mut last, mut since) = (0, Instant::now());
        try_within(PATIENCE, LOOK_EVERY, "the memory in use has settled", || {
            let used = self.used()?;
            if used.abs_diff(last) > last / 100 {
                (last, since) = (used, Instant::now());
            }
            anyhow::Ok((since.elapsed() > STEADY).then_some(used))
        })
    }

    fn set(&self, parameter: &str) -> Result<()> {
        self.run(&format!("instance set default {parameter}")).map(drop)
    }

    /// Sends this command again and again for a moment.
    fn say_for_a_moment(&self, command: &str) {
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        let (begun, mut client) = (Instant::now(), self.site.client());
        // The node may have enough of it, and close the connection.
        while begun.elapsed() < STRIKE && client.call(&words).is_ok() {}
    }

    /// Config servers that follow.
    fn followers(&self) -> Vec<u32> {
        let leader = self.site.leading_config_server();
        self.site.pids_of("config").into_iter().filter(|pid| Some(*pid) != leader).collect()
    }

    fn stop_config_servers(&mut self, count: usize) {
        for pid in self.followers().into_iter().take(count) {
            self.site.signal(pid, Signal::STOP);
            self.stopped.push(pid);
        }
    }
}

impl Place for Machine {
    fn alarms(&self) -> Option<Value> {
        self.site.get("/v1/alarms")
    }

    fn pollux(&self, words: &[&str]) -> Output {
        self.site.pollux(words)
    }

    fn heard(&self, rule: &str) -> Option<String> {
        // All others can be seen in the list.
        let message = self.hook.told("raised", rule).filter(|_| rule == "no-majority")?;
        Some(message["raised"][0]["message"].as_str()?.to_owned())
    }
}

fn ready(machine: &mut Machine) -> Result<()> {
    machine.site.wait_ready();
    Ok(())
}

/// Nothing is to be mended.
fn well(_: &mut Machine) -> Result<()> {
    Ok(())
}

fn unlimited(machine: &mut Machine) -> Result<()> {
    machine.set("maxmemory=0 maxmemory-policy=noeviction")
}

fn kill_again(machine: &mut Machine, _: usize) -> Result<()> {
    let Some(shard) = machine.site.shard() else { return Ok(()) };
    let node = replica(&shard);
    if !node["pid"].is_null() && pid(node) != machine.killed && node["state"] != "down" {
        machine.killed = pid(node);
        machine.site.signal(machine.killed, Signal::KILL);
    }
    Ok(())
}

/// Strangers connect and hang up. With a reset, so that no port stays taken.
fn flood(endpoint: &str) {
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let begun = Instant::now();
                while begun.elapsed() < STRIKE {
                    if let Ok(stream) = TcpStream::connect(endpoint) {
                        // Without it the flood ends earlier, and says so.
                        let _ = SockRef::from(&stream).set_linger(Some(Duration::ZERO));
                    }
                }
            });
        }
    });
}

fn flip_replica(machine: &mut Machine, call: usize) -> Result<()> {
    if call > 0 {
        return Ok(());
    }
    machine.site.client().say("SET flipped value");
    let shard = machine
        .site
        .wait_shard("equal data", |shard| master(shard)["opid"] == replica(shard)["opid"]);
    let address = replica(&shard)["readable"].as_str().context("nobody can read from it")?;
    let answer = Client::connect(address)?.say("DEBUG POLLUX-FLIP flipped");
    ensure!(!matches!(answer, Response::Error(_)), "{answer:?}");
    // It ends with an error, as there is a difference.
    machine.site.pollux(&["instance", "verify", "default"]);
    Ok(())
}

fn lose_source(machine: &mut Machine, call: usize) -> Result<()> {
    if call > 0 {
        return Ok(());
    }
    let source = start_pollux_anywhere(&machine.bin, machine.scratch.path())?;
    let (from, port) = (source.port, free_address().port());
    machine.run(&format!("instance create copy --port {port} --from redis://127.0.0.1:{from}"))?;
    machine.site.wait_instance("copy", "it follows", |it| it["source"]["link"] == "connected");
    // It is killed.
    drop(source);
    Ok(())
}

/// The store of backups becomes a file.
fn break_store(machine: &mut Machine, call: usize) -> Result<()> {
    if call > 0 {
        return Ok(());
    }
    let store = machine.scratch.path().join("store");
    fs::create_dir_all(&store)?;
    machine.run(&format!("backup policy default --store {}", store.display()))?;
    machine.site.client().say("SET archived value");
    machine.site.wait_instance("default", "an archive there", |it| {
        it["recovery"]["lag_ms"].is_u64()
            && fs::read_dir(&store).is_ok_and(|mut it| it.next().is_some())
    });
    fs::rename(&store, machine.scratch.path().join("former-store"))?;
    fs::write(&store, "no directory")?;
    machine.site.client().say("SET lost value");
    Ok(())
}

fn mend_store(machine: &mut Machine) -> Result<()> {
    machine.run("backup policy default --store own").map(drop)
}

pub(super) const FAULTS: &[Fault<Machine>] = &[
    Fault {
        name: "replica killed",
        alarms: &["node-ended"],
        says: "ended by signal 9",
        strike: |machine, call| {
            if call == 0 {
                machine.site.signal(pid(replica(&machine.site.wait_ready())), Signal::KILL);
            }
            Ok(())
        },
        mend: ready,
    },
    Fault {
        name: "replica killed again",
        alarms: &["node-restarts"],
        says: "ended by signal 9",
        strike: kill_again,
        mend: ready,
    },
    Fault {
        name: "master killed",
        alarms: &["failover"],
        says: "signal 9",
        strike: |machine, call| {
            if call == 0 {
                machine.site.signal(pid(master(&machine.site.wait_ready())), Signal::KILL);
            }
            Ok(())
        },
        mend: ready,
    },
    Fault {
        name: "memory nearly full",
        alarms: &["memory-high"],
        says: "maxmemory",
        strike: |machine, call| {
            if call == 0 {
                machine.site.client().say("DEBUG POPULATE 10000 filled 10000");
                machine.set(&format!("maxmemory={}", machine.settled()? * 100 / 95))?;
            }
            Ok(())
        },
        mend: unlimited,
    },
    Fault {
        name: "memory full",
        alarms: &["memory-full"],
        says: "writes are refused",
        strike: |machine, call| match call {
            0 => machine.set(&format!("maxmemory={}", machine.used()? / 2)),
            _ => Ok(()),
        },
        mend: unlimited,
    },
    Fault {
        name: "memory full, a cache",
        alarms: &["eviction"],
        says: "removed to make room",
        strike: |machine, call| {
            if call == 0 {
                let half = machine.used()? / 2;
                machine.set(&format!("maxmemory={half} maxmemory-policy=allkeys-random"))?;
            }
            machine.say_for_a_moment("SETRANGE new 100000 x");
            Ok(())
        },
        mend: unlimited,
    },
    Fault {
        name: "clients near the limit",
        alarms: &["clients-high"],
        says: "maxclients",
        strike: |machine, call| {
            if call == 0 {
                machine.set(&format!("maxclients={CLIENTS_MAX}"))?;
                let held = (0..CLIENTS_MAX * 94 / 100).map(|_| machine.site.client());
                machine.clients = held.collect();
            }
            Ok(())
        },
        mend: |machine| {
            machine.clients.clear();
            machine.set("maxclients=10000")
        },
    },
    Fault {
        name: "too many clients",
        alarms: &["clients-rejected"],
        says: "refused",
        strike: |machine, call| {
            if call == 0 {
                machine.set(&format!("maxclients={CLIENTS_MAX}"))?;
            }
            let endpoint = machine.site.endpoint();
            let more = (0..CLIENTS_MAX).filter_map(|_| Client::connect(&endpoint).ok());
            machine.clients = more.collect();
            Ok(())
        },
        mend: |machine| {
            machine.clients.clear();
            machine.set("maxclients=10000")
        },
    },
    Fault {
        name: "wrong passwords",
        alarms: &["wrong-passwords"],
        says: "wrong passwords",
        strike: |machine, _| {
            machine.say_for_a_moment("AUTH nobody guess");
            Ok(())
        },
        mend: well,
    },
    Fault {
        name: "flood of connections",
        alarms: &["connection-flood"],
        says: "new connections",
        strike: |machine, _| {
            flood(&machine.site.endpoint());
            Ok(())
        },
        mend: well,
    },
    Fault {
        name: "slow commands",
        alarms: &["slow-commands"],
        says: "slow log",
        strike: |machine, _| {
            machine.say_for_a_moment("DEBUG SLEEP 0.02");
            Ok(())
        },
        mend: well,
    },
    Fault {
        name: "endless script",
        alarms: &["script-busy"],
        says: "one script",
        strike: |machine, call| {
            if call == 0 {
                let mut client = machine.site.client();
                client.ask("EVAL while(1)do(tostring)(1)end 0");
                machine.clients.push(client);
            }
            Ok(())
        },
        mend: |machine| {
            machine.site.client().say("SCRIPT KILL");
            machine.clients.clear();
            Ok(())
        },
    },
    Fault {
        name: "high latency",
        alarms: &["latency-high"],
        says: "commands that read takes",
        strike: |machine, call| {
            if call == 0 {
                machine.set("slowlog-log-slower-than=-1")?;
                machine.run("alarm set latency-high --threshold 10")?;
                machine.site.client().say(&format!("DEBUG POPULATE {KEYS} many"));
            }
            machine.say_for_a_moment("KEYS nothing:*");
            Ok(())
        },
        mend: |machine| {
            machine.run("alarm set latency-high --default")?;
            machine.set("slowlog-log-slower-than=10000")
        },
    },
    Fault {
        name: "busy CPU",
        alarms: &["cpu-saturated"],
        says: "owns the data",
        strike: |machine, call| {
            if call == 0 {
                // Normal load can do that as well, so it takes a minute unless somebody says otherwise.
                machine.run("alarm set cpu-saturated --threshold 80 --for 3s")?;
                machine.site.client().say(&format!("DEBUG POPULATE {KEYS} many"));
                // In the background: with pauses between strikes the node would be idle for a fifth of the time.
                let args = ["-c", "2", "KEYS", "nothing:*"];
                machine.load = Some(FullLoad::begin(machine.site.port(), &args)?);
            }
            Ok(())
        },
        mend: |machine| {
            machine.load = None;
            machine.site.client().say("FLUSHALL");
            machine.run("alarm set cpu-saturated --default").map(drop)
        },
    },
    Fault {
        name: "wrong clock",
        alarms: &["clock-wrong"],
        says: "clock of its host was set",
        strike: |machine, call| {
            if call == 0 {
                machine.site.client().say("DEBUG POLLUX-CLOCK 3600000");
            }
            Ok(())
        },
        mend: |machine| {
            machine.site.client().say("DEBUG POLLUX-CLOCK 0");
            Ok(())
        },
    },
    Fault {
        name: "config server stopped",
        alarms: &["server-missing"],
        says: "has not answered",
        strike: |machine, call| {
            if call == 0 {
                machine.stop_config_servers(1);
            }
            Ok(())
        },
        mend: go_on,
    },
    Fault {
        name: "config servers stopped",
        alarms: &["no-majority"],
        says: "majority",
        strike: |machine, call| {
            if call == 0 {
                machine.stop_config_servers(2);
            }
            Ok(())
        },
        mend: go_on,
    },
    Fault {
        name: "replica differs",
        alarms: &["data-differs"],
        says: "does not hold what its master holds",
        strike: flip_replica,
        mend: |machine| {
            machine.site.client().say("SET flipped again");
            machine.site.pollux(&["instance", "verify", "default"]);
            Ok(())
        },
    },
    Fault {
        name: "source lost",
        alarms: &["source-lost"],
        says: "redis://127.0.0.1",
        strike: lose_source,
        mend: |machine| machine.run("instance delete copy --yes").map(drop),
    },
    Fault {
        name: "store of backups broken",
        alarms: &["archive-lags"],
        says: "archive",
        strike: break_store,
        mend: mend_store,
    },
    // An event of the same kind is told again after a minute.
    Fault {
        name: "master stopped",
        alarms: &["failover", "no-master"],
        says: "",
        strike: |machine, call| {
            if call == 0 {
                machine.site.signal(pid(master(&machine.site.wait_ready())), Signal::STOP);
            }
            Ok(())
        },
        mend: ready,
    },
];

fn go_on(machine: &mut Machine) -> Result<()> {
    for pid in std::mem::take(&mut machine.stopped) {
        machine.site.signal(pid, Signal::CONT);
    }
    ready(machine)
}
