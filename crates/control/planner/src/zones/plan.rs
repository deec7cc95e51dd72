//! Plans a failover or failback, and judges its progress. Pure.

use std::collections::{BTreeMap, BTreeSet};

use api::progress::Progress;
use api::{ApiError, Cause, Edition, ErrorCode, NodePhase, ZoneMove, ZoneWay};
use base::Tick;

use crate::config_recovery::settle;
use crate::config_recovery::takeover::{late_copy, may_hold_writes};
use crate::mastership::failover::{Rule, Verdict, choose};
use crate::mastership::switchover::is_complete;
use crate::observed::Observed;
use crate::operations::model::ZoneSwitch;
use crate::placement::resources::open_hosts;
use crate::state::{Instance, Mastership, Node, Shard, State};

/// The switch that moves masters to the standby zone `zone`.
///
/// The home zones of these masters count as failed afterwards. So an instance with the same home zone and another standby zone
/// moves too.
pub fn failover(desired: &State, zone: &str) -> Result<ZoneSwitch, ApiError> {
    let homes = paired(desired).filter(|instance| instance.standby_zone == zone);
    let homes: BTreeSet<&String> = homes.map(|instance| &instance.prefer_zone).collect();
    if homes.is_empty() {
        let text = format!("zone {zone} is the standby zone of no instance");
        let hint = match desired.failed_zones.contains(zone) {
            true => "`pollux zone failback` moves the masters back there".to_owned(),
            false => format!("`pollux instance set NAME --zones HOME,{zone}` keeps a copy there"),
        };
        return Err(ApiError::new(ErrorCode::NotFound, text).hint(hint));
    }
    let mut after = desired.failed_zones.clone();
    after.remove(zone);
    after.extend(homes.iter().copied().cloned());
    let moves = |it: &&Instance| homes.contains(&it.prefer_zone) || it.prefer_zone == zone;
    Ok(switch(desired, after, paired(desired).filter(moves)))
}

/// The switch that moves all masters to their home zones.
pub fn failback(desired: &State) -> ZoneSwitch {
    switch(desired, BTreeSet::new(), paired(desired))
}

fn switch<'a>(
    desired: &State,
    after: BTreeSet<String>,
    instances: impl Iterator<Item = &'a Instance>,
) -> ZoneSwitch {
    let instances = instances.map(|instance| instance.name.clone()).collect();
    ZoneSwitch { before: desired.failed_zones.clone(), after, instances, forced: BTreeMap::new() }
}

fn paired(desired: &State) -> impl Iterator<Item = &Instance> {
    desired.instances.values().filter(|instance| {
        let is_temporary = instance.deleting || desired.replacing.contains_key(&instance.name);
        instance.has_two_zones() && !is_temporary
    })
}

/// Each shard of the switch, with its instance and the zone that gets its master.
///
/// A shard without slots and without a master is left out: it has no keys to lose, and may have no copy yet.
fn shards<'a>(
    desired: &'a State,
    observed: &'a Observed,
    switch: &'a ZoneSwitch,
    now: Tick,
) -> impl Iterator<Item = (&'a Instance, &'a Shard, &'a str)> {
    paired(desired).filter(|it| switch.instances.contains(&it.name)).flat_map(move |instance| {
        let zone = instance.master_zone(&switch.after);
        let shards = instance.shards.iter().filter_map(|id| desired.shards.get(id));
        let counts = move |shard: &&Shard| {
            !shard.slots.is_empty() || observed.live_master(desired, shard, now).is_some()
        };
        shards.filter(counts).map(move |shard| (instance, shard, zone))
    })
}

