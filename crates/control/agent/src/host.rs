//! The host: one keeper a node, one a proxy, one conversation with the config servers.
//!
//! ```text
//!   config server <--- report --- sync ---- instructions ---> keeper (node-1) ---> process
//!                 ---- orders -->      <--- reports --------- keeper (proxy-1) --> process
//! ```
//!
//! Invariants
//! - Orders with a smaller revision than those held are dropped; orders of another cluster are refused.
//! - The orders held are kept in a file, so that a restarted agent keeps its nodes alive although no
//!   config server can be reached. They can do no harm: a mastership in them is for one process.

mod options;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use api::client::{Client, ClientError};
use api::{
    Agent, Capabilities, ErrorCode, HostOrders, HostReport, LeaseGrant, NodeOrder, NodeReport,
    Place, ProcessState, Renewed, Role,
};
use base::clock::{tick, unix_ms};
use base::routes::Routes;
use base::{NodeId, ProxyId, Tick};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use trust::Name;

use crate::basics::directory::{DirectoryLock, create_private, next_start};
use crate::basics::drill::Drills;
use crate::basics::machine_id::machine_id;
use crate::basics::ports::Ports;
use crate::basics::task::{OwnTask, tell};
use crate::control::held::HeldOrders;
use crate::control::idle::Idleness;
use crate::control::logs::LogReader;
use crate::control::orders::{self, ORDERS_FILE};
use crate::control::reports::Questions;
use crate::control::upgrade::Upgrader;
use crate::control::{config_backup, port};
use crate::links::access::Rules;
use crate::network::cut::Cuts;
use crate::network::listeners::{self, Listeners};
use crate::network::relay::Relays;
use crate::network::vip::{self, Addresses, Brief};
use crate::nodes::certificates::{Certificates, Wishes};
use crate::nodes::client::Assignment;
use crate::nodes::instance_certificates::InstanceCertificates;
use crate::nodes::kept_writes::KeptWrites;
use crate::nodes::supervisor::{self, Handle, Host, Instruction};
use crate::proxies::Proxies;
use crate::resources::disk_claims::DiskClaims;
use crate::resources::isolation::Root;
use crate::resources::running::{Observers, Running};
use crate::workers::companions::Companions;
use crate::workers::transfers::Transfers;
pub use options::{Options, RunError, Stop};

/// Least pause between two reports, so that a busy host does not flood the config server.
const PACE: Duration = Duration::from_millis(10);
/// How long a renewal waits for the next nonces of the nodes. After that a whole report is sent.
const NONCES_MAX: Duration = Duration::from_millis(50);
/// Pause after a report that nobody took.
const RETRY: Duration = Duration::from_millis(100);

/// How long the masters of a host that stops may take to move.
const HANDOVER_MAX: Duration = Duration::from_secs(6);
/// How long the last report of a host that stops may take.
const FAREWELL: Duration = Duration::from_millis(300);

const TRANSFER_LOG: &str = "transfer.log";

