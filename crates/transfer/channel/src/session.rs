//! A session: one pass through the log, from the lowest position of some shards of the target on.
//!
//! A shard that fails or holds a batch leaves the session, and the others go on.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::time::Duration;

use base::{ShardId, UnixMs};
use futures_util::future::join_all;
use gateway::{Client, Error, Pending};
use protocol::global::{Call, Merged, Positions, SlotPosition, time_of};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{MissedTickBehavior, interval};
use transfer::Follower;

use crate::channel::Channel;
use crate::router::{DIVERGED, Routed, Router};
use crate::status::{InFlight, Trouble};

/// Sent and not answered: enough for 100 MB/s at a round trip of 80 ms.
const WINDOW_BYTES: usize = 8 << 20;
const WINDOW_CALLS: usize = 1024;
/// One step through the log ends at either bound.
const STEP_BYTES: usize = 512 << 10;
const STEP_RECORDS: usize = 100_000;
/// How often a shard is asked whether it has gained slots or lost batches. Larger targets are asked less often.
const CHECK_EVERY: Duration = Duration::from_secs(1);
const CHECKS_PER_ROUND: usize = 16;
/// A session that is this far behind the writes is catching up.
const STREAMING_LAG_MS_MAX: u64 = 2_000;

type Step = (Box<(Follower, Router)>, Result<(), String>);

/// What was sent, in order.
enum Sent {
    Merge {
        shard: ShardId,
        bytes: usize,
        writes: u64,
        written: Option<UnixMs>,
    },
    /// With the positions that the shard must have reached.
    Check {
        shard: ShardId,
        expected: Vec<SlotPosition>,
    },
    /// All batches up to a mark were sent before this.
    Mark {
        stamp: u64,
        time: UnixMs,
    },
}

struct Session<'a> {
    channel: &'a Channel,
    client: &'a Client,
    number: u64,
    /// The shards that are left, with their positions at the start and those of the last mark that each was sent.
    shards: BTreeMap<ShardId, [Vec<SlotPosition>; 2]>,
    sent: VecDeque<(Sent, Option<Pending>)>,
    bytes: usize,
    is_streaming: bool,
}

/// Runs until no shard is left. Each shard that leaves is passed to [`Channel::give_back`].
pub(crate) async fn run(channel: &Channel, client: &Client, number: u64, shards: Vec<ShardId>) {
    let shards = shards.into_iter().map(|shard| (shard, Default::default())).collect();
    let sent = VecDeque::new();
    let mut session =
        Session { channel, client, number, shards, sent, bytes: 0, is_streaming: false };
    if let Err(why) = session.work().await {
        session
            .shards
            .keys()
            .for_each(|shard| channel.give_back(*shard, Trouble::Held(why.clone())));
    }
    channel.status.borrow_mut().in_flight.remove(&number);
}

