//! Which plans of hosts belong together.

use std::collections::{BTreeMap, BTreeSet};

use api::{Origin, PlanNotes, RecoveryPlan, Target};
use base::{ShardId, Slot, SlotSet};

/// Drops the plans of other timelines than the wanted one. A host with a store of its own may know only some timelines of a name, and a
/// worker of 0.2.0 ignores the timeline and the ops in `origin`. The error is for the user.
pub fn keep_one_timeline(
    plans: &mut BTreeMap<String, RecoveryPlan>,
    origin: &Origin,
    target: &Target,
) -> Result<(), String> {
    let found: BTreeSet<ShardId> = plans.values().map(|plan| plan.instance.timeline).collect();
    let Some(wanted) = origin.timeline.or(found.last().copied()) else { return Ok(()) };
    let times: BTreeSet<_> = plans.values().map(|plan| plan.at_ms).collect();
    if let (Target::Op(op), None) = (target, origin.timeline)
        && found.len() > 1
        && times.len() > 1
    {
        let all = found.iter().map(ToString::to_string).collect::<Vec<String>>().join(", ");
        return Err(format!(
            "several timelines have an op {op}; add --timeline with one of: {all}"
        ));
    }
    let has_ops = |plan: &RecoveryPlan| {
        let mut shards = plan.shards.iter();
        shards.all(|it| origin.shard_ops.get(&it.shard).is_none_or(|op| it.end.opid >= op.opid))
    };
    plans.retain(|_, plan| plan.instance.timeline == wanted && has_ops(plan));
    match plans.is_empty() && !found.is_empty() {
        true => Err(format!(
            "no host has found that state of timeline {wanted}; if agents run an older version, upgrade them first"
        )),
        false => Ok(()),
    }
}

/// Gives all plans the time of the oldest one. For a target that names the end of each shard, so that no time has to be agreed on.
pub fn align(plans: &mut BTreeMap<String, RecoveryPlan>) {
    if let Some(oldest) = plans.values().map(|plan| plan.at_ms).min() {
        plans.values_mut().for_each(|plan| plan.at_ms = oldest);
    }
}

/// Gives plans that end at the same cut the same time. Hosts tell different times for a cut after their clocks were set.
pub fn align_cuts(plans: &mut BTreeMap<String, RecoveryPlan>) {
    let mut times = BTreeMap::new();
    for plan in plans.values().filter(|plan| !plan.notes.cuts.is_empty()) {
        let time = times.entry(plan.notes.cuts.clone()).or_insert(plan.at_ms);
        *time = plan.at_ms.max(*time);
    }
    for plan in plans.values_mut() {
        plan.at_ms = times.get(&plan.notes.cuts).copied().unwrap_or(plan.at_ms);
    }
}

/// The notes of all hosts together.
pub fn notes(plans: &BTreeMap<String, RecoveryPlan>) -> PlanNotes {
    let mut all = PlanNotes::default();
    for notes in plans.values().map(|plan| &plan.notes) {
        all.cuts.extend(&notes.cuts);
        all.written_after_cut = all.written_after_cut.max(notes.written_after_cut);
        all.other_clusters.extend(&notes.other_clusters);
        all.holes.extend(notes.holes.iter().cloned());
        all.estimated_bytes.extend(&notes.estimated_bytes);
        all.newer_under_keys.extend(notes.newer_under_keys.iter().cloned());
        all.key_id = all.key_id.or_else(|| notes.key_id.clone());
    }
    all.holes.sort();
    all.holes.dedup();
    all
}

/// Whether each slot is in exactly one shard of the plan.
pub fn has_each_slot_once(plan: &RecoveryPlan) -> bool {
    let slots = || plan.shards.iter().flat_map(|shard| shard.slots.iter());
    slots().count() == Slot::COUNT && slots().collect::<SlotSet>() == SlotSet::all()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The plan of a host that knows only this timeline.
    fn plan(timeline: u32, at_ms: u64) -> (String, RecoveryPlan) {
        let timeline = ShardId(timeline);
        let plan = json!({
            "instance": {
                "name": "shop", "timeline": timeline, "edition": "single", "durability": "async", "replicas": 0,
                "params": {}, "users": {}, "hash_seed": 1, "shards": [],
            },
            "shards": [{"shard": timeline, "end": "1-7", "slots": SlotSet::all()}], "at_ms": at_ms, "bytes": 1,
        });
        (format!("on {timeline}"), serde_json::from_value(plan).expect("a plan"))
    }

    #[test]
    fn plans_of_one_cut_get_one_time() {
        let mut plans = BTreeMap::from([plan(0, 100), plan(1, 103), plan(2, 200), plan(3, 50)]);
        for (plan, cut) in plans.values_mut().zip([17, 17, 18]) {
            plan.notes.cuts.insert(Some(cut));
        }
        align_cuts(&mut plans);
        let times: Vec<u64> = plans.values().map(|plan| plan.at_ms.0).collect();
        assert_eq!(times, [103, 103, 200, 50]);
    }

    #[test]
    fn plans_of_two_timelines_are_never_joined() {
        let op = Target::Op("1-7".parse().expect("an op"));
        for (timeline, target, expect) in [
            // The replaced timeline has the newer write.
            (None, &Target::Newest, Ok("on shard-3")),
            (None, &op, Err("add --timeline with one of: shard-0, shard-3")),
            (Some(0), &op, Ok("on shard-0")),
            (Some(1), &op, Err("timeline shard-1")),
        ] {
            let mut plans = BTreeMap::from([plan(0, 9), plan(3, 5)]);
            let origin = Origin { timeline: timeline.map(ShardId), ..Origin::default() };
            match (keep_one_timeline(&mut plans, &origin, target), expect) {
                (Ok(()), Ok(host)) => assert_eq!(plans.keys().collect::<Vec<_>>(), [host]),
                (Err(why), Err(part)) => assert!(why.contains(part), "{why}"),
                (found, _) => panic!("{timeline:?}, {target:?}: {found:?}"),
            }
        }
    }
}
