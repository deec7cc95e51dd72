//! How records leave a log: behind a cut, or all of them when a received snapshot takes their place.
//!
//! ```text
//!   truncate_after   tail -> discarded-<epoch>.binlog          manifest: `cut n`         tail removed, `cut` taken back
//!   start_over       tail -> discarded-<epoch>.binlog, image   manifest: generation + 1  old segments and images removed
//!                    gets its name
//!                    ----------- a crash here: as before ------------>|<------------ a crash here: as after ---------
//! ```
//!
//! Invariants
//! - One step counts, the renaming of the manifest. Before it nothing was taken away; what a crash behind it leaves
//!   undone, recovery does (`recover`).
//! - Records leave only after they stand, fsynced, in a `discarded-` file. A crash before the step that counts leaves
//!   a file that the next attempt writes again under another number; nothing is counted twice.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use base::{Epoch, OpId, Position};

use super::{Directory, Discarded, OpenError};
use crate::disk::Folder;
use crate::history::History;
use crate::manifest::{Checkpoint, Discards};
use crate::recover;
use crate::segment::{HEADER_BYTES, Header};

/// Bytes of discarded records copied at once.
const COPY_BYTES: usize = 1 << 20;

impl Directory {
    /// Cuts the log after `opid` (a group boundary). The records behind it are first written, durably,
    /// to `discarded-<epoch>.binlog`, where `<epoch>` is that of the last of them.
    pub fn truncate_after(&mut self, opid: u64) -> Result<Discarded, OpenError> {
        let discarded = self.set_aside(opid)?;
        self.commit_cut(opid, &discarded)?;
        self.finish_cut()?;
        Ok(discarded)
    }

    /// Replaces everything by a received checkpoint: `image` is a complete, verified, fsynced file in
    /// this directory, and the master's history and ours are one up to `common`. What only this log has is
    /// set aside as [`Directory::truncate_after`] does.
    pub fn start_over(
        &mut self,
        image: &Path,
        position: Position,
        history: History,
        common: u64,
    ) -> Result<Discarded, OpenError> {
        self.replace(Some(image), position, history, common)
    }

    /// As [`Directory::start_over`], for an image that went straight into memory. The log is volatile until its first checkpoint.
    pub fn start_over_in_memory(
        &mut self,
        position: Position,
        history: History,
        common: u64,
    ) -> Result<Discarded, OpenError> {
        self.replace(None, position, history, common)
    }

    fn replace(
        &mut self,
        image: Option<&Path>,
        position: Position,
        history: History,
        common: u64,
    ) -> Result<Discarded, OpenError> {
        let discarded = self.set_aside(common)?;
        let checkpoint = image.map(|image| self.name_image(image, position)).transpose()?;
        self.manifest.turn_consumers_back(history.position(common));
        self.commit_start(position, checkpoint, history, &discarded)?;
        self.remove_replaced()?;
        Ok(discarded)
    }

    /// Copies the records behind `opid` into a file of their own, a segment in form, and makes it durable. Of ops that have
    /// left the log already, or came as an image, there are no records; they are counted all the same.
    fn set_aside(&self, opid: u64) -> Result<Discarded, OpenError> {
        let end = self.recovered.end;
        assert!(opid <= end, "a log is cut within itself");
        let count = end - opid;
        let first = self.oldest().map(|oldest| oldest.get().max(opid + 1));
        let Some(first) = first.filter(|first| *first <= end).and_then(OpId::new) else {
            return Ok(Discarded { count, file: None });
        };
        let epoch = self.position().epoch;
        let (path, out) = self.create_discarded(epoch)?;
        if let Err(error) = self.copy_from(first, &out) {
            // Half a file would only be in the way, of space most of all; what failed is told, not that this did.
            let _ = self.disk.remove(&path);
            return Err(error);
        }
        self.folder().sync()?;
        Ok(Discarded { count, file: Some(path) })
    }

