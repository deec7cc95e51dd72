//! What the routes mean for cuts (`crate::data::cuts`): which shard coordinates them, and which masters take part.

use base::{NodeId, Slot};

use super::Sharding;

/// The master of another shard, and the slots that the routes give to that.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Partner {
    pub(crate) node: NodeId,
    pub(crate) slots: String,
}

impl Sharding {
    /// Whether the master of this shard draws cuts.
    pub(crate) fn is_first(&self) -> bool {
        let shards = &self.routes.shards;
        shards.len() > 1 && shards[0].shard == self.owner.shard
    }

    pub(crate) fn shards_count(&self) -> usize {
        self.routes.shards.len()
    }

    /// All other masters. `None`: a shard has none at present, or a slot is in no shard.
    pub(crate) fn partners(&self) -> Option<Vec<Partner>> {
        let shards = &self.routes.shards;
        let slots: usize = shards.iter().map(|route| route.slots.len()).sum();
        let others = shards.iter().filter(|route| route.shard != self.owner.shard);
        let partners = others.map(|route| {
            let node = route.master.as_ref()?.node;
            Some(Partner { node, slots: route.slots.to_string() })
        });
        if slots == Slot::COUNT { partners.collect() } else { None }
    }

    /// Slots of this shard are being handed over: another one may have them already.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.open.is_some()
    }
}
