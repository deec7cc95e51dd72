//! The orders that a host holds: their file, and what of older ones stays valid beside newer ones.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::{fs, io};

use api::{HostOrders, MoveOrder, MoveTask, NodeOrder, ProxyOrder, Role};
use base::routes::Routes;
use base::{ClusterId, NodeId, ProxyId};

use crate::host::RunError;

/// Their name in the directory of the agent.
pub(crate) const ORDERS_FILE: &str = "orders.json";

pub(crate) fn save(path: &Path, orders: &HostOrders) -> io::Result<()> {
    base::file::replace(path, &serde_json::to_vec_pretty(orders)?)
}

/// The config servers that the agent of `dir` was told of last; none if it was told nothing yet. For other processes of the
/// host, which hear no orders.
pub fn told_config_servers(dir: &Path) -> Vec<String> {
    let bytes = fs::read(dir.join(ORDERS_FILE)).unwrap_or_default();
    serde_json::from_slice::<HostOrders>(&bytes)
        .map(|orders| orders.config_servers)
        .unwrap_or_default()
}

/// Orders of an earlier life. A file that cannot be read is no reason to stop: the config server has
/// the truth; one of another cluster is, because then the nodes are not ours either.
pub(crate) fn load(path: &Path, cluster: ClusterId) -> Result<Option<HostOrders>, RunError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(RunError::Directory { path: path.to_owned(), source }),
    };
    match serde_json::from_slice::<HostOrders>(&bytes) {
        Ok(orders) if orders.cluster == cluster => Ok(Some(orders)),
        Ok(orders) => Err(RunError::ForeignDirectory {
            path: path.to_owned(),
            found: orders.cluster,
            expected: cluster,
        }),
        Err(error) => {
            tracing::warn!(%error, path = %path.display(), "saved orders are not readable; waiting for new ones");
            Ok(None)
        }
    }
}

/// Adapts orders that were made for a former address of this host: a process keeps the addresses with which it starts.
pub(crate) fn at_address(mut orders: HostOrders, own: IpAddr) -> HostOrders {
    let Some(former) = orders.address.replace(own) else { return orders };
    orders.endpoints.relays.retain(|_| former == own);
    let readers = orders.nodes.iter_mut().flat_map(|order| &mut order.readers);
    readers.filter(|ip| **ip == former).for_each(|ip| *ip = own);
    let clients = orders.nodes.iter_mut().flat_map(|order| &mut order.client);
    let sockets = clients.chain(orders.proxies.iter_mut().map(|order| &mut order.listen));
    sockets.filter(|at| at.ip() == former).for_each(|at| at.set_ip(own));
    orders
}

/// Adds to `new` what stays valid of the orders held so far.
pub(crate) fn complete(new: &mut HostOrders, held: &HostOrders) {
    take_same_routes(new, held);
    spare_unknown(new, held);
    keep_proxies(new, held);
    keep_routes(new, held);
}

/// Slot maps that were not sent again, as those that are held still say what is true. The answer to another report may have renewed the one
/// that is named meanwhile: since that version the map has said the same.
fn take_same_routes(new: &mut HostOrders, held: &HostOrders) {
    for (instance, version) in std::mem::take(&mut new.same_routes) {
        let is_same = |routes: &&Routes| (version..=new.revision).contains(&routes.version);
        let routes = held.routes.get(&instance).filter(is_same);
        if let Some(routes) = routes {
            new.routes.insert(instance, Routes { version: new.revision, ..routes.clone() });
        }
    }
}

/// Nodes that the config servers cannot know of go on as they were ordered last, and so do the proxies of their instances.
fn spare_unknown(new: &mut HostOrders, held: &HostOrders) {
    let Some((first, last)) = new.unknown_nodes else { return };
    let is_named = |node: NodeId| new.nodes.iter().any(|order| order.node == node);
    let is_spared = |order: &&NodeOrder| {
        let is_unknown = (first..=last).contains(&order.node) && !is_named(order.node);
        is_unknown && order.role != Role::Removed
    };
    let nodes: Vec<NodeOrder> = held.nodes.iter().filter(is_spared).cloned().collect();
    let is_named = |proxy: ProxyId| new.proxies.iter().any(|order| order.proxy == proxy);
    let is_spared = |order: &&ProxyOrder| {
        nodes.iter().any(|node| node.instance == order.instance) && !is_named(order.proxy)
    };
    let proxies: Vec<ProxyOrder> = held.proxies.iter().filter(is_spared).cloned().collect();
    let archived = held.archived.iter();
    new.archived
        .extend(archived.filter(|(shard, _)| nodes.iter().any(|node| node.shard == **shard)));
    let is_spared = |(instance, _): &(&String, &u64)| {
        nodes.iter().any(|node| node.instance == **instance) && !new.access.contains_key(*instance)
    };
    for (instance, version) in held.same_access.iter().filter(is_spared) {
        new.same_access.entry(instance.clone()).or_insert(*version);
    }
    new.nodes.extend(nodes);
    new.proxies.extend(proxies);
}

