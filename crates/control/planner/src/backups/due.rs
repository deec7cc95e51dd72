//! When a backup is made, and what is done when that fails.
//!
//! ```text
//!   due, or the first one --Order--> hosts make it --> the store has it: End
//!                             ^                    --> a host says what is in the way: Retry after 10 min, 30 min, then every 2 h
//!                             +-- the next is due -----> End, given up
//! ```
//!
//! A backup is named after the time for which it was due, so that each leader orders the same one.

use base::calendar::DateTime;
use base::text::size;
use base::{ShardId, Tick, UnixMs};

use super::catalog::{Found, find_all};
use super::schedule::Schedule;
use crate::backups::model::{BackupChange, OrderedBackup};
use crate::observed::Observed;
use crate::state::{Instance, State};

const MINUTE_MS: u64 = 60_000;
/// How long an instance is left alone after it was created.
const NEW_MS: u64 = 10_000;
/// A backup that nobody complains about may take so long.
const PATIENCE_MS: u64 = 24 * 60 * MINUTE_MS;
/// The longest ID that workers accept, bytes.
const ID_BYTES_MAX: usize = 64;

/// What the decision rests on.
struct Facts<'a> {
    time: UnixMs,
    /// `None`: backups are made only when somebody asks for them.
    schedule: Option<Schedule>,
    /// Time of the newest backup, made or ordered; 0: there is none.
    last: UnixMs,
    ordered: Option<&'a OrderedBackup>,
    /// The store has all of it, in words.
    made: Option<String>,
    /// What is in the way.
    trouble: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Step {
    Order { due: UnixMs },
    Retry { why: String },
    End { is_made: bool, what: String },
}

