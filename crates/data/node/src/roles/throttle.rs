//! How fast a master sends images to its replicas: as its settings say, and slower while it is busy.

use std::time::Duration;

use base::Tick;
use replication::snapshot_queue::Limits;

use crate::basics::config::FullSyncSettings;

/// Sent a second to all replicas together, without another bound, while the executor is busy: an image that goes as
/// fast as it can takes cores and network from clients, and a replica needs much longer to load it than to get it.
const BUSY_BYTES_PER_SECOND: u64 = 128 << 20;
/// The executor is busy when it had something to do for more than one part in so many of the last [`WINDOW`].
const PARTS_BUSY: u64 = 5;
const WINDOW: Duration = Duration::from_millis(100);

/// Whether the executor is busy, with clients as a rule.
#[derive(Debug, Default)]
pub(super) struct Business {
    /// When it was judged last, and how long it had waited in all until then, ns.
    judged: Option<(Tick, u64)>,
    is_busy: bool,
}

impl Business {
    /// `waited_ns`: how long the executor has had nothing to do since it began.
    pub(super) fn judge(&mut self, now: Tick, waited_ns: u64) -> bool {
        let (judged_at, waited_before) = *self.judged.get_or_insert((now, waited_ns));
        let past = now.since(judged_at);
        if past >= WINDOW {
            let waited = u128::from(waited_ns - waited_before);
            self.is_busy =
                waited * u128::from(PARTS_BUSY) < past.as_nanos() * u128::from(PARTS_BUSY - 1);
            self.judged = Some((now, waited_ns));
        }
        self.is_busy
    }
}

pub(super) fn limits(settings: &FullSyncSettings, is_busy: bool) -> Limits {
    let bytes_per_second = match settings.bytes_per_second {
        0 if is_busy => BUSY_BYTES_PER_SECOND,
        bound => bound,
    };
    Limits {
        streams_max: settings.streams_max,
        bytes_per_second,
        resume: Duration::from_secs(u64::from(settings.resume_seconds)),
        log_bytes_max: settings.log_bytes_max,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_executor_that_rests_less_than_four_fifths_is_busy() {
        let mut business = Business::default();
        let mut judge =
            |ms: u64, waited_ms: u64| business.judge(Tick(ms * 1_000_000), waited_ms * 1_000_000);
        assert!(!judge(1000, 7), "there is nothing to compare with");
        assert!(!judge(1100, 107));
        assert!(!judge(1150, 107), "too early to tell");
        assert!(judge(1200, 186));
        assert!(judge(1250, 236), "too early to tell");
        assert!(!judge(1300, 266));
    }
}
