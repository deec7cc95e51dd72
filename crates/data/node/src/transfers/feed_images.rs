//! This shard's images for the snapshots of change feeds. The module `snapshot` of the crate `feed` is the other end.
//!
//! ```text
//!   Make --> Ordered --walk, file--> Made --Read, Read, ...--> Made, without its file --> forgotten
//! ```
//!
//! Invariants
//! - An image is a file without a name, so nothing is left over after a crash.
//! - An image gives way: to a disk that gets short, and to another snapshot when its own reader is idle.

mod file;

use std::sync::Arc;
use std::time::Duration;

use base::{SlotSet, Tick, UnixMs};
use binlog::Room;
use feed::{ImageAsk, ImageState, ImageStep};
use file::{ImageFile, Read};
use replication::image_pipe::PendingImage;

use crate::data::keyspace::Keyspace;
use crate::persistence::checkpoint::Checkpointer;

/// The images that take disk space, and all images.
const FILES_MAX: usize = 4;
const IMAGES_MAX: usize = 64;
/// A file may give way after this time without a question, and is closed after the second time, ms.
const IDLE_MS: (u64, u64) = (60_000, 3_600_000);
/// A reader that goes on at another home needs the stamps of the images that it has read, ms.
const KNOWN_MS: u64 = 24 * 3_600_000;

const NO_ROOM: &str = "the disk has no room for an image of the keys";

/// What a master knows when it takes a question.
pub(crate) struct Shard<'a> {
    pub(crate) keys: &'a Keyspace,
    /// The slots that the master may write.
    pub(crate) slots: SlotSet,
    /// No failover loses the log up to this op.
    pub(crate) held: u64,
    /// Slots of the instance are on their way to another shard.
    pub(crate) is_moving: bool,
    pub(crate) now: Tick,
}

/// The file of an image, or the order for that file. Dropping this value waits for the disk.
#[derive(Debug)]
pub(crate) enum Content {
    Ordered(PendingImage),
    Made(Arc<ImageFile>),
}

#[derive(Debug)]
struct Image {
    feed: String,
    taken: UnixMs,
    slots: SlotSet,
    state: ImageState,
    content: Option<Content>,
    /// The home has all images of the snapshot.
    is_in_use: bool,
    asked_at: Tick,
}

impl Image {
    /// Checks an image that has become complete.
    fn advance(&mut self, shard: &Shard<'_>) {
        if let Some(Content::Ordered(pending)) = &self.content
            && let Some(outcome) = pending.wait(Duration::ZERO)
        {
            match outcome.and_then(|image| ImageFile::new(image, shard.keys)) {
                Ok(file) => self.content = Some(Content::Made(Arc::new(file))),
                Err(why) => (self.content, self.state) = (None, ImageState::Failed(why)),
            }
        }
        if self.state != ImageState::Waiting {
            return;
        }
        if is_overtaken(self.taken, shard) || self.slots != shard.slots {
            self.state = ImageState::Overtaken(shard.keys.newest_arrival().0);
        } else if let Some(Content::Made(file)) = &self.content
            && file.position.opid <= shard.held
        {
            let is_ours = |log: &binlog::Appender| {
                log.log().history().position(file.position.opid) == file.position
            };
            self.state = match shard.keys.log().is_some_and(is_ours) {
                true => {
                    ImageState::Ready { stamp: file.stamp.0, slots: Box::new(self.slots.clone()) }
                }
                false => ImageState::Overtaken(0),
            };
        }
    }

    fn is_read(&self) -> bool {
        matches!(&self.content, Some(Content::Made(file)) if file.is_read())
    }
}

fn is_overtaken(taken: UnixMs, shard: &Shard<'_>) -> bool {
    shard.keys.newest_arrival() > feed::id::end_of_snapshot_time(taken)
}

#[derive(Debug, Default)]
pub(crate) struct FeedImages {
    /// The oldest order first.
    all: Vec<Image>,
    dropped: Vec<Content>,
}

