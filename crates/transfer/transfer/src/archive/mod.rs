//! The archive of one shard, kept by one host: the log of a node goes into a store, with images and backups.
//!
//! ```text
//!   look ---> compare    is the store still what it was?
//!        ---> log        what is new, into a small file; one file for many small ones
//!        ---> images     when there is none to begin with, when the log since is long, for each backup
//!        ---> backups    a manifest, when the log has digests
//!        ---> tidying    what is too old
//!   before each write: room on the disk
//! ```
//!
//! Nothing is remembered elsewhere than in the store: after any death the next archiver lists what is there, and goes on.
//!
//! Invariants
//! - What a file needs to count is there before it: the history before the log, the image before its description, all before a manifest.
//! - The node is told that it may drop ops only when they are in the store.

mod backup;
mod compare;
mod digests;
mod follow;
mod merge;
mod past;
mod renew;
mod room;
mod tidy;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use api::{ArchiveOrder, ArchiveState, LogNeed, NodeArchive, Point};
use backup::Pending;
use base::{ClusterId, Epoch, NodeId, Position, ShardId, UnixMs};
use binlog::{Checkpoint, History, Survey};
use follow::Behind;
use merge::Occasion;
use room::{DiskUse, Offers};

use crate::LOG_DIRECTORY;
use crate::catalog::{Image, Line, Span};
use crate::error::TransferError;
use crate::follow::NodeLog;
use crate::listing::Listing;
use crate::manifest::{About, Signature};
use crate::names::{FileName, InstanceFolder, LogName};
use crate::store::{Store, StoreError};
use crate::sum::Sum;

pub(crate) const SIGN_EVERY_MS: u64 = 24 * 3_600_000;
/// A new image is made when the log since the newest one exceeds both: these bytes, and this many times the image.
const LOG_BYTES_MAX: u64 = 1 << 30;
const LOG_PER_IMAGE: u64 = 4;
/// The log of a node that is being started or cut may not be readable for a moment: only this many failures in a row are told.
const PATIENCE: u32 = 3;
/// On a short disk this many failures are tried again after a second.
const QUICK_RETRIES: u32 = 10;
/// Several shards can be restored only at a cut, and the first cut after an image comes within this many attempts.
const FIRST_CUT_ATTEMPTS: u64 = 3;
const GAPS_TOLD: usize = 16;
const BACKUPS_TOLD: usize = 64;

/// What all archives of a host share.
#[derive(Clone, Debug, Default)]
pub struct Uploads {
    /// The images that are being uploaded: each takes memory, and a part of the disk's time.
    count: Arc<AtomicUsize>,
    offers: Offers,
}

impl Uploads {
    const COUNT_MAX: usize = 2;

    /// `None`: there are enough. One lasts until it is dropped.
    fn begin(&self) -> Option<Uploading> {
        let before = self.count.fetch_add(1, Ordering::Relaxed);
        let uploading = Uploading(Arc::clone(&self.count));
        (before < Uploads::COUNT_MAX).then_some(uploading)
    }
}

#[derive(Debug)]
struct Uploading(Arc<AtomicUsize>);

