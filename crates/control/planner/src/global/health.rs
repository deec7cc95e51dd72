//! Whether this region serves all shared data and takes writes now, according to the reports of its masters.

use api::{Edition, NodeState, Usage};
use base::size::parse as parse_size;
use protocol::global::{Doubt, NodeProgress};
use protocol::message::DiskRoom;

use super::report::Region;
use crate::restore::recovery::serves;
use crate::state::State;

/// A shard with less free memory counts as full, because the buffers of a client need room too (bytes).
const FREE_BYTES_MIN: u64 = 64 << 10;
const DATABASES_DEFAULT: u16 = 16;

impl Region<'_> {
    /// Why clients cannot read all shared data, although the shards have masters.
    pub(super) fn outage(self) -> Option<String> {
        let Region { desired, observed, global, now } = self;
        let instance = desired.instances.get(&global.instance)?;
        if global.departure.is_some() {
            return Some("its timeline is ending".to_owned());
        }
        let is_moving = desired.is_moving_slots(&global.instance);
        let is_whole = |it: &NodeProgress| is_moving || it.global_slots >= it.slots;
        for shard in self.serving_shards() {
            if self.master(shard)?.script_ms > 0 {
                return Some(format!("a script keeps {} busy", shard.id));
            }
            match self.master(shard)?.global.as_ref().and_then(|it| it.doubt) {
                Some(Doubt::Unchecked) => {
                    return Some(format!(
                        "{} has started, and checks its data with the other regions",
                        shard.id
                    ));
                }
                Some(Doubt::WentBack | Doubt::Copying) => {
                    return Some(format!("{} has old data", shard.id));
                }
                None => {}
            }
            if !self.progress(shard).is_some_and(is_whole) {
                return Some(format!("{} exchanges no writes with other regions", shard.id));
            }
        }
        (instance.edition == Edition::Cluster && !serves(desired, observed, instance, now))
            .then(|| "no proxy serves its endpoint".to_owned())
    }

    /// Why a master refuses writes that add data, whatever the mode of the region.
    pub(super) fn refusal(self) -> Option<String> {
        let params =
            self.desired.params_of_nodes(self.desired.instances.get(&self.global.instance)?);
        let maxmemory = params.get("maxmemory").and_then(|text| parse_size(text)).unwrap_or(0);
        let policy =
            params.get("maxmemory-policy").map(|it| it.to_ascii_lowercase()).unwrap_or_default();
        self.serving_shards().find_map(|shard| {
            let (NodeState { usage, disk, write_stalled_ms, .. }, id) =
                (self.master(shard)?, shard.id);
            if usage.is_some_and(|usage| is_full(usage, maxmemory, &policy)) {
                Some(format!("{id} has reached maxmemory"))
            } else if disk.is_full || disk.room == DiskRoom::Scarce {
                Some(format!("the disk of {id} is full"))
            } else if disk.is_broken() || *write_stalled_ms > 0 {
                Some(format!("the disk of {id} fails or hangs"))
            } else {
                Some(format!("{id} answers {}", self.progress(shard)?.refusal.as_ref()?))
            }
        })
    }
}

/// Whether a shard has reached `maxmemory`, and eviction makes no room.
fn is_full(usage: Usage, maxmemory: u64, policy: &str) -> bool {
    let candidates = match policy.split_once('-') {
        Some(("allkeys", _)) => usage.keys,
        Some(("volatile", _)) => usage.keys_with_expiry,
        _ => 0,
    };
    let bound = match candidates {
        0 => maxmemory.saturating_sub(FREE_BYTES_MIN),
        // From here on, a shard also holds the batches of other regions.
        _ => maxmemory.saturating_add(maxmemory / 10),
    };
    maxmemory > 0 && usage.used_bytes() > bound
}

pub(super) fn databases(desired: &State, instance: &str) -> Option<u16> {
    let count = desired.instances.get(instance)?.params.get("databases");
    Some(count.and_then(|text| text.parse().ok()).unwrap_or(DATABASES_DEFAULT))
}

/// The warning for regions with different numbers of databases. A region of 0.4.0 does not report its number.
pub(super) fn unequal_databases<'a>(
    regions: impl Iterator<Item = (&'a str, Option<u16>)>,
) -> Option<String> {
    let known: Vec<(u16, &str)> =
        regions.filter_map(|(name, count)| Some((count?, name))).collect();
    let ((fewest, small), (most, large)) = (known.iter().min()?, known.iter().max()?);
    (fewest < most).then(|| {
        format!(
            "region {large} has {most} databases and region {small} has {fewest}: \
             a shared key in database {fewest} or above stops all writes from reaching region {small}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_is_full_when_eviction_makes_no_room() {
        for (used_mb, keys_with_expiry, policy, wanted) in [
            (99, 0, "noeviction", false),
            (100, 5, "", true),
            (100, 0, "allkeys-lru", false),
            (111, 0, "allkeys-lru", true),
            (100, 5, "volatile-ttl", false),
            (100, 0, "volatile-ttl", true),
        ] {
            let usage =
                Usage { base_bytes: 0, data_bytes: used_mb << 20, keys: 9, keys_with_expiry };
            assert_eq!(is_full(usage, 100 << 20, policy), wanted, "{used_mb} MiB, {policy}");
            assert!(!is_full(usage, 0, policy));
        }
    }
}
