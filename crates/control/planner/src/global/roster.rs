//! The regions of a global instance, as a value of which any two copies merge to the same result in any order.

use std::collections::BTreeMap;

use protocol::global::{MemberId, REGIONS_MAX};
use serde::{Deserialize, Serialize};

/// The most sites that a roster holds. Removed sites count too.
pub const SITES_COUNT_MAX: usize = 256;
/// The most members that a roster holds. Retired members count too.
pub const MEMBERS_COUNT_MAX: usize = 1024;
/// The most gateways of one site.
pub const GATEWAYS_COUNT_MAX: usize = 16;
/// No counter of a sound roster comes near this, so adding to one cannot overflow.
const NUMBER_MAX: u64 = 1 << 53;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Roster {
    /// By a random ID.
    pub sites: BTreeMap<String, Site>,
    /// By timeline, and so the oldest first. A timeline is the time of its admission, or the next free number after it.
    pub members: BTreeMap<u64, Member>,
    /// By the IDs of two sites.
    links: BTreeMap<String, Versioned<Link>>,
}

/// A region through all of its timelines.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Site {
    pub name: String,
    pub gateways: Versioned<Vec<String>>,
    pub is_read_only: Versioned<bool>,
    /// It has left or was removed, and never returns.
    pub is_removed: bool,
    /// Another region has removed this region, whose data may be of any age. Regions of 0.4.0 do not keep this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_expelled: bool,
}

/// One timeline of a site.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    pub id: MemberId,
    pub site: String,
    pub step: Step,
    /// Its join was completed, so the earlier timelines of its site no longer matter.
    pub was_active: bool,
}

/// A member only moves forward.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Step {
    Joining,
    Active,
    Sealed,
    Retired,
}

/// The settings of the channels between two sites, in both directions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Link {
    pub is_paused: bool,
    /// 0: no limit.
    pub bytes_per_second: u64,
}

/// A value that any region may change. The higher version wins, and in a tie the greater value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Versioned<T> {
    version: u64,
    pub value: T,
}

impl<T: Ord + Clone> Versioned<T> {
    pub fn new(value: T) -> Versioned<T> {
        Versioned { version: 0, value }
    }

    pub fn set(&mut self, value: T) {
        if value != self.value {
            *self = Versioned { version: self.version + 1, value };
        }
    }

    fn merge(&mut self, other: &Versioned<T>) {
        if *other > *self {
            self.clone_from(other);
        }
    }
}

impl Member {
    /// Whether channels run to and from this member.
    pub fn is_live(&self) -> bool {
        self.step <= Step::Active
    }
}

impl Roster {
    pub fn merge(&mut self, other: &Roster) {
        for (id, theirs) in &other.sites {
            let site = self.sites.entry(id.clone()).or_insert_with(|| theirs.clone());
            site.gateways.merge(&theirs.gateways);
            site.is_read_only.merge(&theirs.is_read_only);
            site.is_removed |= theirs.is_removed;
            site.is_expelled |= theirs.is_expelled;
        }
        for (timeline, theirs) in &other.members {
            let member = self.members.entry(*timeline).or_insert_with(|| theirs.clone());
            member.step = member.step.max(theirs.step);
            member.was_active |= theirs.was_active;
        }
        for (pair, theirs) in &other.links {
            self.links.entry(pair.clone()).or_default().merge(theirs);
        }
        self.normalize();
    }

    /// Seals the members of removed sites, and drops the timelines that a completed join has replaced.
    fn normalize(&mut self) {
        let completed = self.members.values().filter(|member| member.was_active);
        let newest: BTreeMap<String, u64> =
            completed.map(|member| (member.site.clone(), member.id.timeline)).collect();
        self.members.retain(|timeline, it| newest.get(&it.site).is_none_or(|new| timeline >= new));
        for member in self.members.values_mut() {
            if self.sites.get(&member.site).is_some_and(|site| site.is_removed) {
                member.step = member.step.max(Step::Sealed);
            }
        }
    }

    /// Whether a roster from another region keeps to the bounds, and is consistent.
    pub fn is_sound(&self) -> bool {
        let is_site = |site: &Site| {
            api::is_name(&site.name)
                && site.gateways.value.len() <= GATEWAYS_COUNT_MAX
                && site.gateways.version.max(site.is_read_only.version) < NUMBER_MAX
        };
        let is_member = |(timeline, member): (&u64, &Member)| {
            *timeline == member.id.timeline
                && *timeline < NUMBER_MAX
                && member.id.region < REGIONS_MAX
                && self.sites.contains_key(&member.site)
        };
        self.sites.len() <= SITES_COUNT_MAX
            && self.members.len() <= MEMBERS_COUNT_MAX
            && self.links.len() <= SITES_COUNT_MAX * usize::from(REGIONS_MAX)
            && self.sites.values().all(is_site)
            && self.members.iter().all(is_member)
            && self.links.values().all(|link| link.version < NUMBER_MAX)
    }

