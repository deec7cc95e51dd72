//! A global instance as users see it.

use api::{ChannelStatus, GlobalStatus, REGION_SILENT_MS, RegionState, RegionStatus};
use base::{Tick, patterns};
use protocol::global::{ChannelPhase, MemberId, time_of};

use super::message::Report;
use super::model::{Departure, Global};
use super::report::Region;
use super::roster::{Member, Step};
use super::{health, members, shut_out};
use crate::observed::Observed;
use crate::state::State;

/// `None`: the instance is not global.
pub fn status(
    desired: &State,
    observed: &Observed,
    instance: &str,
    now: Tick,
) -> Option<GlobalStatus> {
    let global = desired.globals.get(instance)?;
    Some(Region { desired, observed, global, now }.status())
}

/// What a removed region tells its users.
pub(super) fn removal_notice(global: &Global) -> String {
    format!(
        "another region has removed this region, which has old data and refuses writes of shared keys. \
         `pollux global join` gets the present data; `pollux global leave {}` keeps the old data as an ordinary instance",
        global.name
    )
}

impl<'a> Region<'a> {
    pub fn status(self) -> GlobalStatus {
        let (global, own) = (self.global, self.report());
        let roster = &global.roster;
        // A removed region hears nothing of the others any more.
        let is_member = !global.is_removed();
        let newest = roster.sites.keys().filter_map(|site| roster.newest(site));
        let shown = newest.filter(|it| it.step < Step::Retired || !roster.is_removed(&it.site));
        let others = shown.filter(|member| is_member && member.site != global.site);
        let mut regions: Vec<RegionStatus> = others.map(|it| self.other_region(it)).collect();
        regions.push(self.own_region(&own));
        regions.sort_by(|one, other| one.name.cmp(&other.name));
        let pairs = roster.live().flat_map(|from| roster.live().map(move |to| (from, to)));
        let pairs = pairs.filter(|(from, to)| is_member && from.id != to.id);
        let mut channels: Vec<ChannelStatus> =
            pairs.map(|(from, to)| self.channel(from, to, &own)).collect();
        channels.sort_by(|one, other| (&one.from, &one.to).cmp(&(&other.from, &other.to)));
        GlobalStatus {
            name: global.name.clone(),
            instance: global.instance.clone(),
            region: global.region(),
            keys: global.keys.clone(),
            problems: self.problems(&regions, &channels),
            regions,
            channels,
        }
    }

    /// The last report of another region, and its age.
    fn last_report(self, site: &str) -> Option<(&'a Report, u64)> {
        let (message, at) = self.observed.regions.peer(self.global, site)?.last.as_ref()?;
        Some((&message.report, self.now.ms_since(*at)))
    }

    fn own_region(self, report: &Report) -> RegionStatus {
        let global = self.global;
        let newest = global.roster.newest(&global.site);
        let state = match (global.departure, newest.map(|member| member.step)) {
            (Some(Departure::Leave), _) => RegionState::Leaving,
            _ if global.is_removed() => RegionState::Leaving,
            (None, _) if global.is_active() => RegionState::Active,
            (_, None | Some(Step::Joining)) => RegionState::Joining,
            (_, Some(Step::Active | Step::Sealed | Step::Retired)) => RegionState::ShutOut,
        };
        let unsealed = global.departure.filter(|_| global.inside().is_some());
        let unsealed = unsealed.map(|_| "waits until another region ends its timeline".to_owned());
        RegionStatus {
            name: global.region(),
            member: newest.map_or(MemberId { region: 0, timeline: 0 }, |member| member.id),
            state,
            is_read_only: global.is_read_only(),
            is_removed: global.is_removed(),
            gateways: global.gateways(),
            heard_ms_ago: Some(0),
            clock_offset_ms: Some(0),
            is_clock_off: report.is_clock_off,
            metrics: report.metrics.clone(),
            held_by: unsealed.or_else(|| report.held_by.clone()),
        }
    }

    fn other_region(self, member: &Member) -> RegionStatus {
        let (roster, site) = (&self.global.roster, &member.site);
        let last = self.last_report(site);
        let report = last.map(|(report, _)| report.clone()).unwrap_or_default();
        let state = match member.step {
            Step::Joining => RegionState::Joining,
            Step::Active => RegionState::Active,
            Step::Sealed | Step::Retired if roster.is_removed(site) => RegionState::Leaving,
            Step::Sealed | Step::Retired => RegionState::ShutOut,
        };
        let held_by = match member.step {
            Step::Active => None,
            Step::Sealed => members::removal_held_by(self).filter(|_| self.global.is_active()),
            Step::Joining | Step::Retired => self.silence_of(site).or(report.held_by),
        };
        let peer = self.observed.regions.peer(self.global, site);
        RegionStatus {
            name: roster.name_of(site).to_owned(),
            member: member.id,
            state,
            is_read_only: roster.is_read_only(site),
            is_removed: false,
            gateways: roster
                .sites
                .get(site)
                .map(|it| it.gateways.value.clone())
                .unwrap_or_default(),
            heard_ms_ago: last.map(|(_, age_ms)| age_ms),
            clock_offset_ms: peer.and_then(|peer| peer.clock_offset_ms),
            is_clock_off: report.is_clock_off,
            metrics: report.metrics,
            held_by,
        }
    }

