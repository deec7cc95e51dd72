//! The process: opens the directory, takes part in Raft, serves REST.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use auth::Auth;
use axum::Router;
use browser::Browser;
use futures_util::future::join_all;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::absence::Absences;
use crate::adapters::{ForAuth, ForDiscovery};
use crate::consensus::{Consensus, Identity, Members, OpenError};
use crate::controller::Controller;
use crate::directory::{Directory, DirectoryError};
use crate::metrics::Metrics;
use crate::operations::{autoscaling, feed_archives, sharing, supervisor, upgrade};
use crate::options::{Options, StartError};
use crate::peers::Peers;
use crate::records::Records;
use crate::regions::Regions;
use crate::rest::{self, Services};
use crate::takeover::{self, Departure, NewGroup};
use crate::{
    alarm_watch, auto_groups, confirmed, rediscovery, server_programs, servers, superseded,
};

/// How long requests that are being answered may take after the order to stop.
const DRAIN: Duration = Duration::from_millis(500);
/// How long a stop waits for aborted tasks. A task that is stuck on a disk cannot end.
const ABORT_MAX: Duration = Duration::from_secs(5);

/// A config server that runs in this process.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    controller: Arc<Controller>,
    /// The controller and all other background tasks.
    tasks: Vec<JoinHandle<()>>,
    serving: JoinHandle<io::Result<()>>,
    confirmed: confirmed::File,
    metrics: Arc<Metrics>,
    records: Arc<Records>,
    regions: Arc<Regions>,
    stop: watch::Sender<bool>,
    departure: watch::Receiver<Option<Departure>>,
    /// Dropped last: its lock keeps others out while anything of this server is alive.
    _directory: Directory,
}

/// Starts the controller and all other background tasks. Each task runs until it is aborted.
fn spawn_tasks(
    options: &Options,
    services: &Services,
    browser: &Arc<Browser>,
) -> Vec<JoinHandle<()>> {
    let controller = || Arc::clone(&services.controller);
    let (peers, metrics) = (|| services.peers.clone(), || Arc::clone(&services.metrics));
    let (cluster, consensus) = (options.cluster, &services.controller.consensus);
    let for_discovery = Arc::new(ForDiscovery { controller: controller(), peers: peers() });
    let mut tasks = vec![
        tokio::spawn(controller().run()),
        tokio::spawn(rejoin_after_fork(consensus.clone(), services.departure.clone())),
        tokio::spawn(supervisor::run(controller())),
        tokio::spawn(upgrade::attend(controller())),
        tokio::spawn(Arc::clone(&services.regions).run()),
        tokio::spawn(metrics().run(controller(), peers())),
        tokio::spawn(Arc::clone(&services.records).run(controller(), peers())),
        tokio::spawn(alarm_watch::run(controller(), metrics(), options.probes)),
        tokio::spawn(feed_archives::run(controller())),
        tokio::spawn(auto_groups::run(controller(), Arc::clone(browser))),
        tokio::spawn(autoscaling::run(controller(), metrics(), Arc::clone(browser))),
        tokio::spawn(discovery::serve(for_discovery, cluster, options.sentinel.clone())),
        tokio::spawn(servers::tend(controller(), options.sentinel.addresses.clone())),
        tokio::spawn(rediscovery::run(controller(), cluster, options.secret.clone(), peers())),
        tokio::spawn(Arc::clone(consensus.roster()).call(consensus.clone())),
        tokio::spawn(Arc::clone(consensus.roster()).follow_moves(
            consensus.clone(),
            options.listen,
            options.seeds.clone(),
        )),
    ];
    if options.probes {
        tasks.push(tokio::spawn(sharing::watch(controller())));
    }
    if let Some(programs) = &options.programs {
        tasks.push(tokio::spawn(server_programs::run(controller(), peers(), Arc::clone(programs))));
    }
    if let Some(signer) = &services.signer {
        let looking = Arc::clone(signer).look_around(controller(), peers());
        let signing = Arc::clone(signer).run(controller());
        tasks.push(tokio::spawn(async move {
            tokio::join!(looking, signing);
        }));
    }
    tasks
}

/// Makes the server fetch the whole log again if its history is not that of its leader.
async fn rejoin_after_fork(consensus: Consensus, departure: watch::Sender<Option<Departure>>) {
    consensus.forked().await;
    let Some(group) = consensus.group() else { return };
    tracing::error!(
        "config servers were put back to older copies, and the leader has another history; this server fetches that history"
    );
    let (revision, members) = (consensus.state().revision, consensus.servers().members);
    let rejoins = Departure::Rejoins(NewGroup { group, revision, members });
    departure.send_modify(|known| _ = known.get_or_insert(rejoins));
}

