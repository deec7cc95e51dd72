//! Applies the command for global instances, and what other commands mean for them.

use api::EventKind;
use base::{ShardId, UnixMs};

use super::model::{Departure, Global, GlobalChange};
use crate::exclusions::Feature;
use crate::state::{Rejected, State};

impl State {
    /// A global instance by its own name. `State::globals` has them by the name of the instance.
    pub fn global_named(&self, name: &str) -> Option<&Global> {
        self.globals.values().find(|global| global.name == name)
    }

    /// The global instance in which this region has this ID.
    pub fn global_of_site(&self, site: &str) -> Option<&Global> {
        self.globals.values().find(|global| global.site == site)
    }

    /// The global instance whose gateways have this ID.
    pub fn global_with_id(&self, id: &str) -> Option<&Global> {
        self.globals.values().find(|global| global.access.id == id)
    }

    /// Whether slots of this instance are on their way to another shard.
    pub(crate) fn is_moving_slots(&self, instance: &str) -> bool {
        let is_its = |id: &ShardId| self.shards.get(id).is_some_and(|it| it.instance == instance);
        self.moves.values().any(|one| is_its(&one.from))
    }

    pub(crate) fn change_global(
        &mut self,
        at: UnixMs,
        change: &GlobalChange,
    ) -> Result<Option<u64>, Rejected> {
        let GlobalChange { instance, version, new, event } = change;
        let old = self.globals.get(instance);
        if old.map_or(0, |old| old.version) != *version {
            return Err(Rejected::Conflict(format!("the regions of {instance} have just changed")));
        }
        if let (None, Some(new)) = (old, new) {
            self.check_new_global(new)?;
        }
        let name = new.as_ref().or(old).map(|global| global.name.clone()).unwrap_or_default();
        match new {
            Some(new) => {
                let new = Global { version: self.revision + 1, ..new.clone() };
                self.globals.insert(instance.clone(), new)
            }
            None => self.globals.remove(instance),
        };
        Ok(event.as_ref().map(|text| self.leave_region_event(at, (&name, instance), text)))
    }

    fn leave_region_event(
        &mut self,
        at: UnixMs,
        (name, instance): (&str, &str),
        text: &str,
    ) -> u64 {
        let message = format!("global instance {name}: {text}");
        self.leave_instance_event(at, EventKind::RegionChanged, instance, message)
    }

    /// Refuses an instance that cannot become a region now.
    pub(crate) fn check_new_global(&self, new: &Global) -> Result<(), Rejected> {
        let name = &new.instance;
        let instance = self.living(name)?;
        let is_same = |it: &&Global| it.name == new.name || it.access.id == new.access.id;
        let why = if let Some(old) = self.globals.get(name) {
            format!("instance {name} is a region of the global instance {} already", old.name)
        } else if let Some(Global { name, instance, .. }) = self.globals.values().find(is_same) {
            format!(
                "instance {instance} of this cluster is a region of a global instance {name} already; each region needs its own cluster"
            )
        } else if self.unsure.contains(name) {
            format!("the config servers do not know yet which shards {name} has")
        } else {
            return self.check_may_begin(instance, Feature::Regions);
        };
        Err(Rejected::Conflict(why))
    }

    /// Refuses to delete an instance for which other regions would keep their stamps and logs.
    pub(crate) fn check_not_shared(&self, instance: &str) -> Result<(), Rejected> {
        match self.globals.get(instance).filter(|global| !global.is_alone()) {
            Some(Global { name, .. }) => Err(Rejected::Conflict(format!(
                "{instance} is a region of the global instance {name}: run `pollux global leave {name}` first"
            ))),
            None => Ok(()),
        }
    }

    /// Ends the timeline of a region whose shards may lack writes that other regions have received.
    /// `replaced`: the shards that have no stamps at all.
    pub(crate) fn break_timeline(&mut self, instance: &str, replaced: &[ShardId]) {
        let version = self.revision + 1;
        let Some(global) = self.globals.get_mut(instance) else { return };
        let Some(order) = &mut global.order else { return };
        (order.version, global.version) = (version, version);
        global.replaced.extend(replaced);
        global.replaced.retain(|shard| self.shards.contains_key(shard));
        global.departure.get_or_insert(Departure::Return);
    }
}
