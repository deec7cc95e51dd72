//! The shard's part in a global instance: a master follows its order, ends batches, and answers calls.
//! The design is in `docs/internals/design/regions.md`, and the stamps themselves are in the keyspace.

mod calls;
mod copy;
mod past;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use base::{SlotSet, Tick, UnixMs};
use merge::{Member, Membership, Mode, Note, Region, Stamp};
use past::Past;
use protocol::global::{
    Conflict, MemberId, NodeOrder, NodeProgress, Origin, PeerOrder, PeerProgress, PeerStep,
    WriteMode,
};
use transactions::PAUSE_MS;
use transactions::Pause;
use transactions::message::Regroup;

use crate::basics::clock::{Clock, monotonic_clock};
use crate::basics::pacer::ClientWatch;
use crate::data::keyspace::{Keyspace, ranges_of, slot_set};
use crate::roles::Replication;
use crate::transfers::moves::Moves;

/// Time between two marks (ms): after writes, after writes while the slots have many positions, and without writes.
const MARK_MS: u64 = 5;
const MARK_SCATTERED_MS: u64 = 100;
const HEARTBEAT_MS: u64 = 1000;
/// With more ranges of slots than this, a mark is large.
const RANGES_FEW: usize = 16;
/// Time between two rounds of forgetting stamps (ms), and the keys that one turn visits.
const COLLECT_MS: u64 = 500;
const COLLECT_KEYS: usize = 1024;
/// A round over more keys than this is costly, so the next round waits longer (ms).
const STAMPED_KEYS_FEW: usize = 10_000;
const COLLECT_MANY_MS: u64 = 2000;
/// The pause after key groups could not be dissolved (ms).
const DISSOLVE_AGAIN_MS: u64 = 10_000;
/// The name under which the log is kept for other regions.
const CONSUMER: &str = "regions";

#[derive(Debug, Default)]
pub(crate) struct Regions {
    order: Option<NodeOrder>,
    /// This process was given an order, if only that the instance is not global.
    is_ordered: bool,
    /// The version of the order whose steps are in the log, and the newest op then.
    followed: Option<(u64, u64)>,
    past: Past,
    /// The system's time when this process first knew that it is a part of a region.
    first_seen: Option<UnixMs>,
    load_clients: ClientWatch,
    marked_at: Tick,
    collect_at: Tick,
    dissolve_at: Tick,
    rest: Option<Duration>,
    merged_writes: u64,
    conflicts: VecDeque<Conflict>,
    conflict_counts: BTreeMap<MemberId, u64>,
    set_aside: u64,
    set_aside_file: Option<String>,
    set_aside_flushes: BTreeSet<(UnixMs, Option<u16>)>,
}

fn member_of(id: MemberId) -> Option<Member> {
    Some(Member { region: Region::new(id.region)?, timeline: id.timeline })
}

fn id_of(member: Member) -> MemberId {
    MemberId { region: member.region.get(), timeline: member.timeline }
}

/// The slots that the shard has by its log.
fn own_slots(keys: &Keyspace) -> SlotSet {
    keys.marked_slots().filter(|_| keys.is_sharded()).cloned().unwrap_or_else(SlotSet::all)
}

impl Regions {
    pub(crate) fn receive_order(&mut self, order: Option<NodeOrder>, keys: &mut Keyspace) {
        if let (Some(order), Some(global)) = (&order, keys.global_mut()) {
            global.receipts.retain(|receipt| {
                order.peers.iter().any(|peer| peer.member == id_of(receipt.member()))
            });
            global.unconfirmed.take_if(|stamp| order.confirmed >= Some(stamp.bits()));
        }
        // A new join counts its own values. A join that begins again goes on counting.
        let is_joining = |order: &NodeOrder| order.origin != Origin::Established;
        if order.as_ref().is_some_and(is_joining) && !self.order.as_ref().is_some_and(is_joining) {
            (self.set_aside, self.set_aside_file) = (0, None);
        }
        (self.order, self.is_ordered) = (order, true);
        self.set_mode(keys);
    }

    pub(crate) fn version(&self) -> Option<u64> {
        self.is_ordered.then(|| self.order.as_ref().map_or(0, |order| order.version))
    }

    #[inline]
    pub(crate) fn is_active(&self, keys: &Keyspace) -> bool {
        self.order.is_some() || keys.is_global()
    }

    /// How long the executor may wait before it looks here again.
    #[inline]
    pub(crate) fn patience(&self) -> Duration {
        self.rest.unwrap_or(Duration::MAX)
    }

    fn set_mode(&self, keys: &mut Keyspace) {
        let (Some(order), Some(global)) = (&self.order, keys.global_mut()) else { return };
        global.read_only.clear();
        global.read_only.extend(order.read_only.iter().copied().filter_map(member_of));
        global.shard.patched_min =
            if order.sends_patches { merge::PATCHED_BYTES_MIN } else { usize::MAX };
        global.has_old_data = self.past.is_lost();
        global.mode = match order.mode {
            WriteMode::Writable if global.has_old_data => Mode::ReadOnly,
            WriteMode::Writable => Mode::Writable,
            WriteMode::ReadOnly => Mode::ReadOnly,
            WriteMode::ClockOff => Mode::ClockOff,
        };
    }

