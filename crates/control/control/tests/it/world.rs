//! Config servers on loopback, and an agent whose nodes are only told about.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use api::client::{Client, ClientError, LEADER_WAIT};
use api::{
    Agent, ChangeInstance, CreateInstance, Edition, HostOrders, HostReport, InstanceStatus,
    LeaseGrant, LinkState, MoveOrder, MoveState, MoveTask, NodePhase, NodeReport, NodeRole,
    NodeState, ProcessId, ProcessState, ProxyOrder, ProxyReport, ProxyState, Role, ShardStatus,
};
use base::{ClusterId, NodeId, UnixMs};
use control::{Members, Options, SentinelOptions, Server};
use tempfile::TempDir;
pub(crate) use testkit::wait::eventually_async as eventually;
use trust::{Authority, Credentials, Identity, Name, NewKey};

pub(crate) const CLUSTER: ClusterId = ClusterId(0xc1);
pub(crate) const SECRET: &str = "a secret";

/// Ports that no other test and no outgoing connection takes, also while a server restarts.
pub(crate) fn free_ports(count: usize) -> Vec<u16> {
    (0..count).map(|_| testkit::ports::free_address().port()).collect()
}

pub(crate) fn options(dir: &Path, server_id: u64, ports: &[u16]) -> Options {
    let address = |port: &u16| format!("127.0.0.1:{port}");
    let members: BTreeMap<u64, String> = (1..).zip(ports.iter().map(address)).collect();
    let listen: SocketAddr = members[&server_id].parse().expect("address");
    let members = Members::Founders(members);
    let (parent, dir) = (dir, dir.join(format!("config-{server_id}")));
    let sentinel = SentinelOptions::default();
    Options {
        dir,
        listen,
        server_id,
        members,
        seeds: Vec::new(),
        cluster: CLUSTER,
        secret: SECRET.into(),
        authority: Some(authority_file(parent)),
        sentinel,
        region_port: Some(0),
        probes: false,
        programs: None,
    }
}

pub(crate) fn now() -> UnixMs {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    UnixMs(u64::try_from(now.as_millis()).expect("before long"))
}

/// That of all clusters of this process.
pub(crate) fn authority() -> &'static Authority {
    static AUTHORITY: OnceLock<Authority> = OnceLock::new();
    AUTHORITY.get_or_init(|| Authority::create(CLUSTER, now()).expect("an authority"))
}

/// As the first `pollux up` leaves it.
fn authority_file(dir: &Path) -> PathBuf {
    let file = dir.join("authority.json");
    std::fs::write(&file, serde_json::to_vec(authority()).expect("JSON")).expect("written");
    file
}

/// What a process of that name would show; without a name only whom it believes.
pub(crate) fn credentials(authority: &Authority, name: Option<Name>) -> Arc<Credentials> {
    let own = name.map(|name| {
        let key = NewKey::generate().expect("a key");
        let issued = authority.issue(&name, &key.public(), &[], now()).expect("a certificate");
        key.certified(issued)
    });
    let authorities = vec![authority.certificate.clone()];
    let identity = Identity { cluster: CLUSTER, authorities, own };
    Credentials::new(identity).expect("credentials")
}

/// As the agent of host `h` calls, which may do what a person may.
pub(crate) fn client(ports: &[u16]) -> Client {
    agent_client(ports, "h")
}

pub(crate) fn agent_client(ports: &[u16], host: &str) -> Client {
    let client = client_with(ports, &credentials(authority(), Some(Name::agent(CLUSTER, host))));
    // In a group, a stall of the machine may cause an election at any time.
    if ports.len() > 1 { client.patient(LEADER_WAIT) } else { client }
}

pub(crate) fn client_with(ports: &[u16], credentials: &Arc<Credentials>) -> Client {
    let servers = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    Client::with(servers, CLUSTER, SECRET, Some(credentials))
}

/// For requests that no client of ours would make, with the certificate of `name`.
pub(crate) fn http(name: Name) -> reqwest::Client {
    let own = credentials(authority(), Some(name));
    let rules = trust::rules_for_http(Some(&own));
    let client = reqwest::Client::builder().no_proxy().tls_backend_preconfigured(rules);
    client.build().expect("http")
}

/// One server in a directory of its own.
pub(crate) struct Single {
    pub(crate) dir: TempDir,
    pub(crate) ports: Vec<u16>,
    pub(crate) server: Server,
    pub(crate) client: Client,
}

pub(crate) async fn single() -> Single {
    let dir = tempfile::tempdir().expect("tempdir");
    let ports = free_ports(1);
    let server = Server::start(options(dir.path(), 1, &ports)).await.expect("start");
    let client = client(&ports);
    leader(&client).await;
    Single { dir, ports, server, client }
}

/// One config server, and the host `h` that has joined it.
pub(crate) async fn single_with_host() -> (Single, Host) {
    let world = single().await;
    let mut host = Host::new("h");
    host.exchange(&world.client).await.expect("join");
    (world, host)
}

