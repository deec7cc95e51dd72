//! `pollux up`: everything on this machine, in the foreground.
//!
//! ```text
//!   check directory, ports, lock -> config servers -> agent -> instance -> wait until ready -> watch
//!                                                                                              |
//!        proxies end, then nodes   <- agent <- config servers end first  <---- Ctrl-C ---------+
//! ```
//!
//! Config servers end first at the stop, so that the end of the nodes is not taken for a failure and answered
//! with a failover. An `up` that was killed leaves its children running; the next one finds them.

mod check;
mod first;
mod params;
mod progress;
mod regions;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use api::client::{Client, ClientError};
use api::{CreateLink, ErrorCode, PersonRole, Status};
use base::clock;
use progress::{Console, Progress, Ready, Returns, SignIn};
use rustix::process::Signal;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::child::{self, Child, Failures, Interrupts, News, spec};
use crate::host::loopback;
use crate::layout::{self, INSTANCE, Layout};
use crate::membership::Membership;
use crate::out::{Trouble, say, time_of_day};
use crate::shape::without_effect;
use crate::unit::{self, Unit};
use crate::{args, authority, operate};

/// Who signs in first, unless there is an administrator already.
const FIRST_PERSON: &str = "admin";
const LINK_SECONDS: u64 = 3600;
/// A config server that has not answered by then will not.
const CONFIG_READY: Duration = Duration::from_secs(60);
/// A child that failed so often while nothing was ready yet will fail again.
const FAILED_STARTS_MAX: u32 = 3;
/// The master serves for so long already: no reason to keep people waiting for its replicas.
const REPLICAS_READY: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);
/// Between two looks for news to print: while something changes, and while everything is in its place.
const WATCH: Duration = Duration::from_millis(100);
const WATCH_CALM: Duration = Duration::from_secs(1);
/// A status costs the leader more in a larger cluster, so the pause is at least this long for each shard.
const WATCH_EACH_SHARD: Duration = Duration::from_millis(5);

/// Runs until it is stopped.
pub(crate) async fn run(args: args::Up) -> Result<()> {
    let dir = std::path::absolute(&args.dir).context("the working directory is gone")?;
    let begin = Instant::now();
    let mut interrupts = Interrupts::new().context("cannot wait for signals")?;
    let params = params::given(&args);
    crate::roles::check_kernel()?;
    let (lock, layout, is_new) = check::prepare(&dir, &args, &params).await?;
    let mut locks = vec![lock];
    let mut places = vec![(dir.clone(), layout.clone())];
    for (dir, args) in regions::further(&dir, &layout, &args) {
        let (lock, layout, _) = check::prepare(&dir, &args, &params).await?;
        locks.push(lock);
        places.push((dir, layout));
    }
    let binary = std::env::current_exe().context("cannot find the program's own file")?;
    say(format_args!(
        "pollux {}: {} {}",
        env!("CARGO_PKG_VERSION"),
        if is_new { "new cluster in" } else { "resuming" },
        dir.display()
    ));
    if !is_new {
        check::ignored(&layout, &args).iter().for_each(|line| say(format_args!("  {line}")));
    }
    let mut sites = Vec::new();
    let serve = async {
        for (dir, layout) in places {
            sites.push(Site::start(dir, binary.clone(), layout)?);
        }
        match sites.as_mut_slice() {
            [site] => site.serve(params, begin).await,
            sites => regions::serve(sites, &params, begin).await,
        }
    };
    let outcome = tokio::select! {
        outcome = serve => outcome,
        () = interrupts.next() => Ok(()),
    };
    if sites.is_empty() {
        return outcome;
    }
    if outcome.is_err() {
        say("that did not work; ending what was started ...");
    }
    tokio::select! {
        () = stop(&mut sites, &dir) => {}
        () = interrupts.next() => {
            for site in &mut sites {
                site.kill().await;
            }
        }
    }
    outcome
}

