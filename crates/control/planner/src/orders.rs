//! Turns the desired state into the orders for one host. Pure: orders depend on nothing but the state, so that
//! equal revisions mean equal orders. The [`answer`] to a report adds the parts that follow from the reports.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use api::{
    ArchivePlace, EndpointOrders, HostOrders, HostReport, NodeOrder, NodeReport, ProcessState,
    ProxyOrder, Role, Seed, TrustOrder,
};
use base::{NodeId, Tick};
use protocol::parameters::capability_of;

use crate::drills::ServerSockets;
use crate::edition::model::Conversion;
use crate::global::kept_log;
use crate::mastership::routed;
use crate::mastership::switchover::fence_timeout_ms;
use crate::observed::Observed;
use crate::placement::model::Proxy;
use crate::state::{Instance, Mastership, Node, Shard, State, SwitchoverPhase};
use crate::upgrades::model::Service;
use crate::{access, backups, drills, migration, resharding, upgrades};

const NAMES_COUNT_MAX: usize = 64;

/// The answer to a report, without the fields that only the config server knows: its secret, its peers and the leases.
/// The config server also adds the orders for nodes, which are [`known_to`], [`follow_reports`] and [`removals`].
pub fn answer(
    desired: &State,
    observed: &mut Observed,
    report: &HostReport,
    servers: &ServerSockets,
    now: Tick,
) -> HostOrders {
    let host = &report.host;
    let maps = observed.slot_maps.for_agent(desired, host, &report.held_routes);
    let access = access::for_agent(desired, host, &report.held_access);
    HostOrders {
        proxies: proxy_orders(desired, host),
        address: desired.hosts.get(host).and_then(|host| host.place.address),
        routed: routed::addresses(desired, host),
        proxy_vips: routed::proxy_vips(desired, host),
        routes: maps.new,
        same_routes: maps.same,
        access: access.new,
        same_access: access.same,
        drill: drills::order(desired, observed, host, servers, now),
        top_keys: observed.top_keys.wanted(desired, host),
        unknown_nodes: desired.unknown_nodes,
        unsure: desired.unsure.clone(),
        gone_instances: gone_instances(desired, report.kept_instances.iter().flatten()),
        instances: if report.kept_instances.is_none() { instance_names(desired) } else { None },
        capabilities: desired.capabilities.common,
        program: upgrades::plan::order(desired, &Service::Agent(host.clone())),
        jobs: observed.work.tasks_of(host),
        archived: backups::needs(desired, observed, host),
        ..HostOrders::new(report.cluster, desired.revision)
    }
}

/// The relays and the certificates of a host. `zone`: the DNS zone of the config servers.
pub fn for_endpoints(desired: &State, host: &str, zone: Option<&str>) -> EndpointOrders {
    EndpointOrders {
        relays: crate::placement::relays::orders(desired, host),
        certificates: crate::certificates::instances::orders(desired, host, zone),
    }
}

/// Sets the parts of these orders that follow from the reports. Returns whether any part has changed.
pub fn follow_reports(
    desired: &State,
    observed: &Observed,
    nodes: &mut [NodeOrder],
    now: Tick,
) -> bool {
    nodes.iter_mut().fold(false, |has_changed, order| {
        has_changed
            | backups::follow_reports(desired, observed, order, now)
            | kept_log::confirm(desired, observed, order, now)
    })
}

/// The [`orders`] for the reporting host, as far as its agent knows their parameters.
pub fn known_to(desired: &State, report: &HostReport) -> Vec<NodeOrder> {
    orders(desired, &report.host).into_iter().map(|it| for_agent(it, &report.agent)).collect()
}

