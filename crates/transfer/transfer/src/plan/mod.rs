//! Finds where a recovery ends: the op of each shard whose data is that of the time, op or backup asked for.
//!
//! ```text
//!   one shard        the last group that is not newer than the time
//!   several shards   the newest cut that all of them have, and that is not newer
//!   a backup         the end that each of its parts names
//! ```

mod alone;
mod cuts;
mod other_keys;
mod shard;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use alone::newest_of_shard;
use api::{Description, Origin, PlanNotes, RecoveryPlan, ShardPlan, Target};
use base::calendar::DateTime;
use base::{ClusterId, Epoch, Position, ShardId, SlotSet, UnixMs};
use cuts::Cut;
use shard::{End, Shard};

use crate::catalog::OutOfReach;
use crate::error::TransferError;
use crate::instances::{self, Named};
use crate::listing::Listing;
use crate::manifest::Manifest;
use crate::measure;
use crate::names::InstanceFolder;
use crate::settings;
use crate::store::Store;

/// A restore of several shards ends up to this long before the time asked for, ms.
const CUT_EVERY_MS: u64 = 1_000;

/// A shard that is part of the answer: which one, where it ends, what it has there.
type Part = (usize, End, SlotSet);

/// An instance whose data is looked for.
struct Search<'s> {
    store: &'s Store,
    /// The store may lack shards, which others have.
    is_partial: bool,
    instance: Description,
    folder: InstanceFolder,
    shards: Vec<Shard>,
    notes: PlanNotes,
}

/// Where a recovery of `source` ends. `own`: this cluster. `is_partial`: the store may lack shards, which others have.
pub(crate) fn plan(
    store: &Store,
    own: ClusterId,
    source: &Origin,
    target: &Target,
    is_partial: bool,
) -> Result<RecoveryPlan, TransferError> {
    let mut plan = find(store, own, source, target, is_partial)
        .map_err(|error| other_keys::explain(store, error))?;
    let until = match *target {
        Target::Newest => UnixMs(u64::MAX),
        Target::At(at) => at,
        Target::Op(_) | Target::Backup(_) => return Ok(plan),
    };
    let folder =
        InstanceFolder { cluster: plan.cluster.unwrap_or(own), timeline: plan.instance.timeline };
    match other_keys::with_newer_data(store, folder, until) {
        Ok(keys) => plan.notes.newer_under_keys = keys,
        // Credentials may be limited to the folder of one key.
        Err(error) if error.is_refusal() => {}
        Err(error) => return Err(error.into()),
    }
    Ok(plan)
}

fn find(
    store: &Store,
    own: ClusterId,
    source: &Origin,
    target: &Target,
    is_partial: bool,
) -> Result<RecoveryPlan, TransferError> {
    let mut named = instances::named(store, source.cluster, &source.instance)?;
    let open = |found| Search::open(store, is_partial, found);
    let refused = |text: String| Err(TransferError::Refused(text));
    if let Target::Backup(id) = target {
        // Its ID tells the cluster, unless two have made a backup in the same second.
        let mut plans = BTreeMap::new();
        for (cluster, named) in named {
            for found in of_timeline(named, source.timeline).into_iter().rev() {
                if let Some(plan) = open(found)?.of_backup(id)? {
                    plans.insert(cluster, plan);
                    break;
                }
            }
        }
        let clusters: BTreeSet<ClusterId> = plans.keys().copied().collect();
        return match plans.remove(&own).or_else(|| plans.into_values().next()) {
            None => refused(format!("{} has no backup '{id}' of this instance", store.name())),
            Some(_) if clusters.len() > 1 && !clusters.contains(&own) => refused(format!(
                "several clusters have a backup '{id}' there: {}",
                choice(&clusters)
            )),
            Some(mut plan) => {
                plan.notes.other_clusters = clusters;
                plan.notes.other_clusters.retain(|cluster| Some(*cluster) != plan.cluster);
                Ok(plan)
            }
        };
    }
    let only = named.keys().next().copied().filter(|_| named.len() == 1);
    let chosen = named.remove(&only.unwrap_or(own));
    let others: BTreeSet<ClusterId> = named.into_keys().collect();
    let name = &source.instance;
    let Some(chosen) = chosen else {
        return refused(format!(
            "several clusters have an instance '{name}' there: {}",
            choice(&others)
        ));
    };
    match in_cluster(open, of_timeline(chosen, source.timeline), source, target) {
        Ok(mut plan) => {
            plan.notes.other_clusters = others;
            Ok(plan)
        }
        Err(error) if others.is_empty() => Err(error),
        Err(error) => refused(format!(
            "{error}. Other clusters have an instance '{name}' there too: {}",
            choice(&others)
        )),
    }
}