    /// `may_write`: this node is a master whose log may grow.
    pub(crate) fn poll(
        &mut self,
        keys: &mut Keyspace,
        moves: &Moves,
        clock: &mut Clock,
        may_write: bool,
        now: Tick,
    ) {
        self.rest = None;
        if may_write && self.is_ordered {
            self.follow_order(keys);
            lift_fences(keys, moves);
            if !matches!(self.past, Past::Lost(_)) {
                self.mark(keys, now);
            }
        } else if keys.is_replica() {
            self.followed = None;
        }
        self.set_mode(keys);
        if now < self.collect_at {
            return;
        }
        let times = keys.times();
        let Some(global) = keys.global_mut() else { return };
        if !global.shard.collect(COLLECT_KEYS) {
            self.rest = Some(Duration::from_millis(1));
            return;
        }
        let is_few = global.shard.stamped_keys() <= STAMPED_KEYS_FEW;
        let pause_ms = if is_few { COLLECT_MS } else { COLLECT_MANY_MS };
        self.collect_at = now.plus_ms(pause_ms);
        // Regions exchange deadlines as they are, so all need the system's time.
        if may_write && global.is_time_confirmed(times) {
            clock.shed_lead(pause_ms);
        }
        let needed_after = global.place_before(Stamp::ZERO).op;
        if let Some(log) = keys.log().map(binlog::Appender::log)
            && let Err(error) = log.place_named(
                CONSUMER,
                log.history().position(needed_after.min(log.position().opid)),
            )
        {
            tracing::warn!(%error, "the log is not kept for other regions");
        }
    }

    fn follow_order(&mut self, keys: &mut Keyspace) {
        let Some(order) = &self.order else {
            keys.write_timeline(&Note::End);
            keys.log().map(|log| log.log().leave_named(CONSUMER));
            return;
        };
        let Some(member) = member_of(order.member) else { return };
        let present = keys.global().map(|global| global.shard.member());
        if present != Some(member) {
            let own = own_slots(keys);
            let is_outdated = present.is_some_and(|present| present.timeline > member.timeline)
                && order.origin == Origin::Return;
            // A shard that has lost its stamps needs a timeline without slots to refuse writes of shared keys.
            let must_refuse = present.is_none() && order.mode != WriteMode::Writable;
            let is_unstamped = order.origin == Origin::Established && !own.is_empty();
            if is_outdated || is_unstamped && !must_refuse {
                return;
            }
            // Regions exchange keys by their plain slots.
            if !keys.grouping().is_empty() {
                return self.dissolve_groups(keys);
            }
            // The redo data of a part fits only the timeline in which the part began.
            let table = &mut keys.transactions.table;
            if table.has_parts() {
                return table.pause(Pause::Parts, monotonic_clock().plus_ms(PAUSE_MS));
            }
            let patterns = order.keys.iter().map(String::as_bytes).collect();
            keys.begin_command();
            // The open batch belongs to the timeline that ends.
            keys.with_global(|global, writer| {
                let now = writer.now;
                global.shard.mark(writer, now)
            });
            keys.write_timeline(&Note::Begin {
                member,
                patterns,
                // A join that begins again has copied keys, which it must not bring as its own.
                is_return: matches!(order.origin, Origin::Return | Origin::Join),
            });
            for slots in ranges_of(&own).into_iter().filter(|_| order.origin == Origin::Found) {
                keys.with_global(|global, writer| {
                    global.shard.change_membership(writer, Membership::Found(slots))
                });
            }
            keys.end_command();
            self.followed = None;
        }
        let mut has_written = false;
        for peer in &order.peers {
            // A member may be sealed before its admission has reached this shard.
            if peer.step == PeerStep::Sealed {
                has_written |= follow_step(keys, PeerOrder { step: PeerStep::Admitted, ..*peer });
            }
            has_written |= follow_step(keys, *peer);
        }
        if has_written || self.followed.is_none_or(|(version, _)| version != order.version) {
            self.followed = Some((order.version, keys.newest_op()));
        }
    }

    /// Dissolves the key groups that an instance has kept from the cluster edition. In that edition the proxies do so.
    fn dissolve_groups(&mut self, keys: &mut Keyspace) {
        let began = monotonic_clock();
        if keys.is_sharded() || keys.transactions.table.has_parts() || began < self.dissolve_at {
            return;
        }
        let pause_ms = match keys.dissolve_groups() {
            Ok(()) => Regroup::rest_ms(monotonic_clock().ms_since(began)),
            Err(failure) => {
                tracing::error!(
                    ?failure,
                    "this region cannot begin, because its key groups cannot be dissolved"
                );
                DISSOLVE_AGAIN_MS
            }
        };
        self.dissolve_at = monotonic_clock().plus_ms(pause_ms);
        self.rest = Some(Duration::from_millis(pause_ms));
    }

