//! Drills: a real failure at a time that a person chooses. Which may be, what they take away, and when they are over. Pure.
//!
//! ```text
//!   plan --StartDrill--> order to the agents (for ORDER_MS) --> failure --> failover, as ever --> all is back --EndDrill-->
//! ```
//!
//! A drill shows what an accident would cost, so nothing in the way of the failover knows of it. What knows is this: a plan is
//! refused when the service would be away for as long as the failure lasts, and events that happen meanwhile carry its number.

use std::net::{IpAddr, SocketAddr};

use api::{Capability, CutObstacle, DrillKind, DrillOrder, Victim};
use base::{Durability, NodeId, ShardId, Tick, UnixMs};

use crate::drills::model::{Drill, NetworkDrillChange};
use crate::drills::network::{self, ServerSockets};
use crate::mastership::failover::{Rule, Verdict, choose};
use crate::observed::{FRESH_MS, Observed};
use crate::placement::proxies;
use crate::state::{Command, Mastership, Shard, State};

/// How long a host is gone unless something else is said, s.
pub const SECONDS_DEFAULT: u64 = 20;
/// Shorter, and the host is back before it is given up: nothing would be shown.
pub const SECONDS_MIN: u64 = 10;
pub const SECONDS_MAX: u64 = 600;
/// Agents hear of a drill within this, or not at all.
const ORDER_MS: u64 = 10_000;
/// A cut is ordered this long after the start. The leader may be inside the cut, and its response to the user must leave first.
const CUT_DELAY_MS: u64 = 500;
/// Beyond the failure itself, until everything is back in its place: nodes load their data.
const RETURN_MS: u64 = 60_000;

/// Why a drill must not be; the text is for the person who wants it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refused {
    #[error("there is no instance {0:?}")]
    NoInstance(String),
    #[error("a host is gone for {SECONDS_MIN} to {SECONDS_MAX} s")]
    Time,
    #[error("drill #{0} is not over yet")]
    UnderWay(u64),
    #[error("{0} has no master that serves")]
    NoMaster(ShardId),
    #[error("a switchover of {0} is under way")]
    Switchover(ShardId),
    #[error("host {0} is the only one that is alive")]
    OnlyHost(String),
    #[error("nobody has said in which zone host {0} stands")]
    NoZone(String),
    #[error("all hosts that are alive stand in zone {0}")]
    OnlyZone(String),
    #[error("{instance} would be away until the end of the drill: {why}")]
    Away { instance: String, why: String },
    #[error(
        "{gone} of {all} config servers are on {hosts}: without a majority nobody could take over"
    )]
    NoMajority { gone: usize, all: usize, hosts: String },
    #[error("replicas on a host that is silent for {0} s are made anew elsewhere")]
    Replaced(u64),
    #[error("the network can be cut only for a host or a zone")]
    CutOfProcess,
    #[error("the agent of host {0} runs an older version, which cannot cut the network")]
    OldAgent(String),
    #[error("host {0} cannot cut the network: {1}")]
    CannotCut(String, CutObstacle),
}

impl Refused {
    /// What to do about it.
    pub fn hint(&self) -> &'static str {
        match self {
            Refused::NoInstance(_) => "`pollux instance list` shows them",
            Refused::Time => "say --for 20s",
            Refused::UnderWay(_) => "`pollux events` tells how far it is",
            Refused::NoMaster(_) | Refused::Switchover(_) => "see `pollux status`, and ask again",
            Refused::OnlyHost(_) => {
                "let another one join, see `pollux host invite`; a drill of the process needs none"
            }
            Refused::NoZone(_) => "start its agent with --zone ZONE",
            Refused::OnlyZone(_) => {
                "let a host of another zone join; a drill of one host needs none"
            }
            Refused::Away { .. } => {
                "a real failure would do the same: it takes a replica elsewhere that is in sync; see `pollux status`"
            }
            Refused::NoMajority { .. } => {
                "a real failure would do the same: let config servers join on other hosts, see `pollux config --help`"
            }
            Refused::Replaced(_) => "say a shorter time, or change `pollux host replace-after`",
            Refused::CutOfProcess => "choose a drill of the host or the zone",
            Refused::OldAgent(_) => "upgrade that host, or leave out --cut-network",
            Refused::CannotCut(_, CutObstacle::Loopback) => "leave out --cut-network",
            Refused::CannotCut(_, CutObstacle::NoTool) => "install the package nftables there",
            Refused::CannotCut(_, CutObstacle::NoRight) => {
                "add AmbientCapabilities=CAP_NET_ADMIN to its systemd unit, and restart the unit"
            }
        }
    }
}

/// What a person asks for.
#[derive(Clone, Copy, Debug)]
pub struct Wish<'a> {
    pub instance: &'a str,
    pub kind: DrillKind,
    pub seconds: u64,
    /// The hosts are cut off from the network instead of stopped.
    pub cut_network: bool,
}

