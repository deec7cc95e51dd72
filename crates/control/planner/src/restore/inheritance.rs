//! What a new instance gets of the instance whose data it gets, besides users and parameters: backup policy and allow-list.

use api::{AccessRules, BackupPolicy, Description};

use crate::access::model::InstanceAccess;
use crate::state::State;

/// No client has this address, so a list with only this entry admits nobody.
const NOBODY: &str = "0.0.0.0/32";

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Inheritance {
    pub policy: BackupPolicy,
    /// `None`: the list that the cluster knows for that name, if any.
    pub access: Option<InstanceAccess>,
    /// What the new instance does not get, or gets otherwise than the user may expect.
    pub warnings: Vec<String>,
}

/// For the instance `new`, with data of `then` from `store`. `is_own`: `then` is an instance of this cluster.
pub fn inheritance(
    desired: &State,
    then: &Description,
    (store, is_own): (&str, bool),
    new: &str,
) -> Inheritance {
    let mut warnings = Vec::new();
    let known = if is_own { known_policy(desired, then) } else { None };
    let policy = match known.or_else(|| then.policy.clone()) {
        // Another site may reach the same store by another name.
        Some(policy) if !is_own && !policy.store.is_empty() => {
            BackupPolicy { store: store.to_owned(), ..policy }
        }
        Some(policy) => policy,
        None => {
            warnings.push(format!(
                "the archive does not hold the backup policy of {}, so {new} has the default one: see `pollux backup policy {new}`",
                then.name
            ));
            BackupPolicy::default()
        }
    };
    if let Some(spec) = &then.spec
        && !desired.all_specs().iter().any(|known| known.name == *spec)
    {
        warnings.push(format!("this cluster has no specification {spec}, so {new} has no limits"));
    }
    let access = access(desired, (then, is_own), new, &mut warnings);
    Inheritance { policy, access, warnings }
}

/// The policy that the instance has now, or had when it was deleted.
fn known_policy(desired: &State, then: &Description) -> Option<BackupPolicy> {
    let id = Some(then.id.unwrap_or(then.timeline));
    let timeline = Some(then.timeline);
    let mut living = desired.instances.values();
    if let Some(instance) =
        living.find(|it| desired.id_of(it) == id || desired.timeline_of(it) == timeline)
    {
        return Some(desired.backups_of(&instance.name).policy);
    }
    let mut deleted = desired.recycle_bin.values().rev();
    match deleted.find(|gone| gone.id() == id || gone.timeline() == timeline) {
        Some(gone) => Some(gone.backups.policy.clone()),
        // 0.2.0 did not note which instance a restore in place has replaced.
        None if then.id.is_none() => desired.backups.get(&then.name).map(|it| it.policy.clone()),
        None => None,
    }
}

/// The list of then. An instance that was open then does not open its copy: the list of now counts.
/// If the instance had a list, and neither list is known, the copy is closed.
fn access(
    desired: &State,
    (then, is_own): (&Description, bool),
    new: &str,
    warnings: &mut Vec<String>,
) -> Option<InstanceAccess> {
    let name = &then.name;
    let now = match desired.instances.contains_key(name) {
        true => Some(desired.access.instances.get(name)),
        false => desired.newest_deleted(name, |_| true).map(|(_, gone)| gone.access.as_ref()),
    };
    let has_list = now.flatten().is_some_and(|now| !now.is_open());
    let Some(rules) = &then.access else {
        // Only 0.2.0 wrote no ID, and no list even for an open instance. Its restores must go on serving.
        if then.id.is_none() {
            warnings.extend(now.is_none().then(|| {
                format!(
                    "the archive does not say who may connect. If {name} had a list of networks, give it again: `pollux access allow {new} NETWORK`"
                )
            }));
            return None;
        }
        // Later versions left a list out only for its length, so their instance was not open.
        if is_own && has_list {
            return None;
        }
        warnings.push(format!(
            "the archive does not say who may connect, so {new} refuses all clients. Name their networks with \
             `pollux access allow {new} NETWORK`, or admit everybody with `pollux access open {new}`"
        ));
        let nobody = NOBODY.parse().expect("the constant is a network");
        return Some(InstanceAccess { networks: vec![nobody].into(), ..InstanceAccess::default() });
    };
    let open = InstanceAccess::default();
    let own = now.flatten().unwrap_or(&open);
    let is_same = own.limits == rules.limits && desired.networks_of(own).eq(&rules.networks);
    if is_same || has_list && rules.networks.is_empty() {
        return None;
    }
    if now.is_some() {
        warnings.push(format!(
            "{new} gets the allow-list that {name} had then, which has changed since: see `pollux access list {new}`"
        ));
    }
    let AccessRules { networks, limits, .. } = rules.clone();
    Some(InstanceAccess { networks: networks.into(), limits, ..InstanceAccess::default() })
}
