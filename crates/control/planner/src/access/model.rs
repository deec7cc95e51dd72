//! The access rules as they are stored, and the commands that change the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use api::AccessLimits;
use base::Network;
use serde::{Deserialize, Serialize};

/// An event names this many entries, and counts the others.
const NAMED_COUNT_MAX: usize = 3;

/// A sorted list without duplicates. Copies of a state share the list, as it may have 100,000 networks.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(from = "Vec<Network>", into = "Vec<Network>")]
pub struct Networks(Arc<[Network]>);

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AccessState {
    #[serde(default)]
    pub groups: BTreeMap<String, Networks>,
    /// By instance. An instance without an entry accepts all clients, and has the default limits.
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

/// Raft identifies a variant by its position. Add new commands to [`Command`](crate::state::Command).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AccessChange {
    Instance {
        name: String,
        change: Box<RulesChange>,
    },
    /// Creates the group if it does not exist.
    Group {
        name: String,
        change: ListChange,
    },
    RemoveGroup {
        name: String,
    },
}

/// A change of a list: `replaced` applies first, then `added` and `removed`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ListChange {
    pub replaced: Option<Networks>,
    pub added: Networks,
    pub removed: Networks,
}

/// A change of the access rules of an instance.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RulesChange {
    pub networks: ListChange,
    /// Replaces the groups, before `added_groups` and `removed_groups` apply.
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

/// Commands appear in log messages, so a long list is shortened.
impl std::fmt::Debug for Networks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&listed(self.iter().map(Network::to_string)))
    }
}

impl Networks {
    pub fn has(&self, network: &Network) -> bool {
        self.binary_search(network).is_ok()
    }

    pub(super) fn changed(&self, change: &ListChange) -> Networks {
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

    /// The rules after the change, with the same version.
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
    /// Whether the user explicitly asks for an empty list, rather than just removing the last entry.
    pub(super) fn is_meant_to_open(&self) -> bool {
        self.networks.replaced.as_deref().is_some_and(<[Network]>::is_empty)
            || self.groups.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Describes the change for an event.
    pub(super) fn text(&self) -> String {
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

/// The first names, and the number of the others.
pub(super) fn listed(names: impl Iterator<Item = String>) -> String {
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
