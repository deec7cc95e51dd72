//! The running log as all threads but the executor see it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use base::{OpId, Position};
use machine::budget::disk::Budget;

use crate::buffer::BufferMark;
use crate::consumer::Consumer;
use crate::cursor::Cursor;
use crate::disk::{Disk, Folder};
use crate::history::History;
use crate::manifest::{CHECKPOINTS_KEPT, Checkpoint, Manifest, ManifestStore};
use crate::newest::{Active, Newest};
use crate::progress::{Barrier, Health, Progress, Troubles, Waker};
use crate::recover;
use crate::retention::Retention;
use crate::ring::Ring;
use crate::segment::SegmentInfo;
use crate::space::{Margin, Room, Space};
use crate::sync::SyncQueue;
use crate::tail::Tail;

/// With `everysec` a power cut may take about a second.
const WRITER_LATE: Duration = Duration::from_secs(1);

/// When the log is fsynced.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SyncPolicy {
    /// After every write of the writer thread: one fsync for all commits that came meanwhile.
    Always,
    /// At most a second after the write.
    #[default]
    EverySecond,
    /// Only when a segment is closed, at checkpoints and at the end.
    Never,
}

impl SyncPolicy {
    fn from_code(code: u8) -> SyncPolicy {
        match code {
            0 => SyncPolicy::Always,
            1 => SyncPolicy::EverySecond,
            _ => SyncPolicy::Never,
        }
    }

    fn code(self) -> u8 {
        match self {
            SyncPolicy::Always => 0,
            SyncPolicy::EverySecond => 1,
            SyncPolicy::Never => 2,
        }
    }
}

/// How a log is to be run.
#[derive(Clone)]
pub struct Options {
    /// A segment is closed when it reaches this size, bytes.
    pub segment_bytes: u64,
    pub policy: SyncPolicy,
    /// Bytes of written batches that stay in memory for replicas.
    pub tail_bytes_max: usize,
    /// Bytes that may wait for the writer before [`crate::Appender::backpressure`] is raised.
    pub unwritten_bytes_max: u64,
    pub retention: Retention,
    /// Space on the disk that is to stay free.
    pub margin: Margin,
    /// The file with the [claims](machine::budget::disk::Claims) of the host's nodes. `None`: this node is alone.
    pub claims: Option<PathBuf>,
    /// A directory of tmpfs for the [log buffer](crate::Appender::keep); without one there is none.
    pub buffer: Option<PathBuf>,
    /// What stands in the log buffer only counts as safe from a kill when the disk has held the writer up for so long. Somebody
    /// else may remove the buffer after the kill.
    pub buffer_after: Duration,
    /// The log begins as a ring in memory: see [`Log::set_volatile`].
    pub is_volatile: bool,
    /// Even a ring has checkpoints in its directory, for the files that users ask for.
    pub always_takes_checkpoints: bool,
    pub waker: Waker,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            segment_bytes: 64 << 20,
            policy: SyncPolicy::default(),
            tail_bytes_max: 16 << 20,
            unwritten_bytes_max: 64 << 20,
            retention: Retention::default(),
            margin: Margin::default(),
            claims: None,
            buffer: None,
            buffer_after: Duration::ZERO,
            is_volatile: false,
            always_takes_checkpoints: false,
            waker: Arc::new(|| {}),
        }
    }
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options")
            .field("segment_bytes", &self.segment_bytes)
            .field("policy", &self.policy)
            .field("retention", &self.retention)
            .finish_non_exhaustive()
    }
}

/// What the threads of a running log share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) path: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) options: Options,
    policy: AtomicU8,
    pub(crate) tail: Tail,
    pub(crate) ring: Ring,
    pub(crate) progress: Progress,
    pub(crate) manifest: ManifestStore,
    pub(crate) space: Space,
    pub(crate) newest: Mutex<Newest>,
    /// All segments on disk, oldest first.
    pub(crate) segments: Mutex<Vec<SegmentInfo>>,
    pub(crate) sync: SyncQueue,
    /// The newest op that the log buffer made safe from a kill.
    pub(crate) kept: AtomicU64,
    /// When the log was started.
    begun: Instant,
    /// Since when the writer writes what it has in hand, ns after `begun`; 0: it does not.
    writing_since: AtomicU64,
    /// Where the log buffer is told how far the segments are.
    pub(crate) buffer_mark: OnceLock<BufferMark>,
    consumers: Mutex<BTreeMap<u64, Arc<AtomicU64>>>,
    retention: Mutex<Retention>,
    /// Held by the thread that removes segments.
    /// Its value is the op up to which segments were dropped from the page cache.
    pub(crate) retiring: Mutex<u64>,
    /// Held while checkpoints are named, or removed.
    pub(crate) naming: Mutex<()>,
}