/// Runs until `stop` says otherwise.
pub async fn run(options: Options, mut stop: watch::Receiver<Stop>) -> Result<(), RunError> {
    let _lock = DirectoryLock::take(&options.dir, "agent")?;
    let failed = |path: &Path| {
        let path = path.to_owned();
        move |source| RunError::Directory { path, source }
    };
    create_private(&options.nodes_dir).map_err(failed(&options.nodes_dir))?;
    let start = next_start(&options.dir).map_err(failed(&options.dir))?;
    let held = orders::load(&options.dir.join(ORDERS_FILE), options.cluster)?;
    let told = held.iter().flat_map(|orders| &orders.config_servers);
    let mut servers: Vec<String> = told.cloned().collect();
    servers.extend(
        options.config_servers.iter().filter(|a| !servers.contains(a)).cloned().collect::<Vec<_>>(),
    );
    let certificates = match &options.authorities {
        None => None,
        Some(file) => {
            let name = Name::agent(options.cluster, &options.host);
            Some(Certificates::open(&options.dir, name, file)?)
        }
    };
    let own = certificates.as_ref().map(Certificates::own);
    let machine = machine_id(&options.dir).map_err(failed(&options.dir))?;
    let client = Client::with(servers, options.cluster, &options.secret, own.as_ref());
    let client = Arc::new(client.of_machine(machine).seeded(options.seeds.clone()));
    let mut agent = Keepers::new(&options, start, held, certificates.clone(), Arc::clone(&client));
    let _registrar = certificates.map(|certificates| {
        let wishes = agent.wishes.subscribe();
        OwnTask::spawn(certificates.keep(Arc::clone(&client), wishes))
    });
    let listener = port::open(&options.dir, options.listen, agent.host.ports.of_agent()).await;
    agent.place.port = listener.as_ref().and_then(|it| Some(it.local_addr().ok()?.port()));
    let secret = options.secret.as_str().into();
    let _port =
        OwnTask::spawn(port::listen(listener, Arc::clone(&client), options.cluster, secret));
    // Where the cluster has an authority its keys are in the backup, and they stay with the config servers.
    let _copying = options.authorities.is_none().then(|| {
        let revision = agent.revision.subscribe();
        OwnTask::spawn(config_backup::keep(Arc::clone(&client), options.dir.clone(), revision))
    });
    agent.find_nodes().map_err(failed(&options.nodes_dir))?;
    agent.proxies.find().map_err(failed(&options.proxies_dir))?;
    agent.tend_relays();
    agent.relays.take_over();
    agent.instruct();
    loop {
        let mode = *stop.borrow_and_update();
        match mode {
            Stop::No => {}
            Stop::Leave => {
                agent.relays.hand_over(&options.binary).await;
                return Ok(());
            }
            Stop::Drain => {
                agent.hand_over(&client).await;
                agent.drain(&client).await;
                return Ok(());
            }
        }
        if agent.is_removed {
            tracing::error!("this host was removed from the cluster; its nodes end");
            agent.drain(&client).await;
            return Err(RunError::Removed);
        }
        agent.tend_addresses();
        let turn = async {
            match agent.drills.outage(unix_ms()) {
                Some(left) => agent.be_gone(left).await,
                None => agent.exchange(&client).await,
            }
        };
        tokio::select! {
            () = turn => {}
            changed = stop.changed() => {
                if changed.is_err() {
                    return Ok(());
                }
            }
        }
    }
}

/// To a report.
type Answer = Result<Renewed, ClientError>;

/// All keepers and the orders they follow.
struct Keepers {
    host: Arc<Host>,
    place: Place,
    orders_file: PathBuf,
    start: u64,
    seq: u64,
    orders: Option<HostOrders>,
    /// That of the orders, for those who wait for a change.
    revision: watch::Sender<u64>,
    leases: Vec<LeaseGrant>,
    /// The slot maps that came with the orders, by instance.
    routes: BTreeMap<String, Arc<Routes>>,
    /// Who may connect to instances.
    access: Rules,
    keepers: BTreeMap<NodeId, Handle<Instruction, NodeReport>>,
    proxies: Proxies,
    /// What the host needs certificates for.
    wishes: watch::Sender<Wishes>,
    draining: Draining,
    drills: Drills,
    cuts: Cuts,
    addresses: Addresses,
    listeners: Listeners,
    relays: Relays,
    instance_certificates: Arc<InstanceCertificates>,
    transfers: Transfers,
    disk_claims: DiskClaims,
    kept_writes: KeptWrites,
    companions: Companions,
    observers: Observers,
    upgrader: Option<Upgrader>,
    questions: Questions<Answer>,
    held: HeldOrders,
    logs: LogReader,
    idleness: Idleness,
    /// When the config servers last gave orders.
    heard: Tick,
    /// The cluster does not know this host any more.
    is_removed: bool,
    /// The last trouble with the config servers, logged once.
    trouble: Option<String>,
}

/// Proxies end first: what their clients have asked for is still answered. Then masters: they hand the last ops to their
/// replicas, which are still there to take them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Draining {
    No,
    Proxies,
    Masters,
    All,
}

