//! What users ask for: each function checks a request, and returns the commands and the operation that carry it out.

use std::borrow::Cow;
use std::collections::BTreeMap;

use api::{
    ApiError, Capability, ChangeGlobal, CreateGlobal, ErrorCode, GlobalToken, JoinGlobal,
    MissingWrites, OldKeys, PromotePlan, VerifyGlobal,
};
use base::patterns;
use base::skew::SKEW_MS_MAX;
use protocol::global::{GlobalAccess, NodeOrder, Origin, REGIONS_MAX, time_of};

use super::health::{databases, unequal_databases};
use super::message::Message;
use super::model::{Departure, Global, JoinRequest};
use super::orders::order_for;
use super::phase::GlobalPhase;
use super::plan::news;
use super::report::Region;
use super::roster::{GATEWAYS_COUNT_MAX, Link, Roster, Site, Step, Versioned};
use crate::capabilities;
use crate::observed::Observed;
use crate::state::{Command, Rejected, State};

const PATTERNS_COUNT_MAX: usize = 64;
const PATTERN_BYTES_MAX: usize = 256;
const ADDRESS_BYTES_MAX: usize = 260;
/// Below this limit, not even heartbeats would be sure to pass (bytes per second).
const RATE_MIN: u64 = 1024;

/// The command to commit, if any, and what the operation then waits for.
pub type Action = (Option<Command>, GlobalPhase);

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Invalid, text)
}

fn conflict(text: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::Conflict, text)
}

fn check_advertised(addresses: &[String]) -> Result<(), ApiError> {
    let is_address = |text: &&String| {
        let is_host = |host: &str| {
            let is_plain = |it: char| it.is_ascii_alphanumeric() || ".-_[]:".contains(it);
            !["", "0.0.0.0", "[::]"].contains(&host) && host.chars().all(is_plain)
        };
        let is_port = |port: &str| port.parse::<u16>().is_ok_and(|port| port > 0);
        text.len() <= ADDRESS_BYTES_MAX
            && text.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && is_port(port))
    };
    if let Some(wrong) = addresses.iter().find(|text| !is_address(text)) {
        return Err(invalid(format!("{wrong:?} is no address of the form host:port")));
    }
    match addresses.len() > GATEWAYS_COUNT_MAX {
        true => Err(invalid(format!("a region has at most {GATEWAYS_COUNT_MAX} gateways"))),
        false => Ok(()),
    }
}

fn check_rate(bytes_per_second: u64) -> Result<(), ApiError> {
    match (1..RATE_MIN).contains(&bytes_per_second) {
        true => {
            Err(invalid(format!("the lowest limit is {RATE_MIN} bytes per second; 0 is no limit")))
        }
        false => Ok(()),
    }
}

/// The record of a region before it is a member. `region` defaults to the region of the instance's hosts.
fn blank(
    (desired, observed): (&State, &Observed),
    (name, instance, region): (&str, &str, Option<&String>),
    (access, site): (GlobalAccess, String),
    advertise: &[String],
) -> Result<Global, ApiError> {
    if let Some(region) = region.filter(|region| !api::is_name(region)) {
        return Err(invalid(format!(
            "{region:?} is no name for a region: use 1 to 64 of a-z, 0-9, . and -"
        )));
    }
    check_advertised(advertise)?;
    let missing = capabilities::status(desired, observed).missing;
    if let Some(old) =
        missing.iter().find(|it| it.has_reported && it.lacks.has(Capability::Regions))
    {
        let text = format!("{} runs a version without global instances", old.process);
        return Err(conflict(text).hint("upgrade all hosts first"));
    }
    let shards = desired.shards.values().filter(|shard| shard.instance == instance);
    let nodes = shards.flat_map(|shard| &shard.nodes).filter_map(|id| desired.nodes.get(id));
    let mut places = nodes.filter_map(|node| Some(&desired.hosts.get(&node.host)?.place.region));
    let region = region.or(places.find(|region| api::is_name(region))).cloned();
    let mut global = Global {
        name: name.to_owned(),
        instance: instance.to_owned(),
        version: 0,
        access,
        keys: Vec::new(),
        site,
        roster: Roster::default(),
        request: JoinRequest { region, ..JoinRequest::default() },
        advertise: advertise.to_vec(),
        servers: BTreeMap::new(),
        origin: Origin::Found,
        replaced: [].into(),
        departure: None,
        is_clock_off: false,
        order: None,
    };
    // The new record replaces that of a removed region.
    let mut before = Cow::Borrowed(desired);
    if let Some(removed) = desired.globals.get(instance).filter(|old| old.is_removed()) {
        global.version = removed.version;
        before.to_mut().globals.remove(instance);
    }
    before.check_new_global(&global).map_err(|rejected| match rejected {
        Rejected::NotFound(_) => ApiError::new(ErrorCode::NotFound, rejected.to_string()),
        _ => conflict(rejected.to_string()),
    })?;
    Ok(global)
}

