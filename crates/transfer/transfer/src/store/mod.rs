//! Where archives and backups lie: a directory, or a bucket of an object store.
//!
//! ```text
//!   /mnt/backups, shared:/nfs/backups, file:///mnt/backups --> Directory   <name>.<n>.tmp --fsync, rename--> <name>
//!   s3://BUCKET/PREFIX, gs://..., az://...                 --> Bucket      long files go and come in parts
//!   any of them with a key file                            --> the same in its folder encrypted-<ID of the key>, every file encrypted
//! ```
//!
//! Files have names with `/` between their parts. The calls block: who uses a store is a thread that has nothing else to do.
//!
//! Invariants
//! - A file has its name only when all of it is there, for good.
//! - Credentials come from the environment or a file; they stand in no name, no log and no error.
//! - With a key nothing is written or read in clear text. Files of different keys never meet.

mod bucket;
mod cipher;
mod clients;
mod credentials;
mod directory;
mod pace;
mod probe;
mod revisions;
mod settings;
mod watchdog;

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use api::StoreName;
use base::UnixMs;
use bucket::Bucket;
use cipher::{Decryptor, Encryptor, Key};
use clients::{Clients, Retries};
use directory::Directory;
use pace::Pace;
pub(crate) use probe::{probe, probe_shared};
use rustix::fs::{FlockOperation, flock};
use settings::Settings;

/// What [`Store::get`] reads at most: descriptions and manifests, not data (bytes).
const SMALL_BYTES_MAX: u64 = 64 << 20;
/// A larger file is renewed piece by piece (bytes).
const RENEWED_AT_ONCE_BYTES_MAX: u64 = 8 << 20;
/// How the folders begin that have encrypted files. The ID of the key follows.
const ENCRYPTED: &str = "encrypted-";

/// Why a store does not do what it is asked for.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StoreError {
    #[error("'{store}' names no store: {why}")]
    Name { store: String, why: &'static str },
    #[error("{store}: {why}")]
    Settings { store: String, why: String },
    #[error("{store} has no file {name}")]
    Missing { store: String, name: String },
    #[error("{store} does not exist: create the bucket first")]
    NoBucket { store: String },
    #[error("{store} refuses access: {why}")]
    Denied { store: String, why: String },
    #[error("{store} is full: {why}")]
    Full { store: String, why: String },
    #[error("{store} does not answer: {why}")]
    Away { store: String, why: String },
    #[error("{store}: {name} is damaged: {why}")]
    Damaged { store: String, name: String, why: String },
    #[error("{store}: {name}: {why}")]
    Other { store: String, name: String, why: String },
}

impl StoreError {
    /// Whether the file is not there.
    pub fn is_missing(&self) -> bool {
        matches!(self, StoreError::Missing { .. })
    }

    /// Whether the store has answered, and does not do it.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, StoreError::Denied { .. } | StoreError::Other { .. })
    }

    /// What an error of input or output means for a file: that of a store, if one caused it.
    pub(crate) fn of(store: &str, name: &str, error: &io::Error) -> StoreError {
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<StoreError>());
        if let Some(inner) = inner {
            return inner.clone();
        }
        let (store, why) = (store.to_owned(), error.to_string());
        match error.kind() {
            io::ErrorKind::NotFound => StoreError::Missing { store, name: name.to_owned() },
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                StoreError::Denied { store, why }
            }
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                StoreError::Full { store, why }
            }
            io::ErrorKind::InvalidData => StoreError::Damaged { store, name: name.to_owned(), why },
            _ => StoreError::Other { store, name: name.to_owned(), why },
        }
    }
}

