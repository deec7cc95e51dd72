//! Compares what the archiver knows with the store. Files vanish: a rule of the bucket expires them, a share is mounted late, a user
//! tidies up.
//!
//! ```text
//!   before each write    is the newest file still there?      -+
//!   every minute or so   are all files there, and as large?   -+--> list again --> write again what the node still has
//!   before a backup      the same                             -+                   the rest is a gap, and a warning
//! ```

use std::collections::{BTreeMap, BTreeSet};

use base::UnixMs;
use binlog::Survey;

use super::{Archiver, is_due};
use crate::catalog::{Catalog, Line};
use crate::error::TransferError;
use crate::names::{FileName, LogName};

/// How often descriptions are read again, ms: other hosts may write to the store, too.
const READ_EVERY_MS: u64 = 3_600_000;
/// How often names and sizes are compared, ms.
const DIRECTORY_EVERY_MS: u64 = 30_000;
const BUCKET_EVERY_MS: u64 = 60_000;
/// Requests cost money, and an idle instance makes no others.
const IDLE_BUCKET_EVERY_MS: u64 = 300_000;

/// The files that a recovery to a point in time may read, with their sizes where those are known.
fn files_of_history(catalog: &Catalog) -> BTreeMap<FileName, Option<u64>> {
    let mut files = BTreeMap::new();
    files.extend(catalog.logs.iter().map(|(name, bytes)| (FileName::Log(*name), Some(*bytes))));
    for image in &catalog.images {
        files.insert(FileName::Image(image.position), Some(image.note.sum.bytes));
        files.insert(FileName::ImageNote(image.position), None);
    }
    files.extend(catalog.histories.keys().map(|epoch| (FileName::History(*epoch), None)));
    files.extend(catalog.slots.iter().map(|position| (FileName::Slots(*position), None)));
    files
}

/// Files of log that `before` needed or that a backup names, and that the store lacks or has with another size.
fn spoiled_logs(before: &Catalog, now: &Catalog) -> BTreeSet<LogName> {
    let line = before.line();
    let of_backups = now.backups.values().flat_map(|backup| backup.legs(u64::MAX));
    let needed = line.legs().iter().copied().chain(of_backups);
    needed.filter(|leg| now.logs.get(&leg.file) != Some(&leg.bytes)).map(|leg| leg.file).collect()
}

impl Archiver {
    /// Lists the store again if that is due, or if the store differs from what is known of it.
    pub(super) fn compare(&mut self, now: UnixMs) -> Result<(), TransferError> {
        let is_stale = self.is_unsure || is_due(self.listed_at, READ_EVERY_MS, now);
        if !is_stale && self.is_as_known(now)? {
            return Ok(());
        }
        let before = self.listing.catalog.clone();
        self.listing.refresh(&self.store, now)?;
        (self.listed_at, self.compared_at) = (Some(now), Some(now));
        (self.described, self.behind, self.is_at_rest) = (None, None, false);
        self.spoiled = spoiled_logs(&before, &self.listing.catalog);
        let checks = self.listing.catalog.checks.iter();
        let new_checks = checks.filter(|(id, note)| before.checks.get(*id) != Some(note));
        let damaged = new_checks.flat_map(|(_, note)| &note.damaged_files);
        self.damaged.extend(damaged.filter_map(|name| name.parse::<FileName>().ok()));
        let found = files_of_history(&self.listing.catalog);
        let mut known = files_of_history(&before).into_iter();
        let lost = known.find(|(name, bytes)| found.get(name) != Some(bytes));
        if let Some((name, _)) = &lost {
            let file = self.listing.folder.file(name);
            tracing::warn!(shard = %self.shard, "archive: the store has lost {file}, and perhaps more");
            let begin = self.spans_in_window(&before.line()).first().map(|span| span.from.at_ms);
            self.reached_back_to = self.reached_back_to.into_iter().chain(begin).min();
            // A manifest that goes alone was deleted by a user, perhaps through another host.
            self.lost_backups.extend(before.backups.iter().map(|(id, it)| (id.clone(), it.at_ms)));
        }
        self.lost_backups.retain(|id, _| !self.listing.catalog.backups.contains_key(id));
        if std::mem::take(&mut self.is_unsure) || lost.is_some() {
            self.place = None;
        }
        Ok(())
    }

    fn is_as_known(&mut self, now: UnixMs) -> Result<bool, TransferError> {
        let is_idle = self.is_at_rest && self.log.is_unchanged();
        let is_idle_bucket = self.store.is_bucket() && (is_idle || self.has_no_window());
        let every_ms = match self.store.is_bucket() {
            _ if self.order.backup.is_some() => 0,
            true if is_idle_bucket => IDLE_BUCKET_EVERY_MS,
            true => BUCKET_EVERY_MS,
            false => DIRECTORY_EVERY_MS,
        };
        if is_due(self.compared_at, every_ms, now) {
            self.compared_at = Some(now);
            return self.has_all_files();
        }
        let catalog = &self.listing.catalog;
        let log = catalog.logs.keys().next_back().map(|name| FileName::Log(*name));
        let image = catalog.images.last().map(|image| FileName::Image(image.position));
        match log.or(image).filter(|_| !is_idle_bucket) {
            Some(newest) => Ok(self.store.has(&self.listing.folder.file(&newest))?),
            None => Ok(true),
        }
    }

    fn has_all_files(&self) -> Result<bool, TransferError> {
        let (folder, catalog) = (self.listing.folder, &self.listing.catalog);
        let mut known = files_of_history(catalog);
        known.extend(catalog.signature.map(|_| (FileName::Shard, None)));
        known.extend(catalog.backups.keys().map(|id| (FileName::Backup(id.clone()), None)));
        for found in self.store.list(&folder.to_string())? {
            let Some(name) = folder.name_of(&found.name) else { continue };
            let is_back =
                matches!(&name, FileName::Backup(id) if self.lost_backups.contains_key(id));
            if is_back || known.remove(&name).flatten().is_some_and(|it| it != found.bytes) {
                return Ok(false);
            }
        }
        Ok(known.is_empty() && self.store.has(&folder.instance.description())?)
    }

    /// Names the newest backup that the store has lost, for as long as the policy would have kept it.
    pub(super) fn lost_backups_warning(&self, line: &Line) -> Option<String> {
        let keep_ms = self.order.policy.keep_seconds.saturating_mul(1000);
        let now = line.to_shard(self.looked_at);
        let lost = self.lost_backups.iter().filter(|(_, at)| at.plus_ms(keep_ms) > now);
        let (id, _) = lost.clone().max_by_key(|(_, at)| **at)?;
        Some(format!(
            "backups have vanished from the store: {}, the newest is {id}. Check that the store is mounted, and that no rule removes its files",
            lost.count()
        ))
    }

    /// Writes lost files of log again under their names, so that the backups that name them are whole again.
    pub(super) fn repair(&mut self, survey: &Survey) {
        let oldest = survey.segments().next().map(|file| file.first);
        let spoiled = std::mem::take(&mut self.spoiled).into_iter();
        for name in spoiled.filter(|name| oldest.is_some_and(|oldest| oldest <= name.first)) {
            // New ops matter more. What stays missing is told as a gap, or as a damaged backup.
            if let Err(error) = self.add_log(survey, &name, 0) {
                tracing::warn!(shard = %self.shard, "archive: a lost file is not written again: {error}");
                return;
            }
        }
    }
}
