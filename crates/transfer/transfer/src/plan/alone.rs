//! Finds the newest data of one shard, whatever the other shards of its instance have.

use api::{ArchivedShard, ShardPlan};
use base::{ClusterId, ShardId, UnixMs};

use super::shard::Shard;
use crate::catalog::OutOfReach;
use crate::error::TransferError;
use crate::listing::Listing;
use crate::store::Store;
use crate::{instances, measure, settings};

/// Where the archive of the shard ends. Shard ids are unique in a cluster, but a shard may have lived through several timelines.
pub(crate) fn newest_of_shard(
    store: &Store,
    cluster: ClusterId,
    id: ShardId,
) -> Result<ArchivedShard, TransferError> {
    let (mut found, mut refused) = (Vec::new(), None);
    for folder in instances::folders(store, Some(cluster))? {
        if !instances::shard_folders(store, folder)?.contains(&folder.shard(id)) {
            continue;
        }
        let mut shard = Shard::new(Listing::read(store, folder.shard(id))?);
        let (end, hole) = match shard.end_at(store, UnixMs(u64::MAX)) {
            Err(TransferError::OutOfReach(OutOfReach::Hole(last, next))) => {
                let (from, to) = (last.position, next.position);
                let hole = format!(
                    "the archive lacks the ops between {from} and {to}: nothing after {from} is restored"
                );
                (shard.end_at(store, shard.line.to_system(last.at_ms)), Some(hole))
            }
            end => (end, None),
        };
        match end {
            Ok(end) => {
                let slots = shard.slots_at(store, end.position.opid)?;
                let route = shard.listing.route_to(end.position, &[])?;
                found.push(ArchivedShard {
                    timeline: folder.timeline,
                    plan: ShardPlan { shard: id, end: end.position, slots },
                    at_ms: end.written_ms,
                    bytes: route.bytes(),
                    estimated_bytes: measure::estimate(&route),
                    instance: settings::at(store, &[&shard.listing], end.written_ms).ok().flatten(),
                    hole,
                });
            }
            Err(error @ TransferError::OutOfReach(_)) => refused = Some(error),
            Err(error) => return Err(error),
        }
    }
    let nothing = || TransferError::Refused(format!("{} has no archive of {id}", store.name()));
    let newest = found.into_iter().max_by_key(|found| found.plan.end);
    newest.ok_or_else(|| refused.unwrap_or_else(nothing))
}
