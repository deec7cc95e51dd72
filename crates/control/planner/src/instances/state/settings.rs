//! Parameters and users of an instance, and how they came to be what they are.
//!
//! Invariants
//! - `version` grows with each change; a change that was made for another version is refused, so that none is lost.
//! - Neither events nor the history of changes hold a secret.

use std::collections::BTreeMap;

use api::{Autoscaling, EventKind};
use base::{Durability, UnixMs};
use protocol::feeds::{Feed, Feeds};
use protocol::parameters::{FEEDS, NO_PERSISTENCE, PERSISTENCE};

use crate::exclusions::Feature;
use crate::state::{Command, Instance, Rejected, Shard, State};

impl Instance {
    /// Whether its nodes write their data to disk.
    pub fn has_disk(&self) -> bool {
        self.params.get(PERSISTENCE).is_none_or(|it| !it.eq_ignore_ascii_case(NO_PERSISTENCE))
    }

    /// Lets each feed begin at `at`: after a restore, older changes no longer lead to the present data.
    pub(crate) fn restart_feeds(&mut self, at: UnixMs) {
        self.former_shards.clear();
        let mut restarted = Feeds::default();
        for feed in self.feeds().iter() {
            let inserted = restarted.insert(Feed { since: at, ..feed.clone() });
            inserted.expect("the names and the number of the feeds are as before");
        }
        if !restarted.is_empty() {
            self.params.insert(FEEDS.to_owned(), restarted.to_string());
            self.settings.note(at, "the change feeds begin again", "a restore");
        }
    }
}

impl State {
    pub fn has_disk(&self, shard: &Shard) -> bool {
        self.instances.get(&shard.instance).is_none_or(Instance::has_disk)
    }

    /// Refuses parameters that another feature excludes. Returns a warning for each feature that the parameters disable.
    pub fn check_settings(
        &self,
        name: &str,
        params: &BTreeMap<String, Option<String>>,
    ) -> Result<Vec<String>, Rejected> {
        let instance = self.living(name)?;
        if let Some(value) = params.get(protocol::parameters::KEEP_TOGETHER) {
            // Clearing the parameter is allowed in a global instance: it has no key groups, so no key moves.
            if value.as_ref().is_some_and(|it| !it.is_empty())
                || !self.uses(instance, Feature::Regions)
            {
                self.check_may_begin(instance, Feature::KeyGroups)?;
            }
        }
        if params.is_empty() {
            return Ok(Vec::new());
        }
        let mut changed = instance.clone();
        renew(&mut changed.params, params);
        if instance.has_disk() && !changed.has_disk() {
            self.check_may_begin(&changed, Feature::NoDisk)?;
        }
        if params.contains_key(FEEDS) && self.uses(&changed, Feature::Feeds) {
            self.check_may_begin(&changed, Feature::Feeds)?;
        }
        // Automatic groups move keys, too.
        if self.uses(instance, Feature::Migration) && changed.key_groups() != instance.key_groups()
        {
            self.check_may_begin(instance, Feature::KeyGroups)?;
        }
        let (known, mut warnings) =
            (self.disabled_features(instance), self.disabled_features(&changed));
        warnings.retain(|warning| !known.contains(warning));
        Ok(warnings)
    }

    pub(crate) fn change_settings(
        &mut self,
        at: UnixMs,
        command: &Command,
    ) -> Result<Option<u64>, Rejected> {
        let Command::ChangeSettings { name, version, params, users, what, by } = command else {
            unreachable!("{command:?} changes no settings")
        };
        self.check_settings(name, params)?;
        let instance = self.instances.get_mut(name).filter(|instance| !instance.deleting);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        let settings = &mut instance.settings;
        if settings.version != *version {
            return Err(Rejected::Conflict(format!("the settings of {name} have just changed")));
        }
        renew(&mut instance.params, params);
        renew(&mut settings.users, users);
        settings.note(at, what, by);
        if !instance.has_disk() {
            self.give_up_backup(at, name, "the instance has no disk any more")?;
        }
        let message = format!("settings of {name}: {what}; by {by}");
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }
}

/// `None` takes an entry out.
fn renew(entries: &mut BTreeMap<String, String>, changes: &BTreeMap<String, Option<String>>) {
    for (name, value) in changes {
        match value {
            Some(value) => entries.insert(name.clone(), value.clone()),
            None => entries.remove(name),
        };
    }
}

impl State {
    pub(crate) fn set_autoscaling(
        &mut self,
        at: UnixMs,
        name: &str,
        policy: Option<Autoscaling>,
        by: &str,
    ) -> Result<Option<u64>, Rejected> {
        let instance = self.instances.get_mut(name).filter(|instance| !instance.deleting);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        instance.autoscaling = policy;
        let what = policy.map_or("off".to_owned(), |policy| policy.to_string());
        let message = format!("autoscaling of {name}: {what}; by {by}");
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }

    pub(crate) fn note_autoscaling(
        &mut self,
        at: UnixMs,
        name: &str,
        message: &str,
    ) -> Result<Option<u64>, Rejected> {
        if self.living(name)?.autoscaling.is_none() {
            return Err(Rejected::Conflict(format!("the autoscaling of {name} is off")));
        }
        Ok(Some(self.leave_instance_event(
            at,
            EventKind::Preferred,
            name,
            format!("{name}: {message}"),
        )))
    }

    pub(crate) fn set_durability(
        &mut self,
        at: UnixMs,
        name: &str,
        durability: Durability,
    ) -> Result<Option<u64>, Rejected> {
        let instance = self.instances.get_mut(name).filter(|instance| !instance.deleting);
        let instance = instance.ok_or_else(|| Rejected::NotFound(format!("instance {name}")))?;
        let before = std::mem::replace(&mut instance.durability, durability);
        if before == durability {
            return Err(Rejected::Conflict(format!(
                "durability of {name} is {durability} already"
            )));
        }
        for id in &instance.shards {
            if let Some(shard) = self.shards.get_mut(id) {
                shard.set_version += 1;
            }
        }
        let message = format!("durability of {name}: {durability} (was {before})");
        Ok(Some(self.leave_instance_event(at, EventKind::DurabilityChanged, name, message)))
    }
}