/// Proxies go on where the config servers do not know whether there are any. Nobody else has their clients.
fn keep_proxies(new: &mut HostOrders, held: &HostOrders) {
    let is_kept = |order: &&ProxyOrder| {
        let is_named = new.proxies.iter().any(|named| named.proxy == order.proxy);
        new.unsure.contains(&order.instance) && !is_named
    };
    let proxies: Vec<ProxyOrder> = held.proxies.iter().filter(is_kept).cloned().collect();
    new.proxies.extend(proxies);
}

/// An instance for which the config servers have no slot map at present goes on with the one that it has. Slots on which commands are held
/// stay so: the config servers know an older state, and may have given them to another shard since. Nothing is copied or removed meanwhile.
///
/// A new instance may have the name of a deleted one. So the map is kept only for nodes of its shards, and for nodes that already
/// ran for this instance.
fn keep_routes(new: &mut HostOrders, held: &HostOrders) {
    for (instance, routes) in &held.routes {
        let runs = |order: &NodeOrder| {
            order.instance == *instance && !matches!(order.role, Role::Removed | Role::Stopped)
        };
        let is_of_node = |order: &NodeOrder| {
            let is_known = routes.shards.iter().any(|route| route.shard == order.shard)
                || held.nodes.iter().any(|former| former.node == order.node && runs(former));
            runs(order) && is_known
        };
        let is_of_proxy = |order: &ProxyOrder| order.instance == *instance;
        let is_here = new.nodes.iter().any(is_of_node) || new.proxies.iter().any(is_of_proxy);
        if !is_here || new.routes.contains_key(instance) {
            continue;
        }
        new.routes.insert(instance.clone(), routes.clone());
        for order in new.nodes.iter_mut().filter(|order| is_of_node(order)) {
            let former = held.nodes.iter().filter(|former| former.node == order.node);
            let moves = former.flat_map(|former| &former.moves);
            let is_given = |order: &&MoveOrder| matches!(order.task, MoveTask::Give { .. });
            order.moves = moves.filter(is_given).cloned().collect();
        }
    }
}

/// The slot maps that are left of older orders. Those of the config servers have the revision of their orders.
pub(crate) fn kept_routes(orders: &HostOrders) -> BTreeMap<String, Routes> {
    let kept = orders.routes.iter().filter(|(_, routes)| routes.version != orders.revision);
    kept.map(|(instance, routes)| (instance.clone(), routes.clone())).collect()
}

