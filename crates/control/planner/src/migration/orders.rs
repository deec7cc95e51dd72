//! The orders for the nodes of a migration, and for the process that copies the keys.

use api::{MigrationGoal, MigrationMaster, MigrationOrder, Reservation};
use base::NodeId;

use super::model::Migration;
use crate::state::{Instance, Shard, State};

/// The process runs beside the master of this shard.
pub(super) fn home<'a>(desired: &'a State, name: &str) -> Option<&'a Shard> {
    desired.shards.get(desired.instances.get(name)?.shards.first()?)
}

/// Changes with the direction of the copy, and with the place of the process.
fn ticket(migration: &Migration, home: &Shard) -> String {
    format!("{}-{}-{}", migration.since.0, home.id, home.epoch)
}

pub(crate) fn reservation(desired: &State, name: &str) -> Option<Box<Reservation>> {
    let migration = desired.migrations.get(name)?;
    Some(Box::new(Reservation {
        ticket: ticket(migration, home(desired, name)?),
        order: migration.order,
        filter: migration.options.filter.clone(),
        is_closed: !migration.is_cut_over || migration.goal == MigrationGoal::Drain,
        is_source: migration.is_cut_over,
    }))
}

pub(crate) fn process(
    desired: &State,
    instance: &Instance,
    node: NodeId,
) -> Option<Box<MigrationOrder>> {
    let migration = desired.migrations.get(&instance.name)?;
    let home = home(desired, &instance.name).filter(|home| home.master() == Some(node))?;
    Some(Box::new(MigrationOrder {
        number: migration.order,
        goal: migration.goal,
        ticket: ticket(migration, home),
        server: migration.server.clone(),
        options: migration.options.clone(),
        is_cut_over: migration.is_cut_over,
        since: migration.since.1,
        fence: migration.fence(),
        complete_keys: migration.complete_keys,
        paused: migration.paused.clone(),
        masters: masters(desired, instance),
    }))
}

/// Leaves out the shards that have no master.
pub fn masters(desired: &State, instance: &Instance) -> Vec<MigrationMaster> {
    let master = |shard: &Shard| {
        let node = desired.nodes.get(&shard.master()?)?;
        let (address, slots) = (node.address.clone()?, shard.slots.clone());
        let node = api::TargetNode {
            shard: shard.id,
            node: node.id,
            incarnation: node.incarnation,
            address,
            slots,
        };
        Some(MigrationMaster {
            node,
            epoch: shard.epoch,
            replicas: shard.in_sync.len().saturating_sub(1),
        })
    };
    instance.shards.iter().filter_map(|id| master(desired.shards.get(id)?)).collect()
}
