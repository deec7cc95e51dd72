//! Lays out the log of a new node as it was in another one at some op.
//!
//! ```text
//!   store   image ---------> binlog.new/checkpoint-...          a log of its own: its owner is the new node
//!           log, up to end > binlog.new/...binlog               its ops and epochs are those of the old shard
//!                            binlog.new -> binlog               when all of it is on disk
//! ```
//!
//! The node starts with it as after any restart. A rebuild that was killed is begun again.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::thread;
use std::time::Duration;

use api::Seed;
use base::OpId;
use binlog::{
    Appender, Directory, History, MANIFEST, OpenError, Options, Owner, RawBatch, SyncPolicy,
    keep_lead,
};
use wire::effect::{Effect, shifted};
use wire::record;

use crate::LOG_DIRECTORY;
use crate::catalog::{Image, Route};
use crate::check::note_damage;
use crate::error::TransferError;
use crate::head::{Seal, Sealed, copy_with_lead};
use crate::listing::Listing;
use crate::names::{FileName, InstanceFolder, ShardFolder};
use crate::progress::Progress;
use crate::records::{Records, records};
use crate::restore::Source;
use crate::store::{Store, Use};

const UNFINISHED: &str = "binlog.new";
/// Name of an image before the log knows it.
const IMAGE: &str = "image.tmp";
const BATCH_BYTES: usize = 1 << 20;
const COPY_BYTES: usize = 1 << 20;
/// How long the log is left to write before somebody looks again.
const PAUSE: Duration = Duration::from_millis(2);

/// Gives the node whose directory is `dir` what `seed` names, unless it has a log already.
pub(crate) fn rebuild(
    store: &Store,
    seed: &Seed,
    dir: &Path,
    owner: Owner,
    progress: &mut Progress<'_>,
) -> Result<(), TransferError> {
    let (log, unfinished) = (dir.join(LOG_DIRECTORY), dir.join(UNFINISHED));
    if log.join(MANIFEST).exists() {
        return Ok(());
    }
    let instance = InstanceFolder { cluster: seed.cluster, timeline: seed.timeline };
    let folder = instance.shard(seed.shard);
    let _reading = store.lock(&folder.to_string(), Use::Reading);
    let listing = Listing::read(store, folder)?;
    let (mut damaged, mut first_error) = (Vec::new(), None);
    loop {
        clear(&unfinished)?;
        let route = match listing.route_to(seed.end, &damaged) {
            Ok(route) => route,
            Err(error) => return Err(first_error.unwrap_or(error.into())),
        };
        let (shift_ms, lead_ms) = (seed.shift_ms, listing.catalog.line().lead_ms());
        let rebuild = Rebuild { store, folder, shift_ms, lead_ms, path: &unfinished };
        match rebuild.run(&route, owner, progress) {
            Ok(()) => break,
            Err(error) => {
                note_damage(store, &error);
                // An older image may do.
                let image = route
                    .image
                    .filter(|image| error.is_about(&folder.file(&FileName::Image(image.position))));
                let Some(image) = image else { return Err(error) };
                tracing::warn!("{error}; going on without it");
                damaged.push(image.position);
                first_error.get_or_insert(error);
            }
        }
    }
    fs::rename(&unfinished, &log).map_err(TransferError::local(&log))?;
    let synced = File::open(dir).and_then(|dir| dir.sync_all());
    synced.map_err(TransferError::local(dir))
}

/// Removes what a killed process has left.
fn clear(unfinished: &Path) -> Result<(), TransferError> {
    match fs::remove_dir_all(unfinished) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(TransferError::local(unfinished)),
    }
}

struct Rebuild<'r> {
    store: &'r Store,
    folder: ShardFolder,
    /// How much later all times become, ms.
    shift_ms: u64,
    /// The shard's time minus the system's, ms.
    lead_ms: i64,
    path: &'r Path,
}

