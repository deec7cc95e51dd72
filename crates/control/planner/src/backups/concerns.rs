//! How far back an instance can be restored, and what a person should look at.

use std::collections::BTreeSet;

use api::{ArchiveState, Capability, CheckOutcome, Point, RecoveryStatus, is_shared};
use base::calendar::DateTime;
use base::{ShardId, Tick, UnixMs};

use super::catalog::{Found, find_all};
use super::due::trouble;
use super::schedule::Schedule;
use super::window::Window;
use crate::backups::model::BackupChange;
use crate::observed::Observed;
use crate::state::{Instance, Node, State};
use crate::status::wording;

const MINUTE_MS: u64 = 60_000;
/// An archive that lags more than this needs a person.
const LAG_MS_MAX: u64 = MINUTE_MS;
/// Of a new instance, to a new leader, or after the start of an agent archives are told within this.
const BEGIN_MS: u64 = 2 * MINUTE_MS;
/// The first shards of an instance have their first ops within this.
const CREATED_MS: u64 = 10_000;
/// How long a backup may take until it is verified.
const CHECK_MS: u64 = 120 * MINUTE_MS;

/// What the archives of all shards say together. `None`: no host has told of one.
pub fn status(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<RecoveryStatus> {
    let warnings = concerns(desired, observed, instance, now);
    let archives: Option<Vec<&ArchiveState>> =
        instance.shards.iter().map(|shard| observed.backups.archive(instance, *shard)).collect();
    let Some(archives) = archives.filter(|archives| !archives.is_empty()) else {
        return (!warnings.is_empty()).then(|| RecoveryStatus { warnings, ..Default::default() });
    };
    let newest_verified = newest_verified(&find_all(observed, instance));
    let policy = desired.backups_of(&instance.name).policy;
    if policy.window_seconds == 0 {
        // What there is of the log belongs to backups.
        let known = RecoveryStatus { newest_verified, warnings, ..Default::default() };
        return (policy.is_on() || known != RecoveryStatus::default()).then_some(known);
    }
    let windows = Vec::from_iter(
        archives.iter().filter_map(|archive| Window::of(&observed.backups, archive, &policy.store)),
    );
    let have_all_begun = windows.len() == archives.len();
    let from_ms = begin(windows.iter().map(|window| &window.begin)).filter(|_| have_all_begun);
    let to_ms =
        archives.iter().map(|archive| archive.reach.map(|(_, to)| to.at_ms)).min().flatten();
    let mut gaps: Vec<(UnixMs, UnixMs)> = windows
        .iter()
        .flat_map(|window| window.gaps.iter().map(|(from, to)| (from.at_ms, to.at_ms)))
        .filter(|(_, end)| from_ms.is_none_or(|from| *end > from))
        .collect();
    gaps.sort_unstable();
    gaps.dedup();
    let lag_ms = lag_ms(observed, instance, now);
    Some(RecoveryStatus { from_ms, to_ms, gaps, lag_ms, newest_verified, warnings })
}

/// Since when an instance can be restored whose archives begin at these points. A shard that was added later does not matter: before its
/// first op others had its slots.
fn begin<'a>(points: impl Iterator<Item = &'a Point> + Clone) -> Option<UnixMs> {
    let first = points.clone().map(|point| point.at_ms).min()?;
    let was_added =
        |point: &&Point| point.position.opid <= 1 && point.at_ms > first.plus_ms(CREATED_MS);
    points.filter(|point| !was_added(point)).map(|point| point.at_ms).max()
}

fn newest_verified(all: &[Found]) -> Option<UnixMs> {
    let outcome = |found: &Found| found.backup.check.as_ref().map(|check| check.outcome);
    let is_good =
        |found: &&Found| found.backup.is_complete && outcome(found) == Some(CheckOutcome::Verified);
    all.iter().filter(is_good).map(|found| found.backup.at_ms).max()
}

/// What a concern is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Topic {
    /// The newest changes are not in a store, or the archive complains.
    Archive,
    /// A part of the recovery window is missing.
    Gap,
    Damage,
    /// The newest verified backup is too old.
    Late,
}

/// What a person should know, and do.
fn concerns(desired: &State, observed: &Observed, instance: &Instance, now: Tick) -> Vec<String> {
    topics(desired, observed, instance, now).into_iter().map(|(_, text)| text).collect()
}