impl Session<'_> {
    async fn work(&mut self) -> Result<(), String> {
        let Some(reader) = self.begin().await? else { return Ok(()) };
        let (mut idle, mut step) = (Some(reader), None::<JoinHandle<Step>>);
        let mut head = self.channel.source.head.subscribe();
        let rounds = self.shards.len().div_ceil(CHECKS_PER_ROUND) as u32;
        let mut checks = interval(CHECK_EVERY * rounds.max(1));
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let throttle = &self.channel.throttle;
        while !self.shards.is_empty() {
            let held = head.borrow_and_update().held;
            let is_behind = idle.as_ref().is_some_and(|reader| reader.0.after() < held);
            if idle.is_some() && !is_behind {
                self.is_streaming = true;
            }
            self.publish();
            let has_room = self.bytes < WINDOW_BYTES && self.sent.len() < WINDOW_CALLS;
            tokio::select! {
                biased;
                reply = first_reply(&mut self.sent) => self.take_reply(reply),
                done = async { step.as_mut().expect("the branch has a condition").await }, if step.is_some() => {
                    let (mut reader, result) = done.map_err(|error| error.to_string())?;
                    result?;
                    self.report_loss(&reader.1.routed).await;
                    self.send(std::mem::take(&mut reader.1.routed));
                    (idle, step) = (Some(reader), None);
                }
                _ = checks.tick(), if has_room => self.check(),
                () = throttle.wait(), if is_behind && has_room => {
                    let mut reader = idle.take().expect("only an idle reader is behind");
                    reader.1.shards.retain(|shard, _| self.shards.contains_key(shard));
                    let bytes_max = match usize::try_from(throttle.bytes_per_second / 8) {
                        Ok(bytes) if throttle.bytes_per_second > 0 => bytes.clamp(1, STEP_BYTES),
                        _ => STEP_BYTES,
                    };
                    step = Some(spawn_blocking(move || read(reader, held, bytes_max)));
                }
                _ = head.changed() => {}
            }
        }
        Ok(())
    }

    /// Asks for the positions, and opens the log at the lowest.
    async fn begin(&mut self) -> Result<Option<Box<(Follower, Router)>>, String> {
        let Channel { source, origin, .. } = self.channel;
        let shards: Vec<ShardId> = self.shards.keys().copied().collect();
        let ask = |shard: &ShardId| self.client.call(*shard, &Call::Positions(*origin), Vec::new());
        let replies = join_all(shards.iter().map(ask)).await;
        let mut starts = BTreeMap::new();
        for (shard, reply) in shards.into_iter().zip(replies) {
            match self.positions(shard, reply) {
                Ok(positions) => {
                    self.shards.insert(shard, [positions.clone(), Vec::new()]);
                    starts.insert(shard, positions);
                }
                Err(trouble) => self.leave(shard, trouble),
            }
        }
        let Some(lowest) = starts.values().flatten().map(|position| position.stamp).min() else {
            return Ok(None);
        };
        for (shard, positions) in &starts {
            let stamp = positions.iter().map(|it| it.stamp).min().unwrap_or(lowest);
            let mut status = self.channel.status.borrow_mut();
            let status = status.shard(*shard);
            if stamp > status.stamp {
                (status.stamp, status.complete_at) = (stamp, time_of(stamp));
            }
        }
        let outlet = source.outlet(*origin, lowest).await?;
        let place = source.place.clone();
        let opened = spawn_blocking(move || Follower::open(&place, outlet.after)).await;
        let follower = opened.map_err(|error| error.to_string())??;
        // The marks of a sealed member may reach this log after they have reached the target.
        let newest = if self.channel.is_relay() { u64::MAX } else { outlet.newest };
        let router = Router::new(*origin, starts, follower.after() > outlet.after, newest)?;
        Ok(Some(Box::new((follower, router))))
    }

    fn positions(
        &self,
        shard: ShardId,
        reply: Result<Vec<u8>, Error>,
    ) -> Result<Vec<SlotPosition>, Trouble> {
        let held = |why: &dyn std::fmt::Display| Trouble::Held(format!("{shard} there: {why}"));
        let reply = reply.map_err(|error| held(&error))?;
        let Positions { receiver, mut positions } =
            serde_json::from_slice(&reply).map_err(|error| held(&error))?;
        if receiver != self.channel.target.member {
            return Err(held(&"it has the data of another member"));
        }
        positions.retain(|it| it.slots.start < it.slots.end);
        positions.sort_by_key(|it| it.slots);
        if positions.is_empty() {
            return Err(held(&"none of its slots takes the writes of this region yet"));
        }
        Ok(positions)
    }

    /// Has the master refuse writes as soon as the target turns out to have writes that the log has lost.
    async fn report_loss(&self, routed: &Routed) {
        if !self.channel.is_relay() && routed.lost.iter().any(|(_, why)| *why == DIVERGED) {
            // The next session finds the loss again. An older master learns of it from the config servers.
            _ = self.channel.source.send(&Call::WentBack(self.channel.origin)).await;
        }
    }

    fn send(&mut self, routed: Routed) {
        let call = Call::Merge { is_relayed: self.channel.is_relay() };
        for parcel in routed.parcels {
            let Some([_, last]) = self.shards.get_mut(&parcel.shard) else { continue };
            *last = parcel.last;
            let (shard, bytes) = (parcel.shard, parcel.bytes.len());
            self.bytes += bytes;
            self.channel.throttle.count(bytes);
            let sent = Sent::Merge { shard, bytes, writes: parcel.writes, written: parcel.written };
            self.sent.push_back((sent, Some(self.client.call(shard, &call, parcel.bytes))));
        }
        routed.lost.into_iter().for_each(|(shard, why)| self.leave(shard, Trouble::Lost(why)));
        if let Some((stamp, time)) = routed.marked {
            self.is_streaming &= base::clock::unix_ms() < time.plus_ms(STREAMING_LAG_MS_MAX);
            self.sent.push_back((Sent::Mark { stamp, time }, None));
        }
    }

    fn check(&mut self) {
        let call = Call::Positions(self.channel.origin);
        for (&shard, [_, last]) in &self.shards {
            let pending = self.client.call(shard, &call, Vec::new());
            self.sent.push_back((Sent::Check { shard, expected: last.clone() }, Some(pending)));
        }
    }

    fn take_reply(&mut self, reply: Result<Vec<u8>, Error>) {
        match self.sent.pop_front().expect("a reply is to the first call").0 {
            Sent::Merge { shard, bytes, writes, .. } => {
                self.bytes -= bytes;
                assert!(
                    self.bytes == 0 || !self.sent.is_empty(),
                    "the window counts only calls in flight"
                );
                let held = |why: String| Trouble::Held(format!("{shard} there: {why}"));
                let merged = reply.map_err(|error| error.to_string()).and_then(|reply| {
                    serde_json::from_slice::<Merged>(&reply).map_err(|error| error.to_string())
                });
                match merged.map(|merged| merged.hold) {
                    Ok(None) if self.shards.contains_key(&shard) => {
                        let mut status = self.channel.status.borrow_mut();
                        status.sent_ops += writes;
                        status.sent_bytes += bytes as u64;
                        status.shard(shard).trouble = None;
                    }
                    Ok(None) => {}
                    Ok(Some(hold)) => self.leave(shard, held(hold.reason)),
                    Err(why) => self.leave(shard, held(why)),
                }
            }
            Sent::Check { shard, expected } => {
                let Some([start, _]) = self.shards.get(&shard) else { return };
                match self.positions(shard, reply) {
                    Ok(now) if is_as_expected(&now, start, &expected) => {}
                    Ok(_) => self.leave(shard, Trouble::Moved),
                    Err(trouble) => self.leave(shard, trouble),
                }
            }
            Sent::Mark { stamp, time } => {
                let mut status = self.channel.status.borrow_mut();
                for shard in self.shards.keys() {
                    let status = status.shard(*shard);
                    if stamp >= status.stamp {
                        (status.stamp, status.complete_at) = (stamp, time);
                    }
                }
            }
        }
    }

    fn leave(&mut self, shard: ShardId, trouble: Trouble) {
        if self.shards.remove(&shard).is_some() {
            self.channel.give_back(shard, trouble);
        }
    }

    fn publish(&self) {
        let (mut in_flight, mut waiting) = (InFlight::default(), BTreeSet::new());
        for (sent, _) in &self.sent {
            if let Sent::Merge { shard, bytes, writes, written } = sent {
                waiting.insert(*shard);
                in_flight.writes += writes;
                in_flight.bytes += written.map_or(0, |_| *bytes as u64);
                in_flight.oldest = in_flight.oldest.or(*written);
            }
        }
        let mut status = self.channel.status.borrow_mut();
        status.in_flight.insert(self.number, in_flight);
        let is_sending = self.channel.source.head.borrow().held > 0;
        for shard in self.shards.keys() {
            let status = status.shard(*shard);
            status.is_streaming = self.is_streaming && is_sending;
            // A shard that needs nothing of this log proves nothing by a merge.
            if status.is_streaming && !waiting.contains(shard) {
                status.trouble.take_if(|(trouble, _)| matches!(trouble, Trouble::Held(_)));
            }
        }
    }
}

