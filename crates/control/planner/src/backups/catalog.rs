//! The backups that hosts tell of, each put together from the parts of its shards.

use std::collections::{BTreeMap, BTreeSet};

use api::{ArchiveState, Backup, Check, CheckOutcome, EarlierPart, is_shared};
use base::ShardId;

use crate::observed::Observed;
use crate::state::{Instance, State};

/// A backup, and which hosts have told of its parts. Where each host has a store of its own, only these have them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Found {
    pub backup: Backup,
    /// By host.
    pub places: BTreeMap<String, Place>,
}

/// Parts of a backup in the store of one host.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Place {
    /// Its name on that host.
    pub store: String,
    pub shards: BTreeSet<ShardId>,
}

/// The parts of one backup.
#[derive(Default)]
struct Parts<'a> {
    /// Of several copies the best one.
    by_shard: BTreeMap<ShardId, &'a Backup>,
    places: BTreeMap<String, Place>,
}

impl<'a> Parts<'a> {
    fn add(&mut self, host: &str, archive: &ArchiveState, shard: ShardId, part: &'a Backup) {
        let place = self.places.entry(host.to_owned()).or_default();
        place.store.clone_from(&archive.store);
        place.shards.insert(shard);
        let known = self.by_shard.entry(shard).or_insert(part);
        if worth(part) > worth(known) {
            *known = part;
        }
    }
}

/// The backups of the present timeline of an instance, the newest first.
pub fn find_all(observed: &Observed, instance: &Instance) -> Vec<Found> {
    let mut all: BTreeMap<(ShardId, &str), Parts<'_>> = BTreeMap::new();
    for (host, archive) in observed.backups.archives(instance) {
        for backup in &archive.backups {
            let parts = all.entry((backup.timeline, backup.id.as_str())).or_default();
            parts.add(host, archive, archive.shard, backup);
        }
    }
    // Shards that a scaling has removed since have parts too.
    for (host, archive) in observed.backups.archives(instance) {
        for EarlierPart { part, .. } in &archive.earlier {
            let parts = all.get_mut(&(part.timeline, part.id.as_str()));
            if let (Some(parts), Some(shard)) = (parts, part.shards.first()) {
                parts.add(host, archive, *shard, part);
            }
        }
    }
    let mut found: Vec<Found> =
        all.into_values().filter_map(|parts| put_together(parts, instance)).collect();
    // Each host verifies only its own parts, which a restore on another host must also find.
    for (host, why) in observed.backups.sharing.failures(&instance.name) {
        let affected = found.iter_mut().filter(|found| found.places.contains_key(host));
        let checks = affected.filter_map(|found| found.backup.check.as_mut());
        for check in checks.filter(|check| check.outcome == CheckOutcome::Verified) {
            (check.outcome, check.why) = (CheckOutcome::Read, Some(why.to_owned()));
        }
    }
    found.sort_by_key(|found| std::cmp::Reverse(found.backup.at_ms));
    found
}

