//! `pollux host run`: one command for every host of a cluster.
//!
//! ```text
//!   directory belongs to a cluster? --no--> greet the peers --> one has a cluster ---------> claim the name
//!          | yes                                   `--> all are empty: the first founds --------^    |
//!          v                                                                                         |
//!   run the agent, and on a peer a config server <---------------------------------------------------'
//! ```
//!
//! Each step is taken from the state of the directory and of the cluster, so the process may die between any two steps.
//! `decide` has the rules, and `directory` the files.

mod decide;
mod directory;
pub(crate) mod loopback;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent::process::{Process, Spec};
use anyhow::{Context as _, Result, bail};
use api::client::Client;
use api::client::greeting::{CONFIG_PORT, Greeting, GreetingError, HOST_PORT, JoinSecret};
use api::{ClusterStatus, HostStatus, HostWord, JoinAnswer, Status, majority, routes};
use base::clock;
use directory::Directory;
use futures_util::future::join_all;
use rustix::process::Signal;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::child::{self, Child, Failures, Interrupts, News, What};
use crate::config_server::ConfigServer;
use crate::out::{Trouble, say, time_of_day, with_causes};
use crate::{args, layout};

const AGENT: &str = "agent";
const CONFIG: &str = "config";
const STEP_PAUSE: Duration = Duration::from_millis(500);
/// How long a host that stops waits for an election, to learn whether it is being drained.
const LEADER_WAIT: Duration = Duration::from_secs(3);
/// How long founding waits after the last call from an earlier cluster. The caller may be restarting.
const LISTEN_AFTER_CALL: Duration = Duration::from_secs(60);

/// Runs until SIGTERM or Ctrl-C.
pub(crate) async fn run(args: args::RunHost) -> Result<()> {
    crate::roles::check_kernel()?;
    let mut interrupts = Interrupts::new().context("cannot wait for signals")?;
    let secret = Arc::new(JoinSecret::read(&args.secret_file).map_err(|error| {
        let remedy = "make the file with `openssl rand -hex 32`, and copy it to every host";
        Trouble::usage(format!("--secret-file: {error}"), remedy)
    })?);
    let address = SocketAddr::new(args.listen, HOST_PORT);
    crate::ports::await_release(HOST_PORT);
    let listener =
        TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))?;
    let mut host = Host::open(args, Arc::clone(&secret))?;
    if host.directory.has_moved {
        // A `host run` that was killed has left its processes at the former address.
        host.kill().await?;
    }
    let (greeting, readiness) = (host.greeting.subscribe(), host.readiness.subscribe());
    tokio::spawn(control::HostPort { secret, greeting, readiness }.serve(listener));
    if host.position.is_some() {
        tokio::spawn(loopback::forward(host.server_address()));
    }
    tokio::select! {
        () = host.serve() => {}
        () = interrupts.next() => {}
    }
    tokio::select! {
        () = host.stop() => Ok(()),
        () = interrupts.next() => host.kill().await,
    }
}

struct Host {
    directory: Directory,
    binary: PathBuf,
    secret: Arc<JoinSecret>,
    /// The position of this host in `--peers`.
    position: Option<usize>,
    /// A process of an earlier cluster has called while this host was about to found a cluster.
    was_called: bool,
    /// The agent and its start time.
    agent: Option<(Child, Instant)>,
    /// The config server and its number.
    server: Option<(Child, u64)>,
    /// The client for the config servers. `None` while no agent runs.
    client: Option<Arc<Client>>,
    news: (mpsc::UnboundedSender<News>, mpsc::UnboundedReceiver<News>),
    failures: BTreeMap<String, Failures>,
    forwarded: loopback::InstancePorts,
    greeting: watch::Sender<Greeting>,
    readiness: watch::Sender<Result<(), String>>,
}

impl Host {
    fn open(args: args::RunHost, secret: Arc<JoinSecret>) -> Result<Host> {
        let directory = Directory::open(args)?;
        let Directory { name, args, path, .. } = &directory;
        let position = decide::position(&args.peers, name, args.listen);
        let version = env!("CARGO_PKG_VERSION");
        say(format_args!("pollux {version}: host {name} at {} in {}", args.listen, path.display()));
        let greeting = directory.greeting(position)?;
        Ok(Host {
            directory,
            binary: std::env::current_exe().context("cannot find the program's own file")?,
            secret,
            position,
            was_called: false,
            agent: None,
            server: None,
            client: None,
            news: mpsc::unbounded_channel(),
            failures: BTreeMap::new(),
            forwarded: loopback::InstancePorts::default(),
            greeting: watch::Sender::new(greeting),
            readiness: watch::Sender::new(Err("the host is starting".to_owned())),
        })
    }

