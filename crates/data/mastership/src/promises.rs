//! Promises: how a master stays the master when it cannot reach the config servers.
//!
//! ```text
//!   master   --asks at t0, for 3000 ms-->  each node that may take its place
//!            <--promised, asked at t0 ---  is no master before (its own) t1 + 3000 ms, t1 >= t0
//!   master until t0 + 3000 ms, when all of them have promised; 1 % less here and more there, as clocks differ
//! ```
//!
//! Invariants
//! - A node that is named master of a newer epoch gives no more promises to older masters, and begins when its last
//!   promise is over.
//! - A master whose writes are held requests no promises, and uses none, until the config server lets it go on.

use std::collections::BTreeMap;

use base::{Epoch, InSyncSet, NodeId, Tick};

use crate::lease::{binding_ms, usable_ms};

/// What a node has promised.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Promises {
    until: Tick,
    /// The newest epoch in which this node was named master. It gives no promises to masters of older ones.
    named: Epoch,
}

impl Promises {
    /// Of a node that may have promised something before it was started at `now`, for `ttl_ms` at most.
    pub fn recall(ttl_ms: u64, now: Tick) -> Promises {
        Promises { until: now.plus_ms(binding_ms(ttl_ms)), named: Epoch(0) }
    }

    /// Whether the master of `epoch` is promised anything at all.
    pub fn would_give(&self, epoch: Epoch) -> bool {
        epoch >= self.named
    }

    /// Promises the master of `epoch` not to take its place for `ttl_ms`. False: it will not.
    pub fn give(&mut self, epoch: Epoch, ttl_ms: u64, now: Tick) -> bool {
        if !self.would_give(epoch) {
            return false;
        }
        self.until = self.until.max(now.plus_ms(binding_ms(ttl_ms)));
        true
    }

    /// The node is named master of `epoch`; whether it may begin.
    pub fn may_lead(&mut self, epoch: Epoch, now: Tick) -> bool {
        self.named = self.named.max(epoch);
        now >= self.until
    }

    pub fn until(&self) -> Tick {
        self.until
    }

    /// For how long it may not lead.
    pub fn ms_left(&self, now: Tick) -> u64 {
        let left = self.until.since(now).as_nanos().div_ceil(1_000_000);
        u64::try_from(left).unwrap_or(u64::MAX)
    }
}

/// The promises that a master has from others, for when its lease has run out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerPromises {
    epoch: Epoch,
    /// End of the newest lease.
    leased_until: Tick,
    /// Its length, ms; 0: there has been none.
    ttl_ms: u64,
    /// Since when the config server has writes held.
    fenced_at: Option<Tick>,
    /// When the newest promise of each node was requested.
    asked: BTreeMap<NodeId, Tick>,
}

impl PeerPromises {
    /// Of the master of `epoch`, before its first lease.
    pub fn new(epoch: Epoch) -> PeerPromises {
        PeerPromises {
            epoch,
            leased_until: Tick(0),
            ttl_ms: 0,
            fenced_at: None,
            asked: BTreeMap::new(),
        }
    }

    /// The config server has granted a lease until then, asked for at `asked`.
    pub fn renew(&mut self, asked: Tick, until: Tick, ttl_ms: u64) {
        self.leased_until = self.leased_until.max(until);
        self.ttl_ms = ttl_ms;
        if self.fenced_at.is_some_and(|fenced| asked > fenced) {
            // It does not grant while it has writes held.
            self.fenced_at = None;
        }
    }

    /// The config server has writes held since then, or lets them go on.
    pub fn fence(&mut self, since: Option<Tick>) {
        self.fenced_at = since;
        self.asked.clear();
    }

    /// The promise to request, when less than a fifth of the lease is left. Not earlier: the threads that request it go
    /// on in a process that hangs, and a node that has promised cannot replace the master as soon as the agent has
    /// killed it.
    pub fn question(&self, now: Tick) -> Option<(Epoch, u64)> {
        let is_short = now.plus_ms(self.ttl_ms / 5) > self.leased_until;
        let is_asked = self.ttl_ms > 0 && is_short && self.fenced_at.is_none();
        is_asked.then_some((self.epoch, self.ttl_ms))
    }

