//! How much memory the data of a restore takes: estimated from its files, or measured by restoring it in memory.

use std::collections::BTreeMap;

use api::{RecoveryPlan, Usage};
use base::{ClusterId, ShardId, SlotSet, UnixMs};
use store::{Db, Store as Data};

use crate::catalog::Route;
use crate::error::TransferError;
use crate::listing::Listing;
use crate::names::InstanceFolder;
use crate::progress::Progress;
use crate::store::Store;
use crate::{memory, restore};

/// If the memory of the data is not known, it is estimated as this many times its files.
const MEMORY_PER_FILE: u64 = 4;

/// The memory that the image took when it was made; 0: there is no image, or it does not say.
fn image_memory(route: &Route) -> u64 {
    route.image.as_ref().map_or(0, |image| image.note.memory_bytes)
}

/// Usually too high, because the log may overwrite the same keys again and again.
pub(crate) fn estimate(route: &Route) -> u64 {
    let log: u64 = route.legs.iter().map(|leg| leg.bytes).sum();
    match image_memory(route) {
        0 => route.bytes().saturating_mul(MEMORY_PER_FILE),
        known => known.saturating_add(log.saturating_mul(MEMORY_PER_FILE)),
    }
}

/// The data of each shard, without the keys that have expired at `expired_at`. A shard for which this host has no memory gets the size
/// of its image or its files, and no number of keys.
pub(crate) fn measure(
    store: &Store,
    (plan, own): (&RecoveryPlan, ClusterId),
    expired_at: UnixMs,
    progress: &mut Progress<'_>,
) -> Result<BTreeMap<ShardId, Usage>, TransferError> {
    let (cluster, timeline) = (plan.cluster.unwrap_or(own), plan.instance.timeline);
    let folder = InstanceFolder { cluster, timeline };
    progress.expect(plan.bytes);
    progress.begin("measuring whether the data fits");
    let mut sizes = BTreeMap::new();
    for shard in &plan.shards {
        let listing = Listing::read(store, folder.shard(shard.shard))?;
        let route = listing.route_to(shard.end, &[])?;
        let known_bytes = image_memory(&route).max(route.bytes());
        let usage = match memory::has_room(estimate(&route)) {
            true => {
                let data = restore::whole(store, listing.folder, &route, progress)?;
                let lead_ms = listing.catalog.line().lead_ms();
                usage(&data, &shard.slots, UnixMs(expired_at.0.saturating_add_signed(lead_ms)))
            }
            false => Usage { data_bytes: known_bytes, ..Usage::default() },
        };
        sizes.insert(shard.shard, usage);
    }
    Ok(sizes)
}

/// `now`: by the time of the shard.
fn usage(data: &Data, slots: &SlotSet, now: UnixMs) -> Usage {
    let mut usage = Usage::default();
    for db in 0..data.databases() {
        let entries = data.db(db).iter_in(slots);
        for entry in entries.filter(|entry| entry.expiry().is_none_or(|at| at > now)) {
            usage.data_bytes += Db::usage_of(entry, 0) as u64;
            usage.keys += 1;
            usage.keys_with_expiry += u64::from(entry.expiry().is_some());
        }
    }
    usage
}