    fn copy_from(&self, first: OpId, out: &File) -> Result<(), OpenError> {
        let epoch = self.manifest.history.epoch_of(first.get());
        let header = Header::of(&self.manifest, epoch, first);
        let mut at = HEADER_BYTES as u64;
        self.disk.write(out, &[&header.encode()], 0)?;
        let mut reader = self.reader(first);
        while let Some(batch) = reader.next(COPY_BYTES)? {
            self.disk.write(out, &[batch.bytes()], at)?;
            at += batch.bytes().len() as u64;
        }
        Ok(self.disk.sync(out)?)
    }

    /// A new file for discarded records; an epoch that lost a tail before gets a numbered one.
    fn create_discarded(&self, epoch: Epoch) -> io::Result<(PathBuf, File)> {
        for number in 0u32.. {
            let name = match number {
                0 => format!("discarded-{epoch}.binlog"),
                number => format!("discarded-{epoch}.{number}.binlog"),
            };
            let path = self.path.join(name);
            match self.disk.create(&path) {
                Ok(file) => return Ok((path, file)),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
        unreachable!("a file system holds fewer than 2^32 files of one name")
    }

    /// Counted in the manifest that takes the records away, so that it happens once or not at all.
    fn count(&mut self, discarded: &Discarded) {
        if discarded.count > 0 {
            let total = self.manifest.discards.total + discarded.count;
            self.manifest.discards = Discards { total, latest: discarded.count };
        }
    }

    fn commit_cut(&mut self, opid: u64, discarded: &Discarded) -> Result<(), OpenError> {
        self.count(discarded);
        self.manifest.history.truncate_after(opid);
        self.manifest.turn_consumers_back(self.manifest.history.position(opid));
        self.manifest.durable = opid;
        self.manifest.checkpoints.retain(|checkpoint| checkpoint.position.opid <= opid);
        self.manifest.cut = (discarded.count > 0).then_some(opid);
        Ok(self.manifest.store(self.folder())?)
    }

    fn finish_cut(&mut self) -> Result<(), OpenError> {
        if let Some(opid) = self.manifest.cut {
            let folder = Folder { path: &self.path, disk: &*self.disk };
            recover::finish_cut(folder, &mut self.manifest, &mut self.recovered.segments)?;
            self.recovered.end = opid;
        }
        Ok(recover::remove_unnamed_checkpoints(self.folder(), &self.manifest)?)
    }

    /// Gives the image the name that the manifest will tell. No file of the present manifest has it, as it carries the
    /// generation to come.
    fn name_image(&self, image: &Path, position: Position) -> Result<Checkpoint, OpenError> {
        let file = Checkpoint::received_file_name(position, self.manifest.generation + 1);
        let checkpoint = Checkpoint::of_image(image, position, file)?;
        self.disk.rename(image, &self.path.join(&checkpoint.file))?;
        self.folder().sync()?;
        Ok(checkpoint)
    }

    fn commit_start(
        &mut self,
        position: Position,
        checkpoint: Option<Checkpoint>,
        mut history: History,
        discarded: &Discarded,
    ) -> Result<(), OpenError> {
        history.truncate_after(position.opid);
        self.count(discarded);
        self.manifest.history = history;
        self.manifest.epoch = self.manifest.epoch.max(position.epoch);
        self.manifest.durable = position.opid;
        self.manifest.is_volatile = checkpoint.is_none();
        self.manifest.checkpoints = Vec::from_iter(checkpoint);
        // From here on the old segments are of an older generation: recovery removes what we cannot.
        self.manifest.generation += 1;
        self.manifest.store(self.folder())?;
        self.recovered.end = position.opid;
        Ok(())
    }

    fn remove_replaced(&mut self) -> Result<(), OpenError> {
        for segment in self.recovered.segments.drain(..) {
            self.disk.remove(&segment.path)?;
        }
        recover::remove_unnamed_checkpoints(self.folder(), &self.manifest)?;
        Ok(self.folder().sync()?)
    }

    fn folder(&self) -> Folder<'_> {
        Folder { path: &self.path, disk: &*self.disk }
    }
}

#[cfg(test)]
mod tests;
