//! Chooses the cut at which all parts of a backup end.
//!
//! ```text
//!   shard-0   ... digests | Cut 17 | Cut 18 | Cut 19 |      offers 17, 18, 19
//!   shard-1   ......... Cut 17 ... digests | Cut 19 |       offers 19          --> each writes its manifest, up to cut 19
//! ```
//!
//! The choice is the oldest cut that all shards offer, with all slots. Offers only grow, so every leader chooses the same cut, and the
//! state need not hold it.
//!
//! A shard without slots takes part in no cut. Its part holds no data, and ends at its digests.

use std::collections::{BTreeMap, BTreeSet};

use api::{ArchiveOrder, Backup, BackupCut, CutOffer};
use base::{ShardId, Slot};

use crate::backups::model::BackupChange;
use crate::observed::Observed;
use crate::state::{Instance, State};

/// Digests are ordered again at most this often, ms, and this many times.
const RETRY_MS: u64 = 5_000;
const ATTEMPTS_MAX: u32 = 16;
/// How long an ordered backup keeps shards without slots from being removed, ms.
const HOLD_MS: u64 = 300_000;
/// The shorter hold while no cut is chosen, ms. A shard that lost its slots after its digests takes part in no further cut, so
/// only its removal lets the backup end.
const HOLD_WITHOUT_CUT_MS: u64 = 5_000;

/// Where the part of an ordered backup ends that the archiver of the shard makes. `None`: no backup is ordered.
pub(super) fn end_of_ordered(
    desired: &State,
    observed: &Observed,
    (shard, archive): (ShardId, &ArchiveOrder),
) -> Option<BackupCut> {
    let (backup, instance) =
        (archive.backup.as_ref()?, desired.instances.get(&archive.instance.name)?);
    let has_slots = desired.shards.get(&shard).is_some_and(|it| !it.slots.is_empty());
    Some(end_of_part(observed, instance, &backup.id, shard, has_slots))
}

fn end_of_part(
    observed: &Observed,
    instance: &Instance,
    id: &str,
    shard: ShardId,
    has_slots: bool,
) -> BackupCut {
    let choice = choose(observed, instance, id);
    let BackupCut::At(number) = choice else { return choice };
    let own = || offers(observed, instance, id).filter(|(of, _)| *of == shard).map(|(_, it)| it);
    let is_in_cut = own().any(|offer| offer.cuts.iter().any(|(cut, _)| *cut == number));
    if is_in_cut || !shards_with(0, observed, instance, id).contains(&shard) {
        choice
    } else if parts(observed, instance, id).next().is_none() {
        // A first part without a cut would make all other shards end at their digests.
        BackupCut::Wanted
    } else if has_slots {
        // The offer may be outdated. The worker finds this cut or a later cut in the log.
        choice
    } else {
        BackupCut::Without
    }
}

/// The shards that had `count` slots at their digests, according to all hosts that make an offer.
fn shards_with(
    count: usize,
    observed: &Observed,
    instance: &Instance,
    id: &str,
) -> BTreeSet<ShardId> {
    let mut agreed: BTreeMap<ShardId, bool> = BTreeMap::new();
    for (shard, offer) in offers(observed, instance, id) {
        *agreed.entry(shard).or_insert(true) &= offer.slots_at_digests == Some(count);
    }
    agreed.into_iter().filter_map(|(shard, is_agreed)| is_agreed.then_some(shard)).collect()
}

