//! The copy for a join: fetches the slots that are not global yet from the donor, and has the master load them.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use base::{ShardId, Slot};
use futures_util::{StreamExt as _, stream};
use gateway::{Client, NodeLink, ShardSlots};
use protocol::global::{Call, GlobalAccess, Loaded, SlotRange, Target};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::source::Source;
use crate::throttle::Throttle;

/// So many ranges of this size are copied at a time. Each holds one reply in memory.
const RANGES_IN_FLIGHT: usize = 8;
const RANGE_SLOTS: u16 = 256;
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct SlotCopy {
    pub(crate) source: Rc<Source>,
    pub(crate) donor: Target,
    pub(crate) access: GlobalAccess,
    pub(crate) held_by: Rc<RefCell<Option<String>>>,
}

impl SlotCopy {
    pub(crate) async fn run(self) {
        let master = Loader { link: Mutex::new(self.source.connect()), slots_max: Cell::new(1) };
        let throttle = Throttle::new(self.donor.bytes_per_second);
        loop {
            let held_by = self.round(&master, &throttle).await.err();
            if held_by.is_some() && *self.held_by.borrow() != held_by {
                tracing::info!(why = held_by, "the copy waits");
            }
            *self.held_by.borrow_mut() = held_by;
            sleep(PAUSE).await;
        }
    }

    /// Copies all that is missing now. A range that fails does not stop the others.
    async fn round(&self, master: &Loader, throttle: &Throttle) -> Result<(), String> {
        let missing = master.load(None).await?;
        if missing.is_empty() {
            return Ok(());
        }
        if self.donor.is_paused {
            return Err("the channel is paused".to_owned());
        }
        let client = Client::connect(&self.access, &self.donor.gateways).await;
        let client = client.map_err(|error| error.to_string())?;
        let shards = client.shards().await.map_err(|error| error.to_string())?;
        let ranges = ranges(&missing, &shards)?;
        // First, so that a region with all slots has the definitions too.
        if let Some((shard, _)) = ranges.first() {
            let asked = client.definitions(*shard).await;
            if let Some(json) = asked.map_err(|error| format!("{shard} there: {error}"))? {
                master.define(&json).await?;
            }
        }
        let mut copies = stream::iter(ranges)
            .map(|(shard, slots)| self.copy(&client, master, throttle, shard, slots))
            .buffer_unordered(RANGES_IN_FLIGHT);
        let mut result = Ok(());
        while let Some(copied) = copies.next().await {
            result = result.and(copied);
        }
        result
    }

    async fn copy(
        &self,
        client: &Client,
        master: &Loader,
        throttle: &Throttle,
        shard: ShardId,
        mut slots: SlotRange,
    ) -> Result<(), String> {
        loop {
            throttle.wait().await;
            let end = slots.end.min(slots.start.saturating_add(master.slots_max.get()));
            let call = Call::Copy { to: self.source.own, slots: SlotRange { end, ..slots } };
            let copy = client.call(shard, &call, Vec::new());
            let bytes = copy.await.map_err(|error| format!("{shard} there: {error}"))?;
            throttle.count(bytes.len());
            let missing = master.load(Some(&bytes)).await?;
            let rest = missing.iter().find(|it| it.start < slots.end && slots.start < it.end);
            match rest {
                Some(rest) if rest.start <= slots.start => {
                    return Err(format!("slot {} was copied and is still missing", slots.start));
                }
                Some(rest) => slots = SlotRange { start: rest.start, end: rest.end.min(slots.end) },
                None => return Ok(()),
            }
            *self.held_by.borrow_mut() = None;
        }
    }
}

/// Gives the master one chunk at a time. While the master has clients, the copy takes at most half of its time.
struct Loader {
    link: Mutex<NodeLink>,
    /// [`Loaded::slots_max`] of the last reply.
    slots_max: Cell<u16>,
}

impl Loader {
    async fn define(&self, json: &[u8]) -> Result<(), String> {
        match self.link.lock().await.call(&Call::Define, Some(json)).await {
            Err(error) if !error.is_unknown_call() => Err(format!("the master here: {error}")),
            _ => Ok(()),
        }
    }

    /// Returns the slots that are still missing.
    async fn load(&self, bytes: Option<&[u8]>) -> Result<Vec<SlotRange>, String> {
        let link = self.link.lock().await;
        let begun = Instant::now();
        let loaded = link.call(&Call::Load, bytes).json::<Loaded>().await;
        let loaded = loaded.map_err(|error| format!("the master here: {error}"))?;
        self.slots_max.set(loaded.slots_max.max(1));
        let period = loaded.period_us.map_or(2 * begun.elapsed(), Duration::from_micros);
        if let Some(rest) = period.checked_sub(begun.elapsed()) {
            sleep(rest.min(PAUSE)).await;
        }
        Ok(loaded.missing)
    }
}

/// Divides the missing slots into small ranges, each within one shard of the donor.
fn ranges(
    missing: &[SlotRange],
    shards: &[ShardSlots],
) -> Result<Vec<(ShardId, SlotRange)>, String> {
    let mut ranges = Vec::new();
    for &SlotRange { mut start, end } in missing {
        while let Some(slot) = Slot::new(start).filter(|_| start < end) {
            let owner = shards.iter().find(|it| it.slots.contains(slot));
            let owner = owner.ok_or_else(|| format!("no shard there has slot {start}"))?;
            let owned_end = owner.slots.first_missing(slot).map_or(end, Slot::get);
            let slots = SlotRange { start, end: end.min(owned_end).min(start + RANGE_SLOTS) };
            ranges.push((owner.shard, slots));
            start = slots.end;
        }
    }
    Ok(ranges)
}