/// Clean: no write that was acknowledged is lost.
async fn stop(sites: &mut [Site], dir: &Path) {
    say("stopping: nodes write down what they have (Ctrl-C again: kill them) ...");
    // All regions first, so that none raises an alarm about another.
    for server in sites.iter().flat_map(|site| &site.config_servers) {
        server.child.end(Signal::TERM);
    }
    for site in sites {
        site.stop().await;
    }
    say(format_args!("stopped; `{}` resumes", unit::start_up(dir)));
}

/// Everything that runs.
struct Site {
    dir: PathBuf,
    binary: PathBuf,
    layout: Layout,
    /// `ip:port` of the cluster's config servers, as far as this host has heard.
    servers: Vec<String>,
    client: Client,
    config_servers: Vec<ConfigServer>,
    agent: Child,
    news: mpsc::UnboundedReceiver<News>,
    failures: BTreeMap<String, Failures>,
    returns: Returns,
    forwarded: loopback::InstancePorts,
    /// The id of the newest event that was printed.
    shown_event: u64,
}

#[derive(Debug)]
struct ConfigServer {
    name: String,
    address: String,
    child: Child,
}

impl Site {
    /// Starts config servers and agent, or finds them.
    fn start(dir: PathBuf, binary: PathBuf, layout: Layout) -> Result<Site> {
        child::create_folders(&dir)?;
        unit::record(&dir);
        let (tell, news) = mpsc::unbounded_channel();
        let lost = layout.lost_config_servers(&dir);
        let mut config_servers = Vec::new();
        for (id, address) in (1..).zip(layout.config_addresses()) {
            let name = format!("config-{id}");
            if lost.contains(&id) {
                say(format_args!(
                    "  {name} has lost its directory and stays out; the others go on"
                ));
                continue;
            }
            let args = ["config", "--detach", "--id", &id.to_string()];
            let child = Child::supervise(&name, spec(&dir, &binary, &name, &args), tell.clone());
            config_servers.push(ConfigServer { name, address, child });
        }
        let args = ["agent", "--detach"];
        let agent = Child::supervise("agent", spec(&dir, &binary, "agent", &args), tell);
        // Those of other hosts as well: ours may be none of them any more.
        let mut servers = layout.config_addresses();
        let told = agent::told_config_servers(&layout::agent_dir(&dir));
        servers.extend(told.into_iter().filter(|told| !layout.config_addresses().contains(told)));
        let mut own = Membership::of(&layout);
        own.config_servers.clone_from(&servers);
        let client = own.client(&dir)?;
        let (failures, returns, shown_event) = Default::default();
        Ok(Site {
            dir,
            binary,
            layout,
            servers,
            client,
            config_servers,
            agent,
            news,
            failures,
            returns,
            forwarded: loopback::InstancePorts::default(),
            shown_event,
        })
    }

    /// Brings the instance up, tells about it, and watches. Returns only with an error.
    async fn serve(&mut self, params: BTreeMap<String, String>, begin: Instant) -> Result<()> {
        let is_first = !self.layout.instance_created;
        let status = self.bring_up(params).await?;
        self.skip_events().await;
        let server = self.config_servers.first().and_then(|server| server.address.parse().ok());
        if let Some(server) = server.filter(|_| machine::is_own_container()) {
            tokio::spawn(loopback::forward(server));
        }
        let console = self.console().await;
        progress::summary(&self.dir, &self.roles(), &status, console.as_ref(), begin.elapsed());
        if is_first {
            let endpoint = self.layout.endpoint().to_string();
            operate::warn_if_closed(&self.client, INSTANCE, &endpoint).await;
        }
        loop {
            let pause = self.print_news("").await;
            self.pause(pause).await;
        }
    }

    /// Returns when the instance serves.
    async fn bring_up(&mut self, params: BTreeMap<String, String>) -> Result<Status> {
        self.wait_for_config_servers().await?;
        let is_first = !self.layout.instance_created;
        if is_first {
            self.create_instance(params.clone()).await?;
        }
        let status = self.wait_until_ready().await;
        let instance = status.instances.iter().find(|instance| instance.name == INSTANCE);
        if let Some(instance) = instance.filter(|_| !is_first && !params.is_empty()) {
            let lines = params::differences(&params, &self.client, instance).await;
            lines.iter().for_each(|line| say(format_args!("  {line}")));
        }
        if let Err(error) = authority::hand_over(&self.dir, &self.layout) {
            tracing::warn!(%error, "the key of the first authority stays in the directory `trust`");
        }
        Ok(status)
    }