fn choose(observed: &Observed, instance: &Instance, id: &str) -> BackupCut {
    match parts(observed, instance, id).map(|part| part.cut).max() {
        Some(Some(number)) => return BackupCut::At(number),
        // A worker of 0.2.0 has made its part, one shard had all slots, or the shards have waited too long.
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
    let empty = shards_with(0, observed, instance, id);
    // A shard with all slots draws no cuts, and needs none.
    if empty.len() + 1 == all && !shards_with(Slot::COUNT, observed, instance, id).is_empty() {
        return BackupCut::Without;
    }
    let common = cuts.iter().find(|(_, shards)| {
        instance.shards.iter().all(|shard| shards.contains_key(shard) || empty.contains(shard))
            && shards.values().sum::<usize>() == Slot::COUNT
    });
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

/// Orders new digests if a new shard has none, if the last shard has got slots since, or if an archive begins after them.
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
        why: "the number of shards has changed, or an archive has just begun".to_owned(),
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

    const HALF: usize = Slot::COUNT / 2;

    fn offer(cuts: &[(u64, usize)], is_overdue: bool) -> Value {
        json!({"cut_offer": {"id": "b", "cuts": cuts, "is_overdue": is_overdue}})
    }

    fn part(cut: Option<u64>) -> Value {
        json!({"backups": [{
            "id": "b", "instance": "shop", "timeline": "shard-0", "shards": [], "is_complete": false, "at_ms": 1,
            "position": "1-7", "bytes": 1, "store": "", "cut": cut,
        }]})
    }

    /// An instance with one shard for each report.
    fn reported(reports: &[Value]) -> (Observed, Instance) {
        let shards: Vec<ShardId> = (0..).map(ShardId).take(reports.len()).collect();
        let instance = json!({
            "name": "shop", "edition": "cluster", "endpoint": "host:1", "params": {},
            "shards": shards, "deleting": false,
        });
        let mut observed = Observed::new(Tick(0));
        for (shard, mut archive) in (0..).zip(reports.iter().cloned()) {
            archive["shard"] = json!(ShardId(shard));
            archive["node"] = json!("node-1");
            archive["timeline"] = json!("shard-0");
            archive["store"] = json!("");
            let report = serde_json::from_value(json!({"archives": [archive]}));
            observed.backups.hear(&shard.to_string(), report.expect("a report"), Tick(0));
        }
        (observed, serde_json::from_value(instance).expect("an instance"))
    }

    #[test]
    fn a_shard_without_slots_delays_no_backup() {
        use BackupCut::{At, Wanted, Without};
        let had = |slots: usize, cuts: &[(u64, usize)]| {
            let mut report = offer(cuts, false);
            report["cut_offer"]["slots_at_digests"] = json!(slots);
            report
        };
        let half = || had(HALF, &[(17, HALF)]);
        // The reports, whether the last shard has slots now, and the ends of the last two shards.
        for (reports, has_slots, expect) in [
            ([half(), half(), had(0, &[])], false, [At(17), Wanted]),
            ([part(Some(17)), half(), had(0, &[])], false, [At(17), Without]),
            ([part(Some(17)), half(), part(None)], false, [At(17), At(17)]),
            ([half(), half(), had(0, &[(18, 5)])], true, [At(17), Wanted]),
            ([part(Some(17)), half(), had(0, &[])], true, [At(17), At(17)]),
            ([part(Some(17)), half(), had(0, &[(17, 5)])], false, [At(17), At(17)]),
            ([had(0, &[]), had(Slot::COUNT, &[]), had(0, &[])], false, [Without, Without]),
            // A part that ends at these digests would have slots twice, or its worker is too old to say.
            ([half(), half(), had(5, &[])], false, [Wanted, Wanted]),
            ([half(), half(), offer(&[], false)], false, [Wanted, Wanted]),
            ([had(0, &[]), had(HALF, &[]), had(0, &[])], false, [Wanted, Wanted]),
        ] {
            let (observed, instance) = reported(&reports);
            let end = |shard, has_slots| end_of_part(&observed, &instance, "b", shard, has_slots);
            assert_eq!([end(ShardId(1), true), end(ShardId(2), has_slots)], expect, "{reports:?}");
        }
    }

    #[test]
    fn all_parts_end_at_the_oldest_cut_that_has_all_slots() {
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
            let (observed, instance) = reported(&reports);
            assert_eq!(choose(&observed, &instance, "b"), expect, "{reports:?}");
        }
    }
}
