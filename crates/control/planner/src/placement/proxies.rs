//! Proxies stand on hosts that live and stay, as many as their instance should have, and apart from each other. Pure, one step at a time.
//!
//! ```text
//!   too few on such hosts?  --> AddProxy on the best one --> its agent starts it
//!   one too many, and enough others serve?  --> RemoveProxy --> its clients go to a proxy of its host, or finish
//! ```
//!
//! A proxy that dies is started again by its agent. Clients that ask for an address are told of those that serve ([`Proxy::serves`]).

use std::collections::BTreeMap;

use api::{ProcessState, ProxyStatus, ProxyWord};
use base::{ProxyId, Tick};

use crate::config_recovery::takeover;
use crate::edition::model::Conversion;
use crate::observed::{FRESH_MS, Observed};
use crate::placement::choice::{Imbalance, Side, Spot, best_for_proxy, imbalance, region};
use crate::placement::model::Proxy;
use crate::placement::ports;
use crate::placement::resources::{open_hosts, why_leave};
use crate::restore;
use crate::state::{Command, Instance, State};
use crate::upgrades::model::Step;

/// A proxy that does not serve for so long, ms, is not named to clients any more. Its agent starts it in less.
const IDLE_MS: u64 = 1_000;
/// One that has ended so many times lately is told of although it serves again.
const ENDS_COUNT_MIN: usize = 3;
/// The most instances whose proxies change in one plan.
const MOVES_COUNT_MAX: usize = 32;

/// The next commands for all proxies.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    let notes = desired.proxies.values().filter_map(|proxy| note(desired, observed, proxy, now));
    // Where they let their clients go, nobody takes their places.
    let is_kept = |instance: &&Instance| {
        !instance.deleting
            && desired.conversions.get(&instance.name) != Some(&Conversion::ToStandard)
    };
    let living = desired.instances.values().filter(is_kept);
    let moves = living.filter_map(|instance| match outdated(desired, instance) {
        Some((old, newest)) => replace(desired, old, newest),
        None => rearrange(desired, observed, instance, now),
    });
    // Each new proxy names its number. If an earlier command is rejected, the later ones come again with the next plan.
    let mut moves = Vec::from_iter(moves.take(MOVES_COUNT_MAX));
    let new = moves
        .iter_mut()
        .filter_map(|it| if let Command::AddProxy { proxy, .. } = it { Some(proxy) } else { None });
    new.zip(desired.proxies_made + 1..).for_each(|(proxy, number)| *proxy = ProxyId(number));
    notes.chain(moves).collect()
}

/// What has changed for clients of the proxy.
fn note(desired: &State, observed: &Observed, proxy: &Proxy, now: Tick) -> Option<Command> {
    let silent_ms = observed.host_silent_ms(&proxy.host, now);
    let serves = if silent_ms >= desired.timing.host_silent_ms {
        false
    } else {
        match observed.proxies.get(&proxy.id)?.idle_since {
            None => true,
            Some(since) if now.ms_since(since) >= IDLE_MS => false,
            Some(_) => return None,
        }
    };
    (proxy.serves != serves).then_some(Command::NoteProxy { proxy: proxy.id, serves })
}

/// Whether a new proxy on the same host could take the clients of this proxy.
pub(crate) fn is_replaceable(desired: &State, proxy: &Proxy) -> bool {
    proxy.serves && !desired.is_draining(&proxy.host)
}

/// The proxy that an upgrade replaces now, and the newest proxy before that step.
fn outdated<'a>(desired: &'a State, instance: &Instance) -> Option<(&'a Proxy, ProxyId)> {
    let steps =
        desired.upgrades.open.as_ref()?.step.as_ref().filter(|_| instance.proxies > 0)?.parts();
    steps.iter().find_map(|step| {
        let Step::ReplaceProxy { old, newest } = step else { return None };
        let old = desired.proxies.get(old)?;
        (old.instance == instance.name && is_replaceable(desired, old)).then_some((old, *newest))
    })
}

/// Adds a proxy beside `old`, and removes `old` when the new proxy serves.
fn replace(desired: &State, old: &Proxy, newest: ProxyId) -> Option<Command> {
    let reason = format!("an upgrade replaces {}", old.id);
    match desired.proxies_of(&old.instance).find(|new| new.host == old.host && new.id > newest) {
        Some(new) => new.serves.then_some(Command::RemoveProxy { proxy: old.id, reason }),
        None => Some(Command::AddProxy {
            proxy: ProxyId(desired.proxies_made + 1),
            instance: old.instance.clone(),
            host: old.host.clone(),
            reason,
        }),
    }
}

