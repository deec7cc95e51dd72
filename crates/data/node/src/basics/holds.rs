//! Holds: conditions that make commands wait, without an error, until the condition ends.

use base::{Tick, UnixMs};

/// The active holds. Commands wait without an error until a hold is released or times out.
#[derive(Clone, Debug, Default)]
pub struct Holds {
    /// The switchover fence; holds writes. Any earlier lease must expire during the fence. Like leases, the fence
    /// uses the monotonic clock, so steps of the wall clock do not affect it.
    pub fence_until: Option<Tick>,
    /// CLIENT PAUSE.
    pub pause: Option<Pause>,
    /// The node waits for its replicas before it shuts down; holds writes.
    pub is_departing: bool,
    /// FAILOVER; holds writes.
    pub is_failing_over: bool,
    /// One bit for each [`Debt`], so that a command checks them all at once.
    pub(crate) debts: u8,
    /// A cut is being drawn through the logs of all shards; holds writes.
    pub(crate) cut_until: Option<Tick>,
}

/// What a master must do before it takes writes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Debt {
    /// The shard's new set of slots is not in the log yet. Writes must not precede that record.
    Slots = 1,
    /// The other regions have not said yet whether this region has gone back in time.
    PastCheck = 2,
}

/// CLIENT PAUSE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pause {
    pub until: UnixMs,
    /// `ALL` pauses every command. Otherwise only commands that may write are paused.
    pub is_all: bool,
}

impl Holds {
    pub(crate) fn is_empty(&self) -> bool {
        self.fence_until.is_none()
            && self.pause.is_none()
            && !self.is_departing
            && !self.is_failing_over
            && self.debts == 0
            && self.cut_until.is_none()
    }

    /// Whether commands that may write wait. Nothing then changes the data: no expiry, no eviction.
    pub fn hold_writes(&self) -> bool {
        !self.is_empty()
    }

    pub(crate) fn owes(&self, debt: Debt) -> bool {
        self.debts & debt as u8 != 0
    }

    pub(crate) fn set_debt(&mut self, debt: Debt, is_owed: bool) {
        self.debts = self.debts & !(debt as u8) | if is_owed { debt as u8 } else { 0 };
    }

    pub(crate) fn hold_all(&self) -> bool {
        self.pause.is_some_and(|pause| pause.is_all)
    }

    /// Whether another node relies on the log not growing. In that case, writes for clients that wait for a key
    /// (BLPOP) must wait as well.
    pub(crate) fn hold_log(&self) -> bool {
        self.fence_until.is_some() || self.cut_until.is_some()
    }

    /// The earliest deadline of the holds that must end on time: the fence and the cut.
    pub(crate) fn earliest_end(&self) -> Option<Tick> {
        self.fence_until.into_iter().chain(self.cut_until).min()
    }

    /// Drops the holds that have timed out.
    pub(crate) fn expire(&mut self, now: UnixMs, tick: Tick) {
        self.fence_until = self.fence_until.filter(|until| *until > tick);
        self.cut_until = self.cut_until.filter(|until| *until > tick);
        self.pause = self.pause.filter(|pause| pause.until > now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_of_the_wall_clock_does_not_end_a_fence() {
        let fence_until = Some(Tick(0).plus_ms(5_000));
        let until = UnixMs(1_000_000);
        let pause = Some(Pause { until, is_all: true });
        let mut holds = Holds { fence_until, pause, ..Holds::default() };
        holds.expire(UnixMs(2_000_000), Tick(0).plus_ms(4_999));
        assert!(holds.hold_writes() && !holds.hold_all(), "the pause is over, the fence is not");
        holds.expire(UnixMs(0), Tick(0).plus_ms(5_000));
        assert!(holds.is_empty());
    }
}
