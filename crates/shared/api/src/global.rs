//! Global instances: one instance in each of several regions, joined by channels.
//!
//! Each region is a cluster of its own. It answers from what it has last heard of the others.

use std::str::FromStr;

use base::UnixMs;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use protocol::global::{ChannelPhase, Conflict, GlobalAccess, MemberId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A region counts as silent when its last message is older than this, ms.
pub const REGION_SILENT_MS: u64 = 4_000;

const TOKEN_PREFIX: &str = "global1.";
const TOKEN_BYTES_MAX: usize = 8192;

/// What another region needs to join, as one word. It contains the secret of the global instance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GlobalToken {
    pub name: String,
    pub access: GlobalAccess,
    /// The gateways of the region that made the token, each `host:port`.
    pub gateways: Vec<String>,
}

/// Text that is no token of a global instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this is not a whole token as `pollux global create` or `pollux global token` prints it")]
pub struct NoGlobalToken;

impl FromStr for GlobalToken {
    type Err = NoGlobalToken;

    fn from_str(text: &str) -> Result<GlobalToken, NoGlobalToken> {
        let text = text.trim().strip_prefix(TOKEN_PREFIX);
        let text = text.filter(|text| text.len() <= TOKEN_BYTES_MAX).ok_or(NoGlobalToken)?;
        let json = URL_SAFE_NO_PAD.decode(text).map_err(|_| NoGlobalToken)?;
        let (name, id, secret, gateways): (String, String, String, Vec<String>) =
            serde_json::from_slice(&json).map_err(|_| NoGlobalToken)?;
        let is_whole = crate::is_instance_name(&name) && !secret.is_empty() && !gateways.is_empty();
        let token = GlobalToken { name, access: GlobalAccess { id, secret }, gateways };
        is_whole.then_some(token).ok_or(NoGlobalToken)
    }
}

impl std::fmt::Display for GlobalToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let GlobalToken { name, access, gateways } = self;
        let json = serde_json::json!([name, access.id, access.secret, gateways]);
        write!(f, "{TOKEN_PREFIX}{}", URL_SAFE_NO_PAD.encode(json.to_string()))
    }
}

/// Makes an instance the first region of a global instance.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateGlobal {
    /// The name of the global instance, the same in all regions.
    pub name: String,
    pub instance: String,
    /// The name of this region. Default: the region of the hosts, or else `region-1`.
    #[serde(default)]
    pub region: Option<String>,
    /// Patterns of the shared keys. Empty: all keys.
    #[serde(default)]
    pub keys: Vec<String>,
    /// Where other regions reach this region's gateways, each `host:port`. Default: the config servers' own addresses.
    #[serde(default)]
    pub advertise: Vec<String>,
    /// Only check. The answer has the warnings, and no token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// A token with which other regions join.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GlobalInvite {
    /// Gives access to all shared data. Keep it like a password.
    pub token: String,
    /// After a creation: the ID of the operation, whose result is a text.
    pub operation: Option<u64>,
    /// What stops working or gets much dearer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl std::fmt::Debug for GlobalInvite {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GlobalInvite").field("operation", &self.operation).finish_non_exhaustive()
    }
}

/// Makes an instance, empty or not, a further region of a global instance.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinGlobal {
    pub token: String,
    pub instance: String,
    /// The name of this region. Default: the region of the hosts, or else `region-2`, `region-3`, ...
    #[serde(default)]
    pub region: Option<String>,
    /// Refuse writes of shared keys until a promotion. The copy replaces the shared keys of the instance.
    #[serde(default)]
    pub read_only: bool,
    /// With `read_only`: go ahead although the instance has keys.
    #[serde(default)]
    pub accept_data_loss: bool,
    /// Needed if the instance may have data of a region that has left. The default for a removed region is `replace`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_keys: Option<OldKeys>,
    /// Go ahead although the data does not fit, or the regions differ in their number of databases.
    #[serde(default)]
    pub force: bool,
    /// As for the creation.
    #[serde(default)]
    pub advertise: Vec<String>,
    /// The limit of each channel to and from this region. 0: no limit.
    #[serde(default)]
    pub bytes_per_second: u64,
    /// Only check. No operation begins, and the result in the answer is the list of warnings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// What a join does with the shared keys that the instance has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OldKeys {
    /// The copy replaces them. Values that differ are set aside in a file.
    Replace,
    /// Keys that the other regions lack reach all regions, also if those regions have deleted them.
    Share,
}

impl std::fmt::Debug for JoinGlobal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinGlobal").field("instance", &self.instance).finish_non_exhaustive()
    }
}

/// Changes the channels between this region and others, in both directions. A missing field stays as it is.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeGlobal {
    /// The other region. Default: all other regions.
    #[serde(default)]
    pub region: Option<String>,
    #[serde(default)]
    pub paused: Option<bool>,
    /// 0: no limit.
    #[serde(default)]
    pub bytes_per_second: Option<u64>,
    /// Where other regions reach this region's gateways. Empty: at the config servers' own addresses.
    #[serde(default)]
    pub advertise: Option<Vec<String>>,
}

