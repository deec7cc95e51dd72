//! What names and units look like in JSON, for the description of the REST API: see `serial.rs`.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::id::{ClusterId, Incarnation, NodeId, ProxyId, ShardId};
use crate::network::Network;
use crate::opid::{Epoch, Position};
use crate::slot_set::SlotSet;
use crate::time::{Tick, UnixMs};

macro_rules! looks_like {
    ($name:ident, $kind:literal, $example:expr, $about:literal) => {
        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({"type": $kind, "description": $about, "examples": [$example]})
            }
        }
    };
}

looks_like!(ShardId, "string", "shard-0", "A shard.");
looks_like!(NodeId, "string", "node-7", "A node.");
looks_like!(ProxyId, "string", "proxy-1", "A proxy.");
looks_like!(ClusterId, "string", "00000000000000000000000000004711", "A cluster, 32 hex digits.");
looks_like!(SlotSet, "string", "0-5460,10923", "Slots.");
looks_like!(Network, "string", "10.0.0.0/8", "A network, or one address.");
looks_like!(Position, "string", "3-4711", "Epoch and OpID.");
looks_like!(Incarnation, "integer", 1, "Grows when a data directory is created again.");
looks_like!(Epoch, "integer", 3, "Number of a mastership.");
looks_like!(UnixMs, "integer", 1_797_843_605_000_u64, "Milliseconds since 1970, UTC.");
looks_like!(Tick, "integer", 0, "Milliseconds of a monotonic clock.");
