//! Which archives belong to the deleted instances of a name.

use std::collections::BTreeSet;

use api::Erasure;

use crate::state::{Instance, State};

/// What workers remove to erase `name`, and from which stores. The error says why that is not possible now.
pub fn erasure(desired: &State, name: &str) -> Result<(Erasure, BTreeSet<String>), String> {
    let living = desired.instances.get(name);
    if living.is_some_and(|instance| instance.deleting) {
        return Err(format!("instance {name} is still being deleted: try again when it is gone"));
    }
    let id = living.and_then(|instance| desired.id_of(instance));
    let mut erasure = Erasure { name: name.to_owned(), living: id, ..Erasure::default() };
    // 0.2.0 noted no ID at a restore in place. There a timeline begins at the time at which its predecessor ends.
    let mut begun = living.map(|_| desired.backups_of(name).since);
    for gone in desired.recycle_bin.values().rev() {
        // The instance may have come back under another name.
        let is_alive = desired.instances.values().any(|it| desired.id_of(it) == gone.id());
        let precedes = gone.is_replaced && gone.instance.name == name && begun == Some(gone.at);
        if precedes {
            begun = Some(gone.backups.since);
        }
        let is_past = gone.is_replaced && is_alive || precedes;
        match gone.instance.name == name && !is_past {
            true => erasure.deleted.extend(gone.timeline()),
            false => erasure.kept.extend(gone.timeline()),
        }
    }
    for instance in desired.instances.values() {
        let earlier = desired.backups_of(&instance.name).earlier.into_iter();
        erasure.kept.extend(earlier.filter(|timeline| !erasure.deleted.contains(timeline)));
        erasure.kept.extend(desired.timeline_of(instance));
    }
    let is_restored = |instance: &&Instance| desired.is_restoring(instance);
    if let Some(instance) = desired.instances.values().find(is_restored) {
        let name = &instance.name;
        return Err(format!("instance {name} is being restored: try again when it has its data"));
    }
    let deleted = desired.recycle_bin.values().filter(|gone| gone.instance.name == name);
    let policies = desired.backups.values().chain(deleted.map(|gone| &gone.backups));
    let stores = policies.map(|backups| backups.policy.store.clone()).chain([String::new()]);
    Ok((erasure, stores.chain(desired.last_store(name).map(str::to_owned)).collect()))
}
