//! What may be removed from a store. Pure.
//!
//! ```text
//!   images     A           B           C                D
//!   log     ....[=====][=======][==========][==================]
//!                              ^ the window begins              now
//!              goes            B stays: the newest before it. So does the log after B,  and whatever a backup names
//! ```
//!
//! To keep within `--space-max` the oldest days go first, of the window and of the backups. [`shortage`] says what goes on a full disk.
//!
//! Invariants
//! - What could be restored in the window can be restored afterwards, and so can each backup that is kept.
//! - The newest backup that is verified is never removed, nor the newest image with the log after it.
//! - The policy removes a backup by its age, or by `--space-max` if that bound can be met.

pub(crate) mod shortage;

use std::collections::BTreeSet;

use api::CheckOutcome;
use base::UnixMs;

use crate::catalog::{Catalog, Image, Line};
use crate::names::{FileName, LogName};

const DAY_MS: u64 = 86_400_000;
/// Everything stays this much longer than the rules say, ms: a recovery may be reading it.
pub(crate) const SPARE_MS: u64 = 3_600_000;

/// How long things are kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Rules {
    pub keep_ms: u64,
    pub window_ms: u64,
    /// What the shard may take.
    pub bytes_max: u64,
}

/// What is to go.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Removals {
    /// In this order: a description goes before what it describes.
    pub files: Vec<FileName>,
    /// For want of room the window begins only then.
    pub shortened: Option<UnixMs>,
    /// What is never removed takes this much more than the shard may take.
    pub excess_bytes: u64,
}

/// What the rules allow to remove at the time `now`, which is by the clock of the shard.
pub(crate) fn removals(catalog: &Catalog, rules: &Rules, now: UnixMs) -> Removals {
    let line = catalog.line();
    let begin = begin(catalog, now);
    let ago = |ms: u64| UnixMs(now.0.saturating_sub(ms.saturating_add(SPARE_MS))).max(begin);
    let (mut window, mut keep) = (ago(rules.window_ms), ago(rules.keep_ms));
    let bytes = |window, keep| Kept::find(catalog, &line, window, keep).bytes(catalog);
    let excess_bytes = bytes(now, now).saturating_sub(rules.bytes_max);
    let mut shortened = None;
    while excess_bytes == 0 && window.min(keep) < now && bytes(window, keep) > rules.bytes_max {
        let oldest = window.min(keep).plus_ms(DAY_MS).min(now);
        (window, keep) = (window.max(oldest), keep.max(oldest));
        shortened = Some(oldest);
    }
    // A bound that no backup fits into costs only log.
    let bytes_max = rules.bytes_max.max(bytes(now, keep));
    while window < now && bytes(window, keep) > bytes_max {
        window = window.plus_ms(DAY_MS).min(now);
        shortened = Some(window);
    }
    let is_old = |name: &LogName| name.to.plus_ms(SPARE_MS) < now;
    let files = Kept::find(catalog, &line, window, keep).others(catalog, &line, is_old);
    Removals { files, shortened, excess_bytes }
}

/// The time of the oldest thing that there is.
fn begin(catalog: &Catalog, now: UnixMs) -> UnixMs {
    let backups = catalog.backups.values().map(|backup| backup.at_ms);
    let images = catalog.images.iter().map(|image| image.note.at_ms);
    let logs = catalog.logs.keys().map(|name| name.from);
    backups.chain(images).chain(logs).min().unwrap_or(now)
}

/// What is still needed.
#[derive(Debug, Default)]
struct Kept {
    backups: BTreeSet<String>,
    files: BTreeSet<FileName>,
}

impl Kept {
    fn find(catalog: &Catalog, line: &Line, window: UnixMs, keep: UnixMs) -> Kept {
        let mut kept = Kept::default();
        let is_verified = |id: &String| {
            let note = catalog.checks.get(id);
            note.is_some_and(|note| note.check.outcome == CheckOutcome::Verified)
        };
        let verified = catalog.backups.iter().filter(|(id, _)| is_verified(id));
        let newest = verified.max_by_key(|(_, backup)| backup.at_ms).map(|(id, _)| id);
        for (id, backup) in &catalog.backups {
            if backup.at_ms >= keep || newest == Some(id) {
                kept.backups.insert(id.clone());
                kept.files.extend(backup.names());
            }
        }
        // Without an image before the window the whole log is needed.
        let base = line.images().iter().rfind(|image| image.note.at_ms <= window);
        // Only the log has cuts, and the image of a quiet shard ends with its last cut.
        let needs_cut = base.is_some_and(|image| image.note.slots.is_some());
        let base = base.map_or(0, |image| image.position.opid);
        let images = line.images().iter().filter(|image| image.position.opid >= base);
        kept.files.extend(images.map(|image| FileName::Image(image.position)));
        let legs = line.legs().iter().filter(|leg| leg.last + u64::from(needs_cut) > base);
        kept.files.extend(legs.map(|leg| FileName::Log(leg.file)));
        kept
    }