/// The orders for all nodes of a host, by node.
pub fn orders(desired: &State, host: &str) -> Vec<NodeOrder> {
    let order = |node: &Node| {
        let shard = desired.shards.get(&node.shard)?;
        let instance = desired.instances.get(&shard.instance)?;
        let client = desired.own_port(node);
        let (endpoint, readers) = match client {
            // There it has its clients as a replica as well.
            Some(client) => (client.to_string(), None),
            None => endpoint_and_readers(desired, instance, node),
        };
        let role = match instance.deleting || node.retired {
            true => Role::Removed,
            false => role(desired, shard, node, endpoint),
        };
        let (moves, hurried) = resharding::orders(desired, shard);
        let global = crate::global::orders::shard_order(desired, shard).map(Box::new);
        let archive_place =
            desired.timeline_of(instance).filter(|_| Option::is_some(&global)).map(|timeline| {
                ArchivePlace { store: desired.backups_of(&instance.name).policy.store, timeline }
            });
        Some(NodeOrder {
            node: node.id,
            shard: shard.id,
            instance: instance.name.clone(),
            incarnation: node.incarnation,
            epoch: shard.epoch,
            role,
            params: desired.params_of_nodes(instance),
            users: instance.settings.users.clone(),
            settings: Some(instance.settings.version),
            hash_seed: shard.hash_seed,
            had_data: node.had_data,
            verify: match shard.master() == Some(node.id) && shard.is_verifying {
                true => shard.verify_order,
                false => 0,
            },
            readers,
            client,
            endpoint: endpoint_of_master(desired, instance, shard),
            remote_nodes: remote_nodes(desired, shard, node),
            source: desired.sources.get(&instance.name).cloned(),
            moves,
            hurried: hurried || shard.awaited_successor() == Some(node.id),
            archive: backups::order(desired, instance, shard, node),
            seed: seed(desired, shard, node),
            global,
            archive_place,
            reservation: migration::orders::reservation(desired, &instance.name),
            migration: migration::orders::process(desired, instance, node.id),
            capabilities: for_nodes(desired.capabilities.common),
        })
    };
    desired.nodes_of(host).filter_map(order).chain(at_rest(desired, host)).collect()
}

/// The committed capabilities that nodes ask for. A cluster that has committed no set has either just been founded by this
/// version, or has no search at all. So the first index of a new cluster does not depend on the moment of that commit.
fn for_nodes(common: api::Capabilities) -> api::Capabilities {
    let asked = api::Capabilities::from(api::Capability::UnicodeSearch);
    if common.is_empty() || common.has(asked) { asked } else { api::Capabilities::NONE }
}

/// Leaves out the parameters with which the nodes of an older agent would not start. Proxies skip unknown parameters.
pub fn for_agent(mut order: NodeOrder, agent: &api::Agent) -> NodeOrder {
    order.params.retain(|name, value| {
        capability_of(name, value).is_none_or(|it| agent.capabilities.has(it))
    });
    order
}

/// The nodes of the shard that are known to be in another zone than `node`.
fn remote_nodes(desired: &State, shard: &Shard, node: &Node) -> Vec<NodeId> {
    let own = desired.zone_of(node);
    let is_remote = |other: &NodeId| {
        let zone = desired.nodes.get(other).map_or("", |other| desired.zone_of(other));
        !own.is_empty() && !zone.is_empty() && zone != own
    };
    shard.nodes.iter().copied().filter(is_remote).collect()
}

/// What the first node of a restored shard begins with. The others fetch it from there.
fn seed(desired: &State, shard: &Shard, node: &Node) -> Option<Seed> {
    let is_first = shard.in_sync.contains(&node.id) && !node.had_data;
    desired.seeds.get(&shard.id).filter(|_| is_first).cloned()
}

/// Nodes of deleted instances that can come back: no process, and the data stays.
fn at_rest<'a>(desired: &'a State, host: &'a str) -> impl Iterator<Item = NodeOrder> {
    desired.deleted_on(host).flat_map(move |(_, gone)| {
        let nodes = gone.nodes.iter().filter(move |node| node.host == host);
        nodes.map(move |node| NodeOrder {
            shard: node.shard,
            instance: gone.instance.name.clone(),
            incarnation: node.incarnation,
            had_data: node.had_data,
            ..NodeOrder::bare(node.id, Role::Stopped)
        })
    })
}

/// Where the node has the clients of the instance as master, and at which address readers as a replica.
fn endpoint_and_readers(
    desired: &State,
    instance: &Instance,
    node: &Node,
) -> (String, Option<IpAddr>) {
    if let Some(endpoint) = instance.fixed().filter(|endpoint| endpoint.is_vip) {
        // That one is for the master alone.
        let host = desired.hosts.get(&node.host);
        return (endpoint.to_string(), host.and_then(|host| host.place.address));
    }
    // Beside the endpoint: who reaches the one reaches the other.
    let address = desired.address_on(instance, &node.host);
    (desired.endpoint_on(instance, &node.host), address.map(|address| address.ip()))
}

/// Where clients reach the master, or a proxy. A master that listens on all addresses of its host is reached at that of its node.
fn endpoint_of_master(desired: &State, instance: &Instance, shard: &Shard) -> Option<SocketAddr> {
    let mut endpoint: SocketAddr = desired.endpoints(instance).first()?.parse().ok()?;
    let master = shard.mastership.holder().and_then(|(master, _)| desired.nodes.get(&master));
    let address = master.and_then(|master| master.address.as_ref()?.parse::<SocketAddr>().ok());
    if endpoint.ip().is_unspecified()
        && let Some(address) = address
    {
        endpoint.set_ip(address.ip());
    }
    Some(endpoint)
}