    fn channel(self, from: &Member, to: &Member, own: &Report) -> ChannelStatus {
        let (roster, own_site) = (&self.global.roster, &self.global.site);
        let report =
            |site: &str| if site == own_site { Some((own, 0)) } else { self.last_report(site) };
        let sender = report(&from.site);
        let state = sender.and_then(|(it, _)| it.channels.iter().find(|it| it.to == to.id));
        let conflicts = report(&to.site).and_then(|(it, _)| it.conflicts.get(&from.id.timeline));
        let link = roster.link(&from.site, &to.site);
        let mut status = ChannelStatus {
            from: roster.name_of(&from.site).to_owned(),
            to: roster.name_of(&to.site).to_owned(),
            phase: state.map_or(ChannelPhase::CatchingUp, |state| state.phase),
            lag_ops: state.map_or(0, |state| state.lag_ops),
            lag_bytes: state.map_or(0, |state| state.lag_bytes),
            lag_ms: state.map_or(0, |state| state.lag_ms),
            sent_ops: state.map_or(0, |state| state.sent_ops),
            sent_bytes: state.map_or(0, |state| state.sent_bytes),
            conflicts: conflicts.copied().unwrap_or(0),
            bytes_per_second: link.bytes_per_second,
            held_by: state.and_then(|state| state.held_by.clone()),
        };
        if sender.is_none_or(|(_, age_ms)| age_ms >= REGION_SILENT_MS) {
            // Nobody knows what the sender has written since the newest write that is known to have arrived.
            let received = self.received(from.id).filter(|it| *it > 0 && to.site == *own_site);
            let by_stamp =
                received.map(|it| self.observed.backups.time.0.saturating_sub(time_of(it).0));
            let by_report = sender.map(|(_, age_ms)| status.lag_ms.saturating_add(age_ms));
            let unheard_ms = self.now.ms_since(self.observed.leading_since);
            status.lag_ms = by_report.or(by_stamp).unwrap_or(unheard_ms);
            (status.phase, status.held_by) =
                (ChannelPhase::Unreachable, self.silence_of(&from.site));
        } else if link.is_paused {
            status.phase = ChannelPhase::Paused;
        }
        status
    }

    fn problems(self, regions: &[RegionStatus], channels: &[ChannelStatus]) -> Vec<String> {
        let Region { global, observed, now, .. } = self;
        if global.is_removed() {
            return vec![removal_notice(global)];
        }
        if now.ms_since(observed.leading_since) < REGION_SILENT_MS {
            return Vec::new();
        }
        let peers = global.peers().filter(|member| member.step == Step::Active);
        let mut problems: Vec<String> = peers.filter_map(|it| self.silence_of(&it.site)).collect();
        for RegionStatus { name, state, is_clock_off, held_by, .. } in regions {
            if *is_clock_off {
                problems.push(format!(
                    "region {name} refuses writes: its clock is more than 15 minutes off"
                ));
            }
            if *state == RegionState::ShutOut {
                let why = held_by.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
                problems.push(format!("region {name} is shut out, and joins again by itself{why}"));
            }
        }
        problems.extend(health::unequal_databases(
            regions.iter().map(|it| (it.name.as_str(), it.metrics.databases)),
        ));
        // Only 0.4.0 has stored such a word undivided.
        for word in global.keys.iter().filter(|word| patterns::split(word).len() > 1) {
            problems.push(format!(
                "{word:?} is one pattern in this global instance: create the global instance again to share the keys of each part"
            ));
        }
        let is_up = |name: &str| {
            regions
                .iter()
                .any(|it| it.name == name && it.is_heard() && it.state == RegionState::Active)
        };
        let stuck = channels.iter().filter(|channel| channel.phase > ChannelPhase::Paused);
        for ChannelStatus { from, to, held_by, .. } in
            stuck.filter(|it| is_up(&it.from) && is_up(&it.to))
        {
            let why = held_by.as_deref().unwrap_or("it does not advance");
            problems
                .push(format!("the channel from region {from} to region {to} is held up: {why}"));
        }
        if let Some((member, why)) =
            shut_out::overdue(self).filter(|_| !shut_out::may_shut_out(self))
        {
            let (name, region) = (&global.name, global.roster.name_of(&member.site));
            problems.push(format!(
                "region {region} is away, and {why}. This side has no majority to shut it out: if the region is lost, run `pollux global remove {name} {region}`"
            ));
        }
        problems
    }
}
