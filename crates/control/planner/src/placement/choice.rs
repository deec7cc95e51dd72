//! Which hosts the nodes of a shard belong on. Pure.
//!
//! Two nodes of a shard never share a host that they need not share, and stand in different zones where there are some; the
//! loss of a host, or of a zone, then costs one copy. In this order:
//!
//! 1. as few pairs of nodes on one host as possible,
//! 2. nodes in one region, because a write waits for its replicas, or they lag,
//! 3. as few pairs in one zone as possible,
//! 4. the host with the fewest nodes.
//!
//! An instance with [two zones](crate::zones) uses only their hosts. After rule 1, its nodes are split evenly between the zones,
//! and the home zone gets the odd node.
//!
//! A host whose zone is not known counts as a zone of its own.
//!
//! With several shards their masters stand in one region, since a client may ask for keys of all of them, and apart from each other: they
//! do the work. Proxies stand in that region as well, on as many hosts as there are.

use std::collections::BTreeSet;

use crate::state::{Instance, Node, State};

/// A host as a place for nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Spot<'a> {
    pub(crate) host: &'a str,
    pub(crate) zone: &'a str,
    pub(crate) region: &'a str,
    /// Nodes that it has, of any instance.
    pub(crate) nodes: usize,
    pub(crate) side: Side,
}

/// The meaning of a host's zone for one instance. A better place for a master is smaller.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Side {
    /// The instance may be in any zone.
    Any,
    Home,
    Standby,
    /// The instance has two other zones.
    Outside,
}

/// How far nodes or proxies are from an even split between two zones. Smaller is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Imbalance {
    pub(crate) lacks_home: bool,
    pub(crate) lacks_standby: bool,
    /// The number of nodes or proxies in the wrong zone.
    misplaced: usize,
}

impl Side {
    pub(crate) fn of(instance: &Instance, zone: &str) -> Side {
        match zone {
            _ if !instance.has_two_zones() => Side::Any,
            zone if zone == instance.prefer_zone => Side::Home,
            zone if zone == instance.standby_zone => Side::Standby,
            _ => Side::Outside,
        }
    }

    /// How many of `count` nodes or proxies belong on this side.
    pub(crate) fn share_of(self, count: usize) -> usize {
        match self {
            Side::Any => count,
            Side::Home => count.div_ceil(2),
            Side::Standby => count / 2,
            Side::Outside => 0,
        }
    }
}

/// See [`Imbalance`].
pub(crate) fn imbalance(sides: impl IntoIterator<Item = Side>) -> Imbalance {
    let (mut count, mut home, mut standby) = (0, 0, 0);
    for side in sides {
        match side {
            Side::Any => return Imbalance::default(),
            Side::Home => home += 1,
            Side::Standby => standby += 1,
            Side::Outside => {}
        }
        count += 1;
    }
    Imbalance {
        lacks_home: count > 0 && home == 0,
        lacks_standby: count > 0 && standby == 0,
        misplaced: Side::Home.share_of(count).saturating_sub(home)
            + Side::Standby.share_of(count).saturating_sub(standby),
    }
}

/// How badly nodes stand together; the smaller the better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Crowding {
    /// Nodes outside of the two zones of their instance.
    pub(crate) outside: usize,
    /// Pairs on one host.
    pub(crate) on_host: usize,
    pub(crate) imbalance: Imbalance,
    /// Nodes that are not in the region of the first.
    pub(crate) abroad: usize,
    /// Pairs in one zone.
    pub(crate) in_zone: usize,
}

impl<'a> Spot<'a> {
    /// The host `name` as a place for `instance`, with the number of nodes that it has to keep.
    pub(crate) fn of(state: &'a State, name: &'a str, instance: Option<&Instance>) -> Spot<'a> {
        let place = state.hosts.get(name).map(|host| &host.place);
        let zone = place.map_or("", |place| &place.zone);
        Spot {
            host: name,
            zone,
            region: place.map_or("", |place| &place.region),
            nodes: state.nodes_of(name).filter(|node| !node.retired).count(),
            side: instance.map_or(Side::Any, |instance| Side::of(instance, zone)),
        }
    }

    /// Of the host of a node.
    pub(crate) fn under(state: &'a State, node: &'a Node) -> Spot<'a> {
        Spot::of(state, &node.host, state.instance_of(node.shard))
    }

    fn is_in_zone_of(&self, other: &Spot<'_>) -> bool {
        !self.zone.is_empty() && (self.region, self.zone) == (other.region, other.zone)
    }
}