/// Readers and writers speak in errors of input and output; [`StoreError::of`] finds it again.
impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> io::Error {
        let kind = match &error {
            StoreError::Missing { .. } => io::ErrorKind::NotFound,
            StoreError::Full { .. } => io::ErrorKind::StorageFull,
            StoreError::Denied { .. } => io::ErrorKind::PermissionDenied,
            StoreError::Damaged { .. } => io::ErrorKind::InvalidData,
            StoreError::Name { .. }
            | StoreError::Settings { .. }
            | StoreError::NoBucket { .. }
            | StoreError::Away { .. }
            | StoreError::Other { .. } => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}

/// A file in a store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Found {
    pub name: String,
    pub bytes: u64,
    pub written: UnixMs,
}

/// Space of the disk that a store lies on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Room {
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// The device number of the file system.
    pub device: u64,
}

#[derive(Debug)]
enum Place {
    Directory(Directory),
    Bucket(Bucket),
}

/// The purpose of a [`FolderLock`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Use {
    Reading,
    Removing,
}

/// Lasts until it is dropped, or its process ends.
#[derive(Debug)]
pub(crate) struct FolderLock(Option<File>);

impl Drop for FolderLock {
    fn drop(&mut self) {
        // A child process that is just being started shares the descriptor, so closing would not be enough.
        if let Some(file) = &self.0 {
            let _ = flock(file, FlockOperation::Unlock);
        }
    }
}

/// An open store. See the module.
#[derive(Debug)]
pub struct Store {
    name: String,
    place: Place,
    key: Option<Key>,
    /// Bounds what is written in a second.
    pace: Pace,
    /// See [`Store::break_after`].
    changes_left: AtomicU64,
}

impl Store {
    /// Opens the store that a person has named. `own`: the directory that an empty name stands for. Nothing is asked of it yet.
    pub fn open(name: &str, own: &Path) -> Result<Store, StoreError> {
        Store::open_with(name, own, Settings::environment(), Retries::USUAL)
    }

    fn open_with(
        name: &str,
        own: &Path,
        environment: Settings,
        retries: Retries,
    ) -> Result<Store, StoreError> {
        let pace = Pace::new(environment.with_file()?.bytes_per_second()?);
        let parts = StoreName::parse(name);
        let key = read_key(&parts)?;
        let folder = key.as_ref().map(|key| format!("{ENCRYPTED}{}", key.id()));
        let wrong = |why| StoreError::Name { store: without_user(name), why };
        let directory = |path: &Path| {
            let path = folder.as_ref().map_or_else(|| path.to_owned(), |folder| path.join(folder));
            Place::Directory(Directory::new(path))
        };
        let absolute = |path: &str| match Path::new(path) {
            path if path.is_absolute() => Ok(directory(path)),
            _ => Err(wrong("a directory is named by its whole path, from / on")),
        };
        let shown = match parts.place {
            "" => own.display().to_string(),
            place => place.trim_end_matches('/').to_owned(),
        };
        let place = match parts.place.split_once("://") {
            None if parts.place.is_empty() => directory(own),
            None => absolute(parts.place.strip_prefix("shared:").unwrap_or(parts.place))?,
            Some(("file", path)) => absolute(path)?,
            Some(("s3" | "gs" | "az", rest)) if rest.contains(['@', '?', '#']) => {
                return Err(wrong(
                    "an address has a bucket and a path; credentials belong into the environment",
                ));
            }
            Some(("s3" | "gs" | "az", rest)) => {
                let prefix = rest.split_once('/').map_or("", |(_, prefix)| prefix);
                let prefix = format!("{prefix}/{}", folder.as_deref().unwrap_or_default());
                let clients = Clients::new(&shown, environment, retries)?;
                Place::Bucket(Bucket::open(&shown, clients, &prefix)?)
            }
            Some(_) => return Err(wrong("it may begin with s3://, gs://, az:// or file://")),
        };
        let name = StoreName { place: &shown, ..parts }.to_string();
        Ok(Store { name, place, key, pace, changes_left: AtomicU64::new(u64::MAX) })
    }

    /// Whether each request takes a while, and may cost money.
    pub(crate) fn is_bucket(&self) -> bool {
        matches!(self.place, Place::Bucket(_))
    }

