//! Which hosts the nodes of a shard belong on. Pure.
//!
//! Two nodes of a shard never share a host that they need not share, and stand in different zones where there are some; the
//! loss of a host, or of a zone, then costs one copy. In this order:
//!
//! 1. as few pairs of nodes on one host as possible,
//! 2. nodes in one region, because a write waits for its replicas, or they lag,
//! 3. a host that [lacks](super::load::Lack) nothing: memory to promise, disk space, free memory,
//! 4. as few pairs in one zone as possible,
//! 5. a host that is not busy with other copies,
//! 6. the [emptiest](Spot::level) host.
//!
//! An instance with [two zones](crate::zones) uses only their hosts. After rule 1, its nodes are split evenly between the zones,
//! and the home zone gets the odd node.
//!
//! A host whose zone is not known counts as a zone of its own.
//!
//! With several shards their masters stand in one region, since a client may ask for keys of all of them, and apart from each other: they
//! do the work. Proxies stand in that region as well, on as many hosts as there are.
//!
//! Invariant: released commands call these functions without a [`Load`], and must choose the same hosts in every version.

use std::collections::{BTreeMap, BTreeSet};

use crate::placement::load::{Load, Need};
use crate::state::{Instance, Node, Shard, State};

/// The [level](Spot::level) of a host with one small node: one percent.
pub(crate) const NODE_LEVEL: u64 = 100;

/// See [`Spot::order`]: the level in percent, the nodes, and the name.
pub(crate) type Order<'a> = (u64, usize, &'a str);

/// A host as a place for nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Spot<'a> {
    pub(crate) host: &'a str,
    pub(crate) zone: &'a str,
    pub(crate) region: &'a str,
    /// Nodes that it has, of any instance.
    pub(crate) nodes: usize,
    pub(crate) side: Side,
    /// Empty unless the spot comes from the [ledger](super::ledger).
    pub(crate) load: Load,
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

impl Crowding {
    /// Whether nothing is wrong, except that nodes may share a zone.
    pub(crate) fn is_only_in_zone(self) -> bool {
        Crowding { in_zone: 0, ..self } == Crowding::default()
    }
}

impl<'a> Spot<'a> {
    /// The host `name` as a place for `instance`. Its nodes are not counted.
    pub(crate) fn of(state: &'a State, name: &'a str, instance: Option<&Instance>) -> Spot<'a> {
        let place = state.hosts.get(name).map(|host| &host.place);
        let zone = place.map_or("", |place| &place.zone);
        Spot {
            host: name,
            zone,
            region: place.map_or("", |place| &place.region),
            nodes: 0,
            side: instance.map_or(Side::Any, |instance| Side::of(instance, zone)),
            load: Load::default(),
        }
    }

    /// As [`Spot::of`], with the number of nodes that the host has to keep.
    pub(crate) fn with_nodes(
        state: &'a State,
        name: &'a str,
        instance: Option<&Instance>,
    ) -> Spot<'a> {
        let nodes = state.nodes_of(name).filter(|node| !node.retired).count();
        Spot { nodes, ..Spot::of(state, name, instance) }
    }

    /// The same host as a place for a node of this shard.
    pub(crate) fn for_shard(self, state: &State, shard: &Shard) -> Spot<'a> {
        let instance = state.instances.get(&shard.instance);
        Spot { side: instance.map_or(Side::Any, |instance| Side::of(instance, self.zone)), ..self }
    }

    /// How full the host is, in hundredths of a percent: by its promised memory, or by one percent for each node if that is more.
    /// So large nodes spread by their size, and small nodes by their number.
    pub(crate) fn level(&self) -> u64 {
        self.load.promised_part().max(self.nodes as u64 * NODE_LEVEL)
    }

    /// The emptier host is smaller. Only whole percents count, so that a few keys do not decide.
    pub(crate) fn order(&self) -> Order<'a> {
        (self.level() / NODE_LEVEL, self.nodes, self.host)
    }

    pub(crate) fn book(&mut self, need: Need) {
        self.nodes += 1;
        self.load.add(need);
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
pub(crate) fn best<'a>(free: &[Spot<'a>], others: &[Spot<'_>], need: Need) -> Option<Spot<'a>> {
    let rank = |spot: &&Spot<'a>| {
        let Crowding { outside, on_host, imbalance, abroad, in_zone } = added(spot, others);
        let is_busy = spot.load.is_busy();
        (outside, on_host, imbalance, abroad, spot.load.lack(need), in_zone, is_busy, spot.order())
    };
    free.iter().min_by_key(rank).copied()
}

/// Whether nodes on `spots` are no worse off than on `others`, except that they may share a zone.
pub(crate) fn near_enough(spots: &[Spot<'_>], others: &[Spot<'_>]) -> bool {
    let apart_from_zones = |spots| Crowding { in_zone: 0, ..crowding(spots) };
    apart_from_zones(spots) <= apart_from_zones(others)
}

/// The best host for one more proxy beside those on `others`. `region`: where the masters are.
pub(crate) fn best_for_proxy<'a>(
    free: &[Spot<'a>],
    others: &[Spot<'_>],
    region: &str,
) -> Option<Spot<'a>> {
    let rank = |spot: &&Spot<'a>| {
        let Crowding { outside, imbalance, on_host, in_zone, .. } = added(spot, others);
        (outside, imbalance, spot.region != region, on_host, in_zone, spot.order())
    };
    free.iter().min_by_key(rank).copied()
}

