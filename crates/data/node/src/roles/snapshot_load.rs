//! Loads a received snapshot into a second store, while the present data stays as it is.
//!
//! ```text
//!   Running(old store, old log) --image--> [ second store, slice by slice ] --complete--> log stopped, image its only
//!        |                                        | damaged, stalled, another order       checkpoint, stores swapped
//!        '<------------- as before <--------------'
//! ```
//!
//! A node without data in memory does the same; its old data stays on disk until then.
//!
//! Invariants
//! - Until the swap neither data nor log change: a node that becomes the master in between has both.
//! - The swap is one step between two turns. Clients that watch, wait for or cache a key are notified.
//! - The store that is no longer needed is freed in the background.

use std::time::Duration;

use base::{Position, Tick};
use binlog::History;
use image::{FileLoader, LoadError};
use replication::handshake::FullReason;
use replication::link::{ReceivedSnapshot, SnapshotImage};
use replication::partial_image::ReceivedImage;
use replication::progress::{StallDetector, SyncProgress, SyncRestart, SyncStage};
use store::Store;

use super::{Data, DataError, Replication, Role};
use crate::basics::boot;
use crate::basics::clock::{awake_clock, monotonic_clock};
use crate::basics::config::Settings;
use crate::data::keyspace::Keyspace;
use crate::persistence::lower_priority;
use crate::persistence::parts::Surroundings;
use crate::persistence::restore::LOAD_SLICE;

/// Why a snapshot was not loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum SnapshotLoadError {
    #[error("the image cannot be loaded: {0}")]
    Load(#[from] LoadError),
    #[error("loading the image does not move on")]
    Stalled,
}

/// See the module. Dropping it removes image and store.
#[derive(Debug)]
pub(super) struct SnapshotLoad {
    /// `None`: the snapshot is a stream.
    image: Option<ReceivedImage>,
    pub(super) position: Position,
    history: History,
    common: u64,
    loader: FileLoader,
    /// `None` when it was taken.
    store: Option<Box<Store>>,
    watch: StallDetector,
    /// For `key-load-delay`.
    delayed_until: Tick,
    /// Memory in use when loading began: what the old data takes, about; `None`: that is on disk only.
    pub(super) old_bytes: Option<u64>,
}

impl SnapshotLoad {
    /// `has_clients`: there is data in memory, and who reads it comes first.
    fn begin(
        keys: &Keyspace,
        received: ReceivedSnapshot,
        has_clients: bool,
    ) -> Result<SnapshotLoad, LoadError> {
        let ReceivedSnapshot { image, position, history, common, .. } = received;
        let (mut loader, image) = match image {
            SnapshotImage::File(image) => (FileLoader::open(image.path())?, Some(image)),
            SnapshotImage::Stream { pipe, memory_bytes } => {
                // The length of a stream is unknown, and the memory of its data stands in for that.
                let mut loader = FileLoader::from_reader(Box::new(pipe), memory_bytes);
                loader.allow_trailing_bytes();
                (loader, None)
            }
        };
        loader.continue_from(position);
        if has_clients {
            loader.on_thread_start(lower_priority);
        }
        let progress = SyncProgress::new(SyncStage::Loading, 0, loader.bytes_total());
        Ok(SnapshotLoad {
            image,
            position,
            history,
            common,
            loader,
            store: Some(Box::new(keys.fresh_store())),
            watch: StallDetector::new(progress, awake_clock()),
            delayed_until: monotonic_clock(),
            old_bytes: has_clients.then(store::memory::used_bytes),
        })
    }

    pub(super) fn progress(&self) -> SyncProgress {
        self.watch.progress
    }

    /// Loads for about a slice. Whether it is complete.
    fn step(&mut self, settings: &Settings) -> Result<bool, SnapshotLoadError> {
        let begun = monotonic_clock();
        let delay_us = u64::try_from(settings.process.key_load_delay_us).unwrap_or(0);
        let key_delay = Duration::from_micros(delay_us);
        let stall_ms = settings.full_sync.stall_ms;
        let store = self.store.as_mut().expect("it is taken when it is complete");
        let mut loaded = None;
        while loaded.is_none()
            && begun >= self.delayed_until
            && monotonic_clock().since(begun) < LOAD_SLICE
        {
            let keys_before = store.len();
            loaded = self.loader.step(store)?;
            let keys = u32::try_from(store.len() - keys_before).unwrap_or(u32::MAX);
            self.delayed_until = begun.plus(key_delay.saturating_mul(keys));
        }
        let (done, total) = (self.loader.bytes_read(), self.loader.bytes_total());
        let now = awake_clock();
        self.watch.note(SyncProgress::new(SyncStage::Loading, done, total), now);
        match loaded {
            None if self.watch.stalled_ms(now) > stall_ms => Err(SnapshotLoadError::Stalled),
            None => Ok(false),
            Some(loaded) if loaded.position != Some(self.position) => {
                Err(LoadError::OtherPosition { found: loaded.position }.into())
            }
            Some(_) => Ok(true),
        }
    }
}

impl Drop for SnapshotLoad {
    fn drop(&mut self) {
        if let Some(store) = self.store.take() {
            store.abandon();
        }
    }
}