    /// The ID of the key that the store is encrypted with.
    pub(crate) fn key_id(&self) -> Option<String> {
        self.key.as_ref().map(Key::id)
    }

    /// By which it can be opened again on this host.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// All files in a folder and in those below it, in no order. One that is not there is empty.
    pub fn list(&self, folder: &str) -> Result<Vec<Found>, StoreError> {
        let mut found = revisions::fold(self.list_objects(folder)?);
        if self.key.is_some() {
            found.iter_mut().for_each(|file| file.bytes = cipher::plain_bytes(file.bytes));
        }
        Ok(found)
    }

    fn list_objects(&self, folder: &str) -> Result<Vec<Found>, StoreError> {
        match &self.place {
            Place::Directory(directory) => {
                directory.list(folder).map_err(|error| self.failed(folder, &error))
            }
            Place::Bucket(bucket) => bucket.list(folder),
        }
    }

    /// The names of the folders in a folder. A store whose files all need another key is not empty: that is an error.
    pub fn folders(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let folders = self.all_folders(folder)?;
        let is_encrypted = |name: &String| name.starts_with(ENCRYPTED);
        if !folder.is_empty() || !folders.iter().all(is_encrypted) {
            return Ok(folders);
        }
        let store = StoreName::parse(&self.name).place.to_owned();
        let why = match self.key {
            None if folders.is_empty() => return Ok(folders),
            None => "its backups are encrypted: name the key with --encrypt-key-file",
            Some(_) if Store::open(&store, Path::new(""))?.all_folders("")?.is_empty() => {
                return Ok(folders);
            }
            Some(_) => "nothing in it is encrypted with this key",
        };
        Err(StoreError::Settings { store, why: why.to_owned() })
    }

    /// The parts of this place that belong to other keys, each with the ID of its key. `None`: the part in clear text.
    /// Only the names of their files are readable.
    pub(crate) fn under_other_keys(&self) -> Result<Vec<(Option<String>, Store)>, StoreError> {
        let place = StoreName::parse(&self.name).place;
        let clear = Store::open(place, Path::new(""))?;
        let mut parts = Vec::new();
        for folder in clear.all_folders("")? {
            if let Some(id) = folder.strip_prefix(ENCRYPTED) {
                parts.push((
                    Some(id.to_owned()),
                    Store::open(&format!("{place}/{folder}"), Path::new(""))?,
                ));
            }
        }
        parts.push((None, clear));
        parts.retain(|(id, _)| *id != self.key_id());
        Ok(parts)
    }

    fn all_folders(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        match &self.place {
            Place::Directory(directory) => {
                directory.folders(folder).map_err(|error| self.failed(folder, &error))
            }
            Place::Bucket(bucket) => bucket.folders(folder),
        }
    }

    /// Whether the file is there.
    pub(crate) fn has(&self, name: &str) -> Result<bool, StoreError> {
        let name = &self.object_of(name)?;
        let size = match &self.place {
            Place::Directory(directory) => {
                directory.size(name).map_err(|error| self.failed(name, &error))
            }
            Place::Bucket(bucket) => bucket.size(name),
        };
        match size {
            Err(error) if error.is_missing() => Ok(false),
            size => size.map(|_| true),
        }
    }

    /// The object that has the present content of a file.
    fn object_of(&self, name: &str) -> Result<String, StoreError> {
        Ok(self.objects_of(name)?.pop().expect("the file itself is among them"))
    }

    /// Reads a file from its beginning.
    pub fn read(&self, name: &str) -> Result<Box<dyn Read + Send>, StoreError> {
        self.read_object(&self.object_of(name)?)
    }

