//! What addresses have done lately, in a table of fixed size.
//!
//! ```text
//!   address --hash--> row of 8 places --> counters
//!                        '- full: the address that was seen least recently is forgotten
//! ```
//!
//! An IPv6 network of 64 bits counts as one source: whoever has one address there has them all. Addresses that are refused, or have
//! unknown clients, are forgotten last. The table takes no memory before there is something to remember.

use std::hash::{BuildHasher as _, Hash, RandomState};
use std::net::IpAddr;

use base::Network;

const ROWS: usize = 512;
const PLACES: usize = 8;

const SECOND_MS: u64 = 1000;
const MINUTE_MS: u64 = 60 * SECOND_MS;

/// Wrong credentials of a source that are recognised when they come again.
const WRONG_COUNT_MAX: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Sources {
    /// Nobody can choose addresses that share a row.
    hasher: RandomState,
    places: Vec<Option<Source>>,
}

/// Times are milliseconds on the clock of the caller.
#[derive(Clone, Copy, Debug)]
struct Source {
    key: u64,
    seen_ms: u64,
    connections: Window,
    refusals: Window,
    failures: Window,
    refused_until_ms: u64,
    unknown: u32,
    /// Hashes of the newest wrong credentials, the newest first.
    wrong: [u64; WRONG_COUNT_MAX],
}

/// How often something has happened since the beginning of a span of time.
#[derive(Clone, Copy, Debug, Default)]
struct Window {
    begun_ms: u64,
    count: u32,
}

impl Window {
    /// Counts one more; returns how many there were in this span, which lasts `length_ms`.
    fn count(&mut self, now_ms: u64, length_ms: u64) -> u32 {
        if now_ms.saturating_sub(self.begun_ms) >= length_ms {
            *self = Window { begun_ms: now_ms, count: 0 };
        }
        self.count = self.count.saturating_add(1);
        self.count
    }
}

impl Source {
    fn new(key: u64) -> Source {
        Source {
            key,
            seen_ms: 0,
            connections: Window::default(),
            refusals: Window::default(),
            failures: Window::default(),
            refused_until_ms: 0,
            unknown: 0,
            wrong: [0; WRONG_COUNT_MAX],
        }
    }
}

/// The first 64 bits of IPv6. Those of IPv4 are in a part of them that nobody has.
fn key(ip: IpAddr) -> u64 {
    match ip.to_canonical() {
        IpAddr::V4(ip) => 1 << 32 | u64::from(ip.to_bits()),
        IpAddr::V6(ip) => u64::try_from(ip.to_bits() >> 64).expect("64 bits are left"),
    }
}

/// All addresses that have the key of this one.
pub(super) fn network(ip: IpAddr) -> Option<Network> {
    let ip = ip.to_canonical();
    Network::new(ip, if ip.is_ipv4() { 32 } else { 64 })
}

impl Sources {
    /// The row of a source.
    fn row(&self, key: u64) -> usize {
        let hash = self.hasher.hash_one(key) % ROWS as u64;
        usize::try_from(hash).expect("few rows") * PLACES
    }

    fn find(&mut self, ip: IpAddr) -> Option<&mut Source> {
        if self.places.is_empty() {
            return None;
        }
        let (key, row) = (key(ip), self.row(key(ip)));
        self.places[row..row + PLACES].iter_mut().flatten().find(|source| source.key == key)
    }

    /// The source, which is new if it was forgotten.
    fn source(&mut self, ip: IpAddr, now_ms: u64) -> &mut Source {
        if self.places.is_empty() {
            self.places = vec![None; ROWS * PLACES];
        }
        let (key, row) = (key(ip), self.row(key(ip)));
        let row = &mut self.places[row..row + PLACES];
        let is_it = |place: &Option<Source>| place.is_some_and(|source| source.key == key);
        // Free places come first.
        let worth = |place: &Option<Source>| {
            place.map(|source| {
                (source.refused_until_ms > now_ms || source.unknown > 0, source.seen_ms)
            })
        };
        let known = row.iter().position(is_it);
        let at = known.unwrap_or_else(|| {
            let least = (0..PLACES).min_by_key(|at| worth(&row[*at]));
            least.expect("a row has places")
        });
        if known.is_none() {
            row[at] = None;
        }
        let source = row[at].get_or_insert_with(|| Source::new(key));
        source.seen_ms = now_ms;
        source
    }

