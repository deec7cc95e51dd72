//! The access clock of an entry: 24 bits that tell how long ago, or how often, it was used.
//!
//! ```text
//!   LRU   ┌ seconds, modulo 2^24 (194 days) ─────────┐
//!   LFU   ┌ minutes of the last decay: 16 ┬ count: 8 ┐   count: logarithmic (Morris), 255 at most
//!   LRFU  ┌ round of the last use: 16 ────┬ count: 8 ┐   count: the further rounds with a use, 15 at most
//! ```
//!
//! The first two are those of Redis, so OBJECT IDLETIME, OBJECT FREQ and the settings mean the same.
//!
//! A *round* ends when a store has created a 64th as many keys as it has. So LRFU needs no setting for the pace of a cache,
//! and a burst of uses counts once.

use base::UnixMs;

use crate::ghosts::{self, Ghosts};
use crate::{Entry, Rng};

const CLOCK_BITS: u32 = 24;
/// Count of a new key, so that it is not evicted at once (Redis: LFU_INIT_VAL).
const COUNT_NEW: u8 = 5;
/// The rounds in which a store creates as many keys as it has.
const ROUNDS_PER_TURNOVER: usize = 64;

/// What the clocks of entries mean, and what time it is. Told by the shell once a turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Access {
    pub now: UnixMs,
    /// Clocks count frequency (an LFU or LRFU policy is set), else recency.
    pub is_lfu: bool,
    /// Clocks count rounds (an LRFU policy is set).
    pub is_lrfu: bool,
    /// The store counts the rounds itself, and ignores the round that it is told.
    pub round: u16,
    /// Keys are evicted by recency (an LRU or LRM policy is set): snapshots keep it.
    pub is_lru: bool,
    /// Only writes count as uses (an LRM policy is set).
    pub is_lrm: bool,
    /// The larger, the more accesses it takes to reach the highest count.
    pub lfu_log_factor: u32,
    /// Minutes after which a count falls by one; 0: never.
    pub lfu_decay_minutes: u32,
}

impl Default for Access {
    /// The settings that Redis starts with, at time 0.
    fn default() -> Access {
        Access {
            now: UnixMs(0),
            is_lfu: false,
            is_lrfu: false,
            round: 0,
            is_lru: false,
            is_lrm: false,
            lfu_log_factor: 10,
            lfu_decay_minutes: 1,
        }
    }
}

impl Access {
    /// The clock of a new entry.
    pub fn fresh(&self) -> u32 {
        match self.is_lfu {
            true => self.lfu_clock(if self.is_lrfu { 0 } else { COUNT_NEW }),
            false => self.seconds(),
        }
    }

    /// The clock of an entry that is being used.
    #[inline]
    pub fn touched(&self, clock: u32, rng: &mut Rng) -> u32 {
        if !self.is_lfu {
            return self.seconds();
        }
        let count = self.frequency(clock);
        if self.is_lrfu {
            let grows = count < ghosts::COUNT_MAX && self.idle_rounds(clock) > 0;
            return self.lfu_clock(count + u8::from(grows));
        }
        let above_new = u32::from(count.saturating_sub(COUNT_NEW));
        let chance =
            1.0 / f64::from(above_new.saturating_mul(self.lfu_log_factor).saturating_add(1));
        let grows = count < u8::MAX && rng.unit() < chance;
        self.lfu_clock(count + u8::from(grows))
    }

    /// Seconds since the last use; meaningful for LRU clocks.
    pub fn idle_seconds(&self, clock: u32) -> u32 {
        self.seconds().wrapping_sub(clock) & mask(CLOCK_BITS)
    }

    /// Rounds since the last use; meaningful for LRFU clocks.
    pub fn idle_rounds(&self, clock: u32) -> u32 {
        u32::from(self.round).wrapping_sub(clock >> 8) & mask(16)
    }