    /// Prints what has happened since the last call, with `label` before each line. Returns the pause until the next call.
    async fn print_news(&mut self, label: &str) -> Duration {
        let (mut is_calm, mut least) = (false, Duration::ZERO);
        if let Ok(status) = self.client.status().await {
            let shards: usize = status.instances.iter().map(|it| it.shards.len()).sum();
            least = WATCH_EACH_SHARD * u32::try_from(shards).unwrap_or(u32::MAX);
            self.forwarded.follow(&status.instances);
            is_calm = progress::is_all_in_place(&status);
            let at = time_of_day(clock::unix_ms().0);
            let news = self.returns.news(&status);
            news.iter().for_each(|line| say(format_args!("{at} {label}{line}")));
        }
        match self.client.events(self.shown_event).await {
            Ok(events) => {
                is_calm &= events.is_empty();
                for event in events {
                    self.shown_event = self.shown_event.max(event.id);
                    say(format_args!("{} {label}{}", time_of_day(event.at_ms.0), event.headline()));
                }
            }
            Err(error) => tracing::debug!(%error, "no events"),
        }
        least.max(if is_calm { WATCH_CALM } else { WATCH })
    }

    /// Shows progress until everything is in its place, or the master serves and its replicas take long.
    async fn wait_until_ready(&mut self) -> Status {
        let mut progress = Progress::default();
        let mut serves_since = None;
        loop {
            match self.client.status().await {
                Ok(status) => match progress.show(&status) {
                    Ready::Complete => return status,
                    Ready::MasterServes => {
                        let since: Instant = *serves_since.get_or_insert_with(Instant::now);
                        if since.elapsed() > REPLICAS_READY {
                            return status;
                        }
                    }
                    Ready::No => serves_since = None,
                },
                Err(error) => tracing::debug!(%error, "no status"),
            }
            self.pause(POLL).await;
        }
    }

    /// Waits a moment and says what happened to the children meanwhile.
    async fn pause(&mut self, pause: Duration) {
        let end = Instant::now() + pause;
        while let Ok(Some(news)) = timeout_at(end, self.news.recv()).await {
            self.failures.entry(news.name.clone()).or_default().report(&self.dir, &news);
        }
        // The channel ends with the last child, which `up` itself stops.
        sleep_until(end).await;
    }

    async fn wait_for_config_servers(&mut self) -> Result<()> {
        let (deadline, mut is_distrust_said) = (Instant::now() + CONFIG_READY, false);
        loop {
            self.pause(POLL).await;
            for address in &self.servers {
                match self.client.health(address).await {
                    Ok(health) if health.ready => {
                        say(format_args!("  config servers are up ({address} answers)"));
                        return Ok(());
                    }
                    Ok(_) => {}
                    // The usual cause is a wrong clock, which makes the certificates invalid.
                    Err(error @ ClientError::Stranger { .. }) if !is_distrust_said => {
                        say(format_args!("  waiting: {error}"));
                        is_distrust_said = true;
                    }
                    Err(error) => tracing::debug!(%error, "not ready"),
                }
            }
            // Ours may only show the way to others, which were founded from a backup.
            if self.client.status().await.is_ok() {
                say("  config servers are up");
                return Ok(());
            }
            let hopeless = |failures: &&Failures| failures.count >= FAILED_STARTS_MAX;
            if let Some(failures) = self.failures.values().find(hopeless) {
                bail!(Trouble::new(failures.why.clone(), self.see_logs()));
            }
            if Instant::now() > deadline {
                bail!(Trouble::new(
                    format!("no config server is ready after {} s", CONFIG_READY.as_secs()),
                    self.see_logs(),
                ));
            }
        }
    }

