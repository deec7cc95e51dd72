//! The image of the slots that a move copies. The walk visits only these slots, within the bounds of a checkpoint.
//!
//! The image goes through a temporary file. So a slow taker delays no other walk, and no pre-images pile up in memory.

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use base::{Position, SlotSet};
use crossbeam_channel::{Receiver, Sender, unbounded};

use super::{Checkpointer, Pace, begin};
use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;
use crate::policies::eviction::data_bytes;

type Outcome = Result<SlotsImage, String>;

/// A complete image, in a file without a name.
#[derive(Debug)]
pub(crate) struct SlotsImage {
    pub(crate) file: File,
    pub(crate) position: Position,
}

/// The sending thread's end of an order. Dropping this value withdraws the order.
#[derive(Debug)]
pub(crate) struct PendingImage {
    outcome: Receiver<Outcome>,
    _reply: Arc<Sender<Outcome>>,
}

impl PendingImage {
    /// `None`: the image is not complete yet.
    pub(crate) fn wait(&self, timeout: Duration) -> Option<Outcome> {
        self.outcome.recv_timeout(timeout).ok()
    }
}

/// The executor's end of an order.
#[derive(Clone, Debug)]
pub(super) struct SlotsOrder {
    pub(super) slots: SlotSet,
    reply: Weak<Sender<Outcome>>,
}

impl SlotsOrder {
    pub(super) fn is_withdrawn(&self) -> bool {
        self.reply.strong_count() == 0
    }

    pub(super) fn answer(&self, outcome: Outcome) {
        if let Some(reply) = self.reply.upgrade() {
            // The order may be withdrawn at this moment.
            let _ = reply.send(outcome);
        }
    }

    /// Opens the file and removes its name. A thread does so, because the executor does not wait for a disk.
    pub(super) fn deliver(self, path: PathBuf, position: Position) {
        let order = self.clone();
        let spawned = thread::Builder::new().name("slots-image".to_owned()).spawn(move || {
            let image = File::open(&path).map(|file| SlotsImage { file, position });
            order.answer(fs::remove_file(&path).and(image).map_err(|error| error.to_string()));
        });
        if let Err(error) = spawned {
            self.answer(Err(error.to_string()));
        }
    }
}

impl Checkpointer {
    /// Orders an image of `slots` that is no older than this call.
    pub(crate) fn order_slots_image(&mut self, slots: SlotSet) -> PendingImage {
        let (reply, outcome) = unbounded();
        let reply = Arc::new(reply);
        self.slots_orders.retain(|order| !order.is_withdrawn());
        self.slots_orders.push_back(SlotsOrder { slots, reply: Arc::downgrade(&reply) });
        self.pace = Pace::Walking;
        PendingImage { outcome, _reply: reply }
    }

    /// Begins the walk for the oldest order. No other walk may be under way.
    pub(super) fn begin_slots_image(
        &mut self,
        env: &Environment,
        front: &Frontend,
        keys: &mut Keyspace,
    ) {
        let Some(order) = self.slots_orders.pop_front() else { return };
        // The sender reads the log from the image's position on.
        keys.commit();
        let image_bytes = data_bytes(env, front, keys);
        match begin(env, keys, image_bytes, Some(order.clone())) {
            Ok(running) => (self.running, self.pace) = (Some(running), Pace::Walking),
            Err(why) => order.answer(Err(why)),
        }
    }
}
