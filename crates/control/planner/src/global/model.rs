//! What a cluster stores of a global instance, and the command that changes it.

use std::collections::{BTreeMap, BTreeSet};

use base::ShardId;
use protocol::global::{GlobalAccess, MemberId, NodeOrder, Origin};
use serde::{Deserialize, Serialize};

use super::roster::{GATEWAYS_COUNT_MAX, Member, Roster, Step};
use crate::state::Command;

/// This region's part in a global instance.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Global {
    pub name: String,
    pub instance: String,
    /// The revision of the state at the last change.
    pub version: u64,
    pub access: GlobalAccess,
    pub keys: Vec<String>,
    /// The ID of this region in the roster.
    pub site: String,
    pub roster: Roster,
    /// What the user asked for. The roster has the truth from the admission on.
    pub request: JoinRequest,
    /// The addresses of this region's gateways as the user gave them. Empty: those in `servers`.
    pub advertise: Vec<String>,
    /// The address of each config server's gateway.
    pub servers: BTreeMap<u64, String>,
    /// How the slots of this region become global: by founding, or by a copy.
    pub origin: Origin,
    /// The shards that have lost their stamps. They refuse writes until a copy has replaced their data.
    pub replaced: BTreeSet<ShardId>,
    pub departure: Option<Departure>,
    pub is_clock_off: bool,
    /// `None`: the first timeline has not begun.
    pub order: Option<NodeOrder>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct JoinRequest {
    pub region: Option<String>,
    pub is_read_only: bool,
    pub bytes_per_second: u64,
}

/// Why a region asks the others to seal it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Departure {
    /// Its timeline cannot go on, so it needs a new one.
    Return,
    Leave,
}

impl Global {
    /// The timeline that the shards are told to have.
    pub fn own(&self) -> Option<MemberId> {
        self.order.as_ref().map(|order| order.member)
    }

    /// The own timeline, unless it has ended or has not begun.
    pub fn inside(&self) -> Option<&Member> {
        self.roster.member(self.own()?).filter(|member| member.is_live())
    }

    pub fn is_active(&self) -> bool {
        self.inside().is_some_and(|member| member.step == Step::Active)
    }

    /// Whether the other regions have removed this region.
    pub fn is_removed(&self) -> bool {
        self.roster.is_removed(&self.site)
    }

    /// Whether this region is active, and no other region is.
    pub fn is_last_active(&self) -> bool {
        self.is_active() && self.peers().all(|member| member.step != Step::Active)
    }

    /// The other members with which this region exchanges writes, or is about to.
    pub fn peers(&self) -> impl Iterator<Item = &Member> {
        self.roster.live().filter(|member| member.site != self.site)
    }

    /// Whether no other region is a member, or may return.
    pub fn is_alone(&self) -> bool {
        self.roster.present().all(|(site, _)| site == self.site)
    }

    /// The name of this region. Before its admission: the name that it expects.
    pub fn region(&self) -> String {
        let known = self.roster.sites.get(&self.site).map(|site| site.name.clone());
        known.unwrap_or_else(|| self.roster.free_name(self.request.region.as_deref()))
    }

    pub fn is_read_only(&self) -> bool {
        let site = self.roster.sites.get(&self.site);
        site.map_or(self.request.is_read_only, |site| site.is_read_only.value)
    }

    /// Where other regions reach this region.
    pub fn gateways(&self) -> Vec<String> {
        match self.advertise.is_empty() {
            true => self.servers.values().take(GATEWAYS_COUNT_MAX).cloned().collect(),
            false => self.advertise.clone(),
        }
    }

    /// The command that stores this changed copy, unless the original has changed meanwhile.
    pub fn store(self, event: Option<String>) -> Command {
        let (instance, version) = (self.instance.clone(), self.version);
        Command::ChangeGlobal(Box::new(GlobalChange { instance, version, new: Some(self), event }))
    }

    /// The command that makes the instance an ordinary one again.
    pub fn forget(&self, why: &str) -> Command {
        let (instance, version) = (self.instance.clone(), self.version);
        let event = Some(format!("{why}; instance {instance} keeps its data"));
        Command::ChangeGlobal(Box::new(GlobalChange { instance, version, new: None, event }))
    }
}

/// Replaces the record of a global instance. The leader works out the new record, so that a later version with other
/// rules replays the log to the same state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GlobalChange {
    pub instance: String,
    /// The version that is replaced. 0: there is no record yet.
    pub version: u64,
    pub new: Option<Global>,
    pub event: Option<String>,
}
