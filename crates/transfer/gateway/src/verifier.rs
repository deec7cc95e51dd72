//! The verifier: compares two regions while they take writes, and repairs on request.
//!
//! ```text
//!   digests of all slots ─ differ ─> keys of these slots ─ settled, and differ ─> the same again later ─> named
//! ```
//!
//! Invariant: a comparison covers all slots, or is an error.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::Slot;
use futures_util::future::try_join;
use futures_util::{StreamExt as _, stream};
use protocol::global::{Call, Definition, Digests, GlobalAccess, KeyDigest, SlotRange};
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::client::{Client, ShardSlots};
use crate::reply::Error;

/// The most keys that one comparison names.
pub const DIFFERENCES_COUNT_MAX: usize = 10_000;
const RANGE_SLOTS: u16 = 256;
const CALLS_IN_FLIGHT: usize = 16;
/// A call is repeated while a master fails over or slots move.
const ATTEMPTS_COUNT_MAX: u32 = 10;
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Comparison {
    /// The shared keys of the first region.
    pub keys: u64,
    /// Keys that were being written, and so could not be judged.
    pub unsettled_keys: u64,
    pub differing_keys: u64,
    /// The first [`DIFFERENCES_COUNT_MAX`] of the differing keys.
    pub differences: Vec<Difference>,
    /// The libraries, indexes and aliases that differ, each with the database of an index or an alias.
    pub differing_definitions: BTreeSet<(Option<u16>, Vec<u8>)>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    pub db: u16,
    pub key: Vec<u8>,
    /// Whether the first region has the key, and whether the second has. If both have, the values differ.
    pub is_here: bool,
    pub is_there: bool,
}

/// Compares the regions that have these gateways.
pub async fn compare(
    access: &GlobalAccess,
    here: &[String],
    there: &[String],
) -> Result<Comparison, Error> {
    let (here, there) = try_join(Side::open(access, here), Side::open(access, there)).await?;
    let (here, there) = (&here, &there);
    let (mut comparison, mut slots) = (Comparison::default(), Vec::new());
    let mut ranges = stream::iter(0..Slot::COUNT as u16 / RANGE_SLOTS)
        .map(|index| async move {
            let start = index * RANGE_SLOTS;
            try_join(here.digests(start), there.digests(start)).await.map(|both| (start, both))
        })
        .buffered(CALLS_IN_FLIGHT / 4);
    while let Some(range) = ranges.next().await {
        let (start, (ours, theirs)) = range?;
        comparison.keys += ours.keys;
        let pairs = (start..).zip(ours.digests.iter().zip(&theirs.digests));
        slots.extend(pairs.filter(|(_, (ours, theirs))| ours != theirs).map(|(slot, _)| slot));
    }
    let mut judged =
        stream::iter(slots).map(|slot| judge(here, there, slot)).buffered(CALLS_IN_FLIGHT);
    while let Some(slot) = judged.next().await {
        let (unsettled, differences) = slot?;
        comparison.unsettled_keys += unsettled;
        comparison.differing_keys += differences.len() as u64;
        let room = DIFFERENCES_COUNT_MAX - comparison.differences.len();
        comparison.differences.extend(differences.into_iter().take(room));
    }
    if let (Some(ours), Some(theirs)) = try_join(here.definitions(), there.definitions()).await? {
        let sets = || ours.iter().chain(&theirs);
        let differing = sets().flatten().filter(|it| !sets().all(|set| set.contains(it)));
        comparison.differing_definitions = differing.map(|it| (it.db, it.name.clone())).collect();
    }
    Ok(comparison)
}

/// Has the region with these gateways write the keys again, so that all regions get its values. Returns their number.
pub async fn repair(
    access: &GlobalAccess,
    gateways: &[String],
    differences: &[Difference],
) -> Result<u64, Error> {
    let side = &Side::open(access, gateways).await?;
    let mut calls = stream::iter(0..differences.len())
        .map(|index| async move {
            let Difference { db, key, .. } = &differences[index];
            side.call(Slot::of(key).get(), |_| Call::Repair { db: *db }, key).await
        })
        .buffered(CALLS_IN_FLIGHT);
    while let Some(reply) = calls.next().await {
        reply?;
    }
    Ok(differences.len() as u64)
}

/// Keys by database and name, each with its digest in both regions.
type Pairs = BTreeMap<(u16, Vec<u8>), [Option<u64>; 2]>;

