//! Tries a store out when a user chooses it.

use std::path::Path;

use api::ProbeStep;
use base::ClusterId;

use super::clients::Retries;
use super::settings::Settings;
use super::{Store, StoreError};

const CONTENT: &[u8] = b"Pollux has tested this store. This file can be removed.\n";

/// Writes, lists and reads a file, as an archive does. Returns the ID of the store's key, if it has one.
pub(crate) fn probe(
    name: &str,
    own: &Path,
    cluster: ClusterId,
) -> Result<Option<String>, StoreError> {
    Store::open_with(name, own, Settings::environment(), Retries::FEW)?.probe(cluster)
}

/// Writes, looks for or removes the file by which hosts prove that they share a store. Returns whether the file is there afterwards.
pub(crate) fn probe_shared(
    name: &str,
    own: &Path,
    (cluster, token): (ClusterId, u64),
    step: ProbeStep,
) -> Result<bool, StoreError> {
    let store = Store::open_with(name, own, Settings::environment(), Retries::FEW)?;
    let file = format!("{cluster}/probe/shared-{token:016x}");
    match step {
        ProbeStep::Write => store.put(&file, CONTENT).map(|()| true),
        ProbeStep::Read => store.has(&file),
        ProbeStep::Remove => store.remove(&file).map(|()| false),
    }
}

impl Store {
    pub(super) fn probe(&self, cluster: ClusterId) -> Result<Option<String>, StoreError> {
        let folder = format!("{cluster}/probe");
        let token = base::random::token::<8>().map_err(|error| self.failed(&folder, &error))?;
        let name = format!("{folder}/{token}");
        self.put(&name, CONTENT)?;
        let found = self.list(&folder).and_then(|listed| Ok((listed, self.get(&name)?)));
        // A bucket with a retention rule refuses this, and is a good store.
        let _ = self.remove(&name);
        let (listed, content) = found?;
        if content != CONTENT || !listed.iter().any(|found| found.name == name) {
            let why = "the file was written, but is not listed or has other content".to_owned();
            return Err(StoreError::Other { store: self.name.clone(), name, why });
        }
        Ok(self.key_id())
    }
}
