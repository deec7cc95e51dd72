//! The instance that loads a file, and then replaces another instance.
//!
//! Invariant: the exchange waits for the end of the migration, and only a `Switch` ends that migration with the exchange
//! still ordered. So no instance is replaced before all keys were compared with those of the file.

use std::collections::BTreeSet;

use api::{CopyOptions, Description, Edition, MigrationGoal, OldServer, ZonePair};

use super::recovery::stand_in;
use crate::instances::model::SpecChange;
use crate::migration::model::MigrationChange;
use crate::state::{Command, Instance, State};
use crate::zones::model::ZoneChange;

#[derive(Clone, Debug, Default)]
pub struct FileLoad {
    /// The server that has the data of the file.
    pub server: OldServer,
    /// The endpoint of the new instance until the exchange.
    pub endpoint: String,
    /// The new instance has no limit of memory until the exchange.
    pub force: bool,
    /// Hosts that get no node.
    pub silent: BTreeSet<String>,
    /// Ports of other programs.
    pub taken: BTreeSet<u16>,
}

/// The commands that create an instance with the size and settings of `old`, and begin the copy. `None`: `old` has no shard.
pub fn commands(desired: &State, old: &Instance, load: FileLoad) -> Option<Vec<Command>> {
    let FileLoad { server, endpoint, force, silent, taken } = load;
    let Description {
        edition, durability, replicas, proxies, mut params, hash_seed, shards, ..
    } = desired.description_of(old)?;
    // The old instance still listens at that port.
    params.remove("tls-port");
    params.remove("tls-required");
    // A feed would exclude the copy. The exchange passes the feeds on.
    params.remove(protocol::parameters::FEEDS);
    if force {
        params.remove("maxmemory");
    }
    let name = stand_in(&old.name);
    let mut create = Command::CreateInstance {
        name: name.clone(),
        edition,
        replicas,
        endpoint,
        params,
        durability,
        hash_seed,
        share_hosts: true,
        silent,
    };
    // A failed zone takes no nodes. The exchange sets the zones in any case.
    if old.has_two_zones() && desired.failed_zones.is_empty() {
        let zones = ZonePair { home: old.prefer_zone.clone(), standby: old.standby_zone.clone() };
        create = ZoneChange::Create { instance: Box::new(create), zones }.into();
    }
    if edition == Edition::Cluster {
        let (hash_seeds, proxies) = (vec![hash_seed; shards.len()], proxies.max(1));
        create = Command::CreateCluster { instance: Box::new(create), hash_seeds, proxies, taken };
    }
    if let Some(limits) = desired.limits.get(&old.name).filter(|_| !force) {
        create =
            SpecChange::Create { instance: Box::new(create), spec: limits.spec.clone() }.into();
    }
    let (server, options) = (Box::new(server), CopyOptions::default());
    let changes = [
        MigrationChange::Start { server, options, enables_events: false },
        MigrationChange::Begin { goal: MigrationGoal::Prepare, is_cut_over: false },
        MigrationChange::Replace(old.name.clone()),
    ];
    let changes = changes.map(|change| Command::ChangeMigration { name: name.clone(), change });
    Some([create].into_iter().chain(changes).collect())
}
