//! Records with another purpose than a client's write, and the stamps that come from elsewhere.
//!
//! Invariant: a shard that gets keys from another shard first raises its stamps above the stamps of that shard.

use base::{ShardId, UnixMs};
use wire::effect::Effect;
use wire::record::{Flags, NewestStamps, Purpose, Stamp};

use super::Keyspace;

impl Keyspace {
    /// Logs an effect by which clients see no change.
    pub(super) fn log_internal(&mut self, db: u16, time: UnixMs, effect: &Effect<'_>) {
        if let Some(log) = &mut self.log {
            self.labels.append(log, (Purpose::INTERNAL, Flags::NONE), (db, time), effect);
        }
    }

    /// Logs the changes of `work` with another purpose.
    pub(super) fn with_purpose<T>(
        &mut self,
        purpose: Purpose,
        work: impl FnOnce(&mut Keyspace) -> T,
    ) -> T {
        let former = std::mem::replace(&mut self.labels.purpose, purpose);
        let result = work(self);
        self.labels.purpose = former;
        result
    }

    pub(crate) fn newest_stamps(&self) -> NewestStamps {
        self.labels.newest
    }

    /// The data comes from an image. An image without stamps may have changes up to the second of its creation.
    pub(crate) fn read_log_stamps(&mut self, facts: &image::Facts) {
        let made_at =
            facts.made_at().map_or(UnixMs(0), |at| self.times().to_system(at).plus_ms(1000));
        let unknown = NewestStamps { of_any: Stamp(0), of_change: Stamp::before(made_at) };
        self.labels.newest = facts.log_stamps.unwrap_or(unknown);
    }

    /// Makes the log reach `stamp`, so that all later changes have later stamps, also at the next master.
    pub(crate) fn seal(&mut self, stamp: Stamp) {
        if self.labels.newest.of_any < stamp {
            self.labels.raise(stamp);
            self.mark(&Effect::Tick);
        }
    }

    /// Keys come from a shard whose newest stamp is `stamp`, in a round of key groups.
    pub(super) fn mark_arrival(&mut self, stamp: Stamp) {
        self.seal(stamp);
        self.labels.arrived = Stamp(self.labels.now().0 + 1);
    }

    /// No key has come from another shard after this stamp.
    pub(crate) fn newest_arrival(&self) -> Stamp {
        self.labels.arrived
    }

    /// No record so far has a later stamp.
    pub(crate) fn present_stamp(&self) -> Stamp {
        self.labels.now().max(Stamp::before(self.times().system_now()))
    }

    /// `giver` has fenced slots at `stamp`, and this shard may get those slots at any moment.
    pub(crate) fn mark_handover(&mut self, giver: ShardId, stamp: Stamp) {
        self.labels.raise(stamp);
        if let Some(log) = &mut self.log {
            // Replicas of every version can read this effect, which changes nothing.
            let nothing = Effect::SwapDb { a: 0, b: 0 };
            self.labels.append(
                log,
                (Purpose::handover(giver), Flags::NONE),
                (0, self.now),
                &nothing,
            );
        }
        self.labels.arrived = self.labels.now();
    }
}