/// Waits for the reply to the oldest call. It may be cancelled.
async fn first_reply(sent: &mut VecDeque<(Sent, Option<Pending>)>) -> Result<Vec<u8>, Error> {
    match sent.front_mut() {
        Some((_, Some(pending))) => pending.await,
        Some((_, None)) => Ok(Vec::new()),
        None => std::future::pending().await,
    }
}

/// One step through the log.
fn read(mut reader: Box<(Follower, Router)>, held: u64, bytes_max: usize) -> Step {
    let (follower, router) = &mut *reader;
    let (mut pushed, mut records) = (Ok(()), 0);
    let read = follower.read(held, &mut |record| {
        debug_assert!(record.head.opid.get() <= held, "nothing is sent that a failover could lose");
        if pushed.is_ok() {
            pushed = router.push(record);
        }
        records += 1;
        let has_room = router.routed.bytes < bytes_max && records < STEP_RECORDS;
        if pushed.is_ok() && has_room { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    (reader, read.and(pushed))
}

/// Whether a shard has gained no slot since the start, and has lost no batch.
fn is_as_expected(now: &[SlotPosition], start: &[SlotPosition], sent: &[SlotPosition]) -> bool {
    let shared = |one: &SlotPosition, other: &SlotPosition| {
        let start = one.slots.start.max(other.slots.start);
        usize::from(one.slots.end.min(other.slots.end).saturating_sub(start))
    };
    now.iter().all(|now| {
        let known: usize = start.iter().map(|start| shared(now, start)).sum();
        let is_kept = |before: &SlotPosition| shared(now, before) == 0 || now.stamp >= before.stamp;
        known == shared(now, now) && start.iter().chain(sent).all(is_kept)
    })
}