impl Keepers {
    fn new(
        options: &Options,
        start: u64,
        orders: Option<HostOrders>,
        certificates: Option<Certificates>,
        client: Arc<Client>,
    ) -> Keepers {
        let host = Host {
            name: options.host.clone(),
            cluster: options.cluster,
            secret: options.secret.clone(),
            binary: options.binary.clone(),
            nodes_dir: options.nodes_dir.clone(),
            proxies_dir: options.proxies_dir.clone(),
            host_dir: options.host_dir.clone(),
            transfer_log: options.dir.join(TRANSFER_LOG),
            listen: options.listen,
            ports: Ports::new(options.ports.clone()),
            patience: options.patience,
            certificates,
            groups: Root::open(options.owns_cgroup),
            client,
            board: Arc::default(),
            urgent: Notify::new(),
        };
        let host = Arc::new(host);
        let mut keepers = Keepers {
            place: Place {
                zone: options.zone.clone(),
                region: options.region.clone(),
                address: Some(options.listen),
                port: None,
            },
            orders_file: options.dir.join(ORDERS_FILE),
            start,
            seq: 0,
            revision: watch::Sender::new(0),
            orders: None,
            leases: Vec::new(),
            routes: BTreeMap::new(),
            access: Rules::open(&options.dir),
            keepers: BTreeMap::new(),
            proxies: Proxies::new(Arc::clone(&host)),
            wishes: watch::Sender::new(Wishes::default()),
            draining: Draining::No,
            drills: Drills::open(&options.dir),
            cuts: Cuts::begin(&options.dir, options.cluster, options.listen),
            addresses: Addresses::open(Arc::clone(&host)),
            listeners: Listeners::default(),
            relays: Relays::new(options.cluster, options.secret.clone(), options.listen),
            instance_certificates: Arc::new(InstanceCertificates::open(
                &options.dir,
                &options.host,
            )),
            transfers: Transfers::begin(Arc::clone(&host)),
            disk_claims: DiskClaims::begin(options.nodes_dir.clone()),
            kept_writes: KeptWrites::new(&options.host_dir),
            companions: Companions::default(),
            observers: Observers::begin(Arc::clone(&host), start),
            upgrader: options.programs.clone().map(|it| Upgrader::begin(it, Arc::clone(&host))),
            host,
            questions: Questions::new(),
            held: HeldOrders::default(),
            logs: LogReader::default(),
            idleness: Idleness::default(),
            heard: Tick(0),
            is_removed: false,
            trouble: None,
        };
        if let Some(orders) = orders {
            keepers.hold(orders);
        }
        keepers
    }

    /// Makes these orders the present orders, with what only this host knows.
    fn hold(&mut self, orders: HostOrders) {
        let mut orders = orders::at_address(orders, self.host.listen);
        self.instance_certificates.adopt(&mut orders);
        self.orders = Some(orders);
        self.renew_routes();
    }

    /// Comes before [`Keepers::instruct`], because a new master or proxy needs the port of a relay.
    fn tend_relays(&mut self) {
        let is_there = self.draining == Draining::No && self.drills.outage(unix_ms()).is_none();
        let orders = self.orders.as_ref().filter(|_| is_there);
        self.relays.instruct(orders.map_or(&[], |orders| &orders.endpoints.relays));
    }

    /// Keepers for what is ordered and for every directory that is a node's.
    fn find_nodes(&mut self) -> io::Result<()> {
        let mut nodes: Vec<NodeId> = self.ordered().map(|order| order.node).collect();
        for entry in fs::read_dir(&self.host.nodes_dir)? {
            if let Some(node) = entry?.file_name().to_str().and_then(|name| name.parse().ok()) {
                nodes.push(node);
            }
        }
        for node in nodes {
            self.keeper(node);
        }
        Ok(())
    }

    fn ordered(&self) -> impl Iterator<Item = &NodeOrder> {
        self.orders.iter().flat_map(|orders| &orders.nodes)
    }

    fn keeper(&mut self, node: NodeId) {
        let host = Arc::clone(&self.host);
        self.keepers.entry(node).or_insert_with(|| supervisor::keep(node, host));
    }

    /// Ends the keepers of nodes that are removed, once the config servers have heard of it and order nothing more.
    fn forget_removed(&mut self) {
        let Some(orders) = &self.orders else { return };
        self.keepers.retain(|node, handle| {
            let is_ordered = orders.nodes.iter().any(|order| order.node == *node);
            let report = handle.report.borrow();
            let is_removed =
                report.as_ref().is_some_and(|report| report.process == ProcessState::Removed);
            is_ordered || !is_removed
        });
    }

