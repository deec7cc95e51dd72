//! Leases: the bounded right to act as master.
//!
//! ```text
//!   node     |--nonce n--------------------------- ttl ---------|  stops by itself
//!   agent          \--report(n)                       
//!   leader           |--receives, grants(n)---------- ttl -----------|- margin -|  may grant to another
//! ```
//!
//! The node counts from the instant at which it *answered* with nonce n, the leader from the later instant at which it
//! received that answer, so the node's lease ends first; the margin covers the difference of two clocks' speeds.
//!
//! Leases live in the leader's memory only. A new leader cannot know what its predecessor granted, so it
//! behaves as if every master had been granted a lease at the moment it was elected. No lease of the predecessor
//! counts from a later instant: the predecessor grants a lease only if it has certainly led after the report arrived.

use api::LeaseGrant;
use base::Tick;

use crate::observed::Observed;
use crate::state::{Mastership, Shard, State, SwitchoverPhase};

/// The leases to hand out with the answer to a report of `host` that was accepted at `now`. The caller notes
/// them in [`Observed::leases`] before it answers, and asks only if it has certainly led since that report.
pub fn grants(desired: &State, observed: &Observed, host: &str, now: Tick) -> Vec<LeaseGrant> {
    let nodes = desired.nodes_of(host).map(|node| node.id);
    let granted = nodes.filter_map(|id| {
        let shard = desired.shard_of(id)?;
        let Mastership::Held { node, process } = shard.mastership else { return None };
        if node != id || is_fencing(shard) {
            return None;
        }
        let seen = observed.nodes.get(&id)?;
        let state = seen.state.as_ref()?;
        // The very process that was promoted; it may still be on its way to the role. To grant for one nonce
        // twice does no harm, the lease ends at the same instant; an old one is worth too little.
        let ttl_ms = desired.timing.lease_ms;
        let is_it = seen.process.running() == Some(process);
        let is_recent = now.ms_since(seen.answered_at) < ttl_ms / 2;
        if !is_it || !is_recent || state.epoch > shard.epoch || state.nonce == 0 {
            return None;
        }
        Some(LeaseGrant { node, nonce: state.nonce, epoch: shard.epoch, ttl_ms })
    });
    granted.collect()
}

fn is_fencing(shard: &Shard) -> bool {
    shard.switchover.is_some_and(|s| matches!(s.phase, SwitchoverPhase::Fence { .. }))
}
