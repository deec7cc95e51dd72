//! Deleting a copy of slots that are another shard's.
//!
//! Invariant: a copy that may be the only one stays. It is deleted after the master of each shard that has its slots by the routes
//! has said that it serves them, and its replicas have said that they have those routes. The deletion reaches other zones by the log,
//! and a zone that takes over must not look for the slots in this shard.

use base::routes::NodeRoute;
use base::{Awake, SlotSet, Tick};
use protocol::Verb;
use replication::slots::{OwnerCheck, SlotsTarget};

use super::MoveContext;
use super::removal::Removal;
use crate::data::keyspace::Keyspace;

/// Between two rounds of questions, ms.
const RETRY_MS: u64 = 100;

/// A copy on its way out.
#[derive(Debug, Default)]
pub(super) struct Release {
    /// `None` until the slots are known to be served.
    removal: Option<Removal>,
    check: Option<OwnerCheck>,
    ask_at: Tick,
    /// Why the copy is still kept.
    pub(super) error: Option<String>,
}

impl Release {
    /// For the copy of a move that was given up: the other shard never stopped having the slots.
    pub(super) fn at_once(keys: &Keyspace) -> Release {
        Release { removal: Some(Removal::of_all(keys)), ..Release::default() }
    }

    /// Whether the copy may be deleted. Asks the owners of the slots if that is due.
    pub(super) fn is_allowed(
        &mut self,
        cx: MoveContext<'_>,
        keys: &Keyspace,
        slots: &SlotSet,
        now: Tick,
    ) -> bool {
        let asked = match self.check.as_ref().map(OwnerCheck::outcome) {
            Some(Some(outcome)) => {
                self.check = None;
                outcome.map(|()| *self = Release::at_once(keys))
            }
            None if self.removal.is_none() && now >= self.ask_at => {
                ask_owners(cx, slots).map(|check| self.check = Some(check))
            }
            Some(None) | None => Ok(()),
        };
        if let Err(why) = asked {
            self.error = Some(format!("the copy is kept until its slots are served; {why}"));
            self.ask_at = now.plus_ms(RETRY_MS);
        }
        self.removal.is_some()
    }

    /// Deletes until the time `until`.
    pub(super) fn step(&mut self, keys: &mut Keyspace, slots: &SlotSet, until: Awake) {
        if let Some(removal) = &mut self.removal
            && removal.step(keys, slots, until)
        {
            // SWAPDB may have hidden some.
            *removal = Removal::of_all(keys);
        }
    }
}

fn ask_owners(cx: MoveContext<'_>, slots: &SlotSet) -> Result<OwnerCheck, String> {
    let MoveContext { front, replication, sharding, .. } = cx;
    let (mut owners, mut unowned) = (Vec::new(), slots.len());
    for route in sharding.routes().shards.iter().filter(|route| route.slots.meets(slots)) {
        let master = route.master.as_ref();
        let master = master.ok_or_else(|| format!("{} has no master", route.shard))?;
        let target = |asked: &NodeRoute| SlotsTarget {
            identity: replication.identity().clone(),
            epoch: replication.epoch(),
            shard: route.shard,
            node: asked.node,
            address: asked.address,
        };
        let part: SlotSet = slots.iter().filter(|slot| route.slots.contains(*slot)).collect();
        unowned = unowned.saturating_sub(part.len());
        owners.push((target(master), Verb::Serves, part.clone()));
        owners.extend(route.replicas.iter().map(|it| (target(it), Verb::Owns, part.clone())));
    }
    if unowned > 0 {
        return Err(format!("the routes give {unowned} of them to no shard"));
    }
    OwnerCheck::start(owners, front.net.wake_handle()).map_err(|error| error.to_string())
}