    fn read_object(&self, name: &str) -> Result<Box<dyn Read + Send>, StoreError> {
        let stored: Box<dyn Read + Send> = match &self.place {
            Place::Directory(directory) => {
                let file = directory.read(name).map_err(|error| self.failed(name, &error))?;
                Box::new(FileReader { store: self.name.clone(), name: name.to_owned(), file })
            }
            Place::Bucket(bucket) => Box::new(bucket.read(name)?),
        };
        Ok(match &self.key {
            Some(key) => Box::new(Decryptor::new(key, name, stored)),
            None => stored,
        })
    }

    /// All of a small file.
    pub fn get(&self, name: &str) -> Result<Vec<u8>, StoreError> {
        self.get_object(&self.object_of(name)?)
    }

    fn get_object(&self, name: &str) -> Result<Vec<u8>, StoreError> {
        let mut bytes = Vec::new();
        let read = self.read_object(name)?.take(SMALL_BYTES_MAX).read_to_end(&mut bytes);
        read.map_err(|error| self.failed(name, &error))?;
        Ok(bytes)
    }

    /// Begins a file of about this size, which gets its name by [`Upload::finish`].
    pub fn create(&self, name: &str, bytes: u64) -> Result<Upload<'_>, StoreError> {
        let failed = |error: io::Error| self.failed(name, &error);
        let mut out = match &self.place {
            Place::Directory(directory) => Out::File(directory.create(name).map_err(failed)?),
            Place::Bucket(bucket) => Out::Object(Box::new(bucket.create(name, bytes))),
        };
        let encryptor = self.key.as_ref().map(|key| Encryptor::begin(key, name, &mut out));
        let encryptor = encryptor.transpose().map_err(failed)?;
        Ok(Upload { store: self, name: name.to_owned(), out, encryptor })
    }

    fn write_object(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let mut upload = self.create(name, bytes.len() as u64)?;
        upload.write_all(bytes).map_err(|error| self.failed(name, &error))?;
        upload.finish()
    }

    /// Writes a file again as it is, so that the store counts its age from now.
    pub(crate) fn renew(&self, Found { name, bytes, .. }: &Found) -> Result<(), StoreError> {
        if *bytes < RENEWED_AT_ONCE_BYTES_MAX {
            return self.put(name, &self.get(name)?);
        }
        let (mut from, mut upload) = (self.read(name)?, self.create(name, *bytes)?);
        io::copy(&mut from, &mut upload).map_err(|error| self.failed(name, &error))?;
        upload.finish()
    }

    /// Removes a file, if it is there.
    pub fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.objects_of(name)?.iter().try_for_each(|object| self.remove_object(object))
    }

    fn remove_object(&self, name: &str) -> Result<(), StoreError> {
        self.count_change(name)?;
        match &self.place {
            Place::Directory(directory) => {
                directory.remove(name).map_err(|error| self.failed(name, &error))
            }
            Place::Bucket(bucket) => bucket.remove(name),
        }
    }

    /// Removes what killed processes have left unfinished in a folder: from a directory after an hour, from a bucket after a week.
    pub fn clean(&self, folder: &str) -> Result<(), StoreError> {
        match &self.place {
            Place::Directory(directory) => {
                directory.clean(folder).map_err(|error| self.failed(folder, &error))
            }
            Place::Bucket(bucket) => bucket.clean(folder),
        }
    }

    /// `None`: a bucket has no end that is known.
    pub fn room(&self) -> Result<Option<Room>, StoreError> {
        match &self.place {
            Place::Directory(directory) => {
                directory.room().map(Some).map_err(|error| self.failed("", &error))
            }
            Place::Bucket(_) => Ok(None),
        }
    }

    /// Keeps restores and the removals for a short disk apart. A reader waits for its turn. `None`: a restore is reading the folder.
    pub(crate) fn lock(&self, folder: &str, purpose: Use) -> Option<FolderLock> {
        let Place::Directory(directory) = &self.place else { return Some(FolderLock(None)) };
        let Ok(file) = directory.read(folder) else { return Some(FolderLock(None)) };
        let operation = match purpose {
            Use::Reading => FlockOperation::LockShared,
            Use::Removing => FlockOperation::NonBlockingLockExclusive,
        };
        // A file system without locks must not stop either side.
        (flock(&file, operation) != Err(rustix::io::Errno::WOULDBLOCK))
            .then_some(FolderLock(Some(file)))
    }

    /// After this many more changes every change fails, as if the process had been killed then. For tests.
    pub fn break_after(&self, changes: u64) {
        self.changes_left.store(changes, Ordering::Relaxed);
    }

    fn count_change(&self, name: &str) -> Result<(), StoreError> {
        let left = self.changes_left.load(Ordering::Relaxed);
        if left == u64::MAX {
            return Ok(());
        }
        let Some(left) = left.checked_sub(1) else {
            let why = "broken off by a test".to_owned();
            return Err(StoreError::Other { store: self.name.clone(), name: name.to_owned(), why });
        };
        self.changes_left.store(left, Ordering::Relaxed);
        Ok(())
    }

    /// What went wrong with a file.
    fn failed(&self, name: &str, error: &io::Error) -> StoreError {
        StoreError::of(&self.name, name, error)
    }
}

