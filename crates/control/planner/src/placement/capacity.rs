//! The memory of the whole cluster, and whether the other hosts would have room after the loss of a host or a zone. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api::{Capacity, Loss};
use base::Tick;

use crate::observed::Observed;
use crate::placement::choice::{Side, Spot};
use crate::placement::ledger::{Ledger, need};
use crate::state::State;

pub fn capacity(desired: &State, observed: &Observed, now: Tick) -> Capacity {
    let ledger = Ledger::new(desired, observed, now).with_missing_nodes();
    let hosts = Vec::from_iter(ledger.open_hosts().filter(|spot| spot.load.usable_bytes.is_some()));
    let sum =
        |of: fn(&Spot<'_>) -> Option<u64>| hosts.iter().filter_map(of).fold(0, u64::saturating_add);
    let largest = |name_of: fn(&Spot<'_>) -> String| {
        let mut promised = BTreeMap::<String, u64>::new();
        for spot in hosts.iter().filter(|spot| !name_of(spot).is_empty()) {
            let bytes = promised.entry(name_of(spot)).or_default();
            *bytes = bytes.saturating_add(spot.load.promised_bytes);
        }
        let (name, _) = promised.iter().min_by_key(|(_, bytes)| Reverse(**bytes))?;
        let (lost, left): (Vec<_>, Vec<_>) = hosts.iter().partition(|spot| name_of(spot) == *name);
        (!left.is_empty()).then(|| loss((desired, observed), name, &lost, &left))
    };
    Capacity {
        usable_bytes: sum(|spot| spot.load.usable_bytes),
        promised_bytes: sum(|spot| Some(spot.load.promised_bytes)),
        free_bytes: sum(|spot| spot.load.unpromised_bytes()),
        largest_host: largest(|spot| spot.host.to_owned()),
        largest_zone: largest(|spot| spot.zone.to_owned()),
    }
}

/// Places the nodes of the `lost` hosts, the largest first, each on the host with the most unpromised memory.
fn loss(
    (desired, observed): (&State, &Observed),
    name: &str,
    lost: &[Spot<'_>],
    left: &[Spot<'_>],
) -> Loss {
    let nodes =
        lost.iter().flat_map(|spot| desired.nodes_of(spot.host).map(move |node| (node, spot)));
    let nodes = nodes.filter(|(node, _)| !node.retired).filter_map(|(node, spot)| {
        let shard = desired.shards.get(&node.shard)?;
        // An instance with two zones goes on in its other zone, and waits for the lost zone.
        let has_zone = || left.iter().any(|it| it.zone == spot.zone);
        let is_replaced = spot.for_shard(desired, shard).side == Side::Any || has_zone();
        is_replaced.then(|| (need(desired, observed, shard).promised_bytes, shard))
    });
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_by_key(|(bytes, _)| Reverse(*bytes));
    let free =
        left.iter().enumerate().map(|(at, it)| (it.load.unpromised_bytes().unwrap_or(0), at));
    let (mut free, mut placed) = (BTreeSet::from_iter(free), BTreeSet::new());
    let mut loss =
        Loss { name: name.to_owned(), nodes: nodes.len(), unplaced_nodes: 0, unplaced_bytes: 0 };
    for (bytes, shard) in nodes {
        let may_share = desired.instance_of(shard.id).is_some_and(|instance| instance.share_hosts);
        let takes = |(_, at): &&(u64, usize)| {
            let is_there =
                |id| desired.nodes.get(id).is_some_and(|node| node.host == left[*at].host);
            left[*at].for_shard(desired, shard).side != Side::Outside
                && (may_share
                    || !shard.nodes.iter().any(is_there) && !placed.contains(&(shard.id, *at)))
        };
        if let Some((room, at)) = free.range((bytes, 0)..).rev().find(takes).copied() {
            free.remove(&(room, at));
            free.insert((room - bytes, at));
            placed.insert((shard.id, at));
        } else {
            loss.unplaced_nodes += 1;
            loss.unplaced_bytes = loss.unplaced_bytes.saturating_add(bytes);
        }
    }
    loss
}