    /// Tells every keeper what it should know now.
    fn instruct(&mut self) {
        let nodes: Vec<NodeId> = self.ordered().map(|order| order.node).collect();
        for node in nodes {
            self.keeper(node);
        }
        self.forget_removed();
        tell(&self.wishes, self.wishes());
        let revision = self.orders.as_ref().map_or(0, |orders| orders.revision);
        let hurry = self.ordered().any(|order| self.is_watched_closely(order));
        let loss = self.drills.loss(unix_ms());
        let is_leaving = self.draining != Draining::No;
        let known = (&self.routes, &self.access);
        let is_idle = self.idleness.may_renew && !is_leaving;
        self.proxies.instruct(
            self.orders.as_ref(),
            known,
            is_leaving,
            loss,
            is_idle.then_some(self.heard),
        );
        if let Some(orders) = &self.orders {
            self.transfers.instruct(&self.host, orders, &self.access);
        }
        let masters = self.ordered().filter_map(|order| {
            let report = self.keepers.get(&order.node)?.report.borrow();
            let report = report.as_ref().filter(|report| Companions::concern(order, report))?;
            Some((order.clone(), report.clone()))
        });
        let masters = Vec::from_iter(masters);
        self.companions.instruct(&self.host, &masters);
        for (node, handle) in &self.keepers {
            let order = self.ordered().find(|order| order.node == *node).cloned();
            let is_master = order.as_ref().is_some_and(|order| {
                matches!(order.role, Role::Master { .. } | Role::Fenced { .. })
            });
            let instruction = Instruction {
                assignment: Assignment {
                    revision,
                    heard: self.heard,
                    routes: order.as_ref().and_then(|o| self.routes.get(&o.instance)).cloned(),
                    access: order
                        .as_ref()
                        .and_then(|order| self.access.of(self.orders.as_ref(), &order.instance)),
                    needed: order.as_ref().map(|it| self.transfers.need(it)).unwrap_or_default(),
                    order: order.map(Arc::new),
                    lease: self.leases.iter().find(|lease| lease.node == *node).copied(),
                    question: self.orders.as_ref().and_then(|o| o.top_keys.get(node)).copied(),
                    hurry,
                    is_idle,
                    ending: false,
                },
                draining: match self.draining {
                    Draining::No | Draining::Proxies => false,
                    Draining::Masters => is_master,
                    Draining::All => true,
                },
                loss,
                restart: self.orders.as_ref().and_then(|it| it.program.as_ref()?.restart),
            };
            tell(&handle.instruction, instruction);
        }
    }

    /// What the host needs certificates for.
    fn wishes(&self) -> Wishes {
        let Some(orders) = &self.orders else { return Wishes::default() };
        let cluster = self.host.cluster;
        let nodes = orders.nodes.iter().filter(|order| order.role != Role::Removed);
        let nodes = nodes.map(|order| Name::node(cluster, order.node));
        let proxies = orders.proxies.iter().map(|order| Name::proxy(cluster, order.proxy));
        Wishes { trust: orders.trust.clone(), names: nodes.chain(proxies).collect() }
    }

    /// After other orders. A slot map that says the same as before stays the same.
    fn renew_routes(&mut self) {
        let ordered = self.orders.iter().flat_map(|orders| &orders.routes);
        let renewed = ordered.map(|(instance, routes)| {
            let held = self.routes.get(instance).filter(|held| ***held == *routes);
            (instance.clone(), held.cloned().unwrap_or_else(|| Arc::new(routes.clone())))
        });
        self.routes = renewed.collect();
    }

    /// Somebody's writes are held, or a master has died and the choice among its replicas wants their newest answers.
    fn is_watched_closely(&self, order: &NodeOrder) -> bool {
        if order.hurried {
            return true;
        }
        match &order.role {
            Role::Fenced { .. } => true,
            Role::Master { process, .. } => {
                let report = self.keepers.get(&order.node).map(|handle| handle.report.borrow());
                report.is_some_and(|report| {
                    report.as_ref().is_some_and(|report| report.process.proves_death_of(*process))
                })
            }
            Role::Wait | Role::Replica { .. } | Role::Stopped | Role::Killed | Role::Removed => {
                false
            }
        }
    }

