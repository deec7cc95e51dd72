//! Brings a checkpoint of a node into a store, byte for byte, and beside it what is to be known of it.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;

use binlog::Checkpoint;
use image::{Facts, LoadError};

use crate::catalog::Image;
use crate::error::TransferError;
use crate::head::{Head, Seal, Sealed};
use crate::manifest::ImageNote;
use crate::names::{FileName, ShardFolder};
use crate::store::Store;
use crate::sum::{Sum, Summed};

const COPY_BYTES: usize = 256 << 10;

/// Stores a checkpoint that is in `directory`. `None`: it is there no more, as a newer one has taken its place.
pub(super) fn image(
    store: &Store,
    folder: ShardFolder,
    directory: &Path,
    checkpoint: &Checkpoint,
) -> Result<Option<Image>, TransferError> {
    let path = directory.join(&checkpoint.file);
    let damaged =
        |why: &dyn std::fmt::Display| TransferError::damaged(&path.display().to_string(), why);
    // An open file stays readable when its name is removed.
    let mut file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(TransferError::local(&path))?,
    };
    let facts = match Facts::read(&path) {
        Err(LoadError::Io(error)) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        facts => facts.map_err(|error| damaged(&error))?,
    };
    if facts.position() != Some(checkpoint.position) {
        return Err(damaged(&"it is of another position than its name says"));
    }
    let (head, start) = Head::read(&mut file).map_err(TransferError::local(&path))?;
    let name = folder.file(&FileName::Image(checkpoint.position));
    let out = Summed::new(store.create(&name, checkpoint.bytes)?);
    let mut out = Sealed { out, seal: Seal::default() };
    let mut whole = BufReader::with_capacity(COPY_BYTES, io::Read::chain(&start[..], file));
    io::copy(&mut whole, &mut out).map_err(TransferError::copying(&path))?;
    out.seal.check().map_err(|error| damaged(&error))?;
    let (upload, sum) = out.out.finish();
    let sum = match upload.finish() {
        // An earlier process may have stored the image and died before its description, in a bucket that replaces nothing.
        Err(error) if store.is_bucket() && error.is_refusal() => {
            stored_sum(store, &name).ok_or(error)?
        }
        finished => finished.map(|()| sum)?,
    };
    let note = ImageNote {
        sum,
        at_ms: facts.made_at().unwrap_or_default(),
        lead_ms: facts.lead_ms.unwrap_or(0),
        memory_bytes: head.memory_bytes(),
        slots: facts.slots,
    };
    let text = serde_json::to_vec(&note).expect("a description is JSON");
    store.put(&folder.file(&FileName::ImageNote(checkpoint.position)), &text)?;
    Ok(Some(Image { position: checkpoint.position, note }))
}

/// The sum of the image that the store has by this name, if that image is sound.
fn stored_sum(store: &Store, name: &str) -> Option<Sum> {
    let mut from = Summed::new(store.read(name).ok()?);
    let mut sealed = Sealed { out: io::sink(), seal: Seal::default() };
    io::copy(&mut from, &mut sealed).and_then(|_| sealed.seal.check()).ok()?;
    Some(from.sum())
}