/// Takes this region out of a global instance. The instance keeps its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaveGlobal {
    /// Do not wait for the other regions. They may lack the last writes, and must remove this region themselves.
    #[serde(default)]
    pub force: bool,
}

/// Makes a read-only region writable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PromoteRegion {
    /// Only return the plan.
    #[serde(default)]
    pub dry_run: bool,
    /// Leave the only writable region writable. By default it becomes read-only when it hears of the promotion.
    #[serde(default)]
    pub keep_writable: bool,
}

/// What a promotion does, and what this region lacks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PromotePlan {
    /// The region that becomes read-only.
    pub demoted: Option<String>,
    /// One entry for each writable region. The missing writes arrive when that region returns.
    pub missing: Vec<MissingWrites>,
    /// The ID of the operation, whose result is a text. `None` in a dry run.
    pub operation: Option<u64>,
    /// What else the promotion changes for clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct MissingWrites {
    pub region: String,
    /// False: the region may have written more than `lag_ops` since it was last heard.
    pub is_heard: bool,
    /// This region has all of its writes up to this time, by its clock. `None`: not known.
    pub received_until_ms: Option<UnixMs>,
    pub lag_ops: u64,
    pub lag_bytes: u64,
}

/// Compares this region with the others while they serve.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VerifyGlobal {
    /// The other region. Default: all other regions.
    #[serde(default)]
    pub region: Option<String>,
    /// Write this region's value of each differing key again, so that all regions get it.
    #[serde(default)]
    pub repair: bool,
}

/// The result of comparing this region with one other. The operation's result is a list of these.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RegionComparison {
    pub region: String,
    /// The shared keys of this region.
    pub keys: u64,
    /// Keys that were being written, and so could not be compared.
    pub unsettled_keys: u64,
    pub differing_keys: u64,
    pub repaired_keys: u64,
    /// The first of the differing keys.
    pub differences: Vec<KeyDifference>,
    /// The first of the libraries, indexes and aliases that differ or are missing, such as `function library app`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differing_definitions: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyDifference {
    pub db: u16,
    /// Escaped and cut.
    pub key: String,
    /// Whether this region has the key, and whether the other has. If both have, the values differ.
    pub is_here: bool,
    pub is_there: bool,
}

/// A write that lost against another.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GlobalConflict {
    /// The region whose write lost.
    pub region: String,
    /// The region that noticed the conflict.
    pub seen_in: String,
    pub conflict: Conflict,
}

/// A global instance as one region sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GlobalStatus {
    pub name: String,
    /// The instance in this cluster.
    pub instance: String,
    /// The name of this region.
    pub region: String,
    /// Patterns of the shared keys. Empty: all keys.
    pub keys: Vec<String>,
    /// All regions, this one included, by name.
    pub regions: Vec<RegionStatus>,
    /// One for each direction between two regions.
    pub channels: Vec<ChannelStatus>,
    /// What a user should look at, each as a sentence.
    pub problems: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RegionStatus {
    pub name: String,
    pub member: MemberId,
    pub state: RegionState,
    /// Only for this region: another region has removed it. It stays `leaving` until a user lets it join again or leave.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_removed: bool,
    pub is_read_only: bool,
    /// Each `host:port`.
    pub gateways: Vec<String>,
    /// The age of `metrics`. 0 for this region; `None`: this leader has not heard of the region.
    pub heard_ms_ago: Option<u64>,
    /// How far its clock is ahead of this region's clock.
    pub clock_offset_ms: Option<i64>,
    /// Its clock is too far from the others, so it refuses writes.
    pub is_clock_off: bool,
    pub metrics: RegionMetrics,
    /// What its join or removal waits for.
    pub held_by: Option<String>,
}

impl RegionStatus {
    pub fn is_heard(&self) -> bool {
        self.heard_ms_ago.is_some_and(|ms| ms < REGION_SILENT_MS)
    }

    /// Why no application should use the region, in words that follow its name.
    fn outage(&self) -> Option<String> {
        Some(match () {
            () if !self.is_heard() => "does not answer".to_owned(),
            () if self.is_removed => "was removed, and has old data".to_owned(),
            () if self.state != RegionState::Active => format!("is {}", self.state),
            () if !self.metrics.is_serving => "has a shard without a master".to_owned(),
            () if self.is_clock_off => "refuses writes: its clock is off".to_owned(),
            () => format!("does not serve all data: {}", self.metrics.outage.as_ref()?),
        })
    }

    /// Why a region that serves takes no writes, in words that follow its name.
    fn refusal(&self) -> Option<String> {
        match self.is_read_only {
            true => Some("is read-only".to_owned()),
            false => Some(format!("refuses writes: {}", self.metrics.refusal.as_ref()?)),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RegionState {
    /// It waits for its admission, or copies the data.
    Joining,
    Active,
    /// It has stopped sharing writes, and the others take its last ones.
    Leaving,
    /// The others have gone on without it. It joins again by itself.
    ShutOut,
}

impl std::fmt::Display for RegionState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            RegionState::Joining => "joining",
            RegionState::Active => "active",
            RegionState::Leaving => "leaving",
            RegionState::ShutOut => "shut out",
        })
    }
}