fn choice(clusters: &BTreeSet<ClusterId>) -> String {
    let all: Vec<String> = clusters.iter().map(ClusterId::to_string).collect();
    format!("name one with --cluster: {}", all.join(", "))
}

/// Leaves only the wanted timeline, once, with all of its history.
fn of_timeline(named: Vec<Named>, wanted: Option<ShardId>) -> Vec<Named> {
    let Some(wanted) = wanted else { return named };
    let found = named.into_iter().rfind(|found| found.folder.timeline == wanted);
    found.map(|found| Named { until: None, ..found }).into_iter().collect()
}

/// The plan for a time or an op. `named`: the timelines that have had the name in one cluster, the oldest first.
fn in_cluster<'s>(
    open: impl Fn(Named) -> Result<Search<'s>, TransferError>,
    mut named: Vec<Named>,
    source: &Origin,
    target: &Target,
) -> Result<RecoveryPlan, TransferError> {
    if let (Some(timeline), true) = (source.timeline, named.is_empty()) {
        let text = format!("the store has no timeline {timeline} of '{}'", source.instance);
        return Err(TransferError::Refused(text));
    }
    let time = match target {
        Target::Op(position) => return of_op(open, named, *position),
        Target::At(time) => *time,
        Target::Newest | Target::Backup(_) => UnixMs(u64::MAX),
    };
    // The one that had the name then; when nobody had it, the last one before.
    let at = named.partition_point(|found| found.from <= time).saturating_sub(1);
    let found = named.remove(at);
    let time = found.until.map_or(time, |until| until.min(time));
    let search = open(found)?;
    if !source.shard_ops.is_empty() {
        return search.up_to_ops(time, &source.shard_ops);
    }
    // If the store was away when the timeline ended, the surviving nodes have archived the missing log in a later timeline.
    // Plans from the stores of several hosts are joined, so those plans must stay in one timeline.
    named.retain(|later| {
        !search.is_partial
            && later.instance.earlier.contains(&search.folder.timeline)
            && !later.instance.shards.is_disjoint(&search.instance.shards)
    });
    let plan = search.up_to(time)?;
    let later = named.into_iter().next().and_then(|later| open(later).ok()?.up_to(time).ok());
    Ok(later.filter(|later| reaches_further(later, &plan)).unwrap_or(plan))
}

/// Whether both plans have the same shards, and `plan` has more ops than `other` and lacks none.
fn reaches_further(plan: &RecoveryPlan, other: &RecoveryPlan) -> bool {
    let pairs = || plan.shards.iter().zip(&other.shards);
    plan.shards.len() == other.shards.len()
        && pairs().all(|(part, other)| part.shard == other.shard && part.end.opid >= other.end.opid)
        && pairs().any(|(part, other)| part.end.opid > other.end.opid)
}

