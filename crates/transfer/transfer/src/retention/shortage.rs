//! What an archive gives up when its disk is short of space. Pure.
//!
//! | step | what goes | when |
//! |---|---|---|
//! | 1 | small files that a larger file has replaced | the free space is below the mark |
//! | 2 | the oldest image of the window with its log, one image after the other | the same |
//! | 3 | the log after the newest image | nodes lack room for their checkpoints, or the next write fits only without that log |
//! | 4 | backups, oldest first | the largest node lacks room for its checkpoint |
//!
//! Invariants
//! - The newest image, the newest backup and the newest verified backup stay.
//! - With several shards, a backup goes only if a newer backup is known to be verified in all shards.
//! - Nothing goes in vain: the archives on the disk must together be able to free an amount that helps.

use api::CheckOutcome;
use base::UnixMs;
use machine::budget::disk::Budget;

use super::Kept;
use crate::catalog::{Catalog, Line};
use crate::manifest::Manifest;
use crate::names::FileName;

/// This part of any disk should be free.
const PART_FREE: u64 = 20;
/// Removing files is worthwhile if that frees a tenth of the wanted free space.
const PART_THAT_HELPS: u64 = 10;

/// The disk of a store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StoreDisk {
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// `None`: no node is on the disk.
    pub budget: Option<Budget>,
}

impl StoreDisk {
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.free_bytes < self.total_bytes / PART_FREE
    }

    /// What a growing archive leaves free.
    pub(crate) fn mark(&self) -> u64 {
        self.budget.map_or(0, |it| it.archive_mark()).max(self.total_bytes / PART_FREE)
    }

    /// What any archive leaves free. A restore may take the space up to [`StoreDisk::mark`] without losing its source.
    pub(crate) fn idle_mark(&self) -> u64 {
        self.budget.map_or(0, |it| it.checkpoint_mark()).max(self.total_bytes / PART_FREE)
    }

    /// How much must be freed before the archive may write `bytes`.
    pub(crate) fn lack(&self, bytes: u64) -> u64 {
        self.budget.map_or(0, |it| it.floor().saturating_add(bytes).saturating_sub(self.free_bytes))
    }

    /// How much must be freed before each node can make a checkpoint. Only this costs backups.
    pub(crate) fn distress(&self) -> u64 {
        self.budget.map_or(0, |it| it.last_mark().saturating_sub(self.free_bytes))
    }
}

/// The time from which all backups of a shard stay, because the other shards need their parts. `siblings`: as far as this store has them.
fn needed_since(catalog: &Catalog, siblings: &[Catalog]) -> UnixMs {
    let shards = |backup: &Manifest| backup.instance.shards.len();
    if catalog.backups.values().all(|backup| shards(backup) <= 1) {
        return UnixMs(u64::MAX);
    }
    let is_complete = |backup: &&Manifest| {
        let has_part = |it: &Catalog| {
            let is_verified = it
                .checks
                .get(&backup.id)
                .is_some_and(|note| note.check.outcome == CheckOutcome::Verified);
            is_verified && it.backups.contains_key(&backup.id)
        };
        has_part(catalog) && 1 + siblings.iter().filter(|it| has_part(it)).count() >= shards(backup)
    };
    catalog.backups.values().filter(is_complete).map(|it| it.at_ms).max().unwrap_or_default()
}

/// The number of ops that a recovery can reach through the log.
pub(crate) fn restorable_ops(catalog: &Catalog) -> u64 {
    catalog
        .line()
        .spans()
        .iter()
        .map(|span| span.to.position.opid.saturating_sub(span.from.position.opid))
        .sum()
}

/// What is to go.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Cut {
    /// In this order: a description goes before what it describes.
    pub files: Vec<FileName>,
    /// The window then begins at this time.
    pub window: Option<UnixMs>,
    /// The newest log goes, too.
    pub ends_log: bool,
}

/// What stays after a step.
#[derive(Clone, Copy, Debug)]
struct Step {
    window: Option<UnixMs>,
    /// Backups from this time on.
    keep: UnixMs,
    ends_log: bool,
}

/// The steps by which an archive can give way. Each step frees at least as much as the step before.
pub(crate) struct Steps<'c> {
    catalog: &'c Catalog,
    line: Line,
    steps: Vec<Step>,
    /// The number of steps that only shorten the window.
    mild: usize,
    disk: StoreDisk,
}

