//! The times of cuts: the marks that all shards of an instance write into their logs for the same moment.
//!
//! | shards | writes wait at most | between two cuts |
//! |---|---|---|
//! | up to 20 | 20 ms | 1 s |
//! | 256 | 256 ms | 1 s, and up to 5 s if masters answer slowly |

/// The time for which every master of every version holds its writes after a mark, unless the master is released, ms.
pub const HOLD_MS_MIN: u64 = 20;

/// The longest time for which a master holds its writes after a mark, ms. More masters need more time to answer.
pub fn hold_ms(shards_count: usize) -> u64 {
    HOLD_MS_MIN.max(shards_count as u64)
}

/// The time between two cuts, if the first cut has held writes for `held_ms`. So writes wait for at most a twentieth of the time.
pub fn interval_ms(held_ms: u64) -> u64 {
    (20 * held_ms).max(1_000)
}

/// The longest time between two attempts at a cut, ms.
pub fn interval_ms_max(shards_count: usize) -> u64 {
    interval_ms(hold_ms(shards_count))
}