impl Shared {
    pub(crate) fn new(
        path: PathBuf,
        disk: Arc<dyn Disk>,
        options: Options,
        manifest: Manifest,
        (segments, active): (Vec<SegmentInfo>, Option<Active>),
        end: u64,
    ) -> Shared {
        let next = OpId::new(end + 1).expect("one more than something is not zero");
        Shared {
            path,
            disk,
            policy: AtomicU8::new(options.policy.code()),
            tail: Tail::new(next, options.tail_bytes_max),
            ring: Ring::new(options.is_volatile, if manifest.is_volatile { end + 1 } else { 0 }),
            progress: Progress::new(end, Arc::clone(&options.waker)),
            manifest: ManifestStore::new(manifest),
            space: Space::new(options.margin),
            newest: Mutex::new(Newest { active, ..Newest::default() }),
            segments: Mutex::new(segments),
            sync: SyncQueue::default(),
            kept: AtomicU64::new(0),
            begun: Instant::now(),
            writing_since: AtomicU64::new(0),
            buffer_mark: OnceLock::new(),
            consumers: Mutex::new(BTreeMap::new()),
            retention: Mutex::new(options.retention),
            retiring: Mutex::new(0),
            naming: Mutex::new(()),
            options,
        }
    }

    pub(crate) fn folder(&self) -> Folder<'_> {
        Folder { path: &self.path, disk: &*self.disk }
    }

    pub(crate) fn segments(&self) -> MutexGuard<'_, Vec<SegmentInfo>> {
        self.segments.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn policy(&self) -> SyncPolicy {
        SyncPolicy::from_code(self.policy.load(Ordering::Relaxed))
    }

    /// On a disk that gets full nothing stays that is not needed.
    pub(crate) fn retention(&self) -> Retention {
        let retention = *self.retention.lock().unwrap_or_else(PoisonError::into_inner);
        match self.space.room() {
            Room::Ample => retention,
            Room::Low | Room::Scarce => Retention { bytes_max: 0, age_seconds_max: 0, ..retention },
        }
    }

    pub(crate) fn note_writing(&self, is_writing: bool) {
        let since = if is_writing { self.age_ns().max(1) } else { 0 };
        self.writing_since.store(since, Ordering::Relaxed);
    }

    fn age_ns(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Whether the disk holds the writer up: what only memory has by then would be more than a power cut may take.
    pub(crate) fn is_writer_late(&self) -> bool {
        self.is_writing_for(WRITER_LATE)
    }

    /// Whether what stands in the log buffer counts as safe.
    pub(crate) fn trusts_buffer(&self) -> bool {
        let after = self.options.buffer_after;
        after.is_zero() || self.is_writing_for(after)
    }

    fn is_writing_for(&self, time: Duration) -> bool {
        let since = self.writing_since.load(Ordering::Relaxed);
        since > 0 && u128::from(self.age_ns().saturating_sub(since)) > time.as_nanos()
    }

    /// Lets the threads finish what was published, and end.
    pub(crate) fn close(&self) {
        self.tail.close();
        self.space.close();
    }

    /// Makes good what a failure has left, if one has.
    pub(crate) fn tidy(&self) -> io::Result<()> {
        let turn = self.naming.lock().unwrap_or_else(PoisonError::into_inner);
        self.tidy_in(&turn)
    }

    /// The manifest says what counts, and images go that it does not name. In the turn of who names checkpoints: until this
    /// has succeeded the manifest on disk may name any file that has the name of a checkpoint.
    fn tidy_in(&self, _turn: &MutexGuard<'_, ()>) -> io::Result<()> {
        if !self.space.take_untidy() {
            return Ok(());
        }
        let tidied = self.save_manifest().and_then(|()| {
            let manifest = self.manifest.current().clone();
            recover::remove_unnamed_checkpoints(self.folder(), &manifest)
        });
        if let Err(error) = tidied {
            self.space.note_untidy();
            return Err(error);
        }
        self.retire();
        Ok(())
    }

    /// Removes the checkpoints before `newest` and their log, unless a newer checkpoint was named meanwhile.
    pub(crate) fn keep_only(&self, newest: &Checkpoint) -> io::Result<()> {
        let turn = self.naming.lock().unwrap_or_else(PoisonError::into_inner);
        if self.manifest.current().checkpoints.last() != Some(newest) {
            return Ok(());
        }
        let committed = self.commit_manifest(|manifest| manifest.add_checkpoint(newest, 1));
        self.space.note_untidy();
        committed.and_then(|()| self.tidy_in(&turn))
    }

    pub(crate) fn consumers(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<AtomicU64>>> {
        self.consumers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// OpID behind which records must stay: of the oldest kept checkpoint and of all consumers.
    pub(crate) fn needed_after(&self, segments: &[SegmentInfo]) -> u64 {
        // Without a checkpoint the log is all there is.
        let checkpoint =
            self.manifest.current().checkpoints.first().map_or(0, |it| it.position.opid);
        checkpoint.min(self.unread_after(segments))
    }

    /// OpID behind which some consumer has not read yet.
    pub(crate) fn unread_after(&self, segments: &[SegmentInfo]) -> u64 {
        // So a consumer that is away never takes more than half of what there is for it.
        let spare_bytes = self.space.budget().consumer_bytes(self.space.spare_bytes());
        let bytes_max = self.retention().consumer_bytes_max.min(spare_bytes);
        let written = self.progress.reached(Barrier::Written);
        let is_near = |opid: &u64| {
            let behind: u64 = segments.iter().map(|one| one.bytes_behind(*opid, written)).sum();
            behind <= bytes_max
        };
        let named = {
            let manifest = self.manifest.current();
            manifest.consumers.iter().map(|consumer| consumer.position.opid).filter(is_near).min()
        };
        let consumers = self.consumers();
        let slowest = consumers.values().map(|at| at.load(Ordering::Acquire)).min();
        named.into_iter().chain(slowest).min().unwrap_or(u64::MAX)
    }
}

/// A handle on a running log, for every thread but the executor. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Log {
    pub(crate) shared: Arc<Shared>,
}

impl Log {
    pub(crate) fn new(shared: Arc<Shared>) -> Log {
        Log { shared }
    }

    /// A reader that begins with `from`, in memory or on disk.
    pub fn cursor(&self, from: OpId) -> Cursor {
        Cursor::new(Arc::clone(&self.shared), from)
    }

    /// Bytes of records that are kept in memory for readers.
    pub fn tail_bytes(&self) -> usize {
        self.shared.tail.memory_bytes()
    }

    /// Keeps fewer bytes of records in memory than [`Options::tail_bytes_max`], from the next write on.
    pub fn limit_tail(&self, bytes_max: usize) {
        self.shared.tail.set_bytes_max(bytes_max.min(self.shared.options.tail_bytes_max));
    }

    /// The oldest OpID that can still be read; `None` when the log holds no record.
    pub fn oldest(&self) -> Option<OpId> {
        let oldest = self.shared.segments().first().map(|segment| segment.first);
        // Nothing on disk, or no more: then all there is, if anything, is in memory.
        oldest.or_else(|| self.shared.tail.oldest())
    }

    /// Where the log ends, as of the newest commit.
    pub fn position(&self) -> Position {
        let end = self.shared.tail.next().get() - 1;
        self.shared.manifest.current().history.position(end)
    }

    pub fn history(&self) -> History {
        self.shared.manifest.current().history.clone()
    }

    /// The manifest as it is now.
    pub fn manifest(&self) -> Manifest {
        self.shared.manifest.current().clone()
    }

    pub fn directory(&self) -> &Path {
        &self.shared.path
    }

    pub fn written(&self) -> u64 {
        self.shared.progress.reached(Barrier::Written)
    }

    pub fn durable(&self) -> u64 {
        self.shared.progress.reached(Barrier::Durable)
    }

    /// False from the first error until it is over; [`Log::health`] tells which.
    pub fn is_sound(&self) -> bool {
        self.shared.progress.is_sound()
    }

    pub fn health(&self) -> Health {
        self.shared.progress.health()
    }

    pub fn policy(&self) -> SyncPolicy {
        self.shared.policy()
    }

    /// Takes effect with the next write.
    pub fn set_policy(&self, policy: SyncPolicy) {
        self.shared.policy.store(policy.code(), Ordering::Relaxed);
        self.shared.sync.poke();
    }

    /// Takes effect when the next segment is closed or the next checkpoint named.
    pub fn set_retention(&self, retention: Retention) {
        *self.shared.retention.lock().unwrap_or_else(PoisonError::into_inner) = retention;
    }

    /// Takes effect with the next look at the disk.
    pub fn set_margin(&self, margin: Margin) {
        self.shared.space.set_margin(margin);
    }

    /// Looks at the free space of the disk, as a thread does every half second. Waits for the disk.
    pub fn look_at_space(&self) {
        self.shared.look_at_space();
    }

    /// What the disk has room for.
    pub fn room(&self) -> Room {
        self.shared.space.room()
    }

    /// Free bytes of the disk, as of the newest look.
    pub fn free_bytes(&self) -> u64 {
        self.shared.space.free_bytes()
    }

    /// The budget of the disk, as of the newest look.
    pub fn budget(&self) -> Budget {
        self.shared.space.budget()
    }

    /// Sets the expected size of the next checkpoint, for the budget.
    pub fn expect_image(&self, bytes: u64) {
        self.shared.space.expect_image(bytes);
    }

    /// Asks for the space of the reserve, without waiting. A nearly full disk gives the reserve up at the next look.
    pub fn request_reserve(&self) {
        self.shared.space.request_reserve();
    }

    pub fn troubles(&self) -> Troubles {
        self.shared.progress.troubles()
    }

    /// The disk that the directory is changed through; whoever writes there goes the same way.
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.shared.disk)
    }

    /// Bytes of all segments on disk.
    pub fn bytes_on_disk(&self) -> u64 {
        self.shared.segments().iter().map(|segment| segment.bytes).sum()
    }

    /// About how many bytes of records follow `opid` on disk. The segment that holds it counts by the share of
    /// its ops behind it, so the estimate is off by less than one segment, however unlike the records are.
    pub fn bytes_behind(&self, opid: u64) -> u64 {
        let written = self.written();
        let segments = self.shared.segments();
        segments.iter().map(|segment| segment.bytes_behind(opid, written)).sum()
    }

    /// Has the log fsynced as soon as `opid` is written, whatever the policy. Does not wait.
    pub fn request_sync(&self, opid: OpId) {
        self.shared.tail.urge(opid.get());
        self.shared.sync.force(opid);
    }

    /// Waits until `opid` is durable, whatever the policy; false when the log fails or stops before.
    pub fn wait_durable(&self, opid: u64) -> bool {
        self.shared.tail.urge(opid);
        self.shared.sync.wait_durable(&self.shared.progress, opid)
    }

    /// Makes the finished, fsynced file `image` (in the log's directory) the newest checkpoint. Waits
    /// for the disk: the log up to the checkpoint must be durable before the manifest names it.
    pub fn install_checkpoint(&self, image: &Path, position: Position) -> io::Result<Checkpoint> {
        if !self.wait_durable(position.opid) {
            return Err(io::Error::other("the log is not durable up to the checkpoint"));
        }
        let shared = &*self.shared;
        let turn = shared.naming.lock().unwrap_or_else(PoisonError::into_inner);
        let is_joined = shared.ring.joins(position.opid);
        if !is_joined && !shared.options.always_takes_checkpoints {
            return Err(io::Error::other("the log has left its disk meanwhile"));
        }
        // The manifest on disk may name what this would replace.
        shared.tidy_in(&turn)?;
        let before = shared.manifest.current().checkpoints.clone();
        let file = Checkpoint::free_file_name(position, &before);
        let checkpoint = Checkpoint::of_image(image, position, file)?;
        shared.disk.rename(image, &shared.path.join(&checkpoint.file))?;
        let is_lean = shared.space.is_lean();
        let count_max = if is_lean || !is_joined { 1 } else { CHECKPOINTS_KEPT };
        let durable = self.durable();
        let named = shared.folder().sync().and_then(|()| {
            shared.commit_manifest(|manifest| {
                manifest.add_checkpoint(&checkpoint, count_max);
                manifest.is_volatile = !is_joined;
                manifest.durable = manifest.durable.max(durable);
            })
        });
        if let Err(error) = named {
            // The image stays until a manifest is on disk that does certainly not name it.
            shared.space.note_untidy();
            return Err(error);
        }
        let kept = shared.manifest.current().checkpoints.clone();
        for old in before.iter().filter(|old| !kept.contains(old)) {
            if let Err(error) = shared.disk.remove(&shared.path.join(&old.file)) {
                tracing::warn!(file = old.file, %error, "an old checkpoint stays for now");
                shared.space.note_untidy();
            }
        }
        if is_lean && let Err(error) = shared.close_early() {
            tracing::warn!(%error, "the newest segment could not be closed");
        }
        shared.retire();
        drop(turn);
        // Writers may wait for the space that is free now.
        shared.look_at_space();
        Ok(checkpoint)
    }

    /// Registers a reader whose records retention must leave alone, beginning behind `opid`.
    pub fn register_consumer(&self, opid: u64) -> Consumer {
        let at = Arc::new(AtomicU64::new(opid));
        let mut consumers = self.shared.consumers();
        let key = consumers.last_key_value().map_or(0, |(key, _)| key + 1);
        consumers.insert(key, Arc::clone(&at));
        drop(consumers);
        Consumer { shared: Arc::clone(&self.shared), key, at }
    }
}
