//! A bucket of an object store, or a part of it, by the crate `object_store`.
//!
//! ```text
//!   write  --> part (8 MiB or more) --two at a time--> finish: the object appears     a short file goes in one request
//!              uploads/NAME.PROCESS-N has the ID of the upload until then: the parts of a killed process can be removed by it
//!   read   <-- piece of 8 MiB <-- the next one is on its way
//! ```
//!
//! Requests that fail or stall are repeated with growing pauses.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::{UnixMs, clock};
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use object_store::multipart::PartId;
use object_store::path::Path;
use object_store::{Error, GetOptions, MultipartId, ObjectStoreExt as _, PutOptions, PutPayload};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use super::clients::{Clients, Objects};
use super::{Found, StoreError};

/// Size of the parts of an upload. Only the last one may be smaller.
const PART_BYTES: usize = 8 << 20;
/// S3 takes 10,000 parts.
const PARTS_COUNT_MAX: u64 = 9_000;
/// Parts on their way at a time.
const PARTS_IN_FLIGHT: usize = 2;
/// Folder that has the IDs of unfinished uploads.
const UPLOADS: &str = "uploads";
/// An upload that was begun this long ago (ms) is not going on. Azure removes the parts by itself then.
const ABANDONED_AFTER_MS: u64 = 7 * 24 * 3_600_000;

/// Distinguishes the uploads of one process.
static NEXT_UPLOAD: AtomicU64 = AtomicU64::new(0);

#[derive(Debug)]
pub(super) struct Bucket {
    way: Way,
}

/// How to reach the objects, and how to speak of it.
#[derive(Clone, Debug)]
struct Way {
    /// The whole name of the store.
    name: Arc<str>,
    clients: Arc<Clients>,
    /// Folder of the bucket that is the store.
    prefix: Arc<str>,
    runtime: Arc<Runtime>,
}

impl Bucket {
    /// `name`: for messages. `prefix`: the folder of the bucket that is the store.
    pub(super) fn open(name: &str, clients: Clients, prefix: &str) -> Result<Bucket, StoreError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("store")
            .enable_all()
            .build();
        let why = |error: io::Error| StoreError::Settings {
            store: name.to_owned(),
            why: error.to_string(),
        };
        let way = Way {
            name: name.into(),
            clients: Arc::new(clients),
            prefix: prefix.into(),
            runtime: Arc::new(runtime.map_err(why)?),
        };
        Ok(Bucket { way })
    }

    pub(super) fn list(&self, folder: &str) -> Result<Vec<Found>, StoreError> {
        let way = &self.way;
        let listed = way.runtime.block_on(async {
            let objects = way.objects().list(Some(&way.path(folder)));
            objects.try_collect::<Vec<_>>().await
        });
        let objects = listed.map_err(|error| way.explain(folder, &error))?;
        let found = objects.into_iter().filter_map(|object| {
            let name = way.relative(&object.location)?;
            let written = u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
            Some(Found { name, bytes: object.size, written: UnixMs(written) })
        });
        Ok(found.collect())
    }

    pub(super) fn folders(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let way = &self.way;
        let path = way.path(folder);
        let listed = way.runtime.block_on(way.objects().list_with_delimiter(Some(&path)));
        let listed = listed.map_err(|error| way.explain(folder, &error))?;
        let folders = listed.common_prefixes.iter().filter_map(Path::filename);
        Ok(folders.map(str::to_owned).collect())
    }

    pub(super) fn size(&self, name: &str) -> Result<u64, StoreError> {
        let way = &self.way;
        let about = way.runtime.block_on(way.objects().head(&way.path(name)));
        Ok(about.map_err(|error| way.explain(name, &error))?.size)
    }

    pub(super) fn read(&self, name: &str) -> Result<Download, StoreError> {
        let way = &self.way;
        let path = way.path(name);
        let about = way.runtime.block_on(way.objects().head(&path));
        let about = about.map_err(|error| way.explain(name, &error))?;
        let mut download = Download {
            way: way.clone(),
            name: name.to_owned(),
            path,
            asked: 0,
            bytes: about.size,
            // A weak tag never matches.
            tag: about.e_tag.filter(|tag| !tag.starts_with("W/")),
            coming: None,
            piece: Bytes::new(),
        };
        download.ask();
        Ok(download)
    }

    pub(super) fn create(&self, name: &str, bytes: u64) -> Unfinished {
        let part_bytes = usize::try_from(bytes / PARTS_COUNT_MAX).unwrap_or(usize::MAX);
        Unfinished {
            way: self.way.clone(),
            name: name.to_owned(),
            part_bytes: part_bytes.max(PART_BYTES),
            buffer: Vec::new(),
            upload: None,
            in_flight: VecDeque::new(),
        }
    }

    /// Removes the parts of uploads into a folder that killed processes have begun.
    pub(super) fn clean(&self, folder: &str) -> Result<(), StoreError> {
        self.give_up(folder, ABANDONED_AFTER_MS)
    }

    /// Gives up the uploads that were begun at least `age_ms` ago.
    pub(super) fn give_up(&self, folder: &str, age_ms: u64) -> Result<(), StoreError> {
        let (way, now) = (&self.way, clock::unix_ms());
        for note in self.list(&format!("{UPLOADS}/{folder}"))? {
            let file = note.name.strip_prefix(UPLOADS).and_then(|name| name.rsplit_once('.'));
            let Some((file, _)) = file.filter(|_| note.written.plus_ms(age_ms) <= now) else {
                continue;
            };
            let (note, path) = (way.path(&note.name), way.path(file.trim_start_matches('/')));
            let given_up = way.runtime.block_on(async {
                let id = way.objects().get_opts(&note, GetOptions::new()).await?.bytes().await?;
                let id = String::from_utf8_lossy(&id).into_owned();
                match way.objects().abort_multipart(&path, &id).await {
                    // It was completed, or the bucket was faster.
                    Err(Error::NotFound { .. }) => {}
                    aborted => aborted?,
                }
                way.objects().delete(&note).await
            });
            if let Err(error) = given_up {
                tracing::debug!(%path, "parts of an upload stay: {}", way.explain(file, &error));
            }
        }
        Ok(())
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), StoreError> {
        let way = &self.way;
        let path = way.path(name);
        match way.runtime.block_on(way.objects().delete(&path)) {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(way.explain(name, &error)),
        }
    }
}

