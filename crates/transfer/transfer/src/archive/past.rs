//! The past of an instance beside its log: how it was set up, and the backups in shards that it no longer has.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api::{Backup, Description, EarlierPart, is_shared};
use base::{ShardId, UnixMs};

use super::{Archiver, BACKUPS_TOLD, is_due};
use crate::error::TransferError;
use crate::listing::Listing;
use crate::names::{InstanceFolder, ShardFolder};
use crate::{instances, settings};

/// Records of settings stay this much longer than the recovery window, ms.
const SPARE_MS: u64 = 24 * 3_600_000;
/// How often the store is asked whether another host has tested a part, ms.
const UNTESTED_EVERY_MS: u64 = 60_000;

/// What an archiver remembers of the past. Each part is read again when the store was listed again.
#[derive(Debug, Default)]
pub(super) struct Past {
    /// The newest record of settings.
    recorded: Option<Description>,
    /// The shards of earlier timelines, and those that a scaling has removed.
    listings: BTreeMap<ShardFolder, Listing>,
    pub(super) backups: Vec<EarlierPart>,
    /// The listing of the archiver that this goes with.
    listed_at: Option<UnixMs>,
    /// When `backups` were read, and the shards of the instance then.
    read_at: Option<UnixMs>,
    shards: BTreeSet<ShardId>,
}

impl Archiver {
    /// Brings both up to date.
    pub(super) fn keep_past(&mut self, now: UnixMs) -> Result<(), TransferError> {
        let (past, shards) = (&mut self.past, &self.order.instance.shards);
        if past.listed_at != self.listed_at {
            (past.listed_at, past.recorded, past.read_at) = (self.listed_at, None, None);
        }
        let is_untested = past.backups.iter().any(|earlier| earlier.part.check.is_none());
        let every_ms = if is_untested { UNTESTED_EVERY_MS } else { u64::MAX };
        if past.shards != *shards || is_due(past.read_at, every_ms, now) {
            (past.read_at, past.shards) = (Some(now), shards.clone());
            // The present log matters more than that list.
            if let Err(error) = self.list_earlier() {
                tracing::warn!(%error, "backups in former shards are not listed");
            }
        }
        self.record_settings(now)
    }

    /// Adds a record when the settings have changed. Without a recovery window the manifests are enough.
    fn record_settings(&mut self, now: UnixMs) -> Result<(), TransferError> {
        let instance = &self.order.instance;
        if self.has_no_window() || self.past.recorded.as_ref() == Some(instance) {
            return Ok(());
        }
        let window_ms = self.order.policy.window_seconds.saturating_mul(1000);
        // The time of a shard goes on where the clock of a host is set wrong.
        let line = self.listing.catalog.line();
        let newest = line.spans().last().map_or(UnixMs(0), |span| line.to_system(span.to.at_ms));
        let oldest = now.min(newest).0.saturating_sub(window_ms.saturating_add(SPARE_MS));
        settings::record(&self.store, self.listing.folder, instance, (UnixMs(oldest), now))?;
        self.past.recorded = Some(instance.clone());
        Ok(())
    }

    fn list_earlier(&mut self) -> Result<(), TransferError> {
        let instance = &self.order.instance;
        // In a store that all hosts reach one archiver is enough.
        if is_shared(&self.order.policy.store) && instance.shards.first() != Some(&self.shard) {
            self.past.backups.clear();
            return Ok(());
        }
        let mut known = std::mem::take(&mut self.past.listings);
        let mut backups = Vec::new();
        for timeline in instance.earlier.iter().copied().chain([instance.timeline]) {
            let folder = InstanceFolder { cluster: self.cluster, timeline };
            for folder in instances::shard_folders(&self.store, folder)? {
                if timeline == instance.timeline && instance.shards.contains(&folder.shard) {
                    continue;
                }
                let mut listing = known.remove(&folder).unwrap_or_else(|| Listing::new(folder));
                listing.refresh(&self.store, UnixMs(0))?;
                // A zone that is cut off goes on with the timeline that a takeover has ended. Its later backups are not of this data.
                let is_taken_over = instance.shards.contains(&folder.shard);
                let is_past = |part: &Backup| !is_taken_over || part.at_ms <= instance.since_ms;
                for part in listing.backups(self.store.name()).into_iter().filter(is_past) {
                    let manifest = listing.catalog.backups.get(&part.id);
                    let parts_count = manifest.map_or(0, |it| it.instance.shards.len());
                    backups.push(EarlierPart { part, parts_count });
                }
                self.past.listings.insert(folder, listing);
            }
        }
        backups.sort_by_key(|earlier| Reverse(earlier.part.at_ms));
        let parts_count = backups.iter().map(|earlier| earlier.parts_count).max().unwrap_or(1);
        backups.truncate(BACKUPS_TOLD.saturating_mul(parts_count.max(1)));
        self.past.backups = backups;
        Ok(())
    }
}
