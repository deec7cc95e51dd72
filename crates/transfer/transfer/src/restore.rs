//! Restores data in memory.

use std::io::Read;

use base::Position;
use base::limits::DATABASES_MAX;
use image::{FileLoader, LoadError, Loaded};
use store::{Graveyard, Rng, Store as Data};

use crate::catalog::{Image, Route};
use crate::error::TransferError;
use crate::names::{FileName, ShardFolder};
use crate::progress::Progress;
use crate::records::Records;
use crate::store::Store;

/// Records that are applied between two looks at the progress, bytes.
const APPLIED_BYTES: usize = 4 << 20;
/// Buckets of growing tables that are moved meanwhile.
const BUCKETS: u32 = 1024;

/// Data without any key.
pub(crate) fn empty() -> Data {
    Data::new(DATABASES_MAX, Graveyard::immediate(), Rng::new(1))
}

/// An image that is being read.
pub(crate) struct Source {
    /// Its name in the store, for messages.
    pub(crate) file: String,
    pub(crate) position: Position,
    pub(crate) bytes: u64,
    pub(crate) from: Box<dyn Read + Send>,
}

impl Source {
    pub(crate) fn open(
        store: &Store,
        folder: ShardFolder,
        image: &Image,
    ) -> Result<Source, TransferError> {
        let file = folder.file(&FileName::Image(image.position));
        let from = store.read(&file)?;
        Ok(Source { file, position: image.position, bytes: image.note.sum.bytes, from })
    }

    /// Loads it. `prepare` is called before the first step.
    pub(crate) fn load(
        self,
        data: &mut Data,
        prepare: impl FnOnce(&mut FileLoader),
        progress: &mut Progress<'_>,
    ) -> Result<Loaded, TransferError> {
        let Source { file, position, bytes, from } = self;
        let mut loader = FileLoader::from_reader(from, bytes);
        loader.continue_from(position);
        prepare(&mut loader);
        loop {
            let before = loader.bytes_read();
            let loaded = loader.step(data).map_err(|error| match error {
                LoadError::Io(error) => TransferError::reading(&file, &error),
                error => TransferError::damaged(&file, error),
            })?;
            progress.add(loader.bytes_read() - before);
            match loaded {
                Some(loaded) if loaded.position == Some(position) => return Ok(loaded),
                Some(_) => return Err(TransferError::damaged(&file, "it is of another position")),
                None => {}
            }
        }
    }
}

/// Everything up to the end of a route.
pub(crate) fn whole(
    store: &Store,
    folder: ShardFolder,
    route: &Route,
    progress: &mut Progress<'_>,
) -> Result<Data, TransferError> {
    let mut data = empty();
    if let Some(image) = &route.image {
        Source::open(store, folder, image)?.load(&mut data, |_| {}, progress)?;
    }
    let mut records = Records::new(store, folder, route);
    while let Some(groups) = records.next(APPLIED_BYTES)? {
        let replayed = data.replay(&groups.bytes, |_, effect| Some(effect));
        replayed.map_err(|error| TransferError::damaged(&folder.to_string(), error))?;
        data.step(BUCKETS);
        progress.add(records.take_passed());
    }
    Ok(data)
}
