//! Who may connect to instances: what people ask for, what hosts are told, and what a person should know. Pure.
//!
//! ```text
//!   ChangeAccess --change--> AccessChange --Raft--> State --for_agent--> orders of hosts --> is_followed
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use api::{
    Access, AccessRules, CHANGED_NETWORKS_COUNT_MAX, ChangeAccess, ChangeGroup, is_instance_name,
};
use base::{Network, Tick};

use crate::access::model::{ListChange, Networks, RulesChange};
use crate::observed::Observed;
use crate::placement::model::Proxy;
use crate::resharding::routes::instances_on;
use crate::state::{Instance, Node, State};

const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// What an agent is told of the rules of its host, by instance.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AccessNews {
    /// Those that it lacks.
    pub new: BTreeMap<String, AccessRules>,
    /// Versions that it holds, and that still hold.
    pub same: BTreeMap<String, u64>,
}

/// `held`: the versions that the agent of `host` has. Lists may be long, and it reports ten times a second.
pub fn for_agent(desired: &State, host: &str, held: &BTreeMap<String, u64>) -> AccessNews {
    let mut news = AccessNews::default();
    for name in instances_on(desired, host) {
        let Some(rules) = desired.access.instances.get(name) else { continue };
        if held.get(name) == Some(&rules.version) {
            news.same.insert(name.to_owned(), rules.version);
        } else if let Some(rules) = desired.access_rules(name) {
            news.new.insert(name.to_owned(), rules);
        }
    }
    news
}

fn version(desired: &State, name: &str) -> u64 {
    desired.access.instances.get(name).map_or(0, |rules| rules.version)
}

/// Whether all nodes and proxies of the instance that can be heard go by its rules. The others will when they are back.
pub fn is_followed(desired: &State, observed: &Observed, name: &str, now: Tick) -> bool {
    let version = version(desired, name);
    let is_heard = |host: &str| observed.host_silent_ms(host, now) < desired.timing.host_silent_ms;
    let is_old = |held: Option<u64>| held.is_some_and(|held| held != version);
    let node_lags = |node: &Node| {
        let is_its = desired.shards.get(&node.shard).is_some_and(|shard| shard.instance == name);
        let told = observed.nodes.get(&node.id).and_then(|seen| seen.state.as_ref());
        is_its && told.is_some_and(|told| is_old(told.access)) && is_heard(&node.host)
    };
    let proxy_lags = |proxy: &Proxy| {
        let told = observed.proxies.get(&proxy.id).and_then(|seen| seen.state.as_ref());
        told.is_some_and(|told| is_old(told.access)) && is_heard(&proxy.host)
    };
    !desired.nodes.values().any(node_lags) && !desired.proxies_of(name).any(proxy_lags)
}

/// Makes a change of what a person asks for, or says what is wrong with it. `Ok(None)`: it is so already.
pub fn change(
    desired: &State,
    name: &str,
    request: &ChangeAccess,
) -> Result<Option<RulesChange>, String> {
    let before = desired.access.instances.get(name).cloned().unwrap_or_default();
    let (added, added_groups) = entries(desired, &request.allow)?;
    let (removed, removed_groups) = entries(desired, &request.deny)?;
    check_added(&added)?;
    if let Some(network) = removed.iter().find(|network| !before.networks.has(network)) {
        let wider = before.networks.iter().find(|other| other.covers(network));
        return Err(match wider {
            Some(wider) => {
                format!("{network} is not in the list of {name}, but {wider} is, which has it")
            }
            None => format!("{network} is not in the list of {name}"),
        });
    }
    if let Some(group) = removed_groups.iter().find(|group| !before.groups.contains(*group)) {
        return Err(format!("group {group} is not in the list of {name}"));
    }
    let replaced = request.networks.as_deref().map(networks).transpose()?;
    if let Some(networks) = &replaced {
        check_added(networks)?;
    }
    let groups: Option<BTreeSet<String>> =
        request.groups.as_ref().map(|groups| groups.iter().cloned().collect());
    if let Some(unknown) = groups.iter().flatten().find(|it| !has_group(desired, it)) {
        return Err(format!("there is no group {unknown:?}"));
    }
    let networks = ListChange { replaced, added, removed };
    let limits = request.limits;
    let change = RulesChange { networks, groups, added_groups, removed_groups, limits };
    Ok((before.changed(&change) != before).then_some(change))
}