/// The next step of the backups of one instance.
pub(super) fn next(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<BackupChange> {
    let backups = desired.backups_of(&instance.name);
    let all = find_all(observed, instance);
    let time = observed.backups.time;
    let schedule: Option<Schedule> = backups.policy.schedule.parse().ok();
    let known = all.iter().map(|found| found.backup.at_ms).chain([backups.last_due]);
    let last = known.filter(|at| !is_ahead(schedule, time, *at)).max().unwrap_or_default();
    let ordered = backups.ordered.as_ref();
    let is_it = |found: &&Found| ordered.is_some_and(|ordered| is_made(found, &ordered.id));
    let facts = Facts {
        time,
        schedule,
        last,
        ordered,
        made: all.iter().find(is_it).map(describe),
        trouble: trouble(observed, instance),
    };
    let step = decide(&facts)?;
    let (name, id) = (&instance.name, ordered.map(|ordered| ordered.id.clone()));
    let (instance, id) = (name.clone(), id.unwrap_or_default());
    match step {
        Step::Order { due } => is_ready(desired, observed, name, now).then(|| {
            // An earlier timeline or instance of this name may have a backup of the same minute.
            let stamp = if due <= backups.since { second(time) } else { minute(due) };
            let id = named(name, &stamp, distinction(desired, name));
            BackupChange::Order { instance, id, due: Some(due) }
        }),
        Step::Retry { why } => Some(BackupChange::Retry { instance, id, why }),
        Step::End { is_made, what } => Some(BackupChange::End { instance, id, is_made, what }),
    }
}

/// Whether `last` is of a clock that was ahead: more than the next backup is due until then, and none of them may be left out.
fn is_ahead(schedule: Option<Schedule>, time: UnixMs, last: UnixMs) -> bool {
    let before = schedule.and_then(|schedule| schedule.before_newest(last));
    before.is_some_and(|before| before > time)
}

/// Whether this is the backup `id`, with all of its parts.
pub fn is_made(found: &Found, id: &str) -> bool {
    found.backup.id == id && found.backup.is_complete
}

fn decide(facts: &Facts<'_>) -> Option<Step> {
    let Facts { time, schedule, last, ordered, made, trouble } = facts;
    let due = schedule.and_then(|schedule| schedule.newest(*time));
    let Some(ordered) = ordered else {
        // An instance is not left without a backup until its schedule comes by.
        let first = UnixMs(time.0 - time.0 % MINUTE_MS);
        let due = if *last == UnixMs(0) { due.map(|_| first) } else { due };
        return due.filter(|due| due > last).map(|due| Step::Order { due });
    };
    if let Some(what) = made {
        return Some(Step::End { is_made: true, what: what.clone() });
    }
    let waited_ms = time.0.saturating_sub(ordered.since.0);
    let pause_ms = match ordered.attempts {
        0 | 1 => 10 * MINUTE_MS,
        2 => 30 * MINUTE_MS,
        _ => 120 * MINUTE_MS,
    };
    match trouble {
        Some(why) if waited_ms >= pause_ms => {
            let is_next_due = due.is_some_and(|due| due > *last && due > ordered.since);
            Some(match is_next_due {
                true => Step::End { is_made: false, what: format!("the next one is due; {why}") },
                false => Step::Retry { why: why.clone() },
            })
        }
        _ if waited_ms >= PATIENCE_MS => {
            Some(Step::End { is_made: false, what: "it is not complete after a day".to_owned() })
        }
        _ => None,
    }
}

/// Its shards have masters and data, and somebody archives them.
fn is_ready(desired: &State, observed: &Observed, name: &str, now: Tick) -> bool {
    let Some(instance) = desired.instances.get(name) else { return false };
    // Whichever way the clock was set since then.
    let since = desired.backups.get(name).map(|backups| backups.since).unwrap_or_default();
    if observed.backups.time.0.abs_diff(since.0) < NEW_MS {
        return false;
    }
    let mut shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
    shards.all(|shard| {
        let master = observed.live_master(desired, shard, now);
        master.is_some_and(|master| master.opid > 0)
            && observed.backups.archive(instance, shard.id).is_some()
    })
}

/// Why the instance has no archive yet, if it follows a source.
pub fn why_unarchived(desired: &State, name: &str) -> Option<String> {
    desired.sources.contains_key(name).then(|| {
        format!(
            "{name} follows its source, and is archived only after `pollux instance cutover {name}`"
        )
    })
}

/// What keeps the archive of the instance from what it should do.
pub fn trouble(observed: &Observed, instance: &Instance) -> Option<String> {
    instance.shards.iter().find_map(|shard| match observed.backups.archive(instance, *shard) {
        None => {
            let idle = observed.backups.why_idle().into_iter().next();
            Some(idle.unwrap_or_else(|| format!("nothing is heard of the archive of {shard}")))
        }
        Some(archive) => archive.error.clone(),
    })
}

fn describe(found: &Found) -> String {
    let backup = &found.backup;
    let keys = backup.known_keys().map_or(String::new(), |keys| format!("{keys} keys, "));
    format!("{keys}{}, in {}", size(backup.bytes as f64), backup.store)
}

/// `20261221-0300`
fn minute(time: UnixMs) -> String {
    let DateTime { year, month, day, hour, minute, .. } = DateTime::of(time);
    format!("{year:04}{month:02}{day:02}-{hour:02}{minute:02}")
}

/// `20261221-030517`
fn second(time: UnixMs) -> String {
    format!("{}{:02}", minute(time), DateTime::of(time).second)
}

/// The timeline that IDs must name after a takeover: the lost zone may go on making backups at the same times.
fn distinction(desired: &State, name: &str) -> Option<ShardId> {
    desired.timeline_of(desired.instances.get(name)?).filter(|_| desired.has_lost_hosts())
}

/// `shop-20261221-0300`, or with a timeline `shop-20261221-0300-t1004`. A long name is cut: the timeline identifies the instance.
fn named(instance: &str, stamp: &str, timeline: Option<ShardId>) -> String {
    let end = timeline.map_or_else(|| format!("-{stamp}"), |it| format!("-{stamp}-t{}", it.0));
    let name = instance.get(..ID_BYTES_MAX.saturating_sub(end.len())).unwrap_or(instance);
    format!("{name}{end}")
}

/// `shop-20261221-030517`: the ID of a backup that a user asks for at this moment.
pub fn id_now(desired: &State, instance: &str, time: UnixMs) -> String {
    named(instance, &second(time), distinction(desired, instance))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 60;
    const DAY: u64 = 24 * HOUR;
    /// 1 January 2026, 00:00; times of the tests are minutes after it.
    const BEGIN: UnixMs = UnixMs(1_767_225_600_000);

    fn at(minutes: u64) -> UnixMs {
        BEGIN.plus_ms(minutes * MINUTE_MS)
    }

    #[test]
    fn backups_are_made_on_time_and_tried_again() {
        let order = |minutes| Some(Step::Order { due: at(minutes) });
        let given_up = |what: &str| Some(Step::End { is_made: false, what: what.to_owned() });
        let retry = || Some(Step::Retry { why: "no way".into() });
        let made = || Some(Step::End { is_made: true, what: "1 key".into() });
        let nothing = || None;
        // The time, the newest backup, the one that is ordered (since, attempts), what is seen of it.
        let ordered = |since: u64, attempts| Some((since, attempts));
        for (time, last, ordered, seen, expect) in [
            // The first one comes at once, later ones by the schedule: every day at 03:00.
            (5, 0, None, "", order(5)),
            (3 * HOUR - 1, 5, None, "", nothing()),
            (3 * HOUR, 5, None, "", order(3 * HOUR)),
            (9 * HOUR, 5, None, "", order(3 * HOUR)),
            (9 * HOUR, 3 * HOUR, None, "", nothing()),
            // The clock was put back.
            (5, 3 * HOUR, None, "", nothing()),
            (3 * HOUR + 60, 3 * HOUR, ordered(3 * HOUR, 1), "", nothing()),
            (3 * HOUR + 60, 3 * HOUR, ordered(3 * HOUR, 1), "made", made()),
            (3 * HOUR + 9, 3 * HOUR, ordered(3 * HOUR, 1), "trouble", nothing()),
            (3 * HOUR + 10, 3 * HOUR, ordered(3 * HOUR, 1), "trouble", retry()),
            (3 * HOUR + 29, 3 * HOUR, ordered(3 * HOUR, 2), "trouble", nothing()),
            (3 * HOUR + 30, 3 * HOUR, ordered(3 * HOUR, 2), "trouble", retry()),
            (
                DAY + 3 * HOUR,
                3 * HOUR,
                ordered(DAY, 9),
                "trouble",
                given_up("the next one is due; no way"),
            ),
            // A large one takes its time.
            (DAY + 2 * HOUR, 3 * HOUR, ordered(3 * HOUR, 1), "", nothing()),
            (
                DAY + 3 * HOUR,
                3 * HOUR,
                ordered(3 * HOUR, 1),
                "",
                given_up("it is not complete after a day"),
            ),
        ] {
            let ordered = ordered.map(|(since, attempts)| OrderedBackup {
                id: "shop-1".into(),
                since: at(since),
                attempts,
            });
            let facts = Facts {
                time: at(time),
                schedule: "0 3 * * *".parse().ok(),
                last: if last == 0 { UnixMs(0) } else { at(last) },
                ordered: ordered.as_ref(),
                made: (seen == "made").then(|| "1 key".into()),
                trouble: (seen == "trouble").then(|| "no way".into()),
            };
            assert_eq!(decide(&facts), expect, "{time} {last} {ordered:?} {seen}");
        }
    }

    #[test]
    fn a_clock_that_was_ahead_leaves_no_day_without_a_backup() {
        let schedule = "0 3 * * *".parse().ok();
        for (last, expect) in [
            (0, false),
            (3 * HOUR, false),
            (DAY + 2 * HOUR, false),
            (DAY + 3 * HOUR, true),
            (400 * DAY, true),
        ] {
            assert_eq!(is_ahead(schedule, at(5), at(last)), expect, "{last}");
        }
    }

    #[test]
    fn without_a_schedule_nothing_is_due() {
        let facts = Facts {
            time: at(5),
            schedule: "off".parse().ok(),
            last: UnixMs(0),
            ordered: None,
            made: None,
            trouble: None,
        };
        assert_eq!(decide(&facts), None);
    }

    #[test]
    fn a_backup_is_named_after_its_time() {
        let time = at(3 * HOUR).plus_ms(17_400);
        assert_eq!(named("shop", &minute(time), None), "shop-20260101-0300");
        assert_eq!(id_now(&State::default(), "shop", time), "shop-20260101-030017");
        let long = named(&"x".repeat(48), &second(time), Some(ShardId(1004)));
        assert_eq!(long, "x".repeat(42) + "-20260101-030017-t1004");
    }
}