    /// On the first start. Done again after a crash in between: then it exists, which is as good.
    async fn create_instance(&mut self, params: BTreeMap<String, String>) -> Result<()> {
        if let Some(told) = without_effect(params.keys().map(String::as_str)) {
            say(format_args!("  {told}"));
        }
        let request = first::request(&self.layout, params);
        let deadline = Instant::now() + CONFIG_READY;
        loop {
            match self.client.create_instance(&request).await {
                Ok(made) => {
                    made.warnings.iter().for_each(|text| say(format_args!("  warning: {text}")));
                    break;
                }
                Err(error) if error.code() == Some(ErrorCode::Exists) => break,
                // The agent may not have reported yet, or the leader may be about to change.
                Err(error) if Instant::now() > deadline => {
                    return Err(error).context("cannot create the instance");
                }
                Err(error) if error.code() == Some(ErrorCode::Invalid) => {
                    return Err(error).context("cannot create the instance");
                }
                Err(error) => tracing::debug!(%error, "instance not created yet"),
            }
            self.pause(POLL).await;
        }
        self.layout.instance_created = true;
        Ok(self.layout.save(&self.dir)?)
    }

    fn see_logs(&self) -> String {
        format!("the whole story is in {}", self.dir.join("log").display())
    }

    /// The events so far were shown as progress. Only later ones are news.
    async fn skip_events(&mut self) {
        let events = self.client.events(0).await.unwrap_or_default();
        self.shown_event = events.last().map_or(0, |event| event.id);
    }

    fn scheme(&self) -> &'static str {
        if self.layout.encrypted { "https" } else { "http" }
    }

    async fn console(&self) -> Option<Console> {
        let server = self.config_servers.first()?;
        let sign_in = self.first_sign_in().await.unwrap_or_else(|error| {
            tracing::debug!(%error, "no link to sign in");
            None
        });
        Some(Console { url: format!("{}://{}", self.scheme(), server.address), sign_in })
    }

    /// With this an administrator signs in once, as long as nobody can do so otherwise.
    async fn first_sign_in(&self) -> Result<Option<SignIn>, ClientError> {
        let ways = self.client.sign_in_ways().await?;
        if ways.password || ways.openid.is_some() {
            return Ok(None);
        }
        let mut people = self.client.people().await?.into_iter();
        let known = people.find(|person| person.role == PersonRole::Administrator);
        let name = known.map_or(FIRST_PERSON.to_owned(), |person| person.name);
        // The output of a unit goes to the journal, which more users may read.
        if Unit::own().is_some() {
            let (name, option) = (layout::shell_word(&name), layout::dir_option(&self.dir));
            return Ok(Some(SignIn::Command(format!("pollux user link {name}{option}"))));
        }
        let link = self.client.create_link(&CreateLink { name, seconds: LINK_SECONDS }).await?;
        Ok(Some(SignIn::Link(link.path)))
    }

    /// What runs beside the nodes: name, what it is, pid.
    fn roles(&self) -> Vec<progress::RoleLine> {
        let scheme = self.scheme();
        let servers = self.config_servers.iter().map(|server| progress::RoleLine {
            name: server.name.clone(),
            what: "config server",
            pid: server.child.pid(),
            url: Some(format!("{scheme}://{}", server.address)),
        });
        let agent = progress::RoleLine {
            name: "agent".to_owned(),
            what: "of this host",
            pid: self.agent.pid(),
            url: None,
        };
        servers.chain([agent]).collect()
    }

    /// Waits for the config servers, which were told to end. Then ends the agent with its nodes.
    async fn stop(&mut self) {
        for server in &mut self.config_servers {
            server.child.ended_soon().await;
        }
        self.agent.end(Signal::USR1);
        self.agent.ended().await;
    }

    /// At once; what was written to the log stays.
    async fn kill(&mut self) {
        let servers = self.config_servers.iter_mut().map(|server| &mut server.child);
        for child in servers.chain([&mut self.agent]) {
            child.end(Signal::KILL);
            child.ended().await;
        }
        // Without its agent nobody starts a node or proxy any more.
        let (nodes, proxies) = (layout::nodes_dir(&self.dir), layout::proxies_dir(&self.dir));
        match agent::kill_all(&self.binary, &nodes, &proxies).await {
            Ok(()) => say("killed"),
            Err(error) => say(format_args!("nodes and proxies may still run: {error}")),
        }
    }
}