    fn has_image(&self, image: &Image) -> bool {
        self.files.contains(&FileName::Image(image.position))
    }

    fn has_log(&self, name: &LogName) -> bool {
        self.files.contains(&FileName::Log(*name))
    }

    fn bytes(&self, catalog: &Catalog) -> u64 {
        let images = catalog.images.iter().filter(|image| self.has_image(image));
        let logs = catalog.logs.iter().filter(|(name, _)| self.has_log(name));
        images.map(|image| image.note.sum.bytes).chain(logs.map(|(_, bytes)| *bytes)).sum()
    }

    /// Everything else; of the log only the files that are old.
    fn others(
        &self,
        catalog: &Catalog,
        line: &Line,
        is_old: impl Fn(&LogName) -> bool,
    ) -> Vec<FileName> {
        let mut files = catalog.strays.clone();
        for id in catalog.backups.keys().filter(|id| !self.backups.contains(*id)) {
            files.extend([FileName::Check(id.clone()), FileName::Backup(id.clone())]);
        }
        for image in catalog.images.iter().filter(|image| !self.has_image(image)) {
            let position = image.position;
            files.extend([FileName::ImageNote(position), FileName::Image(position)]);
        }
        let is_spare = |name: &&LogName| !self.has_log(name) && is_old(name);
        files.extend(catalog.logs.keys().filter(is_spare).map(|name| FileName::Log(*name)));
        // The newest history has all that the others have.
        let newest = line.history().newest();
        let histories = catalog.histories.keys().filter(|epoch| **epoch < newest);
        files.extend(histories.map(|epoch| FileName::History(*epoch)));
        files.extend(self.old_slots(catalog));
        files
    }

    /// Changes of slots before everything that is kept, except the last one: it says which slots there were.
    fn old_slots(&self, catalog: &Catalog) -> impl Iterator<Item = FileName> {
        let firsts = self.files.iter().filter_map(|file| match file {
            FileName::Image(position) => Some(position.opid),
            FileName::Log(name) => Some(name.first.get() - 1),
            _ => None,
        });
        let oldest = firsts.min().unwrap_or(0);
        let old = catalog.slots.iter().filter(move |told| told.opid <= oldest);
        let last = old.clone().map(|told| told.opid).max();
        old.filter(move |told| Some(told.opid) != last).map(|told| FileName::Slots(*told))
    }
}

#[cfg(test)]
mod tests {
    use api::{Check, Description, Edition};
    use base::{ClusterId, Durability, Epoch, OpId, Position, ShardId};
    use proptest::prelude::*;

    use super::*;
    use crate::manifest::{CheckNote, FORMAT, ImageNote, Manifest, NamedFile};
    use crate::sum::Sum;

    /// An op a minute, a file every ten.
    pub(super) const MINUTE: u64 = 60_000;
    const NO_BOUND: u64 = u64::MAX;

    fn log(first: u64) -> LogName {
        let opid = |number| OpId::new(number).unwrap();
        let (from, to) = (UnixMs(first * MINUTE), UnixMs((first + 9) * MINUTE));
        LogName { first: opid(first), last: opid(first + 9), epoch: Epoch(1), from, to }
    }

    fn image(opid: u64) -> Image {
        let sum = Sum { bytes: 50, sha256: String::new() };
        let (at_ms, lead_ms, memory_bytes, slots) = (UnixMs(opid * MINUTE), 0, 0, None);
        let note = ImageNote { sum, at_ms, lead_ms, memory_bytes, slots };
        Image { position: Position { epoch: Epoch(1), opid }, note }
    }