    /// Addresses that go with their masters and proxies.
    fn tend_addresses(&mut self) {
        let brief = Brief {
            ordered: self.ordered().filter_map(vip::ordered).collect(),
            reports: self.keepers.values().map(|handle| handle.report.clone()).collect(),
            heard: self.heard,
            routed: self.orders.as_ref().map(|orders| orders.routed.clone()).unwrap_or_default(),
            proxy_vips: self.orders.as_ref().map(|it| it.proxy_vips.clone()).unwrap_or_default(),
            proxies: self.proxies.watch(),
        };
        self.addresses.instruct(brief);
    }

    /// As if the host had lost its power: nothing runs, and nobody hears of it.
    async fn be_gone(&mut self, left: Duration) {
        tracing::warn!(?left, "a drill: this host is as good as gone");
        self.tend_relays();
        self.instruct();
        self.observers.tell(None);
        sleep(left).await;
        tracing::warn!("the drill is over for this host");
        self.tend_relays();
        self.instruct();
    }

    /// Sends the report or its renewal. Returns the reported nonces.
    fn send_report(&mut self, client: &Arc<Client>) -> BTreeMap<NodeId, u64> {
        self.seq += 1;
        let reports = self.keepers.values().map(|handle| handle.report.borrow());
        let own = reports.filter_map(|report| report.as_ref().map(listeners::sockets)).flatten();
        self.listeners.look(own.chain(self.proxies.sockets()).chain(self.relays.sockets()), tick());
        let mut report = self.report();
        self.disk_claims.note(&report.nodes);
        let running = self.running(&report);
        report.program = self.upgrader.as_ref().map(|it| it.report(&running.processes));
        self.observers.tell(Some(running));
        let is_renewal = self.draining == Draining::No && self.idleness.judge(&mut report);
        let nonces = report.renewal().nonces;
        let certificates = Arc::clone(&self.instance_certificates);
        self.questions
            .ask(self.seq, self.held.send(Arc::clone(client), certificates, report, is_renewal));
        nonces
    }

    /// One report out, one set of orders in.
    async fn exchange(&mut self, client: &Arc<Client>) {
        let nonces = self.send_report(client);
        let host = Arc::clone(&self.host);
        let is_stranger = host.certificates.as_ref().is_some_and(Certificates::is_stranger);
        let answer = loop {
            tokio::select! {
                biased;
                (number, answer) = self.questions.answer() => {
                    if number == self.seq {
                        break answer;
                    }
                    // There was news since.
                    match answer {
                        Ok(Renewed::Orders(orders)) => _ = self.take(*orders),
                        Ok(Renewed::Leases(leases)) => self.take_leases(leases),
                        Err(_) => {}
                    }
                }
                // What is parked over there is out of date: say the news at once. The old question goes on, so that its
                // connection can be used again: news never wait for a handshake.
                () = host.urgent.notified() => {
                    self.idleness.may_renew = false;
                    self.instruct();
                    return sleep(PACE).await;
                }
            }
        };
        let trouble = match answer {
            Ok(Renewed::Leases(leases)) => {
                self.take_leases(leases);
                None
            }
            Ok(Renewed::Orders(orders)) => {
                let (cluster, servers) = (orders.cluster, orders.config_servers.clone());
                let (may_renew, is_taken) = (orders.may_renew, self.take(*orders));
                self.idleness.may_renew = may_renew && is_taken;
                if is_taken {
                    client.learn(&servers);
                } else if cluster == self.host.cluster {
                    client.turn_away();
                }
                None
            }
            // Another server may lead by now. A whole report follows at once.
            Err(_) if self.idleness.may_renew => {
                self.idleness.may_renew = false;
                self.instruct();
                None
            }
            Err(error) => {
                self.is_removed = error.code() == Some(ErrorCode::Removed);
                Some(error.to_string())
            }
        };
        let pause = if trouble.is_some() { RETRY } else { PACE };
        if trouble != self.trouble {
            match &trouble {
                // Nobody gives orders to it before it has its first certificate.
                Some(why) if is_stranger => tracing::debug!(why, "no orders yet"),
                Some(why) => tracing::warn!(why, "no orders from the config servers"),
                None => tracing::info!("config servers answer"),
            }
            self.trouble = trouble;
        }
        tokio::select! {
            () = sleep(pause), if !self.idleness.may_renew => {}
            fresh = timeout(NONCES_MAX, self.next_answers(&nonces)), if self.idleness.may_renew => {
                self.idleness.may_renew = fresh.is_ok();
            }
            () = host.urgent.notified() => host.urgent.notify_one(),
        }
    }