/// The same with the backups from before restores in place. They can be restored, but do not protect the present data.
pub fn find_listed(observed: &Observed, instance: &Instance) -> Vec<Found> {
    let mut earlier: BTreeMap<(ShardId, &str), (usize, Parts<'_>)> = BTreeMap::new();
    for (host, archive) in observed.backups.archives(instance) {
        let replaced = archive.earlier.iter().filter(|it| it.part.timeline != archive.timeline);
        for EarlierPart { part, parts_count } in replaced {
            let Some(shard) = part.shards.first() else { continue };
            let entry = earlier.entry((part.timeline, part.id.as_str()));
            let (count, parts) = entry.or_insert_with(|| (*parts_count, Parts::default()));
            *count = (*count).min(*parts_count);
            parts.add(host, archive, *shard, part);
        }
    }
    let mut found = find_all(observed, instance);
    for (count, parts) in earlier.into_values() {
        let Some(mut one) = put_together(parts, instance) else { continue };
        one.backup.is_complete = one.backup.shards.len() >= count;
        found.push(one);
    }
    found.sort_by_key(|found| std::cmp::Reverse(found.backup.at_ms));
    found
}

/// The backup with this ID, of whichever instance.
pub fn find(desired: &State, observed: &Observed, id: &str) -> Option<Found> {
    let all = desired.instances.values().flat_map(|instance| find_listed(observed, instance));
    all.into_iter().find(|found| found.backup.id == id)
}

/// The parts of a backup may be spread over the stores of several hosts. Marks the backup as complete if no part is missing.
pub fn complete_across_hosts(lists: &mut [(String, Vec<Backup>)]) {
    let key = |backup: &Backup| (backup.cluster, backup.timeline, backup.id.clone());
    let mut all: BTreeMap<_, (BTreeSet<ShardId>, usize)> = BTreeMap::new();
    for backup in lists.iter().flat_map(|(_, list)| list) {
        let (found, needed) = all.entry(key(backup)).or_insert((BTreeSet::new(), usize::MAX));
        found.extend(&backup.shards);
        *needed = backup.parts_count.unwrap_or(usize::MAX).min(*needed);
    }
    for backup in lists.iter_mut().flat_map(|(_, list)| list) {
        let (found, needed) = &all[&key(backup)];
        backup.is_complete |= found.len() >= *needed;
    }
}

/// How much is known of a part: the greater the better.
fn worth(part: &Backup) -> u8 {
    match part.check.as_ref().map(|check| check.outcome) {
        Some(CheckOutcome::Damaged) => 0,
        None => 1,
        Some(CheckOutcome::Read) => 2,
        Some(CheckOutcome::Verified) => 3,
    }
}

fn put_together(parts: Parts<'_>, instance: &Instance) -> Option<Found> {
    let Parts { by_shard, places } = parts;
    // A part with a cut gives the backup its time. A shard without slots writes its part earlier, without a cut.
    let first = *by_shard.values().min_by_key(|part| part.cut.is_none())?;
    let worst = by_shard.values().min_by_key(|part| worth(part))?;
    let shards: Vec<ShardId> = by_shard.keys().copied().collect();
    // A shard that was added while the parts were written is not in the cut, and has no part.
    let newest = by_shard.values().filter_map(|part| part.newest_shard).min();
    let was_there = |shard: &&ShardId| newest.is_none_or(|newest| **shard <= newest);
    let has_all =
        instance.shards.iter().filter(was_there).all(|shard| by_shard.contains_key(shard));
    let hosts: Vec<&str> = places.keys().map(String::as_str).collect();
    let check: Option<Check> = worst.check.clone();
    let backup = Backup {
        is_complete: has_all || by_shard.values().any(|part| part.is_complete),
        newest_shard: None,
        bytes: by_shard.values().map(|part| part.bytes).sum(),
        keys: by_shard.values().map(|part| part.keys).sum(),
        host: (!is_shared(&first.store)).then(|| hosts.join(", ")),
        shards,
        check,
        ..first.clone()
    };
    Some(Found { backup, places })
}

#[cfg(test)]
mod tests {
    use base::Tick;
    use serde_json::{Value, json};

    use super::*;

    fn part(id: &str, at: u64, check: &str) -> Value {
        let check = match check {
            "" => Value::Null,
            outcome => json!({"at_ms": at, "outcome": outcome}),
        };
        json!({
            "id": id, "instance": "shop", "timeline": "shard-0", "shards": [], "is_complete": false, "at_ms": at,
            "position": "1-7", "bytes": 10, "keys": 2, "check": check, "store": "/data/backups",
        })
    }

    fn observed(reports: &[(&str, u32, Vec<Value>)]) -> Observed {
        let mut observed = Observed::new(Tick(0));
        for (host, shard, backups) in reports {
            let archive = json!({
                "node": "node-1", "shard": ShardId(*shard), "timeline": "shard-0", "store": "/data/backups",
                "backups": backups,
            });
            let report = serde_json::from_value(json!({"archives": [archive]})).expect("a report");
            observed.backups.hear(host, report, Tick(0));
        }
        observed
    }

    #[test]
    fn parts_of_removed_shards_and_backups_of_replaced_timelines_are_listed() {
        let instance = serde_json::from_value(json!({
            "name": "shop", "edition": "cluster", "endpoint": "host:1", "params": {},
            "shards": ["shard-0"], "deleting": false,
        }));
        let instance: Instance = instance.expect("an instance");
        let earlier = |id: &str, at: u64, timeline: u32, shard: u32| {
            let mut part = part(id, at, "read");
            (part["timeline"], part["shards"]) =
                (json!(ShardId(timeline)), json!([ShardId(shard)]));
            json!({"part": part, "parts_count": 2})
        };
        let archive = json!({
            "node": "node-1", "shard": "shard-0", "timeline": "shard-0", "store": "/data/backups",
            "backups": [part("new", 200, "verified")],
            "earlier": [earlier("new", 200, 0, 1), earlier("old", 100, 5, 5), earlier("expired", 50, 0, 1)],
        });
        let mut observed = Observed::new(Tick(0));
        let report = serde_json::from_value(json!({"archives": [archive]})).expect("a report");
        observed.backups.hear("a", report, Tick(0));
        assert_eq!(find_all(&observed, &instance).len(), 1, "the old one protects other data");
        let found = find_listed(&observed, &instance);
        let told = found.iter().map(|Found { backup, .. }| {
            (backup.id.as_str(), backup.keys, backup.is_complete, worth(backup))
        });
        assert_eq!(told.collect::<Vec<_>>(), [("new", 4, true, 2), ("old", 2, false, 2)]);
    }

    #[test]
    fn parts_in_the_stores_of_several_hosts_make_a_complete_backup() {
        let listed = |id: &str, shards: &[u32]| Backup {
            shards: shards.iter().map(|shard| ShardId(*shard)).collect(),
            parts_count: Some(3),
            ..serde_json::from_value(part(id, 100, "read")).expect("a backup")
        };
        let mut lists = [
            ("a".to_owned(), vec![listed("spread", &[0, 1]), listed("short", &[0, 1])]),
            ("b".to_owned(), vec![listed("spread", &[1, 2]), listed("short", &[1])]),
        ];
        complete_across_hosts(&mut lists);
        for (_, list) in lists {
            assert_eq!((list[0].is_complete, list[1].is_complete), (true, false));
        }
    }

    #[test]
    fn a_shard_that_comes_between_two_parts_is_not_waited_for() {
        let instance = serde_json::from_value(json!({
            "name": "shop", "edition": "cluster", "endpoint": "host:1", "params": {},
            "shards": ["shard-0", "shard-1", "shard-2"], "deleting": false,
        }));
        let instance: Instance = instance.expect("an instance");
        let [early, late] = ["shard-1", "shard-2"].map(|newest| {
            let mut part = part("shop-1", 100, "");
            part["newest_shard"] = json!(newest);
            vec![part]
        });
        let found = find_all(&observed(&[("a", 0, early), ("b", 1, late)]), &instance);
        assert!(found[0].backup.is_complete);
    }

    #[test]
    fn a_backup_is_complete_when_each_shard_has_its_part() {
        let instance = serde_json::from_value(json!({
            "name": "shop", "edition": "cluster", "endpoint": "host:1", "params": {},
            "shards": ["shard-0", "shard-1"], "deleting": false,
        }));
        let instance: Instance = instance.expect("an instance");
        let new = || part("shop-2", 200, "");
        let mut old = part("shop-0", 50, "verified");
        old["newest_shard"] = json!("shard-0");
        let observed = observed(&[
            ("a", 0, vec![part("shop-1", 100, "verified"), new(), old]),
            ("b", 0, vec![part("shop-1", 100, "damaged")]),
            ("c", 1, vec![part("shop-1", 100, "read")]),
        ]);
        let found = find_all(&observed, &instance);
        let told: Vec<_> = found
            .iter()
            .map(|found| {
                let Backup { id, is_complete, bytes, host, check, .. } = &found.backup;
                let outcome = check.as_ref().map(|check| check.outcome);
                (id.as_str(), *is_complete, *bytes, host.as_deref(), outcome)
            })
            .collect();
        let expect = [
            ("shop-2", false, 10, Some("a"), None),
            // The good copy of the first shard counts, and of the shards the one of which less is known.
            ("shop-1", true, 20, Some("a, b, c"), Some(CheckOutcome::Read)),
            // The second shard came later.
            ("shop-0", true, 10, Some("a"), Some(CheckOutcome::Verified)),
        ];
        assert_eq!(told, expect);
        assert_eq!(found[1].places["c"].shards, BTreeSet::from([ShardId(1)]));
    }
}
