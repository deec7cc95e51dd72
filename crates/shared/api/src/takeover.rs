//! The takeover: one zone goes on alone after the loss of the zone that had most of the config servers.

use base::{NodeId, ShardId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Body of `POST /v1/takeover` and of `POST /v1/takeover/preview`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TakeoverRequest {
    /// The zone that takes over. Empty: all hosts that still report, whatever their zones are.
    pub zone: String,
}

/// What a takeover gives up, and what goes on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TakeoverPlan {
    /// The zone that takes over, as in the request.
    pub zone: String,
    /// The config server that founds the new group.
    pub server: u64,
    /// The revision of that server's state.
    pub revision: u64,
    /// Zones in which at least half of the hosts are silent.
    pub lost_zones: Vec<String>,
    /// Hosts that do not report to this config server. The takeover does not wait for them.
    pub silent_hosts: Vec<String>,
    /// `ip:port` of the config servers that do not answer.
    pub silent_servers: Vec<String>,
    pub shards: Vec<TakeoverShard>,
    /// Instances that will need more than the takeover.
    pub warnings: Vec<String>,
}

impl TakeoverPlan {
    /// The side that goes on, as the subject of a sentence.
    pub fn survivors(&self) -> String {
        match self.zone.as_str() {
            "" => "the surviving side".to_owned(),
            zone => format!("zone {zone}"),
        }
    }

    /// The side that is given up, in the same form.
    pub fn lost(&self) -> String {
        match self.lost_zones.as_slice() {
            [] => "the silent side".to_owned(),
            zones => format!("zone {}", zones.join(" and ")),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TakeoverShard {
    pub instance: String,
    pub shard: ShardId,
    /// The copy that becomes master. `None`: no usable copy is left, and the shard stays down.
    pub copy: Option<SurvivingCopy>,
}

/// The newest copy of a shard on the hosts that still report.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SurvivingCopy {
    pub node: NodeId,
    pub host: String,
    /// Its last op.
    pub opid: u64,
    /// It is the shard's newest master that this side knows of.
    pub is_master: bool,
    /// Ops that it lacked when it last heard from its master. `None`: not known.
    pub lag_ops: Option<u64>,
    /// How long ago it last had every op of its master. Later writes may be lost. `None`: not known.
    pub complete_ms_ago: Option<u64>,
}
