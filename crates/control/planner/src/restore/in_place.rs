//! An instance that takes the place of another one gets its proxies on the same hosts, so that the addresses of clients stay valid.
//! After the exchange it gets the size that the replaced instance had last.

use api::{Edition, ScaleRequest, Spec};
use base::{ProxyId, Tick, UnixMs};

use crate::mastership::vip;
use crate::observed::Observed;
use crate::operations::model::{Phase, is_recent};
use crate::placement::resources::open_hosts;
use crate::state::{Command, Instance, Shard, State};

/// The hosts on which the proxies of `new` must be: one entry for each proxy of the instance that it replaces, on hosts that take new
/// proxies. `None`: any hosts will do.
pub(crate) fn proxy_homes<'a>(
    desired: &'a State,
    observed: &Observed,
    new: &Instance,
    now: Tick,
) -> Option<Vec<&'a str>> {
    let replaced = desired.replacing.get(&new.name).filter(|_| new.proxies > 0)?;
    let open = open_hosts(desired, observed, now);
    let hosts = desired.proxies.values().filter(|proxy| proxy.instance == *replaced);
    let hosts = hosts.map(|proxy| proxy.host.as_str()).filter(|host| open.contains(host));
    Some(hosts.collect::<Vec<&str>>()).filter(|homes| !homes.is_empty())
}

/// The next step towards proxies on `homes`. `None`: they are there, and nowhere else.
pub(crate) fn rehome_proxy(desired: &State, new: &Instance, homes: &[&str]) -> Option<Command> {
    let (mut missing, mut spare) = (homes.to_vec(), None);
    for proxy in desired.proxies_of(&new.name) {
        match missing.iter().position(|host| *host == proxy.host) {
            Some(at) => _ = missing.swap_remove(at),
            None => spare = Some(proxy.id),
        }
    }
    let reason = "clients keep the addresses that they have".to_owned();
    match missing.first() {
        Some(host) => Some(Command::AddProxy {
            proxy: ProxyId(desired.proxies_made + 1),
            instance: new.name.clone(),
            host: (*host).to_owned(),
            reason,
        }),
        None => spare.map(|proxy| Command::RemoveProxy { proxy, reason }),
    }
}

/// Whether `new` has its proxies where the instance that it replaces has them.
pub(crate) fn has_same_proxies(
    desired: &State,
    observed: &Observed,
    new: &Instance,
    now: Tick,
) -> bool {
    let homes = proxy_homes(desired, observed, new, now);
    homes.is_none_or(|homes| rehome_proxy(desired, new, &homes).is_none())
}

/// Why clients may still miss the restored data after the exchange. Silent hosts do not count.
///
/// The proxies of both instances share the port, and the replaced masters acknowledge writes until they end.
pub fn why_not_switched(
    desired: &State,
    observed: &Observed,
    new: &Instance,
    now: Tick,
) -> Option<String> {
    let id = desired.id_of(new);
    let (_, former) = desired.newest_deleted(&new.name, |it| it.is_replaced && it.id() == id)?;
    let is_heard = |host: &str| observed.host_silent_ms(host, now) < desired.timing.host_silent_ms;
    for host in former.proxy_hosts.iter().filter(|host| is_heard(host)) {
        let running = observed.hosts.get(host).map(|seen| &seen.proxies);
        if running.is_none_or(|all| all.iter().any(|id| !desired.proxies.contains_key(id))) {
            return Some(format!("a former proxy on host {host} has not ended"));
        }
    }
    for (master, _) in former.shards.iter().filter_map(|shard| shard.mastership.holder()) {
        let node = former.nodes.iter().find(|node| node.id == master);
        if node.is_some_and(|node| is_heard(&node.host)) && !observed.is_at_rest(master) {
            return Some(format!("the former master {master} has not ended"));
        }
    }
    let is_opening = vip::opened(desired, observed, &new.name, 0, now) == Ok(false);
    is_opening.then(|| "the endpoint is not open on every host".to_owned())
}