    fn backup(id: &str, image_at: u64, opid: u64) -> Manifest {
        let instance = Description {
            name: "shop".into(),
            timeline: ShardId(0),
            since_ms: UnixMs(0),
            former: Vec::new(),
            edition: Edition::Standard,
            durability: Durability::Async,
            replicas: 1,
            proxies: 0,
            spec: None,
            params: Default::default(),
            users: Default::default(),
            hash_seed: 0,
            id: None,
            earlier: Vec::new(),
            policy: None,
            access: None,
            shards: Default::default(),
        };
        let sum = Sum { bytes: 1, sha256: String::new() };
        let logs = (1..).step_by(10).take_while(|first| *first <= opid);
        let logs = logs.filter(|first| first + 9 > image_at).map(|first| FileName::Log(log(first)));
        let image = FileName::Image(Position { epoch: Epoch(1), opid: image_at });
        let files = std::iter::once(image).chain(logs);
        let files = files.map(|name| NamedFile { name: name.to_string(), sum: sum.clone() });
        Manifest {
            cut: None,
            format: FORMAT,
            id: id.into(),
            cluster: ClusterId(1),
            timeline: ShardId(0),
            shard: ShardId(0),
            instance,
            position: Position { epoch: Epoch(1), opid },
            at_ms: UnixMs(opid * MINUTE),
            digests_at: opid,
            files: files.collect(),
        }
    }

    pub(super) fn checked(outcome: CheckOutcome) -> CheckNote {
        CheckNote {
            check: Check { at_ms: UnixMs(0), outcome, why: None },
            keys: 0,
            damaged_files: Vec::new(),
        }
    }

    /// `count` files of log, images at these ops, and backups of an image up to an op.
    pub(super) fn catalog(count: u64, images: &[u64], backups: &[(u64, u64)]) -> Catalog {
        let backups =
            backups.iter().map(|(image, opid)| backup(&format!("b{opid}"), *image, *opid));
        Catalog {
            logs: (0..count).map(|number| (log(number * 10 + 1), 10)).collect(),
            images: images.iter().map(|opid| image(*opid)).collect(),
            histories: [(Epoch(1), "1:1".parse().unwrap())].into(),
            backups: backups.map(|backup| (backup.id.clone(), backup)).collect(),
            ..Catalog::default()
        }
    }

    /// What is left after the removals.
    pub(super) fn after(catalog: &Catalog, files: &[FileName]) -> Catalog {
        let is_kept = |name: FileName| !files.contains(&name);
        let mut left = catalog.clone();
        left.logs.retain(|name, _| is_kept(FileName::Log(*name)));
        left.images.retain(|image| is_kept(FileName::Image(image.position)));
        left.backups.retain(|id, _| is_kept(FileName::Backup(id.clone())));
        left
    }

    const DAY: u64 = 24 * 60;

    #[test]
    fn the_newest_image_before_the_window_stays() {
        let catalog = catalog(3 * DAY / 10, &[500, 1000, 2000, 4000], &[]);
        let rules = Rules { keep_ms: 0, window_ms: DAY_MS, bytes_max: NO_BOUND };
        // The window begins with op 2820, and an hour is spared.
        let removals = removals(&catalog, &rules, UnixMs(3 * DAY * MINUTE));
        let left = after(&catalog, &removals.files);
        let images: Vec<u64> = left.images.iter().map(|image| image.position.opid).collect();
        assert_eq!((images, removals.shortened), (vec![2000, 4000], None));
        assert_eq!(left.logs.keys().next(), Some(&log(2001)));
    }

    #[test]
    fn the_cut_at_which_the_image_of_a_shard_ends_stays() {
        let mut catalog = catalog(3 * DAY / 10, &[2000], &[]);
        catalog.images[0].note.slots = Some("0-8191".parse().unwrap());
        let rules = Rules { keep_ms: 0, window_ms: DAY_MS, bytes_max: NO_BOUND };
        let left = after(&catalog, &removals(&catalog, &rules, UnixMs(3 * DAY * MINUTE)).files);
        assert_eq!(left.logs.keys().next(), Some(&log(1991)));
    }

    #[test]
    fn without_an_older_image_the_whole_log_stays() {
        let catalog = catalog(3 * DAY / 10, &[4000], &[]);
        let rules = Rules { keep_ms: 0, window_ms: DAY_MS, bytes_max: NO_BOUND };
        assert_eq!(removals(&catalog, &rules, UnixMs(3 * DAY * MINUTE)), Removals::default());
    }

    #[test]
    fn the_newest_verified_backup_outlives_its_time() {
        let backups = [(500, 505), (1000, 1005), (2000, 2005)];
        let mut catalog = catalog(3 * DAY / 10, &[500, 1000, 2000, 4000], &backups);
        catalog.checks.insert("b505".into(), checked(CheckOutcome::Verified));
        catalog.checks.insert("b1005".into(), checked(CheckOutcome::Verified));
        catalog.checks.insert("b2005".into(), checked(CheckOutcome::Read));
        let rules = Rules { keep_ms: 0, window_ms: 0, bytes_max: 0 };
        let left = after(&catalog, &removals(&catalog, &rules, UnixMs(3 * DAY * MINUTE)).files);
        assert_eq!(left.backups.keys().collect::<Vec<_>>(), ["b1005"]);
        let images: Vec<u64> = left.images.iter().map(|image| image.position.opid).collect();
        assert_eq!(images, [1000, 4000]);
    }