/// Restarts the only config server.
pub(crate) async fn with_new_leader(world: Single) -> Single {
    world.server.stop().await;
    let server = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect("again");
    leader(&world.client).await;
    Single { server, ..world }
}

/// Waits until requests that need a leader are answered.
pub(crate) async fn leader(client: &Client) {
    eventually("a leader", async || client.status().await.ok()).await;
}

pub(crate) fn instance(name: &str, replicas: u8, port: u16) -> CreateInstance {
    CreateInstance {
        name: name.into(),
        edition: if replicas == 0 { Edition::Single } else { Edition::Standard },
        replicas: Some(replicas),
        shards: None,
        proxies: None,
        port,
        bind: "127.0.0.1".into(),
        params: BTreeMap::new(),
        durability: base::Durability::Async,
        share_hosts: true,
        zones: Vec::new(),
        spec: None,
    }
}

/// A host whose nodes do at once as they are ordered.
pub(crate) struct Host {
    pub(crate) name: String,
    start: u64,
    seq: u64,
    nonce: u64,
    pids: u32,
    pub(crate) orders: HostOrders,
    pub(crate) nodes: BTreeMap<NodeId, NodeReport>,
    /// Epochs and instants of all leases that were handed out.
    pub(crate) leases: Vec<LeaseGrant>,
    /// Writes that the master takes with each exchange.
    pub(crate) writes: u64,
    /// Replicas receive nothing.
    pub(crate) cut: bool,
    /// Of the agent.
    pub(crate) capabilities: api::Capabilities,
}

impl Host {
    pub(crate) fn new(name: &str) -> Host {
        let orders = HostOrders::new(CLUSTER, 0);
        Host {
            name: name.into(),
            start: 1,
            seq: 0,
            nonce: 0,
            pids: 100,
            orders,
            nodes: BTreeMap::new(),
            leases: Vec::new(),
            writes: 0,
            cut: false,
            capabilities: api::Capabilities::ALL,
        }
    }

    pub(crate) fn report(&mut self) -> HostReport {
        self.seq += 1;
        let agent = Agent {
            start: self.start,
            pid: 1,
            seq: self.seq,
            version: env!("CARGO_PKG_VERSION").into(),
            capabilities: self.capabilities,
        };
        HostReport {
            revision: self.orders.revision,
            nodes: self.nodes.values().cloned().collect(),
            proxies: self.proxies(),
            ..HostReport::new(CLUSTER, &self.name, agent)
        }
    }

    /// They do as ordered as soon as the orders are here.
    fn proxies(&self) -> Vec<ProxyReport> {
        let report = |order: &ProxyOrder| ProxyReport {
            proxy: order.proxy,
            process: ProcessState::Running {
                process: ProcessId { pid: order.proxy.0, started: 1 },
            },
            state: Some(ProxyState {
                listens: Some(order.listen),
                routes: self.orders.routes.get(&order.instance).map_or(0, |routes| routes.version),
                settings: order.settings,
                access: Some(self.access_version(&order.instance)),
                ..ProxyState::default()
            }),
            error: None,
            last_exit: None,
        };
        self.orders.proxies.iter().map(report).collect()
    }

    /// Of the rules that the orders have for an instance.
    fn access_version(&self, instance: &str) -> u64 {
        self.orders.access.get(instance).map_or(0, |rules| rules.version)
    }

    /// Report in, orders out, orders carried out.
    pub(crate) async fn exchange(&mut self, client: &Client) -> Result<(), ClientError> {
        let report = self.report();
        self.orders = client.sync(&report).await?;
        assert_eq!(self.orders.secret, SECRET);
        self.leases.extend(self.orders.leases.iter().copied());
        self.obey();
        Ok(())
    }

    /// Exchanges until `done` says so.
    pub(crate) async fn until(
        &mut self,
        client: &Client,
        what: &str,
        mut done: impl FnMut(&ShardStatus) -> bool,
    ) -> ShardStatus {
        eventually(what, async || {
            // A change of the leader may cost an exchange.
            drop(self.exchange(client).await);
            let status = client.status().await.ok()?;
            let shard = status.instances.first()?.shards.first()?;
            done(shard).then(|| shard.clone())
        })
        .await
    }

    /// Asks for a change of an instance, and goes on reporting until that is answered.
    pub(crate) async fn change(
        &mut self,
        client: &Client,
        instance: &str,
        request: &ChangeInstance,
    ) -> Result<InstanceStatus, ClientError> {
        self.during(client, client.change_instance(instance, request)).await
    }

    /// Goes on reporting until `asking` has its answer, which may wait for what hosts do.
    pub(crate) async fn during<T>(
        &mut self,
        client: &Client,
        asking: impl Future<Output = T>,
    ) -> T {
        let mut asking = std::pin::pin!(asking);
        loop {
            tokio::select! {
                answer = &mut asking => return answer,
                _ = self.exchange(client) => {}
            }
        }
    }