    fn mark(&mut self, keys: &mut Keyspace, now: Tick) {
        let Some(global) = keys.global() else { return };
        let ranges =
            global.shard.progress().filter(|(_, it)| !it.is_fenced).take(RANGES_FEW + 1).count();
        let pause_ms = match ranges {
            0 => return,
            _ if global.writes == global.newest_mark().writes => HEARTBEAT_MS,
            1..=RANGES_FEW => MARK_MS,
            _ => MARK_SCATTERED_MS,
        };
        let left_ms = pause_ms.saturating_sub(now.ms_since(self.marked_at));
        if left_ms > 0 {
            self.rest = Some(Duration::from_millis(left_ms));
            return;
        }
        self.marked_at = now;
        keys.with_global(|global, writer| {
            // A wrong clock must not get into a mark.
            global.shard.mode = global.mode;
            let now = writer.now;
            global.shard.mark(writer, now);
            global.shard.mode = Mode::Writable;
        });
    }

    pub(crate) fn report(&self, keys: &Keyspace, role: &Replication) -> Option<Box<NodeProgress>> {
        let global = keys.global()?;
        let (shard, own) = (&global.shard, own_slots(keys));
        let held = self.followed.filter(|(_, op)| keys.is_held(*op, |op| role.is_held_by_set(op)));
        let mut peers = BTreeMap::<MemberId, PeerProgress>::new();
        for (slots, progress) in shard.progress() {
            for peer in &progress.peers {
                let (member, received) = (id_of(peer.member), peer.received.bits());
                let conflicts = self.conflict_counts.get(&member).copied().unwrap_or(0);
                let known = peers.entry(member).or_insert(PeerProgress {
                    member,
                    received,
                    sealed: None,
                    conflicts,
                });
                known.received = known.received.min(received);
                if peer.is_sealed && held.is_some() {
                    known
                        .sealed
                        .get_or_insert_default()
                        .push(calls::position(&slots, peer.received));
                }
            }
        }
        let global_slots =
            own.len() - copy::missing(&own, shard).map(|slots| slots.len()).sum::<usize>();
        let marked = global.newest_mark().stamp;
        Some(Box::new(NodeProgress {
            member: id_of(shard.member()),
            held_version: held.map_or(0, |(version, _)| version),
            slots: own.len() as u16,
            global_slots: global_slots as u16,
            is_join_confirmed: shard.progress().all(|(_, progress)| progress.is_join_confirmed()),
            marked: marked.bits(),
            stable: global.stable().bits(),
            is_drained: global.stable() >= marked,
            kept_log_bytes: keys
                .log()
                .map_or(0, |log| log.log().bytes_behind(global.place_before(Stamp::ZERO).op)),
            unconfirmed: global.unconfirmed.map(Stamp::bits),
            peers: peers.into_values().collect(),
            read_only: self.order.as_ref().map(|order| order.read_only.clone()),
            has_patches: shard.has_patches(),
            stamped_keys: shard.stamped_keys() as u64,
            stamp_bytes: shard.stamp_bytes() as u64,
            merged_writes: self.merged_writes,
            conflicts: self.conflict_counts.values().sum(),
            set_aside: self.set_aside,
            set_aside_file: self.set_aside_file.clone(),
            refusal: role.refuse_write(monotonic_clock()).map(|error| error.to_string()),
            doubt: self.past.doubt(),
        }))
    }
}

/// Takes the step for a peer unless all slots have taken it. Returns whether it has written a note.
fn follow_step(keys: &mut Keyspace, PeerOrder { member, step }: PeerOrder) -> bool {
    let (Some(member), Some(global)) = (member_of(member), keys.global()) else { return false };
    let is_retired = global.receipts.iter().any(|receipt| receipt.member() == member);
    let is_due = global.shard.progress().any(|(_, progress)| match step {
        PeerStep::Admitted => {
            !is_retired
                && member.region != global.shard.member().region
                && progress.peers.iter().all(|peer| peer.member.region != member.region)
        }
        PeerStep::Sealed => progress.peer(member).is_some_and(|peer| !peer.is_sealed),
        PeerStep::Retired => progress.peer(member).is_some(),
    });
    if is_due {
        keys.with_global(|global, writer| {
            let change = match step {
                PeerStep::Admitted => Membership::Admit(member),
                PeerStep::Sealed => Membership::Seal(member),
                PeerStep::Retired => {
                    let receipt = global.shard.receipt(member);
                    global.keep_receipt(writer, receipt);
                    Membership::Retire(member)
                }
            };
            global.shard.change_membership(writer, change);
        });
    }
    is_due
}

/// After a move: slots that have stayed go on, and those that have left are forgotten.
fn lift_fences(keys: &mut Keyspace, moves: &Moves) {
    let fenced = keys.global().into_iter().flat_map(|global| global.shard.progress());
    let fenced: Vec<_> = fenced.filter(|(_, it)| it.is_fenced).map(|(slots, _)| slots).collect();
    for slots in fenced {
        let set = slot_set(&slots);
        if !moves.is_handing_over(&set) {
            let is_own = own_slots(keys).meets(&set);
            keys.with_global(|global, writer| match is_own {
                true => global.shard.fence(writer, slots, false),
                false => global.shard.release(writer, slots),
            });
        }
    }
}
