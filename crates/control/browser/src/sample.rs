//! A sample of the sizes of collections, for advice on their encodings.

use api::ApiError;
use planner::instances::advice::CollectionSize;

use crate::client::{InstanceClient, SendOptions};
use crate::keys::Walk;
use crate::link::Batch;
use crate::reply::number;
use crate::target::Access;

/// For each type, the sample ends after scanning this many keys, or finding this many collections.
const SCANNED_KEYS_MAX: u64 = 2000;
const SAMPLE_COUNT_MAX: usize = 100;

/// The first hashes, sets and sorted sets of database 0. Their order depends only on hashes of the names.
pub async fn sample_collections(
    client: &InstanceClient,
) -> Result<Vec<(&'static str, Vec<CollectionSize>)>, ApiError> {
    let mut samples = Vec::new();
    for (kind, length) in [("hash", "HLEN"), ("set", "SCARD"), ("zset", "ZCARD")] {
        let (mut walk, mut sizes) = (Walk::new(0, b"", kind, 0), Vec::new());
        while walk.scanned < SCANNED_KEYS_MAX
            && sizes.len() < SAMPLE_COUNT_MAX
            && let Some(found) = walk.step(client, usize::MAX).await?
        {
            if found.keys.is_empty() {
                continue;
            }
            let mut batch = Batch::default();
            for key in found.keys.iter().take(SAMPLE_COUNT_MAX - sizes.len()) {
                batch.add(&[length.as_bytes(), key]);
                batch.add(&[b"MEMORY", b"USAGE", key]);
            }
            let received =
                client.send(found.selector, SendOptions::new(0, Access::Read), &batch).await?;
            sizes.extend(received.replies.as_chunks().0.iter().map(|[elements, bytes]| {
                CollectionSize { elements: number(elements), memory_bytes: number(bytes) }
            }));
        }
        samples.push((kind, sizes));
    }
    Ok(samples)
}
