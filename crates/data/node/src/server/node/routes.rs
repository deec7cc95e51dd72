//! Newer routes: what becomes of clients that wait for, watch or listen to what another shard has from now on.

use base::Slot;
use base::routes::Routes;
use tracing::info;

use crate::basics::clock::monotonic_clock;
use crate::basics::holds::Debt;
use crate::data::keyspace::Keyspace;
use crate::policies::sharding::{Sharding, Standing};
use crate::server::node::Node;

impl Node {
    /// Goes by `routes`, unless it has newer ones. Those without a shard end it: the instance has one shard again.
    pub(crate) fn adopt_routes(&mut self, keys: &mut Keyspace, routes: Routes) {
        let Some(replication) = &mut self.replication else { return };
        if !replication.hear_routes(&routes) {
            return;
        }
        let (owner, is_master) = (replication.identity().owner, replication.is_master());
        self.feeds.former.clone_from(&routes.former);
        let mut former = self.sharding.take();
        if routes.shards.is_empty() {
            keys.serve_slots(None);
            self.env.holds.set_debt(Debt::Slots, false);
            // There are no proxies any more either.
            self.front.close_where(|session| session.is_proxied);
            return self.reroute_messages();
        }
        let version = routes.version;
        let mut sharding = Box::new(Sharding::new(owner, routes));
        if let Some(former) = &mut former {
            sharding.failures = std::mem::take(&mut former.failures);
        }
        let former = former.as_deref().map(|former| former.slots());
        let has_changed = former != Some(sharding.slots());
        if has_changed {
            info!(version, slots = %sharding.slots(), "slots of this shard");
            self.front.pubsub.kept.follow_slots(sharding.slots(), former, self.env.tick);
        }
        keys.serve_slots(Some(sharding.slots().clone()));
        self.sharding = Some(sharding);
        self.close_plain_clients();
        self.reroute_messages();
        self.refresh_standing();
        self.moves.hold_fenced(self.sharding.as_deref_mut());
        if has_changed {
            self.let_slots_go(keys);
            self.env.holds.set_debt(Debt::Slots, is_master);
            self.record_slots(keys);
        }
    }

    /// Writes down which slots the shard has from now on, if that is due, and as soon as anything may be written.
    pub(crate) fn record_slots(&mut self, keys: &mut Keyspace) {
        if !self.env.holds.owes(Debt::Slots) {
            return;
        }
        self.env.holds.set_debt(Debt::Slots, false);
        if self.sharding.is_none()
            || !self.replication.as_ref().is_some_and(|role| role.is_master())
        {
            // The next master writes the record.
            self.grouping_request = Default::default();
            return;
        }
        let now = monotonic_clock();
        if self.may_mark(keys, now)
            && self.learn_grouping(keys, now)
            && let Some(sharding) = &self.sharding
        {
            keys.mark_slots(sharding.routes().version, sharding.slots());
        } else {
            self.env.holds.set_debt(Debt::Slots, true);
        }
    }

    /// How clients are to speak with the node, in the words of Redis.
    pub(crate) fn mode(&self) -> &'static str {
        if self.sharding.is_some() { "cluster" } else { "standalone" }
    }

    /// Notes what the node may answer now, after a change of its role, its lease or its data.
    pub(crate) fn refresh_standing(&mut self) {
        if let Some(sharding) = &mut self.sharding {
            let replication = self.replication.as_ref();
            sharding.standing = replication.map_or(Standing::None, |role| role.standing());
        }
    }

    /// Ends what clients have begun in slots that are not this shard's.
    fn let_slots_go(&mut self, keys: &mut Keyspace) {
        self.let_keys_go(keys);
        let Some(sharding) = &self.sharding else { return };
        // What clients hold copies of is not known by slot.
        keys.interest.flushed();
        let is_foreign = |name: &[u8]| !sharding.slots().contains(Slot::of(name));
        let channels = self.front.pubsub.shard_channels_where(is_foreign);
        self.front.end_shard_channels(&channels);
    }

    /// Ends the waits for keys of other shards, and the WATCHes of such keys.
    pub(crate) fn let_keys_go(&mut self, keys: &mut Keyspace) {
        let Some(sharding) = &self.sharding else { return };
        sharding.redirect_blocked(&mut self.front, keys.grouping(), |slot| {
            !sharding.slots().contains(slot)
        });
        // Another shard may change them unseen.
        for watched in self.front.clients.iter().flat_map(|session| &session.watched) {
            if !keys.serves(&watched.key) {
                keys.interest.touched(watched.db, &watched.key);
            }
        }
    }
}