/// The orders for all proxies of a host, by proxy. Those of an instance that is `unsure` go on as they were ordered last.
pub fn proxy_orders(desired: &State, host: &str) -> Vec<ProxyOrder> {
    let order = |proxy: &Proxy| {
        let is_sure = |it: &&Instance| !it.deleting && !desired.unsure.contains(&it.name);
        let instance = desired.instances.get(&proxy.instance).filter(is_sure)?;
        if desired.conversions.get(&instance.name) == Some(&Conversion::ToStandard) {
            return None;
        }
        let mut params = desired.params_of_proxies(instance);
        // As in redis.conf, `-` marks an address that the host may lack. Users cannot set `bind` for an instance.
        params.extend(instance.vip().map(|address| ("bind".to_owned(), format!("-{address}"))));
        Some(ProxyOrder {
            proxy: proxy.id,
            instance: instance.name.clone(),
            listen: desired.address_on(instance, host)?,
            params,
            users: instance.settings.users.clone(),
            settings: instance.settings.version,
        })
    };
    desired.proxies_on(host).filter_map(order).collect()
}

/// Orders to remove the deleted nodes that a host still has, after a silence or on an older disk. These depend on its report as well.
///
/// Only for nodes that are known to be deleted. One that the state merely does not know may hold the only copy of its data: that of a
/// host that was taken for lost, or of an instance that was created after the backup that is now the state.
/// For the same reason, a retired node stays while its shard has no master.
pub fn removals(desired: &State, report: &HostReport) -> Vec<NodeOrder> {
    let former_shard = |node: NodeId| desired.shards.get(desired.retired_from.get(&node)?);
    let is_left = |told: &&NodeReport| {
        desired.deleted_nodes.get(&told.node) == Some(&report.host)
            && told.process != ProcessState::Removed
            && former_shard(told.node).is_none_or(|shard| shard.master().is_some())
    };
    let removed = |told: &NodeReport| NodeOrder::bare(told.node, Role::Removed);
    report.nodes.iter().filter(is_left).map(removed).collect()
}

/// The names among `kept` that no instance has, not even in the recycle bin.
fn gone_instances<'a>(desired: &State, kept: impl Iterator<Item = &'a String>) -> BTreeSet<String> {
    let is_gone = |name: &&String| {
        desired.instances.get(*name).is_none_or(|instance| instance.deleting)
            && desired.recycle_bin.values().all(|gone| gone.instance.name != **name)
    };
    kept.filter(is_gone).cloned().collect()
}

/// The instances whose data hosts may keep, for an older agent. `None`: the list is too long for each answer.
fn instance_names(desired: &State) -> Option<BTreeSet<String>> {
    let living = desired.instances.values().filter(|instance| !instance.deleting);
    let deleted = desired.recycle_bin.values().map(|gone| &gone.instance);
    let is_short = desired.instances.len() + desired.recycle_bin.len() <= NAMES_COUNT_MAX;
    is_short.then(|| living.chain(deleted).map(|instance| instance.name.clone()).collect())
}

/// By whom the processes of all hosts know each other; `None` until that is decided.
pub fn trust_order(desired: &State) -> Option<TrustOrder> {
    let signer = desired.trust.signer()?.fingerprint().ok()?;
    Some(TrustOrder { authorities: desired.trust.certificates(), signer })
}

fn role(desired: &State, shard: &Shard, node: &Node, endpoint: String) -> Role {
    let set = shard.set(desired.durability_of(shard));
    match shard.mastership {
        Mastership::Vacant => Role::Wait,
        Mastership::Held { node: master, process } if master == node.id => {
            match shard.switchover.map(|switchover| switchover.phase) {
                Some(SwitchoverPhase::Fence { .. }) => {
                    let timeout_ms = fence_timeout_ms(&desired.timing);
                    Role::Fenced { endpoint, process, timeout_ms, set }
                }
                Some(SwitchoverPhase::CatchUp) | None => Role::Master { endpoint, process, set },
            }
        }
        Mastership::Ending { node: master, .. } if master == node.id => Role::Killed,
        // While a mastership ends its replicas go on following: what the old master still sends is not lost.
        Mastership::Held { node: master, .. } | Mastership::Ending { node: master, .. } => {
            match desired.nodes.get(&master).and_then(|master| master.address.clone()) {
                Some(address) => Role::Replica { master, address },
                None => Role::Wait,
            }
        }
    }
}
