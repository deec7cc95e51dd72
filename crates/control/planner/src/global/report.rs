//! Sums up what the masters and channels of this region report, for this leader and for the others.

use std::collections::BTreeMap;

use api::{Capability, NodePhase, NodeState, RegionMetrics};
use base::{Slot, Tick};
use protocol::global::{
    ChannelPhase, ChannelState, MemberId, NodeProgress, PeerOrder, PeerStep, SlotPosition,
};
use sha2::{Digest, Sha256};

use super::health::databases;
use super::message::{Message, Report};
use super::model::Global;
use super::roster::{Member, Step};
use crate::instances::model::Size;
use crate::observed::Observed;
use crate::state::{Shard, State};

/// One global instance, with all that the leader knows at this moment.
#[derive(Clone, Copy, Debug)]
pub struct Region<'a> {
    pub desired: &'a State,
    pub observed: &'a Observed,
    pub global: &'a Global,
    pub now: Tick,
}

impl<'a> Region<'a> {
    pub(super) fn shards(self) -> impl Iterator<Item = &'a Shard> {
        let instance = self.desired.instances.get(&self.global.instance);
        let ids = instance.into_iter().flat_map(|instance| &instance.shards);
        ids.filter_map(|id| self.desired.shards.get(id))
    }

    pub(super) fn serving_shards(self) -> impl Iterator<Item = &'a Shard> {
        self.shards().filter(|shard| !shard.slots.is_empty())
    }

    pub(super) fn master(self, shard: &Shard) -> Option<&'a NodeState> {
        self.observed.live_master(self.desired, shard, self.now)
    }

    /// What the master of a shard reports of the own timeline.
    pub(super) fn progress(self, shard: &Shard) -> Option<&'a NodeProgress> {
        self.master(shard)?.global.as_deref().filter(|it| Some(it.member) == self.global.own())
    }

    pub(super) fn channels(self, shard: &Shard) -> &'a [ChannelState] {
        let master = self.master(shard).map(|master| master.node);
        master.and_then(|it| self.observed.regions.channels.get(&it)).map_or(&[], Vec::as_slice)
    }

    /// The newest message of a member. `None`: the member is silent, or the message is from another timeline.
    pub(super) fn message_of(self, member: &Member) -> Option<&'a Message> {
        let message = self.observed.regions.fresh(self.global, &member.site, self.now);
        message.filter(|message| message.member == Some(member.id))
    }

    /// The first shard whose in-sync set does not hold the stored order for all of its slots.
    pub(super) fn shard_without_order(self) -> Option<&'a Shard> {
        let version = self.global.order.as_ref().map_or(u64::MAX, |order| order.version);
        let holds = |it: &NodeProgress| it.held_version >= version && it.global_slots >= it.slots;
        self.serving_shards().find(|shard| !self.progress(shard).is_some_and(holds))
    }

    /// Whether a shard, or a successor of its master, may still wait for the confirmations of a member.
    pub(super) fn may_count(self, member: MemberId) -> bool {
        let mut ordered = self.global.order.iter().flat_map(|order| &order.peers);
        let is_pending = ordered.find(|peer| peer.member == member).is_some_and(|peer| {
            peer.step != PeerStep::Retired || self.shard_without_order().is_some()
        });
        // The order may not name the member: a copy brings the members of its donor, and 0.4.0 retired no removed member.
        let mut reported =
            self.shards().filter_map(|it| self.progress(it)).flat_map(|it| &it.peers);
        is_pending || reported.any(|peer| peer.member == member)
    }

    /// The lowest value among the shards. `None`: a shard does not report.
    pub(super) fn least(self, of: impl Fn(&NodeProgress) -> Option<u64>) -> Option<u64> {
        self.serving_shards().map(|shard| of(self.progress(shard)?)).min().flatten()
    }

    /// The stamp up to which all shards have the writes of a member.
    pub(super) fn received(self, member: MemberId) -> Option<u64> {
        self.least(|it| Some(it.peers.iter().find(|peer| peer.member == member)?.received))
    }

    pub fn message(self) -> Message {
        let global = self.global;
        Message {
            site: global.site.clone(),
            member: global.inside().map(|member| member.id),
            keys: global.keys.clone(),
            roster: global.roster.clone(),
            gateways: global.gateways(),
            request: global.request.clone(),
            departure: global.departure,
            report: self.report(),
        }
    }

    pub(super) fn report(self) -> Report {
        let global = self.global;
        let is_held = global.inside().is_some()
            && self.shard_without_order().is_none()
            && !self.desired.is_moving_slots(&global.instance);
        let order = global.order.as_ref().filter(|_| is_held);
        let held = order.map(|order| order.peers.clone()).unwrap_or_default();
        let sealed = held.iter().filter(|peer| peer.step == PeerStep::Sealed);
        let sealed = sealed.filter_map(|it| Some((it.member.timeline, self.digest(it.member)?)));
        let mut conflicts = BTreeMap::<u64, u64>::new();
        for peer in self.shards().filter_map(|it| self.progress(it)).flat_map(|it| &it.peers) {
            *conflicts.entry(peer.member.timeline).or_default() += peer.conflicts;
        }
        let targets = global.peers().filter(|_| global.inside().is_some());
        Report {
            metrics: self.metrics(),
            size: Size::of(self.desired, self.observed, &global.instance),
            is_clock_off: global.is_clock_off,
            sealed: sealed.collect(),
            held,
            channels: targets.map(|member| self.channel_to(member.id)).collect(),
            conflicts,
            held_by: self.join_held_by(),
            reads_patches: self.reads_patches(),
            has_patches: self.has_patches(),
        }
    }

    pub(super) fn reads_patches(self) -> bool {
        self.desired.capabilities.common.has(Capability::Patches)
    }

    pub(super) fn has_patches(self) -> bool {
        let may_have = |shard| self.progress(shard).is_none_or(|it| it.has_patches);
        self.global.order.as_ref().is_some_and(|order| order.sends_patches)
            || self.reads_patches()
                && (self.shard_without_order().is_some() || self.serving_shards().any(may_have))
    }

    /// A digest of the positions of a sealed member that does not depend on how the slots are sharded.
    fn digest(self, member: MemberId) -> Option<String> {
        let mut positions: Vec<&SlotPosition> = Vec::new();
        for shard in self.serving_shards() {
            let peer = self.progress(shard)?.peers.iter().find(|peer| peer.member == member)?;
            positions.extend(peer.sealed.as_ref()?);
        }
        positions.sort_by_key(|position| position.slots);
        let (mut digest, mut end, mut stamp) = (Sha256::new(), 0u16, None::<u64>);
        for position in positions {
            if position.slots.start != end {
                return None;
            }
            if stamp.replace(position.stamp) != Some(position.stamp) {
                digest.update(end.to_le_bytes());
                digest.update(position.stamp.to_le_bytes());
            }
            end = position.slots.end;
        }
        (usize::from(end) == Slot::COUNT).then(|| base::hex::encode(&digest.finalize()))
    }

    fn metrics(self) -> RegionMetrics {
        let instance = self.desired.instances.get(&self.global.instance);
        let serves = |shard| self.master(shard).is_some_and(|it| it.phase == NodePhase::Ready);
        let mut metrics = RegionMetrics {
            endpoints: instance.map(|it| self.desired.endpoints(it)).unwrap_or_default(),
            is_serving: self.serving_shards().all(serves),
            outage: self.outage(),
            refusal: self.refusal(),
            databases: databases(self.desired, &self.global.instance),
            shards: u16::try_from(self.shards().count()).unwrap_or(u16::MAX),
            ..RegionMetrics::default()
        };
        let mut global_slots = 0;
        for shard in self.shards() {
            let Some(progress) = self.progress(shard) else { continue };
            global_slots += usize::from(progress.global_slots);
            metrics.stamped_keys += progress.stamped_keys;
            metrics.stamp_bytes += progress.stamp_bytes;
            metrics.kept_log_bytes += progress.kept_log_bytes;
            metrics.merged_writes += progress.merged_writes;
            metrics.conflicts += progress.conflicts;
            metrics.set_aside += progress.set_aside;
            let node = shard.master().and_then(|id| self.desired.nodes.get(&id));
            let file = node.zip(progress.set_aside_file.as_ref());
            metrics
                .set_aside_files
                .extend(file.map(|(node, path)| format!("{}:{path}", node.host)));
        }
        metrics.copied_percent = match (self.global.is_active(), self.global.inside()) {
            (true, _) => 100,
            (false, None) => 0,
            (false, Some(_)) => u8::try_from(global_slots * 100 / Slot::COUNT).unwrap_or(100),
        };
        metrics
    }

    fn channel_to(self, to: MemberId) -> ChannelState {
        let idle = ChannelState::new(to, ChannelPhase::Streaming);
        let mut sum = idle.clone();
        for shard in self.shards() {
            let one = match self.channels(shard).iter().find(|channel| channel.to == to) {
                Some(channel) => channel.clone(),
                None if shard.slots.is_empty() => continue,
                None => {
                    let seen = self.observed.shards.get(&shard.id);
                    let since = seen.and_then(|seen| seen.unserved_since);
                    let why = match self.master(shard) {
                        Some(_) => format!("the channel of {} has not started", shard.id),
                        None => format!("{} has no master", shard.id),
                    };
                    let lag_ms = since.map_or(0, |since| self.now.ms_since(since));
                    let phase = ChannelPhase::Unreachable;
                    ChannelState { phase, lag_ms, held_by: Some(why), ..idle.clone() }
                }
            };
            if one.phase > sum.phase || sum.held_by.is_none() {
                sum.held_by = one.held_by;
            }
            sum.phase = sum.phase.max(one.phase);
            sum.lag_ms = sum.lag_ms.max(one.lag_ms);
            sum.lag_ops += one.lag_ops;
            sum.lag_bytes += one.lag_bytes;
            sum.sent_ops += one.sent_ops;
            sum.sent_bytes += one.sent_bytes;
        }
        sum
    }

    /// Why a region is silent, as a sentence. `None`: it answers.
    pub(super) fn silence_of(self, site: &str) -> Option<String> {
        let peer = self.observed.regions.peer(self.global, site);
        if peer.is_some_and(|peer| peer.fresh(self.now).is_some()) {
            return None;
        }
        let why = peer.and_then(|peer| peer.error.as_ref()).map(|error| format!(": {error}"));
        let name = self.global.roster.name_of(site);
        Some(format!("region {name} does not answer{}", why.unwrap_or_default()))
    }

    /// Why the active members do not all hold the admission of a joining member. `None`: they do.
    pub(super) fn admission_held_by(self, joiner: MemberId) -> Option<String> {
        let admitted = PeerOrder { member: joiner, step: PeerStep::Admitted };
        let holds = |it: &Message| it.report.held.contains(&admitted);
        let mut active = self.global.roster.at(Step::Active);
        let slow = active.find(|member| !self.message_of(member).is_some_and(holds))?;
        let name = self.global.roster.name_of(&slow.site);
        self.silence_of(&slow.site).or(Some(format!("waits until region {name} admits it")))
    }

    /// What keeps this region from being active.
    fn join_held_by(self) -> Option<String> {
        let Global { roster, site, .. } = self.global;
        if self.global.is_active() || self.global.is_removed() {
            return None;
        }
        if self.global.inside().is_some() {
            return Some(self.copy_held_by());
        }
        if let Some(next) = roster.newest(site).filter(|member| member.is_live()) {
            let moves = || "waits for slots that are moving".to_owned();
            return Some(self.admission_held_by(next.id).unwrap_or_else(moves));
        }
        let paused = self.global.peers().find(|it| roster.link(site, &it.site).is_paused);
        let paused = paused.map(|it| roster.name_of(&it.site));
        let busy = roster.at(Step::Sealed).chain(roster.at(Step::Joining)).next();
        let busy = busy.map(|member| match (member.step, roster.name_of(&member.site)) {
            (Step::Joining, name) => format!("waits for the join of region {name}"),
            (_, name) => format!("waits until all regions have the same writes of region {name}"),
        });
        // At the start of a join, the first call is still on its way.
        let was_called = |member: &&Member| {
            let peer = self.observed.regions.peer(self.global, &member.site);
            peer.is_some_and(|peer| peer.last.is_some() || peer.error.is_some())
        };
        let silent =
            roster.at(Step::Active).filter(was_called).find_map(|it| self.silence_of(&it.site));
        let paused = paused.map(|name| format!("its channels with region {name} are paused"));
        silent.or(paused).or(busy).or(Some("waits until the other regions admit it".to_owned()))
    }

    fn copy_held_by(self) -> String {
        let mut channels = self.shards().flat_map(|shard| self.channels(shard));
        let headless = self.serving_shards().find(|shard| self.master(shard).is_none());
        let trouble = headless.map(|shard| format!("{} has no master", shard.id));
        if let Some(why) = trouble.or_else(|| channels.find_map(|it| it.copy_held_by.clone())) {
            return why;
        }
        if self.shard_without_order().is_some() {
            return "copies the data".to_owned();
        }
        let silent = self.global.peers().find_map(|member| self.silence_of(&member.site));
        let mut channels = self.shards().flat_map(|shard| self.channels(shard));
        let why = silent.or_else(|| channels.find_map(|channel| channel.held_by.clone()));
        let why = why.map(|why| format!(": {why}")).unwrap_or_default();
        format!("waits until all regions confirm the copy{why}")
    }
}
