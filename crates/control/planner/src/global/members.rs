//! What an active region decides about other members: it admits, seals and retires them.

use protocol::global::Origin;

use super::message::{Message, Report};
use super::model::{Departure, Global};
use super::plan::news;
use super::report::Region;
use super::roster::{Link, Member, Roster, Site, Step, Versioned};
use crate::state::Command;

pub(super) fn step(region: Region<'_>) -> Option<Command> {
    if !region.global.is_active() {
        return None;
    }
    let rules: [fn(Region<'_>) -> Option<Command>; 4] = [let_go, abort_join, retire, admit];
    rules.iter().find_map(|rule| rule(region))
}

fn store(global: &Global, roster: Roster, event: Option<String>) -> Command {
    Global { roster, ..global.clone() }.store(event)
}

/// Seals a region that asks for it. Of two regions that both ask, only the older seals the other, so that one remains.
fn let_go(region: Region<'_>) -> Option<Command> {
    let Region { global, observed, now, .. } = region;
    let own = global.own()?;
    observed.regions.messages(global, now).find_map(|message| {
        let (departure, site) = (message.departure?, &message.site);
        let is_older = message.member.is_some_and(|id| id.timeline < own.timeline);
        if global.departure.is_some() && is_older {
            return None;
        }
        // A region that has left tells nobody again, so only a member that remains may let it go.
        if departure == Departure::Leave && !will_remain(region) {
            return None;
        }
        let (mut roster, name) = (global.roster.clone(), global.roster.name_of(site));
        let event = match departure {
            Departure::Leave => {
                roster.remove(site);
                format!("region {name} leaves")
            }
            Departure::Return => {
                roster.advance(message.member?, Step::Sealed);
                format!("region {name} has lost data or log, and needs a new timeline")
            }
        };
        (roster != global.roster).then(|| store(global, roster, Some(event)))
    })
}

/// Whether no member will seal this region at its own request: it does not ask, or it is the oldest of active members that all ask.
fn will_remain(region: Region<'_>) -> bool {
    let global = region.global;
    let asks = |member: &Member| region.message_of(member).is_some_and(|it| it.departure.is_some());
    global.departure.is_none()
        || global.roster.coordinator().is_some_and(|oldest| oldest.site == global.site)
            && global.peers().filter(|member| member.step == Step::Active).all(asks)
}

/// A joining region may have copied writes of a sealed member that it cannot pass on. So it begins again after the removal.
fn abort_join(region: Region<'_>) -> Option<Command> {
    let global = region.global;
    let sealed = global.roster.at(Step::Sealed).next()?;
    let joiner = global.roster.at(Step::Joining).next()?;
    let mut roster = global.roster.clone();
    roster.advance(joiner.id, Step::Sealed);
    let (joiner, sealed) = (roster.name_of(&joiner.site), roster.name_of(&sealed.site));
    let event =
        format!("the join of region {joiner} begins again after the removal of region {sealed}");
    Some(store(global, roster, Some(event)))
}

/// Retires the sealed members together: until then, one of them could still pass on the writes of another.
fn retire(region: Region<'_>) -> Option<Command> {
    let global = region.global;
    global.roster.at(Step::Sealed).next()?;
    if removal_held_by(region).is_some() {
        return None;
    }
    let mut roster = global.roster.clone();
    global.roster.at(Step::Sealed).for_each(|member| roster.advance(member.id, Step::Retired));
    let event = news(&global.roster, &roster);
    Some(store(global, roster, event))
}

/// Why the sealed members cannot be retired yet.
pub(super) fn removal_held_by(region: Region<'_>) -> Option<String> {
    let (roster, own) = (&region.global.roster, region.report());
    let digests = |report: &Report| -> Option<Vec<String>> {
        roster.at(Step::Sealed).map(|it| report.sealed.get(&it.id.timeline).cloned()).collect()
    };
    let Some(wanted) = digests(&own) else {
        return Some("waits until the shards of this region have sealed it".to_owned());
    };
    let held_by = |peer: &Member| {
        let name = roster.name_of(&peer.site);
        match region.message_of(peer).and_then(|message| digests(&message.report)) {
            Some(theirs) if theirs == wanted => None,
            Some(_) => Some(format!("exchanges its last writes with region {name}")),
            None => {
                let waits = format!("waits until region {name} has sealed it");
                region.silence_of(&peer.site).or(Some(waits))
            }
        }
    };
    region.global.peers().find_map(held_by)
}

/// The coordinator gives the next timeline to one region that asks for it.
fn admit(region: Region<'_>) -> Option<Command> {
    let Region { global, observed, now, .. } = region;
    let roster = &global.roster;
    let is_needed_as_donor =
        global.departure == Some(Departure::Leave) && global.peers().next().is_none();
    let is_due = roster.coordinator()?.site == global.site
        && global.origin == Origin::Established
        && (global.departure.is_none() || is_needed_as_donor)
        && !roster.is_changing();
    let has_patches = || {
        let mut reports = global.peers().filter_map(|member| region.message_of(member));
        region.has_patches() || reports.any(|it| it.report.has_patches)
    };
    let applies = |message: &&Message| {
        let site = &message.site;
        is_due
            && message.member.is_none()
            && message.departure != Some(Departure::Leave)
            && !message.gateways.is_empty()
            && !roster.is_removed(site)
            && roster.newest(site).is_none_or(|former| former.step == Step::Retired)
            && roster.live().all(|member| !roster.link(site, &member.site).is_paused)
            // A join that cannot begin would make all members keep their stamps for nothing.
            && global.peers().all(|member| region.message_of(member).is_some())
            && (message.report.reads_patches || !has_patches())
    };
    let mut applicants = observed.regions.messages(global, now).filter(applies);
    let (message, number) = applicants.find_map(|it| Some((it, roster.free_number(&it.site)?)))?;
    let Message { site, request, gateways, .. } = message;
    let mut new = roster.clone();
    let entry = new.sites.entry(site.clone()).or_insert_with(|| Site {
        name: roster.free_name(request.region.as_deref()),
        gateways: Versioned::default(),
        is_read_only: Versioned::new(request.is_read_only),
        is_removed: false,
        is_expelled: false,
    });
    entry.gateways.set(gateways.clone());
    if !roster.sites.contains_key(site) && request.bytes_per_second > 0 {
        let link = Link { is_paused: false, bytes_per_second: request.bytes_per_second };
        roster.present().for_each(|(other, _)| new.set_link(site, other, link));
    }
    new.add_member(site, number, observed.backups.time.0);
    let event = news(roster, &new);
    Some(store(global, new, event))
}