    /// The count after decay; meaningful for LFU and LRFU clocks.
    pub fn frequency(&self, clock: u32) -> u8 {
        let [count, ..] = clock.to_le_bytes();
        if self.is_lrfu {
            // The clock may be that of another policy.
            return count.min(ghosts::COUNT_MAX);
        }
        if self.lfu_decay_minutes == 0 {
            return count;
        }
        let minutes = self.minutes().wrapping_sub(clock >> 8) & mask(16);
        let periods = minutes / self.lfu_decay_minutes;
        count.saturating_sub(u8::try_from(periods).unwrap_or(u8::MAX))
    }

    /// Seconds since the last use, as seen from a moment that may lie before it: then 0.
    pub fn idle_seconds_before(&self, clock: u32) -> u32 {
        let idle = self.idle_seconds(clock);
        if idle > mask(CLOCK_BITS) / 2 { 0 } else { idle }
    }

    /// The count after decay, as seen from a moment that may lie before the last use: then without decay.
    pub fn frequency_before(&self, clock: u32) -> u8 {
        let [count, ..] = clock.to_le_bytes();
        let minutes = self.minutes().wrapping_sub(clock >> 8) & mask(16);
        if minutes > mask(16) / 2 && !self.is_lrfu { count } else { self.frequency(clock) }
    }

    /// The clock that says "idle for so many seconds" (RESTORE with IDLETIME, snapshots).
    pub fn idle_clock(&self, seconds: u32) -> u32 {
        self.seconds().wrapping_sub(seconds) & mask(CLOCK_BITS)
    }

    /// The clock that says "this count" (RESTORE with FREQ, snapshots).
    pub fn lfu_clock(&self, count: u8) -> u32 {
        let time = if self.is_lrfu { self.round.into() } else { self.minutes() };
        (time << 8) | u32::from(count)
    }

    fn seconds(&self) -> u32 {
        low_bits(self.now.seconds(), CLOCK_BITS)
    }

    fn minutes(&self) -> u32 {
        low_bits(self.now.seconds() / 60, 16)
    }
}

/// Why a key is looked up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Use {
    Read,
    /// A command that writes looks at the key, and may leave the key as it is.
    Look,
    Change,
}

/// The keys that a command has used last. Its look at a key and its effects on that key are one use.
const RECENT_KEYS: usize = 4;

/// Moves the clocks of the entries that commands use.
#[derive(Debug)]
pub(crate) struct Clocks {
    access: Access,
    /// The clock of a new entry.
    fresh: u32,
    /// Every use sets the clock to `fresh`, as under most policies.
    is_plain: bool,
    /// The running command counts as a use.
    is_counting: bool,
    /// Hashes of keys, in a ring; and how many the running command has added.
    recent: [u64; RECENT_KEYS],
    recent_count: usize,
    /// The hash and the clock of the key that the running command has removed last.
    removed: Option<(u64, u32)>,
    /// Empty unless an LRFU policy is set.
    ghosts: Ghosts,
    /// The keys that are still to be created in this round.
    left_in_round: usize,
    /// For the chances of LFU counters only; no data depends on the generator.
    rng: Rng,
}

impl Clocks {
    pub(crate) fn new(rng: Rng) -> Clocks {
        let (access, recent) = (Access::default(), [0; RECENT_KEYS]);
        let fresh = access.fresh();
        Clocks {
            access,
            fresh,
            is_plain: true,
            is_counting: true,
            recent,
            recent_count: 0,
            removed: None,
            ghosts: Ghosts::default(),
            left_in_round: 0,
            rng,
        }
    }

    #[inline]
    pub(crate) fn access(&self) -> &Access {
        &self.access
    }

    /// `keys` counts the keys of the store.
    pub(crate) fn set_access(&mut self, mut access: Access, keys: impl FnOnce() -> usize) {
        access.round = self.access.round;
        if !access.is_lrfu {
            (self.ghosts, self.left_in_round) = Default::default();
        } else if self.left_in_round == 0 {
            let keys = keys();
            self.ghosts.fit(keys);
            self.left_in_round = keys / ROUNDS_PER_TURNOVER + 1;
            access.round = access.round.wrapping_add(1);
        }
        (self.access, self.fresh) = (access, access.fresh());
        self.is_plain = !access.is_lfu && !access.is_lrm;
    }