impl Drop for Uploading {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// See the module.
#[derive(Debug)]
pub struct Archiver {
    cluster: ClusterId,
    node: NodeId,
    shard: ShardId,
    order: ArchiveOrder,
    store: Arc<Store>,
    uploads: Uploads,
    listing: Listing,
    listed_at: Option<UnixMs>,
    /// When names and sizes were last compared with the store.
    compared_at: Option<UnixMs>,
    /// The time of the last look, by the clock of this host.
    looked_at: UnixMs,
    /// Files of log that the store has lost.
    spoiled: BTreeSet<LogName>,
    /// Files that tests of backups have found damaged. Kept here, because users delete these backups with their tests.
    damaged: BTreeSet<FileName>,
    /// How far back the archive reached before the store lost files, by the clock of the shard.
    reached_back_to: Option<UnixMs>,
    /// Backups that vanished together with other files, with their times by the clock of the shard.
    lost_backups: BTreeMap<String, UnixMs>,
    /// A change of the store has failed, and may have been made all the same.
    is_unsure: bool,
    /// The store has no room.
    is_full: bool,
    disk: DiskUse,
    /// See [`Signature::cut_ms`].
    cut_at: Option<UnixMs>,
    /// Bytes of records that the last look has stored.
    stored_bytes: u64,
    /// What `instance.json` says. `None`: it is to be read again.
    described: Option<About>,
    log: NodeLog,
    /// The last look at the log has left nothing to do.
    is_at_rest: bool,
    /// Which epochs wrote what, up to `place` at least.
    history: History,
    /// The last op that is in the archive and in the log. `None`: it is to be found.
    place: Option<Position>,
    behind: Option<Behind>,
    /// See [`ArchiveState::differs_in`].
    differs_in: Option<Epoch>,
    /// Small files up to this op are in larger ones, or will never be.
    merged: u64,
    /// What the node may not drop yet.
    needs: LogNeed,
    /// Of the files that were written here.
    sums: BTreeMap<LogName, Sum>,
    /// When everything was last found to be in the store, by the clock of this host, and by one that nobody sets.
    whole_at: Option<(UnixMs, Instant)>,
    image: Option<JoinHandle<Result<Option<Image>, TransferError>>>,
    backup: Option<Pending>,
    past: past::Past,
    tidied_at: Option<UnixMs>,
    /// What the last tidying has found.
    tidy_warnings: Vec<String>,
    renewed_at: Option<UnixMs>,
    /// Files that are to be removed later, since when that was seen.
    replaced: BTreeMap<FileName, UnixMs>,
    /// To keep within `--space-max` there is nothing before this time.
    shortened: Option<UnixMs>,
    /// In a row.
    failures: u32,
    error: Option<String>,
}

pub(crate) fn ms_since(at: Instant) -> u64 {
    u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Whether something that was done at `last` is to be done again. A clock may have been set back.
fn is_due(last: Option<UnixMs>, every_ms: u64, now: UnixMs) -> bool {
    last.is_none_or(|last| last.0.abs_diff(now.0) >= every_ms)
}

impl Archiver {
    pub fn new(
        cluster: ClusterId,
        archive: NodeArchive,
        store: Arc<Store>,
        uploads: Uploads,
    ) -> Archiver {
        let NodeArchive { node, shard, dir, order } = archive;
        let instance = InstanceFolder { cluster, timeline: order.instance.timeline };
        Archiver {
            cluster,
            node,
            shard,
            order,
            store,
            uploads,
            listing: Listing::new(instance.shard(shard)),
            listed_at: None,
            compared_at: None,
            looked_at: UnixMs(0),
            spoiled: BTreeSet::new(),
            damaged: BTreeSet::new(),
            reached_back_to: None,
            lost_backups: BTreeMap::new(),
            is_unsure: false,
            is_full: false,
            disk: DiskUse::default(),
            cut_at: None,
            stored_bytes: 0,
            described: None,
            log: NodeLog::new(dir.join(LOG_DIRECTORY)),
            is_at_rest: false,
            history: History::default(),
            place: None,
            behind: None,
            differs_in: None,
            merged: 0,
            needs: LogNeed::Unknown,
            sums: BTreeMap::new(),
            whole_at: None,
            image: None,
            backup: None,
            past: past::Past::default(),
            tidied_at: None,
            tidy_warnings: Vec::new(),
            renewed_at: None,
            replaced: BTreeMap::new(),
            shortened: None,
            failures: 0,
            error: None,
        }
    }

    /// What is to be done from now on, for the same node and store.
    pub fn obey(&mut self, order: ArchiveOrder) {
        if order.protected_in != self.order.protected_in {
            (self.behind, self.differs_in, self.is_at_rest) = (None, None, false);
        }
        self.order = order;
    }

    /// Does what there is to do. `now`: by the clock of this host.
    pub fn look(&mut self, now: UnixMs) {
        (self.looked_at, self.stored_bytes) = (now, 0);
        match self.work(now) {
            Ok(()) => (self.failures, self.error, self.is_full) = (0, None, false),
            Err(error) => self.note(&error),
        }
        self.begin_window_after_hole();
    }

    /// Whether a command waits for this archive, and the last look has worked. A failure is not tried again early.
    pub fn is_urgent(&self) -> bool {
        self.failures == 0 && (self.order.is_awaited || self.backup.is_some())
    }

    /// The maximum pause before the log is archived again. A node must keep its log on disk until then.
    pub(crate) fn pause_max(&self) -> Duration {
        // Room may be back as soon as a checkpoint is complete.
        let awaits_room = self.disk.awaits_nodes()
            || self.disk.short.is_some() && (1..=QUICK_RETRIES).contains(&self.failures);
        match self.stored_bytes >> 20 {
            64.. => Duration::ZERO,
            0..4 if self.image.is_none() && !awaits_room => Duration::MAX,
            _ => Duration::from_secs(1),
        }
    }

    fn work(&mut self, now: UnixMs) -> Result<(), TransferError> {
        let begun = Instant::now();
        self.compare(now)?;
        // Nothing can be written to a store that is full, until this has made room.
        self.tidy(now)?;
        self.make_room(0)?;
        self.describe(now)?;
        self.sign(now)?;
        self.keep_past(now)?;
        self.take_image()?;
        self.expect_backup(now);
        let is_at_rest = std::mem::take(&mut self.is_at_rest);
        if self.has_no_window() && self.backup.is_none() {
            (self.place, self.needs, self.whole_at) = (None, LogNeed::Nothing, None);
            return Ok(());
        }
        if is_at_rest && self.backup.is_none() && self.log.is_unchanged() {
            (self.is_at_rest, self.whole_at) = (true, Some((now, begun)));
            return Ok(());
        }
        let Some(survey) = self.log.look(self.cluster, self.shard)? else { return Ok(()) };
        self.repair(&survey);
        self.find_digests(&survey)?;
        let is_whole = self.follow(&survey)?;
        if is_whole {
            self.whole_at = Some((now, begun));
        }
        let is_image_under_way = self.is_image_under_way(&survey);
        // A backup is reported only after the look that has written its manifest.
        let occasion =
            if self.backup.is_some() { Occasion::BackupWaits } else { Occasion::Routine };
        if matches!(is_image_under_way, Ok(false)) {
            self.back_up(&survey)?;
        }
        // The node may drop its archived log even if there is no room for an image.
        self.merge(&survey, occasion)?;
        self.is_at_rest = !is_image_under_way? && is_whole && occasion == Occasion::Routine;
        Ok(())
    }

    /// Only backups are wanted, and of the log what they need.
    fn has_no_window(&self) -> bool {
        self.order.policy.window_seconds == 0
    }

    /// When the recovery window begins, by the clock of the shard.
    fn window_begin(&self, line: &Line) -> UnixMs {
        let window_ms = self.order.policy.window_seconds.saturating_mul(1000);
        UnixMs(line.to_shard(self.looked_at).0.saturating_sub(window_ms))
    }

    /// The log before this time was removed to make room on the disk.
    fn cut_at(&self) -> Option<UnixMs> {
        self.cut_at.max(self.listing.catalog.signature.and_then(|signature| signature.cut_ms))
    }

    /// The spans from the one on in which the recovery window begins. Older spans are backups: no log should be between them.
    fn spans_in_window<'l>(&self, line: &'l Line) -> &'l [Span] {
        let begin = self.window_begin(line).max(self.cut_at().unwrap_or_default());
        let spans = line.spans();
        &spans[spans.iter().rposition(|span| span.from.at_ms <= begin).unwrap_or(0)..]
    }

