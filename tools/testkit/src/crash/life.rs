//! A log's life as a seed tells it: what nodes do to their logs, in any order, on a disk that keeps a trace.
//!
//! Each action waits until the log's threads have nothing left to do, so that a seed gives one trace. For the same
//! reason there is no `everysec`, which is `no` with a sync at times, and that is here.

use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, PoisonError};

use base::{Epoch, OpId, Position, UnixMs};
use binlog::{
    Appender, Barrier, Directory, Disk, OpenError, Options, RawBatch, Retention, SyncPolicy,
};
use wire::record::{Flags, Label};

use super::check::after;
use super::model::{Image, Model, Wrote};
use super::records;
use crate::disk::RecordingDisk;
use crate::random::Random;

/// A log under way, with its model.
pub(super) struct Life<'a> {
    /// Keeps the trace.
    trace: &'a Arc<RecordingDisk>,
    /// What the log writes to: the disk of the trace, or a faulty one in front of it.
    disk: Arc<dyn Disk>,
    model: &'a mut Model,
    random: &'a mut Random,
    path: PathBuf,
    /// Hears of it when the log has got as far as was wished.
    woken: Receiver<()>,
    uid: u64,
    epoch: Epoch,
}

type Failed = Box<dyn std::error::Error>;

impl<'a> Life<'a> {
    /// The life of the log in `path`, where it was opened and found as `model` says.
    pub(super) fn new(
        trace: &'a Arc<RecordingDisk>,
        disk: Arc<dyn Disk>,
        model: &'a mut Model,
        random: &'a mut Random,
        path: &Path,
    ) -> Life<'a> {
        // Unlike those of all records before, in this life and in the ones that led here.
        let uid = random.next_u64();
        let (path, epoch, woken) = (path.to_owned(), Epoch(0), channel().1);
        Life { trace, disk, model, random, path, woken, uid, epoch }
    }

    /// Does so many things to the log, and lets it go as a node that ends in an orderly way.
    pub(super) fn live(mut self, directory: Directory, actions: usize) -> Result<(), Failed> {
        self.epoch = directory.epoch();
        let mut appender = self.start(directory)?;
        for _ in 0..actions {
            appender = self.act(appender)?;
        }
        self.trace.watch(None);
        drop(appender);
        Ok(())
    }

    fn act(&mut self, mut appender: Appender) -> Result<Appender, Failed> {
        match self.random.between(0, 99) {
            0..50 => self.append(&mut appender),
            50..60 => self.receive(&mut appender)?,
            60..70 => self.sync(&appender)?,
            70..80 => self.checkpoint(&appender)?,
            80..83 => self.begin_mastership(&mut appender)?,
            83..86 => self.note_epoch(&mut appender)?,
            86..90 => {
                let directory = self.stop(appender)?;
                appender = self.start(directory)?;
            }
            90..95 => {
                let directory = self.stop(appender)?;
                appender = self.cut(directory)?;
            }
            _ => {
                let directory = self.stop(appender)?;
                appender = self.start_over(directory)?;
            }
        }
        Ok(appender)
    }

    fn next_uid(&mut self) -> u64 {
        self.uid = self.uid.wrapping_add(1);
        self.uid
    }

    /// Now and then the directory is given free and opened once more. A mastership begins as on a master.
    fn start(&mut self, mut directory: Directory) -> Result<Appender, Failed> {
        if self.random.chance(30) {
            drop(directory);
            directory =
                Directory::open_on(&self.path, super::check::OWNER, Arc::clone(&self.disk))?;
        }
        let policy = *self.random.pick(&[SyncPolicy::Always, SyncPolicy::Never]);
        let bytes_max = *self.random.pick(&[0, 3000, 10_000, u64::MAX]);
        if bytes_max < u64::MAX {
            // From here on the log may remove what was set aside before.
            self.model.newest_mut().set_aside.clear();
        }
        let (wake, woken) = channel();
        self.woken = woken;
        let wake = Mutex::new(wake);
        let waker = move || {
            let wake = wake.lock().unwrap_or_else(PoisonError::into_inner);
            // Nobody listens any more when the log is let go.
            let _ = wake.send(());
        };
        let options = Options {
            waker: Arc::new(waker),
            segment_bytes: self.random.between(400, 3000) as u64,
            policy,
            tail_bytes_max: 1000,
            retention: Retention { bytes_max, age_seconds_max: u64::MAX, ..Retention::default() },
            ..Options::default()
        };
        let mut appender = directory.start(options)?;
        let log = appender.log();
        self.trace.watch(Some(Box::new(move || log.durable())));
        self.begin_mastership(&mut appender)?;
        Ok(appender)
    }

    fn stop(&mut self, appender: Appender) -> Result<Directory, OpenError> {
        // It owns a handle of the log.
        self.trace.watch(None);
        let directory = appender.stop()?;
        let (steps, end) = (self.trace.steps(), directory.position().opid);
        self.model.promise_durable(steps, end);
        Ok(directory)
    }

    /// Waits until the log's threads rest.
    fn settle(&mut self, appender: &Appender) {
        let end = appender.position().opid;
        while !appender.wake_when(Barrier::Written, end) {
            // Its threads hold the other end for as long as the log is there.
            self.woken.recv().expect("the log is there");
        }
        let log = appender.log();
        if log.policy() == SyncPolicy::Always && log.wait_durable(end) {
            self.model.promise_durable(self.trace.steps(), end);
        }
    }

    fn sync(&mut self, appender: &Appender) -> Result<(), Failed> {
        let end = appender.position().opid;
        if !appender.log().wait_durable(end) {
            return Err("the log has failed".into());
        }
        self.model.promise_durable(self.trace.steps(), end);
        Ok(())
    }

    /// A batch of some groups of some records.
    fn compose(&mut self, epoch: Epoch) -> Vec<Wrote> {
        let mut all = Vec::new();
        for _ in 0..self.random.between(1, 3) {
            let count = self.random.between(1, 4);
            for at in 1..=count {
                let most = *self.random.pick(&[20, 300, 300, 1500]);
                let (bytes, uid) = (self.random.between(8, most), self.next_uid());
                all.push(Wrote { uid, bytes, epoch, ends_group: at == count });
            }
        }
        all
    }

    fn append(&mut self, appender: &mut Appender) {
        let all = self.compose(appender.epoch());
        let mut is_inside = false;
        for wrote in &all {
            if !is_inside {
                appender.begin_group();
            }
            let opid = appender.position().opid + 1;
            appender.append(Flags::NONE, 0, UnixMs(opid), Label::default(), |out| {
                out.extend_from_slice(&records::payload(wrote));
            });
            is_inside = !wrote.ends_group;
            if wrote.ends_group {
                appender.end_group();
            }
        }
        self.model.newest_mut().records.extend(all);
        appender.commit();
        self.settle(appender);
    }

    /// What a replica does: the bytes come from a master, which may be a new one.
    fn receive(&mut self, appender: &mut Appender) -> Result<(), Failed> {
        appender.follow();
        if self.random.chance(30) {
            self.epoch = self.epoch.next();
        }
        let after = appender.position();
        let goes_on = after.opid > 0 && self.random.chance(50);
        let epoch = if goes_on { after.epoch } else { self.epoch };
        let all = self.compose(epoch);
        let first = OpId::new(after.opid + 1).expect("one more than something is not zero");
        let batch = RawBatch::validate(records::encode(first, &all), after)?;
        self.model.newest_mut().records.extend(all);
        appender.append_raw(batch)?;
        self.settle(appender);
        // What it writes of its own it writes as a master of a new epoch.
        self.begin_mastership(appender)
    }

    fn begin_mastership(&mut self, appender: &mut Appender) -> Result<(), Failed> {
        self.epoch = self.epoch.next();
        appender.begin_mastership(self.epoch)?;
        self.model.promise_epoch(self.trace.steps(), self.epoch);
        Ok(())
    }

    fn note_epoch(&mut self, appender: &mut Appender) -> Result<(), Failed> {
        self.epoch = self.epoch.next();
        appender.note_epoch(self.epoch)?;
        self.model.promise_epoch(self.trace.steps(), self.epoch);
        Ok(())
    }

    /// Writes an image as the snapshot writer does: durable before it is named.
    fn write_image(&mut self, position: Position) -> Result<(Image, PathBuf), Failed> {
        let bytes = self.random.between(0, 2000);
        let image = Image { position, uid: self.next_uid(), bytes };
        let path = self.path.join(format!("image-{}.tmp", image.uid));
        let file = self.disk.create(&path)?;
        let content = records::image(&image);
        let middle = content.len() / 2;
        self.disk.write(&file, &[&content[..middle]], 0)?;
        self.disk.write(&file, &[&content[middle..]], middle as u64)?;
        self.disk.sync(&file)?;
        Ok((image, path))
    }

    /// Twice at one position, now and then: SAVE asks for that.
    fn checkpoint(&mut self, appender: &Appender) -> Result<(), Failed> {
        let position = appender.position();
        if position.opid == 0 {
            return Ok(());
        }
        for _ in 0..*self.random.pick(&[1, 1, 2]) {
            let (image, path) = self.write_image(position)?;
            self.model.newest_mut().images.insert(image);
            appender.log().install_checkpoint(&path, position)?;
            let steps = self.trace.steps();
            self.model.promise_durable(steps, position.opid);
            self.model.promise_image(steps, image);
        }
        Ok(())
    }

    /// A point that the log may be cut after: the end of a group from which the data can be rebuilt.
    fn common_point(&mut self, directory: &Directory) -> Option<u64> {
        let version = self.model.newest();
        let oldest = directory.oldest().map_or(version.end(), |oldest| oldest.get() - 1);
        let fit = |opid: &u64| version.is_boundary(*opid) && directory.can_rebuild(*opid);
        let all: Vec<u64> = (oldest.max(version.base)..=version.end()).filter(fit).collect();
        (!all.is_empty()).then(|| *self.random.pick(&all))
    }

    fn cut(&mut self, mut directory: Directory) -> Result<Appender, Failed> {
        if let Some(opid) = self.common_point(&directory)
            && opid < self.model.newest().end()
        {
            let version = self.model.newest().cut_after(opid);
            self.model.begin_change(self.trace.steps(), version);
            directory.truncate_after(opid)?;
            self.model.end_change(self.trace.steps());
        }
        self.start(directory)
    }

    fn start_over(&mut self, mut directory: Directory) -> Result<Appender, Failed> {
        if let Some(common) = self.common_point(&directory) {
            self.epoch = self.epoch.next();
            let opid = common + self.random.between(1, 300) as u64;
            let (image, path) = self.write_image(Position { epoch: self.epoch, opid })?;
            let mut version = self.model.newest().cut_after(common);
            let mut history = version.history(common);
            history.begin(self.epoch, after(common))?;
            version.records.clear();
            version.base = opid;
            version.base_history = history.clone();
            version.images = [image].into();
            version.floor = opid;
            self.model.begin_change(self.trace.steps(), version);
            directory.start_over(&path, image.position, history, common)?;
            self.model.end_change(self.trace.steps());
        }
        self.start(directory)
    }
}