/// What the switch would do to each shard. Fails if masters would go to a zone without a live host.
pub fn moves(
    desired: &State,
    observed: &Observed,
    switch: &ZoneSwitch,
    now: Tick,
) -> Result<Vec<ZoneMove>, ApiError> {
    check_returned(desired, observed, switch, now)?;
    let open = open_hosts(desired, observed, now).into_iter();
    let alive: BTreeSet<&str> =
        open.filter_map(|host| Some(desired.hosts.get(host)?.place.zone.as_str())).collect();
    let plan = |(instance, shard, zone): (&Instance, &Shard, &str)| {
        if !alive.contains(zone) {
            let text = format!(
                "the masters of {} would go to zone {zone}, where every host is silent or drained",
                instance.name
            );
            return Err(ApiError::new(ErrorCode::Conflict, text)
                .hint("nothing was changed; see `pollux zone list`"));
        }
        Ok(plan_shard(desired, observed, shard, zone, now))
    };
    shards(desired, observed, switch, now).map(plan).collect()
}

/// A zone stays failed over until its nodes have set aside their writes from before a takeover. Until then no node there is removed.
fn check_returned(
    desired: &State,
    observed: &Observed,
    switch: &ZoneSwitch,
    now: Tick,
) -> Result<(), ApiError> {
    let mut returning =
        desired.nodes.values().filter(|node| !switch.after.contains(desired.zone_of(node)));
    let Some(Node { id, host, .. }) =
        returning.find(|node| may_hold_writes(desired, observed, node.id, now))
    else {
        return Ok(());
    };
    let text = format!("{id} on host {host} has not rejoined since the takeover");
    Err(ApiError::new(ErrorCode::Conflict, text).hint(format!(
        "ask again when it has caught up; if the host is lost for good, say `pollux host remove {host} --lost`"
    )))
}

fn plan_shard(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    zone: &str,
    now: Tick,
) -> ZoneMove {
    let copies = nodes_in(desired, shard, zone).filter(|node| node.priority > 0);
    let copies = copies.filter_map(|node| observed.live_state(desired, node.id, now));
    let best = copies
        .filter(|state| state.phase != NodePhase::Syncing)
        .max_by_key(|state| (shard.master() == Some(state.node), state.position()));
    let has_master = observed.live_master(desired, shard, now).is_some();
    let way = match best {
        None => ZoneWay::NoCopy,
        Some(best) if has_master && shard.master() == Some(best.node) => ZoneWay::Stays,
        Some(_) if has_master => ZoneWay::Switchover,
        // The in-sync set is that of the old group, and promotes no node.
        Some(_) if shard.unsettled && desired.has_lost_hosts() => {
            late_copy(desired, observed, shard, now).map_or(ZoneWay::NoCopy, |_| ZoneWay::Forced)
        }
        Some(_) if has_successor(desired, observed, shard, now) => ZoneWay::Failover,
        Some(_) => ZoneWay::Forced,
    };
    // The copy and the config servers may have heard of the master at different times.
    let master = shard.mastership.holder().and_then(|(node, _)| observed.nodes.get(&node));
    let reported = master.and_then(|seen| seen.state.as_ref()).map_or(0, |state| state.opid);
    let best_replica = best.filter(|_| way != ZoneWay::Stays);
    let missing = best_replica.map_or(0, |best| reported.saturating_sub(best.opid));
    let link = best_replica.and_then(|best| best.link.as_ref());
    ZoneMove {
        instance: shard.instance.clone(),
        shard: shard.id,
        zone: zone.to_owned(),
        way,
        node: best.map(|best| best.node),
        lag_ops: link.map_or(0, |link| link.lag_ops).max(missing),
        // A link counts as up for some seconds after its last message.
        lag_ms: link
            .map_or(0, |link| link.lag_ms.max(link.silent_ms.filter(|_| !has_master).unwrap_or(0))),
    }
}

/// Whether a member of the in-sync set can replace the master.
fn has_successor(desired: &State, observed: &Observed, shard: &Shard, now: Tick) -> bool {
    let mut others = shard.clone();
    if let Some((node, process)) = shard.mastership.holder() {
        others.mastership = Mastership::Ending { node, process, cause: Cause::HostSilent };
    }
    !matches!(choose(desired, observed, &others, now, Rule::InSync).verdict, Verdict::Refused(_))
}