/// A restore in place uses ops again. Timelines that have the op with the same time have it from their common past.
fn of_op<'s>(
    open: impl Fn(Named) -> Result<Search<'s>, TransferError>,
    named: Vec<Named>,
    wanted: Position,
) -> Result<RecoveryPlan, TransferError> {
    let (mut plans, mut failure): (Vec<RecoveryPlan>, _) = (Vec::new(), None);
    for found in named.into_iter().rev() {
        match open(found)?.behind(wanted) {
            Ok(plan) if plans.iter().any(|other| other.at_ms == plan.at_ms) => {}
            Ok(plan) => plans.push(plan),
            Err(error @ (TransferError::OutOfReach(_) | TransferError::Refused(_))) => {
                failure = failure.or(Some(error));
            }
            Err(error) => return Err(error),
        }
    }
    if plans.len() > 1 {
        let one = |plan: &RecoveryPlan| {
            format!("{} (written at {})", plan.instance.timeline, DateTime::of(plan.at_ms))
        };
        let all = plans.iter().map(one).collect::<Vec<String>>().join(", ");
        let text =
            format!("several timelines have an op {wanted}; add --timeline with one of: {all}");
        return Err(TransferError::Refused(text));
    }
    plans.pop().ok_or_else(|| failure.unwrap_or(OutOfReach::Empty.into()))
}

/// The slots that a shard has in its part of a backup.
pub(crate) fn slots_of_backup(
    store: &Store,
    listing: &Listing,
    backup: &Manifest,
) -> Result<SlotSet, TransferError> {
    if let Some(cut) = &backup.cut {
        return Ok(cut.slots.clone());
    }
    let of_image = || listing.route_of(backup)?.image?.note.slots;
    let slots = slots_at(store, listing, backup.position.opid)?;
    Ok(slots.or_else(of_image).unwrap_or_else(SlotSet::all))
}

/// The slots that a shard had with an op; `None`: the shard went on without that op.
pub(crate) fn slots_at(
    store: &Store,
    listing: &Listing,
    opid: u64,
) -> Result<Option<SlotSet>, TransferError> {
    match Shard::new(listing.clone()).slots_at(store, opid) {
        Err(TransferError::OutOfReach(_)) => Ok(None),
        slots => slots.map(Some),
    }
}

