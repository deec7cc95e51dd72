//! The next change of each global instance. The first rule that applies makes the one change of a round.

use api::REGION_SILENT_MS;
use base::Tick;
use base::skew::is_clock_off;
use protocol::global::{ChannelPhase, Doubt, MemberId, NodeOrder, Origin};

use super::message::Message;
use super::model::{Departure, Global};
use super::orders::{next_order, order_for};
use super::report::Region;
use super::roster::{Roster, Step};
use super::view::removal_notice;
use super::{members, shut_out};
use crate::observed::Observed;
use crate::state::{Command, State};

/// A master that serves slots without stamps for this long has lost them, ms. A slot move takes less to hand them over.
const UNSTAMPED_MS_MAX: u64 = 10_000;

pub fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let regions = desired.globals.values().map(|global| Region { desired, observed, global, now });
    regions.filter_map(next).collect()
}

fn next(region: Region<'_>) -> Option<Command> {
    let global = region.global;
    if awaits_decision(global) {
        return reorder(region);
    }
    if global.is_removed() {
        return Some(global.forget(match global.departure {
            Some(Departure::Leave) => "this region has left",
            Some(Departure::Return) | None => "another region has removed this region",
        }));
    }
    // Rosters come first: a report counts only together with the roster that it came with.
    let rules: &[fn(Region<'_>) -> Option<Command>] = match global.inside() {
        Some(_) => &[
            merge_rosters,
            reorder,
            publish_gateways,
            judge_clock,
            notice_loss,
            go_on_alone,
            complete_join,
            members::step,
            shut_out::step,
        ],
        None => &[follow_roster, reorder, go_on_alone, begin_timeline],
    };
    rules.iter().find_map(|rule| rule(region))
}

/// Merges the rosters of the members that this region has not sealed.
fn merge_rosters(region: Region<'_>) -> Option<Command> {
    let Region { global, observed, now, .. } = region;
    let (own, mut roster) = (global.own()?, global.roster.clone());
    for message in observed.regions.messages(global, now) {
        if message.member.is_none_or(|id| roster.has_ended(&message.site, id)) {
            continue;
        }
        if message.roster.has_ended(&global.site, own) {
            return Some(step_outside(global, message));
        }
        roster.merge(&message.roster);
    }
    let is_new = roster != global.roster && roster.is_sound();
    let event = news(&global.roster, &roster);
    is_new.then(|| Global { roster, ..global.clone() }.store(event))
}

/// Takes over the roster of a region that has sealed this one. What only this region had decided is void.
fn step_outside(global: &Global, message: &Message) -> Command {
    let origin = match global.origin {
        Origin::Found | Origin::Established => Origin::Return,
        unfinished @ (Origin::Join | Origin::Replace | Origin::Return) => unfinished,
    };
    let by = message.roster.name_of(&message.site);
    let event = format!("region {by} has ended the timeline of this region, which joins again");
    let new = Global { roster: message.roster.clone(), origin, ..global.clone() };
    let event = if new.is_removed() { removal_news(&new) } else { Some(event) };
    new.store(event)
}

/// Whether a removed region keeps its record, and refuses writes. The clients of an instance whose first join has not
/// ended expect no other region to get their writes.
fn awaits_decision(global: &Global) -> bool {
    global.is_removed()
        && global.departure != Some(Departure::Leave)
        && global.order.is_some()
        && global.origin != Origin::Join
}

fn removal_news(global: &Global) -> Option<String> {
    awaits_decision(global).then(|| removal_notice(global))
}

/// What has changed in a roster, for an event.
pub(super) fn news(old: &Roster, new: &Roster) -> Option<String> {
    let moved =
        new.members.values().filter(|it| old.member(it.id).map(|it| it.step) != Some(it.step));
    let moved = moved.filter_map(|member| {
        let what = match (member.step, new.is_removed(&member.site)) {
            (Step::Joining, _) => "joins",
            (Step::Active, _) => "has joined",
            (Step::Sealed, _) => return None,
            (Step::Retired, true) => "is removed",
            (Step::Retired, false) => "is shut out until it joins again",
        };
        Some(format!("region {} {what}", new.name_of(&member.site)))
    });
    let known = new.present().filter(|(id, _)| old.sites.contains_key(*id));
    let switched = known.filter(|(id, _)| old.is_read_only(id) != new.is_read_only(id));
    let switched = switched.map(|(id, site)| {
        let mode = if new.is_read_only(id) { "read-only" } else { "writable" };
        format!("region {} is {mode}", site.name)
    });
    let news: Vec<String> = moved.chain(switched).collect();
    (!news.is_empty()).then(|| news.join("; "))
}

/// A region without a live timeline has no say. It copies the roster of the oldest active member that it hears.
fn follow_roster(region: Region<'_>) -> Option<Command> {
    let Region { global, observed, now, .. } = region;
    let is_informed = |message: &&Message| {
        let sender = message.member.and_then(|id| message.roster.member(id));
        sender.is_some_and(|sender| sender.step == Step::Active)
            && global.own().is_none_or(|own| message.roster.has_ended(&global.site, own))
    };
    let informed = observed.regions.messages(global, now).filter(is_informed);
    // A member that one of them has sealed may not know that yet.
    let informed: Vec<&Message> = informed.collect();
    let is_sealed = |message: &Message| {
        let is_in =
            |roster: &Roster| message.member.is_some_and(|id| roster.has_ended(&message.site, id));
        informed.iter().any(|other| is_in(&other.roster))
    };
    let rank = |message: &&&Message| (is_sealed(message), message.member.map(|id| id.timeline));
    let roster = &informed.iter().min_by_key(rank)?.roster;
    let new =
        (*roster != global.roster).then(|| Global { roster: roster.clone(), ..global.clone() })?;
    let event = removal_news(&new);
    Some(new.store(event))
}

fn with_order(desired: &State, mut global: Global, order: NodeOrder) -> Global {
    global.order = Some(NodeOrder { version: desired.revision + 1, ..order });
    global
}

fn reorder(region: Region<'_>) -> Option<Command> {
    let order = next_order(region)?;
    Some(with_order(region.desired, region.global.clone(), order).store(None))
}

fn with_timeline(desired: &State, mut global: Global, member: MemberId) -> Global {
    global.departure.take_if(|departure| *departure == Departure::Return);
    let order = order_for(&global, member);
    with_order(desired, global, order)
}

/// Begins the timeline that the coordinator has admitted, once all active members count it.
fn begin_timeline(region: Region<'_>) -> Option<Command> {
    let Region { desired, global, .. } = region;
    let next = global.roster.newest(&global.site).filter(|member| member.is_live())?;
    if global.departure == Some(Departure::Leave) || desired.is_moving_slots(&global.instance) {
        return None;
    }
    if next.step == Step::Active {
        // The config servers were restored from a backup that is older than this timeline.
        let global = Global { origin: Origin::Established, ..global.clone() };
        return Some(with_timeline(desired, global, next.id).store(None));
    }
    let event =
        format!("all regions have admitted region {}, which copies the data", global.region());
    let is_admitted = region.admission_held_by(next.id).is_none();
    is_admitted.then(|| with_timeline(desired, global.clone(), next.id).store(Some(event)))
}

fn publish_gateways(region: Region<'_>) -> Option<Command> {
    let (global, gateways) = (region.global, region.global.gateways());
    if gateways.is_empty() || global.roster.sites.get(&global.site)?.gateways.value == gateways {
        return None;
    }
    let mut new = global.clone();
    new.roster.sites.get_mut(&global.site)?.gateways.set(gateways);
    Some(new.store(None))
}

fn judge_clock(region: Region<'_>) -> Option<Command> {
    let Region { global, observed, now, .. } = region;
    // A new leader that has heard only some regions could take a minority for a tie.
    if now.ms_since(observed.leading_since) < REGION_SILENT_MS {
        return None;
    }
    let peers = global.peers().filter_map(|member| observed.regions.peer(global, &member.site));
    let heard = peers.filter(|peer| peer.fresh(now).is_some());
    let leads_ms: Vec<i64> = heard.filter_map(|it| it.clock_offset_ms?.checked_neg()).collect();
    let is_off = is_clock_off(&leads_ms);
    if is_off == global.is_clock_off || leads_ms.is_empty() && global.peers().next().is_some() {
        return None;
    }
    let event = match is_off {
        true => "the clock of this region is more than 15 minutes off, so it refuses writes",
        false => "the clock of this region is right again",
    };
    Some(Global { is_clock_off: is_off, ..global.clone() }.store(Some(event.to_owned())))
}

/// Asks for a new timeline when a shard has lost its stamps, its newest writes, or the log that another region needs.
fn notice_loss(region: Region<'_>) -> Option<Command> {
    let Region { desired, global, observed, now } = region;
    // A region that leaves needs its stamps only if the others must copy from it.
    if global.departure == Some(Departure::Leave) && !global.is_last_active() {
        return None;
    }
    let mut new = global.clone();
    new.departure.get_or_insert(Departure::Return);
    let mut unstamped = region.shards().filter(|shard| !global.replaced.contains(&shard.id));
    if let Some(shard) =
        unstamped.find(|it| observed.regions.unstamped_ms(it.id, now) >= UNSTAMPED_MS_MAX)
    {
        new.replaced.insert(shard.id);
        let event = format!("{} has lost its stamps, so this region joins again", shard.id);
        return Some(with_order(desired, new, global.order.clone()?).store(Some(event)));
    }
    let has_gone_back =
        |shard: &&_| region.progress(shard).is_some_and(|it| it.doubt == Some(Doubt::WentBack));
    if let Some(shard) = region.shards().find(has_gone_back).filter(|_| global.departure.is_none())
    {
        let event = format!("{} has gone back in time, so this region joins again", shard.id);
        return Some(new.store(Some(event)));
    }
    let channels = region.shards().flat_map(|shard| region.channels(shard));
    let missing = channels.filter(|channel| channel.phase == ChannelPhase::LogMissing);
    let peer = missing.filter_map(|it| global.peers().find(|peer| peer.id == it.to)).next()?;
    let name = global.roster.name_of(&peer.site);
    let event = format!("the log that region {name} needs is gone, so this region joins again");
    (global.departure.is_none() && global.is_active()).then(|| new.store(Some(event)))
}

/// A region that asks to be sealed, and has no active member to ask, decides for itself.
fn go_on_alone(region: Region<'_>) -> Option<Command> {
    let Region { desired, global, observed, now } = region;
    let departure = global.departure?;
    if departure == Departure::Leave && !global.roster.sites.contains_key(&global.site) {
        return Some(global.forget("this region has left"));
    }
    if !global.is_last_active() {
        return None;
    }
    if departure == Departure::Leave && global.is_alone() {
        return Some(global.forget("the last region has left"));
    }
    // A joining region may have become active and let this region go, just before this region ended that join.
    let is_let_go = |message: &Message| message.roster.is_removed(&global.site);
    if departure == Departure::Leave && observed.regions.messages(global, now).any(is_let_go) {
        return Some(global.forget("this region has left"));
    }
    // A region that joins or is shut out needs the data of a leaving region first, and only shards with stamps can give it.
    let is_needless = departure == Departure::Leave && global.replaced.is_empty();
    if is_needless || desired.is_moving_slots(&global.instance) {
        return None;
    }
    let mut new = Global { origin: Origin::Found, replaced: [].into(), ..global.clone() };
    global.roster.members.values().for_each(|it| new.roster.advance(it.id, Step::Retired));
    let number = new.roster.free_number(&global.site)?;
    let member = new.roster.add_member(&global.site, number, observed.backups.time.0);
    new.roster.advance(member, Step::Active);
    let event = "no other region is active, so this region begins a new timeline with its own data";
    Some(with_timeline(desired, new, member).store(Some(event.to_owned())))
}

fn complete_join(region: Region<'_>) -> Option<Command> {
    let Region { desired, global, .. } = region;
    let is_confirmed = |shard| region.progress(shard).is_some_and(|it| it.is_join_confirmed);
    let is_done = global.origin != Origin::Established
        && global
            .departure
            .is_none_or(|it| it == Departure::Leave && global.origin == Origin::Found)
        && global.roster.at(Step::Sealed).next().is_none()
        && region.shard_without_order().is_none()
        && (global.origin == Origin::Found || region.serving_shards().all(is_confirmed));
    if !is_done {
        return None;
    }
    let mut new = Global { origin: Origin::Established, replaced: [].into(), ..global.clone() };
    new.roster.advance(global.own()?, Step::Active);
    let event = news(&global.roster, &new.roster);
    Some(with_timeline(desired, new, global.own()?).store(event))
}