    fn note(&mut self, error: &TransferError) {
        self.failures += 1;
        let is_of_node = matches!(error, TransferError::Log(_) | TransferError::NodeLog(_));
        if is_of_node && self.failures < PATIENCE {
            return;
        }
        let text = error.to_string();
        if self.error.as_ref() != Some(&text) {
            tracing::warn!(shard = %self.shard, "archive: {text}");
        }
        self.error = Some(text);
        if let TransferError::Store(error) = error {
            self.is_unsure = true;
            self.is_full = matches!(error, StoreError::Full { .. });
        }
    }

    /// Writes down what the instance is, unless the store says so already and the file is young.
    fn describe(&mut self, now: UnixMs) -> Result<(), TransferError> {
        let ArchiveOrder { policy, instance, .. } = &self.order;
        let about = About {
            instance: instance.clone(),
            kept_seconds: policy.keep_seconds.max(policy.window_seconds),
        };
        // It is renewed with the signature, so that no lifecycle rule expires it.
        let signed = self.listing.catalog.signature.map(|signature| signature.seen_ms);
        let is_old = is_due(signed, SIGN_EVERY_MS, now);
        if self.described.as_ref() == Some(&about) && !is_old {
            return Ok(());
        }
        let text = serde_json::to_vec_pretty(&about).expect("a description is JSON");
        let file = self.listing.folder.instance.description();
        if is_old || !self.store.get(&file).is_ok_and(|there| there == text) {
            self.store.put(&file, &text)?;
        }
        self.described = Some(about);
        Ok(())
    }