impl<'s> Search<'s> {
    fn open(
        store: &'s Store,
        is_partial: bool,
        Named { instance, folder, .. }: Named,
    ) -> Result<Search<'s>, TransferError> {
        let shards = instances::shards(store, folder)?.into_iter().map(Shard::new).collect();
        Ok(Search { store, is_partial, instance, folder, shards, notes: PlanNotes::default() })
    }

    /// With an op, and the others of its group. It says everything if its shard had all slots then, whatever the instance has now.
    fn behind(mut self, wanted: Position) -> Result<RecoveryPlan, TransferError> {
        let (mut whole, mut has_parts, mut refused) = (Vec::new(), false, None);
        for (number, shard) in self.shards.iter_mut().enumerate() {
            let end = shard.end_of_group(self.store, wanted);
            let part =
                end.and_then(|end| Ok((end, shard.slots_at(self.store, end.position.opid)?)));
            match part {
                Ok((end, slots)) if slots == SlotSet::all() => whole.push((number, end, slots)),
                Ok(_) => has_parts = true,
                Err(TransferError::OutOfReach(why)) => refused = refused.or(Some(why)),
                Err(error) => return Err(error),
            }
        }
        match (whole.len(), has_parts) {
            (1, _) => {
                // The data stayed so until the next op, and the settings count that it had last.
                let (number, end, _) = &whole[0];
                let next = Position { epoch: Epoch(0), opid: end.position.opid + 1 };
                let next = self.shards[*number].end_of_group(self.store, next);
                let until = next.map_or(UnixMs(u64::MAX), |next| next.written_ms);
                self.answer_as_of(whole, until)
            }
            (0, false) => Err(refused.unwrap_or(OutOfReach::Empty).into()),
            _ => {
                let why = format!(
                    "op {wanted} is one of several shards, which go back to a time together: name it with --at"
                );
                Err(TransferError::Refused(why))
            }
        }
    }

    /// `None`: it has no such backup. Whether the parts have all slots together, the config servers check.
    fn of_backup(mut self, id: &str) -> Result<Option<RecoveryPlan>, TransferError> {
        let (mut parts, mut then): (Vec<Part>, _) = (Vec::new(), None);
        for (number, Shard { listing, line, .. }) in self.shards.iter().enumerate() {
            let Some(manifest) = listing.catalog.backups.get(id) else { continue };
            then.get_or_insert_with(|| manifest.instance.clone());
            let slots = slots_of_backup(self.store, listing, manifest)?;
            if slots.is_empty() {
                continue;
            }
            if slots != SlotSet::all() {
                self.notes.cuts.insert(manifest.cut.as_ref().map(|cut| cut.number));
            }
            let at_ms = line.to_system(manifest.at_ms);
            parts.push((number, End { position: manifest.end(), at_ms, written_ms: at_ms }, slots));
        }
        if parts.is_empty() {
            return Ok(None);
        }
        self.answer(parts, then).map(Some)
    }

    /// The shards in `ops` end at their op, and the others at the time.
    fn up_to_ops(
        mut self,
        at: UnixMs,
        ops: &BTreeMap<ShardId, Position>,
    ) -> Result<RecoveryPlan, TransferError> {
        let has = |id: &ShardId| self.shards.iter().any(|shard| shard.listing.folder.shard == *id);
        if let Some(id) = ops.keys().find(|id| !self.is_partial && !has(id)) {
            let timeline = self.folder.timeline;
            return Err(TransferError::Refused(format!("timeline {timeline} has no {id}")));
        }
        let mut parts: Vec<Part> = Vec::new();
        for (number, shard) in self.shards.iter_mut().enumerate() {
            let op = ops.get(&shard.listing.folder.shard);
            let end = match op {
                Some(op) => shard.end_of_group(self.store, *op),
                None => shard.end_at(self.store, at),
            };
            match end {
                Ok(end) => {
                    let slots = shard.slots_at(self.store, end.position.opid)?;
                    parts.push((number, End { at_ms: at, ..end }, slots));
                }
                // It was not there yet. If it was, its slots are missing in the plan.
                Err(TransferError::OutOfReach(OutOfReach::Empty | OutOfReach::Before(_)))
                    if op.is_none() => {}
                Err(TransferError::OutOfReach(why)) if self.is_partial => {
                    self.notes.holes.push(format!("{}: {why}", shard.listing.folder.shard));
                }
                Err(error) => return Err(error),
            }
        }
        parts.retain(|(_, _, slots)| !slots.is_empty());
        if parts.is_empty() {
            let why = self.notes.holes.pop().map(TransferError::Refused);
            return Err(why.unwrap_or(OutOfReach::Empty.into()));
        }
        self.answer_as_of(parts, at)
    }

    /// Leaves out the shards whose log has a hole at that time: an older cut must not pass for the state asked for. That is an error unless
    /// other hosts may have these shards.
    fn leave_out_holes(&mut self, at: UnixMs) -> Result<(), TransferError> {
        let is_alone = self.shards.len() == 1;
        let mut first = None;
        for mut shard in std::mem::take(&mut self.shards) {
            if let Err(why @ (OutOfReach::Gap(last, _) | OutOfReach::Hole(last, _))) =
                shard.line.find(shard.line.to_shard(at))
                && at > last.at_ms.plus_ms(CUT_EVERY_MS)
            {
                let text = format!("{}: {why}", shard.listing.folder.shard);
                let has_slots = !shard.slots_at(self.store, last.position.opid)?.is_empty();
                if is_alone {
                    return Err(why.into());
                } else if has_slots && !self.is_partial {
                    return Err(TransferError::Refused(text));
                }
                first.get_or_insert_with(|| text.clone());
                self.notes.holes.push(text);
            } else {
                self.shards.push(shard);
            }
        }
        match first {
            Some(text) if self.shards.is_empty() => Err(TransferError::Refused(text)),
            _ => Ok(()),
        }
    }

    /// The newest state that is not newer than a time.
    fn up_to(mut self, asked: UnixMs) -> Result<RecoveryPlan, TransferError> {
        self.leave_out_holes(asked)?;
        let (mut parts, mut refused): (Vec<Part>, Option<OutOfReach>) = (Vec::new(), None);
        for (number, shard) in self.shards.iter_mut().enumerate() {
            match shard.end_at(self.store, asked) {
                Ok(end) => {
                    let slots = shard.slots_at(self.store, end.position.opid)?;
                    parts.push((number, end, slots));
                }
                // It was not there yet, or is what is missing.
                Err(TransferError::OutOfReach(why)) => refused = refused.or(Some(why)),
                Err(error) => return Err(error),
            }
        }
        // Without slots it was not there any more.
        parts.retain(|(_, _, slots)| !slots.is_empty());
        if let [(_, _, slots)] = &parts[..]
            && *slots == SlotSet::all()
        {
            return self.answer_as_of(parts, asked);
        }
        // After the last write there is no cut.
        let written = parts.iter().map(|(_, end, _)| end.written_ms).max().unwrap_or_default();
        let at = asked.min(written.plus_ms(cuts::LATE_MS));
        let cut = cuts::newest(self.store, &mut self.shards, at, self.is_partial)?;
        if let Some(Cut { number, at_ms, ends }) = cut {
            self.notes.cuts.insert(Some(number));
            self.notes.written_after_cut = (written > at_ms).then_some(written);
            let part = |(at, opid, slots): (usize, u64, SlotSet)| {
                let position = self.shards[at].line.history().position(opid);
                (at, End { position, at_ms, written_ms: at_ms }, slots)
            };
            let parts = ends.into_iter().map(part).collect();
            return self.answer_as_of(parts, asked);
        }
        if let Some(hole) = self.notes.holes.pop() {
            return Err(TransferError::Refused(hole));
        }
        Err(match refused {
            Some(why) => why.into(),
            None if parts.is_empty() => OutOfReach::Empty.into(),
            None => {
                let why = "the shards have no moment in common in the day before that time";
                TransferError::Refused(why.to_owned())
            }
        })
    }

    /// The plan with the settings that the instance had at a time.
    fn answer_as_of(self, parts: Vec<Part>, at: UnixMs) -> Result<RecoveryPlan, TransferError> {
        let shards: Vec<&Listing> =
            parts.iter().map(|(at, ..)| &self.shards[*at].listing).collect();
        let then = match at {
            UnixMs(u64::MAX) => None,
            at => settings::at(self.store, &shards, at)?,
        };
        self.answer(parts, then)
    }

    /// `then`: the description of that time; `None`: the newest one counts.
    fn answer(
        mut self,
        parts: Vec<Part>,
        then: Option<Description>,
    ) -> Result<RecoveryPlan, TransferError> {
        let at_ms = parts.iter().map(|(_, end, _)| end.at_ms).min().unwrap_or_default();
        let (mut shards, mut bytes) = (Vec::new(), 0);
        for (at, End { position: end, .. }, slots) in parts {
            let listing = &self.shards[at].listing;
            let route = listing.route_to(end, &[])?;
            bytes += route.bytes();
            self.notes.estimated_bytes.insert(listing.folder.shard, measure::estimate(&route));
            shards.push(ShardPlan { shard: listing.folder.shard, end, slots });
        }
        self.notes.key_id = self.store.key_id();
        let cluster = Some(self.folder.cluster);
        let newest = self.instance;
        let instance = match then {
            // The policy is about the future, so the newest one counts.
            Some(then) => Description {
                name: newest.name,
                since_ms: newest.since_ms,
                former: newest.former,
                id: newest.id,
                earlier: newest.earlier,
                policy: newest.policy.or(then.policy),
                access: if then.id.is_some() { then.access } else { newest.access },
                ..then
            },
            None => newest,
        };
        Ok(RecoveryPlan { cluster, instance, shards, at_ms, bytes, notes: self.notes })
    }
}
