//! Writes old files again that are still needed, so that a lifecycle rule of the store does not expire them.
//!
//! The newest image of an idle instance can be months old, and each new backup names it.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::UnixMs;

use super::{Archiver, is_due};
use crate::names::FileName;
use crate::store::{Found, Store, StoreError};

const DAY_MS: u64 = 86_400_000;

impl Archiver {
    /// Once a day, on a thread of its own, renews the files that are a day older than the policy keeps anything.
    pub(super) fn renew(&mut self, now: UnixMs) {
        // No rule applies to the directory of the host.
        if self.order.policy.store.is_empty() || !is_due(self.renewed_at, DAY_MS, now) {
            return;
        }
        let Some(uploading) = self.uploads.begin() else { return };
        self.renewed_at = Some(now);
        let (store, folder) = (Arc::clone(&self.store), self.listing.folder);
        let age_ms = self.kept_ms().saturating_add(DAY_MS);
        let spare = self.replaced.keys().chain(&self.listing.catalog.strays);
        let spare: BTreeSet<FileName> = spare.cloned().collect();
        let work = move || {
            let _uploading = uploading;
            let is_old = |found: &Found| {
                found.written.plus_ms(age_ms) < now
                    && !folder.name_of(&found.name).is_some_and(|name| spare.contains(&name))
            };
            if let Err(error) = renew_all(&store, &folder.to_string(), is_old) {
                tracing::warn!(%folder, "archive: old files are not renewed: {error}");
            }
        };
        if let Err(error) = std::thread::Builder::new().name("archive-renew".to_owned()).spawn(work)
        {
            tracing::warn!(%error, "no thread that renews old files");
        }
    }
}

fn renew_all(
    store: &Store,
    folder: &str,
    is_old: impl Fn(&Found) -> bool,
) -> Result<(), StoreError> {
    for found in store.list(folder)?.iter().filter(|found| is_old(found)) {
        match store.renew(found) {
            Err(StoreError::Missing { .. } | StoreError::Damaged { .. }) => {}
            renewed => renewed?,
        }
    }
    Ok(())
}
