//! Finds the archives in this host's own stores that no post writes any more, on a thread of its own.
//!
//! A shard that leaves a host and returns has a gap in that host's store. The hosts in between have the missing part.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use api::{LeftArchive, NodeArchive, Point, is_shared};
use base::{ClusterId, ShardId, clock};

use crate::archive::SIGN_EVERY_MS;
use crate::error::TransferError;
use crate::instances;
use crate::listing::Listing;
use crate::store::Store;
use crate::sweep::signature;

/// Without a change of the posts, these archives only grow old or are removed.
const EVERY: Duration = Duration::from_secs(3600);
/// A report has the newest archives, and their newest spans.
const ARCHIVES_MAX: usize = 256;
const SPANS_MAX: usize = 8;

/// The store, the timeline and the shard of each post.
type Written = BTreeSet<(String, ShardId, ShardId)>;

#[derive(Default)]
pub(super) struct Left {
    written: Written,
    /// The stores of this host that posts have used.
    stores: BTreeSet<String>,
    /// `None`: a reading is due.
    read_at: Option<Instant>,
    reading: Option<JoinHandle<Vec<LeftArchive>>>,
    archives: Vec<LeftArchive>,
}

impl Left {
    pub(super) fn obey(&mut self, archives: &[NodeArchive]) {
        let own = archives.iter().filter(|archive| !is_shared(&archive.order.policy.store));
        let written = Written::from_iter(own.map(|archive| {
            (archive.order.policy.store.clone(), archive.order.instance.timeline, archive.shard)
        }));
        self.stores.extend(written.iter().map(|(store, ..)| store.clone()));
        if written != self.written {
            (self.written, self.read_at) = (written, None);
        }
    }

    pub(super) fn is_reading(&self) -> bool {
        self.reading.is_some()
    }

    /// The result of the last reading. Begins the next reading if that is due.
    pub(super) fn look(&mut self, cluster: ClusterId, own_store: &Path) -> &[LeftArchive] {
        if let Some(reading) = self.reading.take_if(|reading| reading.is_finished()) {
            self.archives = reading.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
        if self.reading.is_none() && self.read_at.is_none_or(|at| at.elapsed() >= EVERY) {
            self.read_at = Some(Instant::now());
            let (mut stores, written) = (self.stores.clone(), self.written.clone());
            stores.insert(String::new());
            let own_store = own_store.to_owned();
            let work = move || read_all(cluster, &own_store, &stores, &written);
            match thread::Builder::new().name("left-archives".to_owned()).spawn(work) {
                Ok(reading) => self.reading = Some(reading),
                Err(error) => tracing::warn!(%error, "no thread that reads former archives"),
            }
        }
        &self.archives
    }
}

fn read_all(
    cluster: ClusterId,
    own_store: &Path,
    stores: &BTreeSet<String>,
    written: &Written,
) -> Vec<LeftArchive> {
    crate::priority::lower();
    let mut archives = Vec::new();
    for name in stores {
        let store = Store::open(name, own_store).map_err(TransferError::from);
        let read = store.and_then(|store| read((name, &store), cluster, written, &mut archives));
        if let Err(error) = read {
            tracing::debug!("former archives in '{name}' are not read: {error}");
        }
    }
    archives.sort_by_key(|archive| Reverse(archive.spans.last().map(|(_, to)| to.at_ms)));
    archives.truncate(ARCHIVES_MAX);
    archives
}

fn read(
    (name, store): (&str, &Store),
    cluster: ClusterId,
    written: &Written,
    archives: &mut Vec<LeftArchive>,
) -> Result<(), TransferError> {
    let now = clock::unix_ms();
    for instance in instances::folders(store, Some(cluster))? {
        // A damaged description must not hide the other instances.
        let Ok(Some(about)) = instances::describe(store, instance) else { continue };
        let kept_ms = about.kept_seconds.saturating_mul(1000).saturating_add(SIGN_EVERY_MS);
        for folder in instances::shard_folders(store, instance)? {
            let (timeline, shard) = (instance.timeline, folder.shard);
            if written.contains(&(name.to_owned(), timeline, shard)) {
                continue;
            }
            let signed = signature(store, folder)?.unwrap_or_default().seen_ms;
            if signed.plus_ms(kept_ms) < now {
                continue;
            }
            let line = Listing::read(store, folder)?.catalog.line();
            let told = |point: Point| Point { at_ms: line.to_system(point.at_ms), ..point };
            let newest = &line.spans()[line.spans().len().saturating_sub(SPANS_MAX)..];
            let spans = Vec::from_iter(newest.iter().map(|span| (told(span.from), told(span.to))));
            if !spans.is_empty() {
                archives.push(LeftArchive { shard, timeline, store: name.to_owned(), spans });
            }
        }
    }
    Ok(())
}
