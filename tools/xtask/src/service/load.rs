//! Loads of redis-benchmark, and their cost in all processes of a deployment.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use testkit::wait::within;

use super::deployment::{Deployment, WAIT_MAX, thread_files};
use crate::bench::redis_benchmark;
use crate::bounds::median;
use crate::servers::{all_cores, cpu_seconds, threads_cpu_time};

const IDLE: Duration = Duration::from_secs(2);
/// Replicas, logs and archives have caught up when all processes take less than this share of a core for this long.
const QUIET_SHARE: f64 = 0.5;
const QUIET: Duration = Duration::from_millis(200);

/// 50 clients and values of 64 bytes, unless the name says otherwise. Reads come after the writes that make their data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Load {
    Set,
    /// One client, so each SET has a turn of its own.
    SetAlone,
    /// Each client talks to one master of a cluster.
    SetDirect,
    /// Pipelines of 16, with all keys in one slot.
    SetPipelined,
    Info,
    Set16Kib,
    Set1Mb,
    Get1Mb,
}

/// The cost of one request.
pub(super) struct Cost {
    /// CPU µs of all processes, of the busiest node, and of the proxy.
    pub(super) all: f64,
    pub(super) node: f64,
    pub(super) proxy: f64,
    /// Voluntary context switches of all threads.
    pub(super) sleeps: f64,
}

impl Load {
    /// The number of requests, and the other arguments of redis-benchmark.
    pub(super) fn shape(self) -> (u32, String) {
        let (requests, args) = match self {
            Load::Set => (40_000, "-t set -d 64 -r 100000"),
            Load::SetAlone => (10_000, "-c 1 -t set -d 64 -r 100000"),
            Load::SetDirect => (30_000, "--cluster -t set -d 64 -r 100000"),
            Load::SetPipelined => (400_000, "-P 16 -r 100000 set {a}__rand_int__ VALUE"),
            Load::Info => (10_000, "info"),
            Load::Set16Kib => (10_000, "-t set -d 16384 -r 1000"),
            Load::Set1Mb => (200, "-t set -d 1000000 -r 10"),
            Load::Get1Mb => (2_000, "-t get -r 10"),
        };
        (requests, format!("-n {requests} {}", args.replace("VALUE", &"v".repeat(64))))
    }

    fn send(self, port: u16) -> Result<()> {
        let args: Vec<String> = self.shape().1.split(' ').map(str::to_owned).collect();
        redis_benchmark(&all_cores()?, port, &args).map(drop)
    }

    /// The medians of some rounds.
    pub(super) fn cost(self, deployment: &Deployment, rounds: usize) -> Result<Cost> {
        let port =
            if self == Load::SetDirect { deployment.master_port()? } else { deployment.port() };
        if self == Load::Info {
            // The cost of INFO may grow with the keys.
            Load::Set.send(port)?;
        }
        wait_quiet(deployment)?;
        let costs =
            (0..rounds).map(|_| self.round(deployment, port)).collect::<Result<Vec<_>>>()?;
        let of = |part: fn(&Cost) -> f64| median(costs.iter().map(part));
        Ok(Cost {
            all: of(|it| it.all),
            node: of(|it| it.node),
            proxy: of(|it| it.proxy),
            sleeps: of(|it| it.sleeps),
        })
    }

    fn round(self, deployment: &Deployment, port: u16) -> Result<Cost> {
        // This time includes ended threads and children, such as a rewrite of the AOF.
        let seconds = |pid| cpu_seconds(pid).unwrap_or(0.0);
        let totals = || -> (f64, f64) {
            let pids = deployment.pids().into_iter();
            (pids.clone().map(seconds).sum(), pids.map(sleeps).sum())
        };
        let [nodes, proxies]: [Vec<_>; 2] = ["node", "proxy"].map(|role| {
            deployment.pids_of(role).into_iter().map(|pid| (pid, seconds(pid))).collect()
        });
        let before = totals();
        self.send(port)?;
        wait_quiet(deployment)?;
        let (after, requests) = (totals(), f64::from(self.shape().0));
        let busiest = |all: &[(u32, f64)]| {
            all.iter().map(|&(pid, before)| seconds(pid) - before).fold(0.0, f64::max)
        };
        Ok(Cost {
            all: (after.0 - before.0) * 1e6 / requests,
            node: busiest(&nodes) * 1e6 / requests,
            proxy: busiest(&proxies) * 1e6 / requests,
            sleeps: (after.1 - before.1) / requests,
        })
    }
}

fn sleeps(pid: u32) -> f64 {
    let count = |status: String| -> Option<f64> {
        status
            .lines()
            .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?
            .trim()
            .parse()
            .ok()
    };
    thread_files(pid, "status").filter_map(count).sum()
}

/// The share of a core that all processes take during the next `time`.
fn share_of_core(deployment: &Deployment, time: Duration) -> f64 {
    // A short-lived process may end at any time.
    let used = |pid| threads_cpu_time(pid).unwrap_or_default();
    let (pids, begun) = (deployment.pids(), Instant::now());
    let before: Vec<_> = pids.into_iter().map(|pid| (pid, used(pid))).collect();
    sleep(time);
    let elapsed = begun.elapsed();
    let total: Duration =
        before.into_iter().map(|(pid, before)| used(pid).saturating_sub(before)).sum();
    total.div_duration_f64(elapsed)
}

pub(super) fn wait_quiet(deployment: &Deployment) -> Result<()> {
    let is_quiet = || (share_of_core(deployment, QUIET) < QUIET_SHARE).then_some(());
    Ok(within(WAIT_MAX, Duration::ZERO, "the processes are quiet", is_quiet)?)
}

pub(super) fn idle_percent(deployment: &Deployment, rounds: usize) -> f64 {
    sleep(IDLE);
    100.0 * median((0..rounds).map(|_| share_of_core(deployment, IDLE)))
}
