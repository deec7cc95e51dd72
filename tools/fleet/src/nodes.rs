//! The reports of nodes and proxies that do at once as they are ordered.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;

use api::{
    Agent, Capabilities, HostOrders, HostReport, LinkState, MetricsReport, MetricsSample,
    NodeOrder, NodePhase, NodeReport, NodeRole, NodeState, ProcessId, ProcessState, ProxyOrder,
    ProxyReport, ProxyState, Role, Usage,
};
use base::metric::{Kind, METRICS};
use base::{ClusterId, UnixMs, clock};

use crate::{HOST_BYTES, Host, Seen, Shared};

/// Stand for a counter that grows with each report, for the revision of the newest orders, and for the time.
const COUNT: u64 = 7_777_777_777_001;
const REVISION: u64 = 7_777_777_777_002;
const TIME: u64 = 7_777_777_777_003;
const PLACEHOLDER: &str = "777777777700";
const DATA_BYTES: u64 = 100 << 20;

/// A JSON text, cut at its placeholders. Each part but the first begins with the last digit of its placeholder.
#[derive(Debug)]
pub(crate) struct Template(Vec<String>);

impl Template {
    fn of(text: &serde_json::Result<String>) -> Template {
        let text = text.as_ref().expect("plain data always has a JSON form");
        Template(text.split(PLACEHOLDER).map(str::to_owned).collect())
    }

    pub(crate) fn filled(&self, count: u64, revision: u64) -> String {
        let (time, mut text) = (clock::unix_ms().0, self.0[0].clone());
        for part in &self.0[1..] {
            let number = match part.as_bytes()[0] {
                b'1' => count,
                b'2' => revision,
                _ => time,
            };
            _ = write!(text, "{number}{}", &part[1..]);
        }
        text
    }
}

fn running(number: u32) -> ProcessState {
    ProcessState::Running { process: ProcessId { pid: number + 2, started: 1 } }
}

pub(crate) fn report(shared: &Shared, host: &Host, orders: &HostOrders) -> Template {
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let agent = Agent { start: 1, pid: 1, seq: COUNT, version, capabilities: Capabilities::ALL };
    let sharded = orders.nodes.iter().filter(|it| it.client.is_some()).map(|it| &it.instance);
    let sharded = sharded.chain(orders.proxies.iter().map(|it| &it.instance));
    Template::of(&serde_json::to_string(&HostReport {
        place: host.place.clone(),
        revision: REVISION,
        time: Some(UnixMs(TIME)),
        nodes: orders.nodes.iter().map(|order| node(shared, host, order)).collect(),
        proxies: orders.proxies.iter().map(proxy).collect(),
        held_routes: sharded.map(|instance| (instance.clone(), REVISION)).collect(),
        held_nodes: orders.nodes_version,
        kept_instances: Some([].into()),
        ..HostReport::new(orders.cluster, &host.name, agent)
    }))
}

fn node(shared: &Shared, host: &Host, order: &NodeOrder) -> NodeReport {
    let absent = NodeReport {
        revision: REVISION,
        instance: Some(order.instance.clone()),
        ..NodeReport::absent(order.node)
    };
    match order.role {
        Role::Removed => NodeReport { process: ProcessState::Removed, ..absent },
        Role::Stopped | Role::Killed => absent,
        _ => NodeReport {
            process: running(order.node.0),
            address: host
                .place
                .address
                .map(|ip| format!("{ip}:{}", 40_000 + order.node.0 % 20_000)),
            state: Some(state(shared, shared.joined.cluster, order)),
            ..absent
        },
    }
}