    /// Waits until each node has answered with another nonce. A lease counts from its nonce, so an old nonce is worth less.
    async fn next_answers(&self, nonces: &BTreeMap<NodeId, u64>) {
        for (node, handle) in &self.keepers {
            let Some(old) = nonces.get(node) else { continue };
            let nonce = |report: &NodeReport| report.state.as_ref().map(|state| state.nonce);
            drop(
                handle
                    .report
                    .clone()
                    .wait_for(|it| it.as_ref().and_then(nonce) != Some(*old))
                    .await,
            );
        }
    }

    fn take_leases(&mut self, leases: Vec<LeaseGrant>) {
        (self.leases, self.heard) = (leases, tick());
        self.instruct();
    }

    fn report(&self) -> HostReport {
        let agent = Agent {
            start: self.start,
            pid: std::process::id(),
            seq: self.seq,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            capabilities: Capabilities::ALL,
        };
        let reports = self.keepers.values().filter_map(|handle| handle.report.borrow().clone());
        let reports = reports.map(|it| self.companions.add_to(it));
        let nodes: Vec<NodeReport> = reports.filter(|report| self.has_something(report)).collect();
        let proxies = self.proxies.reports();
        let certificates = self.host.certificates.as_ref();
        HostReport {
            certificates: certificates
                .map(|held| held.in_use(&nodes, &proxies))
                .unwrap_or_default(),
            cluster: self.host.cluster,
            host: self.host.name.clone(),
            agent,
            place: self.place.clone(),
            revision: self.orders.as_ref().map_or(0, |orders| orders.revision),
            nodes,
            proxies,
            vips: Some(self.addresses.told()),
            listeners: self.listeners.told(tick()),
            time: Some(unix_ms()),
            isolation: Some(self.observers.isolation()),
            cut: self.cuts.report(),
            routes: self.orders.as_ref().map(orders::kept_routes).unwrap_or_default(),
            held_routes: self.orders.as_ref().map(orders::route_versions).unwrap_or_default(),
            held_access: self.access.versions(),
            held_nodes: None,
            program: None,
            is_idle: false,
            kept_instances: Some(self.kept_writes.instances.clone()),
        }
    }

    /// What runs here, by what is reported.
    fn running(&self, report: &HostReport) -> Running {
        let mut running = Running::default();
        for node in &report.nodes {
            running.add_node(self.ordered().find(|order| order.node == node.node), node);
        }
        let ordered = |proxy: ProxyId| {
            self.orders.iter().flat_map(|it| &it.proxies).find(|order| order.proxy == proxy)
        };
        for proxy in &report.proxies {
            running.add_proxy(ordered(proxy.proxy), proxy);
        }
        running
    }

    /// Whether the host has anything of the node, or should have. A person may have removed the directory of a node that no order names.
    fn has_something(&self, report: &NodeReport) -> bool {
        let is_wanted =
            |order: &NodeOrder| order.node == report.node && order.role != Role::Removed;
        let dir = || self.host.nodes_dir.join(report.node.to_string());
        report.process.running().is_some()
            || report.process == ProcessState::Removed
            || self.ordered().any(is_wanted)
            || !matches!(dir().try_exists(), Ok(false))
    }

