//! The bounds and targets within which an instance grows and shrinks by itself.

use std::ops::RangeInclusive;

use base::text::size;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::instance::SHARDS;

const TARGET_PERCENT: RangeInclusive<u8> = 10..=95;
const SHRINK_AFTER_SECONDS: RangeInclusive<u64> = 10..=30 * 86_400;
const MAXMEMORY_BYTES_MIN: u64 = 4 << 20;

/// Body of `PUT /v1/instances/{name}/autoscaling`. At least one of `shards` and `maxmemory` is needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Autoscaling {
    /// The number of shards, in the cluster edition. `None`: that number stays.
    pub shards: Option<Bounds>,
    /// The `maxmemory` of each shard, bytes. `None`: that parameter stays.
    pub maxmemory: Option<Bounds>,
    /// The instance grows before its fullest shard uses more than this part of `maxmemory`.
    pub memory_percent: u8,
    /// The instance gets more shards when its masters use more than this part of a core each.
    pub cpu_percent: u8,
    /// The instance shrinks by one step when a smaller size would have been enough for this long.
    pub shrink_after_seconds: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Bounds {
    pub min: u64,
    pub max: u64,
}

/// A part of the status of an instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AutoscalingStatus {
    #[serde(flatten)]
    pub policy: Autoscaling,
    /// Why the instance does not grow although it should.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

impl Default for Autoscaling {
    fn default() -> Autoscaling {
        Autoscaling {
            shards: None,
            maxmemory: None,
            memory_percent: 70,
            cpu_percent: 60,
            shrink_after_seconds: 1800,
        }
    }
}

impl Autoscaling {
    /// The error is for the user.
    pub fn check(&self) -> Result<(), String> {
        let is_within = |bounds: Option<Bounds>, least: u64, most: u64| {
            bounds.is_none_or(|it| least <= it.min && it.min <= it.max && it.max <= most)
        };
        let (first, last) = (*SHARDS.start(), *SHARDS.end());
        if self.shards.is_none() && self.maxmemory.is_none() {
            return Err(
                "autoscaling needs bounds for shards, for maxmemory, or for both".to_owned()
            );
        }
        if !is_within(self.shards, first.into(), last.into()) {
            return Err(format!("shards: two numbers from {first} to {last}, the smaller first"));
        }
        if !is_within(self.maxmemory, MAXMEMORY_BYTES_MIN, 1 << 50) {
            let least = size(MAXMEMORY_BYTES_MIN as f64);
            return Err(format!("maxmemory: two sizes from {least} to 1 PiB, the smaller first"));
        }
        if ![self.memory_percent, self.cpu_percent].iter().all(|it| TARGET_PERCENT.contains(it)) {
            let (least, most) = TARGET_PERCENT.into_inner();
            return Err(format!("the targets for memory and CPU: {least} to {most} %"));
        }
        match SHRINK_AFTER_SECONDS.contains(&self.shrink_after_seconds) {
            true => Ok(()),
            false => Err("the time before a shrink: 10 s to 30 days".to_owned()),
        }
    }
}

impl std::fmt::Display for Autoscaling {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(Bounds { min, max }) = self.shards {
            write!(f, "{min} to {max} shards, ")?;
        }
        if let Some(Bounds { min, max }) = self.maxmemory {
            write!(f, "maxmemory {} to {}, ", size(min as f64), size(max as f64))?;
        }
        write!(f, "grows at {} % of maxmemory", self.memory_percent)?;
        if self.shards.is_some() {
            write!(f, " or {} % of a core", self.cpu_percent)?;
        }
        write!(f, ", shrinks after {} s", self.shrink_after_seconds)
    }
}
