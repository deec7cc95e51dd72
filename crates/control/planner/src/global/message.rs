//! What the leaders of two regions tell each other, about once a second. A request and its reply have the same form.

use std::collections::BTreeMap;

use api::RegionMetrics;
use protocol::global::{ChannelState, MemberId, PeerOrder};
use serde::{Deserialize, Serialize};

use super::model::{Departure, JoinRequest};
use super::roster::{GATEWAYS_COUNT_MAX, Roster};
use crate::instances::model::Size;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Message {
    pub site: String,
    /// The sender's timeline. `None`: it has none that is live, and asks for one.
    pub member: Option<MemberId>,
    pub keys: Vec<String>,
    pub roster: Roster,
    pub gateways: Vec<String>,
    pub request: JoinRequest,
    pub departure: Option<Departure>,
    pub report: Report,
}

/// What a region has seen of its own shards. No part of it is stored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub metrics: RegionMetrics,
    /// For the check of room in a region that joins.
    pub size: Size,
    pub is_clock_off: bool,
    /// The steps that the in-sync sets of all shards hold. Empty while a shard does not say so.
    pub held: Vec<PeerOrder>,
    /// By the timeline of each sealed member in `held`: a digest of its positions in all slots.
    pub sealed: BTreeMap<u64, String>,
    /// One for each target, summed over the shards.
    pub channels: Vec<ChannelState>,
    /// By timeline: the writes of that member that lost here.
    pub conflicts: BTreeMap<u64, u64>,
    /// What the sender's own join waits for.
    pub held_by: Option<String>,
    /// All processes of the region have the capability `patches`.
    pub reads_patches: bool,
    /// Its shards send patches, or may have unsettled ones.
    pub has_patches: bool,
}

impl Message {
    /// Whether a message from another region keeps to the bounds.
    pub fn is_sound(&self) -> bool {
        api::is_name(&self.site)
            && self.roster.is_sound()
            && self.gateways.len() <= GATEWAYS_COUNT_MAX
            && self.request.region.as_deref().is_none_or(api::is_name)
            && self.member.is_none_or(|id| {
                self.roster.member(id).is_some_and(|member| member.site == self.site)
            })
    }
}