fn data_browser(options: &Options, services: &Services) -> Arc<Browser> {
    let credentials = services.signer.as_ref().map(|signer| Arc::clone(signer.credentials()));
    let controller = Arc::clone(&services.controller);
    Browser::new(controller, options.cluster, options.server_id, &options.secret, credentials)
}

/// The router of the REST API, with the sign-in that it uses.
fn router(options: &Options, services: Services, browser: Arc<Browser>) -> Router {
    let (controller, records) = (Arc::clone(&services.controller), Arc::clone(&services.records));
    let for_auth = Box::new(ForAuth { controller, records });
    let auth = Auth::new(for_auth, options.cluster, &options.secret, services.signer.is_some());
    rest::router(options, services, auth, browser)
}

impl Server {
    /// Starts; returns when requests are answered, which may be before there is a leader.
    pub async fn start(options: Options) -> Result<Server, StartError> {
        options.check()?;
        let open = match options.members {
            Members::Founders(_) => Directory::open,
            Members::Known(_) => Directory::open_again,
        };
        let directory = open(&options.dir, options.cluster, options.server_id)?;
        let members = takeover::finish(&directory, &options.dir)?;
        let group = |source| DirectoryError::Io { path: options.dir.clone(), source };
        let identity = Identity::open(options.server_id, Some(directory.group_file()));
        let identity = Arc::new(identity.map_err(group)?);
        let listen = |source| StartError::Listen { address: options.listen, source };
        let listener = TcpListener::bind(options.listen).await.map_err(listen)?;
        let address = listener.local_addr().map_err(listen)?;
        let signer = options.signer()?;
        let credentials = signer.as_ref().map(|signer| signer.credentials());
        let peers = Peers::new(options.cluster, &options.secret, credentials);
        let peers = peers.map_err(OpenError::Http)?;
        let consensus = Consensus::open(
            &directory.database(),
            identity,
            members.as_ref().unwrap_or(&options.members),
            options.cluster,
            peers.clone(),
        )
        .await?;
        directory.note_log()?;
        let controller = Controller::new(consensus, options.cluster);
        confirmed::load(&controller, &options.dir);
        let (departure, told) = watch::channel(None);
        let (metrics, records) =
            (Metrics::open(&options.dir).map_err(group)?, Records::new(&options.dir));
        let regions =
            Regions::new(&options, Arc::clone(&controller), peers.clone(), credentials.cloned());
        let services = Services {
            controller: Arc::clone(&controller),
            signer: signer.clone(),
            peers,
            departure,
            metrics: Arc::clone(&metrics),
            records: Arc::clone(&records),
            regions: Arc::clone(&regions),
        };
        let browser = data_browser(&options, &services);
        let mut tasks = spawn_tasks(&options, &services, &browser);
        let confirmed = confirmed::File::new(&options.dir);
        tasks.push(tokio::spawn(confirmed::run(Arc::clone(&controller), confirmed.clone())));
        let (stop, mut stopped) = watch::channel(false);
        let until = async move {
            // A dropped sender means the same.
            drop(stopped.wait_for(|stop| *stop).await);
        };
        let (listener, accepting) = rest::Listener::start(listener, credentials);
        tasks.push(accepting);
        let counted = Arc::clone(&metrics).counting(router(&options, services, browser));
        let service = counted.into_make_service_with_connect_info::<rest::Caller>();
        let serve = axum::serve(listener, service).with_graceful_shutdown(until);
        tracing::info!(%address, server = options.server_id, "config server listens");
        Ok(Server {
            address,
            controller,
            tasks,
            serving: tokio::spawn(serve.into_future()),
            confirmed,
            metrics,
            records,
            regions,
            stop,
            departure: told,
            _directory: directory,
        })
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns when the server has become useless.
    async fn failed(&mut self) -> StartError {
        let served = tokio::select! {
            served = &mut self.serving => served,
            why = self.controller.consensus.failed() => return StartError::Failed(why),
        };
        match served {
            Ok(Ok(())) => StartError::Serve(io::Error::other("the listener was closed")),
            Ok(Err(error)) => StartError::Serve(error),
            Err(error) => StartError::Serve(io::Error::other(error)),
        }
    }

    /// Stops: no new requests, no decisions, no part in Raft. The next server can then have the ports and the files.
    pub async fn stop(mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        self.stop.send_replace(true);
        if tokio::time::timeout(DRAIN, &mut self.serving).await.is_err() {
            self.serving.abort();
        }
        // Requests run in their own tasks, and would go on waiting for reports that no longer arrive.
        self.controller.resign();
        self.confirmed.close().await;
        self.metrics.close().await;
        self.records.close();
        self.regions.close();
        // An aborted task keeps its sockets until a thread of the runtime has dropped the task.
        drop(tokio::time::timeout(ABORT_MAX, join_all(self.tasks)).await);
        self.controller.consensus.shutdown().await;
    }
}

/// Stores the departure, which takes effect at the next start.
fn depart(dir: &Path, departure: &Departure) -> io::Result<()> {
    match departure {
        Departure::Superseded(servers) => superseded::write(dir, servers),
        Departure::Founds(new) => new.commit(dir),
        Departure::Rejoins(new) => new.stage_empty(dir).and_then(|()| new.commit(dir)),
    }
}

/// Runs until `stop` is ready.
pub async fn run(options: Options, stop: impl Future<Output = ()>) -> Result<(), StartError> {
    let mut stop = std::pin::pin!(stop);
    let mut absences = Absences::default();
    loop {
        if let Some(servers) = superseded::read(&options.dir) {
            return tokio::select! {
                () = &mut stop => Ok(()),
                served = superseded::serve(&options, servers) => served,
            };
        }
        let mut server = Server::start(options.clone()).await?;
        let state = server.controller.consensus.watch();
        let mut departure = server.departure.clone();
        let absence = tokio::select! {
            () = &mut stop => {
                server.controller.consensus.hand_over().await;
                server.stop().await;
                return Ok(());
            }
            error = server.failed() => return Err(error),
            absence = absences.next(state, options.listen.ip()) => absence,
            Some(departure) = async { departure.wait_for(Option::is_some).await.ok()?.clone() } => {
                depart(&options.dir, &departure).map_err(StartError::Serve)?;
                server.stop().await;
                continue;
            }
        };
        tracing::warn!(?absence, "a drill: this server is gone with its host");
        server.stop().await;
        tokio::select! {
            () = &mut stop => return Ok(()),
            () = tokio::time::sleep(absence) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use api::ErrorCode;
    use futures_util::FutureExt as _;
    use testkit::wait::eventually_async;

    use super::*;

    /// Starts server `id` of a new group whose members listen on `addresses`.
    async fn start(dir: &Path, id: u64, addresses: &[SocketAddr]) -> Server {
        let members = (1..).zip(addresses.iter().map(SocketAddr::to_string));
        let options = Options {
            dir: dir.join(format!("config-{id}")),
            listen: addresses[id as usize - 1],
            server_id: id,
            members: Members::Founders(members.collect()),
            seeds: Vec::new(),
            cluster: base::ClusterId(1),
            secret: "a secret".into(),
            authority: None,
            sentinel: discovery::SentinelOptions::default(),
            region_port: Some(0),
            probes: false,
            programs: None,
        };
        Server::start(options).await.expect("start")
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_leader_that_hands_over_starts_an_election_without_any_timeout() {
        let dir = tempfile::tempdir().expect("tempdir");
        let addresses = [(); 3].map(|()| testkit::ports::free_address());
        let mut servers = Vec::new();
        for id in 1..=3 {
            servers.push(start(dir.path(), id, &addresses).await);
        }
        let group = || servers.iter().map(|server| &server.controller.consensus);
        let leader = || group().map(Consensus::servers).find(|it| it.leader == Some(it.own_id));
        let term = eventually_async("a leader", async || leader()).await.term;
        group().for_each(Consensus::stop_election_timer);
        eventually_async("a later term", async || {
            join_all(group().map(Consensus::hand_over)).await;
            group().any(|consensus| consensus.servers().term > term).then_some(())
        })
        .await;
        for server in servers {
            server.stop().await;
        }
    }

    #[tokio::test]
    async fn a_request_that_outlasts_its_server_is_sent_to_another_server() {
        let dir = tempfile::tempdir().expect("tempdir");
        let server = start(dir.path(), 1, &[testkit::ports::free_address()]).await;
        let controller = Arc::clone(&server.controller);
        eventually_async("a leader", async || controller.with(|_, _, _| ()).ok()).await;
        let mut request = std::pin::pin!(controller.until(|_, _, _| None::<()>));
        assert!(request.as_mut().now_or_never().is_none(), "the request waits");
        server.stop().await;
        let answer = request.now_or_never().expect("the request has ended");
        assert_eq!(answer.map_err(|error| error.code), Err(ErrorCode::NoLeader));
    }
}
