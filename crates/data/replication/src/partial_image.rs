//! The part of an image that was received, in a file. The next link, or process, continues it.
//!
//! ```text
//!   incoming-<opid>-<epoch>-<bytes>.<n>.part   growing; flocked by the link thread that writes it
//!        | complete, fsynced
//!        v
//!   incoming-<n>.tmp                           a [`ReceivedImage`]: the executor makes it a checkpoint, or removes it
//! ```
//!
//! The next `SYNC` sends the position and the length of the snapshot, and the count and CRC-32C of the bytes received so far.
//! The master continues only a file with the same first bytes, because a second checkpoint at the same op is another file.
//! A snapshot that does not load is named in the next request (`NOT <position>`), and is not sent again.
//!
//! Invariants
//! - Only the bytes that the checksum covers count. Bytes after them are received again.
//! - Only the link that holds the flock writes or removes a file.
//! - A file is removed after an error of the disk: there was no room for it, or its content is uncertain.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::{Epoch, Position};
use binlog::Disk;
use rustix::fs::FlockOperation;
use wire::rdb::RdbError;
use wire::rdb::load as rdb;

use crate::handshake::ImagePart;

/// Bytes read at once.
const READ_BYTES: usize = 1 << 20;

/// Number of the next file of this process.
static NEXT_FILE: AtomicU64 = AtomicU64::new(0);

/// Where received images are written: the directory of the log.
#[derive(Clone, Debug)]
pub struct ImageDirectory {
    pub path: PathBuf,
    pub disk: Arc<dyn Disk>,
}

/// A complete image. Dropping it removes the file, unless that was renamed.
#[derive(Debug)]
pub struct ReceivedImage {
    path: PathBuf,
    disk: Arc<dyn Disk>,
}