/// `access` and `site` are random.
pub fn create(
    (desired, observed): (&State, &Observed),
    request: &CreateGlobal,
    (access, site): (GlobalAccess, String),
) -> Result<Global, ApiError> {
    let CreateGlobal { name, instance, region, keys, advertise, .. } = request;
    if !api::is_instance_name(name) {
        return Err(invalid(format!(
            "{name:?} is no name: the rules for names of instances apply"
        )));
    }
    let keys = patterns::split_all(keys);
    if keys.len() > PATTERNS_COUNT_MAX
        || keys.iter().any(|it| !(1..=PATTERN_BYTES_MAX).contains(&it.len()))
    {
        let text = format!(
            "there may be {PATTERNS_COUNT_MAX} patterns, each of 1 to {PATTERN_BYTES_MAX} bytes"
        );
        return Err(invalid(text));
    }
    let names = (name.as_str(), instance.as_str(), region.as_ref());
    let mut global = blank((desired, observed), names, (access, site.clone()), advertise)?;
    global.keys = keys;
    let (gateways, is_read_only) = (Versioned::new(global.gateways()), Versioned::new(false));
    let first = Site {
        name: global.region(),
        gateways,
        is_read_only,
        is_removed: false,
        is_expelled: false,
    };
    global.roster.sites.insert(site.clone(), first);
    let member = global.roster.add_member(&site, 0, observed.backups.time.0);
    global.roster.advance(member, Step::Active);
    global.order = Some(NodeOrder { version: desired.revision + 1, ..order_for(&global, member) });
    Ok(global)
}

/// The checks of a join that need no other region. `site` is random.
pub fn prepare_join(
    known: (&State, &Observed),
    (request, token): (&JoinGlobal, &GlobalToken),
    site: String,
) -> Result<Global, ApiError> {
    check_rate(request.bytes_per_second)?;
    if request.read_only && request.old_keys == Some(OldKeys::Share) {
        return Err(invalid("a read-only region shares no keys of its own"));
    }
    let names = (token.name.as_str(), request.instance.as_str(), request.region.as_ref());
    let mut global = blank(known, names, (token.access.clone(), site), &request.advertise)?;
    global.origin = if request.read_only { Origin::Replace } else { Origin::Join };
    global.request.is_read_only = request.read_only;
    global.request.bytes_per_second = request.bytes_per_second;
    Ok(global)
}

/// Completes the record with the answer of the region that made the token. `offset_ms`: how far its clock is ahead.
pub fn join(
    global: Global,
    request: &JoinGlobal,
    (answer, offset_ms): (Message, i64),
) -> Result<Global, ApiError> {
    let (name, roster) = (&global.name, &answer.roster);
    if !answer.is_sound() || roster.coordinator().is_none() {
        return Err(conflict(format!(
            "the region that made the token knows no active region of {name}"
        )));
    }
    if let Some(region) = request.region.as_ref().filter(|it| roster.site_named(it).is_some()) {
        let hint = format!(
            "choose another name; if that region is lost, first run `pollux global remove {name} {region}` in another one"
        );
        return Err(ApiError::new(
            ErrorCode::Exists,
            format!("{name} has a region {region} already"),
        )
        .hint(hint));
    }
    if roster.free_number(&global.site).is_none() {
        return Err(conflict(format!(
            "{name} has no room for another region: the most is {REGIONS_MAX}"
        )));
    }
    if offset_ms.unsigned_abs() > SKEW_MS_MAX {
        let (other, seconds) = (roster.name_of(&answer.site), offset_ms.unsigned_abs() / 1000);
        let text =
            format!("the clocks of this cluster and of region {other} differ by {seconds} s");
        return Err(
            conflict(text).hint("regions may differ by 15 minutes; set the clocks with NTP")
        );
    }
    Ok(Global { keys: answer.keys, roster: answer.roster, ..global })
}