/// The same, sorted by what it is about.
pub(crate) fn topics(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Vec<(Topic, String)> {
    let is_kept = !instance.deleting
        && !desired.replacing.contains_key(&instance.name)
        && !desired.sources.contains_key(&instance.name)
        && !desired.is_restoring(instance);
    if !is_kept {
        return Vec::new();
    }
    let backups = desired.backups_of(&instance.name);
    let behind = backups.policy.is_on().then(|| why_behind(desired, observed, instance, now));
    let gap = (backups.policy.window_seconds > 0)
        .then(|| newest_gap(observed, instance, &backups.policy.store));
    // A new leader, and one that was started with all others, give the next backup the time that it takes.
    let late = why_late(desired, observed, instance);
    let late = late.filter(|_| backups.is_late || !is_new(observed, now));
    let uncut = backups.policy.is_on().then(|| why_uncut(desired, observed, instance, now));
    let archive =
        [behind, uncut].into_iter().flatten().flatten().chain(warnings(observed, instance));
    let archive = archive.map(|text| (Topic::Archive, text));
    let gap = gap.flatten().map(|text| (Topic::Gap, text));
    let damage = newest_damage(observed, instance).map(|text| (Topic::Damage, text));
    archive.chain(gap).chain(damage).chain(late.map(|text| (Topic::Late, text))).collect()
}

/// Why the newest changes are not in a store, if that is so.
fn why_behind(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<String> {
    let archive = |shard: &ShardId| observed.backups.archive(instance, *shard);
    let is_heard = instance.shards.iter().all(|shard| archive(shard).is_some());
    if !is_heard && !should_be_heard(desired, observed, instance, now) {
        return None;
    }
    if let Some(why) = trouble(observed, instance) {
        return Some(format!(
            "it is not archived, so the newest changes cannot be restored: {why}"
        ));
    }
    let is_waiting = |shard: &&ShardId| archive(shard).is_some_and(|it| it.reach.is_none());
    let waiting = instance.shards.iter().filter(is_waiting);
    let waited_ms = waiting.map(|shard| observed.backups.silent_ms(*shard, now)).max().unwrap_or(0);
    if waited_ms >= BEGIN_MS {
        return Some(format!(
            "its archive has not begun after {} min, so nothing can be restored: the first snapshot is not in the store yet",
            waited_ms / MINUTE_MS
        ));
    }
    let lag_ms = lag_ms(observed, instance, now);
    (lag_ms > LAG_MS_MAX).then(|| {
        format!(
            "its archive lags {} min: if everything else is lost now, that much is missing",
            lag_ms / MINUTE_MS
        )
    })
}

/// Why a restore would end long before the newest changes, although the stores may have these changes.
fn why_uncut(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<String> {
    let mut masters = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    let overdue = |shard| observed.live_master(desired, shard, now)?.cut_overdue_seconds;
    let overdue_ms = masters.find_map(overdue)? * 1_000;
    (overdue_ms > LAG_MS_MAX).then(|| {
        format!(
            "the changes of the last {} min cannot be restored: its shards have marked no common moment in their logs. \
             Check that all masters run, reach each other, and have CPU time to spare",
            overdue_ms / MINUTE_MS
        )
    })
}

/// Everything that was written until so many ms ago is in the stores. Of an archive that never kept up: at least so many.
fn lag_ms(observed: &Observed, instance: &Instance, now: Tick) -> u64 {
    let backups = &observed.backups;
    let lag_ms = |shard: &ShardId| {
        let archive = backups.archive(instance, *shard)?;
        Some(archive.lag_ms.unwrap_or_else(|| backups.silent_ms(*shard, now)))
    };
    instance.shards.iter().filter_map(lag_ms).max().unwrap_or(0)
}

/// Whether hosts had the time to tell of the archives of all shards, and something to tell.
fn should_be_heard(desired: &State, observed: &Observed, instance: &Instance, now: Tick) -> bool {
    let is_late = |shard: &ShardId| observed.backups.silent_ms(*shard, now) >= BEGIN_MS;
    let mut shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    // Without a master there is a worse problem, and nothing new to archive.
    let is_led = shards.all(|shard| shard.master().is_some());
    // An agent of 0.1.0 has no worker, and is about to be upgraded.
    let is_old = |node: &Node| observed.agent_lacks(&node.host, Capability::Release02);
    instance.shards.iter().any(is_late) && is_led && !desired.nodes_in(instance).any(is_old)
}

/// What archives tell although they go on, each thing once. A host that has a store for itself is named.
fn warnings(observed: &Observed, instance: &Instance) -> BTreeSet<String> {
    let of_archive = |(host, archive): (&str, &ArchiveState)| -> Vec<String> {
        let place = match is_shared(&archive.store) {
            true => String::new(),
            false => format!(" on host {host}"),
        };
        let text = |warning: &String| {
            let text = format!("its archive{place}: {warning}");
            wording::of_shard(instance.shards.len(), archive.shard, &text)
        };
        archive.warnings.iter().map(text).collect()
    };
    let unshared = observed.backups.sharing.failures(&instance.name).into_iter();
    let unshared = unshared.map(|(_, why)| format!("its backups may not be restorable: {why}"));
    observed.backups.archives(instance).flat_map(of_archive).chain(unshared).collect()
}

/// The newest part of the recovery window that is missing.
fn newest_gap(observed: &Observed, instance: &Instance, store: &str) -> Option<String> {
    let archives = instance.shards.iter().filter_map(|id| observed.backups.archive(instance, *id));
    let windows = archives.filter_map(|archive| Window::of(&observed.backups, archive, store));
    let (from, to) = windows.flat_map(|window| window.gaps).max_by_key(|gap| gap.1)?;
    Some(format!(
        "it cannot be restored as of {} to {}: the store does not have that part of its history",
        DateTime::of(from.at_ms),
        DateTime::of(to.at_ms)
    ))
}

fn newest_damage(observed: &Observed, instance: &Instance) -> Option<String> {
    let damage = |found: Found| {
        let check = found.backup.check.filter(|check| check.outcome == CheckOutcome::Damaged)?;
        Some((found.backup.id, check.why.unwrap_or_default()))
    };
    let (id, why) = find_all(observed, instance).into_iter().find_map(damage)?;
    Some(format!("backup {id} is damaged: {why}. Delete it: `pollux backup delete {id}`"))
}

/// Whether this server leads for so short a time that the next backup may still be on its way.
fn is_new(observed: &Observed, now: Tick) -> bool {
    now.ms_since(observed.leading_since) < CHECK_MS
}

/// Notes that the newest verified backup is too old, or is not any more.
pub(super) fn note_late(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<BackupChange> {
    let backups = desired.backups_of(&instance.name);
    let is_heard =
        instance.shards.iter().all(|shard| observed.backups.archive(instance, *shard).is_some());
    if !is_heard {
        return None;
    }
    let why = why_late(desired, observed, instance);
    let is_news = why.is_some() != backups.is_late && (why.is_none() || !is_new(observed, now));
    is_news.then(|| BackupChange::NoteLate { instance: instance.name.clone(), why })
}

/// Why the newest verified backup is too old, if it is.
fn why_late(desired: &State, observed: &Observed, instance: &Instance) -> Option<String> {
    let backups = desired.backups_of(&instance.name);
    let schedule: Schedule = backups.policy.schedule.parse().ok()?;
    let all = find_all(observed, instance);
    let newest = newest_verified(&all);
    let is_late = is_late(schedule, observed.backups.time, newest.unwrap_or(backups.since));
    if !is_late || !desired.has_data(instance) {
        return None;
    }
    let last = match newest {
        Some(at) => format!("its newest verified backup is of {}", DateTime::of(at)),
        None => "none of its backups was ever verified".to_owned(),
    };
    // Why the newest one does not count.
    let checked = all.first().and_then(|found| found.backup.check.as_ref()?.why.clone());
    let why = checked.or_else(|| trouble(observed, instance));
    let why = why.map_or(String::new(), |why| format!(": {why}"));
    Some(format!("{last}{why}. See `pollux backup list {}`", instance.name))
}

/// Whether two backups were due since `newest` and had the time to be verified.
fn is_late(schedule: Schedule, time: UnixMs, newest: UnixMs) -> bool {
    let checked = UnixMs(time.0.saturating_sub(CHECK_MS));
    schedule.before_newest(checked).is_some_and(|before| newest < before)
}

#[cfg(test)]
mod tests {
    use api::{BackupPolicy, Place};
    use base::{Epoch, Position};
    use serde_json::json;

    use super::*;
    use crate::backups::model::Backups;
    use crate::hosts::model::Host;

    #[test]
    fn people_hear_what_an_archive_warns_of_and_what_it_lacks() {
        let instance = json!({
            "name": "shop", "edition": "single", "endpoint": "host:1", "params": {}, "shards": ["shard-0"],
            "deleting": false,
        });
        let instance: Instance = serde_json::from_value(instance).expect("an instance");
        let point = |op: u64, at: u64| json!({"position": format!("1-{op}"), "at_ms": at});
        let report = json!({"archives": [{
            "node": "node-1", "shard": "shard-0", "timeline": "shard-0", "store": "/data",
            "reach": [point(1, 1_000), point(9, 5_000)], "gaps": [[point(2, 2_000), point(3, 3_000)]],
            "warnings": ["there is no room"],
        }]});
        let (mut desired, mut observed) = (State::default(), Observed::new(Tick(0)));
        observed.backups.hear("a", serde_json::from_value(report).expect("a report"), Tick(0));
        let told = status(&desired, &observed, &instance, Tick(0)).expect("an archive");
        assert_eq!((told.from_ms, told.to_ms), (Some(UnixMs(1_000)), Some(UnixMs(5_000))));
        assert_eq!(told.gaps, [(UnixMs(2_000), UnixMs(3_000))]);
        assert_eq!(told.warnings[0], "its archive on host a: there is no room");
        assert!(told.warnings[1].contains("1970-01-01T00:00:02"), "{:?}", told.warnings);

        // It has never kept up.
        let host = Host { place: Place::default(), draining: false };
        desired.hosts.insert("a".to_owned(), host);
        let shard = json!({
            "id": "shard-0", "instance": "shop", "epoch": 1, "mastership": "Vacant", "in_sync": ["node-1"],
            "nodes": ["node-1"], "hash_seed": 0,
        });
        desired.shards.insert(ShardId(0), serde_json::from_value(shard).expect("a shard"));
        let mut seen = std::mem::take(&mut observed.backups);
        seen.refresh(&desired, &observed, Tick(0));
        observed.backups = seen;
        let told = status(&desired, &observed, &instance, Tick(0).plus_ms(5 * MINUTE_MS))
            .expect("an archive");
        assert_eq!(told.lag_ms, 5 * MINUTE_MS);
        assert!(told.warnings[0].starts_with("its archive lags 5 min"), "{:?}", told.warnings);

        // Where there are only backups, the log between them is no gap.
        let policy = BackupPolicy { window_seconds: 0, ..BackupPolicy::default() };
        let backups = Backups { policy, ..Backups::default() };
        desired.backups.insert("shop".to_owned(), backups);
        let told = status(&desired, &observed, &instance, Tick(0)).expect("an archive");
        assert_eq!((told.from_ms, told.gaps.len(), told.warnings.len()), (None, 0, 1));
    }

    #[test]
    fn an_archive_that_does_not_begin_is_told_unless_the_instance_is_empty() {
        let instance = json!({
            "name": "shop", "edition": "single", "endpoint": "host:1", "params": {}, "shards": ["shard-0"],
            "deleting": false,
        });
        let instance: Instance = serde_json::from_value(instance).expect("an instance");
        let shard = json!({
            "id": "shard-0", "instance": "shop", "epoch": 1, "mastership": "Vacant", "in_sync": ["node-1"],
            "nodes": ["node-1"], "hash_seed": 0,
        });
        let mut desired = State::default();
        desired.hosts.insert("a".to_owned(), Host { place: Place::default(), draining: false });
        desired.shards.insert(ShardId(0), serde_json::from_value(shard).expect("a shard"));
        for (op, minutes, is_told) in [(7, 1, false), (7, 3, true), (0, 3, false)] {
            let report = json!({"archives": [{
                "node": "node-1", "shard": "shard-0", "timeline": "shard-0", "store": "/data", "lag_ms": 5, "needs": {"after": op},
            }]});
            let (mut observed, later) =
                (Observed::new(Tick(0)), Tick(0).plus_ms(minutes * MINUTE_MS));
            let mut seen = std::mem::take(&mut observed.backups);
            seen.hear("a", serde_json::from_value(report).expect("a report"), Tick(0));
            for now in [Tick(0), later] {
                seen.refresh(&desired, &observed, now);
            }
            observed.backups = seen;
            let why = why_behind(&desired, &observed, &instance, later);
            assert_eq!(
                why.is_some_and(|why| why.contains("has not begun")),
                is_told,
                "{op} {minutes}"
            );
        }
    }

    #[test]
    fn shards_that_were_added_do_not_shorten_the_recovery_window() {
        let point = |opid: u64, at: u64| Point {
            position: Position { epoch: Epoch(1), opid },
            at_ms: UnixMs(at),
        };
        for (points, expect) in [
            (vec![], None),
            (vec![point(1, 1_000), point(1, 3_000)], Some(3_000)),
            (vec![point(1, 1_000), point(1, 3_000), point(1, 90_000)], Some(3_000)),
            // Its older ops have been removed.
            (vec![point(1, 1_000), point(70, 60_000), point(1, 90_000)], Some(60_000)),
            (vec![point(70, 60_000), point(1, 50_000)], Some(60_000)),
        ] {
            assert_eq!(begin(points.iter()), expect.map(UnixMs), "{points:?}");
        }
    }

    #[test]
    fn a_backup_is_late_when_two_were_due_since() {
        // Monday, 5 January 2026, 00:00.
        let monday = UnixMs(1_767_571_200_000);
        let at = |hours: u64| monday.plus_ms(hours * 60 * MINUTE_MS);
        for (schedule, time, newest, expect) in [
            ("0 3 * * *", 24 + 5, 3, false),
            ("0 3 * * *", 48 + 4, 3, false),
            ("0 3 * * *", 48 + 5, 3, true),
            ("0 * * * *", 10, 7, false),
            ("0 * * * *", 10, 6, true),
            // None is due at the weekend.
            ("0 3 * * mon-fri", 6 * 24, 4 * 24 + 3, false),
        ] {
            let schedule: Schedule = schedule.parse().expect("a good schedule");
            assert_eq!(is_late(schedule, at(time), at(newest)), expect, "{schedule:?} {time}");
        }
    }
}