/// How nodes on these hosts stand together. The first is the one that the others should be near to: the master.
pub(crate) fn crowding(spots: &[Spot<'_>]) -> Crowding {
    let mut found = Crowding::default();
    for (at, spot) in spots.iter().enumerate() {
        let added = added(spot, &spots[..at]);
        found.outside += added.outside;
        found.on_host += added.on_host;
        found.imbalance = added.imbalance;
        found.abroad += added.abroad;
        found.in_zone += added.in_zone;
    }
    found
}

/// How much worse nodes on `others` stand together with one more on `spot`. The imbalance is that of all of them.
fn added(spot: &Spot<'_>, others: &[Spot<'_>]) -> Crowding {
    let is_abroad = others.first().is_some_and(|first| spot.region != first.region);
    Crowding {
        outside: usize::from(spot.side == Side::Outside),
        imbalance: imbalance(others.iter().chain([spot]).map(|spot| spot.side)),
        on_host: others.iter().filter(|other| spot.host == other.host).count(),
        abroad: usize::from(is_abroad),
        in_zone: others.iter().filter(|other| spot.is_in_zone_of(other)).count(),
    }
}

/// The best host for one more node beside `others`.
pub(crate) fn best<'a>(free: &[Spot<'a>], others: &[Spot<'_>]) -> Option<Spot<'a>> {
    free.iter().min_by_key(|spot| (added(spot, others), spot.nodes, spot.host)).copied()
}

/// The best host for one more proxy beside those on `others`. `region`: where the masters are.
pub(crate) fn best_for_proxy<'a>(
    free: &[Spot<'a>],
    others: &[Spot<'_>],
    region: &str,
) -> Option<Spot<'a>> {
    let rank = |spot: &&Spot<'a>| {
        let Crowding { outside, imbalance, on_host, in_zone, .. } = added(spot, others);
        (outside, imbalance, spot.region != region, on_host, in_zone, spot.nodes, spot.host)
    };
    free.iter().min_by_key(rank).copied()
}

/// Hosts for the nodes of a new shard, the first master's first. Empty only if there is no host.
pub(crate) fn spread<'a>(free: &[Spot<'a>], count: usize) -> Vec<Spot<'a>> {
    let mut free = free.to_vec();
    // In a region that is too small the others would have to stand abroad.
    let size = |region: &str| free.iter().filter(|spot| spot.region == region).count();
    let first =
        free.iter().min_by_key(|s| (s.side, size(s.region) < count, s.nodes, s.host)).copied();
    first.map(|first| spread_from(&mut free, first, count)).unwrap_or_default()
}

/// The same for several new shards, one after another.
pub(crate) fn spread_shards<'a>(
    free: &[Spot<'a>],
    shards: usize,
    count: usize,
) -> Vec<Vec<Spot<'a>>> {
    spread_to_homes(free, &vec![&BTreeSet::new(); shards], count)
}

/// The same where the first node of each shard needs one of certain hosts; without names any will do. Ends with the first shard for
/// which there is none.
pub(crate) fn spread_to_homes<'a>(
    free: &[Spot<'a>],
    homes: &[&BTreeSet<String>],
    count: usize,
) -> Vec<Vec<Spot<'a>>> {
    let mut free = free.to_vec();
    let size = |region: &str| free.iter().filter(|spot| spot.region == region).count();
    let is_small: Vec<bool> = free.iter().map(|spot| size(spot.region) < count).collect();
    let mut masters: Vec<Spot<'a>> = Vec::with_capacity(homes.len());
    let mut chosen = Vec::with_capacity(homes.len());
    for home in homes {
        let rank = |(spot, is_small): &(&Spot<'a>, &bool)| {
            let Crowding { abroad, on_host, in_zone, .. } = added(spot, &masters);
            (spot.side, **is_small, abroad, on_host, in_zone, spot.nodes, spot.host)
        };
        let is_home = |(spot, _): &(&Spot<'a>, &bool)| home.is_empty() || home.contains(spot.host);
        let first = free.iter().zip(&is_small).filter(is_home).min_by_key(rank);
        let Some(first) = first.map(|(spot, _)| *spot) else { break };
        masters.push(first);
        chosen.push(spread_from(&mut free, first, count));
    }
    chosen
}

