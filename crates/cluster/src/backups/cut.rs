//! Chooses the cut at which all parts of a backup end.
//!
//! ```text
//!   shard-0   ... digests | Cut 17 | Cut 18 | Cut 19 |      offers 17, 18, 19
//!   shard-1   ......... Cut 17 ... digests | Cut 19 |       offers 19          --> each writes its manifest, up to cut 19
//! ```
//!
//! The choice is the oldest cut that all shards offer, with all slots. Offers only grow, so every leader chooses the same cut, and the
//! state need not hold it.

use std::collections::{BTreeMap, BTreeSet};

use api::{Backup, BackupCut, CutOffer, NodeOrder};
use base::{ShardId, Slot};

use crate::backups::model::BackupChange;
use crate::observed::Observed;
use crate::state::{Instance, State};

/// Digests are ordered again at most this often, ms, and this many times.
const RETRY_MS: u64 = 5_000;
const ATTEMPTS_MAX: u32 = 16;
/// How long an ordered backup keeps shards without slots from being removed, ms.
const HOLD_MS: u64 = 300_000;
/// The shorter hold while no cut is chosen, ms. Shards without slots take part in no further cut, so only their removal lets the backup end.
const HOLD_WITHOUT_CUT_MS: u64 = 5_000;

/// Adds to the order of a node where its part of an ordered backup ends.
pub fn with_cut(desired: &State, observed: &Observed, mut order: NodeOrder) -> NodeOrder {
    if let Some(archive) = &mut order.archive
        && let Some(backup) = &mut archive.backup
        && let Some(instance) = desired.instances.get(&archive.instance.name)
    {
        backup.cut = choose(observed, instance, &backup.id);
    }
    order
}

fn choose(observed: &Observed, instance: &Instance, id: &str) -> BackupCut {
    match parts(observed, instance, id).map(|part| part.cut).max() {
        Some(Some(number)) => return BackupCut::At(number),
        // A worker of 0.2.0 has made its part, or the shards have waited too long.
        Some(None) => return BackupCut::Without,
        None if instance.shards.len() == 1 => return BackupCut::Without,
        None => {}
    }
    let mut cuts: BTreeMap<u64, BTreeMap<ShardId, usize>> = BTreeMap::new();
    let mut overdue = BTreeSet::new();
    for (shard, offer) in offers(observed, instance, id) {
        for (number, slots) in &offer.cuts {
            cuts.entry(*number).or_default().insert(shard, (*slots).min(Slot::COUNT));
        }
        overdue.extend(offer.is_overdue.then_some(shard));
    }
    let all = instance.shards.len();
    let common = cuts
        .iter()
        .find(|(_, shards)| shards.len() == all && shards.values().sum::<usize>() == Slot::COUNT);
    match common {
        Some((number, _)) => BackupCut::At(*number),
        // Parts of different moments are better than no backup.
        None if overdue.len() == all => BackupCut::Without,
        None => BackupCut::Wanted,
    }
}

/// Whether all shards must stay: one that has no slots now may have had some at the cut of the backup that is being made.
pub(crate) fn holds_shards(desired: &State, observed: &Observed, instance: &Instance) -> bool {
    let ordered = desired.backups.get(&instance.name).and_then(|it| it.ordered.as_ref());
    ordered.is_some_and(|ordered| {
        let (id, since) = (&ordered.id, ordered.since);
        let has_begun = offers(observed, instance, id).next().is_some()
            || parts(observed, instance, id).next().is_some();
        let hold_ms = match choose(observed, instance, id) {
            BackupCut::Wanted => HOLD_WITHOUT_CUT_MS,
            BackupCut::At(_) | BackupCut::Without => HOLD_MS,
        };
        has_begun && observed.backups.time.0.abs_diff(since.0) < hold_ms
    })
}

