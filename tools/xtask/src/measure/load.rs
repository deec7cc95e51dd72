//! Describes a load, sends it, and reports its cost for each request.

use std::io::{Seek as _, Write as _};
use std::process::Command;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use testkit::load::{Clients, Length, Numbers, Template, commands};

use super::case::Figures;
use super::deployment::{Deployment, ask, timed};
use super::meters::{Reading, with_descendants};
use super::setup::{on_cores, output};

/// CPU time of all processes, including the work that replicas and compaction do after the load.
pub(super) const CPU: &str = "CPU µs";
/// Like `CPU`, for rounds that are too short to measure in clock ticks. Leaves out threads that exit.
pub(super) const EXACT_CPU: &str = "µs";
pub(super) const EXECUTOR_CPU: &str = "executor's CPU µs";
pub(super) const NODE_CPU: &str = "busiest node's CPU µs";
pub(super) const PROXY_CPU: &str = "proxy's CPU µs";
pub(super) const DATA_PATH_CPU: &str = "CPU µs of nodes and proxy";
pub(super) const RATE: &str = "requests/s";
pub(super) const SLEEPS: &str = "sleeps";
pub(super) const SYSTEM_CALLS: &str = "system calls";

const FILL_PIPELINE_MAX: usize = 1000;
const FILL_BATCH_BYTES: usize = 256 << 10;
/// A longer value goes to redis-benchmark through a file, because Linux limits an argument of a program to 128 KiB.
const ARGUMENT_BYTES_MAX: usize = 100_000;
const SYSTEM_CALL_EVENT: &str = "raw_syscalls:sys_enter";

#[derive(Clone)]
pub(super) struct Load {
    /// The text of a [`Template`].
    pub(super) request: String,
    /// The numbers in the requests are below this.
    pub(super) keys: u64,
    pub(super) clients: usize,
    pub(super) pipeline: u64,
    /// The length of a round. A time is converted to the number of requests that a setup of average speed serves in it.
    /// All setups get the same number of requests: otherwise only the fastest would write enough to compact its log.
    pub(super) length: Length,
    pub(super) generator: Generator,
    /// The data that is written before the first round.
    pub(super) data: Vec<Data>,
    /// A command that removes what a round leaves.
    pub(super) cleanup: Option<&'static str>,
}

/// The program that sends the load. Its speed decides how many requests the server handles per wakeup,
/// so a bound is valid only with the generator for which it was set.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Generator {
    Own,
    RedisBenchmark,
    /// redis-benchmark sends each request to its master, without a proxy.
    RedisBenchmarkCluster,
}

/// A request that is sent `count` times, with sequential numbers from 0 to `keys - 1`.
#[derive(Clone, PartialEq)]
pub(super) struct Data {
    pub(super) request: String,
    pub(super) count: u64,
    pub(super) keys: u64,
}

impl Data {
    pub(super) fn new(request: impl Into<String>, count: u64) -> Data {
        Data { request: request.into(), count, keys: count }
    }

    pub(super) fn fill(&self, port: u16) -> Result<()> {
        let (request, mut sample) = (Template::new(&self.request), Vec::new());
        request.write(&mut Numbers::in_order(1), 0, &mut sample);
        let pipeline = (FILL_BATCH_BYTES / sample.len()).clamp(1, FILL_PIPELINE_MAX) as u64;
        let (numbers, length) = (&mut Numbers::in_order(self.keys), Length::Requests(self.count));
        let sent = Clients::connect(port, 1, None)?.run(&request, numbers, pipeline, length);
        sent.map(drop).with_context(|| self.request.clone())
    }
}

impl Load {
    /// 50 clients without a pipeline.
    pub(super) fn new(request: impl Into<String>, keys: u64, length: Length) -> Load {
        Load {
            request: request.into(),
            keys,
            clients: 50,
            pipeline: 1,
            length,
            generator: Generator::Own,
            data: Vec::new(),
            cleanup: None,
        }
    }

    pub(super) fn of_redis_benchmark(request: &str, keys: u64, requests: u64) -> Load {
        let generator = Generator::RedisBenchmark;
        Load { generator, ..Load::new(request, keys, Length::Requests(requests)) }
    }

    pub(super) fn clients(self, clients: usize) -> Load {
        Load { clients, ..self }
    }

    pub(super) fn pipeline(self, pipeline: u64) -> Load {
        Load { pipeline, ..self }
    }

    /// Fills the setup before the load, by sending `request` once for each key.
    pub(super) fn after(self, request: &str) -> Load {
        Load { data: vec![Data::new(request, self.keys)], ..self }
    }

    /// Warms the deployment up for a part of `time`, and returns its requests a second.
    pub(super) fn warm_up(&self, deployment: &Deployment, time: Duration) -> Result<f64> {
        on_cores(deployment.setup.cores.load, || {
            let (mut send, mut requests, mut rates) = (self.connect(deployment)?, 1, Vec::new());
            // Measure two rates, because a stall of the machine can spoil one.
            while rates.len() < 2 {
                let seconds = timed(|| send(requests))?;
                rates.extend(
                    (seconds >= time.as_secs_f64() / 12.0).then(|| requests as f64 / seconds),
                );
                requests *= 2;
            }
            self.clean_up(deployment).map(|()| rates[0].max(rates[1]))
        })
    }