/// What a region reports of itself, summed over its shards.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RegionMetrics {
    /// Where its clients connect.
    pub endpoints: Vec<String>,
    /// Each of its shards has a master that serves.
    pub is_serving: bool,
    /// Why its clients cannot read all shared data, although its shards have masters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outage: Option<String>,
    /// Why a shard refuses writes now: memory, disk or replicas.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// `None`: the region runs 0.4.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub databases: Option<u16>,
    pub shards: u16,
    /// The share of the slots that are global, 0..=100.
    pub copied_percent: u8,
    pub stamped_keys: u64,
    pub stamp_bytes: u64,
    /// The log that it keeps for other regions.
    pub kept_log_bytes: u64,
    /// Counted since its masters' processes began.
    pub merged_writes: u64,
    pub conflicts: u64,
    /// Its own values that a join has replaced.
    pub set_aside: u64,
    /// The files with these values, each `host:path`.
    pub set_aside_files: Vec<String>,
}

/// The channels from all shards of one region to another region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChannelStatus {
    pub from: String,
    pub to: String,
    /// The worst among the shards. `unreachable` also if the sender is silent.
    pub phase: ChannelPhase,
    /// The writes that `to` has not merged: their number, their size, and the age of the oldest.
    /// For a silent sender, `lag_ms` includes the time of its silence.
    pub lag_ops: u64,
    pub lag_bytes: u64,
    pub lag_ms: u64,
    pub sent_ops: u64,
    pub sent_bytes: u64,
    /// Writes of `from` that lost in `to`.
    pub conflicts: u64,
    /// 0: no limit.
    pub bytes_per_second: u64,
    pub held_by: Option<String>,
}

/// Whether applications should use a region. The HTTP status is 200 if so, and else 503.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct GlobalHealth {
    pub region: String,
    pub is_healthy: bool,
    pub is_writable: bool,
    /// The largest lag among the channels from writable regions to this one.
    pub lag_ms: u64,
    /// Why the region is not healthy.
    pub problems: Vec<String>,
}

/// What an application needs of a region, besides that it serves and has all slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
pub struct HealthConditions {
    /// `None`: any lag will do, so the loss of another region does not count against this one.
    pub lag_ms_max: Option<u64>,
    #[serde(default)]
    pub writable: bool,
}

impl GlobalStatus {
    pub fn region_named(&self, name: &str) -> Option<&RegionStatus> {
        self.regions.iter().find(|region| region.name == name)
    }

    /// The problem of a region that has no room for the writes of another region.
    /// A sender that is full too does not count, so that readers keep a healthy region.
    fn held_writes(&self, name: &str) -> Option<String> {
        let refusal = |name: &str| self.region_named(name)?.metrics.refusal.as_ref();
        let mut held =
            self.channels.iter().filter(|it| it.to == name && it.phase == ChannelPhase::Held);
        let from = &held.find(|channel| refusal(&channel.from).is_none())?.from;
        Some(format!("lacks writes of region {from}: {}", refusal(name)?))
    }

    /// Judges a region. The health route and the DNS port both use this rule.
    pub fn health(&self, name: &str, conditions: HealthConditions) -> GlobalHealth {
        let is_writer = |from: &str| {
            let from = self.region_named(from);
            from.is_some_and(|it| !it.is_read_only && it.state == RegionState::Active)
        };
        let incoming = self.channels.iter().filter(|it| it.to == name && is_writer(&it.from));
        let slowest = incoming.max_by_key(|channel| channel.lag_ms);
        let region = self.region_named(name);
        let outage = region.map_or(Some("is no member".to_owned()), RegionStatus::outage);
        let refusal = region.and_then(RegionStatus::refusal);
        let is_writable = outage.is_none() && refusal.is_none();
        let problem = outage.or(refusal.filter(|_| conditions.writable));
        let mut problems = Vec::from_iter(problem.or_else(|| self.held_writes(name)));
        if let (Some(channel), Some(max)) = (slowest, conditions.lag_ms_max)
            && channel.lag_ms > max
        {
            let ChannelStatus { from, lag_ms, .. } = channel;
            problems.push(format!("is {lag_ms} ms behind region {from} (limit: {max} ms)"));
        }
        GlobalHealth {
            region: name.to_owned(),
            is_healthy: problems.is_empty(),
            is_writable,
            lag_ms: slowest.map_or(0, |channel| channel.lag_ms),
            problems: problems.iter().map(|text| format!("region {name} {text}")).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_back_whole_or_refused() {
        let access = GlobalAccess { id: "17".to_owned(), secret: "hidden".to_owned() };
        let gateways = vec!["10.0.0.1:7380".to_owned()];
        let token = GlobalToken { name: "orders".to_owned(), access, gateways };
        let text = token.to_string();
        assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
        for end in 0..text.len() {
            assert_eq!(text[..end].parse::<GlobalToken>(), Err(NoGlobalToken), "{end}");
        }
        assert!(!format!("{token:?}").contains("hidden"));
    }
}