    /// Signs the archive: each day, so that nobody takes it for that of a deleted instance, when the clock was set, and after a cut.
    fn sign(&mut self, now: UnixMs) -> Result<(), TransferError> {
        let (lead_ms, cut_ms) = (binlog::read_lead(self.log.path()), self.cut_at());
        if let Some(known) = self.listing.catalog.signature
            && (known.lead_ms, known.cut_ms) == (lead_ms, cut_ms)
            && !is_due(Some(known.seen_ms), SIGN_EVERY_MS, now)
        {
            return Ok(());
        }
        let signature = Signature { seen_ms: now, lead_ms, cut_ms };
        let text = serde_json::to_vec(&signature).expect("a description is JSON");
        self.store.put(&self.listing.folder.file(&FileName::Shard), &text)?;
        self.listing.catalog.signature = Some(signature);
        Ok(())
    }

    /// Takes note of an image that has been uploaded.
    fn take_image(&mut self) -> Result<(), TransferError> {
        let Some(upload) = self.image.take_if(|upload| upload.is_finished()) else { return Ok(()) };
        let uploaded = upload.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        self.listing.catalog.images.extend(uploaded);
        Ok(())
    }

    /// Whether an image is on its way, or due; begins with it if so.
    fn is_image_under_way(&mut self, survey: &Survey) -> Result<bool, TransferError> {
        if self.image.is_some() {
            return Ok(true);
        }
        let Some(checkpoint) = self.due_image(survey) else { return Ok(false) };
        if let Some(uploading) = self.uploads.begin() {
            self.make_room(checkpoint.bytes)?;
            self.tell_history(checkpoint.position.opid)?;
            let (store, folder) = (Arc::clone(&self.store), self.listing.folder);
            let directory = survey.path.clone();
            let work = move || {
                let _uploading = uploading;
                crate::priority::lower();
                upload::image(&store, folder, &directory, &checkpoint)
            };
            let thread = std::thread::Builder::new().name("archive-image".to_owned());
            let spawned = thread.spawn(work).map_err(TransferError::local(&survey.path))?;
            self.image = Some(spawned);
        }
        Ok(true)
    }