    /// Sends `requests` requests, and returns the `wanted` figures.
    pub(super) fn measure(
        &self,
        deployment: &Deployment,
        requests: u64,
        wanted: &[&str],
    ) -> Result<Figures> {
        let (pids, nodes, proxies) = (deployment.pids(), deployment.nodes(), deployment.proxies());
        let (before, seconds, served, after) = on_cores(deployment.setup.cores.load, || {
            let mut send = self.connect(deployment)?;
            let before = Reading::take(&pids);
            let seconds = timed(|| send(requests))?;
            let served = Reading::take(&pids);
            deployment.settle()?;
            Ok((before, seconds, served, Reading::take(&pids)))
        })?;
        let cpu = |pid: &u32| after.cpu_since(&before, *pid) * 1e6;
        let mut figures = Figures::default();
        for &name in wanted {
            let total = match name {
                CPU => after.since(&before, |it| it.cpu) * 1e6,
                EXACT_CPU => after.exact_cpu_since(&before) * 1e6,
                EXECUTOR_CPU => served.since(&before, |it| it.main_thread_cpu) * 1e6,
                NODE_CPU => nodes.iter().map(cpu).fold(f64::NAN, f64::max),
                PROXY_CPU => proxies.iter().map(cpu).sum(),
                DATA_PATH_CPU => nodes.iter().chain(&proxies).map(cpu).sum(),
                SLEEPS => after.since(&before, |it| it.sleeps),
                SYSTEM_CALLS => self.system_calls(deployment, requests)?,
                RATE => {
                    figures.add(RATE, requests as f64 / seconds);
                    continue;
                }
                _ => unreachable!("a load has no figure {name}"),
            };
            figures.add(name, total / requests as f64);
        }
        self.clean_up(deployment).map(|()| figures)
    }

    fn clean_up(&self, deployment: &Deployment) -> Result<()> {
        self.cleanup.map_or(Ok(()), |command| ask(&mut deployment.client()?, command).map(drop))
    }

    /// Returns a function that sends a number of requests.
    fn connect(&self, deployment: &Deployment) -> Result<Box<dyn FnMut(u64) -> Result<()> + '_>> {
        static SEED: AtomicU64 = AtomicU64::new(0);
        if self.generator != Generator::Own {
            let port = self.port(deployment)?;
            return Ok(Box::new(move |requests| {
                self.redis_benchmark(Command::new("redis-benchmark"), port, requests).map(drop)
            }));
        }
        let mut clients = match &deployment.tls {
            Some((port, ca_file)) => Clients::connect(*port, self.clients, Some(ca_file))?,
            None => Clients::connect(deployment.port, self.clients, None)?,
        };
        let request = Template::new(&self.request);
        let mut numbers = Numbers::random(self.keys, SEED.fetch_add(1, Ordering::Relaxed));
        Ok(Box::new(move |requests| {
            clients.run(&request, &mut numbers, self.pipeline, Length::Requests(requests))?;
            Ok(())
        }))
    }

    fn port(&self, deployment: &Deployment) -> Result<u16> {
        match self.generator {
            Generator::RedisBenchmarkCluster => deployment.master_port(),
            Generator::Own | Generator::RedisBenchmark => Ok(deployment.port),
        }
    }

    /// Sends the load with redis-benchmark, and returns its output. The last word of `command` must be `redis-benchmark`.
    fn redis_benchmark(&self, mut command: Command, port: u16, requests: u64) -> Result<String> {
        let Load { clients, pipeline, keys, .. } = self;
        let options = format!("-q -p {port} -n {requests} -c {clients} -P {pipeline} -r {keys}");
        command.args(options.split(' '));
        command.args((self.generator == Generator::RedisBenchmarkCluster).then_some("--cluster"));
        let mut words = commands(&self.request.replace("{key}", "__rand_int__")).concat();
        if let Some(value) = words.pop_if(|last| last.len() > ARGUMENT_BYTES_MAX) {
            let mut file = tempfile::tempfile()?;
            file.write_all(value.as_bytes())?;
            file.rewind()?;
            command.arg("-x").stdin(file);
        }
        output(command.args(words))
    }

    /// Counts system calls with perf. This needs a separate run of the load, because counting slows the processes down.
    fn system_calls(&self, deployment: &Deployment, requests: u64) -> Result<f64> {
        let pids = Vec::from_iter(with_descendants(&deployment.pids()).iter().map(u32::to_string));
        let (mut perf, port) = (perf(), self.port(deployment)?);
        perf.args(["-p", &pids.join(","), "--", "redis-benchmark"]);
        let cores = deployment.setup.cores.load;
        let printed = on_cores(cores, || self.redis_benchmark(perf, port, requests))?;
        deployment.settle()?;
        system_calls_in(&printed)
    }
}

/// Whether perf is installed, and may read tracepoints.
pub(super) fn can_count_system_calls() -> bool {
    static CAN: LazyLock<bool> = LazyLock::new(|| {
        let count = output(perf().arg("true")).and_then(|printed| system_calls_in(&printed));
        count.inspect_err(|error| eprintln!("system calls are not counted: {error:#}")).is_ok()
    });
    *CAN
}

fn perf() -> Command {
    let mut perf = Command::new("perf");
    perf.args(["stat", "-x,", "-e", SYSTEM_CALL_EVENT]);
    perf
}

fn system_calls_in(printed: &str) -> Result<f64> {
    let line = printed.lines().find(|line| line.contains(SYSTEM_CALL_EVENT));
    let count = line.and_then(|line| line.split(',').next()?.parse().ok());
    count.with_context(|| format!("perf reports no count: {printed}"))
}