    #[inline]
    pub(crate) fn begin_command(&mut self, is_counting: bool) {
        (self.is_counting, self.recent_count, self.removed) = (is_counting, 0, None);
    }

    #[inline]
    pub(crate) fn fresh(&self) -> u32 {
        self.fresh
    }

    /// Gives its first clock to a key that the running command creates.
    #[inline]
    pub(crate) fn start(&mut self, entry: &mut Entry, hash: u64) {
        entry.set_clock(self.fresh);
        if self.access.is_lfu {
            self.start_count(entry, hash);
        }
    }

    /// A key that a command replaces keeps its count, as the destination of ZUNIONSTORE does.
    #[inline(never)]
    fn start_count(&mut self, entry: &mut Entry, hash: u64) {
        if let Some((_, clock)) = self.removed.filter(|(removed, _)| *removed == hash) {
            entry.set_clock(clock);
            self.touch_by_policy(entry, hash, Use::Change);
        } else if self.access.is_lrfu {
            self.left_in_round = self.left_in_round.saturating_sub(1);
            let count = self.ghosts.count(hash).map_or(0, |count| count + 1);
            entry.set_clock(self.access.lfu_clock(count));
        }
        self.remember(hash);
    }

    #[inline]
    pub(crate) fn note_removal(&mut self, entry: &Entry, hash: u64) {
        self.removed = Some((hash, entry.clock()));
        if self.access.is_lrfu {
            self.ghosts.insert(hash, self.access.frequency(entry.clock()));
        }
    }

    #[inline]
    pub(crate) fn touch(&mut self, entry: &mut Entry, hash: u64, why: Use) {
        if !self.is_plain {
            self.touch_by_policy(entry, hash, why);
        } else if self.is_counting {
            entry.set_clock(self.fresh);
        }
    }

    #[inline(never)]
    fn touch_by_policy(&mut self, entry: &mut Entry, hash: u64, why: Use) {
        let recent = &self.recent[..self.recent_count.min(RECENT_KEYS)];
        let counts = match self.access.is_lrm {
            true => why == Use::Change,
            false => self.is_counting && (why == Use::Read || !recent.contains(&hash)),
        };
        if counts {
            entry.set_clock(self.access.touched(entry.clock(), &mut self.rng));
            self.remember(hash);
        }
    }

    fn remember(&mut self, hash: u64) {
        self.recent[self.recent_count % RECENT_KEYS] = hash;
        self.recent_count += 1;
    }
}

fn mask(bits: u32) -> u32 {
    (1 << bits) - 1
}

fn low_bits(value: u64, bits: u32) -> u32 {
    u32::try_from(value & u64::from(mask(bits))).expect("masked to fewer than 32 bits")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recency_wraps_around() {
        let mut access = Access { now: UnixMs(16_777_215_000), ..Access::default() };
        let clock = access.fresh();
        assert_eq!(clock, 0xff_ffff);
        access.now = access.now.plus_ms(3_000);
        assert_eq!(access.idle_seconds(clock), 3);
        assert_eq!(access.idle_seconds(access.idle_clock(77)), 77);
    }

    #[test]
    fn frequency_grows_slower_and_slower_and_decays_with_time() {
        let mut access = Access { is_lfu: true, ..Access::default() };
        let mut rng = Rng::new(1);
        let mut clock = access.fresh();
        assert_eq!(access.frequency(clock), COUNT_NEW);
        let mut after = |hits: u32| {
            (0..hits).for_each(|_| clock = access.touched(clock, &mut rng));
            clock
        };
        let (hundred, million) = (after(100), after(1_000_000));
        assert!((6..=16).contains(&access.frequency(hundred)), "{}", access.frequency(hundred));
        assert_eq!(access.frequency(million), 255);
        access.now = access.now.plus_ms(10 * 60_000);
        assert_eq!(access.frequency(million), 245);
        access.lfu_decay_minutes = 5;
        assert_eq!(access.frequency(million), 253);
        access.lfu_decay_minutes = 0;
        assert_eq!(access.frequency(million), 255);
    }
}