    /// The checkpoint that the archive should have, and lacks.
    fn due_image(&self, survey: &Survey) -> Option<Checkpoint> {
        let mut place = self.place?.opid;
        let line = self.listing.catalog.line();
        let digests = self.backup.as_ref().and_then(Pending::digests);
        if let Some(digests) = digests {
            place = place.min(digests.of);
        }
        let is_archived = |checkpoint: &&Checkpoint| {
            let Position { epoch, opid } = checkpoint.position;
            opid <= place && self.history.epoch_of(opid) == epoch
        };
        let newest = survey.manifest.checkpoints.iter().rev().find(is_archived)?;
        let newer = newest.position.opid..=place;
        if line.images().iter().any(|image| newer.contains(&image.position.opid)) {
            return None;
        }
        let is_in_reach = line.spans().last().is_some_and(|span| span.to.position == line.end())
            && place <= line.end().opid;
        let last = line.images().last();
        let (last, image_bytes) =
            last.map_or((0, 0), |image| (image.position.opid, image.note.sum.bytes));
        let since = line.legs().iter().filter(|leg| leg.last > last);
        let log_bytes: u64 = since.map(|leg| leg.bytes).sum();
        let is_long = log_bytes > LOG_BYTES_MAX.max(image_bytes.saturating_mul(LOG_PER_IMAGE))
            || self.needs_image_for_room(log_bytes, newest.bytes);
        (digests.is_some() || !is_in_reach || is_long).then(|| newest.clone())
    }

    /// Backups that were not tested yet.
    pub fn unchecked(&self) -> Vec<String> {
        let catalog = &self.listing.catalog;
        catalog.backups.keys().filter(|id| !catalog.checks.contains_key(*id)).cloned().collect()
    }

    /// Somebody else has written to the store.
    pub fn list_again(&mut self) {
        self.listed_at = None;
    }

    /// As it is told to people.
    pub fn state(&self) -> ArchiveState {
        let line = self.listing.catalog.line();
        let told = |point: Point| Point { at_ms: line.to_system(point.at_ms), ..point };
        let spans = self.spans_in_window(&line);
        let reach = spans.first().zip(spans.last()).map(|(first, last)| {
            let (mut from, mut to) = (told(first.from), told(last.to));
            if to.position == line.end() && self.place.is_none_or(|it| it.opid <= to.position.opid)
            {
                // Nothing was written since.
                to.at_ms = self.whole_at.map_or(to.at_ms, |(at, _)| at.max(to.at_ms));
            }
            let shards_count = self.order.instance.shards.len();
            if self.cut_at().is_some() && shards_count > 1 {
                let wait_ms = FIRST_CUT_ATTEMPTS * protocol::cuts::interval_ms_max(shards_count);
                from.at_ms = from.at_ms.plus_ms(wait_ms).min(to.at_ms);
            }
            (from, to)
        });
        // Between backups alone there are no gaps: nothing should be there.
        let reach = reach.filter(|_| !self.has_no_window());
        // The time of an image has whole seconds, so it may seem to lie before the end of the previous span.
        let gap = |to: Point, from: Point| (to, Point { at_ms: from.at_ms.max(to.at_ms), ..from });
        let mut gaps: Vec<(Point, Point)> =
            spans.windows(2).map(|pair| gap(told(pair[0].to), told(pair[1].from))).collect();
        // The log after a hole is of no use until a newer image is there.
        if let Some((_, to)) = reach.filter(|(_, to)| to.position != line.end()) {
            let at_ms = self.whole_at.map_or(self.looked_at, |(at, _)| at);
            gaps.push((to, Point { position: line.end(), at_ms }));
        }
        gaps.drain(
            ..if reach.is_some() { gaps.len().saturating_sub(GAPS_TOLD) } else { gaps.len() },
        );
        let mut backups = self.listing.backups(self.store.name());
        backups.truncate(BACKUPS_TOLD);
        ArchiveState {
            node: self.node,
            shard: self.shard,
            timeline: self.order.instance.timeline,
            store: self.store.name().to_owned(),
            reach,
            gaps,
            lag_ms: self.whole_at.map(|(_, at)| ms_since(at)),
            needs: self.needs,
            differs_in: self.differs_in,
            cut_offer: self.cut_offer(),
            earlier: self.past.backups.clone(),
            bytes: self.listing.catalog.bytes(),
            backups,
            error: self.error.clone(),
            warnings: self.warnings(&line),
        }
    }
}
