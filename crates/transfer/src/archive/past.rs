//! The past of an instance beside its log: how it was set up, and the backups from before restores in place.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base::UnixMs;
use cluster::api::{Description, EarlierPart, is_shared};

use super::{Archiver, BACKUPS_TOLD};
use crate::error::TransferError;
use crate::instances;
use crate::listing::Listing;
use crate::names::{InstanceFolder, ShardFolder};
use crate::settings;

/// Records of settings stay this much longer than the recovery window, ms.
const SPARE_MS: u64 = 24 * 3_600_000;

/// What an archiver remembers of the past. Each part is read again when the store was listed again.
#[derive(Debug, Default)]
pub(super) struct Past {
    /// The newest record of settings.
    recorded: Option<Description>,
    /// The shards of earlier timelines.
    listings: BTreeMap<ShardFolder, Listing>,
    pub(super) backups: Vec<EarlierPart>,
    listed_at: Option<UnixMs>,
}

impl Archiver {
    /// Brings both up to date.
    pub(super) fn keep_past(&mut self, now: UnixMs) -> Result<(), TransferError> {
        if self.past.listed_at != self.listed_at {
            (self.past.listed_at, self.past.recorded) = (self.listed_at, None);
            // The present log matters more than that list.
            if let Err(error) = self.list_earlier() {
                tracing::warn!(%error, "backups of earlier timelines are not listed");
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
        for timeline in instance.earlier.iter().copied() {
            let folder = InstanceFolder { cluster: self.cluster, timeline };
            for folder in instances::shard_folders(&self.store, folder)? {
                let mut listing = known.remove(&folder).unwrap_or_else(|| Listing::new(folder));
                listing.refresh(&self.store, UnixMs(0))?;
                for part in listing.backups(self.store.name()) {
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
