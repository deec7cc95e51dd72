//! Global instances: what nodes and channels are told, what they report, and the calls of `POLLUX GLOBAL`.
//!
//! ```text
//!   config server ─ ShardOrder ─> agent ─┬─ NodeOrder ─> each node of the shard ─ NodeProgress ─> config server
//!                                        └─ ChannelOrder ─> channels beside the master ─ ChannelState ─> config server
//!   channel ─ TLS ─> gateway of the other region ─ Call ─> master
//! ```
//!
//! `docs/internals/design/regions.md` explains the words. A stamp is a number here, which [`time_of`] turns into a time.

use base::UnixMs;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most regions of one global instance.
pub const REGIONS_MAX: u8 = 16;

/// The time in a stamp.
pub fn time_of(stamp: u64) -> UnixMs {
    UnixMs(stamp >> 20)
}

/// A region from one join until its removal.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, JsonSchema,
)]
pub struct MemberId {
    /// Below [`REGIONS_MAX`].
    pub region: u8,
    /// Rises with each join under this number.
    pub timeline: u64,
}

/// The slots from `start` up to, but without, `end`.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
)]
pub struct SlotRange {
    pub start: u16,
    pub end: u16,
}

/// All that an agent is told about one shard of a global instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShardOrder {
    /// For every node of the shard.
    pub node: NodeOrder,
    /// For the host of the master.
    pub channels: ChannelOrder,
}

/// The part of a shard in a global instance. A master follows it; a replica keeps it for a failover.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeOrder {
    /// Rises with each change of this order.
    pub version: u64,
    /// With another member than before, the master begins a new timeline, as `origin` says.
    pub member: MemberId,
    pub origin: Origin,
    /// Patterns of the shared keys. Empty: all keys.
    pub keys: Vec<String>,
    pub mode: WriteMode,
    /// The other members. Only the step `Retired` ends a membership, because a new master's order may be older than its log.
    /// The receipt of a member that is missing here is dropped.
    pub peers: Vec<PeerOrder>,
    /// The peers whose clients do not write, so that no expiry waits for them.
    /// The list is filled in when the order is sent. It is not stored, and `version` does not cover it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read_only: Vec<MemberId>,
    /// [`NodeProgress::unconfirmed`], once that stamp is stable in all shards of the region.
    /// The config server sets this field when it sends the order. The field is not stored, and `version` does not cover it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmed: Option<u64>,
    /// All regions read patches, so a change inside a long value is sent without the rest of the value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sends_patches: bool,
}

/// How the slots of a shard become global.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Origin {
    /// With their data, as the first region.
    Found,
    /// By a copy. The region then writes the keys that only it had.
    Join,
    /// By a copy alone: the region was restored from a backup, or is read-only.
    Replace,
    /// By a copy. The region then writes again what the others had not received of its earlier timeline.
    Return,
    /// All slots were global already. A master that has no stamps reports that, and makes no slot global.
    Established,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum WriteMode {
    #[default]
    Writable,
    ReadOnly,
    ClockOff,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PeerOrder {
    pub member: MemberId,
    pub step: PeerStep,
}

#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum PeerStep {
    Admitted,
    /// Its writes are taken only from other members.
    Sealed,
    /// It no longer counts. The shard keeps a receipt of its writes for its return.
    Retired,
}

/// What a node reports of its part. Absent if the node has no stamps.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeProgress {
    /// The member in the node's data.
    pub member: MemberId,
    /// The newest order whose steps the in-sync set holds. 0 on a replica.
    pub held_version: u64,
    /// The slots that the shard serves, and how many of them are global.
    pub slots: u16,
    pub global_slots: u16,
    /// All members have the writes that this shard copied when it joined.
    pub is_join_confirmed: bool,
    /// The stamp of the shard's newest mark.
    pub marked: u64,
    /// Every member has all writes up to this stamp, in all slots of the shard.
    pub stable: u64,
    /// No member needs the log of this shard any more. Only a shard without slots can say so for long.
    pub is_drained: bool,
    /// The log that is kept for other regions (bytes).
    pub kept_log_bytes: u64,
    /// Up to this stamp the log has writes of slots that have left. The node keeps that log until [`NodeOrder::confirmed`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconfirmed: Option<u64>,
    pub peers: Vec<PeerProgress>,
    /// [`NodeOrder::read_only`] as the node has it. `None`: the node has no order, or is of 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_only: Option<Vec<MemberId>>,
    /// Patches may be unsettled, so a region that cannot read them must wait with its join.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_patches: bool,
    pub stamped_keys: u64,
    pub stamp_bytes: u64,
    /// Counted since the process began.
    pub merged_writes: u64,
    pub conflicts: u64,
    /// Values of this region that a join has replaced, and the file on the master's host that has them.
    pub set_aside: u64,
    pub set_aside_file: Option<String>,
    /// The error with which the node's role refuses writes now, such as for a lack of replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// Why the master takes no writes of shared keys, although its order allows them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<Doubt>,
}