/// Refuses a region that differs from the members in its number of databases. Returns a warning if the join is forced.
pub fn check_databases(
    desired: &State,
    joiner: &Global,
    answer: &Message,
    force: bool,
) -> Result<Option<String>, ApiError> {
    let (region, wanted) = (joiner.region(), answer.report.metrics.databases);
    let regions = [
        (region.as_str(), databases(desired, &joiner.instance)),
        (answer.roster.name_of(&answer.site), wanted),
    ];
    match (unequal_databases(regions.into_iter()), wanted) {
        (Some(why), Some(wanted)) if !force => Err(conflict(why).hint(format!(
            "join with an instance that was created with --set databases={wanted}, or with --force if no client uses those databases"
        ))),
        (warning, _) => Ok(warning),
    }
}

impl Region<'_> {
    /// The ID of another region.
    pub fn other_site(&self, region: &str) -> Result<&str, ApiError> {
        let Global { name, roster, site, .. } = self.global;
        match roster.site_named(region) {
            Some(other) if other != site => Ok(other),
            Some(_) => Err(invalid(format!("region {region} is this region"))),
            None => {
                let error =
                    ApiError::new(ErrorCode::NotFound, format!("{name} has no region {region}"));
                Err(error.hint(format!("`pollux global status {name}` lists its regions")))
            }
        }
    }

    pub fn check_active(self) -> Result<(), ApiError> {
        let Global { name, departure, .. } = self.global;
        match self.global.is_active() && departure.is_none() {
            true => Ok(()),
            false => Err(conflict(format!("this region is no active member of {name} at present"))
                .hint(format!("see `pollux global status {name}`, and ask in an active region"))),
        }
    }

    pub fn change(self, change: &ChangeGlobal) -> Result<Action, ApiError> {
        let ChangeGlobal { region, paused, bytes_per_second, advertise } = change;
        let (global, mut new, mut done) = (self.global, self.global.clone(), Vec::new());
        if let Some(addresses) = advertise {
            check_advertised(addresses)?;
            new.advertise.clone_from(addresses);
            done.push(format!("other regions reach this one at {}", new.gateways().join(", ")));
        }
        if paused.is_some() || bytes_per_second.is_some() {
            check_rate(bytes_per_second.unwrap_or(0))?;
            if global.inside().is_none() {
                self.check_active()?;
            }
            let only = region.as_deref().map(|region| self.other_site(region)).transpose()?;
            let others = global.roster.present().filter(|(site, _)| *site != global.site);
            let mut names = Vec::new();
            for (id, site) in others.filter(|(site, _)| only.is_none_or(|only| only == *site)) {
                let old = global.roster.link(&global.site, id);
                let is_paused = paused.unwrap_or(old.is_paused);
                let bytes_per_second = bytes_per_second.unwrap_or(old.bytes_per_second);
                new.roster.set_link(&global.site, id, Link { is_paused, bytes_per_second });
                names.push(site.name.as_str());
            }
            if names.is_empty() {
                return Err(conflict(format!(
                    "{} has no other region, and so no channels",
                    global.name
                )));
            }
            names.sort_unstable();
            let state = paused.map(|it| if it { "are paused" } else { "run" }.to_owned());
            let limit = bytes_per_second.map(|bytes| match bytes {
                0 => "have no limit".to_owned(),
                bytes => format!("are limited to {bytes} bytes per second"),
            });
            let what = state.into_iter().chain(limit).collect::<Vec<String>>().join(" and ");
            done.push(format!("the channels to and from {} {what}", names.join(", ")));
        }
        if done.is_empty() {
            return Err(invalid("the request changes nothing"));
        }
        let result = done.join("; ");
        Ok((
            (new != *global).then(|| new.store(Some(result.clone()))),
            GlobalPhase::Follow { result },
        ))
    }

    pub fn leave(self, force: bool) -> Action {
        let global = self.global;
        if global.is_removed() {
            return (
                Some(global.forget("this region has left after its removal")),
                GlobalPhase::Depart,
            );
        }
        if force || global.is_alone() {
            let why = match global.is_alone() {
                true => "the last region has left",
                false => "this region has left without telling the others, which must remove it",
            };
            return (Some(global.forget(why)), GlobalPhase::Depart);
        }
        if !global.is_active() || global.departure.is_some() {
            return (Some(global.depart()), GlobalPhase::Depart);
        }
        let marks = self.shards().filter_map(|shard| Some(time_of(self.progress(shard)?.marked)));
        let newest = marks.fold(self.observed.backups.time, Ord::max);
        (None, GlobalPhase::Drain { until: (newest.0 + 1) << 20 })
    }

    pub fn remove(self, region: &str) -> Result<Action, ApiError> {
        let name = &self.global.name;
        let site = self.other_site(region).map_err(|error| match error.code {
            ErrorCode::Invalid => error.hint(format!("`pollux global leave {name}` takes it out")),
            _ => error,
        })?;
        // A region that has lost data must be able to remove the lost region that it waits for.
        if !self.global.is_active() {
            self.check_active()?;
        }
        let mut new = self.global.clone();
        new.roster.expel(site);
        let command = new.store(Some(format!("a user removes region {region}")));
        Ok((Some(command), GlobalPhase::Remove { site: site.to_owned() }))
    }

    /// The IDs of the regions to compare this region with.
    pub fn sites_to_verify(self, request: &VerifyGlobal) -> Result<Vec<String>, ApiError> {
        self.check_active()?;
        if request.repair && self.global.is_read_only() {
            return Err(
                conflict("a read-only region cannot repair").hint("ask in a writable region")
            );
        }
        let only = request.region.as_deref().map(|region| self.other_site(region)).transpose()?;
        let active = self.global.peers().filter(|member| member.step == Step::Active);
        let wanted = active.filter(|member| only.is_none_or(|only| only == member.site));
        let sites: Vec<String> = wanted.map(|member| member.site.clone()).collect();
        let name = &self.global.name;
        match sites.is_empty() {
            true => Err(conflict("there is no other active region to compare with").hint(format!(
                "a region that joins or was restored is compared when `pollux global status {name}` shows it as active here"
            ))),
            false => Ok(sites),
        }
    }

    pub fn promote(self, keep_writable: bool) -> Result<(Action, PromotePlan), ApiError> {
        let (global, status) = (self.global, self.status());
        self.check_active()?;
        if !global.is_read_only() {
            return Err(conflict(format!("region {} is writable already", status.region)));
        }
        let writers = global.roster.present().filter(|(_, site)| !site.is_read_only.value);
        let writers: Vec<(&str, &Site)> = writers.collect();
        let missing = writers.iter().map(|(id, site)| {
            let mut channels = status.channels.iter();
            let channel = channels.find(|it| it.from == site.name && it.to == status.region);
            let received = global.roster.newest(id).and_then(|member| self.received(member.id));
            MissingWrites {
                region: site.name.clone(),
                is_heard: self.silence_of(id).is_none(),
                received_until_ms: received.map(time_of).filter(|time| time.0 > 0),
                lag_ops: channel.map_or(0, |channel| channel.lag_ops),
                lag_bytes: channel.map_or(0, |channel| channel.lag_bytes),
            }
        });
        let demoted = match writers[..] {
            [only] if !keep_writable => Some(only),
            _ => None,
        };
        let mut new = global.clone();
        for (id, site) in &mut new.roster.sites {
            if *id == global.site || demoted.is_some_and(|(demoted, _)| demoted == id) {
                site.is_read_only.set(*id != global.site);
            }
        }
        let event = news(&global.roster, &new.roster);
        let demoted = demoted.map(|(_, site)| site.name.clone());
        let mut result = format!("region {} takes writes", status.region);
        result.extend(
            demoted.iter().map(|it| format!("; region {it} is read-only once it hears of that")),
        );
        let plan = PromotePlan {
            demoted,
            missing: missing.collect(),
            operation: None,
            warnings: Vec::new(),
        };
        Ok(((Some(new.store(event)), GlobalPhase::Follow { result }), plan))
    }
}

impl Global {
    /// The command after which this region asks the others to remove it.
    pub fn depart(&self) -> Command {
        let event = Some(format!("region {} leaves", self.region()));
        Global { departure: Some(Departure::Leave), ..self.clone() }.store(event)
    }
}
