//! The slot maps that nodes and proxies of the cluster edition go by. Pure, and made of the desired state alone, as all orders.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use api::Edition;
use base::SlotSet;
use base::routes::{FormerRoute, NodeRoute, Routes, ShardRoute};

use crate::edition::model::Conversion;
use crate::state::{Instance, Node, Shard, State};

/// Those of all instances that have nodes or proxies on `host`, by name, for an agent that holds none yet.
pub fn routes(desired: &State, host: &str) -> BTreeMap<String, Routes> {
    SlotMaps::default().for_agent(desired, host, &BTreeMap::new()).new
}

/// The slot maps of all instances, as a leader remembers them: with hundreds of shards they are large, and an agent that reports ten
/// times a second needs them only when they say something else.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlotMaps {
    /// That of the state from which they were made last.
    revision: Option<u64>,
    /// By instance. The version is the first revision, as far as this leader knows, since which the map has said the same.
    maps: BTreeMap<String, Routes>,
}

/// What an agent is told of the slot maps of its host, by instance.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlotMapNews {
    /// Those that it lacks.
    pub new: BTreeMap<String, Routes>,
    /// Versions that it holds, and that say what is true now.
    pub same: BTreeMap<String, u64>,
}

impl SlotMaps {
    /// `held`: the versions that the agent of `host` has.
    pub fn for_agent(
        &mut self,
        desired: &State,
        host: &str,
        held: &BTreeMap<String, u64>,
    ) -> SlotMapNews {
        self.renew(desired);
        let mut news = SlotMapNews::default();
        for name in instances_on(desired, host) {
            let Some(routes) = self.maps.get(name) else { continue };
            let is_good = |held: &&u64| (routes.version..=desired.revision).contains(*held);
            if let Some(version) = held.get(name).filter(is_good) {
                news.same.insert(name.to_owned(), *version);
            } else {
                let routes = Routes { version: desired.revision, ..routes.clone() };
                news.new.insert(name.to_owned(), routes);
            }
        }
        news
    }

    fn renew(&mut self, desired: &State) {
        if self.revision == Some(desired.revision) {
            return;
        }
        let mut known = std::mem::take(&mut self.maps);
        for instance in desired.instances.values().filter(|instance| !instance.deleting) {
            let Some(routes) = of_instance(desired, instance) else { continue };
            let same = known.remove(&instance.name).filter(|known| known.is_same(&routes));
            self.maps.insert(instance.name.clone(), same.unwrap_or(routes));
        }
        self.revision = Some(desired.revision);
    }
}

/// Names of the instances that have nodes or proxies on the host.
pub(crate) fn instances_on<'a>(desired: &'a State, host: &'a str) -> BTreeSet<&'a str> {
    let of_nodes = desired.nodes_of(host).filter_map(|node| desired.shards.get(&node.shard));
    let of_nodes = of_nodes.map(|shard| shard.instance.as_str());
    let of_proxies = desired.proxies_on(host).map(|proxy| proxy.instance.as_str());
    of_nodes.chain(of_proxies).collect()
}

/// A state that comes from a backup does not know the masters at first, though these serve. Until it knows all of an instance there is no
/// map for it: everybody goes on with the one that he has.
fn of_instance(desired: &State, instance: &Instance) -> Option<Routes> {
    let version = desired.revision;
    if desired.unsure.contains(&instance.name) {
        return None;
    }
    if instance.edition != Edition::Cluster {
        // Its nodes may still go by routes of the time when it had proxies.
        let had_proxies = desired.conversions.get(&instance.name) == Some(&Conversion::HadProxies);
        return had_proxies.then(|| Routes {
            version,
            former: former(desired, instance),
            ..Routes::default()
        });
    }
    // Clients that ask all shards would wait for the master of one that has nothing yet.
    let has_slots = |shard: &&Shard| !shard.slots.is_empty();
    let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id)).filter(has_slots);
    is_known(desired, instance).then(|| Routes {
        version,
        shards: shards.map(|shard| of_shard(desired, shard)).collect(),
        moving: moving(desired, instance),
        former: former(desired, instance),
    })
}

/// A shard that is gone without a known end is left out, so readers that need its log get a gap.
fn former(desired: &State, instance: &Instance) -> Vec<FormerRoute> {
    let routes = instance.former_shards.iter().map(|(id, former)| FormerRoute {
        shard: *id,
        last_change: former.end.map(|end| end.last_change),
        is_gone: !desired.shards.contains_key(id),
        master: desired.shards.get(id).and_then(|shard| of_shard(desired, shard).master),
    });
    routes.filter(|it| !it.is_gone || it.last_change.is_some()).collect()
}

/// Slots that are copied to another shard. Proxies have to know long before the commands on them are held.
fn moving(desired: &State, instance: &Instance) -> SlotSet {
    let moves = desired.moves.values().filter(|one| instance.shards.contains(&one.from));
    moves.flat_map(|one| one.slots.iter()).collect()
}

/// Whether it is known which shard of the instance has which slots, and who leads it.
pub(crate) fn is_known(desired: &State, instance: &Instance) -> bool {
    let mut shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    // A shard without slots is no matter to clients.
    let is_settled = |shard: &Shard| !shard.unsettled || shard.slots.is_empty();
    // After a takeover the old maps name masters that are lost, and a shard without a copy must not hold up the others.
    let is_taken_over = desired.is_taken_over(&instance.name);
    !desired.unsure.contains(&instance.name) && (is_taken_over || shards.all(is_settled))
}

fn of_shard(desired: &State, shard: &Shard) -> ShardRoute {
    let route = |node: &Node| route(desired, node);
    let holder = shard.mastership.holder().map(|(node, _)| node);
    // Others are dead, or too far behind to be read from.
    let replicas =
        shard.nodes.iter().filter(|id| Some(**id) != holder && shard.in_sync.contains(id));
    let replicas = replicas.filter_map(|id| desired.nodes.get(id));
    ShardRoute {
        shard: shard.id,
        slots: shard.slots.clone(),
        master: shard.master().and_then(|id| desired.nodes.get(&id)).and_then(route),
        replicas: replicas.filter_map(route).collect(),
    }
}

/// `None`: it is not known yet where the node is.
pub(crate) fn route(desired: &State, node: &Node) -> Option<NodeRoute> {
    let address: SocketAddr = node.address.as_ref()?.parse().ok()?;
    Some(NodeRoute {
        node: node.id,
        incarnation: node.incarnation,
        host: node.host.clone(),
        address,
        client: desired.own_port(node)?,
    })
}
