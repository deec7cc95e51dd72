//! The leases that this leader has granted. [`lease`](super::lease) explains why they end in time.

use std::collections::BTreeMap;

use base::{Epoch, ShardId, Tick};

/// Allowance for clocks that run at different speeds: 1 % of a lease of 10 s, far more than real clocks drift.
pub const MARGIN_MS: u64 = 100;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Leases {
    leading_since: Tick,
    granted: BTreeMap<ShardId, (Epoch, Tick)>,
}

impl Leases {
    pub fn new(leading_since: Tick) -> Leases {
        Leases { leading_since, granted: BTreeMap::new() }
    }

    /// Remembers that a lease of the shard was granted at `now`.
    pub fn note(&mut self, shard: ShardId, epoch: Epoch, now: Tick) {
        let entry = self.granted.entry(shard).or_insert((epoch, now));
        *entry = (epoch.max(entry.0), now.max(entry.1));
    }

    /// Whether every lease of the shard has certainly ended.
    pub fn have_ended(&self, shard: ShardId, ttl_ms: u64, now: Tick) -> bool {
        now >= self.end(shard, ttl_ms)
    }

    /// The instant at which every lease of the shard has ended.
    pub fn end(&self, shard: ShardId, ttl_ms: u64) -> Tick {
        let newest = self.granted.get(&shard).map_or(self.leading_since, |(_, at)| *at);
        newest.max(self.leading_since).plus_ms(ttl_ms + MARGIN_MS)
    }
}