/// How a restored instance differs from the instance that it has replaced. `None`: there is no difference.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Resize {
    pub edition: Option<Edition>,
    pub size: ScaleRequest,
    pub spec: Option<Option<Spec>>,
}

/// Compares an instance, just after a restore in place, with its predecessor. Scalings that still run count as done.
pub fn resize(desired: &State, name: &str) -> Option<Resize> {
    let (_, former) = desired.newest_deleted(name, |gone| gone.is_replaced)?;
    let now = desired.description_of(desired.instances.get(name)?)?;
    let Instance { edition, proxies, .. } = former.instance;
    let shards = former.shards.iter().filter(|shard| !shard.slots.is_empty()).count();
    let replicas = former.shards.iter().map(Shard::nodes_wanted).max()?.saturating_sub(1);
    // The recycle bin has the numbers of replicas and proxies that were wanted, but not the number of shards.
    let running = desired.operations.running();
    let running =
        running.filter(|it| it.instance.as_deref() == Some(name) && it.cancelled_by.is_none());
    let wanted = running.filter_map(|operation| match &operation.phase {
        Phase::Scale { wanted, .. } => wanted.shards,
        _ => None,
    });
    let size = ScaleRequest {
        shards: wanted.last().or(u16::try_from(shards).ok().filter(|_| shards != now.shards.len())),
        replicas: u8::try_from(replicas).ok().filter(|replicas| *replicas != now.replicas),
        proxies: (edition == Edition::Cluster && proxies != now.proxies).then_some(proxies),
        ..ScaleRequest::default()
    };
    let spec = former.limits.as_ref().map(|limits| limits.spec.clone());
    let spec = (spec.as_ref().map(|spec| &spec.name) != now.spec.as_ref()).then_some(spec);
    Some(Resize { edition: (edition != now.edition).then_some(edition), size, spec })
}

/// Whether a restore in place has exchanged the instance, and is about to order its [`Resize`].
pub fn awaits_resize(desired: &State, instance: &Instance) -> bool {
    desired.operations.running().any(|operation| {
        operation.phase.attended_in_place().is_some()
            && operation.instance.as_ref() == Some(&instance.name)
            && operation.shard.is_some_and(|shard| instance.shards.contains(&shard))
    })
}

/// Whether the restore that loads `new` has lapsed. Clients have written since, so `new` must not replace their instance.
pub fn has_lapsed(desired: &State, new: &Instance, now: UnixMs) -> bool {
    desired.operations.running().any(|operation| {
        operation.phase.attended_in_place().is_some_and(|at| !is_recent(at, now))
            && operation.shard.is_some_and(|shard| new.shards.contains(&shard))
            && desired.replacing.contains_key(&new.name)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::placement::model::Proxy;

    #[test]
    fn proxies_come_to_the_old_hosts_before_others_go() {
        let new = json!({
            "name": "new", "edition": "cluster", "endpoint": "host:1", "params": {}, "shards": [], "deleting": false,
        });
        let new: Instance = serde_json::from_value(new).expect("an instance");
        for (hosts, expect) in [
            (&["c", "a"][..], "add on a"),
            (&["c", "a", "a"], "remove 0"),
            (&["a", "a", "a"], "remove 2"),
            (&["a", "a"], "nothing"),
        ] {
            let mut desired = State::default();
            for (id, host) in (0..).map(ProxyId).zip(hosts) {
                let (instance, host) = ("new".to_owned(), (*host).to_owned());
                desired.proxies.insert(id, Proxy { id, instance, host, serves: true, rank: None });
            }
            let step = match rehome_proxy(&desired, &new, &["a", "a"]) {
                Some(Command::AddProxy { host, .. }) => format!("add on {host}"),
                Some(Command::RemoveProxy { proxy, .. }) => format!("remove {}", proxy.0),
                Some(other) => panic!("{other:?}"),
                None => "nothing".to_owned(),
            };
            assert_eq!(step, expect, "{hosts:?}");
        }
    }
}