/// The versions of all slot maps that the host goes by.
pub(crate) fn route_versions(orders: &HostOrders) -> BTreeMap<String, u64> {
    let versions = orders.routes.iter();
    versions.map(|(instance, routes)| (instance.clone(), routes.version)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn orders(nodes: &[(u32, &str)], proxies: &[(u32, &str)], rest: &Value) -> HostOrders {
        let nodes = nodes.iter().map(|(node, instance)| {
            json!({"node": NodeId(*node), "shard": "shard-0", "instance": instance,
                   "incarnation": 1, "epoch": 1, "role": Role::Wait, "hash_seed": 0})
        });
        let proxies = proxies.iter().map(|(proxy, instance)| {
            json!({"proxy": ProxyId(*proxy), "instance": instance, "listen": "127.0.0.1:6379"})
        });
        let (nodes, proxies): (Vec<Value>, Vec<Value>) = (nodes.collect(), proxies.collect());
        let mut orders = json!({"revision": 1, "cluster": ClusterId(1), "secret": "",
                                "nodes": nodes, "proxies": proxies});
        for (name, value) in rest.as_object().unwrap() {
            orders[name] = value.clone();
        }
        serde_json::from_value(orders).unwrap()
    }

    #[test]
    fn what_the_config_servers_cannot_know_goes_on() {
        let rest = json!({
            "routes": {"old": {"version": 1, "shards": []}}, "archived": {"shard-0": {"after": 7}},
        });
        let held = orders(&[(1, "known"), (7, "old")], &[(1, "known"), (2, "old")], &rest);
        let mut new = orders(&[(1, "known")], &[], &json!({"unknown_nodes": ["node-5", "node-9"]}));
        complete(&mut new, &held);
        assert_eq!(new.nodes, held.nodes);
        assert_eq!(new.proxies, held.proxies[1..]);
        assert_eq!((&new.routes, &new.archived), (&held.routes, &held.archived));
        let mut new = orders(&[(1, "known")], &[], &json!({}));
        complete(&mut new, &held);
        assert_eq!((new.nodes.len(), new.proxies.len(), new.routes.len()), (1, 0, 0));
    }

    #[test]
    fn a_fence_stays_while_nobody_knows_which_shard_has_the_slots() {
        let routes = |version: u64| json!({"routes": {"a": {"version": version, "shards": []}}});
        let mut held = orders(&[(1, "a")], &[], &routes(1));
        let moves = json!([
            {"id": 7, "slots": "0-9", "do": "give", "fenced": true},
            {"id": 3, "slots": "10-19", "do": "drop"},
        ]);
        held.nodes[0].moves = serde_json::from_value(moves).unwrap();
        for (rest, expect) in [(json!({}), vec![7]), (routes(2), vec![])] {
            let mut new = orders(&[(1, "a")], &[], &rest);
            complete(&mut new, &held);
            let kept: Vec<u64> = new.nodes[0].moves.iter().map(|order| order.id).collect();
            assert_eq!(kept, expect);
        }
    }

    #[test]
    fn proxies_go_on_while_nobody_knows_whether_there_are_any() {
        let routes = json!({"routes": {"a": {"version": 1, "shards": []}}});
        let held = orders(&[(1, "a")], &[(1, "a"), (2, "b")], &routes);
        let mut new = orders(&[(1, "a")], &[], &json!({"unsure": ["a"]}));
        complete(&mut new, &held);
        assert_eq!(new.proxies, held.proxies[..1]);
        // A host that has nothing else of the instance.
        let held = orders(&[], &[(1, "a")], &routes);
        let mut new = orders(&[], &[], &json!({"unsure": ["a"]}));
        complete(&mut new, &held);
        assert_eq!((&new.proxies, &new.routes), (&held.proxies, &held.routes));
    }

    #[test]
    fn a_slot_map_that_is_still_true_gets_the_new_revision() {
        let held = json!({"routes": {
            "a": {"version": 3, "shards": []}, "b": {"version": 3, "shards": []},
        }});
        let held = orders(&[(1, "a"), (2, "b")], &[], &held);
        assert_eq!(route_versions(&held), BTreeMap::from([("a".into(), 3), ("b".into(), 3)]));
        // The answer to a report that named a newer map of `b`, which got lost.
        let same = json!({"same_routes": {"a": 3, "b": 4}});
        let mut new = orders(&[(1, "a"), (2, "b")], &[], &same);
        new.revision = 5;
        complete(&mut new, &held);
        assert_eq!(route_versions(&new), BTreeMap::from([("a".into(), 5), ("b".into(), 3)]));
        assert!(new.same_routes.is_empty(), "it is no matter for the file");
        assert_eq!(kept_routes(&new).into_keys().collect::<Vec<_>>(), ["b"]);
    }

    #[test]
    fn two_answers_may_name_the_same_slot_map() {
        let mut held =
            orders(&[(1, "a")], &[], &json!({"routes": {"a": {"version": 3, "shards": []}}}));
        for revision in [5, 6] {
            let mut new = orders(&[(1, "a")], &[], &json!({"same_routes": {"a": 3}}));
            new.revision = revision;
            complete(&mut new, &held);
            assert_eq!(new.routes["a"].version, revision);
            held = new;
        }
    }

    #[test]
    fn a_slot_map_stays_until_there_is_a_newer_one() {
        let routes = |version: u64| json!({"routes": {"a": {"version": version, "shards": []}}});
        let held = orders(&[(1, "a")], &[], &routes(1));
        for (rest, expect) in [(json!({}), 1), (routes(2), 2)] {
            let mut new = orders(&[], &[(1, "a")], &rest);
            new.revision = 2;
            complete(&mut new, &held);
            assert_eq!(new.routes["a"].version, expect);
            assert_eq!(
                kept_routes(&new).is_empty(),
                expect == 2,
                "it may be the only one that knows"
            );
        }
    }

    #[test]
    fn a_slot_map_does_not_pass_to_the_next_instance_of_that_name() {
        let routes = json!({"routes": {"a": {"version": 1, "shards": []}}});
        let held = orders(&[(1, "a"), (3, "restored")], &[(1, "a")], &routes);
        // Node 1 goes to the recycle bin. At the same time a new instance, or a restored one, may get the name.
        for nodes in [&[(1, "a")][..], &[(1, "a"), (2, "a")], &[(1, "a"), (3, "a")]] {
            let mut new = orders(nodes, &[], &json!({}));
            new.nodes[0].role = Role::Stopped;
            complete(&mut new, &held);
            assert!(new.routes.is_empty(), "{nodes:?}");
        }
    }
}
