//! The leader's memory of other regions, and of the channels of this region.

use std::collections::BTreeMap;

use api::{NodePhase, NodeState, REGION_SILENT_MS};
use base::{NodeId, ShardId, Tick};
use protocol::global::{ChannelPhase, ChannelState, MemberId, NodeProgress, Origin};

use super::message::Message;
use super::model::Global;
use crate::observed::Observed;
use crate::state::{Shard, State};

/// For each global instance, the leader remembers at most this many regions that are not in the roster.
const APPLICANTS_COUNT_MAX: usize = 32;

#[derive(Clone, Debug, Default)]
pub struct SeenRegions {
    /// By the site of this region, which no other global instance has, and by the site of the other region.
    peers: BTreeMap<String, BTreeMap<String, SeenPeer>>,
    /// What the agents report of the channels beside their masters.
    pub channels: BTreeMap<NodeId, Vec<ChannelState>>,
    /// Since when the master of a shard serves slots without their stamps.
    unstamped_since: BTreeMap<ShardId, Tick>,
}

#[derive(Clone, Debug, Default)]
pub struct SeenPeer {
    /// Its newest message, and when that arrived.
    pub last: Option<(Message, Tick)>,
    /// How far its clock is ahead of this leader's.
    pub clock_offset_ms: Option<i64>,
    /// Why the last call failed.
    pub error: Option<String>,
    /// Since when it is silent, or writes do not flow in both directions.
    pub away_since: Option<Tick>,
    /// Its newest timeline. The absence of an earlier timeline does not count against this one.
    member: Option<MemberId>,
}

impl SeenPeer {
    /// Its newest message, unless it has gone silent.
    pub fn fresh(&self, now: Tick) -> Option<&Message> {
        let (message, at) = self.last.as_ref()?;
        (now.ms_since(*at) < REGION_SILENT_MS).then_some(message)
    }
}

impl SeenRegions {
    pub fn peer(&self, global: &Global, site: &str) -> Option<&SeenPeer> {
        self.peers.get(&global.site)?.get(site)
    }

    pub fn fresh(&self, global: &Global, site: &str, now: Tick) -> Option<&Message> {
        self.peer(global, site)?.fresh(now)
    }

    /// The newest messages of all regions that are not silent.
    pub fn messages(&self, global: &Global, now: Tick) -> impl Iterator<Item = &Message> {
        let peers = self.peers.get(&global.site).into_iter().flat_map(BTreeMap::values);
        peers.filter_map(move |peer| peer.fresh(now))
    }

    /// Takes in a request or a reply. Only a reply comes with the offset of the clock.
    pub fn hear(&mut self, global: &Global, message: Message, offset_ms: Option<i64>, now: Tick) {
        let peers = self.peers.entry(global.site.clone()).or_default();
        let is_known = global.roster.sites.contains_key(&message.site);
        let has_room = peers.contains_key(&message.site)
            || peers.len() < global.roster.sites.len() + APPLICANTS_COUNT_MAX;
        if message.site == global.site || !message.is_sound() || !(is_known || has_room) {
            return;
        }
        let peer = peers.entry(message.site.clone()).or_default();
        if offset_ms.is_some() {
            (peer.clock_offset_ms, peer.error) = (offset_ms, None);
        }
        peer.last = Some((message, now));
    }

    pub fn note_failure(&mut self, global: &Global, site: &str, error: String) {
        let peers = self.peers.entry(global.site.clone()).or_default();
        peers.entry(site.to_owned()).or_default().error = Some(error);
    }

    pub(crate) fn unstamped_ms(&self, shard: ShardId, now: Tick) -> u64 {
        self.unstamped_since.get(&shard).map_or(0, |since| now.ms_since(*since))
    }

    /// Forgets what the state no longer has, and starts and stops the clocks.
    pub(crate) fn refresh(&mut self, desired: &State, observed: &Observed, now: Tick) {
        self.peers.retain(|site, _| desired.globals.values().any(|it| it.site == *site));
        self.channels.retain(|node, _| desired.nodes.contains_key(node));
        let before = std::mem::take(&mut self.unstamped_since);
        for global in desired.globals.values() {
            let shards = desired.shards.values().filter(|it| it.instance == global.instance);
            let mut own: Vec<&ChannelState> = Vec::new();
            for shard in shards {
                own.extend(
                    shard.master().and_then(|it| self.channels.get(&it)).into_iter().flatten(),
                );
                let master = observed.live_master(desired, shard, now);
                if master.is_some_and(|master| is_unstamped(desired, global, shard, master)) {
                    let since = before.get(&shard.id).copied().unwrap_or(now);
                    self.unstamped_since.insert(shard.id, since);
                }
            }
            let peers = self.peers.entry(global.site.clone()).or_default();
            peers.retain(|site, it| {
                global.roster.sites.contains_key(site) || it.fresh(now).is_some()
            });
            for (site, _) in global.roster.present().filter(|(site, _)| *site != global.site) {
                let peer = peers.entry(site.to_owned()).or_default();
                let is_away = peer.fresh(now).is_none_or(|it| is_stuck(global, it, &own));
                let member = global.roster.newest(site).map(|member| member.id);
                let since = peer.away_since.filter(|_| peer.member == member);
                (peer.away_since, peer.member) = (is_away.then(|| since.unwrap_or(now)), member);
            }
        }
    }

    /// After a pause of this process, no clock may count the time in which nothing was seen.
    pub(crate) fn forgive_pause(&mut self) {
        self.unstamped_since.clear();
        self.peers.values_mut().flat_map(BTreeMap::values_mut).for_each(|it| it.away_since = None);
    }
}

/// Whether a channel between this region and the sender does not advance. `own`: the channels of this region.
fn is_stuck(global: &Global, message: &Message, own: &[&ChannelState]) -> bool {
    let outgoing = own.iter().copied().filter(|channel| Some(channel.to) == message.member);
    let incoming = message.report.channels.iter().filter(|it| Some(it.to) == global.own());
    message.member.is_none()
        || outgoing.chain(incoming).any(|channel| channel.phase > ChannelPhase::CatchingUp)
}

fn is_unstamped(desired: &State, global: &Global, shard: &Shard, master: &NodeState) -> bool {
    let Some(order) = global.order.as_ref().filter(|it| it.origin == Origin::Established) else {
        return false;
    };
    let is_whole = |it: &NodeProgress| it.member == order.member && it.global_slots >= it.slots;
    !shard.slots.is_empty()
        && master.phase == NodePhase::Ready
        && master.global_order == Some(order.version)
        && !desired.is_moving_slots(&global.instance)
        && !master.global.as_deref().is_some_and(is_whole)
}