impl Way {
    fn path(&self, name: &str) -> Path {
        Path::from(format!("{}/{name}", self.prefix))
    }

    fn objects(&self) -> Arc<dyn Objects> {
        self.clients.objects()
    }

    /// Makes requests that write. They are made once more if the bucket asks for checksums.
    fn write<T>(
        &self,
        name: &str,
        requests: impl AsyncFn() -> object_store::Result<T>,
    ) -> Result<T, StoreError> {
        let done = match self.runtime.block_on(requests()) {
            Err(error) if self.clients.adopt_checksums(&trust::why_failed(&error)) => {
                self.runtime.block_on(requests())
            }
            done => done,
        };
        done.map_err(|error| self.explain(name, &error))
    }

    /// The name that an object has in the store.
    fn relative(&self, path: &Path) -> Option<String> {
        let folder = Path::from(&*self.prefix);
        let (folder, path): (&str, &str) = (folder.as_ref(), path.as_ref());
        Some(path.strip_prefix(folder)?.trim_start_matches('/').to_owned())
    }

    /// An error in words, sorted by what a person can do.
    fn explain(&self, name: &str, error: &Error) -> StoreError {
        let store = self.name.to_string();
        let text = self.clients.hidden(&trust::why_failed(error));
        let says = |words: &[&str]| words.iter().any(|word| text.contains(word));
        let why = message(&text).unwrap_or_else(|| text.clone());
        if says(&["NoSuchBucket", "ContainerNotFound", "specified bucket does not exist"]) {
            return StoreError::NoBucket { store };
        }
        if says(&["507 ", "QuotaExceeded", "StorageFull", "InsufficientStorage"]) {
            return StoreError::Full { store, why };
        }
        // S3 answers a token that has ended with 400, and a removal that it refuses with 200.
        let tokens = ["ExpiredToken", "InvalidToken", "TokenRefreshRequired"];
        if says(&["401 Unauthorized", "403 Forbidden", "AccessDenied"]) || says(&tokens) {
            self.clients.note_refusal();
            return StoreError::Denied { store, why };
        }
        match error {
            Error::NotFound { .. } => StoreError::Missing { store, name: name.to_owned() },
            // An answer names its status.
            _ if !says(&["status code", "error response"]) => StoreError::Away { store, why },
            _ => StoreError::Other { store, name: name.to_owned(), why },
        }
    }
}

/// The message for people in an answer, with its code: `The quota is used up (QuotaExceeded)`. `None`: it has none.
fn message(answer: &str) -> Option<String> {
    let element = |start: &str| {
        let (_, rest) = answer.split_once(start)?;
        let text = rest.split('<').next()?.trim().trim_end_matches('.');
        (!text.is_empty()).then_some(text)
    };
    Some(format!("{} ({})", element("<Message>")?, element("<Code>")?))
}

/// An object that is being read.
#[derive(Debug)]
pub(super) struct Download {
    way: Way,
    name: String,
    path: Path,
    /// How many of its bytes were asked for.
    asked: u64,
    bytes: u64,
    /// The ETag of the version that is being read.
    tag: Option<String>,
    coming: Option<JoinHandle<object_store::Result<Bytes>>>,
    /// What has come and was not read yet.
    piece: Bytes,
}

impl Download {
    /// Asks for the next piece, if there is one.
    fn ask(&mut self) {
        if self.asked < self.bytes {
            let range = self.asked..self.bytes.min(self.asked + PART_BYTES as u64);
            self.asked = range.end;
            let (objects, path) = (self.way.objects(), self.path.clone());
            // The object may be replaced meanwhile. Pieces of two versions would look like damage.
            let options = match self.bytes <= PART_BYTES as u64 {
                true => GetOptions::new(),
                false => GetOptions::new().with_range(Some(range)).with_if_match(self.tag.clone()),
            };
            self.coming = Some(self.way.runtime.spawn(fetch(objects, path, options)));
        }
    }
}