    /// The process of the node is gone, as its agent sees it.
    pub(crate) fn kill(&mut self, node: NodeId) {
        let report = self.nodes.get_mut(&node).expect("a node of this host");
        let process = report.process.running().expect("it runs");
        report.process = ProcessState::Exited { process, code: None, signal: Some(9) };
        report.state = None;
    }

    /// Starts the node anew, with its data.
    pub(crate) fn restart(&mut self, node: NodeId, opid: u64, opid_epoch: u64) {
        self.pids += 1;
        let order = self.order(node);
        let mut state = NodeState::waiting(CLUSTER, order.shard, node, order.incarnation);
        state.takes_settings = true;
        state.opid = opid;
        state.opid_epoch = base::Epoch(opid_epoch);
        let report = self.nodes.get_mut(&node).expect("a node of this host");
        report.process =
            ProcessState::Running { process: ProcessId { pid: self.pids, started: 1 } };
        report.state = Some(state);
    }

    pub(crate) fn order(&self, node: NodeId) -> &api::NodeOrder {
        self.orders.nodes.iter().find(|order| order.node == node).expect("ordered")
    }

    fn obey(&mut self) {
        for order in self.orders.nodes.clone() {
            if let Entry::Vacant(place) = self.nodes.entry(order.node) {
                place.insert(absent(order.node));
                self.restart(order.node, 0, 0);
            }
            let revision = self.orders.revision;
            let access = self.access_version(&order.instance);
            let report = self.nodes.get_mut(&order.node).expect("just made");
            self.nonce += 1;
            obey_one(report, &order, self.nonce);
            report.revision = revision;
            if let Some(state) = &mut report.state {
                state.access = Some(access);
            }
        }
        self.write_and_replicate();
    }

    fn write_and_replicate(&mut self) {
        let mut masters: Vec<(u64, base::Epoch)> = Vec::new();
        for report in self.nodes.values_mut() {
            let Some(state) = &mut report.state else { continue };
            if state.role == NodeRole::Master {
                if !state.fenced && self.writes > 0 {
                    state.opid += self.writes;
                    state.opid_epoch = state.epoch;
                }
                masters.push((state.opid, state.opid_epoch));
            }
        }
        let [(opid, epoch)] = masters[..] else { return };
        for report in self.nodes.values_mut() {
            let Some(state) = &mut report.state else { continue };
            if state.role == NodeRole::Replica && !self.cut {
                (state.opid, state.opid_epoch) = (opid, epoch);
            }
        }
    }
}

pub(crate) fn absent(node: NodeId) -> NodeReport {
    let address = Some(format!("127.0.0.1:{}", 20_000 + node.0));
    NodeReport { address, ..NodeReport::absent(node) }
}

/// There is nothing to move, so each part of a move is done at once.
fn moved(order: &MoveOrder) -> MoveState {
    let stage = match &order.task {
        MoveTask::Give { fenced: true } => "fenced",
        MoveTask::Give { fenced: false } => "open",
        MoveTask::Take { .. } => "following",
        MoveTask::Drop => "done",
    };
    MoveState {
        id: order.id,
        task: order.task.name().to_owned(),
        stage: stage.to_owned(),
        keys: 0,
        keys_total: 0,
        op: 0,
        error: None,
    }
}

fn obey_one(report: &mut NodeReport, order: &api::NodeOrder, nonce: u64) {
    if order.role == Role::Removed {
        (report.process, report.state) = (ProcessState::Removed, None);
        return;
    }
    let Some(running) = report.process.running() else { return };
    if matches!(order.role, Role::Killed | Role::Stopped) {
        (report.process, report.state) = (ProcessState::Killed { process: running }, None);
        return;
    }
    let Some(state) = &mut report.state else { return };
    state.nonce = nonce;
    state.moves.clear();
    match &order.role {
        Role::Master { process, set, .. } | Role::Fenced { process, set, .. }
            if *process == running =>
        {
            (state.set_version, state.set_held) = (set.version, set.version);
            (state.role, state.phase) = (NodeRole::Master, NodePhase::Ready);
            state.epoch = order.epoch;
            state.endpoint_bound = true;
            state.fenced = matches!(order.role, Role::Fenced { .. });
            state.link = None;
            state.moves = order.moves.iter().map(moved).collect();
        }
        Role::Replica { .. } => {
            (state.role, state.phase) = (NodeRole::Replica, NodePhase::Ready);
            (state.epoch, state.followed) = (order.epoch, order.epoch);
            (state.endpoint_bound, state.fenced) = (false, false);
            state.link = Some(LinkState { up: true, ..LinkState::default() });
            state.readable = Some(format!("127.0.0.1:{}", 30_000 + order.node.0));
        }
        _ => {}
    }
}