/// What would be taken away: the master of the first shard that can do without it. `voters`: `ip:port` of the config servers that count
/// for majorities.
pub fn plan(
    desired: &State,
    observed: &Observed,
    wish: Wish<'_>,
    voters: &[String],
    now: Tick,
) -> Result<Drill, Refused> {
    let instance = desired.instances.get(wish.instance).filter(|instance| !instance.deleting);
    let shards = instance.into_iter().flat_map(|instance| &instance.shards);
    let mut refused = None;
    for shard in shards.filter_map(|id| desired.shards.get(id)) {
        match plan_for(desired, observed, shard, wish, voters, now) {
            Ok(drill) => return Ok(drill),
            Err(why) => refused = refused.or(Some(why)),
        }
    }
    Err(refused.unwrap_or_else(|| Refused::NoInstance(wish.instance.to_owned())))
}

fn plan_for(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    wish: Wish<'_>,
    voters: &[String],
    now: Tick,
) -> Result<Drill, Refused> {
    if let Some(drill) = &desired.drill {
        return Err(Refused::UnderWay(drill.id));
    }
    if shard.switchover.is_some() {
        return Err(Refused::Switchover(shard.id));
    }
    let Mastership::Held { node, process } = shard.mastership else {
        return Err(Refused::NoMaster(shard.id));
    };
    if observed.live_master(desired, shard, now).is_none() {
        return Err(Refused::NoMaster(shard.id));
    }
    let (hosts, ms) = match wish.kind {
        DrillKind::Process if wish.cut_network => return Err(Refused::CutOfProcess),
        DrillKind::Process => (Vec::new(), 0),
        DrillKind::Host | DrillKind::Zone => {
            if !(SECONDS_MIN..=SECONDS_MAX).contains(&wish.seconds) {
                return Err(Refused::Time);
            }
            let ms = wish.seconds * 1000;
            if ms >= desired.timing.replace_ms {
                return Err(Refused::Replaced(desired.timing.replace_ms / 1000));
            }
            (hosts(desired, observed, wish.kind, node, now)?, ms)
        }
    };
    let (kind, shard) = (wish.kind, shard.id);
    let drill = Drill { id: 0, at: UnixMs(0), kind, shard, node, process, hosts, ms };
    for shard in drill.shards(desired) {
        check_shard(desired, observed, &drill, shard, now)
            .map_err(|why| Refused::Away { instance: shard.instance.clone(), why })?;
    }
    if let Some(instance) = proxies::all_on(desired, &drill.hosts) {
        let why = "all of its proxies are there".to_owned();
        return Err(Refused::Away { instance: instance.name.clone(), why });
    }
    let gone = servers_on(desired, &drill.hosts, voters).len();
    if gone > 0 && (voters.len() - gone) * 2 <= voters.len() {
        let hosts = drill.hosts.join(", ");
        return Err(Refused::NoMajority { gone, all: voters.len(), hosts });
    }
    if wish.cut_network {
        drill.hosts.iter().try_for_each(|host| check_cut(observed, host))?;
    }
    Ok(drill)
}

/// Whether the agent of `host` can cut the network.
fn check_cut(observed: &Observed, host: &str) -> Result<(), Refused> {
    if observed.agent_lacks(host, Capability::NetworkDrill) {
        return Err(Refused::OldAgent(host.to_owned()));
    }
    let obstacle = observed.hosts.get(host).and_then(|seen| seen.cut.obstacle);
    obstacle.map_or(Ok(()), |obstacle| Err(Refused::CannotCut(host.to_owned(), obstacle)))
}

/// The hosts that will be gone.
fn hosts(
    desired: &State,
    observed: &Observed,
    kind: DrillKind,
    master: NodeId,
    now: Tick,
) -> Result<Vec<String>, Refused> {
    let host = desired.nodes.get(&master).map(|node| node.host.clone()).unwrap_or_default();
    let is_alive = |name: &&String| observed.host_silent_ms(name, now) <= FRESH_MS;
    let alive: Vec<&String> = desired.hosts.keys().filter(is_alive).collect();
    if alive.iter().all(|name| **name == host) {
        return Err(Refused::OnlyHost(host));
    }
    if kind != DrillKind::Zone {
        return Ok(vec![host]);
    }
    let zone_of = |name: &str| {
        desired.hosts.get(name).map(|host| (host.place.region.clone(), host.place.zone.clone()))
    };
    let Some(zone) = zone_of(&host).filter(|(_, zone)| !zone.is_empty()) else {
        return Err(Refused::NoZone(host));
    };
    let is_there = |name: &str| zone_of(name).as_ref() == Some(&zone);
    if alive.iter().all(|name| is_there(name)) {
        return Err(Refused::OnlyZone(zone.1));
    }
    Ok(alive.into_iter().filter(|name| is_there(name)).cloned().collect())
}

