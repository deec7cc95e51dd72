//! The executor's part in the scrub: when a master begins a round, and the walk's share of each turn.

use base::Tick;
use store::digest::Differences;
use wire::effect::Effect;

use super::{Round, Scrub};
use crate::clock::monotonic_clock;
use crate::node::Node;
use crate::pacer::Others;
use crate::turn::Executor;

impl Executor {
    /// The turn's share of the scrub.
    pub(crate) fn scrub(&mut self) {
        if self.node.replication.is_none() && !self.keys.scrub.is_walking() {
            // It belongs to no cluster, so there is nobody to be compared with.
            return;
        }
        let now = monotonic_clock();
        if !self.keys.scrub.is_walking() && is_due(&mut self.keys.scrub, &self.node, now) {
            self.begin_scrub(now);
        }
        let others = Others::of(&self.node.counters, self.keys.newest_op());
        let (store, scrub) = self.keys.store_and_scrub();
        if scrub.step(store, others) {
            scrub.compare(self.node.now);
        }
        self.tell_digests(now);
    }

    /// A master begins a round, if nothing is in the way.
    fn begin_scrub(&mut self, now: Tick) {
        if !self.node.may_mark(&self.keys, now) || self.keys.store().is_snapshot_running() {
            return;
        }
        let order = self.keys.scrub.wanted;
        let round = Round { at: self.keys.newest_op(), order, is_ours: true };
        self.keys.mark(&Effect::DigestBegin { at: round.at, order });
        let (store, scrub) = self.keys.store_and_scrub();
        scrub.begin(store, round).expect("nothing is walking, which was looked at above");
        scrub.begun_at = Some(now);
        tracing::info!(op = round.at, order, "scrub: begins");
    }

    /// A master whose walk is done writes down what its digests are.
    fn tell_digests(&mut self, now: Tick) {
        if !matches!(&self.keys.scrub.own, Some((round, _)) if round.is_ours)
            || !self.node.may_mark(&self.keys, now)
        {
            return;
        }
        let Some((round, digests)) = self.keys.scrub.own.take() else { return };
        self.keys.mark(&Effect::DigestEnd { at: round.at, digests: &digests.encode() });
        self.keys.scrub.answered = self.keys.scrub.answered.max(round.order);
        self.keys.scrub.note(round, digests.filled(), &Differences::default(), self.node.now);
    }
}

/// Whether a master should begin a round: it was ordered, or the last one is long ago.
fn is_due(scrub: &mut Scrub, node: &Node, now: Tick) -> bool {
    let Some(replication) = node.replication.as_ref().filter(|role| role.is_master()) else {
        (scrub.begun_at, scrub.wanted) = (None, 0);
        return false;
    };
    let begun_at = *scrub.begun_at.get_or_insert(now);
    // Only digests that this node took as master block a new round. Those from its time as a replica will never be compared.
    if now < scrub.not_before || scrub.own.as_ref().is_some_and(|(round, _)| round.is_ours) {
        return false;
    }
    if scrub.wanted > scrub.answered {
        return true;
    }
    let every_ms = u64::from(node.config.settings().scrub_interval_seconds) * 1000;
    let has_replicas = || replication.acknowledged(0, false) > 0;
    every_ms > 0 && now.ms_since(begun_at) >= every_ms && has_replicas()
}