    async fn serve(&mut self) {
        loop {
            let outcome = self.step().await;
            self.set_readiness(outcome.map_err(|error| with_causes(&error)));
            sleep(STEP_PAUSE).await;
        }
    }

    fn set_readiness(&self, new: Result<(), String>) {
        if self.readiness.send_replace(new.clone()) != new {
            log(&new.map_or_else(|why| format!("not ready: {why}"), |()| "ready".to_owned()));
        }
    }

    /// Takes the next step towards a complete host. The error says why the host is not ready.
    async fn step(&mut self) -> Result<()> {
        self.take_news().await?;
        self.start_children()?;
        self.greeting.send_replace(self.directory.greeting(self.position)?);
        let cluster = self.greeting.borrow().cluster.clone();
        let (Some(client), Some(cluster), Some((_, since))) =
            (self.client.clone(), cluster.clone(), &self.agent)
        else {
            self.enter(cluster).await?;
            bail!("the host is joining");
        };
        let age = since.elapsed();
        let Some((status, servers)) = view(&client).await else {
            check_majority(&client).await?;
            bail!("no leading config server answers");
        };
        self.forwarded.follow(&status.instances);
        self.tend_server(&client, cluster, &servers).await?;
        if let Some((_, id)) = self.server.as_ref().filter(|_| self.position.is_some()) {
            decide::check_server(&servers, *id, age)?;
        }
        decide::check_copies(&status, &self.directory.name, age)
    }

    /// Prints the news of the children. A host that the cluster has removed starts again as a new host.
    async fn take_news(&mut self) -> Result<()> {
        while let Ok(news) = self.news.1.try_recv() {
            if matches!(news.what, What::Died(exit) if child::is_final(exit)) {
                self.stop_agent().await;
                let folder = self.directory.set_agent_aside()?;
                log(&format!(
                    "this host was removed or replaced; its files are in {}",
                    folder.display()
                ));
            } else {
                self.failures
                    .entry(news.name.clone())
                    .or_default()
                    .report(&self.directory.path, &news);
            }
        }
        Ok(())
    }

    fn start_children(&mut self) -> Result<()> {
        let dir = &self.directory.path;
        if self.server.is_none()
            && let Some(server) = self.directory.prepare_server()?
        {
            self.server = Some((self.start(CONFIG), server));
        }
        if self.agent.is_none()
            && let Some(membership) = self.directory.prepare_agent()?
        {
            self.client = Some(Arc::new(membership.client(dir)?));
            self.agent = Some((self.start(AGENT), Instant::now()));
        }
        Ok(())
    }

    fn start(&self, role: &str) -> Child {
        Child::supervise(role, self.spec(role), self.news.0.clone())
    }

    fn spec(&self, role: &str) -> Spec {
        child::spec(&self.directory.path, &self.binary, role, &[role, "--detach"])
    }

    /// Finds or founds the cluster unless it is `known`, and claims the name of this host there.
    async fn enter(&mut self, known: Option<JoinAnswer>) -> Result<()> {
        let Directory { args, path, name, .. } = &self.directory;
        let found = match known {
            Some(known) => Some(known),
            None => self.find_cluster().await?,
        };
        let Some(cluster) = found else { return self.found().await };
        let machine = agent::machine_id(&layout::agent_dir(path))?;
        let client = Client::joined(&cluster)?.of_machine(machine);
        if self.directory.has_former_files() {
            decide::check_no_successor(&client.hosts().await?, name, args.listen)?;
        }
        if let Err(error) = client.call(routes::CLAIM_HOST, &[], &self.directory.joining()).await {
            check_majority(&client).await?;
            bail!(error);
        }
        self.directory.join(cluster)
    }

    async fn find_cluster(&self) -> Result<Option<JoinAnswer>> {
        decide::cluster(&self.directory.args.peers, self.greet_peers().await, self.position)
    }

    async fn greet_peers(&self) -> Vec<Result<Greeting, GreetingError>> {
        join_all(self.directory.args.peers.iter().map(|peer| self.secret.greet(peer))).await
    }

    /// Founds the cluster, unless a process of an earlier cluster still calls this address.
    async fn found(&mut self) -> Result<()> {
        let (address, path) = (self.server_address(), &self.directory.path);
        let wait = if self.was_called { LISTEN_AFTER_CALL } else { control::LISTEN_FOR_CLUSTER };
        let caller = control::calling_cluster(&[address], wait).await;
        if let Some(caller) = caller.with_context(|| format!("cannot listen on {address}"))? {
            self.was_called = true;
            bail!(
                "all peers are empty, but {caller} still calls an earlier cluster here. Mount the volumes. \
                 For a new cluster, stop Pollux or its operator at that address"
            );
        }
        // A peer may have got its volume meanwhile.
        if self.find_cluster().await?.is_some() {
            return Ok(());
        }
        ConfigServer::found(path, address)?.save(path)?;
        log("all peers are empty: this host founds the cluster");
        Ok(())
    }