/// Whether the shard serves on without what the drill takes away; the error says why not.
fn check_shard(
    desired: &State,
    observed: &Observed,
    drill: &Drill,
    shard: &Shard,
    now: Tick,
) -> Result<(), String> {
    let is_taken = |id: &NodeId| match drill.kind {
        DrillKind::Process => *id == drill.node,
        DrillKind::Host | DrillKind::Zone => {
            desired.nodes.get(id).is_some_and(|node| drill.hosts.contains(&node.host))
        }
    };
    let mut rest = shard.clone();
    rest.nodes.retain(|id| !is_taken(id));
    rest.in_sync.retain(|id| !is_taken(id));
    let is_well = |id: &&NodeId| {
        shard.master() == Some(**id) || observed.why_behind(desired, shard, **id, now).is_none()
    };
    let well = rest.in_sync.iter().filter(is_well).count();
    // A process is back in a moment; a host is not, and alone a strict master does not write.
    let is_strict = desired.durability_of(shard) == Durability::Strict;
    let needed = if is_strict && drill.kind != DrillKind::Process { 2 } else { 1 };
    if well == 0 {
        return Err("no other node is in sync".into());
    }
    if well < needed {
        return Err("durability strict writes with two nodes in sync, and one would be left".into());
    }
    if shard.master().is_some_and(|master| !is_taken(&master)) {
        return Ok(());
    }
    match choose(desired, observed, &rest, now, Rule::InSync).verdict {
        Verdict::Chosen { .. } => Ok(()),
        Verdict::Wait(what) => Err(format!("it waits for {what}")),
        Verdict::Refused(why) => Err(why),
    }
}

/// Those of `servers` that are gone with the hosts.
pub fn servers_on(desired: &State, hosts: &[String], servers: &[String]) -> Vec<String> {
    let addresses = addresses(desired, hosts);
    let is_there = |server: &&String| {
        server.parse::<SocketAddr>().is_ok_and(|server| addresses.contains(&server.ip()))
    };
    servers.iter().filter(is_there).cloned().collect()
}

/// Where the hosts are.
pub fn addresses(desired: &State, hosts: &[String]) -> Vec<IpAddr> {
    hosts.iter().filter_map(|name| desired.hosts.get(name)?.place.address).collect()
}

/// What the agent of `host` is to take away now.
pub fn order(
    desired: &State,
    observed: &Observed,
    host: &str,
    servers: &ServerSockets,
    now: Tick,
) -> Option<DrillOrder> {
    let drill = desired.drill.as_ref()?;
    let (_, since) = observed.drill.filter(|(id, _)| *id == drill.id)?;
    if now.ms_since(since) > ORDER_MS {
        return None;
    }
    let victim = match drill.kind {
        DrillKind::Process => {
            desired.nodes.get(&drill.node).filter(|node| node.host == host)?;
            Victim::Process { process: drill.process }
        }
        DrillKind::Host | DrillKind::Zone => {
            drill.hosts.iter().find(|name| *name == host)?;
            if !desired.is_network_drill() {
                Victim::Host { ms: drill.ms }
            } else if now.ms_since(since) >= CUT_DELAY_MS && check_cut(observed, host).is_ok() {
                Victim::Network(network::cut(desired, observed, drill, host, servers))
            } else {
                return None;
            }
        }
    };
    Some(DrillOrder { drill: drill.id, victim })
}

/// Ends a drill when everything is in its place again, or should have been.
pub(crate) fn end(desired: &State, observed: &Observed, now: Tick) -> Option<Command> {
    let drill = desired.drill.as_ref()?;
    let (id, since) = observed.drill?;
    let seen = observed.nodes.get(&drill.node);
    // Agents report the failure only after it, and before that nothing is missing.
    let has_failed = match desired.is_network_drill() {
        true => drill.hosts.iter().all(|host| network::result(observed, drill, host).is_some()),
        false => seen.is_some_and(|seen| seen.process.proves_death_of(drill.process)),
    };
    let is_heard = |host: &String| observed.host_silent_ms(host, now) <= FRESH_MS;
    let is_back = has_failed
        && drill.hosts.iter().all(is_heard)
        && drill.hosts.iter().flat_map(|host| desired.proxies_on(host)).all(|proxy| proxy.serves)
        && drill.shards(desired).all(|shard| is_well(desired, observed, shard, now));
    let is_late = now.ms_since(since) > drill.ms + RETURN_MS;
    (id == drill.id && (is_back || is_late)).then(|| match desired.is_network_drill() {
        true => {
            let cuts = network::results(observed, drill);
            Command::ChangeNetworkDrill(NetworkDrillChange::End { id, is_back, cuts })
        }
        false => Command::EndDrill { id, is_back },
    })
}

fn is_well(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let is_member = |id: &NodeId| {
        shard.master() == Some(*id)
            || (shard.in_sync.contains(id)
                && observed.why_behind(desired, shard, *id, now).is_none())
    };
    observed
        .live_master(desired, shard, now)
        .is_some_and(|master| observed.is_open(desired, master))
        && shard.nodes.iter().all(is_member)
}
