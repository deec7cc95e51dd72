//! The join of an instance that may have old data of the same global instance.
//!
//! The members have forgotten their removals, so nothing tells an old key that they have deleted from a new key.
//! The roster keeps every former region. It also recognizes a clone or a restored backup of such a region.

use api::{ApiError, ErrorCode, OldKeys};
use base::ClusterId;
use protocol::global::Origin;

use super::message::Message;
use super::model::Global;
use super::roster::Site;
use crate::state::State;

/// The ID of a new region, which begins with a part of its cluster's ID.
pub fn site_id(cluster: ClusterId, random: &str) -> String {
    format!("{:.12}.{random}", cluster.to_string())
}

fn cluster_of(site: &str) -> Option<&str> {
    Some(site.split_once('.')?.0)
}

/// The latest earlier region that had the cluster, an address or the name of a joining region.
/// A region that has left by force is not removed yet. The sender of `answer` has not left.
pub fn former_region<'a>(joiner: &Global, answer: &'a Message) -> Option<&'a Site> {
    let gateways = joiner.gateways();
    let is_same = |(id, site): &(&String, &Site)| {
        let is_similar = joiner.request.region.as_ref() == Some(&site.name)
            || site.gateways.value.iter().any(|address| gateways.contains(address));
        cluster_of(id).is_some_and(|cluster| cluster_of(&joiner.site) == Some(cluster))
            || site.is_removed && is_similar
    };
    answer
        .roster
        .sites
        .iter()
        .filter(|(id, _)| **id != answer.site)
        .filter(is_same)
        .max_by_key(|(id, _)| {
            answer.roster.members.values().rposition(|member| member.site == **id)
        })
        .map(|(_, site)| site)
}

/// Applies the user's choice to a joining region, and returns a warning.
/// `former`: the region from which the instance may have shared keys.
pub fn decide(
    desired: &State,
    joiner: &mut Global,
    choice: Option<OldKeys>,
    former: Option<&Site>,
) -> Result<Option<String>, ApiError> {
    let (name, instance) = (joiner.name.clone(), joiner.instance.clone());
    // A removed region has taken no writes since it heard of its removal, so all of its shared keys are old.
    let removed = desired.globals.get(&instance).filter(|old| old.access.id == joiner.access.id);
    let former = former.filter(|_| joiner.origin == Origin::Join);
    match (choice.or(removed.map(|_| OldKeys::Replace)), former) {
        (Some(OldKeys::Replace), _) => {
            joiner.origin = Origin::Replace;
            joiner.order = removed.and_then(|old| old.order.clone());
            joiner
                .replaced
                .extend(desired.instances.get(&instance).into_iter().flat_map(|it| &it.shards));
            Ok(Some(format!(
                "the data of {name} replaces the old data of instance {instance}, which refuses writes of shared keys meanwhile"
            )))
        }
        // Since 0.4.0, a region that has left joins again like any other instance.
        (None, Some(Site { name: region, is_expelled: false, .. })) => Ok(Some(format!(
            "instance {instance} may have old data of the former region {region}: keys that {name} has deleted since return in all regions. \
             A join with --old-keys replace sets such keys aside"
        ))),
        (None, Some(Site { name: region, .. })) => {
            let text = format!(
                "instance {instance} may have old data of the removed region {region}: keys that {name} has deleted since would return in all regions"
            );
            Err(ApiError::new(ErrorCode::Conflict, text).hint(
                "--old-keys replace (`old_keys`) sets the shared keys of the instance aside in a file; --old-keys share sends them to all regions",
            ))
        }
        (Some(OldKeys::Share), _) | (None, None) => Ok(None),
    }
}