    /// Gives up a config server that the cluster has removed, and adds a config server if this peer has none.
    async fn tend_server(
        &mut self,
        client: &Client,
        cluster: JoinAnswer,
        servers: &ClusterStatus,
    ) -> Result<()> {
        if let Some((_, id)) = self.server
            && servers.members.iter().all(|member| member.id != id)
        {
            self.stop_server().await;
            let folder = self.directory.set_server_aside()?;
            log(&format!("config server {id} was removed; its files are in {}", folder.display()));
        }
        if self.server.is_some() || self.position.is_none() {
            return Ok(());
        }
        let Directory { args, path, .. } = &self.directory;
        if servers.members.len() >= args.peers.len() {
            let lost = decide::lost_server(servers, &args.peers, self.greet_peers().await)?;
            client.remove_server(lost).await?;
            log(&format!("this host replaces config server {lost}"));
        }
        let cluster = JoinAnswer { config_servers: client.servers(), ..cluster };
        ConfigServer::add(path, cluster, self.server_address(), None).await?.save(path)?;
        bail!("the config server is joining")
    }

    fn server_address(&self) -> SocketAddr {
        SocketAddr::new(self.directory.args.listen, CONFIG_PORT)
    }

    /// The agent ends first, because the handover of its masters may need the vote of this config server.
    async fn stop(&mut self) {
        self.set_readiness(Err("the host is stopping".to_owned()));
        let limit = Duration::from_secs(self.directory.args.drain_timeout);
        if timeout(limit, self.await_drain()).await.is_err() {
            log("the drain is not complete; the remaining nodes keep their data in this directory");
        }
        self.stop_agent().await;
        self.stop_server().await;
        log("stopped");
    }

    async fn await_drain(&self) {
        let Some(client) = &self.client else { return };
        let is_draining = |host: &HostStatus| {
            let is_empty =
                host.nodes.is_empty() && host.retired.is_empty() && host.proxies.is_empty();
            host.name == self.directory.name && host.state == HostWord::Draining && !is_empty
        };
        // A drain that was seen once is awaited also without a leader.
        let mut deadline = Some(Instant::now() + LEADER_WAIT);
        while deadline.is_none_or(|deadline| Instant::now() < deadline) {
            // The client alone would wait much longer for a leader.
            match timeout(LEADER_WAIT, client.hosts()).await {
                Ok(Ok(hosts)) if !hosts.iter().any(is_draining) => return,
                Ok(Ok(_)) => {
                    self.set_readiness(Err("the host stops when its drain is complete".to_owned()));
                    deadline = None;
                }
                Ok(Err(_)) | Err(_) => {}
            }
            sleep(STEP_PAUSE).await;
        }
    }

    async fn stop_agent(&mut self) {
        if let Some((agent, _)) = &mut self.agent {
            agent.end(Signal::USR1);
            agent.ended().await;
        }
        (self.agent, self.client) = (None, None);
    }

    async fn stop_server(&mut self) {
        if let Some((server, _)) = &mut self.server {
            server.end(Signal::TERM);
            server.ended_soon().await;
        }
        self.server = None;
    }

    /// Kills all processes of this directory, also those of an earlier `host run`.
    async fn kill(&mut self) -> Result<()> {
        let children = [self.agent.take().map(|it| it.0), self.server.take().map(|it| it.0)];
        for mut child in children.into_iter().flatten() {
            child.end(Signal::KILL);
            child.ended().await;
        }
        for role in [AGENT, CONFIG] {
            if let Some(process) = Process::find(&self.spec(role), None)? {
                process.signal(Signal::KILL);
                process.exited().await;
            }
        }
        let dir = &self.directory.path;
        let killed =
            agent::kill_all(&self.binary, &layout::nodes_dir(dir), &layout::proxies_dir(dir)).await;
        killed.context("nodes and proxies may still run")
    }
}

/// The cluster as its leader sees it. A follower or a leader without a majority may not know of a new config server.
async fn view(client: &Client) -> Option<(Status, ClusterStatus)> {
    let (status, servers) = (client.status().await.ok()?, client.cluster().await.ok()?);
    if servers.leader != Some(servers.server) || majority::losses_left(&servers).is_none() {
        client.turn_away();
        return None;
    }
    client.learn(&Vec::from_iter(servers.members.iter().map(|member| member.address.clone())));
    Some((status, servers))
}

/// Fails with the way out if the config server that answers has no majority.
async fn check_majority(client: &Client) -> Result<()> {
    match client.cluster().await {
        Ok(servers) if majority::losses_left(&servers).is_none() => {
            bail!("no leading config server answers: {}", majority::way_out(&servers))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

fn log(text: &str) {
    say(format_args!("{} {text}", time_of_day(clock::unix_ms().0)));
}
