//! Zones: instances in two data centres, and the planned moves of their masters between the two.

use base::{NodeId, ShardId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ValidationError, is_name};

/// The two zones of an instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ZonePair {
    /// Has the masters.
    pub home: String,
    /// Has a full copy.
    pub standby: String,
}

impl ZonePair {
    /// Reads the field `zones` of a request. `None`: the list is empty.
    pub fn parse(zones: &[String]) -> Result<Option<ZonePair>, ValidationError> {
        match zones {
            [] => Ok(None),
            [home, standby] if home != standby && is_name(home) && is_name(standby) => {
                Ok(Some(ZonePair { home: home.clone(), standby: standby.clone() }))
            }
            _ => Err(ValidationError::Zones),
        }
    }
}

/// One zone: its hosts, its processes, and the consequence of its loss.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ZoneStatus {
    pub name: String,
    pub hosts: Vec<String>,
    /// The hosts that do not report.
    pub silent_hosts: Vec<String>,
    /// The config servers with a vote.
    pub voters: usize,
    pub masters: usize,
    pub replicas: usize,
    pub proxies: usize,
    /// The other zones have a majority of the config servers, so the loss of this zone needs no operator.
    pub is_majority_elsewhere: bool,
    /// A config server runs outside of this zone. Without one, no other zone can take over.
    pub is_server_elsewhere: bool,
    /// The masters of this zone stay in their standby zones until a failback.
    pub is_failed_over: bool,
    /// The instances that have a shard whose in-sync copies are all in this zone.
    pub only_copy_of: Vec<String>,
}

/// Body of a zone's failover or failback.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SwitchZones {
    /// Only return the plan.
    #[serde(default)]
    pub dry_run: bool,
    /// Where a master is lost and no replica is in sync, promote the replica that lags least.
    #[serde(default)]
    pub accept_data_loss: bool,
}

/// The masters that a failover or failback moves.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ZonePlan {
    pub moves: Vec<ZoneMove>,
    /// The ID of the operation, whose result is a text. `None` in a dry run.
    pub operation: Option<u64>,
}

/// The plan for one shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ZoneMove {
    pub instance: String,
    pub shard: ShardId,
    /// The zone that gets the master.
    pub zone: String,
    pub way: ZoneWay,
    /// The best copy in that zone.
    pub node: Option<NodeId>,
    /// The ops that the copy lacks. A master that is cut off may have written more since it was last heard of.
    pub lag_ops: u64,
    /// The age of the oldest of these ops.
    pub lag_ms: u64,
}

/// How the master of a shard gets into a zone.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ZoneWay {
    /// The master is there already.
    Stays,
    /// The master hands over when the copy has caught up. No write is lost.
    Switchover,
    /// The master is lost, and an in-sync replica takes over in any case. The durability of the instance bounds the loss.
    Failover,
    /// The master is lost and no replica is in sync. The missing ops are lost.
    Forced,
    /// The zone has no usable copy yet.
    NoCopy,
}