/// Hosts for `count` nodes, of which the first stands on `first`. Each host has one more then.
fn spread_from<'a>(free: &mut [Spot<'a>], first: Spot<'a>, count: usize) -> Vec<Spot<'a>> {
    let mut chosen: Vec<Spot<'a>> = Vec::with_capacity(count);
    let mut next = Some(first);
    while let Some(spot) = next.filter(|_| chosen.len() < count) {
        chosen.push(spot);
        // That counts when hosts must be shared.
        free.iter_mut().filter(|s| s.host == spot.host).for_each(|s| s.nodes += 1);
        next = best(free, &chosen);
    }
    chosen
}

/// What a person should know of how the nodes of a shard stand, if it is not well.
pub(crate) fn concern(spots: &[Spot<'_>]) -> Option<String> {
    let shared = |same: &dyn Fn(&Spot<'_>, &Spot<'_>) -> bool| {
        let pairs = spots.iter().enumerate();
        let mut pairs = pairs.flat_map(|(at, a)| spots[..at].iter().map(move |b| (a, b)));
        pairs.find(|(a, b)| same(a, b)).map(|(a, _)| *a)
    };
    if let Some(spot) = shared(&|a, b| a.host == b.host) {
        return Some(format!(
            "nodes share host {} and fail together with it: let another host join, see `pollux host invite`",
            spot.host
        ));
    }
    shared(&|a, b| a.side == Side::Any && a.is_in_zone_of(b))
        .map(|spot| format!("nodes share zone {}: there is no host in another", spot.zone))
}

/// The region of the instance's masters.
pub(crate) fn region<'a>(desired: &'a State, instance: &Instance) -> &'a str {
    let shard = instance.shards.first().and_then(|id| desired.shards.get(id));
    let node = shard.and_then(|shard| shard.master().or(shard.nodes.first().copied()));
    let node = node.and_then(|id| desired.nodes.get(&id));
    let host = node.and_then(|node| desired.hosts.get(&node.host));
    host.map_or("", |host| &host.place.region)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `a@zone/region=nodes`, all but the first left out at will.
    fn spots(text: &str) -> Vec<Spot<'_>> {
        text.split_whitespace()
            .map(|word| {
                let (word, nodes) = word.split_once('=').unwrap_or((word, "0"));
                let (word, region) = word.split_once('/').unwrap_or((word, ""));
                let (host, zone) = word.split_once('@').unwrap_or((word, ""));
                Spot { host, zone, region, nodes: nodes.parse().unwrap(), side: Side::Any }
            })
            .collect()
    }

    fn names(spots: &[Spot<'_>]) -> String {
        spots.iter().map(|spot| spot.host).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn nodes_of_a_new_shard_are_kept_apart() {
        for (hosts, count, expect) in [
            ("a b c", 2, "a b"),
            ("a=2 b=1 c", 2, "c b"),
            ("a", 2, "a a"),
            ("a=3 b", 3, "b a b"),
            ("", 2, ""),
            // Another zone is better than an empty host.
            ("a@1 b@1 c@2=9", 2, "a c"),
            ("a@1 b@1 c@2 d@3", 3, "a c d"),
            ("a@1 b@1 c@2 d@2", 4, "a c b d"),
            // Another host is better than another zone that would have to be shared.
            ("a@1 b@1", 2, "a b"),
            // Near is better than in another zone of another region; one that is large enough is taken.
            ("a@1/x b@1/x c@1/y", 2, "a b"),
            ("a@1/x b@1/y c@2/y", 2, "b c"),
            // Zones of one name in two regions are two.
            ("a@1/x c@1/y", 2, "a c"),
            // Not known is no zone that could be shared.
            ("a b c@1=1", 2, "a b"),
        ] {
            assert_eq!(names(&spread(&spots(hosts), count)), expect, "{count} on {hosts}");
        }
    }

    #[test]
    fn masters_of_several_shards_are_kept_apart() {
        for (hosts, shards, count, expect) in [
            ("a b c", 3, 2, "a b, c a, b c"),
            // Each has as many nodes, and one has no master yet.
            ("a b", 3, 2, "a b, b a, a b"),
            ("a", 2, 2, "a a, a a"),
            ("a@1 b@1 c@2", 2, 1, "a, c"),
            // Near is better than alone.
            ("a/x b/x c/y d/y", 3, 2, "a b, b a, a b"),
            ("a/x c/y d/y", 2, 2, "c d, d c"),
            ("", 2, 2, ""),
        ] {
            let found = spread_shards(&spots(hosts), shards, count);
            let found: Vec<String> = found.iter().map(|spots| names(spots)).collect();
            assert_eq!(found.join(", "), expect, "{shards} shards of {count} on {hosts}");
        }
    }

    /// Hosts for an instance whose home zone is 1, and whose standby zone is 2.
    fn paired(text: &str) -> Vec<Spot<'_>> {
        let side = |zone| match zone {
            "1" => Side::Home,
            "2" => Side::Standby,
            _ => Side::Outside,
        };
        spots(text).into_iter().map(|spot| Spot { side: side(spot.zone), ..spot }).collect()
    }

    #[test]
    fn an_instance_with_two_zones_is_split_between_them() {
        for (hosts, count, expect) in [
            ("w@3 b@2 a@1=9", 2, "a b"),
            ("w@3 a@1 c@1=9 b@2 d@2", 3, "a b c"),
            ("a@1 c@1 e@1 b@2 d@2=9", 4, "a b c d"),
            // A host of its own is better than an even split.
            ("a@1 b@2 d@2", 3, "a b d"),
            // A shared host is better than a third zone.
            ("w@3 a@1 b@2", 3, "a b a"),
            ("a@1/x c@1/x b@2/y", 2, "a b"),
        ] {
            assert_eq!(names(&spread(&paired(hosts), count)), expect, "{count} on {hosts}");
        }
        let shards = spread_shards(&paired("w@3 b@2 a@1 c@1"), 3, 2);
        assert_eq!(Vec::from_iter(shards.iter().map(|it| names(it))), ["a b", "c b", "a b"]);
        let mut proxies = Vec::new();
        for _ in 0..4 {
            proxies.extend(best_for_proxy(&paired("w@3/x b@2/y a@1/x c@1/x"), &proxies, "x"));
        }
        assert_eq!(names(&proxies), "a b c b");
    }

    #[test]
    fn the_first_node_of_a_shard_stands_where_its_data_is() {
        let home = |hosts: &str| hosts.split_whitespace().map(str::to_owned).collect();
        for (hosts, homes, expect) in [
            ("a b c", ["c", "a b"], "c a, b a"),
            ("a b c", ["a", "a"], "a b, a c"),
            ("a b c", ["", "b"], "a b, b c"),
            ("a b", ["a", "c"], "a b"),
        ] {
            let homes: [BTreeSet<String>; 2] = homes.map(home);
            let found = spread_to_homes(&spots(hosts), &[&homes[0], &homes[1]], 2);
            let found: Vec<String> = found.iter().map(|spots| names(spots)).collect();
            assert_eq!(found.join(", "), expect, "{homes:?} on {hosts}");
        }
    }

    #[test]
    fn proxies_stand_near_to_the_masters_and_apart() {
        for (hosts, count, expect) in [
            ("a=3 b=1 c=2", 2, "b c"),
            ("a b", 3, "a b a"),
            ("a@1 b@1 c@2=9", 2, "a c"),
            ("a/x b/y c/y", 2, "a a"),
            ("b/y c/y", 2, "b c"),
        ] {
            let mut chosen = Vec::new();
            for _ in 0..count {
                let next = best_for_proxy(&spots(hosts), &chosen, "x").expect("a host");
                chosen.push(next);
            }
            assert_eq!(names(&chosen), expect, "{count} on {hosts}");
        }
    }

    #[test]
    fn one_more_node_goes_where_it_is_most_alone() {
        for (free, others, expect) in [
            ("b c", "a", Some("b")),
            ("b=2 c=1", "a", Some("c")),
            ("b@1 c@2=5", "a@1", Some("c")),
            ("b@2/y c@1/x", "a@1/x", Some("c")),
            ("", "a", None),
        ] {
            let found = best(&spots(free), &spots(others)).map(|spot| spot.host.to_owned());
            assert_eq!(found.as_deref(), expect, "{free} beside {others}");
        }
    }

    #[test]
    fn people_are_told_what_a_loss_would_take() {
        for (nodes, says) in [
            ("a b", None),
            ("a", None),
            ("a a", Some("share host a")),
            ("a@1 b@1", Some("share zone 1")),
            ("a@1 b@2", None),
        ] {
            let found = concern(&spots(nodes));
            assert_eq!(found.is_some(), says.is_some(), "{nodes}: {found:?}");
            assert!(found.unwrap_or_default().contains(says.unwrap_or_default()), "{nodes}");
        }
    }
}
