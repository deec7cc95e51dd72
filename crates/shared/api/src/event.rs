//! Records of what happened and why. Each change of a master, and each refusal to make one, leaves an event
//! from which the decision can be understood without a log file.

use std::collections::BTreeMap;

use base::{Epoch, NodeId, Position, ShardId, UnixMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::drill::CutResult;

/// Something that happened. Config servers keep events for 90 days, and the leader has the newest 512 in its memory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Event {
    /// Grows by one with each event. After a restore of the config servers many numbers are left out.
    pub id: u64,
    /// When the event was committed.
    pub at_ms: UnixMs,
    pub kind: EventKind,
    /// What it is about, if it is about one.
    #[serde(default)]
    pub instance: Option<String>,
    #[serde(default)]
    pub shard: Option<ShardId>,
    /// One sentence.
    pub message: String,
    /// Of an event about a master: how it came to it.
    #[serde(default)]
    pub record: Option<MoveRecord>,
    /// It happened while this drill was under way, to what the drill concerns: no accident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<u64>,
    /// At the end of a drill that cuts the network: the result on each host.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cuts: BTreeMap<String, CutResult>,
}

impl Event {
    /// The message, and whether a drill is behind it.
    pub fn headline(&self) -> String {
        match self.drill {
            Some(drill) if drill != self.id => format!("{} (drill #{drill})", self.message),
            Some(_) | None => self.message.clone(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    InstanceCreated,
    InstanceDeleted,
    HostJoined,
    /// Hosts may join with a new token.
    HostInvited,
    /// A config server takes part from now on, or no longer.
    ServerAdded,
    ServerRemoved,
    /// The host is to be emptied, or takes nodes again.
    HostDraining,
    HostRemoved,
    /// A shard gets a node on another host, and gives one up; or an instance a proxy.
    NodeAdded,
    NodeRetired,
    /// What a person wants of a node or an instance is another from now on.
    Preferred,
    /// The first master of a new shard.
    MasterNamed,
    /// The master was lost and another node is master now.
    Failover,
    /// No node may become master; the shard is unavailable.
    FailoverRefused,
    SwitchoverStarted,
    Switchover,
    SwitchoverAborted,
    /// The master is to be replaced but may still be alive: it gets no lease any more.
    MasterSuspected,
    /// What an acknowledged write survives is another from now on.
    DurabilityChanged,
    InSyncAdded,
    InSyncRemoved,
    /// A former master set ops aside that no other node had.
    OpsDiscarded,
    /// The directory of a replica was found without its data; it fetches everything from its master.
    DataLost,
    /// A replica fetches everything from its master, since the log was not enough.
    FullSync,
    /// A comparison found that a replica does not hold what its master holds.
    DataDiffers,
    /// A later comparison found no difference.
    DataAgrees,
    /// The config servers were founded anew from a backup; then they find out who leads each shard.
    StateRestored,
    ShardSettled,
    /// A person provokes a failure; everything is as before; or something is still missing long after.
    DrillStarted,
    DrillEnded,
    DrillOverdue,
    /// A step of the change from one authority to another.
    AuthorityChanged,
    /// An instance gets another number of shards; it has them; slots on their way stay where they were.
    ScalingStarted,
    ScalingEnded,
    MoveGivenUp,
    /// An instance is to be of another edition; it is.
    ConversionStarted,
    ConversionEnded,
    /// A backup is in the store; something is wrong with backups, or is well again.
    BackupMade,
    BackupTrouble,
    /// A command has removed many keys at once.
    KeysRemoved,
    /// A deleted instance is back, or a restored one has taken the place of another.
    InstanceRestored,
    /// Something is wrong; it is well again.
    AlarmRaised,
    AlarmOver,
    /// A region of a global instance joins, leaves or is shut out, or its channels change.
    RegionChanged,
}

/// How a mastership moved, or why it could not.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MoveRecord {
    pub cause: Cause,
    /// The old master.
    pub from: Option<NodeId>,
    pub from_epoch: Epoch,
    /// The new master. `None`: refused or aborted.
    pub to: Option<NodeId>,
    pub to_epoch: Option<Epoch>,
    /// Why it was safe (or why not): the proof in words.
    pub decision: String,
    /// What was seen of each node of the shard.
    pub samples: Vec<Sample>,
    /// All nodes of the shard, each with the reason why it could become master, or could not.
    pub candidates: Vec<Candidate>,
    /// How long each step took, in order.
    pub timings: Vec<PhaseTiming>,
    /// Ops of the old master that the new history does not hold; `None` until the old master has come back.
    pub discarded_ops: Option<u64>,
}

impl MoveRecord {
    /// A record that names no nodes yet.
    pub fn new(cause: Cause, decision: String) -> MoveRecord {
        MoveRecord {
            cause,
            from: None,
            from_epoch: Epoch(0),
            to: None,
            to_epoch: None,
            decision,
            samples: Vec::new(),
            candidates: Vec::new(),
            timings: Vec::new(),
            discarded_ops: None,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// A new shard gets its first master.
    First,
    /// The process of the master is gone.
    ProcessDied,
    /// The master's executor does not answer.
    MasterHung,
    /// Nothing is heard of the master's host.
    HostSilent,
    /// The disk of the master is full, fails or hangs.
    DiskTrouble,
    /// A person asked for it.
    Requested,
    /// A person accepted the loss of data.
    Forced,
}

impl Cause {
    /// What is meant where none is named.
    pub fn requested() -> Cause {
        Cause::Requested
    }

    /// Whether the master hands over alive, with nothing lost: it goes on as a member of the in-sync set.
    pub fn is_switchover(self) -> bool {
        match self {
            Cause::Requested | Cause::DiskTrouble => true,
            Cause::First
            | Cause::ProcessDied
            | Cause::MasterHung
            | Cause::HostSilent
            | Cause::Forced => false,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Sample {
    pub node: NodeId,
    /// What was seen, in words.
    pub seen: String,
    /// How long ago it was seen when the decision was made; `None` = never.
    pub age_ms: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Candidate {
    pub node: NodeId,
    pub host: String,
    pub position: Option<Position>,
    pub lag_ms: Option<u64>,
    pub priority: u32,
    pub eligible: bool,
    /// Why (not).
    pub reason: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PhaseTiming {
    pub phase: String,
    pub ms: u64,
}
