//! A directory as a store.
//!
//! ```text
//!   write --> <name>.<process>-<n>.tmp --every 32 MiB: fdatasync--> finish: fsync, rename, fsync of the folder
//! ```
//!
//! Other processes see whole files only. What lies in it is for this user (0700, 0600).

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base::UnixMs;

use super::{Found, Room};

/// Extension of a file that is not complete.
const UNFINISHED: &str = "tmp";
/// Bytes written between two syncs, so that nodes on the same disk never wait for much.
const UNSYNCED_BYTES_MAX: u64 = 32 << 20;
/// A file that nobody has written to for this long is not being written.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

/// Distinguishes the unfinished files of one process.
static NEXT_FILE: AtomicU64 = AtomicU64::new(0);

#[derive(Debug)]
pub(super) struct Directory {
    path: PathBuf,
}

impl Directory {
    pub(super) fn new(path: PathBuf) -> Directory {
        Directory { path }
    }

    pub(super) fn list(&self, folder: &str) -> io::Result<Vec<Found>> {
        let mut found = Vec::new();
        let mut folders = vec![folder.to_owned()];
        while let Some(folder) = folders.pop() {
            for entry in entries(&self.path.join(&folder))? {
                let Ok(name) = entry.file_name().into_string() else { continue };
                let name = if folder.is_empty() { name } else { format!("{folder}/{name}") };
                let about = match entry.metadata() {
                    // Retention was faster.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    about => about?,
                };
                if about.is_dir() {
                    folders.push(name);
                } else if !is_unfinished(&entry.path()) {
                    let written = unix_ms(about.modified()?);
                    found.push(Found { name, bytes: about.len(), written });
                }
            }
        }
        Ok(found)
    }

    pub(super) fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        let entries = entries(&self.path.join(folder))?;
        let folders = entries.into_iter().filter(|entry| entry.path().is_dir());
        Ok(folders.filter_map(|entry| entry.file_name().into_string().ok()).collect())
    }

    pub(super) fn size(&self, name: &str) -> io::Result<u64> {
        Ok(fs::metadata(self.path.join(name))?.len())
    }

    pub(super) fn read(&self, name: &str) -> io::Result<File> {
        File::open(self.path.join(name))
    }

    pub(super) fn create(&self, name: &str) -> io::Result<Unfinished> {
        let path = self.path.join(name);
        create_folder(folder_of(&path))?;
        let number = NEXT_FILE.fetch_add(1, Ordering::Relaxed);
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(format!(".{}-{number}.{UNFINISHED}", std::process::id()));
        let temporary = PathBuf::from(temporary);
        // One of this name was left by a dead process with the same number.
        base::file::remove(&temporary)?;
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        Ok(Unfinished { file, temporary, path, unsynced: 0, is_finished: false })
    }

    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        base::file::remove(&self.path.join(name))
    }

    /// Removes unfinished files that nobody writes to any more.
    pub(super) fn clean(&self, folder: &str) -> io::Result<()> {
        let mut folders = vec![self.path.join(folder)];
        while let Some(folder) = folders.pop() {
            for entry in entries(&folder)? {
                let path = entry.path();
                if path.is_dir() {
                    folders.push(path);
                } else if is_unfinished(&path) {
                    let written = entry.metadata().and_then(|about| about.modified());
                    let age = written.ok().and_then(|written| written.elapsed().ok());
                    if age.is_some_and(|age| age > ABANDONED_AFTER) {
                        base::file::remove(&path)?;
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn room(&self) -> io::Result<Room> {
        // It may not be there yet; what is above it is on the same disk, or becomes a mount point later.
        let there = self.path.ancestors().find(|path| path.is_dir()).unwrap_or(Path::new("/"));
        let system = rustix::fs::statvfs(there)?;
        Ok(Room {
            free_bytes: system.f_bavail.saturating_mul(system.f_frsize),
            total_bytes: system.f_blocks.saturating_mul(system.f_frsize),
            device: fs::metadata(there)?.dev(),
        })
    }
}

/// A file that has no name yet. Dropped before it is finished it goes.
#[derive(Debug)]
pub(super) struct Unfinished {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
    /// Bytes since the latest sync.
    unsynced: u64,
    is_finished: bool,
}

impl Unfinished {
    pub(super) fn finish(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.temporary, &self.path)?;
        self.is_finished = true;
        File::open(folder_of(&self.path))?.sync_all()
    }
}

impl Write for Unfinished {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.unsynced += written as u64;
        if self.unsynced >= UNSYNCED_BYTES_MAX {
            self.file.sync_data()?;
            base::file::uncache(&self.file);
            self.unsynced = 0;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if !self.is_finished {
            // If it stays, `clean` has it later.
            let _ = fs::remove_file(&self.temporary);
        }
    }
}

fn is_unfinished(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == UNFINISHED)
}

fn unix_ms(time: SystemTime) -> UnixMs {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    UnixMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

fn folder_of(path: &Path) -> &Path {
    path.parent().expect("a file of a store has a folder")
}

/// What is in a folder; nothing if it is not there.
fn entries(folder: &Path) -> io::Result<Vec<fs::DirEntry>> {
    match fs::read_dir(folder) {
        Ok(entries) => entries.collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Makes a folder and those above it, durably, as far as they are not there.
fn create_folder(folder: &Path) -> io::Result<()> {
    if folder.is_dir() {
        return Ok(());
    }
    let Some(above) = folder.parent() else { return Ok(()) };
    create_folder(above)?;
    match DirBuilder::new().mode(0o700).create(folder) {
        // Another process was faster.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => created?,
    }
    File::open(above)?.sync_all()
}
