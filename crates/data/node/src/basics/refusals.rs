//! What strangers cause, told rarely: the log names the first one at once, then one a minute with the number of all.

use std::time::Duration;

use base::Tick;
use net::Address;
use tracing::warn;

/// Between two lines about the same kind of thing.
const PAUSE: Duration = Duration::from_secs(60);

/// One kind of refusal.
#[derive(Debug)]
pub(crate) struct Refusals {
    what: &'static str,
    /// Since the last line.
    count: u64,
    newest: Option<(Address, String)>,
    told_at: Option<Tick>,
}

impl Refusals {
    /// `what` is how lines about them begin.
    pub(crate) fn new(what: &'static str) -> Refusals {
        Refusals { what, count: 0, newest: None, told_at: None }
    }

    pub(crate) fn note(&mut self, peer: Address, why: String, now: Tick) {
        self.note_many(1, peer, why, now);
    }

    /// Notes `count` refusals at once; `peer` is the newest.
    pub(crate) fn note_many(&mut self, count: u64, peer: Address, why: String, now: Tick) {
        self.count += count;
        self.newest = Some((peer, why));
        self.tell(now);
    }

    /// Writes the line that is due, if there is one; returns how many refusals it tells of.
    pub(crate) fn tell(&mut self, now: Tick) -> u64 {
        if self.count == 0 || self.told_at.is_some_and(|at| now.since(at) < PAUSE) {
            return 0;
        }
        let count = std::mem::take(&mut self.count);
        self.told_at = Some(now);
        if let Some((peer, why)) = self.newest.take() {
            warn!(%peer, why, count, "{}", self.what);
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_refusals_make_few_lines() {
        let peer = Address::Ip("192.0.2.1:7".parse().unwrap());
        let mut refusals = Refusals::new("refused");
        let mut lines = Vec::new();
        for second in 0..130 {
            let now = Tick(0).plus_ms(second * 1000);
            refusals.count += 10;
            refusals.newest = Some((peer.clone(), "why".to_owned()));
            lines.push(refusals.tell(now));
        }
        lines.retain(|count| *count > 0);
        assert_eq!(lines, [10, 600, 600]);
        assert_eq!(refusals.tell(Tick(0).plus_ms(180_000)), 90, "the rest is told as well");
    }
}
