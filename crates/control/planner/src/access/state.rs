//! Who may connect to instances: groups of networks, and the rules of each instance.
//!
//! Invariants
//! - A group that an instance uses exists and has a network, so that nobody opens an instance by a change of a group.
//! - The version of rules is the revision since which they have been so. Other rules have another one, also those of a deleted instance
//!   that is back.

use api::{AccessRules, EventKind, NETWORKS_COUNT_MAX};
use base::{Network, UnixMs};

use crate::access::model::{AccessChange, AccessState, InstanceAccess, ListChange, RulesChange};
use crate::state::{Rejected, State};

/// Groups that there can be.
const GROUPS_COUNT_MAX: usize = 256;
/// Networks of all groups and instances together. The whole state goes to a config server that lags.
const ALL_NETWORKS_COUNT_MAX: usize = 500_000;

impl State {
    /// What nodes and proxies of the instance are to go by. `None`: nobody has ever said anything.
    pub fn access_rules(&self, instance: &str) -> Option<AccessRules> {
        let rules = self.access.instances.get(instance)?;
        let networks = self.networks_of(rules).copied().collect();
        Some(AccessRules { version: rules.version, networks, limits: rules.limits })
    }

    /// All networks that may connect, groups included. Some may come twice.
    pub fn networks_of<'a>(
        &'a self,
        rules: &'a InstanceAccess,
    ) -> impl Iterator<Item = &'a Network> {
        let groups = rules.groups.iter().filter_map(|name| self.access.groups.get(name));
        rules.networks.iter().chain(groups.flat_map(|networks| networks.iter()))
    }

    /// Instances whose rules name the group.
    pub fn users_of_group(&self, group: &str) -> Vec<String> {
        let users = self.access.instances.iter().filter(|(_, rules)| rules.groups.contains(group));
        users.map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn change_access(
        &mut self,
        at: UnixMs,
        change: &AccessChange,
    ) -> Result<Option<u64>, Rejected> {
        match change {
            AccessChange::Instance { name, change } => self.change_rules(at, name, change),
            AccessChange::Group { name, change } => self.change_group(at, name, change),
            AccessChange::RemoveGroup { name } => self.remove_group(at, name),
        }
    }

    fn change_rules(
        &mut self,
        at: UnixMs,
        name: &str,
        change: &RulesChange,
    ) -> Result<Option<u64>, Rejected> {
        self.living(name)?;
        let before = self.access.instances.get(name).cloned().unwrap_or_default();
        let after = before.changed(change);
        if let Some(group) = after.groups.iter().find(|it| !self.access.groups.contains_key(*it)) {
            return Err(Rejected::NotFound(format!("group {group}")));
        }
        if after.is_open() && !before.is_open() && !change.is_meant_to_open() {
            return Err(Rejected::Conflict(format!(
                "that is the last entry, and without any everybody may connect: `pollux access open {name}` if that is meant"
            )));
        }
        let mut access = self.access.clone();
        access.instances.insert(name.to_owned(), after);
        self.adopt_access(access)?;
        self.renew_access(name);
        let message = format!("access to {name}: {}", change.text());
        Ok(Some(self.leave_instance_event(at, EventKind::Preferred, name, message)))
    }

    fn change_group(
        &mut self,
        at: UnixMs,
        name: &str,
        change: &ListChange,
    ) -> Result<Option<u64>, Rejected> {
        let after = self.access.groups.get(name).cloned().unwrap_or_default().changed(change);
        if after.is_empty() {
            return Err(Rejected::Conflict(format!(
                "a group has at least one network: `pollux access group {name} delete` removes it"
            )));
        }
        let message = format!("access group {name}: {after:?}");
        let mut access = self.access.clone();
        access.groups.insert(name.to_owned(), after);
        self.adopt_access(access)?;
        self.users_of_group(name).iter().for_each(|instance| self.renew_access(instance));
        Ok(Some(self.leave_event(at, EventKind::Preferred, None, message)))
    }

    /// Deleted instances that use it keep its networks, should they come back.
    fn remove_group(&mut self, at: UnixMs, name: &str) -> Result<Option<u64>, Rejected> {
        let users = self.users_of_group(name);
        if !users.is_empty() {
            let users = users.join(", ");
            return Err(Rejected::Conflict(format!("group {name} is used by {users}")));
        }
        let group = self.access.groups.remove(name);
        let added = group.ok_or_else(|| Rejected::NotFound(format!("group {name}")))?;
        let change = ListChange { added, ..ListChange::default() };
        let deleted = self.recycle_bin.values_mut().filter_map(|gone| gone.access.as_mut());
        for rules in deleted {
            if rules.groups.remove(name) {
                rules.networks = rules.networks.changed(&change);
            }
        }
        let message = format!("access group {name} removed");
        Ok(Some(self.leave_event(at, EventKind::Preferred, None, message)))
    }

    /// Takes the rules over, unless there are too many networks.
    fn adopt_access(&mut self, access: AccessState) -> Result<(), Rejected> {
        if access.groups.len() > GROUPS_COUNT_MAX {
            return Err(Rejected::Conflict(format!("at most {GROUPS_COUNT_MAX} groups")));
        }
        let size = |group: &String| access.groups.get(group).map_or(0, |networks| networks.len());
        for (name, rules) in &access.instances {
            if rules.networks.len() + rules.groups.iter().map(size).sum::<usize>()
                > NETWORKS_COUNT_MAX
            {
                let text = format!("{name} can have {NETWORKS_COUNT_MAX} networks at most");
                return Err(Rejected::Conflict(text));
            }
        }
        let of_instances = access.instances.values().map(|rules| rules.networks.len());
        let of_groups = access.groups.values().map(|networks| networks.len());
        if of_instances.chain(of_groups).sum::<usize>() > ALL_NETWORKS_COUNT_MAX {
            return Err(Rejected::Conflict(format!(
                "all instances and groups can have {ALL_NETWORKS_COUNT_MAX} networks together"
            )));
        }
        self.access = access;
        Ok(())
    }

    /// The rules of the instance are others from the next revision on.
    fn renew_access(&mut self, instance: &str) {
        let version = self.revision + 1;
        if let Some(rules) = self.access.instances.get_mut(instance) {
            rules.version = version;
        }
    }

    /// The instance gets these rules, which were those of another one, or of itself before it was deleted.
    pub(crate) fn give_access(&mut self, instance: &str, rules: Option<InstanceAccess>) {
        self.access.instances.remove(instance);
        self.access.instances.extend(rules.map(|rules| (instance.to_owned(), rules)));
        self.renew_access(instance);
    }

    /// Rules of the instance of that name, or of the one that was deleted last.
    pub(crate) fn access_of(&self, instance: &str) -> Option<InstanceAccess> {
        let deleted = || self.newest_deleted(instance, |_| true)?.1.access.clone();
        match self.instances.contains_key(instance) {
            true => self.access.instances.get(instance).cloned(),
            false => deleted(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::model::Networks;

    fn networks(texts: &[&str]) -> Networks {
        texts.iter().map(|text| text.parse().unwrap()).collect::<Vec<Network>>().into()
    }

    #[test]
    fn lists_are_in_order_and_have_nothing_twice() {
        let list = networks(&["10.1.0.0/16", "10.0.0.0/8", "10.1.0.0/16"]);
        assert_eq!(list, networks(&["10.0.0.0/8", "10.1.0.0/16"]));
        let change = ListChange {
            added: networks(&["::1"]),
            removed: networks(&["10.0.0.0/8", "192.0.2.1"]),
            replaced: None,
        };
        assert_eq!(list.changed(&change), networks(&["10.1.0.0/16", "::1"]));
        let change = ListChange { replaced: Some(networks(&["::2"])), ..change };
        assert_eq!(list.changed(&change), networks(&["::1", "::2"]));
    }

    #[test]
    fn long_lists_are_counted_in_messages() {
        let list = networks(&["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.5"]);
        assert_eq!(format!("{list:?}"), "10.0.0.1, 10.0.0.2, 10.0.0.3 and 2 more");
        assert_eq!(format!("{:?}", Networks::default()), "none");
    }

    #[test]
    fn networks_are_text_in_the_log_of_raft_and_numbers_in_its_messages() {
        let list = networks(&["10.0.0.0/8", "2001:db8::/32"]);
        let json = serde_json::to_string(&list).unwrap();
        assert_eq!(json, r#"["10.0.0.0/8","2001:db8::/32"]"#);
        assert_eq!(serde_json::from_str::<Networks>(&json).unwrap(), list);
    }
}