    /// Takes orders unless they are foreign or stale.
    fn take(&mut self, mut orders: HostOrders) -> bool {
        if orders.cluster != self.host.cluster {
            tracing::error!(found = %orders.cluster, "orders of another cluster refused");
            return false;
        }
        let held = self.orders.as_ref().map_or(0, |orders| orders.revision);
        if orders.revision < held {
            tracing::debug!(revision = orders.revision, held, "stale orders dropped");
            return false;
        }
        self.heard = tick();
        if let Some(held) = &self.orders {
            orders::complete(&mut orders, held);
        }
        self.access.take(&mut orders);
        self.leases.clone_from(&orders.leases);
        if let Err(error) = self.drills.hear(orders.drill.as_ref(), unix_ms()) {
            tracing::error!(%error, "a drill is left out: it could not be written down");
        }
        self.cuts.order(orders.drill.as_ref());
        self.logs.instruct(&self.host, std::mem::take(&mut orders.logs));
        if let Some(upgrader) = &mut self.upgrader {
            upgrader.receive(orders.program.clone());
        }
        self.kept_writes.tidy(&orders, unix_ms());
        self.host.board.report_every(orders.metrics_seconds);
        let is_new = orders.revision > held;
        let held_servers = self.orders.as_ref().map(|orders| &orders.config_servers);
        if is_new || held_servers != Some(&orders.config_servers) {
            // Before anybody hears of them: an agent that crashed and went back to older orders could take a fence back.
            let (leases, jobs, drill, top_keys) = (Vec::new(), Vec::new(), None, BTreeMap::new());
            let keep = HostOrders { leases, jobs, drill, top_keys, ..orders.clone() };
            if let Err(error) = orders::save(&self.orders_file, &keep) {
                tracing::error!(%error, path = %self.orders_file.display(), "orders not saved");
            }
        }
        self.revision
            .send_if_modified(|known| std::mem::replace(known, orders.revision) != orders.revision);
        let held_relays = self.orders.as_ref().map(|held| &held.endpoints.relays);
        let has_other_relays = held_relays != Some(&orders.endpoints.relays);
        self.hold(orders);
        if has_other_relays {
            self.tend_relays();
        }
        self.instruct();
        true
    }

    /// Has the masters of this host move to other hosts before they end, as far as any can take over.
    async fn hand_over(&mut self, client: &Arc<Client>) {
        // Where all copies are here nobody can take over. Then nobody is asked, as the config servers may have ended before.
        let is_elsewhere = |node: NodeId| !self.keepers.contains_key(&node);
        let may_move = |order: &NodeOrder| {
            let Role::Master { set, .. } = &order.role else { return false };
            set.others(order.node).any(is_elsewhere)
        };
        if !self.ordered().any(may_move) {
            return;
        }
        let (asking, host) = (Arc::clone(client), self.host.name.clone());
        let asked = async move { timeout(HANDOVER_MAX, asking.leave_host(&host)).await };
        let mut asked = tokio::spawn(asked);
        // The config servers go by what is reported meanwhile.
        let answer = loop {
            tokio::select! {
                answer = &mut asked => break answer.expect("a question does not panic"),
                () = self.exchange(client) => {}
            }
        };
        match answer {
            Ok(Ok(())) => tracing::info!("masters that other hosts can take over have moved"),
            Ok(Err(error)) => {
                tracing::warn!(%error, "masters end here: others follow when that is known")
            }
            Err(_) => tracing::warn!("masters end here: nobody took over in time"),
        }
    }

    /// Ends all proxies, then all nodes, masters first, and returns when the last one is gone. Each end is reported at once,
    /// so that another node can take over.
    async fn drain(&mut self, client: &Arc<Client>) {
        for step in [Draining::Proxies, Draining::Masters, Draining::All] {
            self.draining = step;
            self.tend_relays();
            self.instruct();
            while !self.is_drained(step) {
                self.exchange(client).await;
            }
        }
        if !self.is_removed && self.trouble.is_none() {
            self.seq += 1;
            let report = self.report();
            if !matches!(timeout(FAREWELL, client.sync(&report)).await, Ok(Ok(_))) {
                tracing::debug!("the config servers may not know yet that all nodes have ended");
            }
        }
    }

    /// Whether those that are to end in this step have ended. One whose keeper is gone will not be heard of.
    fn is_drained(&self, step: Draining) -> bool {
        if step == Draining::Proxies {
            return self.proxies.are_gone();
        }
        self.keepers.values().all(|handle| {
            let leaves = step == Draining::All || handle.instruction.borrow().draining;
            !leaves || handle.task.is_finished() || is_gone(&handle.report.borrow())
        })
    }
}

fn is_gone(report: &Option<NodeReport>) -> bool {
    let process = report.as_ref().map(|report| &report.process);
    process.is_some_and(|process| !matches!(process, ProcessState::Running { .. }))
}

#[cfg(test)]
mod tests;