impl Rebuild<'_> {
    fn run(
        &self,
        route: &Route,
        owner: Owner,
        progress: &mut Progress<'_>,
    ) -> Result<(), TransferError> {
        progress.expect(route.bytes());
        let mut directory = Directory::open(self.path, owner)?;
        if let Some(image) = &route.image {
            progress.begin("copying the snapshot");
            self.copy_image(image)?;
            progress.add(image.note.sum.bytes);
            let mut history = History::default();
            if let Some(opid) = OpId::new(image.position.opid) {
                history.begin(image.position.epoch, opid).map_err(OpenError::from)?;
            }
            directory.start_over(&self.path.join(IMAGE), image.position, history, 0)?;
        }
        if self.lead_ms != 0 {
            keep_lead(self.path, self.lead_ms).map_err(TransferError::local(self.path))?;
        }
        progress.begin("copying the log");
        let options = Options { policy: SyncPolicy::Never, ..Options::default() };
        let mut appender = directory.start(options)?;
        self.copy_log(&mut appender, route, progress)?;
        let end = appender.stop()?.position();
        if end != route.end {
            let why = format!("the copy ends with op {end}, and not with {}", route.end);
            return Err(TransferError::Refused(why));
        }
        Ok(())
    }

    fn copy_image(&self, image: &Image) -> Result<(), TransferError> {
        let path = self.path.join(IMAGE);
        let local = TransferError::local(&path);
        let create = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        let mut out = BufWriter::with_capacity(COPY_BYTES, create.map_err(&local)?);
        let Source { file, mut from, .. } = Source::open(self.store, self.folder, image)?;
        let copied = if self.shift_ms == 0 {
            let mut sealed = Sealed { out: &mut out, seal: Seal::default() };
            io::copy(&mut from, &mut sealed).and_then(|_| sealed.seal.check())
        } else {
            let lead_ms = image.note.lead_ms.saturating_add_unsigned(self.shift_ms);
            copy_with_lead(&mut from, lead_ms, &mut out)
        };
        copied.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => TransferError::damaged(&file, error),
            _ => TransferError::copying(&path)(error),
        })?;
        out.flush().and_then(|()| out.get_ref().sync_all()).map_err(local)
    }

    fn copy_log(
        &self,
        appender: &mut Appender,
        route: &Route,
        progress: &mut Progress<'_>,
    ) -> Result<(), TransferError> {
        let log = appender.log();
        let mut records = Records::new(self.store, self.folder, route);
        while let Some(groups) = records.next(BATCH_BYTES)? {
            let bytes = match self.shift_ms {
                0 => groups.bytes,
                shift_ms => later(&groups.bytes, shift_ms),
            };
            let damaged =
                |why: &dyn std::fmt::Display| TransferError::damaged(&self.folder.to_string(), why);
            let batch = RawBatch::validate(bytes, appender.position());
            appender
                .append_raw(batch.map_err(|error| damaged(&error))?)
                .map_err(|error| damaged(&error))?;
            while appender.backpressure() && log.is_sound() {
                thread::sleep(PAUSE);
            }
            if !log.is_sound() {
                // Its end tells why.
                return Ok(());
            }
            progress.add(records.take_passed());
        }
        Ok(())
    }
}

/// The records, with their times `shift_ms` later.
fn later(checked: &[u8], shift_ms: u64) -> Vec<u8> {
    let shift_ms = i64::try_from(shift_ms).unwrap_or(i64::MAX);
    let mut out = Vec::with_capacity(checked.len());
    for (record, own) in records(checked) {
        let effect = match Effect::decode(record.payload) {
            // These are not the digests of what comes out; the op stays, and does nothing.
            Ok(Effect::DigestBegin { .. } | Effect::DigestEnd { .. }) => {
                Effect::SwapDb { a: 0, b: 0 }
            }
            Ok(effect) => shifted(effect, shift_ms),
            Err(_) => {
                // The node will say what it cannot read.
                out.extend_from_slice(own);
                continue;
            }
        };
        let start = record::open(&mut out, &record.head);
        effect.encode(&mut out);
        record::close(&mut out, start);
    }
    record::seal(&mut out);
    out
}