impl<'c> Steps<'c> {
    pub(crate) fn of(catalog: &'c Catalog, siblings: &[Catalog], disk: StoreDisk) -> Steps<'c> {
        let line = catalog.line();
        let first = Step { window: None, keep: UnixMs(0), ends_log: false };
        let images = line.images().iter().map(|it| Step { window: Some(it.note.at_ms), ..first });
        let mut steps: Vec<Step> = std::iter::once(first).chain(images).collect();
        let (mild, last) = (steps.len(), steps[steps.len() - 1]);
        if disk.budget.is_some() {
            let mut times: Vec<UnixMs> = catalog.backups.values().map(|it| it.at_ms).collect();
            times.sort_unstable();
            let (last, needed) = (Step { ends_log: true, ..last }, needed_since(catalog, siblings));
            steps.push(last);
            steps.extend(times.into_iter().map(|at| Step { keep: at.min(needed), ..last }));
        }
        Steps { catalog, line, steps, mild, disk }
    }

    fn kept(&self, step: &Step) -> Kept {
        let mut kept =
            Kept::find(self.catalog, &self.line, step.window.unwrap_or_default(), step.keep);
        if step.ends_log {
            kept.files.retain(|file| !matches!(file, FileName::Log(_)));
            kept.files.extend(kept.backups.iter().flat_map(|id| self.catalog.backups[id].names()));
        }
        kept
    }

    fn freed(&self, step: &Step) -> u64 {
        self.catalog.bytes() - self.kept(step).bytes(self.catalog)
    }

    /// What all steps free.
    pub(crate) fn removable_bytes(&self) -> u64 {
        self.steps.last().map_or(0, |step| self.freed(step))
    }

    /// The first of `count` steps that frees `bytes`, or else the last. `None`: they free less than `worthwhile`.
    fn reach(&self, count: usize, bytes: u64, worthwhile: u64) -> Option<usize> {
        let most = self.freed(&self.steps[count - 1]);
        (bytes > 0 && most >= worthwhile.max(1))
            .then(|| self.steps[..count].partition_point(|step| self.freed(step) < bytes.min(most)))
    }

    /// What must go so that `bytes` can be written. `others`: what the other archives on the disk can free.
    pub(crate) fn cut(&self, bytes: u64, others: u64) -> Option<Cut> {
        let disk = &self.disk;
        let wanted = disk.mark().saturating_add(bytes).saturating_sub(disk.free_bytes);
        let helps = wanted.min(disk.mark() / PART_THAT_HELPS);
        let mild = self.reach(self.mild, wanted, helps.saturating_sub(others));
        let hard = disk.budget.and_then(|budget| {
            // Nodes must be able to take writes afterwards. For the archive's own sake, the write must fit.
            let to_write = budget.low_bytes.saturating_mul(2).saturating_sub(disk.free_bytes);
            let for_nodes = |lack: u64| lack.min(to_write.max(budget.floor() / PART_THAT_HELPS));
            let (lack, distress) = (disk.lack(bytes), disk.distress());
            let helps = if disk.lack(0) == 0 { lack } else { for_nodes(lack) };
            let log = self.reach(self.mild + 1, lack, helps.saturating_sub(others));
            log.max(self.reach(
                self.steps.len(),
                distress,
                for_nodes(distress).saturating_sub(others),
            ))
        });
        let step = &self.steps[mild.max(hard)?];
        let files = self.kept(step).others(self.catalog, &self.line, |_| true);
        Some(Cut { files, window: step.window, ends_log: step.ends_log })
    }
}

#[cfg(test)]
mod tests {
    use base::ShardId;
    use machine::budget::disk::Claim;

    use super::super::tests::{MINUTE, after, catalog, checked};
    use super::*;

    /// The mark is 3200, the floor is 1600, and the last mark is 1100.
    const BUDGET: Budget =
        Budget { low_bytes: 400, claim: Claim { nodes: 2, bytes: 1000, largest_bytes: 500 } };

    /// Five images of 50 bytes, each followed by 100 bytes of log. Three backups, of which the second is verified.
    fn archive() -> Catalog {
        let mut catalog =
            catalog(60, &[100, 200, 300, 400, 500], &[(100, 100), (200, 200), (300, 300)]);
        catalog.logs.retain(|name, _| name.first.get() > 100);
        catalog.checks.insert("b200".into(), checked(CheckOutcome::Verified));
        catalog
    }