impl FeedImages {
    /// The work for a thread, or else the state of the image.
    pub(crate) fn answer(
        &mut self,
        ImageAsk { feed, taken, step }: ImageAsk,
        shard: &Shard<'_>,
        checkpointer: &mut Checkpointer,
    ) -> Result<Read, ImageState> {
        if let ImageStep::Make { replaces } = step {
            self.remove(|it| it.feed == feed && Some(it.taken) == replaces);
            if !self.all.iter().any(|it| it.feed == feed && it.taken == taken) {
                self.order((&feed, taken), shard, checkpointer)?;
            }
        }
        let image = self.all.iter_mut().find(|it| it.feed == feed && it.taken == taken);
        let image = image.ok_or(ImageState::Unknown)?;
        image.asked_at = shard.now;
        image.is_in_use |= !matches!(step, ImageStep::Make { .. });
        image.advance(shard);
        match (step, &image.state, &image.content) {
            (
                ImageStep::Read { patterns, from },
                ImageState::Ready { .. },
                Some(Content::Made(file)),
            ) => Ok(Read { file: Arc::clone(file), patterns, from, times: shard.keys.times() }),
            (ImageStep::Read { .. }, ImageState::Ready { .. }, _) => Err(ImageState::Unknown),
            (_, state, _) => Err(state.clone()),
        }
    }

    fn order(
        &mut self,
        (feed, taken): (&str, UnixMs),
        shard: &Shard<'_>,
        checkpointer: &mut Checkpointer,
    ) -> Result<(), ImageState> {
        let is_sealed = shard.keys.newest_stamps().of_any >= feed::id::end_of_snapshot_time(taken);
        if shard.is_moving || !is_sealed || shard.keys.feeds.all.get(feed).is_none() {
            return Err(ImageState::Waiting);
        }
        if is_overtaken(taken, shard) {
            return Err(ImageState::Overtaken(shard.keys.newest_arrival().0));
        }
        if is_disk_short(shard.keys) {
            return Err(ImageState::Failed(NO_ROOM.to_owned()));
        }
        if !self.make_room(taken, shard.now) {
            return Err(ImageState::Waiting);
        }
        let content = Some(Content::Ordered(checkpointer.order_final_image(shard.slots.clone())));
        let (feed, slots, state) = (feed.to_owned(), shard.slots.clone(), ImageState::Waiting);
        self.all.push(Image {
            feed,
            taken,
            slots,
            state,
            content,
            is_in_use: false,
            asked_at: shard.now,
        });
        Ok(())
    }

    /// Returns whether there is room for the image of the snapshot with this time.
    fn make_room(&mut self, taken: UnixMs, now: Tick) -> bool {
        if self.all.iter().filter(|it| it.content.is_some()).count() >= FILES_MAX {
            // An older snapshot comes first. Otherwise two snapshots could wait for each other's shards.
            let gives_way = |it: &Image| {
                it.is_read()
                    || now.ms_since(it.asked_at) >= IDLE_MS.0
                    || !it.is_in_use && it.taken > taken
            };
            let files = self.all.iter_mut().filter(|it| it.content.is_some() && gives_way(it));
            let Some(image) = files.min_by_key(|it| it.asked_at) else { return false };
            self.dropped.extend(image.content.take());
            self.remove(|it| it.content.is_none() && !it.is_in_use && it.taken > taken);
        }
        if self.all.len() >= IMAGES_MAX
            && let Some(at) = self.all.iter().position(|it| it.content.is_none())
        {
            self.all.remove(at);
        }
        true
    }

    fn remove(&mut self, is_removed: impl Fn(&Image) -> bool) {
        self.dropped
            .extend(self.all.extract_if(.., |it| is_removed(it)).filter_map(|it| it.content));
    }

    /// Returns the files that are no longer needed.
    pub(crate) fn tend(&mut self, keys: &Keyspace, now: Tick) -> Vec<Content> {
        let is_short = !self.all.is_empty() && is_disk_short(keys);
        for image in self.all.iter_mut().filter(|it| it.content.is_some()) {
            let idle_ms_max = if image.is_read() { IDLE_MS.0 } else { IDLE_MS.1 };
            if is_short && !image.is_read() {
                image.state = ImageState::Failed(NO_ROOM.to_owned());
            }
            let has_ended = matches!(image.state, ImageState::Failed(_) | ImageState::Overtaken(_));
            if is_short || has_ended || now.ms_since(image.asked_at) >= idle_ms_max {
                self.dropped.extend(image.content.take());
            }
        }
        self.remove(|it| {
            let is_unmade = it.content.is_none() && it.state == ImageState::Waiting;
            is_unmade
                || keys.is_replica()
                || keys.feeds.all.get(&it.feed).is_none()
                || now.ms_since(it.asked_at) >= KNOWN_MS
        });
        std::mem::take(&mut self.dropped)
    }
}

/// Whether the next checkpoints need the space.
fn is_disk_short(keys: &Keyspace) -> bool {
    keys.log().is_none_or(|appender| {
        let log = appender.log();
        log.room() > Room::Ample || appender.spare_bytes() < log.budget().checkpoint_mark()
    })
}
