//! What the shards of a global instance are told. An order is stored before it is sent.

use protocol::global::{
    ChannelOrder, MemberId, NodeOrder, Origin, PeerOrder, PeerStep, ShardOrder, Target, WriteMode,
};

use super::model::{Departure, Global};
use super::report::Region;
use super::roster::{Member, Step};
use crate::state::{Shard, State};

/// `None`: the instance is not global, or its first timeline has not begun.
pub fn shard_order(desired: &State, shard: &Shard) -> Option<ShardOrder> {
    let global = desired.globals.get(&shard.instance)?;
    let order = global.order.as_ref()?;
    let mut node = order.clone();
    let read_only = global.peers().filter(|member| global.roster.is_read_only(&member.site));
    node.read_only = read_only.map(|member| member.id).collect();
    if global.replaced.contains(&shard.id) {
        node.mode = WriteMode::ReadOnly;
        if matches!(node.origin, Origin::Join | Origin::Return) {
            node.origin = Origin::Replace;
        }
    }
    let shards = desired.instances.get(&shard.instance)?.shards.len().max(1);
    let target = |member: &Member| {
        let link = global.roster.link(&global.site, &member.site);
        Some(Target {
            member: member.id,
            gateways: global.roster.sites.get(&member.site)?.gateways.value.clone(),
            is_paused: link.is_paused,
            bytes_per_second: link.bytes_per_second.div_ceil(u64::try_from(shards).ok()?),
        })
    };
    let is_admitted = |member: &&Member| {
        order.peers.contains(&PeerOrder { member: member.id, step: PeerStep::Admitted })
    };
    let sends = global.inside().is_some() && global.departure != Some(Departure::Return);
    let peers = || global.peers().filter(is_admitted).filter(|_| sends);
    let copies = matches!(order.origin, Origin::Join | Origin::Replace | Origin::Return);
    let sealed = order.peers.iter().filter(|peer| peer.step == PeerStep::Sealed);
    let channels = ChannelOrder {
        access: global.access.clone(),
        own: order.member,
        targets: peers().filter_map(target).collect(),
        relayed: sealed.map(|peer| peer.member).collect(),
        // The oldest member is the one most likely to have the receipt of an earlier timeline.
        donor: peers().find(|member| copies && member.step == Step::Active).and_then(target),
    };
    Some(ShardOrder { node, channels })
}

/// The order for a timeline, as the roster has it now. The caller sets the version.
pub(super) fn order_for(global: &Global, member: MemberId) -> NodeOrder {
    order_with(global, member, |_| false)
}

/// `is_counted`: whether a shard may still count this member of a removed region.
fn order_with(
    global: &Global,
    member: MemberId,
    is_counted: impl Fn(MemberId) -> bool,
) -> NodeOrder {
    let roster = &global.roster;
    let peer = |other: &Member| {
        let step = match other.step {
            Step::Joining | Step::Active => PeerStep::Admitted,
            Step::Sealed => PeerStep::Sealed,
            Step::Retired if roster.is_removed(&other.site) && !is_counted(other.id) => {
                return None;
            }
            Step::Retired => PeerStep::Retired,
        };
        (other.site != global.site).then_some(PeerOrder { member: other.id, step })
    };
    NodeOrder {
        version: 0,
        member,
        origin: global.origin,
        keys: global.keys.clone(),
        read_only: Vec::new(),
        confirmed: None,
        sends_patches: false,
        mode: mode(global),
        peers: roster.members.values().filter_map(peer).collect(),
    }
}

fn mode(global: &Global) -> WriteMode {
    match (global.is_clock_off, global.is_read_only() || global.is_removed()) {
        (true, _) => WriteMode::ClockOff,
        (false, true) => WriteMode::ReadOnly,
        (false, false) => WriteMode::Writable,
    }
}

/// The order that should replace the stored one, with the stored version. `None`: the stored order is up to date.
pub(super) fn next_order(region: Region<'_>) -> Option<NodeOrder> {
    let Region { desired, global, .. } = region;
    let order = global.order.as_ref()?;
    let mut next = NodeOrder { mode: mode(global), ..order.clone() };
    let may_change_members = !desired.is_moving_slots(&global.instance);
    if may_change_members && global.is_removed() {
        // No region will confirm a write again, so the shards keep neither stamps nor log.
        next.peers.iter_mut().for_each(|peer| peer.step = PeerStep::Retired);
    } else if may_change_members && global.inside().is_some() {
        let members = order_with(global, order.member, |member| region.may_count(member));
        next = NodeOrder { version: order.version, ..members };
    }
    next.sends_patches = may_send_patches(region, order);
    (next != *order).then_some(next)
}

/// Patches begin when all members say that they read them, and end when an older region asks to join. Silence changes nothing.
fn may_send_patches(region: Region<'_>, order: &NodeOrder) -> bool {
    let Region { global, observed, now, .. } = region;
    let mut messages = observed.regions.messages(global, now);
    region.reads_patches()
        && messages.all(|it| it.report.reads_patches || global.roster.is_removed(&it.site))
        && (order.sends_patches || global.peers().all(|peer| region.message_of(peer).is_some()))
}

/// Why no slots of an instance may begin to move, in words that follow "waits for".
pub(crate) fn holds_slots(desired: &State, instance: &str) -> Option<String> {
    let global = desired.globals.get(instance)?;
    let is_calm = global.is_active()
        && global.origin == Origin::Established
        && global.departure.is_none()
        && !global.roster.is_changing();
    (!is_calm).then(|| format!("a join or a removal in the global instance {}", global.name))
}
