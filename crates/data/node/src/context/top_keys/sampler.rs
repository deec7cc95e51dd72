//! Which commands are looked at: all while they are few, some when they are many.
//!
//! ```text
//!   commands   | GET | GET |           SET of 20 KB           | GET | ...   length: the bytes that it moves, and a bit
//!   points           *                  *          *                  *     random, `gap` apart on average
//! ```
//!
//! A command on which a point falls is looked at, and stands for as many as fit into the gap. So what is seen of a key is
//! right on average, in commands as in bytes, however wide the gap is. Points are a Poisson process: where one falls does not
//! depend on the others, so commands that come in a pattern are seen like any others.

use store::Rng;

/// Samples after which the gap grows, in each beat: 10,000 a second.
const SAMPLES_MAX: u32 = 200;
/// What a command is longer than the bytes that it moves: as much as one moves on average, within these bounds. So as many
/// points fall on commands for their number as for their bytes.
const OWN_LENGTH_MIN: u64 = 64;
const OWN_LENGTH_MAX: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct Sampler {
    /// Length up to the next point.
    left: i64,
    /// 0: every command is looked at.
    gap: i64,
    /// Length of a command that moves nothing.
    own_length: i64,
    /// Samples in this beat.
    taken: u32,
    /// Commands and bytes up to the last beat.
    work: (u64, u64),
    rng: Rng,
}

impl Default for Sampler {
    fn default() -> Sampler {
        let own_length = OWN_LENGTH_MIN.cast_signed();
        Sampler { left: 0, gap: 0, own_length, taken: 0, work: (0, 0), rng: Rng::new(1) }
    }
}

impl Sampler {
    #[inline]
    fn length(&self, bytes: usize) -> i64 {
        self.own_length + bytes as i64
    }

    /// Counts a command that has moved so many bytes; whether to look at it.
    #[inline]
    pub(super) fn count(&mut self, bytes: usize) -> bool {
        self.left -= self.length(bytes);
        self.left < 0
    }

    /// How many commands the one stands for that was counted last.
    pub(super) fn weigh(&mut self, bytes: usize) -> f64 {
        // What lies behind the point has others, as many as fit into it on average.
        let weight = (self.gap - self.left) as f64 / self.length(bytes) as f64;
        self.taken += 1;
        if self.taken.is_multiple_of(SAMPLES_MAX) {
            self.gap = (2 * self.gap).max(self.own_length);
        }
        self.draw_point();
        weight
    }

    /// How much a key matters that has been used so: by its share of all commands, and of all bytes.
    pub(super) fn heat(&self, ops: f64, bytes: f64) -> f64 {
        ops * self.own_length as f64 + bytes
    }

    /// A beat is over. `work`: commands and bytes, counted since the node began.
    pub(super) fn adapt(&mut self, work: (u64, u64)) {
        // Counters may have been reset.
        let commands = work.0.saturating_sub(self.work.0);
        let bytes = work.1.saturating_sub(self.work.1);
        self.work = work;
        if let Some(bytes_each) = bytes.checked_div(commands) {
            self.own_length = bytes_each.clamp(OWN_LENGTH_MIN, OWN_LENGTH_MAX).cast_signed();
        }
        if self.taken < SAMPLES_MAX / 2 {
            self.gap = if self.gap > self.own_length { self.gap / 2 } else { 0 };
            self.draw_point();
        }
        self.taken = 0;
    }

    fn draw_point(&mut self) {
        let chance = 1.0 - self.rng.unit();
        self.left = (-chance.ln() * self.gap as f64) as i64;
    }

    /// A random number below `bound`, which is not 0.
    pub(super) fn draw_below(&mut self, bound: usize) -> usize {
        self.rng.index(bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the samples of a second say, of so many commands in each beat: samples, commands, bytes.
    fn second(
        sampler: &mut Sampler,
        commands: u64,
        bytes: impl Fn(u64) -> usize,
    ) -> (u32, f64, f64) {
        let (mut samples, mut ops, mut moved) = (0, 0.0, 0.0);
        for _ in 0..50 {
            let mut work = sampler.work;
            for number in 0..commands {
                let bytes = bytes(number);
                work = (work.0 + 1, work.1 + bytes as u64);
                if sampler.count(bytes) {
                    let weight = sampler.weigh(bytes);
                    samples += 1;
                    ops += weight;
                    moved += weight * bytes as f64;
                }
            }
            sampler.adapt(work);
        }
        (samples, ops, moved)
    }

    #[test]
    fn few_commands_are_all_looked_at() {
        let mut sampler = Sampler::default();
        assert_eq!(second(&mut sampler, 100, |_| 40), (5_000, 5_000.0, 200_000.0));
    }

    #[test]
    fn many_commands_are_judged_by_some() {
        // Each 500th one moves a megabyte.
        let bytes = |number: u64| if number.is_multiple_of(500) { 1 << 20 } else { 60 };
        let (commands, moved) = (1e6, 1e6 / 500.0 * (1 << 20) as f64 + 60e6);
        let mut sampler = Sampler::default();
        second(&mut sampler, 20_000, bytes);
        let (samples, ops, seen) = second(&mut sampler, 20_000, bytes);
        assert!((4_000..16_000).contains(&samples), "{samples}");
        assert!((ops / commands - 1.0).abs() < 0.1, "{ops} commands");
        assert!((seen / moved - 1.0).abs() < 0.1, "{seen} bytes, not {moved}");
        // When the load is gone, every command counts again.
        second(&mut sampler, 10, bytes);
        assert_eq!(second(&mut sampler, 10, |_| 40).1, 500.0);
    }
}