    pub fn member(&self, id: MemberId) -> Option<&Member> {
        self.members.get(&id.timeline).filter(|member| member.id == id)
    }

    pub fn at(&self, step: Step) -> impl Iterator<Item = &Member> {
        self.members.values().filter(move |member| member.step == step)
    }

    pub fn live(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| member.is_live())
    }

    /// The newest timeline of a site.
    pub fn newest(&self, site: &str) -> Option<&Member> {
        self.members.values().rev().find(|member| member.site == site)
    }

    /// Whether this timeline of a site is sealed, retired or replaced.
    pub fn has_ended(&self, site: &str, id: MemberId) -> bool {
        self.is_removed(site)
            || self.member(id).is_some_and(|member| !member.is_live())
            || self.newest(site).is_some_and(|newest| newest.id.timeline > id.timeline)
    }

    pub fn is_removed(&self, site: &str) -> bool {
        self.sites.get(site).is_some_and(|site| site.is_removed)
    }

    /// The sites that are members, or may return.
    pub fn present(&self) -> impl Iterator<Item = (&str, &Site)> {
        self.sites.iter().filter(|(_, site)| !site.is_removed).map(|(id, site)| (id.as_str(), site))
    }

    pub fn site_named(&self, name: &str) -> Option<&str> {
        self.present().find(|(_, site)| site.name == name).map(|(id, _)| id)
    }

    pub fn name_of(&self, site: &str) -> &str {
        self.sites.get(site).map_or("", |site| &site.name)
    }

    pub fn is_read_only(&self, site: &str) -> bool {
        self.sites.get(site).is_some_and(|site| site.is_read_only.value)
    }

    /// The oldest active member. It alone admits members, so two joins never get the same number.
    pub fn coordinator(&self) -> Option<&Member> {
        self.at(Step::Active).next()
    }

    /// Whether a join or a removal is under way.
    pub fn is_changing(&self) -> bool {
        self.members.values().any(|member| matches!(member.step, Step::Joining | Step::Sealed))
    }

    pub fn link(&self, one: &str, other: &str) -> Link {
        self.links.get(&pair(one, other)).map(|link| link.value).unwrap_or_default()
    }

    pub fn set_link(&mut self, one: &str, other: &str, link: Link) {
        self.links.entry(pair(one, other)).or_default().set(link);
    }

    pub fn advance(&mut self, id: MemberId, step: Step) {
        if let Some(member) = self.members.get_mut(&id.timeline) {
            member.step = member.step.max(step);
            member.was_active |= step == Step::Active;
        }
        self.normalize();
    }

    /// Removes a site that has not asked to leave.
    pub fn expel(&mut self, site: &str) {
        self.sites.get_mut(site).into_iter().for_each(|site| site.is_expelled = true);
        self.remove(site);
    }

    pub fn remove(&mut self, site: &str) {
        if let Some(site) = self.sites.get_mut(site) {
            site.is_removed = true;
        }
        self.normalize();
    }

    /// The number for the next timeline of a site: its former number, else one that was never used, else that of a
    /// removed site. `None`: the roster is full.
    pub fn free_number(&self, site: &str) -> Option<u8> {
        let is_new = !self.sites.contains_key(site);
        if self.members.len() >= MEMBERS_COUNT_MAX || is_new && self.sites.len() >= SITES_COUNT_MAX
        {
            return None;
        }
        let users = |number: u8| self.members.values().filter(move |it| it.id.region == number);
        let is_gone =
            |member: &Member| member.step == Step::Retired && self.is_removed(&member.site);
        let former = self.newest(site).map(|member| member.id.region);
        former
            .or_else(|| (0..REGIONS_MAX).find(|number| users(*number).next().is_none()))
            .or_else(|| (0..REGIONS_MAX).find(|number| users(*number).all(is_gone)))
    }

    /// Adds the next timeline of a site, as joining.
    pub fn add_member(&mut self, site: &str, region: u8, now_ms: u64) -> MemberId {
        let next = self.members.last_key_value().map_or(1, |(newest, _)| newest + 1);
        let id = MemberId { region, timeline: next.max(now_ms) };
        let member = Member { id, site: site.to_owned(), step: Step::Joining, was_active: false };
        self.members.insert(id.timeline, member);
        id
    }

    /// `wanted` if it is free, else the first free name of `region-1`, `region-2`, ...
    pub fn free_name(&self, wanted: Option<&str>) -> String {
        let numbered = (1..=SITES_COUNT_MAX + 1).map(|number| format!("region-{number}"));
        let mut names = wanted.map(str::to_owned).into_iter().chain(numbered);
        names.find(|name| self.site_named(name).is_none()).unwrap_or_default()
    }
}

fn pair(one: &str, other: &str) -> String {
    format!("{} {}", one.min(other), one.max(other))
}