/// Orders new digests where a scaling has overtaken a backup: a new shard has none, or the last shard has got slots since.
pub(super) fn retry(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
) -> Option<BackupChange> {
    let ordered = desired.backups.get(&instance.name)?.ordered.as_ref()?;
    let mut shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    let is_overtaken = shards.any(|shard| shard.verify_order == 0)
        || offers(observed, instance, &ordered.id).any(|(_, offer)| offer.needs_digests);
    let is_due = ordered.attempts < ATTEMPTS_MAX
        && observed.backups.time >= ordered.since.plus_ms(RETRY_MS)
        && parts(observed, instance, &ordered.id).next().is_none();
    (is_overtaken && is_due).then(|| BackupChange::Retry {
        instance: instance.name.clone(),
        id: ordered.id.clone(),
        why: "the number of shards has changed".to_owned(),
    })
}

/// The parts of a backup that are in a store already.
fn parts<'a>(
    observed: &'a Observed,
    instance: &'a Instance,
    id: &'a str,
) -> impl Iterator<Item = &'a Backup> {
    let all = observed.backups.archives(instance).flat_map(|(_, archive)| &archive.backups);
    all.filter(move |part| part.id == id)
}

fn offers<'a>(
    observed: &'a Observed,
    instance: &'a Instance,
    id: &'a str,
) -> impl Iterator<Item = (ShardId, &'a CutOffer)> {
    observed.backups.archives(instance).filter_map(move |(_, archive)| {
        let offer = archive.cut_offer.as_ref().filter(|offer| offer.id == id)?;
        Some((archive.shard, offer))
    })
}

#[cfg(test)]
mod tests {
    use base::Tick;
    use serde_json::{Value, json};

    use super::*;

    fn offer(cuts: &[(u64, usize)], is_overdue: bool) -> Value {
        json!({"cut_offer": {"id": "b", "cuts": cuts, "is_overdue": is_overdue}})
    }

    fn part(cut: Option<u64>) -> Value {
        json!({"backups": [{
            "id": "b", "instance": "shop", "timeline": "shard-0", "shards": [], "is_complete": false, "at_ms": 1,
            "position": "1-7", "bytes": 1, "store": "", "cut": cut,
        }]})
    }

    #[test]
    fn all_parts_end_at_the_oldest_cut_that_has_all_slots() {
        const HALF: usize = Slot::COUNT / 2;
        let instance = json!({
            "name": "shop", "edition": "cluster", "endpoint": "host:1", "params": {},
            "shards": ["shard-0", "shard-1"], "deleting": false,
        });
        let instance: Instance = serde_json::from_value(instance).expect("an instance");
        let early = || offer(&[(17, HALF), (19, HALF), (20, HALF)], false);
        for (reports, expect) in [
            ([early(), json!({})], BackupCut::Wanted),
            // The first shard gave cut 18 up.
            ([early(), offer(&[(18, HALF)], false)], BackupCut::Wanted),
            ([early(), offer(&[(18, HALF), (19, HALF), (20, HALF)], false)], BackupCut::At(19)),
            // A shard that is gone by now had some slots at cut 19.
            ([early(), offer(&[(19, 5), (20, HALF)], false)], BackupCut::At(20)),
            ([part(Some(17)), json!({})], BackupCut::At(17)),
            ([part(None), early()], BackupCut::Without),
            ([offer(&[], true), offer(&[], false)], BackupCut::Wanted),
            ([offer(&[], true), offer(&[], true)], BackupCut::Without),
        ] {
            let mut observed = Observed::new(Tick(0));
            for (shard, mut archive) in (0..).zip(reports.clone()) {
                archive["shard"] = json!(ShardId(shard));
                archive["node"] = json!("node-1");
                archive["timeline"] = json!("shard-0");
                archive["store"] = json!("");
                let report = serde_json::from_value(json!({"archives": [archive]}));
                observed.backups.hear(&shard.to_string(), report.expect("a report"), Tick(0));
            }
            assert_eq!(choose(&observed, &instance, "b"), expect, "{reports:?}");
        }
    }
}