/// The removed proxies that still run on hosts that report. Their instances are no longer known.
pub fn ending(desired: &State, observed: &Observed, now: Tick) -> impl Iterator<Item = ProxyId> {
    let hosts = observed
        .hosts
        .iter()
        .filter(move |(host, _)| observed.host_silent_ms(host, now) <= FRESH_MS);
    hosts
        .flat_map(|(_, seen)| &seen.proxies)
        .copied()
        .filter(|id| !desired.proxies.contains_key(id))
}

/// The next step towards proxies that stand as they should.
fn rearrange(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<Command> {
    if let Some(homes) = restore::proxy_homes(desired, observed, instance, now) {
        return restore::rehome_proxy(desired, instance, &homes);
    }
    let wanted = usize::from(instance.proxies);
    if wanted == 0 && desired.proxies_of(&instance.name).next().is_none() {
        return None;
    }
    let side = |proxy: &Proxy| Spot::of(desired, &proxy.host, Some(instance)).side;
    let why = |proxy: &Proxy| {
        let is_outside = side(proxy) == Side::Outside;
        let outside = is_outside.then(|| format!("host {} is in another zone", proxy.host));
        why_leave(desired, observed, &proxy.host, now).or(outside)
    };
    let (stay, leave): (Vec<&Proxy>, Vec<&Proxy>) =
        desired.proxies_of(&instance.name).partition(|proxy| why(proxy).is_none());
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    stay.iter().for_each(|proxy| *counts.entry(&proxy.host).or_default() += 1);
    let count_on = |host: &str| counts.get(host).copied().unwrap_or(0);
    let spots: Vec<Spot<'_>> =
        stay.iter().map(|proxy| Spot::of(desired, &proxy.host, Some(instance))).collect();
    let best = |fits: &dyn Fn(Side) -> bool| {
        let mut free = free_hosts(desired, observed, instance, now);
        free.retain(|spot| fits(spot.side));
        best_for_proxy(&free, &spots, region(desired, instance)).map(|spot| spot.host)
    };
    let add = |host: &str, reason: String| Command::AddProxy {
        proxy: ProxyId(desired.proxies_made + 1),
        instance: instance.name.clone(),
        host: host.to_owned(),
        reason,
    };
    if stay.len() < wanted {
        if let Some(host) = former_host(desired, observed, instance, now) {
            return Some(add(host, "clients keep the addresses that they have".to_owned()));
        }
        let reason = leave.first().and_then(|proxy| why(proxy));
        return Some(add(
            best(&|_| true)?,
            reason.unwrap_or_else(|| "a proxy is missing".to_owned()),
        ));
    }
    if let Some(removal) = takeover::lost_proxy(desired, observed, &instance.name, now) {
        return Some(removal);
    }
    let serving = stay.iter().filter(|proxy| proxy.serves).count();
    if let Some(proxy) = leave.iter().find(|proxy| !proxy.serves || serving >= wanted) {
        let reason = why(proxy).unwrap_or_default();
        return Some(Command::RemoveProxy { proxy: proxy.id, reason });
    }
    let on_side = |side: Side| spots.iter().filter(|spot| spot.side == side).count();
    if stay.len() > wanted {
        // Where most of them are, one is missed least.
        let spare = stay.iter().filter(|it| on_side(side(it)) > side(it).share_of(wanted));
        let most = spare.clone().map(|proxy| count_on(&proxy.host)).max()?;
        let may_go =
            |proxy: &&&Proxy| count_on(&proxy.host) == most && (!proxy.serves || serving > wanted);
        let gone = spare.filter(may_go).max_by_key(|proxy| (!proxy.serves, proxy.id))?;
        let reason = "the others are enough".to_owned();
        return Some(Command::RemoveProxy { proxy: gone.id, reason });
    }
    if !leave.is_empty() {
        return None;
    }
    if imbalance(spots.iter().map(|spot| spot.side)) != Imbalance::default()
        && let Some(host) = best(&|side| on_side(side) < side.share_of(wanted))
    {
        return Some(add(host, "its zone has too few proxies".to_owned()));
    }
    let fullest = spots.iter().max_by_key(|spot| count_on(spot.host))?;
    let most = count_on(fullest.host);
    if most == 1 {
        return None;
    }
    // With one more on a host that has nearly as many, one would go there and back for ever.
    let host = best(&|side| side == fullest.side).filter(|host| count_on(host) + 1 < most)?;
    Some(add(host, "its proxies stand apart then".to_owned()))
}

/// A host that had a proxy of the instance before it was deleted, and can have one again.
fn former_host<'a>(
    desired: &'a State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Option<&'a str> {
    let mut former = desired.former_proxy_hosts.get(&instance.name)?.iter().map(String::as_str);
    let free = free_hosts(desired, observed, instance, now);
    former.find(|host| free.iter().any(|spot| spot.host == *host))
}

/// Hosts where a proxy of the instance could serve.
fn free_hosts<'a>(
    desired: &'a State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Vec<Spot<'a>> {
    // Proxies of one instance share the port.
    let has_one = |host: &str| desired.proxies_of(&instance.name).any(|proxy| proxy.host == host);
    let is_open = |host: &&str| {
        has_one(host) || ports::taken_on(desired, observed, &instance.endpoint, host).is_none()
    };
    let hosts = open_hosts(desired, observed, now).into_iter().filter(is_open);
    let spots = hosts.map(|host| Spot::with_nodes(desired, host, Some(instance)));
    spots.filter(|spot| spot.side != Side::Outside).collect()
}

/// An instance that has all of its proxies on these hosts.
pub(crate) fn all_on<'a>(desired: &'a State, hosts: &[String]) -> Option<&'a Instance> {
    let is_there = |proxy: &Proxy| hosts.contains(&proxy.host);
    desired.instances.values().find(|instance| {
        let mut proxies = desired.proxies_of(&instance.name).peekable();
        proxies.peek().is_some() && proxies.all(is_there)
    })
}