impl Replication {
    /// Whether an image of `bytes` is to be loaded beside the data.
    pub(super) fn uses_second_store(&self, around: &Surroundings<'_>, bytes: u64) -> bool {
        let settings = around.env.config.settings();
        let is_room = || {
            let (maxmemory, used) = (settings.maxmemory, store::memory::used_bytes());
            // An image is smaller than its data, which is probably as large as the present data.
            (maxmemory == 0 || used.saturating_add(bytes) <= maxmemory)
                && machine::own_memory().is_none_or(|it| it.available_bytes >= used.max(bytes))
        };
        match self.data {
            Data::Waiting(_) => true,
            Data::Running => settings.full_sync.loads_beside && is_room(),
            Data::Loading(_) | Data::Lost => false,
        }
    }

    /// A snapshot has arrived, for which there is room beside the data.
    pub(super) fn begin_snapshot_load(
        &mut self,
        around: &mut Surroundings<'_>,
        received: ReceivedSnapshot,
    ) -> Result<(), DataError> {
        let position = received.position;
        let has_clients = matches!(self.data, Data::Running);
        let begun = SnapshotLoad::begin(around.keys, received, has_clients);
        let Role::Replica(upstream) = &mut self.role else { return Ok(()) };
        match begun {
            Ok(load) => {
                tracing::info!(%position, old_bytes = load.old_bytes, "loading a snapshot");
                upstream.snapshot_load = Some(Box::new(load));
                Ok(())
            }
            Err(error) => self.refuse_image(around, position, &error.into()),
        }
    }

    /// A slice of the second store; the swap behind the last one.
    pub(super) fn continue_snapshot_load(
        &mut self,
        around: &mut Surroundings<'_>,
    ) -> Result<(), DataError> {
        let Role::Replica(upstream) = &mut self.role else { return Ok(()) };
        let Some(load) = &mut upstream.snapshot_load else { return Ok(()) };
        self.has_more = true;
        let stepped = load.step(around.env.config.settings());
        upstream.watch.note(load.progress(), awake_clock());
        match stepped {
            Ok(false) => Ok(()),
            Ok(true) => {
                let load = upstream.snapshot_load.take().expect("looked at above");
                self.swap(around, load)
            }
            Err(error) => {
                let (position, is_stream) = (load.position, load.image.is_none());
                upstream.snapshot_load = None;
                if is_stream && matches!(error, SnapshotLoadError::Load(LoadError::Io(_))) {
                    // The link has broken, which says nothing about the image.
                    let wants = upstream.why_full;
                    upstream.go_down(error.to_string(), monotonic_clock());
                    return self.dial(around.keys, wants);
                }
                self.refuse_image(around, position, &error)
            }
        }
    }

    /// The data stays what it is, and another image is asked for.
    fn refuse_image(
        &mut self,
        around: &mut Surroundings<'_>,
        position: Position,
        error: &SnapshotLoadError,
    ) -> Result<(), DataError> {
        tracing::error!(%position, %error, "a snapshot was not taken");
        if matches!(error, SnapshotLoadError::Stalled) {
            self.full_syncs.count_restart(SyncRestart::Stalled(SyncStage::Loading));
        }
        let Role::Replica(upstream) = &mut self.role else { return Ok(()) };
        upstream.refused = Some(position);
        upstream.go_down(error.to_string(), monotonic_clock());
        self.dial(around.keys, Some(FullReason::ImageDamaged))
    }

    /// The image takes the place of the data, in the log and in memory.
    fn swap(
        &mut self,
        around: &mut Surroundings<'_>,
        mut load: Box<SnapshotLoad>,
    ) -> Result<(), DataError> {
        around.checkpointer.replaced(around.keys);
        // Whatever fails from here on leaves memory and disk apart.
        let mut directory = match std::mem::replace(&mut self.data, Data::Lost) {
            Data::Waiting(directory) => *directory,
            Data::Running => around.keys.detach_log().expect("a running node has a log").stop()?,
            Data::Loading(_) | Data::Lost => return Err(DataError::Lost),
        };
        let common = load.common.min(directory.position().opid);
        let history = load.history.clone();
        let position = load.position;
        let discarded = match &load.image {
            Some(image) => directory.start_over(image.path(), position, history, common)?,
            None => directory.start_over_in_memory(position, history, common)?,
        };
        self.tell_discarded(&directory, &discarded, common);
        let store = load.store.take().expect("it is complete");
        around.keys.put_store(*store).abandon();
        around.keys.read_log_stamps(load.loader.facts());
        around.keys.read_slots(load.loader.facts().slots.as_ref());
        around.keys.read_transactions(&load.loader.facts().transactions);
        around.keys.read_stamps(load.loader.facts().stamps.as_deref());
        // The new data may be older, so close the proxy links whose `POLLUX READ` was checked against the former data.
        around.front.close_where(|session| session.read_terms.is_some());
        let options = boot::log_options(around.env.config.settings(), self.wake.clone());
        let mut log = directory.start(options)?;
        log.follow();
        log.note_epoch(self.epoch)?;
        around.keys.attach_log(log);
        let keys = around.keys.store().len() as u64;
        around.env.facts.keys_loaded = keys;
        self.data = Data::Running;
        tracing::info!(%position, keys, "the snapshot is in place of the data");
        if let Role::Replica(upstream) = &mut self.role {
            upstream.arrive();
        }
        Ok(())
    }
}