fn nodes_in<'a>(
    desired: &'a State,
    shard: &'a Shard,
    zone: &'a str,
) -> impl Iterator<Item = &'a Node> {
    let nodes = shard.nodes.iter().filter_map(|id| desired.nodes.get(id));
    nodes.filter(move |node| desired.zone_of(node) == zone)
}

/// Fails when a master that was given up answers again. The accepted loss must not apply to a later failure of that master.
pub fn check_still_lost(
    desired: &State,
    observed: &Observed,
    switch: &ZoneSwitch,
    now: Tick,
) -> Result<(), ApiError> {
    let is_back = |shard: &&Shard| {
        switch.forced.get(&shard.id) == Some(&shard.epoch)
            && observed.live_master(desired, shard, now).is_some()
    };
    let Some(shard) = desired.shards.values().find(is_back) else { return Ok(()) };
    let text = format!("the master of {} answers again, so its writes are not given up", shard.id);
    Err(ApiError::new(ErrorCode::Conflict, text)
        .hint("order the failover again to see the new plan"))
}

/// Done when each master serves in its zone, and a proxy of each cluster instance serves there too.
pub fn progress(
    desired: &State,
    observed: &Observed,
    switch: &ZoneSwitch,
    now: Tick,
) -> Progress<String> {
    let (mut count, mut zones, mut waits) = (0, BTreeSet::new(), Vec::new());
    for (instance, shard, zone) in shards(desired, observed, switch, now) {
        count += 1;
        zones.insert(zone);
        let why = why_not_there(desired, observed, shard, zone, now)
            .or_else(|| why_no_proxy(desired, instance, zone));
        waits.extend(why.map(|why| format!("{} of {}: {why}", shard.id, instance.name)));
    }
    let done = count - waits.len();
    let zones = Vec::from_iter(zones).join(" and zone ");
    match (waits.first(), count) {
        (Some(first), _) => {
            let percent = u8::try_from(done * 100 / count).unwrap_or(100);
            Progress::Waiting(percent, format!("{done} of {count} masters have moved; {first}"))
        }
        (None, 0) => Progress::Done("no instance has two zones, so no master had to move".into()),
        (None, 1) => Progress::Done(format!("the master serves in zone {zones}")),
        (None, _) => Progress::Done(format!("all {count} masters serve in zone {zones}")),
    }
}

fn why_not_there(
    desired: &State,
    observed: &Observed,
    shard: &Shard,
    zone: &str,
    now: Tick,
) -> Option<String> {
    let nodes: Vec<&Node> = nodes_in(desired, shard, zone).collect();
    if let Some(master) = nodes.iter().find(|node| shard.master() == Some(node.id)) {
        let serves = is_complete(desired, observed, shard, now);
        return (!serves).then(|| format!("the master {} does not serve yet", master.id));
    }
    if observed.live_master(desired, shard, now).is_none() {
        let why = settle::concern(desired, observed, shard, now);
        return Some(why.unwrap_or_else(|| "it has no master yet".to_owned()));
    }
    let why = |node: &&Node| {
        let why = if node.priority == 0 {
            "its priority is 0".to_owned()
        } else if desired.is_draining(&node.host) {
            format!("host {} is drained", node.host)
        } else if let Some(why) = observed.why_behind(desired, shard, node.id, now) {
            why
        } else if shard.switchover.is_some_and(|switchover| switchover.target == node.id) {
            "it takes over".to_owned()
        } else {
            "it has not taken over yet".to_owned()
        };
        format!("{}: {why}", node.id)
    };
    Some(match nodes.is_empty() {
        true => format!("it has no node in zone {zone} yet"),
        false => nodes.iter().map(why).collect::<Vec<String>>().join("; "),
    })
}

fn why_no_proxy(desired: &State, instance: &Instance, zone: &str) -> Option<String> {
    let is_there = |host: &str| desired.hosts.get(host).is_some_and(|it| it.place.zone == zone);
    let mut proxies = desired.proxies_of(&instance.name);
    (instance.edition == Edition::Cluster && !proxies.any(|it| it.serves && is_there(&it.host)))
        .then(|| format!("no proxy serves in zone {zone} yet"))
}