/// The key that the name of a store asks for.
fn read_key(name: &StoreName<'_>) -> Result<Option<Key>, StoreError> {
    let Some(file) = name.key_file else { return Ok(None) };
    let wrong = |why| StoreError::Settings { store: format!("the key file {file}"), why };
    let key = Key::read(file).map_err(wrong)?;
    if name.key_id.is_some_and(|id| id != key.id()) {
        return Err(wrong(
            "it has another key than when the store was chosen. Put that key back, or begin a new archive with `pollux backup policy NAME \
             --encrypt-key-file FILE`"
                .to_owned(),
        ));
    }
    Ok(Some(key))
}

/// A file whose errors tell where it lies.
struct FileReader {
    store: String,
    name: String,
    file: File,
}

impl Read for FileReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.file.read(out).map_err(|error| match error.kind() {
            io::ErrorKind::Interrupted => error,
            _ => StoreError::of(&self.store, &self.name, &error).into(),
        })
    }
}

/// A file on its way into a store. One that is dropped before [`Upload::finish`] leaves nothing.
#[derive(Debug)]
pub struct Upload<'s> {
    store: &'s Store,
    name: String,
    out: Out,
    encryptor: Option<Encryptor>,
}

#[derive(Debug)]
enum Out {
    File(directory::Unfinished),
    Object(Box<bucket::Unfinished>),
}

impl Write for Out {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Out::File(file) => file.write(bytes),
            Out::Object(object) => object.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload<'_> {
    /// All of it is written: it gets its name.
    pub fn finish(self) -> Result<(), StoreError> {
        let Upload { store, name, mut out, encryptor } = self;
        if let Some(encryptor) = encryptor {
            encryptor.finish(&mut out).map_err(|error| store.failed(&name, &error))?;
        }
        store.count_change(&name)?;
        match out {
            Out::File(file) => file.finish().map_err(|error| store.failed(&name, &error)),
            Out::Object(object) => object.finish(),
        }
    }
}

impl Write for Upload<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = match &mut self.encryptor {
            Some(encryptor) => encryptor.write(bytes, &mut self.out),
            None => self.out.write(bytes),
        };
        let count = written.map_err(|error| match error.kind() {
            io::ErrorKind::Interrupted => error,
            _ => self.store.failed(&self.name, &error).into(),
        })?;
        self.store.pace.pass(count);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// An address as it may be shown: without what belongs to a user.
fn without_user(name: &str) -> String {
    let (scheme, rest) = name.split_once("://").unwrap_or(("", name));
    let rest = rest.split(['?', '#']).next().unwrap_or_default();
    let rest = rest.rsplit_once('@').map_or(rest, |(_, rest)| rest);
    if scheme.is_empty() { rest.to_owned() } else { format!("{scheme}://{rest}") }
}

#[cfg(test)]
mod mock;
#[cfg(test)]
mod tests;