    /// Notes a connection; returns how many it has begun in this second.
    pub(super) fn count_connection(&mut self, ip: IpAddr, now_ms: u64) -> u32 {
        self.source(ip, now_ms).connections.count(now_ms, SECOND_MS)
    }

    /// Notes a refused connection; returns how many of them it has had in this second.
    pub(super) fn count_refusal(&mut self, ip: IpAddr, now_ms: u64) -> u32 {
        self.source(ip, now_ms).refusals.count(now_ms, SECOND_MS)
    }

    pub(super) fn is_refused(&mut self, ip: IpAddr, now_ms: u64) -> bool {
        self.find(ip).is_some_and(|source| source.refused_until_ms > now_ms)
    }

    /// Notes wrong credentials; the same ones count once. Returns whether the source is refused for a minute from now on.
    pub(super) fn note_failure(
        &mut self,
        ip: IpAddr,
        credentials: impl Hash,
        limit: u32,
        now_ms: u64,
    ) -> bool {
        let hash = self.hasher.hash_one(credentials);
        let source = self.source(ip, now_ms);
        if source.wrong.contains(&hash) {
            return false;
        }
        source.wrong.rotate_right(1);
        source.wrong[0] = hash;
        let is_too_much = source.failures.count(now_ms, MINUTE_MS) >= limit;
        if is_too_much {
            source.refused_until_ms = now_ms + MINUTE_MS;
            source.failures = Window::default();
        }
        is_too_much
    }

    /// One more client that has not authenticated; `false`: there are as many as there may be.
    pub(super) fn begin_unknown(&mut self, ip: IpAddr, limit: u32, now_ms: u64) -> bool {
        let source = self.source(ip, now_ms);
        let has_room = source.unknown < limit;
        source.unknown += u32::from(has_room);
        has_room
    }

    /// It has authenticated, or is gone. Its source may have been forgotten meanwhile.
    pub(super) fn end_unknown(&mut self, ip: IpAddr) {
        if let Some(source) = self.find(ip) {
            source.unknown = source.unknown.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn connections_count_for_a_second() {
        let mut sources = Sources::default();
        let (one, other) = (ip("192.0.2.1"), ip("192.0.2.2"));
        let counts = [0, 10, 999, 1000, 2500].map(|ms| sources.count_connection(one, ms));
        assert_eq!(counts, [1, 2, 3, 1, 1]);
        assert_eq!(sources.count_connection(other, 2500), 1);
    }

    #[test]
    fn a_network_of_ipv6_counts_as_one_source() {
        let mut sources = Sources::default();
        let counts =
            ["2001:db8::1", "2001:db8::2:1", "2001:db8:0:1::1", "192.0.2.1", "::ffff:192.0.2.1"]
                .map(|text| sources.count_connection(ip(text), 0));
        assert_eq!(counts, [1, 2, 1, 1, 2]);
    }

    #[test]
    fn a_source_is_refused_for_a_minute() {
        let mut sources = Sources::default();
        let one = ip("192.0.2.1");
        assert!(!sources.is_refused(one, 0));
        let outcomes = ["a", "b", "a", "b", "c"].map(|word| sources.note_failure(one, word, 3, 5));
        assert_eq!(outcomes, [false, false, false, false, true], "the same word counts once");
        assert!(sources.is_refused(one, 60_004) && !sources.is_refused(one, 60_005));
        assert!(!sources.note_failure(one, "d", 3, 60_005), "it begins again");
    }

    #[test]
    fn the_table_stays_small_and_forgets_nobody_who_is_refused() {
        let mut sources = Sources::default();
        let guesser = ip("192.0.2.1");
        assert!(sources.note_failure(guesser, "a", 1, 1));
        for number in 0..100_000_u32 {
            let other = IpAddr::from((10 << 24 | number).to_be_bytes());
            sources.count_connection(other, 2 + u64::from(number) / 100);
        }
        assert_eq!(sources.places.len(), ROWS * PLACES);
        assert!(sources.is_refused(guesser, 2000));
    }

    #[test]
    fn who_is_gone_does_not_count() {
        let mut sources = Sources::default();
        let one = ip("192.0.2.1");
        assert!(sources.begin_unknown(one, 1, 0) && !sources.begin_unknown(one, 1, 0));
        sources.end_unknown(one);
        assert!(sources.begin_unknown(one, 1, 0));
        sources.end_unknown(ip("192.0.2.9"));
    }
}