/// The number of keys of a slot that cannot be judged, and the keys that differ in the same way at two looks.
async fn judge(here: &Side, there: &Side, slot: u16) -> Result<(u64, Vec<Difference>), Error> {
    let (unsettled, first) = look(here, there, slot).await?;
    if first.is_empty() {
        return Ok((unsettled, Vec::new()));
    }
    let (mut unsettled, second) = look(here, there, slot).await?;
    let mut differences = Vec::new();
    for (name, pair) in second {
        if first.get(&name) == Some(&pair) {
            let ((db, key), [is_here, is_there]) = (name, pair.map(|digest| digest.is_some()));
            differences.push(Difference { db, key, is_here, is_there });
        } else {
            unsettled += 1;
        }
    }
    Ok((unsettled, differences))
}

/// The number of unsettled keys of a slot, and the settled keys that differ.
async fn look(here: &Side, there: &Side, slot: u16) -> Result<(u64, Pairs), Error> {
    let lists = try_join(here.keys(slot), there.keys(slot)).await?;
    let (mut pairs, mut unsettled) = (Pairs::new(), BTreeSet::new());
    for (side, list) in [lists.0, lists.1].into_iter().enumerate() {
        for KeyDigest { db, key, digest, is_settled } in list {
            if is_settled {
                pairs.entry((db, key)).or_default()[side] = Some(digest);
            } else {
                unsettled.insert((db, key));
            }
        }
    }
    pairs.retain(|name, pair| pair[0] != pair[1] && !unsettled.contains(name));
    Ok((unsettled.len() as u64, pairs))
}

/// One of the two regions.
struct Side {
    client: Client,
    shards: Mutex<Vec<ShardSlots>>,
}

impl Side {
    async fn open(access: &GlobalAccess, gateways: &[String]) -> Result<Side, Error> {
        let client = Client::connect(access, gateways).await?;
        let shards = Mutex::new(client.shards().await?);
        Ok(Side { client, shards })
    }

    /// The digests of [`RANGE_SLOTS`] slots.
    async fn digests(&self, first: u16) -> Result<Digests, Error> {
        let (mut all, last) = (Digests { digests: Vec::new(), keys: 0 }, first + RANGE_SLOTS);
        while all.digests.len() < usize::from(RANGE_SLOTS) {
            let start = first + all.digests.len() as u16;
            let call = |end: u16| Call::Digests(SlotRange { start, end: end.min(last) });
            let some: Digests = parse(&self.call(start, call, &[]).await?)?;
            if !(1..=usize::from(last - start)).contains(&some.digests.len()) {
                return Err(Error::Refused("a master sent a wrong number of digests".to_owned()));
            }
            all.digests.extend(some.digests);
            all.keys += some.keys;
        }
        Ok(all)
    }

    /// The definitions of each shard. `None`: the region is too old to tell them.
    async fn definitions(&self) -> Result<Option<Vec<BTreeSet<Definition>>>, Error> {
        let (shards, mut sets) = (self.shards.lock().await.clone(), Vec::new());
        for slot in shards.iter().filter_map(|it| it.slots.iter().next()) {
            match self.call(slot.get(), |_| Call::Definitions, &[]).await {
                Err(error) if error.is_unknown_call() => return Ok(None),
                reply => sets.push(parse(&reply?)?),
            }
        }
        Ok(Some(sets))
    }

    async fn keys(&self, slot: u16) -> Result<Vec<KeyDigest>, Error> {
        parse(&self.call(slot, |_| Call::Keys { slot }, &[]).await?)
    }

    /// Calls the shard that has a slot. `call` is given the first later slot that the shard does not have.
    async fn call(
        &self,
        slot: u16,
        call: impl Fn(u16) -> Call,
        bytes: &[u8],
    ) -> Result<Vec<u8>, Error> {
        let slot = Slot::new(slot).expect("the verifier asks only for slots that exist");
        let mut attempts = 0;
        loop {
            let pending =
                self.shards.lock().await.iter().find(|it| it.slots.contains(slot)).map(|it| {
                    let end = it.slots.first_missing(slot).map_or(Slot::COUNT as u16, Slot::get);
                    self.client.call(it.shard, &call(end), bytes.to_vec())
                });
            let reply = match pending {
                Some(pending) => pending.await,
                None => Err(Error::Refused(format!("no shard has slot {}", slot.get()))),
            };
            attempts += 1;
            let may_pass = matches!(&reply, Err(it @ Error::Refused(_)) if !it.is_unknown_call());
            if !may_pass || attempts == ATTEMPTS_COUNT_MAX {
                return reply;
            }
            sleep(PAUSE).await;
            let shards = self.client.shards().await?;
            *self.shards.lock().await = shards;
        }
    }
}

fn parse<T: DeserializeOwned>(reply: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(reply)
        .map_err(|error| Error::Refused(format!("the reply is not readable: {error}")))
}