    /// The op at which the window begins afterwards, the backups, and the bytes of log.
    fn left(disk: StoreDisk, bytes: u64, others: u64) -> (u64, String, u64) {
        let catalog = archive();
        let cut = Steps::of(&catalog, &[], disk).cut(bytes, others).unwrap_or_default();
        let left = after(&catalog, &cut.files);
        let begin = cut.window.map_or(100, |at| at.0 / MINUTE);
        for opid in begin..=if cut.ends_log { begin } else { 600 } {
            assert!(left.line().route(opid, &[]).is_ok(), "op {opid} is in the window");
        }
        (begin, Vec::from_iter(left.backups.keys().cloned()).join(" "), left.logs.values().sum())
    }

    #[test]
    fn the_window_goes_first_and_the_newest_verified_backup_stays() {
        let budget = Some(BUDGET);
        let all = "b100 b200 b300";
        for (free_bytes, bytes, others, begin, backups, log) in [
            (3200, 0, 0, 100, all, 500),
            (3200, 10, 0, 200, all, 400),
            (3000, 0, 0, 300, all, 300),
            (1600, 0, 0, 500, all, 100),
            (1120, 0, 0, 500, all, 0),
            (600, 0, 0, 500, all, 0),
            (520, 0, 0, 500, "b200 b300", 0),
            (300, 0, 0, 500, "b200 b300", 0),
            // Another program has filled the disk, and the nodes would refuse writes all the same.
            (0, 0, 0, 500, all, 100),
            (0, 0, 200, 500, "b200 b300", 0),
            // An image may cost the log, but no backup.
            (1600, 500, 0, 500, all, 0),
            (1600, 580, 0, 500, all, 100),
        ] {
            let found = left(StoreDisk { free_bytes, total_bytes: 10_000, budget }, bytes, others);
            assert_eq!(found, (begin, backups.to_owned(), log), "{free_bytes} free, {bytes} more");
        }
    }

    #[test]
    fn a_shard_keeps_its_part_of_the_newest_backup_that_all_shards_have_verified() {
        let verified = |ids: &[&str]| {
            let mut catalog = archive();
            catalog.checks =
                ids.iter().map(|id| ((*id).to_owned(), checked(CheckOutcome::Verified))).collect();
            for backup in catalog.backups.values_mut() {
                backup.instance.shards = [ShardId(0), ShardId(1)].into();
            }
            catalog
        };
        let own = verified(&["b100", "b200", "b300"]);
        let disk = StoreDisk { free_bytes: 300, total_bytes: 10_000, budget: Some(BUDGET) };
        for (siblings, kept) in [
            (vec![], 3),
            (vec![verified(&["b100"])], 3),
            (vec![verified(&["b100", "b200"])], 2),
            (vec![verified(&["b300"])], 1),
        ] {
            let cut = Steps::of(&own, &siblings, disk).cut(0, 0).unwrap();
            assert_eq!(after(&own, &cut.files).backups.len(), kept);
        }
    }

    #[test]
    fn only_a_cut_that_costs_ops_shortens_the_window() {
        let catalog = archive();
        let lost = |window| {
            let steps =
                Steps::of(&catalog, &[], StoreDisk { free_bytes: 0, total_bytes: 0, budget: None });
            let files = steps.kept(&steps.steps[window]).others(&catalog, &steps.line, |_| true);
            restorable_ops(&catalog) - restorable_ops(&after(&catalog, &files))
        };
        assert!(lost(1) == 0 && lost(2) > 0);
    }

    #[test]
    fn a_disk_without_nodes_costs_only_the_window_and_only_if_that_helps() {
        for (free_bytes, total_bytes, begin) in
            [(500, 10_000, 100), (350, 10_000, 300), (0, 50_000, 500), (0, 1_000_000, 100)]
        {
            let (found, backups, _) =
                left(StoreDisk { free_bytes, total_bytes, budget: None }, 0, 0);
            assert_eq!(
                (found, backups.as_str()),
                (begin, "b100 b200 b300"),
                "{free_bytes} of {total_bytes}"
            );
        }
    }
}