async fn fetch(
    objects: Arc<dyn Objects>,
    path: Path,
    options: GetOptions,
) -> object_store::Result<Bytes> {
    objects.get_opts(&path, options).await?.bytes().await
}

impl Read for Download {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.piece.is_empty() {
            let Some(coming) = self.coming.take() else { return Ok(0) };
            let came = self.way.runtime.block_on(coming).map_err(io::Error::other)?;
            self.piece = came.map_err(|error| self.way.explain(&self.name, &error))?;
            self.ask();
        }
        let count = out.len().min(self.piece.len());
        out[..count].copy_from_slice(&self.piece.split_to(count));
        Ok(count)
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        if let Some(coming) = &self.coming {
            coming.abort();
        }
    }
}

/// An object that is being written.
#[derive(Debug)]
pub(super) struct Unfinished {
    way: Way,
    name: String,
    part_bytes: usize,
    buffer: Vec<u8>,
    /// Once there is more than one part.
    upload: Option<Upload>,
    in_flight: VecDeque<JoinHandle<object_store::Result<PartId>>>,
}

/// The parts of an object.
#[derive(Debug)]
struct Upload {
    id: MultipartId,
    path: Path,
    /// Where the ID is written down.
    note: Path,
    begun: usize,
    sent: Vec<PartId>,
}

impl Upload {
    async fn begin(way: &Way, name: &str) -> object_store::Result<Upload> {
        let path = way.path(name);
        let number = NEXT_UPLOAD.fetch_add(1, Ordering::Relaxed);
        let note = way.path(&format!("{UPLOADS}/{name}.{}-{number}", std::process::id()));
        let id = way.objects().create_multipart(&path).await?;
        let upload = Upload { id, path, note, begun: 0, sent: Vec::new() };
        let payload = PutPayload::from(upload.id.clone().into_bytes());
        match way.objects().put_opts(&upload.note, payload, PutOptions::default()).await {
            Ok(_) => Ok(upload),
            Err(error) => {
                // It has no parts yet: if it stays it takes no room.
                let _ = way.objects().abort_multipart(&upload.path, &upload.id).await;
                Err(error)
            }
        }
    }
}

impl Unfinished {
    /// Sends what is in the buffer as a part.
    fn send_part(&mut self) -> Result<(), StoreError> {
        let way = self.way.clone();
        let upload = match &mut self.upload {
            Some(upload) => upload,
            none => {
                let begun = way.write(&self.name, async || Upload::begin(&way, &self.name).await);
                none.insert(begun?)
            }
        };
        let payload = PutPayload::from(std::mem::take(&mut self.buffer));
        let (path, id, number) = (upload.path.clone(), upload.id.clone(), upload.begun);
        upload.begun += 1;
        let objects = way.objects();
        let part = async move { objects.put_part(&path, &id, number, payload).await };
        self.in_flight.push_back(way.runtime.spawn(part));
        self.wait_below(PARTS_IN_FLIGHT)
    }

    /// Waits until at most this many parts are on their way.
    fn wait_below(&mut self, count: usize) -> Result<(), StoreError> {
        while self.in_flight.len() > count {
            let oldest = self.in_flight.pop_front().expect("there are some");
            let sent = self.way.runtime.block_on(oldest);
            let failed = |error: Error| self.way.explain(&self.name, &error);
            let part = sent.map_err(|error| failed(error.into()))?.map_err(failed)?;
            if let Some(upload) = &mut self.upload {
                upload.sent.push(part);
            }
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<(), StoreError> {
        let way = self.way.clone();
        let failed = |name: &str, error: Error| way.explain(name, &error);
        if self.upload.is_none() {
            let payload = PutPayload::from(std::mem::take(&mut self.buffer));
            let path = way.path(&self.name);
            let put = async || {
                way.objects().put_opts(&path, payload.clone(), PutOptions::default()).await
            };
            return way.write(&self.name, put).map(drop);
        }
        if !self.buffer.is_empty() {
            self.send_part()?;
        }
        self.wait_below(0)?;
        if let Some(upload) = &mut self.upload {
            let parts = std::mem::take(&mut upload.sent);
            let objects = way.objects();
            let done = objects.complete_multipart(&upload.path, &upload.id, parts);
            way.runtime.block_on(done).map_err(|error| failed(&self.name, error))?;
            // If the note stays, `clean` has it later.
            let _ = way.runtime.block_on(way.objects().delete(&upload.note));
            self.upload = None;
        }
        Ok(())
    }
}

impl Write for Unfinished {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(self.part_bytes - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..count]);
        if self.buffer.len() == self.part_bytes {
            self.send_part()?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        self.in_flight.iter().for_each(JoinHandle::abort);
        if let Some(upload) = self.upload.take() {
            let objects = self.way.objects();
            // What stays is removed by `clean` later.
            let _ = self.way.runtime.block_on(async {
                objects.abort_multipart(&upload.path, &upload.id).await?;
                objects.delete(&upload.note).await
            });
        }
    }
}