fn state(shared: &Shared, cluster: ClusterId, order: &NodeOrder) -> NodeState {
    let waiting = NodeState {
        epoch: order.epoch,
        nonce: COUNT,
        turns: COUNT,
        routes: if order.client.is_some() { REVISION } else { 0 },
        usage: Some(Usage {
            base_bytes: 2 << 20,
            data_bytes: DATA_BYTES,
            keys: 500_000,
            keys_with_expiry: 0,
        }),
        capabilities: Capabilities::ALL,
        takes_settings: true,
        ..NodeState::waiting(cluster, order.shard, order.node, order.incarnation)
    };
    match &order.role {
        Role::Master { set, .. } | Role::Fenced { set, .. } => NodeState {
            role: NodeRole::Master,
            phase: NodePhase::Ready,
            fenced: matches!(order.role, Role::Fenced { .. }),
            lease_ms_left: Some(1500),
            endpoint_bound: true,
            set_version: set.version,
            set_held: set.version,
            ..waiting
        },
        Role::Replica { address, .. } => {
            let up = !shared.is_lost(address.parse().ok().map(|it: SocketAddr| it.ip()));
            let link = LinkState {
                up,
                silent_ms: Some(if up { 0 } else { 2000 }),
                ..LinkState::default()
            };
            NodeState {
                role: NodeRole::Replica,
                phase: NodePhase::Ready,
                followed: order.epoch,
                link: Some(link),
                ..waiting
            }
        }
        Role::Wait | Role::Stopped | Role::Killed | Role::Removed => waiting,
    }
}

fn proxy(order: &ProxyOrder) -> ProxyReport {
    let state = ProxyState {
        listens: Some(order.listen),
        routes: REVISION,
        settings: order.settings,
        capabilities: Capabilities::ALL,
        ..ProxyState::default()
    };
    ProxyReport {
        proxy: order.proxy,
        process: running(order.proxy.0),
        state: Some(state),
        error: None,
        last_exit: None,
    }
}

pub(crate) fn note_masters(orders: &HostOrders, seen: &mut Seen) {
    let masters = orders.nodes.iter().filter_map(|order| match &order.role {
        Role::Master { set, .. } => Some((order.shard, set.members.len() > 1)),
        _ => None,
    });
    let masters = BTreeMap::from_iter(masters);
    seen.complete = masters.values().filter(|is_complete| **is_complete).count();
    seen.masters = masters.into_keys().collect();
}

/// About as many values as a busy node has, and none that raises an alarm.
pub(crate) fn metrics(host: &Host, orders: &HostOrders) -> Template {
    let counters = [
        "commands_read",
        "commands_write",
        "hits",
        "misses",
        "bytes_in",
        "bytes_out",
        "ops",
        "cpu_us",
        "connections",
    ];
    let histograms = METRICS.iter().filter(|metric| metric.kind == Kind::Histogram);
    let buckets =
        histograms.flat_map(|metric| (8..20).map(|bucket| format!("{}/{bucket}", metric.name)));
    let mut of_process = BTreeMap::from_iter(
        counters.map(str::to_owned).into_iter().chain(buckets).map(|it| (it, COUNT)),
    );
    let gauges = [
        ("keys", 500_000),
        ("clients", 20),
        ("clients_limit", 10_000),
        ("memory_used_bytes", DATA_BYTES),
    ];
    of_process.extend(gauges.map(|(name, value)| (name.to_owned(), value)));
    let of_host = [
        ("host_cpus", 16),
        ("host_memory_bytes", HOST_BYTES),
        ("host_memory_available_bytes", HOST_BYTES - 2 * DATA_BYTES * orders.nodes.len() as u64),
        ("disk_bytes", 16 * HOST_BYTES),
        ("disk_free_bytes", 15 * HOST_BYTES),
    ];
    let of_host = (
        format!("host/{}", host.name),
        of_host.map(|(name, value)| (name.to_owned(), value)).into(),
    );
    let processes = orders
        .nodes
        .iter()
        .map(|it| it.node.to_string())
        .chain(orders.proxies.iter().map(|it| it.proxy.to_string()));
    let samples = processes.map(|subject| (subject, of_process.clone())).chain([of_host]);
    let samples =
        samples.map(|(subject, values)| MetricsSample { subject, process: 1, values }).collect();
    Template::of(&serde_json::to_string(&MetricsReport {
        cluster: orders.cluster,
        host: host.name.clone(),
        at_ms: UnixMs(TIME),
        samples,
    }))
}