    /// `node` has promised what was asked for at `asked`.
    pub fn hear(&mut self, node: NodeId, asked: Tick) {
        if self.fenced_at.is_none() {
            let newest = self.asked.entry(node).or_default();
            *newest = asked.max(*newest);
        }
    }

    /// Until when the node `own` may act as master by the promises of others; `None`: one of them has not promised. A
    /// node that is alone in the set may as long as no other may become master, to which it must agree.
    pub fn until(&self, set: &InSyncSet, own: NodeId) -> Option<Tick> {
        if set.version == 0 || self.ttl_ms == 0 || self.fenced_at.is_some() {
            return None;
        }
        let mut first = Tick(u64::MAX);
        for node in set.others(own) {
            first = first.min(self.asked.get(&node)?.plus_ms(usable_ms(self.ttl_ms)));
        }
        Some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Tick {
        Tick(0).plus_ms(ms)
    }

    #[test]
    fn who_has_promised_does_not_lead_before_it_is_over() {
        let mut promises = Promises::default();
        assert!(promises.may_lead(Epoch(1), at(0)));
        assert!(promises.give(Epoch(1), 3000, at(100)));
        assert!(!promises.may_lead(Epoch(2), at(3129)));
        assert_eq!(promises.ms_left(at(3129)), 1);
        assert!(!promises.give(Epoch(1), 3000, at(200)), "named already");
        assert!(promises.may_lead(Epoch(2), at(3130)));
        assert!(promises.give(Epoch(2), 3000, at(4000)), "it follows another one after all");
        assert!(!Promises::recall(3000, at(50)).may_lead(Epoch(9), at(3079)));
    }

    #[test]
    fn a_master_asks_when_the_config_servers_are_silent_and_acts_when_all_have_promised() {
        let set = |text: &str| {
            let words: Vec<&str> = text.split(' ').collect();
            InSyncSet::parse(words.try_into().unwrap()).unwrap()
        };
        let (two, own) = (set("1 async node-1,node-2 -"), NodeId(1));
        let mut promised = PeerPromises::new(Epoch(4));
        assert_eq!((promised.question(at(0)), promised.until(&two, own)), (None, None));
        promised.renew(at(0), at(3000), 3000);
        assert_eq!(promised.question(at(2400)), None);
        assert_eq!(promised.question(at(2401)), Some((Epoch(4), 3000)));
        promised.hear(NodeId(2), at(1501));
        assert_eq!(promised.until(&two, own), Some(at(4471)));
        assert_eq!(promised.until(&set("1 async node-1,node-2 node-3"), own), None);
        assert_eq!(promised.until(&set("1 async node-1 -"), own), Some(Tick(u64::MAX)));
        assert_eq!(promised.until(&InSyncSet::default(), own), None, "whom to ask is not known");
    }

    #[test]
    fn promises_count_again_when_the_config_server_has_let_writes_go_on() {
        let two = InSyncSet::parse(["1", "async", "node-1,node-2", "-"]).unwrap();
        let held = || {
            let mut promised = PeerPromises::new(Epoch(4));
            promised.renew(at(0), at(3000), 3000);
            promised.hear(NodeId(2), at(1900));
            promised.fence(Some(at(2000)));
            promised.hear(NodeId(2), at(2001));
            promised
        };
        let mut promised = held();
        assert_eq!((promised.question(at(2900)), promised.until(&two, NodeId(1))), (None, None));
        promised.renew(at(1999), at(4999), 3000);
        assert_eq!(promised.question(at(9000)), None, "that was granted before");
        promised.renew(at(2001), at(5001), 3000);
        assert!(promised.question(at(9000)).is_some());
        let mut promised = held();
        promised.fence(None);
        assert!(promised.question(at(9000)).is_some());
        assert_eq!(promised.until(&two, NodeId(1)), None, "what was promised before is void");
    }
}
