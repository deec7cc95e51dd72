//! Saves the data to memory and loads it again, for DEBUG RELOAD: tests find out that a snapshot holds everything.

use std::io::Cursor;
use std::mem;
use std::sync::Arc;

use base::{Position, UnixMs};
use store::{Rng, Store};

use super::weave::Memory;
use super::{FileLoader, LoadError, Snapshot, SnapshotInfo, SnapshotStep};

/// Keys visited in one step.
const KEYS_PER_STEP: usize = 4096;

/// Why the data was not reloaded. It is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    #[error("a snapshot is being written, try again later")]
    Busy,
    #[error("the snapshot cannot be loaded: {0}")]
    Load(#[from] LoadError),
}

/// Replaces the data with what a snapshot of it holds. Takes as much memory again, and returns only when it is done.
pub fn reload(store: &mut Store, now: UnixMs) -> Result<(), ReloadError> {
    let position = Position::default();
    let info =
        SnapshotInfo { position, now, lead_ms: 0, memory_bytes: 0, stream_db: None, slots: None };
    let memory = Arc::new(Memory::new(false));
    let begun = Snapshot::begin(store, &info, false, Box::new(Arc::clone(&memory)));
    let mut snapshot = begun.map_err(|_| ReloadError::Busy)?;
    while !matches!(snapshot.step(store, KEYS_PER_STEP), SnapshotStep::Delivered { .. }) {}
    let file = memory.take_bytes();
    let mut fresh = Store::new(store.databases(), store.graveyard().clone(), Rng::new(now.0));
    fresh.set_thresholds(store.thresholds());
    fresh.set_access(*store.access());
    let bytes = file.len() as u64;
    let mut loader = FileLoader::from_reader(Box::new(Cursor::new(file)), bytes);
    loader.continue_from(position);
    while loader.step(&mut fresh)?.is_none() {}
    mem::replace(store, fresh).abandon();
    Ok(())
}