/// Hosts for the proxies of a new instance. `region`: where its masters are.
pub(crate) fn hosts_for_proxies(free: &[Spot<'_>], region: &str, proxies: u16) -> Vec<String> {
    let mut chosen: Vec<Spot<'_>> = Vec::new();
    for _ in 0..proxies {
        let next = best_for_proxy(free, &chosen, region);
        chosen.extend(next);
    }
    chosen.iter().map(|spot| spot.host.to_owned()).collect()
}

/// Hosts for the nodes of a new shard, the first master's first. Empty only if there is no host.
pub(crate) fn spread<'a>(free: &[Spot<'a>], count: usize) -> Vec<Spot<'a>> {
    spread_shards(free, 1, count).pop().unwrap_or_default()
}

/// The same for several new shards, one after another.
pub(crate) fn spread_shards<'a>(
    free: &[Spot<'a>],
    shards: usize,
    count: usize,
) -> Vec<Vec<Spot<'a>>> {
    spread_to_homes(free, &vec![&BTreeSet::new(); shards], count, Need::default())
}

/// A host while new shards are placed.
struct Offer<'a> {
    host: &'a str,
    /// The region has too few hosts, so some nodes of a shard would be in another region.
    is_in_small_region: bool,
    /// How near the host is to the masters that are placed so far.
    to_masters: Crowding,
}

/// The same where the first node of each shard needs one of certain hosts; without names any will do. Ends with the first shard for
/// which there is none.
pub(crate) fn spread_to_homes<'a>(
    free: &[Spot<'a>],
    homes: &[&BTreeSet<String>],
    count: usize,
    need: Need,
) -> Vec<Vec<Spot<'a>>> {
    // The nodes of a new shard have nothing to copy, so no host is too busy for them.
    let mut free =
        Vec::from_iter(free.iter().map(|it| Spot { load: Load { copies: 0, ..it.load }, ..*it }));
    let mut sizes = BTreeMap::<&str, usize>::new();
    free.iter().for_each(|spot| *sizes.entry(spot.region).or_default() += 1);
    let mut offers = Vec::from_iter(free.iter().map(|spot| Offer {
        host: spot.host,
        is_in_small_region: sizes[spot.region] < count,
        to_masters: Crowding::default(),
    }));
    let mut chosen: Vec<Vec<Spot<'a>>> = Vec::with_capacity(homes.len());
    for home in homes {
        let rank = |spot: &Spot<'_>, offer: &Offer<'_>| {
            let Crowding { abroad, on_host, in_zone, .. } = offer.to_masters;
            let is_home = home.is_empty() || home.contains(spot.host);
            is_home.then(|| {
                (
                    spot.side,
                    offer.is_in_small_region,
                    abroad,
                    spot.load.lack(need),
                    on_host,
                    in_zone,
                )
            })
        };
        let ranked =
            free.iter().zip(&offers).filter_map(|(spot, it)| Some((rank(spot, it)?, *spot)));
        let Some((best, first)) = ranked.min_by_key(|(rank, spot)| (*rank, spot.order())) else {
            break;
        };
        let mut spots = spread_from(&mut free, first, count, need);
        // Among hosts that are as good for the master, the host with the fewest masters gets it.
        let is_as_good = |spot: &Spot<'_>| {
            let offer = offers.iter().find(|offer| offer.host == spot.host);
            spot.region == first.region && offer.is_some_and(|it| rank(spot, it) == Some(best))
        };
        let equals = spots.iter().enumerate().filter(|(_, spot)| is_as_good(spot));
        if let Some((at, _)) = equals.min_by_key(|(_, spot)| spot.load.masters) {
            spots.swap(0, at);
        }
        for (spot, Offer { to_masters, .. }) in free.iter_mut().zip(&mut offers) {
            let Some(master) = spots.first() else { break };
            // Only the ledger counts masters. Without it, the first host must stay the first.
            spot.load.masters += usize::from(spot.host == master.host && need != Need::default());
            to_masters.on_host += usize::from(spot.host == master.host);
            to_masters.in_zone += usize::from(spot.is_in_zone_of(master));
            to_masters.abroad += usize::from(chosen.is_empty() && spot.region != master.region);
        }
        chosen.push(spots);
    }
    chosen
}

/// Hosts for `count` nodes, of which the first stands on `first`. Books each node.
fn spread_from<'a>(
    free: &mut [Spot<'a>],
    first: Spot<'a>,
    count: usize,
    need: Need,
) -> Vec<Spot<'a>> {
    let mut chosen: Vec<Spot<'a>> = Vec::with_capacity(count);
    let mut next = Some(first);
    while let Some(spot) = next.filter(|_| chosen.len() < count) {
        chosen.push(spot);
        free.iter_mut().filter(|it| it.host == spot.host).for_each(|it| it.book(need));
        next = if chosen.len() < count { best(free, &chosen, need) } else { None };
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
                let (nodes, load) = (nodes.parse().unwrap(), Load::default());
                Spot { host, zone, region, nodes, side: Side::Any, load }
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
            let found = spread_to_homes(&spots(hosts), &[&homes[0], &homes[1]], 2, Need::default());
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
            let found = best(&spots(free), &spots(others), Need::default())
                .map(|spot| spot.host.to_owned());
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
