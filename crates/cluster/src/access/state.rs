//! Who may connect to instances: groups of networks, and the rules of each instance.
//!
//! Invariants
//! - A group that an instance uses exists and has a network, so that nobody opens an instance by a change of a group.
//! - The version of rules is the revision since which they have been so. Other rules have another one, also those of a deleted instance
//!   that is back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use api::{AccessLimits, AccessRules, EventKind, NETWORKS_COUNT_MAX};
use base::{Network, UnixMs};
use serde::{Deserialize, Serialize};

use crate::state::{Rejected, State};

/// Groups that there can be.
const GROUPS_COUNT_MAX: usize = 256;
/// Networks of all groups and instances together. The whole state goes to a config server that lags.
const ALL_NETWORKS_COUNT_MAX: usize = 500_000;
/// Entries that an event names; the others are counted.
const NAMED_COUNT_MAX: usize = 3;

/// In order, and none twice. Copies of a state share it, as there may be 100,000.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Network>", into = "Vec<Network>")]
pub struct Networks(Arc<[Network]>);

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AccessState {
    #[serde(default)]
    pub groups: BTreeMap<String, Networks>,
    /// By name. One that is missing takes everybody, and has the default limits.
    #[serde(default)]
    pub instances: BTreeMap<String, InstanceAccess>,
}

/// The rules of one instance.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct InstanceAccess {
    pub networks: Networks,
    pub groups: BTreeSet<String>,
    pub limits: AccessLimits,
    pub version: u64,
}

/// Raft names these by their number: new ones come last.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AccessChange {
    Instance {
        name: String,
        change: Box<RulesChange>,
    },
    /// One that does not exist is made.
    Group {
        name: String,
        change: ListChange,
    },
    RemoveGroup {
        name: String,
    },
}

/// First the list is replaced, if there is another one; then networks come and go.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ListChange {
    pub replaced: Option<Networks>,
    pub added: Networks,
    pub removed: Networks,
}

/// What is to be another in the rules of an instance.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RulesChange {
    pub networks: ListChange,
    /// In the same way.
    pub groups: Option<BTreeSet<String>>,
    pub added_groups: BTreeSet<String>,
    pub removed_groups: BTreeSet<String>,
    pub limits: Option<AccessLimits>,
}

impl From<Vec<Network>> for Networks {
    fn from(mut networks: Vec<Network>) -> Networks {
        networks.sort_unstable();
        networks.dedup();
        Networks(networks.into())
    }
}

impl From<Networks> for Vec<Network> {
    fn from(networks: Networks) -> Vec<Network> {
        networks.to_vec()
    }
}

impl Deref for Networks {
    type Target = [Network];

    fn deref(&self) -> &[Network] {
        &self.0
    }
}

/// Commands stand in messages: a long list is only counted.
impl std::fmt::Debug for Networks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&listed(self.iter().map(Network::to_string)))
    }
}

impl Networks {
    pub fn has(&self, network: &Network) -> bool {
        self.binary_search(network).is_ok()
    }

    fn changed(&self, change: &ListChange) -> Networks {
        let before = change.replaced.as_ref().unwrap_or(self);
        if change.added.is_empty() && change.removed.is_empty() {
            return before.clone();
        }
        let all = before.iter().chain(change.added.iter()).copied();
        all.filter(|network| !change.removed.has(network)).collect::<Vec<Network>>().into()
    }
}

impl InstanceAccess {
    /// Whether everybody may connect.
    pub fn is_open(&self) -> bool {
        self.networks.is_empty() && self.groups.is_empty()
    }

    /// What becomes of them, under the same version.
    pub fn changed(&self, change: &RulesChange) -> InstanceAccess {
        let before = change.groups.as_ref().unwrap_or(&self.groups);
        let groups = before.union(&change.added_groups);
        InstanceAccess {
            networks: self.networks.changed(&change.networks),
            groups: groups.filter(|name| !change.removed_groups.contains(*name)).cloned().collect(),
            limits: change.limits.unwrap_or(self.limits),
            version: self.version,
        }
    }
}

impl RulesChange {
    /// Somebody wants an empty list, and has not just removed the last entry.
    fn is_meant_to_open(&self) -> bool {
        self.networks.replaced.as_deref().is_some_and(<[Network]>::is_empty)
            || self.groups.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// In words, for an event.
    fn text(&self) -> String {
        let names = |networks: &Networks, groups: &BTreeSet<String>| {
            listed(groups.iter().cloned().chain(networks.iter().map(Network::to_string)))
        };
        let mut parts = Vec::new();
        match (self.networks.replaced.as_deref(), &self.groups) {
            (Some([]), Some(groups)) if groups.is_empty() => {
                parts.push("the list is empty, so everybody may connect".to_owned());
            }
            (networks, groups) => {
                parts.extend(
                    networks.map(|list| format!("a new list of networks ({})", list.len())),
                );
                let groups = groups.as_ref().map(|groups| listed(groups.iter().cloned()));
                parts.extend(groups.map(|groups| format!("groups {groups}")));
            }
        }
        let (added, removed) = (&self.networks.added, &self.networks.removed);
        for (word, networks, groups) in
            [("allowed", added, &self.added_groups), ("no longer", removed, &self.removed_groups)]
        {
            if !networks.is_empty() || !groups.is_empty() {
                parts.push(format!("{word} {}", names(networks, groups)));
            }
        }
        if let Some(limits) = self.limits {
            parts.push(limits_text(limits));
        }
        parts.join("; ")
    }
}

fn limits_text(limits: AccessLimits) -> String {
    let bound =
        |count: u32| if count == 0 { "any number of".to_owned() } else { count.to_string() };
    format!(
        "each address {} new connections a second, {} wrong passwords a minute, {} clients that have not authenticated",
        bound(limits.connections_per_second),
        bound(limits.failures_per_minute),
        bound(limits.unauthenticated)
    )
}

/// The first names, and how many there are more.
fn listed(names: impl Iterator<Item = String>) -> String {
    let mut names = names.peekable();
    if names.peek().is_none() {
        return "none".to_owned();
    }
    let first: Vec<String> = names.by_ref().take(NAMED_COUNT_MAX).collect();
    match names.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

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