/// A master's doubt that its data is the newest that this region has had.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// The master has started from its disk, and waits for the positions of the other members.
    Unchecked,
    /// Another member has later writes of this timeline than the master. The region must return as a new timeline.
    WentBack,
    /// The new timeline has begun, and the copy has not replaced all old data yet.
    Copying,
}

/// How far a shard has the writes of another member.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PeerProgress {
    pub member: MemberId,
    /// The lowest position among the slots.
    pub received: u64,
    /// Only for a sealed member: its positions, as the in-sync set holds them.
    pub sealed: Option<Vec<SlotPosition>>,
    pub conflicts: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SlotPosition {
    pub slots: SlotRange,
    pub stamp: u64,
}

/// The channels of one shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChannelOrder {
    pub access: GlobalAccess,
    pub own: MemberId,
    /// Where to send. A member that is missing here gets nothing.
    pub targets: Vec<Target>,
    /// Sealed members, whose writes are passed on to the targets.
    pub relayed: Vec<MemberId>,
    /// The member from which to copy the slots that are not global yet.
    pub donor: Option<Target>,
}

/// What opens the gateways of a global instance.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GlobalAccess {
    /// Random, and no secret.
    pub id: String,
    /// All members have it. It has nothing to do with the secret of a cluster.
    pub secret: String,
}

impl std::fmt::Debug for GlobalAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GlobalAccess").field("id", &self.id).finish_non_exhaustive()
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Target {
    pub member: MemberId,
    /// Its gateways, each `host:port`.
    pub gateways: Vec<String>,
    pub is_paused: bool,
    /// The share of this shard. 0: no limit.
    pub bytes_per_second: u64,
}

/// What the channel from one shard to one member reports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChannelState {
    pub to: MemberId,
    pub phase: ChannelPhase,
    /// The writes of this shard that the member has not merged: their number, their size, and the age of the oldest.
    pub lag_ops: u64,
    pub lag_bytes: u64,
    pub lag_ms: u64,
    /// Counted since the channel began. Heartbeats are no ops.
    pub sent_ops: u64,
    pub sent_bytes: u64,
    /// What holds the channel up, for users.
    pub held_by: Option<String>,
    /// Of the copy from this member: why it does not advance.
    pub copy_held_by: Option<String>,
}

impl ChannelState {
    /// A channel that has sent nothing, and does not lag.
    pub fn new(to: MemberId, phase: ChannelPhase) -> ChannelState {
        let (lag_ops, lag_bytes, lag_ms, sent_ops, sent_bytes) = (0, 0, 0, 0, 0);
        let (held_by, copy_held_by) = (None, None);
        ChannelState {
            to,
            phase,
            lag_ops,
            lag_bytes,
            lag_ms,
            sent_ops,
            sent_bytes,
            held_by,
            copy_held_by,
        }
    }
}

/// Later phases are worse.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum ChannelPhase {
    Streaming,
    CatchingUp,
    Paused,
    /// The member answers, and does not take the next batch.
    Held,
    Unreachable,
    /// Neither log nor archive has what the member needs next. This region must return as a new timeline.
    LogMissing,
}

