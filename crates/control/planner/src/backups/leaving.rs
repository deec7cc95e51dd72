//! Backups that leave the cluster with a host: those in a store that each host has for itself.

use std::collections::BTreeSet;

use api::{ArchiveState, Backup, CheckOutcome, StoreName, is_shared};
use base::ShardId;

use crate::observed::Observed;
use crate::state::State;

/// A warning names this many backups at most.
const NAMED_COUNT_MAX: usize = 5;

/// The stores in which a host may have backups for itself: its own one, and the directories that policies name.
pub fn stores_on_hosts(desired: &State) -> BTreeSet<String> {
    let deleted = desired.recycle_bin.values().map(|gone| &gone.backups);
    let named = desired.backups.values().chain(deleted).map(|it| it.policy.store.clone());
    named.filter(|store| !is_shared(store)).chain([String::new()]).collect()
}

/// The warning for a user who drains or removes a host; `None`: nothing is lost with it. `listed`: what the host has found in its stores;
/// `None` if it has not answered.
pub fn leaving_with(
    desired: &State,
    observed: &Observed,
    host: &str,
    listed: Option<&[Backup]>,
) -> Option<String> {
    let (mut own, mut others): (Vec<&ArchiveState>, Vec<&ArchiveState>) = (Vec::new(), Vec::new());
    for (name, report) in observed.backups.reports() {
        let archives = report.archives.iter().filter(|archive| !is_shared(&archive.store));
        if name == host { own.extend(archives) } else { others.extend(archives) }
    }
    let is_sound =
        |it: &&Backup| it.check.as_ref().is_none_or(|check| check.outcome != CheckOutcome::Damaged);
    let elsewhere = others.iter().flat_map(|archive| &archive.backups).filter(is_sound);
    let elsewhere: BTreeSet<(&str, ShardId)> = elsewhere.flat_map(parts).collect();
    let here = own.iter().flat_map(|archive| &archive.backups).chain(listed.unwrap_or_default());
    let lost: Vec<&Backup> =
        here.filter(|backup| parts(backup).any(|part| !elsewhere.contains(&part))).collect();
    let is_only_history = |archive: &&&ArchiveState| {
        let begin = |archive: &ArchiveState| archive.reach.map(|(from, _)| from.position.opid);
        let others = others.iter().filter(|other| other.shard == archive.shard);
        let oldest = others.filter_map(|other| begin(other)).min();
        begin(archive).is_some_and(|begin| oldest.is_none_or(|oldest| begin < oldest))
    };
    let histories: Vec<&ArchiveState> = own.iter().filter(is_only_history).copied().collect();
    let what = if !lost.is_empty() {
        let ids = some_of(lost.iter().map(|backup| backup.id.as_str()));
        format!("has backups that no other host has: {ids}. They leave")
    } else if !histories.is_empty() {
        let shards = histories.iter().filter_map(|archive| desired.shards.get(&archive.shard));
        let names = some_of(shards.map(|shard| shard.instance.as_str()));
        format!("has an archive of {names} that reaches further back than any other. It leaves")
    } else if listed.is_none() && own.is_empty() && uses_hosts(desired) {
        "has not listed its backups. Any that it has for itself leave".to_owned()
    } else {
        return None;
    };
    let stores = lost.iter().map(|it| &it.store).chain(histories.iter().map(|it| &it.store));
    let places = some_of(stores.map(|store| StoreName::parse(store).place));
    let places = if places.is_empty() { "`backups` in its directory" } else { &places };
    Some(format!(
        "host {host} {what} the cluster with the host. To keep a copy, copy {places} to another host; `pollux restore NAME --store PATH` \
         restores from there"
    ))
}

fn parts(backup: &Backup) -> impl Iterator<Item = (&str, ShardId)> {
    backup.shards.iter().map(|shard| (backup.id.as_str(), *shard))
}

/// Whether any instance keeps its backups on the hosts.
fn uses_hosts(desired: &State) -> bool {
    desired.instances.keys().any(|name| !is_shared(&desired.backups_of(name).policy.store))
}

/// `a, b, c, d, e and 3 more`, each name once.
fn some_of<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<&str> = names.collect::<BTreeSet<_>>().into_iter().collect();
    let (named, more) = names.split_at(names.len().min(NAMED_COUNT_MAX));
    match more.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use base::Tick;
    use serde_json::{Value, json};

    use super::*;

    fn backup(id: &str, store: &str) -> Value {
        json!({
            "id": id, "instance": "shop", "timeline": "shard-0", "shards": ["shard-0"], "is_complete": true, "at_ms": 1,
            "position": "1-7", "bytes": 10, "store": store,
        })
    }

    /// Hosts a and b, each with the first op and the backups of its archive.
    fn observed(store: &str, archives: [(u64, &[&str]); 2]) -> Observed {
        let mut observed = Observed::new(Tick(0));
        for (host, (begin, ids)) in ["a", "b"].into_iter().zip(archives) {
            let backups: Vec<Value> = ids.iter().map(|id| backup(id, store)).collect();
            let report = json!({"archives": [{
                "node": "node-1", "shard": "shard-0", "timeline": "shard-0", "store": store, "backups": backups,
                "reach": [{"position": format!("1-{begin}")}, {"position": "1-9"}],
            }]});
            observed.backups.hear(host, serde_json::from_value(report).expect("a report"), Tick(0));
        }
        observed
    }

    #[test]
    fn only_what_no_other_host_has_is_announced() {
        let warning = |observed: &Observed, listed: &[Backup]| {
            leaving_with(&State::default(), observed, "a", Some(listed)).unwrap_or_default()
        };
        let text = warning(&observed("/data", [(1, &["old", "new"]), (1, &["new"])]), &[]);
        assert!(text.contains("has: old. They") && text.contains("copy /data to"), "{text}");
        let text = warning(&observed("/data", [(1, &[]), (5, &[])]), &[]);
        assert!(text.contains("further back"), "{text}");
        assert_eq!(warning(&observed("s3://far", [(1, &["old"]), (5, &[])]), &[]), "");
        let alike = observed("/data", [(1, &["new"]), (1, &["new"])]);
        assert_eq!(warning(&alike, &[]), "");
        let of_deleted = serde_json::from_value(backup("gone", "/data")).expect("a backup");
        assert!(warning(&alike, &[of_deleted]).contains("has: gone."));
    }
}