/// The proxies of the instance, for people.
pub(crate) fn status(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    now: Tick,
) -> Vec<ProxyStatus> {
    let proxies = desired.proxies_of(&instance.name);
    let status = proxies.map(|proxy| {
        let seen = observed.proxies.get(&proxy.id);
        let state = seen.and_then(|seen| seen.state.as_ref());
        ProxyStatus {
            id: proxy.id,
            host: proxy.host.clone(),
            pid: seen.and_then(|seen| seen.process.running()).map(|process| process.pid),
            address: desired.proxies_at(instance, &proxy.host),
            clients: state.map_or(0, |state| state.clients),
            state: match crate::hosts::silent::proxy_answers(desired, observed, proxy, now) {
                true => ProxyWord::Serving,
                false => word(observed, proxy, now),
            },
            error: seen.and_then(|seen| seen.trouble(now)).cloned(),
        }
    });
    status.collect()
}

fn word(observed: &Observed, proxy: &Proxy, now: Tick) -> ProxyWord {
    if observed.host_silent_ms(&proxy.host, now) > FRESH_MS {
        return ProxyWord::Down;
    }
    let Some(seen) = observed.proxies.get(&proxy.id) else {
        // This leader has not heard of its host yet.
        return if proxy.serves { ProxyWord::Serving } else { ProxyWord::Starting };
    };
    match (&seen.process, &seen.state) {
        (ProcessState::Running { .. }, Some(state)) if state.draining => ProxyWord::Draining,
        (ProcessState::Running { .. }, _) if seen.serves() => ProxyWord::Serving,
        (ProcessState::Running { .. } | ProcessState::Absent, _) => ProxyWord::Starting,
        _ => ProxyWord::Down,
    }
}

/// Why clients reach no proxy of an instance that should have some.
pub(crate) fn problem(proxies: &[ProxyStatus]) -> Option<String> {
    if proxies.iter().any(|proxy| proxy.state == ProxyWord::Serving) {
        return None;
    }
    let is_new = |proxy: &ProxyStatus| proxy.state == ProxyWord::Starting && proxy.error.is_none();
    if proxies.iter().all(is_new) {
        return Some("no client is served yet: its proxies are being started".to_owned());
    }
    let why: Vec<String> = proxies.iter().map(describe).collect();
    Some(format!("no client is served, as no proxy serves: {}", why.join("; ")))
}

/// What a person should look at although other proxies serve.
pub(crate) fn concerns(observed: &Observed, proxies: &[ProxyStatus]) -> Vec<String> {
    if problem(proxies).is_some() {
        // One thing at a time.
        return Vec::new();
    }
    let concern = |proxy: &ProxyStatus| {
        let ends = observed.proxies.get(&proxy.id).map(|seen| &seen.ends);
        if let Some(ends) = ends.filter(|ends| ends.count() >= ENDS_COUNT_MIN) {
            return Some(format!("{} on host {} {}", proxy.id, proxy.host, ends.summary()));
        }
        let is_bad = proxy.error.is_some() || proxy.state == ProxyWord::Down;
        is_bad.then(|| describe(proxy))
    };
    proxies.iter().filter_map(concern).collect()
}

/// Whether it should serve, and does not. One that is started for the first time has no error.
pub(crate) fn is_down(proxy: &ProxyStatus) -> bool {
    match proxy.state {
        ProxyWord::Down => true,
        ProxyWord::Starting => proxy.error.is_some(),
        ProxyWord::Serving | ProxyWord::Draining => false,
    }
}

pub(crate) fn describe(proxy: &ProxyStatus) -> String {
    let ProxyStatus { id, host, state, error, .. } = proxy;
    let why = error.as_ref().map(|error| format!(" ({error})")).unwrap_or_default();
    format!("{id} on host {host} is {state}{why}")
}
