//! The hosts that a change of the state concerns.

use std::collections::BTreeSet;

use api::Edition;
use base::ShardId;

use crate::state::State;

impl State {
    /// The hosts of all nodes and proxies whose instance, shard or slot map differs from `before`, an earlier copy of this state.
    /// Changes of the whole cluster, such as a new authority, name no host.
    pub fn hosts_concerned<'a>(&'a self, before: &'a State) -> BTreeSet<&'a str> {
        let mut hosts = self.hosts_of_unshared(before);
        hosts.append(&mut before.hosts_of_unshared(self));
        hosts
    }

    fn hosts_of_unshared<'a>(&'a self, other: &'a State) -> BTreeSet<&'a str> {
        let mut hosts = BTreeSet::<&str>::new();
        let mut shards =
            BTreeSet::<ShardId>::from_iter(self.shards.unshared(&other.shards).map(|it| *it.0));
        let mut instances =
            BTreeSet::from_iter(self.instances.unshared(&other.instances).map(|it| it.0));
        instances.extend(self.limits.unshared(&other.limits).map(|it| it.0));
        instances.extend(self.backups.unshared(&other.backups).map(|it| it.0));
        for (_, node) in self.nodes.unshared(&other.nodes) {
            hosts.insert(&node.host);
            shards.insert(node.shard);
        }
        hosts.extend(self.proxies.unshared(&other.proxies).map(|(_, proxy)| proxy.host.as_str()));
        let moves = self.moves.iter().filter(|(id, it)| other.moves.get(id) != Some(it));
        shards.extend(moves.map(|(_, it)| it.from));
        let leftovers = self.leftovers.iter().filter(|(id, _)| !other.leftovers.contains_key(id));
        shards.extend(leftovers.map(|(_, it)| it.shard));
        // Each node and proxy of the cluster edition has the slot map, which names all masters.
        instances.extend(shards.iter().filter_map(|id| Some(&self.shards.get(id)?.instance)));
        for instance in instances.into_iter().filter_map(|name| self.instances.get(name)) {
            hosts.extend(self.nodes_in(instance).map(|node| node.host.as_str()));
            if instance.edition == Edition::Cluster || instance.proxies > 0 {
                hosts.extend(self.proxies_of(&instance.name).map(|proxy| proxy.host.as_str()));
            }
        }
        hosts
    }
}