/// The same for a group.
pub fn group_change(
    desired: &State,
    name: &str,
    request: &ChangeGroup,
) -> Result<ListChange, String> {
    check_group_name(name)?;
    let (added, removed) = (networks(&request.add)?, networks(&request.remove)?);
    check_added(&added)?;
    let group = desired.access.groups.get(name);
    let has = |network: &Network| group.is_some_and(|group| group.has(network));
    if let Some(absent) = removed.iter().find(|network| !has(network)) {
        return Err(format!("{absent} is not in group {name}"));
    }
    Ok(ListChange { replaced: None, added, removed })
}

/// The list that a group is to have.
pub fn group_list(name: &str, list: &[String]) -> Result<ListChange, String> {
    check_group_name(name)?;
    let networks = networks(list)?;
    check_added(&networks)?;
    Ok(ListChange { replaced: Some(networks), ..ListChange::default() })
}

fn check_group_name(name: &str) -> Result<(), String> {
    match is_instance_name(name) {
        true => Ok(()),
        false => Err(format!(
            "group {name:?}: 1 to 48 lowercase letters, digits and hyphens, starting with a letter"
        )),
    }
}

fn has_group(desired: &State, name: &str) -> bool {
    desired.access.groups.contains_key(name)
}

fn networks(texts: &[String]) -> Result<Networks, String> {
    check_count(texts)?;
    let parse =
        |text: &String| text.parse::<Network>().map_err(|error| format!("{text:?}: {error}"));
    Ok(texts.iter().map(parse).collect::<Result<Vec<Network>, String>>()?.into())
}

fn check_count(texts: &[String]) -> Result<(), String> {
    match texts.len() <= CHANGED_NETWORKS_COUNT_MAX {
        true => Ok(()),
        false => Err(format!("{CHANGED_NETWORKS_COUNT_MAX} networks at once at most")),
    }
}

/// Networks, and names of groups.
fn entries(desired: &State, texts: &[String]) -> Result<(Networks, BTreeSet<String>), String> {
    check_count(texts)?;
    let (mut networks, mut groups) = (Vec::new(), BTreeSet::new());
    for text in texts {
        match text.parse::<Network>() {
            Ok(network) => networks.push(network),
            Err(_) if has_group(desired, text) => {
                groups.insert(text.clone());
            }
            Err(error) if is_instance_name(text) => {
                return Err(format!("there is no group {text:?}, and {error}"));
            }
            Err(error) => return Err(format!("{text:?}: {error}")),
        }
    }
    Ok((networks.into(), groups))
}

/// Who writes 0.0.0.0 means everybody, and would let nobody in.
fn check_added(networks: &Networks) -> Result<(), String> {
    let nobody =
        networks.iter().find(|it| it.first().is_unspecified() && **it == Network::from(it.first()));
    match nobody {
        None => Ok(()),
        Some(nobody) => Err(format!("{nobody} is nobody's address; {nobody}/0 is everybody")),
    }
}

/// Whether the default user of an instance has to prove who it is.
pub fn has_password(params: &BTreeMap<String, String>, users: &BTreeMap<String, String>) -> bool {
    match users.get("default") {
        Some(rules) => !rules.split(' ').any(|rule| rule == "nopass"),
        None => params.contains_key("requirepass"),
    }
}

/// The rules for a person. `caller`: where that person is.
pub fn shown(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    caller: Option<IpAddr>,
) -> Access {
    let rules = desired.access.instances.get(&instance.name).cloned().unwrap_or_default();
    Access {
        networks: rules.networks.iter().map(Network::to_string).collect(),
        groups: rules.groups.iter().cloned().collect(),
        limits: rules.limits,
        warnings: warnings(desired, observed, instance, caller),
    }
}

