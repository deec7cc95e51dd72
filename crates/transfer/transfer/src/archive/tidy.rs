//! What the archive removes by its policy, and what it warns of.

use base::UnixMs;
use base::calendar::DateTime;
use base::text::{lasted, size};

use super::{Archiver, is_due};
use crate::catalog::Line;
use crate::error::TransferError;
use crate::names::FileName;
use crate::retention::{Removals, Rules, SPARE_MS, removals};
use crate::store::StoreError;

/// How often, ms; where the store is full, it is done more often.
const EVERY_MS: u64 = 600_000;
const EVERY_MS_IF_FULL: u64 = 60_000;
/// A lock of the store may last this much longer than the policy keeps a file, ms.
const LOCK_SPARE_MS: u64 = 86_400_000;

impl Archiver {
    /// Removes what is not needed any more, from time to time.
    pub(super) fn tidy(&mut self, now: UnixMs) -> Result<(), TransferError> {
        let every_ms = if self.is_full { EVERY_MS_IF_FULL } else { EVERY_MS };
        if !is_due(self.tidied_at, every_ms, now) {
            return Ok(());
        }
        self.tidied_at = Some(now);
        self.store.clean(&self.listing.folder.to_string())?;
        let rules = self.rules();
        let line = self.listing.catalog.line();
        // The time of a shard goes on where the clock of a host is set wrong.
        let Some(newest) = line.spans().last().map(|span| span.to.at_ms) else { return Ok(()) };
        let by_shard = line.to_shard(now).min(newest);
        let Removals { files, shortened, excess_bytes } =
            removals(&self.listing.catalog, &rules, by_shard);
        self.tidy_warnings.clear();
        if let Some((file, error)) = self.remove(files, shortened.is_some(), now) {
            tracing::debug!(shard = %self.shard, "archive: {file} stays: {error}");
            // A bucket with a retention rule refuses until its lock has ended.
            let unlocked = self.time_of(&file).map(|at| at.plus_ms(self.kept_ms()));
            if unlocked.is_some_and(|at| at.plus_ms(LOCK_SPARE_MS) < by_shard) {
                self.tidy_warnings.push(format!(
                    "old files cannot be removed, so the store grows: {error}. Allow removals, or set --keep to the time of the store's lock"
                ));
            }
        }
        if excess_bytes > 0 {
            self.tidy_warnings.push(format!(
                "even the newest backup takes {} more than --space-max allows, so no backup is removed for it. Raise --space-max",
                size(excess_bytes as f64)
            ));
        }
        let logs = &self.listing.catalog.logs;
        self.sums.retain(|name, _| logs.contains_key(name));
        let is_bounded = rules.bytes_max < u64::MAX;
        self.reached_back_to = self.reached_back_to.filter(|_| shortened.is_none());
        // The warning ends when the days that were removed have left the window.
        let begin = self.window_begin(&line);
        let earlier = self.shortened.filter(|since| *since > begin);
        self.shortened = shortened.or(earlier).filter(|_| is_bounded);
        self.renew(now);
        Ok(())
    }

    /// Removes files in their order, up to the first one that the store does not remove; returns that one. Files of log stay for a while,
    /// as a recovery may have looked before others took their place, unless there `is_need` of room.
    pub(super) fn remove(
        &mut self,
        files: Vec<FileName>,
        is_need: bool,
        now: UnixMs,
    ) -> Option<(FileName, StoreError)> {
        let (known, mut refused) = (std::mem::take(&mut self.replaced), None);
        for file in files {
            let since = known.get(&file).copied().unwrap_or(now);
            let is_log = matches!(file, FileName::Log(_));
            let must_wait = is_log && !is_need && !is_due(Some(since), SPARE_MS, now);
            if refused.is_none() && !must_wait {
                match self.store.remove(&self.listing.folder.file(&file)) {
                    Ok(()) => {
                        self.listing.catalog.forget(&file);
                        continue;
                    }
                    Err(error) => refused = Some((file.clone(), error)),
                }
            }
            self.replaced.insert(file, since);
        }
        refused
    }

    /// The time of the data in a file, by the clock of the shard.
    fn time_of(&self, file: &FileName) -> Option<UnixMs> {
        let catalog = &self.listing.catalog;
        match file {
            FileName::Log(name) => Some(name.to),
            FileName::Backup(id) | FileName::Check(id) => Some(catalog.backups.get(id)?.at_ms),
            FileName::Image(position) | FileName::ImageNote(position) => {
                let image = catalog.images.iter().find(|image| image.position == *position);
                Some(image?.note.at_ms)
            }
            FileName::Shard | FileName::History(_) | FileName::Slots(_) => None,
        }
    }

    /// The policy keeps nothing for longer, ms.
    pub(super) fn kept_ms(&self) -> u64 {
        let policy = &self.order.policy;
        policy.keep_seconds.max(policy.window_seconds).saturating_mul(1000)
    }

    fn rules(&self) -> Rules {
        let policy = &self.order.policy;
        // Each shard has an equal part.
        let shards = u64::try_from(self.order.instance.shards.len()).unwrap_or(1).max(1);
        let bytes_max = match policy.space_max {
            0 => u64::MAX,
            all => all / shards,
        };
        let ms = |seconds: u64| seconds.saturating_mul(1000);
        let (keep_ms, window_ms) = (ms(policy.keep_seconds), ms(policy.window_seconds));
        Rules { keep_ms, window_ms, bytes_max }
    }

    /// What a person should know, although the archive goes on.
    pub(super) fn warnings(&self, line: &Line) -> Vec<String> {
        let told = |at: UnixMs| DateTime::of(line.to_system(at));
        let begin = self.spans_in_window(line).first().map(|span| span.from.at_ms);
        let cut_at = self.cut_at().filter(|at| {
            self.disk.short.is_some() && !self.has_no_window() && *at > self.window_begin(line)
        });
        let shortened = self.shortened.max(cut_at).map(|since| {
            // Without a newer image the log stays, even where it has no room.
            let begin = line.spans().last().map_or(since, |span| span.from.at_ms);
            // As of the last removal, so that the text does not change with each look.
            let signed_at = self.listing.catalog.signature.map(|signature| signature.seen_ms);
            let at = line.to_shard(signed_at.max(self.tidied_at).unwrap_or(self.looked_at));
            format!(
                "there is no room for all that should be kept: the log before {} has gone, so the recovery window is about {} instead of {}",
                told(begin),
                lasted(at.0.saturating_sub(begin.0) / 1000),
                lasted(self.order.policy.window_seconds),
            )
        });
        let removed = (self.disk.removed_backups > 0).then(|| {
            format!(
                "older backups were removed to make room for the nodes: {}",
                self.disk.removed_backups
            )
        });
        let promised = self.reached_back_to.map(|at| at.max(self.window_begin(line)));
        let lost = promised.zip(begin).filter(|(promised, begin)| promised < begin);
        let lost = lost.filter(|_| !self.has_no_window()).map(|(promised, begin)| {
            format!(
                "files have vanished from the store, so {} to {} cannot be restored. Check that the store is mounted, and that no rule \
                 removes its files",
                told(promised),
                told(begin)
            )
        });
        let damaged = self.listing.damaged.first().map(|file| format!("{file} cannot be read"));
        let short = "the disk of the store is more than 95 % full. Free some space";
        let short = self.disk.short.filter(|disk| disk.is_nearly_full()).map(|_| short.to_owned());
        let all =
            shortened.into_iter().chain(removed).chain(lost).chain(self.lost_backups_warning(line));
        let all = all.chain(damaged).chain(short);
        all.chain(self.tidy_warnings.iter().cloned()).collect()
    }
}
