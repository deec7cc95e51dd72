//! Thousands of clients connect at once, as after a failure of the network: when all are answered, and what those notice who are
//! connected already.
//!
//! ```text
//!   50 clients: INCR, without a pause      5 s alone | while the others come in
//!   20,000 clients                                   | connect, PING, GET, again after 1 s      see storm.rs
//! ```

mod storm;

use std::any::Any;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use testkit::certificates::{Authority, Identity};
use testkit::cluster::running;
use testkit::oracle::{Account, Oracle, Work};
use testkit::ports::free_address;
use testkit::site::Site;
use testkit::wait::eventually;

use crate::flags;
use crate::servers::{binary, scratch, start_redis_with};
pub(crate) use storm::begin;
use storm::{Outcome, Storm};

const USAGE: &str = "\
usage: cargo xtask reconnects [--clients N] [--tls] [--binary PATH]

Starts an instance of the cluster edition, one of the standard edition, and redis-server, one after the other. At each of them 50
clients work without a pause, and then thousands connect at once: each sends PING and GET, and connects again without a pause if it
is not answered within 1 s. Prints how long it took until all were answered, and how much of their throughput the 50 kept. Everything
stays on the loopback interface of this machine, and ends after 60 s. The clients need a core for themselves.

  --clients N    (20000)
  --tls          they connect with TLS, and make whole handshakes; the 50 do not
  --binary PATH  a pollux binary that is already built

example: cargo xtask reconnects --clients 5000 --tls
";

/// It has no value.
const TLS: &str = "--tls";

const ESTABLISHED: usize = 50;
/// For how long these are measured alone.
const ALONE: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_secs(1);

/// What is wanted: everybody is answered within this, and the others keep so much of their throughput (percent).
const TIME_MAX: Duration = Duration::from_secs(60);
const KEPT_MIN: f64 = 80.0;

/// Descriptors of this process that are none of the many clients'.
const DESCRIPTORS_RESERVED: usize = 300;
/// Clients that a server is to take beside the many.
const CLIENTS_MORE: usize = 1_000;

const HEADER: &str = "\
server           50 clients alone         while others connect        kept     others all answered   not in time  failed";

struct Told {
    binary: String,
    clients: usize,
    /// Connections at the same time that the system allows this process.
    at_once: usize,
    certificates: Option<Certificates>,
    scratch: PathBuf,
}

/// What servers show, and how clients check it.
struct Certificates {
    server: Identity,
    client: Arc<ClientConfig>,
}

/// A server, or an instance.
struct Subject {
    name: &'static str,
    /// Where the established clients are, and where the others connect.
    plain: SocketAddr,
    crowded: SocketAddr,
    /// It runs as long as this is there.
    _process: Box<dyn Any>,
}

pub(crate) fn run(root: &Path, args: &[String]) -> Result<()> {
    let with_tls = args.iter().any(|arg| arg == TLS);
    let others: Vec<String> = args.iter().filter(|arg| *arg != TLS).cloned().collect();
    let told = flags::read(USAGE, &others, |flags| {
        let clients = flags.take::<usize>("--clients")?.unwrap_or(20_000);
        Ok((clients, flags.take::<PathBuf>("--binary")?))
    })?;
    let Some((clients, named)) = told else { return Ok(()) };
    ensure!(clients > 0, "--clients must be positive");
    let binary = binary(root, named)?.to_string_lossy().into_owned();
    let scratch = scratch()?;
    let told = Told {
        binary,
        clients,
        at_once: provide_descriptors(clients)?,
        certificates: with_tls.then(|| certificates(scratch.path())).transpose()?,
        scratch: scratch.path().to_owned(),
    };
    compare(&told)
}

/// Raises the limit of open files as far as the system allows. Returns how many clients may have a connection at the same time.
pub(crate) fn provide_descriptors(clients: usize) -> Result<usize> {
    let limit = getrlimit(Resource::Nofile);
    // Servers inherit it.
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum })
        .context("the limit of open files cannot be raised")?;
    let fit =
        limit.maximum.map_or(usize::MAX, |count| usize::try_from(count).unwrap_or(usize::MAX));
    let fit = fit.saturating_sub(DESCRIPTORS_RESERVED);
    ensure!(fit > 0, "the limit of open files is too low: see `ulimit -Hn`");
    if fit < clients {
        eprintln!(
            "the limit of open files is too low for {clients} clients at once (`ulimit -Hn`): {fit} connect at once, and each of the \
             others when one of them is answered"
        );
    }
    Ok(fit.min(clients))
}

fn certificates(dir: &Path) -> Result<Certificates> {
    let authority = Authority::new("reconnects");
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.pem().as_bytes())?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut client = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    // Applications that have started again remember no session.
    client.resumption = Resumption::disabled();
    Ok(Certificates { server: authority.issue(dir, "server"), client: Arc::new(client) })
}

impl Told {
    /// Parameters of a server that listens for TLS at this port, if that is asked for.
    fn params(&self, tls_port: u16) -> Vec<(&'static str, String)> {
        let mut params = vec![("maxclients", (self.clients + CLIENTS_MORE).to_string())];
        if let Some(Certificates { server, .. }) = &self.certificates {
            let path = |path: &Path| path.to_string_lossy().into_owned();
            params.extend([
                ("tls-port", tls_port.to_string()),
                ("tls-auth-clients", "no".to_owned()),
                ("tls-cert-file", path(&server.certificate_file)),
                ("tls-key-file", path(&server.key_file)),
            ]);
        }
        params
    }