impl ReceivedImage {
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ReceivedImage {
    fn drop(&mut self) {
        // The next start removes what is left.
        let _ = self.disk.remove(&self.path);
    }
}

/// Why an image cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    #[error("the snapshot is not whole: {bytes} bytes of {total}")]
    Cut { bytes: u64, total: u64 },
    #[error("the snapshot's checksum is {found:#010x}, the master says {expected:#010x}")]
    Checksum { expected: u32, found: u32 },
    #[error("broken snapshot: {0}")]
    Format(#[from] RdbError),
    #[error("the snapshot cannot be stored: {0}")]
    Io(#[from] io::Error),
}

/// See the module.
#[derive(Debug)]
pub(crate) struct PartialImage {
    disk: Arc<dyn Disk>,
    file: File,
    path: PathBuf,
    position: Position,
    total: u64,
    bytes: u64,
    crc: u32,
}

impl PartialImage {
    /// Creates the file for the image at `position`, which has `total` bytes.
    pub(crate) fn create(
        images: &ImageDirectory,
        position: Position,
        total: u64,
    ) -> io::Result<PartialImage> {
        let ImageDirectory { path: directory, disk } = images;
        // An image that does not fit would fail in the end, and take the space of the log until then.
        if disk.free_bytes(directory)? < total {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let Position { epoch, opid } = position;
        loop {
            let number = NEXT_FILE.fetch_add(1, Ordering::Relaxed);
            let path = directory.join(format!("incoming-{opid}-{epoch}-{total}.{number}.part"));
            match disk.create(&path) {
                Ok(file) => {
                    lock(&file)?;
                    let disk = Arc::clone(disk);
                    return Ok(PartialImage {
                        disk,
                        file,
                        path,
                        position,
                        total,
                        bytes: 0,
                        crc: 0,
                    });
                }
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Finds the longest part that an earlier link, or process, has received, and computes its checksum. Removes all
    /// others that no link writes. Stops early when `is_wanted` is false.
    pub(crate) fn find(
        images: &ImageDirectory,
        is_wanted: impl Fn() -> bool,
    ) -> io::Result<Option<PartialImage>> {
        let mut longest: Option<PartialImage> = None;
        for entry in std::fs::read_dir(&images.path)? {
            let path = entry?.path();
            let Some((position, total)) = path.file_name().and_then(|name| parse(name.to_str()?))
            else {
                continue;
            };
            let file = OpenOptions::new().read(true).write(true).open(&path)?;
            if lock(&file).is_err() {
                continue;
            }
            let bytes = file.metadata()?.len().min(total);
            let disk = Arc::clone(&images.disk);
            let part = PartialImage { disk, file, path, position, total, bytes, crc: 0 };
            let is_longer = longest.as_ref().is_none_or(|other| other.bytes < part.bytes);
            let rest = if is_longer { longest.replace(part) } else { Some(part) };
            if let Some(rest) = rest {
                rest.remove();
            }
        }
        let Some(mut part) = longest else { return Ok(None) };
        let bytes = part.bytes;
        part.bytes = 0;
        let mut chunk = vec![0; READ_BYTES];
        while part.bytes < bytes && is_wanted() {
            let count = part.file.read_at(&mut chunk, part.bytes)?;
            if count == 0 {
                break;
            }
            part.crc = crc32c::crc32c_append(part.crc, &chunk[..count]);
            part.bytes += count as u64;
        }
        Ok(Some(part))
    }

    /// What a request says about it; `None`: there is nothing to continue.
    pub(crate) fn to_request(&self) -> Option<ImagePart> {
        let PartialImage { position, total, bytes, crc, .. } = *self;
        let is_part = bytes > 0 && bytes < total;
        is_part.then_some(ImagePart { position, bytes: total, offset: bytes, crc })
    }

    /// Whether it is this image, of which `offset` bytes are here.
    pub(crate) fn matches(&self, position: Position, total: u64, offset: u64) -> bool {
        (self.position, self.total, self.bytes) == (position, total, offset)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    pub(crate) fn append(&mut self, chunk: &[u8]) -> Result<(), ImageError> {
        let bytes = self.bytes + chunk.len() as u64;
        if bytes > self.total {
            return Err(ImageError::Cut { bytes, total: self.total });
        }
        self.disk.write(&self.file, &[chunk], self.bytes)?;
        self.crc = crc32c::crc32c_append(self.crc, chunk);
        self.bytes = bytes;
        Ok(())
    }

    /// Checks length and checksum, and syncs the file. Removes it if it is wrong.
    pub(crate) fn finish(
        self,
        position: Position,
        bytes: u64,
        crc: u32,
    ) -> Result<ReceivedImage, ImageError> {
        if !self.matches(position, bytes, bytes) {
            let (bytes, total) = (self.bytes, self.total);
            self.remove();
            return Err(ImageError::Cut { bytes, total });
        }
        if self.crc != crc {
            let found = self.crc;
            self.remove();
            return Err(ImageError::Checksum { expected: crc, found });
        }
        let number = NEXT_FILE.fetch_add(1, Ordering::Relaxed);
        let path = self.path.with_file_name(format!("incoming-{number}.tmp"));
        // An earlier process may have written more bytes.
        let stored = self
            .disk
            .cut(&self.file, bytes)
            .and_then(|()| self.disk.sync(&self.file))
            .and_then(|()| self.disk.rename(&self.path, &path));
        if let Err(error) = stored {
            self.remove();
            return Err(error.into());
        }
        Ok(ReceivedImage { path, disk: self.disk })
    }

    pub(crate) fn remove(&self) {
        // The next link finds what could not be removed.
        let _ = self.disk.remove(&self.path);
    }
}

/// Removes all parts, as this node needs no snapshot any more.
pub fn remove_all(images: &ImageDirectory) -> io::Result<()> {
    if let Some(part) = PartialImage::find(images, || false)? {
        part.remove();
    }
    Ok(())
}

/// Decodes the image in `path` from end to end.
pub(crate) fn verify(path: &Path, mut progress: impl FnMut(u64)) -> Result<(), ImageError> {
    let mut file = File::open(path)?;
    let mut reader = rdb::Reader::new();
    let mut chunk = vec![0; READ_BYTES];
    let mut done = 0;
    loop {
        let count = file.read(&mut chunk)?;
        if count == 0 {
            return Err(ImageError::Cut { bytes: done, total: done });
        }
        done += count as u64;
        progress(done);
        reader.feed(&chunk[..count]);
        loop {
            match reader.next_event()? {
                rdb::Event::NeedMore => break,
                rdb::Event::End => return Ok(()),
                rdb::Event::Aux { .. }
                | rdb::Event::Sizes { .. }
                | rdb::Event::Function(_)
                | rdb::Event::Entry(_) => {}
            }
        }
    }
}

/// Locks the file, unless another link has it.
fn lock(file: &File) -> io::Result<()> {
    Ok(rustix::fs::flock(file.as_fd(), FlockOperation::NonBlockingLockExclusive)?)
}

/// Position and length of the image, from the name of its file.
fn parse(name: &str) -> Option<(Position, u64)> {
    let (image, number) = name.strip_prefix("incoming-")?.strip_suffix(".part")?.split_once('.')?;
    number.parse::<u64>().ok()?;
    let mut numbers = image.split('-');
    let mut next = || numbers.next()?.parse::<u64>().ok();
    let (opid, epoch, total) = (next()?, next()?, next()?);
    let position = Position { epoch: Epoch(epoch), opid };
    (numbers.next().is_none()).then_some((position, total))
}

#[cfg(test)]
mod tests {
    use binlog::RealDisk;
    use testkit::faults::{Call, FaultyDisk, Illness, Plan};

    use super::*;

    const AT: Position = Position { epoch: Epoch(3), opid: 90 };

    fn images(path: &Path, disk: impl Disk + 'static) -> ImageDirectory {
        ImageDirectory { path: path.to_owned(), disk: Arc::new(disk) }
    }

    fn names(directory: &Path) -> Vec<String> {
        let entries = std::fs::read_dir(directory).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn a_part_is_found_again_and_goes_on() {
        let dir = tempfile::tempdir().unwrap();
        let images = images(dir.path(), RealDisk);
        let mut part = PartialImage::create(&images, AT, 10).unwrap();
        assert_eq!(part.to_request(), None);
        part.append(b"12345").unwrap();
        let request = part.to_request().unwrap();
        assert_eq!((request.position, request.bytes, request.offset), (AT, 10, 5));
        assert!(PartialImage::find(&images, || true).unwrap().is_none(), "somebody writes it");
        drop(part);
        // A shorter one is of no interest.
        drop(PartialImage::create(&images, AT, 10).unwrap());
        let mut part = PartialImage::find(&images, || true).unwrap().unwrap();
        assert_eq!(part.to_request(), Some(request));
        assert_eq!(names(dir.path()).len(), 1);
        part.append(b"67890").unwrap();
        let whole = part.finish(AT, 10, crc32c::crc32c(b"1234567890")).unwrap();
        assert_eq!(std::fs::read(whole.path()).unwrap(), b"1234567890");
        assert!(PartialImage::find(&images, || true).unwrap().is_none());
        assert_eq!(names(dir.path()).len(), 1);
        drop(whole);
        assert!(names(dir.path()).is_empty());
    }

    #[test]
    fn what_is_not_the_image_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let images = images(dir.path(), RealDisk);
        let part = |bytes: &[u8]| {
            let mut part = PartialImage::create(&images, AT, 4).unwrap();
            part.append(bytes).unwrap();
            part
        };
        assert!(matches!(
            part(b"123").finish(AT, 4, 0),
            Err(ImageError::Cut { bytes: 3, total: 4 })
        ));
        assert!(matches!(part(b"1234").finish(AT, 4, 0), Err(ImageError::Checksum { .. })));
        let elsewhere = Position { opid: 91, ..AT };
        assert!(matches!(part(b"1234").finish(elsewhere, 4, 0), Err(ImageError::Cut { .. })));
        assert!(names(dir.path()).is_empty());
        let mut long = part(b"1234");
        assert!(matches!(long.append(b"5"), Err(ImageError::Cut { bytes: 5, total: 4 })));
        drop(long);
        remove_all(&images).unwrap();
        assert!(names(dir.path()).is_empty());
    }

    /// Whatever call fails, the image is received in the end, and no other file is left.
    #[test]
    fn a_disk_that_fails_costs_an_attempt() {
        let (mut plans, mut failed) = (Vec::new(), 0);
        for call in Call::ALL {
            for illness in Illness::ALL {
                plans.extend((1..=4).map(|nth| Plan { call, nth, illness, failures: 1 }));
            }
        }
        for plan in plans {
            let dir = tempfile::tempdir().unwrap();
            let disk = Arc::new(FaultyDisk::new(plan));
            let images =
                ImageDirectory { path: dir.path().to_owned(), disk: Arc::clone(&disk) as _ };
            let receive = || {
                // As a link does after a lost connection.
                let mut part = match PartialImage::find(&images, || true)? {
                    Some(part) => part,
                    None => PartialImage::create(&images, AT, 10)?,
                };
                while part.bytes() < 10 {
                    let at = usize::try_from(part.bytes()).unwrap();
                    part.append(&b"1234567890"[at..(at + 4).min(10)])?;
                }
                part.finish(AT, 10, crc32c::crc32c(b"1234567890"))
            };
            let image = (0..5).find_map(|_| receive().ok()).unwrap();
            assert_eq!(std::fs::read(image.path()).unwrap(), b"1234567890", "{plan:?}");
            assert_eq!(names(dir.path()).len(), 1, "{plan:?}");
            failed += disk.failed();
            disk.heal();
            drop(image);
        }
        assert_eq!(failed, 7 * 4, "each call that receiving takes, with each error");
    }

    #[test]
    fn only_names_of_parts_are_parts() {
        assert_eq!(parse("incoming-90-3-10.0.part"), Some((AT, 10)));
        for name in [
            "incoming-90-3-10.part",
            "incoming-90-3.0.part",
            "incoming-90-3-10-1.0.part",
            "incoming-90-3-x.0.part",
            "incoming-0.tmp",
        ] {
            assert_eq!(parse(name), None, "{name}");
        }
    }
}
