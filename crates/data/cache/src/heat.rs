//! Finds frequent reads with a table of fixed size. Reads that share a counter compete by majority vote.

/// The counters begin again after this time, ms.
const WINDOW_MS: u64 = 100;
/// A read is hot when it comes this often in one window. For rarer reads, leases would cost more than they save.
const HOT_COUNT: u32 = 32;
const INDEX_BITS: u32 = 12;
/// The golden ratio as an odd number.
const MIX: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Clone, Copy, Debug, Default)]
struct Counter {
    tag: u32,
    count: u32,
}

#[derive(Debug, Default)]
pub struct Heat {
    /// Empty until the first read.
    counters: Vec<Counter>,
    window: Option<u64>,
}

impl Heat {
    /// Counts a read, and returns whether the read has become hot. That happens at most once in a window, so a key that is written
    /// all the time causes few recalls.
    pub fn count(&mut self, hash: u64, now_ms: u64) -> bool {
        let window = now_ms / WINDOW_MS;
        if self.window.replace(window) != Some(window) {
            self.counters.clear();
            self.counters.resize(1 << INDEX_BITS, Counter::default());
        }
        // The index depends on the window, so two hot reads do not share a counter for long.
        let index = hash.rotate_left(window as u32).wrapping_mul(MIX) >> (u64::BITS - INDEX_BITS);
        let (counter, tag) = (&mut self.counters[index as usize], hash as u32);
        match counter.count {
            HOT_COUNT => return false,
            0 => *counter = Counter { tag, count: 1 },
            _ if counter.tag == tag => counter.count += 1,
            _ => counter.count -= 1,
        }
        counter.count == HOT_COUNT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_read_in_a_hundred_is_hot_once_in_each_window() {
        let (mut heat, mut rng) = (Heat::default(), store::Rng::new(1));
        let hot = rng.next_u64();
        let found = (0..150_000).filter_map(|at| {
            let hash = if at % 100 == 0 { hot } else { rng.next_u64() };
            heat.count(hash, at / 500).then_some(hash)
        });
        assert_eq!(found.collect::<Vec<u64>>(), [hot; 3]);
    }
}
