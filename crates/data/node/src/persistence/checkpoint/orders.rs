//! Images for one reader each: the slots that a move copies, the keys for a feed, or all data for a replica of a node without a disk.
//!
//! With a disk, the image goes through a temporary file. So a slow reader delays no other walk, and no pre-images pile up in memory.
//! Without a disk, the image goes through a pipe, and the walk has the pace of its reader.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::thread;

use base::{Position, SlotSet};
use replication::image_pipe::{ImageReply, ImageSource, OrderedImage, PendingImage, PipeWriter};
use rustix::fs::{MemfdFlags, memfd_create};
use wire::record::Stamp;

use super::{Checkpointer, Pace, begin};
use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;
use crate::policies::eviction::data_bytes;

/// A transaction may stay open through a failure. So an order pauses the other transactions only once in this time, ms.
const PAUSE_EVERY_MS: u64 = 1_000;

#[derive(Clone, Debug)]
pub(super) struct ImageOrder {
    /// `None`: the image is for a replica. It has all that a checkpoint has, and always goes through a pipe.
    pub(super) slots: Option<SlotSet>,
    pub(super) reply: ImageReply,
    /// The image must have no write that a transaction may take back.
    is_final: bool,
    /// The newest stamp when the walk began.
    pub(super) stamp: Stamp,
}

impl ImageOrder {
    fn new(slots: Option<SlotSet>, reply: ImageReply) -> ImageOrder {
        ImageOrder { slots, reply, is_final: false, stamp: Stamp(0) }
    }

    /// Opens the file and removes its name. A thread does so, because the executor does not wait for a disk.
    pub(super) fn deliver(&self, path: PathBuf, position: Position) {
        let (reply, stamp) = (self.reply.clone(), self.stamp);
        let spawned = thread::Builder::new().name("slots-image".to_owned()).spawn(move || {
            let image = File::open(&path).and_then(|file| {
                let bytes = file.metadata()?.len();
                Ok(OrderedImage { source: ImageSource::File(file), position, stamp, bytes })
            });
            reply.answer(fs::remove_file(&path).and(image).map_err(|error| error.to_string()));
        });
        if let Err(error) = spawned {
            self.reply.answer(Err(error.to_string()));
        }
    }
}

/// The snapshot thread's end of a pipe.
pub(super) struct ImageStream(pub(super) PipeWriter);

impl Write for ImageStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl image::Stream for ImageStream {
    /// A file in memory does not count for `maxmemory`, so a snapshot evicts nothing.
    fn spill(&self) -> io::Result<File> {
        Ok(memfd_create("pollux-spill", MemfdFlags::CLOEXEC)?.into())
    }

    fn finish(self) -> io::Result<()> {
        self.0.finish()
    }
}

impl Checkpointer {
    /// Orders an image of `slots` that is no older than this call.
    pub(crate) fn order_slots_image(&mut self, slots: SlotSet) -> PendingImage {
        self.order(slots, false)
    }

    /// The same without the writes of open transactions. The walk begins when no transaction is open.
    pub(crate) fn order_final_image(&mut self, slots: SlotSet) -> PendingImage {
        self.order(slots, true)
    }

    fn order(&mut self, slots: SlotSet, is_final: bool) -> PendingImage {
        let (pending, reply) = PendingImage::new();
        self.orders.push_back(ImageOrder { is_final, ..ImageOrder::new(Some(slots), reply) });
        self.pace = Pace::Walking;
        pending
    }

    /// Adds the orders of replicas' senders, and drops the withdrawn orders.
    pub(super) fn collect_orders(&mut self) {
        let streams = std::mem::take(&mut self.requests.lock().streams);
        self.orders.extend(streams.into_iter().map(|reply| ImageOrder::new(None, reply)));
        self.orders.retain(|order| !order.reply.is_withdrawn());
    }

    /// Begins the walk for the oldest order. No other walk may be under way.
    pub(super) fn begin_ordered_image(
        &mut self,
        env: &Environment,
        front: &Frontend,
        keys: &mut Keyspace,
    ) {
        let Some(mut order) = self.orders.pop_front() else { return };
        if order.is_final && keys.has_tentative_data() {
            if env.tick >= self.next_pause {
                self.next_pause = env.tick.plus_ms(PAUSE_EVERY_MS);
                keys.transactions.table.make_way(env.tick);
            }
            self.orders.push_back(order);
            self.pace = Pace::Waiting;
            return;
        }
        order.stamp = keys.newest_stamps().of_any;
        // The sender reads the log from the image's position on.
        keys.commit();
        let image_bytes = data_bytes(env, front, keys);
        match begin(env, keys, image_bytes, Some(order.clone())) {
            Ok(running) => (self.running, self.pace) = (Some(running), Pace::Walking),
            Err(why) => order.reply.answer(Err(why)),
        }
    }
}
