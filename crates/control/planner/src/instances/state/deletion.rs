//! Applies the commands that delete an instance for good.

use api::EventKind;
use base::{ShardId, UnixMs};

use crate::state::{DELETED_NODES_COUNT_MAX, Mastership, Rejected, State};

impl State {
    pub(crate) fn delete_instance(&mut self, name: &str) -> Result<Option<u64>, Rejected> {
        self.check_not_shared(name)?;
        if self.is_loading_file(name) {
            self.migrations.remove(name);
        }
        self.check_not_migrating(name)?;
        let instance = self
            .instances
            .get_mut(name)
            .ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        instance.deleting = true;
        for id in &instance.shards {
            if let Some(shard) = self.shards.get_mut(id) {
                shard.mastership = Mastership::Vacant;
                shard.switchover = None;
                shard.problem = Some("the instance is being deleted".into());
            }
        }
        // Proxies have no data: agents stop a proxy as soon as no order names it.
        self.proxies.retain(|_, proxy| proxy.instance != name);
        self.former_proxy_hosts.remove(name);
        self.conversions.remove(name);
        self.replacing.remove(name);
        self.globals.remove(name);
        self.unsure.remove(name);
        self.end_moves(name);
        Ok(None)
    }

    pub(crate) fn purge_instance(
        &mut self,
        at: UnixMs,
        name: &str,
    ) -> Result<Option<u64>, Rejected> {
        let found = self.instances.get(name).is_some_and(|instance| instance.deleting);
        if !found {
            return Err(Rejected::NotFound(format!("deleted instance {name}")));
        }
        let instance = self.instances.remove(name).expect("looked up above");
        self.sources.remove(name);
        self.copies.remove(name);
        self.limits.remove(name);
        self.access.instances.remove(name);
        self.alarms.take_rules(name);
        self.take_backups(name);
        instance.shards.into_iter().for_each(|id| self.remove_shard(id));
        self.trim_deleted_nodes();
        let message = format!("instance {name} deleted");
        Ok(Some(self.leave_event(at, EventKind::InstanceDeleted, None, message)))
    }

    /// Forgets a shard. Hosts that still have its nodes remove these nodes.
    pub(crate) fn remove_shard(&mut self, id: ShardId) {
        self.shards.remove(&id);
        self.seeds.remove(&id);
        let nodes = self.nodes.values().filter(|node| node.shard == id);
        self.deleted_nodes.extend(nodes.map(|node| (node.id, node.host.clone())));
        self.nodes.retain(|_, node| node.shard != id);
    }

    pub(crate) fn trim_deleted_nodes(&mut self) {
        while self.deleted_nodes.len() > DELETED_NODES_COUNT_MAX {
            self.deleted_nodes.pop_first();
        }
        self.retired_from.retain(|node, _| self.deleted_nodes.contains_key(node));
    }
}
