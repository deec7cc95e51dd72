//! Finds the slots that hold a large part of a shard's keys, and estimates their size from a sample.
//!
//! Only database 0 is searched. A slot with few but large values is not found.

use api::ApiError;
use base::{ShardId, Slot};
use planner::instances::fit::LargeSlots;
use wire::resp::response::Response;

use crate::client::{InstanceClient, SendOptions};
use crate::link::Batch;
use crate::reply::number;
use crate::target::{Access, Selector};

/// Slots whose keys are counted in one step.
const STEP_SLOTS: usize = 4096;
/// A large slot has at least one in this many keys of its shard.
const LARGE_PART: u64 = 50;
/// The most slots of one shard that are measured.
const LARGE_COUNT_MAX: usize = 8;
/// Keys that are measured in each large slot.
const SAMPLE_KEYS: &[u8] = b"256";

/// The large slots of one shard.
pub async fn large_slots(
    client: &InstanceClient,
    shard: ShardId,
    slots: Vec<Slot>,
) -> Result<LargeSlots, ApiError> {
    let mut counts = Vec::new();
    for step in slots.chunks(STEP_SLOTS) {
        let mut batch = Batch::default();
        for slot in step {
            batch.add(&[b"CLUSTER", b"COUNTKEYSINSLOT", slot.index().to_string().as_bytes()]);
        }
        let replies = ask(client, shard, &batch).await?;
        counts.extend(replies.iter().map(number).zip(step.iter().copied()));
    }
    let total: u64 = counts.iter().map(|(keys, _)| keys).sum();
    counts.retain(|(keys, _)| *keys > total / LARGE_PART);
    counts.sort_unstable_by(|one, other| other.cmp(one));
    counts.truncate(LARGE_COUNT_MAX);
    let mut large = LargeSlots::new();
    for (keys, slot) in counts {
        large.insert(slot, mean_bytes(client, shard, slot).await?.saturating_mul(keys));
    }
    Ok(large)
}

/// The mean size of some keys of the slot.
async fn mean_bytes(client: &InstanceClient, shard: ShardId, slot: Slot) -> Result<u64, ApiError> {
    let list = Batch::of(&[
        b"CLUSTER",
        b"GETKEYSINSLOT",
        slot.index().to_string().as_bytes(),
        SAMPLE_KEYS,
    ]);
    let keys = match ask(client, shard, &list).await?.pop() {
        Some(Response::Array(keys)) if !keys.is_empty() => keys,
        _ => return Ok(0),
    };
    let mut batch = Batch::default();
    for key in keys.iter().filter_map(Response::as_bytes) {
        batch.add(&[b"MEMORY", b"USAGE", key]);
    }
    let bytes: u64 = ask(client, shard, &batch).await?.iter().map(number).sum();
    Ok(bytes / keys.len() as u64)
}

async fn ask(
    client: &InstanceClient,
    shard: ShardId,
    batch: &Batch,
) -> Result<Vec<Response>, ApiError> {
    Ok(client.send(Selector::Shard(shard), SendOptions::new(0, Access::Read), batch).await?.replies)
}