/// Why no client can connect, if the list of networks has none that reaches the endpoints.
pub(crate) fn lockout(desired: &State, instance: &Instance) -> Option<String> {
    let name = &instance.name;
    let rules = desired.access.instances.get(name).filter(|rules| !rules.is_open())?;
    let loopback = |endpoint: &String| {
        endpoint.parse::<SocketAddr>().ok().map(|at| at.ip()).filter(IpAddr::is_loopback)
    };
    let ips: Vec<IpAddr> =
        desired.endpoints(instance).iter().map(loopback).collect::<Option<_>>()?;
    let ip = *ips.first()?;
    // A client may choose any address of 127.0.0.0/8.
    let is_local = |it: &Network| it.first().is_ipv4() == ip.is_ipv4() && it.first().is_loopback();
    let mut networks = desired.networks_of(rules);
    let source = if ip.is_ipv4() { LOOPBACK } else { ip };
    (!networks.any(|network| network.contains(source) || is_local(network))).then(|| {
        format!(
            "nobody can connect: {name} listens on {ip} only, and that is not in the list; `pollux access allow {name} \
             {source}` lets this machine in"
        )
    })
}

fn warnings(
    desired: &State,
    observed: &Observed,
    instance: &Instance,
    caller: Option<IpAddr>,
) -> Vec<String> {
    let name = &instance.name;
    let endpoints = desired.endpoints(instance);
    let ips = endpoints.iter().filter_map(|it| Some(it.parse::<SocketAddr>().ok()?.ip()));
    let ips: Vec<IpAddr> = ips.collect();
    let is_local = !ips.is_empty() && ips.iter().all(IpAddr::is_loopback);
    let has_password = has_password(&instance.params, &instance.settings.users);
    let mut warnings = Vec::new();
    let Some(rules) = desired.access.instances.get(name).filter(|rules| !rules.is_open()) else {
        let is_off = instance.params.get("protected-mode").is_some_and(|value| value == "no");
        if is_off && !has_password && !is_local {
            warnings.push(format!(
                "{name} has neither a password nor a list of networks: everybody who reaches it can read and change all data"
            ));
        }
        return warnings;
    };
    let allows = |ip: IpAddr| desired.networks_of(rules).any(|network| network.contains(ip));
    let is_for_all = ips.iter().any(IpAddr::is_unspecified);
    if let Some(lockout) = lockout(desired, instance) {
        warnings.push(lockout);
    } else if (is_local || is_for_all) && !allows(LOOPBACK) {
        warnings.push(format!(
            "programs on the hosts of {name} cannot connect by {LOOPBACK}, which is not in the list"
        ));
    }
    if let Some(caller) = caller.map(|ip| ip.to_canonical())
        && !caller.is_loopback()
        && !allows(caller)
    {
        warnings.push(format!("your own address, {caller}, is not in the list"));
    }
    if let Some(all) = desired.networks_of(rules).find(|network| network.is_everybody()) {
        let rest = match has_password {
            true => "only a password keeps strangers out",
            false => "without a password, protected mode refuses clients of other hosts",
        };
        warnings.push(format!("{all} is everybody: {rest}"));
    }
    warnings.extend(unguarded(desired, observed, name).map(|process| {
        format!("{process} is of an older version and takes everybody: start it again")
    }));
    warnings
}

/// Processes that know no rules.
fn unguarded<'a>(
    desired: &'a State,
    observed: &'a Observed,
    name: &'a str,
) -> impl Iterator<Item = String> {
    let is_its = move |node: &&Node| {
        desired.shards.get(&node.shard).is_some_and(|shard| shard.instance == name)
    };
    let nodes = desired.nodes.values().filter(is_its).filter(move |node| {
        let told = observed.nodes.get(&node.id).and_then(|seen| seen.state.as_ref());
        told.is_some_and(|told| told.access.is_none())
    });
    let proxies = desired.proxies_of(name).filter(move |proxy| {
        let told = observed.proxies.get(&proxy.id).and_then(|seen| seen.state.as_ref());
        told.is_some_and(|told| told.access.is_none())
    });
    nodes.map(|node| node.id.to_string()).chain(proxies.map(|proxy| proxy.id.to_string()))
}