    #[test]
    fn the_oldest_days_go_where_there_is_no_room() {
        let images: Vec<u64> = (1..=10).map(|day| day * DAY).collect();
        let catalog = catalog(10 * DAY / 10, &images, &[]);
        let rules = Rules { keep_ms: 7 * DAY_MS, window_ms: 7 * DAY_MS, bytes_max: 5000 };
        let removals = removals(&catalog, &rules, UnixMs(10 * DAY * MINUTE));
        let left = after(&catalog, &removals.files);
        let bytes = left.logs.values().sum::<u64>() + left.images.len() as u64 * 50;
        assert!(bytes <= 5000 && bytes > 5000 - 1600, "{bytes}");
        assert!(removals.shortened.is_some());
    }

    /// Ten days, with an image and a verified backup at the end of each.
    fn ten_days() -> Catalog {
        let images: Vec<u64> = (1..=10).map(|day| day * DAY).collect();
        let backups: Vec<(u64, u64)> = images.iter().map(|opid| (*opid, *opid)).collect();
        let mut catalog = catalog(10 * DAY / 10, &images, &backups);
        let checks = catalog.backups.keys().map(|id| (id.clone(), checked(CheckOutcome::Verified)));
        catalog.checks = checks.collect();
        catalog
    }

    #[test]
    fn nothing_goes_to_make_room_in_vain() {
        let (catalog, now) = (ten_days(), UnixMs(10 * DAY * MINUTE));
        let (keep_ms, window_ms) = (30 * DAY_MS, 30 * DAY_MS);
        let check = |bytes_max| {
            let removals = removals(&catalog, &Rules { keep_ms, window_ms, bytes_max }, now);
            let left = after(&catalog, &removals.files);
            (left.backups.len(), left.logs.len() as u64 * 10 / DAY, removals.excess_bytes)
        };
        // A day of log takes 1440 bytes, a backup 50.
        assert_eq!(check(NO_BOUND), (10, 10, 0));
        assert_eq!(check(5_000), (3, 3, 0));
        assert_eq!(check(40), (10, 0, 10), "no backup would fit");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]

        #[test]
        fn what_is_needed_is_never_removed(
            count in 1..120_u64,
            images in prop::collection::btree_set(1..1200_u64, 0..6),
            holes in prop::collection::btree_set(0..120_u64, 0..4),
            ends in prop::collection::vec((0..6_usize, 0..200_u64), 0..5),
            window_hours in 0..25_u64,
            keep_hours in 0..25_u64,
        ) {
            let images: Vec<u64> = images.into_iter().filter(|opid| *opid <= count * 10).collect();
            let ends = ends.iter().filter_map(|(at, more)| {
                let image = *images.get(*at)?;
                Some((image, (image + more).min(count * 10)))
            });
            let backups: Vec<(u64, u64)> = ends.collect();
            let mut catalog = catalog(count, &images, &backups);
            for hole in holes {
                catalog.logs.remove(&log(hole * 10 + 1));
            }
            let now = UnixMs(count * 10 * MINUTE);
            let (keep_ms, window_ms) = (keep_hours * 60 * MINUTE, window_hours * 60 * MINUTE);
            let rules = Rules { keep_ms, window_ms, bytes_max: NO_BOUND };
            let left = after(&catalog, &removals(&catalog, &rules, now).files);
            let (before, line) = (catalog.line(), left.line());
            for opid in (now.0.saturating_sub(window_ms) / MINUTE).max(1)..=count * 10 {
                let was_there = before.route(opid, &[]).is_ok();
                prop_assert_eq!(line.route(opid, &[]).is_ok(), was_there, "op {}", opid);
            }
            for backup in left.backups.values() {
                for name in backup.names() {
                    let is_there = |catalog: &Catalog| match &name {
                        FileName::Log(log) => catalog.logs.contains_key(log),
                        FileName::Image(position) => {
                            catalog.images.iter().any(|image| image.position == *position)
                        }
                        _ => false,
                    };
                    prop_assert_eq!(is_there(&left), is_there(&catalog), "{}", name);
                }
            }
            for backup in catalog.backups.values() {
                let is_young = backup.at_ms.0 >= now.0.saturating_sub(keep_ms);
                prop_assert!(!is_young || left.backups.contains_key(&backup.id));
            }
        }
    }
}
