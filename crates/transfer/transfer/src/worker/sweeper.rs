//! Has the stores of this host swept from time to time, on a thread of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use base::{ClusterId, clock};

use crate::error::TransferError;
use crate::store::Store;
use crate::sweep::{Old, sweep};

/// A worker has other things to do first.
const FIRST: Duration = Duration::from_secs(600);
/// Longer than archives go without a new signature.
const EVERY: Duration = Duration::from_secs(36 * 3600);

pub(super) struct Sweeper {
    next: Instant,
    /// By store: what the last look has found.
    old: Arc<Mutex<BTreeMap<String, Old>>>,
}

impl Sweeper {
    pub(super) fn new() -> Sweeper {
        Sweeper { next: Instant::now() + FIRST, old: Arc::default() }
    }

    /// Begins if it is time: with these stores, and with that of the host, which may have been in use before.
    pub(super) fn look(
        &mut self,
        cluster: ClusterId,
        own_store: &Path,
        stores: impl Iterator<Item = String>,
    ) {
        if Instant::now() < self.next {
            return;
        }
        self.next += EVERY;
        let mut names: BTreeSet<String> = stores.collect();
        names.insert(String::new());
        let (old, own_store) = (Arc::clone(&self.old), own_store.to_owned());
        let work = move || {
            crate::priority::lower();
            let mut old = old.lock().unwrap_or_else(PoisonError::into_inner);
            for name in names {
                let known = old.entry(name.clone()).or_default();
                let store = Store::open(&name, &own_store).map_err(TransferError::from);
                let swept = store.and_then(|store| sweep(&store, cluster, known, clock::unix_ms()));
                if let Err(error) = swept {
                    tracing::debug!("old archives in '{name}' stay: {error}");
                }
            }
        };
        if let Err(error) = thread::Builder::new().name("sweep".to_owned()).spawn(work) {
            tracing::debug!(%error, "no thread that removes old archives");
        }
    }
}