/// `POLLUX GLOBAL <JSON of a call> [bytes]`. The reply is a bulk: JSON, unless the call says otherwise.
///
/// Only a master that serves answers, except to `Order`. Others reply with an error that begins with `TRYAGAIN`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Call {
    /// From the agent. `None`: the instance is not global, and a master drops its stamps. Replies `OK`.
    Order(Option<NodeOrder>),
    /// From a channel of this region. Replies [`Outlet`].
    Outlet {
        /// Whose batches the channel sends, and the lowest position of its receiver.
        origin: MemberId,
        position: u64,
    },
    /// Replies [`Positions`] in the writes of this member.
    Positions(MemberId),
    /// The bytes are batches, each after its length (`wire::varint::put_bytes`). Replies [`Merged`].
    Merge { is_relayed: bool },
    /// Copies some slots from the start of this range on, for a member that joins.
    /// The reply is bytes for `Load`, and waits as the reply to a write does.
    Copy { to: MemberId, slots: SlotRange },
    /// From this region. The bytes are a reply to `Copy`; without bytes nothing is loaded. Replies [`Loaded`].
    Load,
    /// Replies [`Digests`] of some slots from the start of this range on.
    Digests(SlotRange),
    /// Replies a list of [`KeyDigest`] for the shared keys of a slot.
    Keys { slot: u16 },
    /// The bytes are a key. Writes its value again, or its removal, so that all regions get it. Replies `OK`.
    Repair { db: u16 },
    /// Replies the newest conflicts as a list of [`Conflict`], oldest first.
    Conflicts,
    /// From a channel of this region, while [`Outlet::is_unchecked`]: all positions of a peer in this member's writes. Replies `OK`.
    Check { peer: MemberId, positions: Vec<SlotPosition> },
    /// From a channel of this region: a peer has writes of this member that the log lacks. Replies `OK`.
    WentBack(MemberId),
    /// Replies a list of [`Definition`]. The list is empty if the regions share only some keys.
    Definitions,
    /// From this region. The bytes are a reply to `Definitions`, and the master adds those that it lacks. Replies `OK`.
    Define,
}

impl Call {
    /// Whether a gateway passes this call on for another region.
    pub fn is_for_peers(&self) -> bool {
        !matches!(
            self,
            Call::Order(_)
                | Call::Outlet { .. }
                | Call::Load
                | Call::Check { .. }
                | Call::WentBack(_)
                | Call::Define
        )
    }
}

/// The part of a master's log that a channel may send.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Outlet {
    /// Reading may begin after this op: no batch above the position has a note at or before it.
    pub after: u64,
    /// The log has this op on disk, and every successor of the master has it.
    pub held: u64,
    /// The newest op.
    pub newest: u64,
    /// The writes that began in this shard after `after`: about their number and their bytes.
    pub ops: u64,
    pub bytes: u64,
    /// The stamp of the newest mark of the origin in this log.
    pub marked: u64,
    /// The master holds writes until it gets [`Call::Check`] for each peer.
    #[serde(default)]
    pub is_unchecked: bool,
}

/// A library of functions, a search index or an alias.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Definition {
    /// The database of an index or an alias. `None`: a library.
    pub db: Option<u16>,
    pub name: Vec<u8>,
    /// As the store has them.
    pub bytes: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Positions {
    /// The member in the receiver's data.
    pub receiver: MemberId,
    /// The global slots of the shard that count the member. Slots that are fenced for a move are left out.
    pub positions: Vec<SlotPosition>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Merged {
    /// The batches that were merged or skipped. The next one was held.
    pub batches: u64,
    pub writes: u64,
    pub hold: Option<Hold>,
}

/// Why a batch was not merged.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hold {
    /// Earlier batches are missing: ask for the positions, and go back.
    pub is_gap: bool,
    pub reason: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Loaded {
    /// The slots that the shard serves and that are not global yet.
    pub missing: Vec<SlotRange>,
    /// The most slots for the next copy. A load also rewrites the shard's own keys of these slots, while clients wait.
    pub slots_max: u16,
    /// The least time from the beginning of this load to the next load, µs. A master of 0.4.0 says nothing.
    #[serde(default)]
    pub period_us: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Digests {
    /// One for each slot from the start of the range on; at least one.
    pub digests: Vec<u64>,
    pub keys: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyDigest {
    pub db: u16,
    pub key: Vec<u8>,
    pub digest: u64,
    /// False: a write of the key is on its way, or its deadline has passed, so regions may differ.
    /// Such a key is listed even if it was removed.
    pub is_settled: bool,
}

/// A write of another region that lost. The texts are escaped and cut.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Conflict {
    pub at_ms: UnixMs,
    pub from: MemberId,
    pub db: u16,
    pub key: String,
    /// `string`, `hash`, ...
    pub kind: String,
    /// The field, the member or the ID. Empty for a string.
    pub element: String,
    pub lost: String,
    /// `None`: a removal has won.
    pub kept: Option<String>,
}
