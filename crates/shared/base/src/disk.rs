//! The interface through which the log and images change a disk. Nothing here does I/O: implementations are elsewhere.

use std::fs::File;
use std::io;
use std::path::Path;

/// The calls that change a disk. `binlog::RealDisk` passes them to the file system; disks of tests fail, or record
/// the calls.
///
/// What counts after a crash: the bytes and the size of a file only as of its last [`Disk::sync`]; names (of files
/// created, renamed, removed) only as of the last [`Disk::sync_directory`]. Anything later may be there or not, in any
/// combination.
pub trait Disk: Send + Sync + std::fmt::Debug {
    /// Creates a file, for reading and writing; one that is there already is an error.
    fn create(&self, path: &Path) -> io::Result<File>;

    /// Creates a directory in one that is there; one that is there already is an error.
    fn create_directory(&self, path: &Path) -> io::Result<()>;

    /// Writes all `parts` one after the other from file offset `at` on. After an error any part of
    /// them may have been written.
    fn write(&self, file: &File, parts: &[&[u8]], at: u64) -> io::Result<()>;

    /// Makes the file end at `bytes`.
    fn cut(&self, file: &File, bytes: u64) -> io::Result<()>;

    /// Makes the file's data and size durable. After an error nothing is known about any of it.
    fn sync(&self, file: &File) -> io::Result<()>;

    /// Reserves `bytes` of space without changing the size of the file.
    fn reserve(&self, file: &File, bytes: u64) -> io::Result<()>;

    /// Gives a file another name, in the place of the file that has it, if one has.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes creations, renames and removals in a directory durable.
    fn sync_directory(&self, path: &Path) -> io::Result<()>;

    /// Bytes that the file system of `path` still takes from this process, as far as it tells: a quota of the user is
    /// not in it.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;
}

/// Creates a file. Removes one that an earlier attempt has left.
pub fn create_anew(disk: &dyn Disk, path: &Path) -> io::Result<File> {
    match disk.create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            disk.remove(path)?;
            disk.create(path)
        }
        created => created,
    }
}