    fn subject(
        &self,
        name: &'static str,
        port: u16,
        tls_port: u16,
        process: Box<dyn Any>,
    ) -> Subject {
        let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let crowded = at(if self.certificates.is_some() { tls_port } else { port });
        Subject { name, plain: at(port), crowded, _process: process }
    }

    /// An instance of Pollux; `start` starts it with these options.
    fn instance(&self, name: &'static str, start: impl Fn(&str, &[&str]) -> Site) -> Subject {
        let tls_port = free_address().port();
        let params = self.params(tls_port);
        let params: Vec<String> =
            params.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let options: Vec<&str> =
            params.iter().flat_map(|param| ["--set", param.as_str()]).collect();
        let site = start(&self.binary, &options);
        self.subject(name, site.port(), tls_port, Box::new(site))
    }

    fn redis(&self) -> Result<Subject> {
        let tls_port = free_address().port();
        let params = self.params(tls_port);
        let params = params.into_iter().flat_map(|(name, value)| [format!("--{name}"), value]);
        let server = start_redis_with(&self.scratch, &params.collect::<Vec<String>>())?;
        Ok(self.subject("redis-server", server.port, tls_port, Box::new(server)))
    }
}

/// One after the other, so that none takes time from the next.
#[expect(clippy::print_stdout, reason = "the table is what the task is asked for")]
fn compare(told: &Told) -> Result<()> {
    let kind = if told.certificates.is_some() { " with TLS" } else { "" };
    println!("{} clients connect{kind}\n\n{HEADER}", told.clients);
    let cluster = |binary: &str, options: &[&str]| {
        running(binary, &[&["--shards", "3", "--proxies", "2"], options].concat())
    };
    let mut reached = measure(told, &told.instance("cluster edition", cluster))?;
    reached &= measure(told, &told.instance("standard edition", Site::running))?;
    match told.redis() {
        Ok(subject) => {
            measure(told, &subject)?;
        }
        Err(error) => println!("redis-server is left out: {error:#}"),
    }
    let word = if reached { "reached" } else { "missed" };
    let seconds = TIME_MAX.as_secs();
    println!("\naim for Pollux: {KEPT_MIN} % kept, and all answered within {seconds} s: {word}");
    Ok(())
}

/// What the established clients get.
struct Pace {
    per_second: f64,
    p99: Duration,
}

impl Pace {
    /// While `act` runs.
    fn during<T>(oracle: &Oracle, act: impl FnOnce() -> T) -> (Pace, T) {
        oracle.take_p99();
        let (before, begun) = (oracle.acknowledged(), Instant::now());
        let done = act();
        let seconds = begun.elapsed().as_secs_f64();
        let count = oracle.acknowledged() - before;
        (Pace { per_second: count as f64 / seconds, p99: oracle.take_p99() }, done)
    }
}

impl std::fmt::Display for Pace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:>7.0}/s p99 {:>6.1} ms", self.per_second, self.p99.as_secs_f64() * 1000.0)
    }
}

/// 50 clients that work without a pause.
fn established(address: SocketAddr) -> Oracle {
    let tasks = (0..ESTABLISHED).map(|client| (format!("established:{client}"), Work::Count));
    let oracle = Oracle::start_tasks(&[address.to_string()], tasks.collect());
    oracle.wait_for(10_000);
    oracle
}

/// Prints the line of a server; whether it did as is wanted of Pollux.
#[expect(clippy::print_stdout, reason = "the table is what the task is asked for")]
fn measure(told: &Told, subject: &Subject) -> Result<bool> {
    eventually("a server that takes the others", || TcpStream::connect(subject.crowded).ok());
    let oracle = established(subject.plain);
    let (alone, ()) = Pace::during(&oracle, || thread::sleep(ALONE));
    let storm = Storm {
        address: subject.crowded,
        clients: told.clients,
        at_once: told.at_once,
        tls: told.certificates.as_ref().map(|certificates| Arc::clone(&certificates.client)),
        patience: PATIENCE,
        time_max: TIME_MAX,
    };
    let (crowded, outcome) = Pace::during(&oracle, || storm.run());
    let accounts = oracle.stop();
    let Outcome { answered, time, timeouts, failures } = outcome?;
    let kept = 100.0 * crowded.per_second / alone.per_second;
    let is_all = answered == told.clients;
    let end = match is_all {
        true => format!("{:.1} s", time.as_secs_f64()),
        false => format!("{answered} in {} s", TIME_MAX.as_secs()),
    };
    let failed: u64 = failures.values().sum();
    println!(
        "{:<16} {alone}  {crowded}  {kept:>5.0} %  {end:>22}  {timeouts:>12}  {failed:>6}",
        subject.name
    );
    for (reason, count) in failures {
        println!("  {count} connections: {reason}");
    }
    let troubles: u64 = accounts.iter().map(trouble_count).sum();
    if troubles > 0 {
        println!("  errors and lost connections of the 50 clients: {troubles}");
    }
    Ok(is_all && kept >= KEPT_MIN)
}

fn trouble_count(account: &Account) -> u64 {
    account.refused + account.disconnected
}
