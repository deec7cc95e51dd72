//! The project's own tools: `cargo xtask <task>`.

mod alarms;
mod awake;
mod bench;
mod clients;
mod commands;
mod compat;
mod crash_states;
mod crashes;
mod cuts;
mod faults;
mod flags;
mod flood;
mod follow;
mod footprint;
mod full_load;
mod instructions;
mod load;
mod mastership;
mod mistakes;
mod monitoring;
mod moves;
mod package;
mod recovery;
mod scaling;
mod servers;
mod stalls;
mod storm;
mod suite;
mod tidy;
mod upgrade;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo xtask <task>

tasks:
  tidy    check what rustfmt and clippy cannot: import direction, file lengths, module docs, words, links
  circles print the largest circle of imports in each crate that has layers
  commands
          write the tables of docs/commands.md
  alarms  faults under a running cluster: the right alarm must come within 10 s, and none while nothing is wrong
          (--help lists its options; faults of hosts need root and iproute2)
  alarm-table
          write the table of docs/alarms.md
  bench   CPU time, throughput and latency of Pollux, redis-server and maybe a third server, in turns: the tables and plots
          of docs/performance.md (--help lists its options; needs redis-server and redis-benchmark)
          with --proxy: the proxy of the cluster edition beside nutcracker, and two shards beside one
  compat  random commands to Pollux and to redis-server, compared; for as long as one likes
          (--help lists its options; needs redis-server)
  crash-states
          what crashes may leave of a log, each state opened and compared, for as many as one likes
          (--help lists its options)
  cuts    replication over links that are cut at any byte, simulated or with processes, for as long as one likes
          (--help lists its options)
  flood   20,000 connections a second of strangers who may not connect: what established clients notice
          (--help lists its options)
  follow  Pollux as replica of a redis-server under random writes, for as long as one likes
          (--help lists its options; needs redis-server)
  suite   the TCL suite of Redis against Pollux, compared with a real server and a list of known misses
          (--help lists its options; needs tclsh and the suite's source)
  footprint
          memory of keys, idle connections and types, and after sizes have shifted, beside redis-server
  instructions
          how many instructions common commands take: fails if that is more than it was (needs valgrind)
  load    how long it takes to load an RDB file, beside redis-server
          (--help lists its options; needs redis-server)
  package a Debian package and a tarball (--help lists its options; needs dpkg-deb)
  stalls  what clients notice of a snapshot, of a full synchronisation and of a backup, beside redis-server
          (--help lists its options; needs redis-server)
  crashes
          SIGKILL under load, as often as one likes: what was acknowledged must be there
  clients how long applications are without a good write when the master changes, for each client library, in plain and in
          Sentinel mode (--help lists its options)
  faults  three hosts in network namespaces: what breaks there, one thing after the other, and what clients saw of it
          (--help lists its options; needs root and iproute2)
  upgrade three hosts go from one version to another, host by host, while clients write
          (--help lists its options; needs root and iproute2)
  monitoring
          write the table of docs/monitoring.md
  mistakes
          mistakes in who may be master, made on purpose: the simulation must find each
          (--help lists its options)
  moves   each process that takes part in a move of slots is killed or stopped, at each stage, under load
          (--help lists its options)
  recovery
          random writes for some minutes, and random seconds of them restored: each must have the data of then
          (--help lists its options)
  scaling more and fewer shards, and another edition, under load: what clients notice, and whether all data is there
          (--help lists its options)
  storm   random operations together with random faults on three hosts: nothing may be lost, and every backup must restore
          (--help lists its options; needs root, iproute2 and cc)
  failover, switchover
          how long a change of master takes under write load, and what it costs
";

/// Root of the workspace, wherever cargo was called from.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies in the workspace").to_owned()
}

fn main() -> ExitCode {
    let mut args = std::env::args().skip(1);
    let (task, args): (Option<String>, Vec<String>) = (args.next(), args.collect());
    let outcome = match task.as_deref() {
        Some(awake::TASK) => awake::run(),
        Some("tidy") => tidy::run(&root()),
        Some("circles") => tidy::layers::print_circles(&root()),
        Some("commands") => commands::run(&root()),
        Some("alarms") => alarms::run(&root(), &args),
        Some("alarm-table") => alarms::page::run(&root()),
        Some("bench") => awake::during(|| bench::run(&root(), &args)),
        Some("compat") => compat::run(&root(), &args),
        Some("crash-states") => crash_states::run(&args),
        Some("cuts") => cuts::run(&root(), &args),
        Some("flood") => awake::during(|| flood::run(&root(), &args)),
        Some("follow") => follow::run(&root(), &args),
        Some("storm") => storm::run(&root(), &args),
        Some("suite") => suite::run(&root(), &args),
        Some("footprint") => footprint::run(&root(), &args),
        Some("instructions") => instructions::run(&root(), &args),
        Some("load") => load::run(&root(), &args),
        Some("package") => package::run(&root(), &args),
        Some("stalls") => awake::during(|| stalls::run(&root(), &args)),
        Some("crashes") => crashes::run(&root(), &args),
        Some("clients") => clients::run(&root(), &args),
        Some("faults") => faults::run(&root(), &args),
        Some("upgrade") => upgrade::run(&root(), &args),
        Some("monitoring") => monitoring::run(&root()),
        Some("mistakes") => mistakes::run(&root(), &args),
        Some("moves") => moves::run(&root(), &args),
        Some("recovery") => recovery::run(&root(), &args),
        Some("scaling") => awake::during(|| scaling::run(&root(), &args)),
        Some("failover") => mastership::failover(&root(), &args),
        Some("switchover") => mastership::switchover(&root(), &args),
        _ => {
            eprint!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
