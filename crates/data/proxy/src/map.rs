//! Which shard serves each slot, in a table that is cheap to read for each request.
//!
//! ```text
//!   Routes --new--> owners [0 0 0 ... 1 1 1 ... 2 2]    16,384 places
//!                   shards [shard-1, shard-2, shard-3]   each with its master
//!                      ^
//!   MOVED --learn------'    until the next routes come
//! ```
//!
//! The *place* of a shard is its index in `shards`. A shard that gives slots away also has a second place, after all first places.
//! The second place identifies the links for commands that the shard may hold during the move (see `routing`).

use std::net::{IpAddr, SocketAddr};

use base::routes::{NodeRoute, Routes, ShardRoute};
use base::{Grouping, Incarnation, NodeId, ShardId, Slot, SlotSet};
use catalog::CommandSpec;
use catalog::routing::slot_of_name;

use crate::split::{Raw, Shards};

/// In place of a shard: nobody has the slot at present.
const NOBODY: u16 = u16::MAX;

/// One worker's copy of the routes.
#[derive(Clone, Debug)]
pub(crate) struct Map {
    /// The shard of each slot, by its place in `shards`.
    owners: Box<[u16]>,
    shards: Vec<ShardRoute>,
    /// Slots that are about to be another shard's.
    moving: SlotSet,
    /// Whether each shard has moving slots. Empty if no shard has any.
    givers: Vec<bool>,
    pub(crate) grouping: Grouping,
}

impl Map {
    pub(crate) fn new(routes: &Routes) -> Map {
        let mut owners = vec![NOBODY; Slot::COUNT].into_boxed_slice();
        for (place, route) in (0..NOBODY).zip(&routes.shards) {
            route.slots.iter().for_each(|slot| owners[slot.index()] = place);
        }
        let gives = |route: &ShardRoute| route.slots.meets(&routes.moving);
        let givers: Vec<bool> = routes.shards.iter().map(gives).collect();
        let givers = if givers.contains(&true) { givers } else { Vec::new() };
        Map {
            owners,
            shards: routes.shards.clone(),
            moving: routes.moving.clone(),
            givers,
            grouping: Grouping::NONE,
        }
    }

    #[must_use]
    pub(crate) fn with_grouping(self, grouping: Grouping) -> Map {
        Map { grouping, ..self }
    }

    #[inline]
    pub(crate) fn slot_of(&self, key: &[u8]) -> Slot {
        self.grouping.slot_of(key)
    }

    /// The slot of a key or a channel that the command names.
    #[inline]
    pub(crate) fn slot_of_name(&self, spec: &CommandSpec, name: &[u8]) -> Slot {
        slot_of_name(spec, name, &self.grouping)
    }

    /// Whether a shard gives slots away.
    #[inline]
    pub(crate) fn is_changing(&self) -> bool {
        !self.givers.is_empty()
    }

    /// Whether the shard at this place is giving slots away.
    pub(crate) fn gives(&self, place: usize) -> bool {
        self.givers.get(place) == Some(&true)
    }

    pub(crate) fn is_moving(&self, slot: Slot) -> bool {
        self.moving.contains(slot)
    }

    /// The second place of the shard at `place`.
    pub(crate) fn second_place(&self, place: usize) -> usize {
        self.shards.len() + place
    }

    pub(crate) fn is_second(&self, place: usize) -> bool {
        place >= self.shards.len()
    }

    /// The first place of the shard that has this one.
    pub(crate) fn first_place(&self, place: usize) -> usize {
        place % self.shards.len()
    }

    /// The shard at either of its places.
    pub(crate) fn shard(&self, place: usize) -> &ShardRoute {
        &self.shards[self.first_place(place)]
    }

    /// The place of the shard that has the slot.
    #[inline]
    pub(crate) fn owner(&self, slot: Slot) -> Option<usize> {
        let owner = self.owners[slot.index()];
        (owner != NOBODY).then_some(usize::from(owner))
    }

    pub(crate) fn shards(&self) -> &[ShardRoute] {
        &self.shards
    }

    pub(crate) fn place_of(&self, shard: ShardId) -> Option<usize> {
        self.shards.iter().position(|route| route.shard == shard)
    }

    pub(crate) fn master(&self, shard: ShardId) -> Option<&NodeRoute> {
        self.shards.iter().find(|route| route.shard == shard)?.master.as_ref()
    }

    /// A replica that may be read from.
    pub(crate) fn replica(&self, shard: ShardId, node: NodeId) -> Option<&NodeRoute> {
        let route = self.shards.iter().find(|route| route.shard == shard)?;
        route.replicas.iter().find(|replica| replica.node == node)
    }

    /// The shard for questions that any of them can answer: the first that has a master.
    pub(crate) fn any(&self) -> usize {
        self.shards.iter().position(|route| route.master.is_some()).unwrap_or(0)
    }

    /// Applies a MOVED error: the node with the client address `address` serves the slot. Returns `false` if the map already
    /// said so, or has no such node.
    pub(crate) fn learn(&mut self, slot: Slot, address: SocketAddr) -> bool {
        let is_there = |node: &NodeRoute| node.client == address;
        let nodes = |route: &ShardRoute| route.master.iter().chain(&route.replicas).any(is_there);
        let Some(place) = self.shards.iter().position(nodes) else { return false };
        let route = &mut self.shards[place];
        let is_new_master = !route.master.as_ref().is_some_and(is_there);
        if is_new_master && let Some(at) = route.replicas.iter().position(is_there) {
            let former = route.master.replace(route.replicas.swap_remove(at));
            route.replicas.extend(former);
        }
        let is_new_owner = self.owner(slot) != Some(place);
        self.owners[slot.index()] = u16::try_from(place).unwrap_or(NOBODY);
        if is_new_owner {
            self.moving.remove(slot);
        }
        is_new_master || is_new_owner
    }
}

impl Shards for Map {
    fn count(&self) -> usize {
        self.shards.len()
    }

    fn slot_of(&self, key: &[u8]) -> Slot {
        self.grouping.slot_of(key)
    }

    fn of(&self, slot: Slot) -> Option<usize> {
        self.owner(slot)
    }
}

/// Slot and address of `MOVED <slot> <ip>:<port>`; Redis writes an IPv6 address without brackets.
pub(crate) fn parse_moved(error: &str) -> Option<(Slot, SocketAddr)> {
    let (slot, address) = error.strip_prefix("MOVED ")?.split_once(' ')?;
    let (ip, port) = address.split(' ').next()?.rsplit_once(':')?;
    let ip: IpAddr = ip.trim_matches(['[', ']']).parse().ok()?;
    Some((slot.parse().ok().and_then(Slot::new)?, SocketAddr::new(ip, port.parse().ok()?)))
}

/// The grouping that a master appends to a MOVED reply for a proxy.
pub(crate) fn parse_moved_grouping(reply: &[u8]) -> Option<Grouping> {
    Grouping::parse(reply.strip_prefix(b"-MOVED ")?.splitn(3, |byte| *byte == b' ').nth(2)?)
}

/// The shards of some routes, each with its master.
pub(crate) type Layout = Vec<(ShardId, Option<(NodeId, Incarnation)>)>;

/// Parses version and layout from the reply to POLLUX MAP or POLLUX PROBE. `None`: the node has no newer routes, or runs 0.2.0.
pub(crate) fn parse_layout(reply: &[u8]) -> Option<(u64, Layout)> {
    let mut raw = Raw(reply);
    let shards = raw.group().ok()? / 3;
    let version = raw.integer().ok()?.cast_unsigned();
    let shard = |_| {
        let shard = ShardId(u32::try_from(raw.integer().ok()?).ok()?);
        let (node, incarnation) = (raw.integer().ok()?, raw.integer().ok()?.cast_unsigned());
        Some((shard, u32::try_from(node).ok().map(|node| (NodeId(node), Incarnation(incarnation)))))
    };
    Some((version, (0..shards).map(shard).collect::<Option<Layout>>()?))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    fn node(number: u32) -> NodeRoute {
        let port = 7000 + u16::try_from(number).unwrap();
        NodeRoute {
            node: NodeId(number),
            incarnation: Incarnation(1),
            host: "far".to_owned(),
            address: SocketAddr::from(([127, 0, 0, 1], port + 1000)),
            client: SocketAddr::from(([127, 0, 0, 1], port)),
        }
    }

    /// Shards with a master and a replica each: nodes 0 and 100, 1 and 101, ...
    pub(crate) fn routes(shards: u32) -> Routes {
        let shard = |number: u32| ShardRoute {
            shard: ShardId(number),
            slots: SlotSet::part(number as usize, shards as usize),
            master: Some(node(number)),
            replicas: vec![node(number + 100)],
        };
        let shards = (0..shards).map(shard).collect();
        Routes { version: 1, shards, ..Routes::default() }
    }

    #[test]
    fn slots_lead_to_shards() {
        let mut routes = routes(3);
        let slot = |number: u16| Slot::new(number).unwrap();
        routes.shards[1].slots.remove(slot(5461));
        let map = Map::new(&routes);
        let owners: Vec<Option<usize>> = [0, 5460, 5461, 5462, 16383]
            .into_iter()
            .map(|number| map.owner(slot(number)))
            .collect();
        assert_eq!(owners, [Some(0), Some(0), None, Some(1), Some(2)]);
        assert_eq!((map.place_of(ShardId(2)), map.place_of(ShardId(3))), (Some(2), None));
    }

    #[test]
    fn shards_that_give_slots_away_have_two_places() {
        let mut routes = routes(3);
        assert!(!Map::new(&routes).is_changing());
        routes.moving = "6000-6999".parse().unwrap();
        let mut map = Map::new(&routes);
        assert!(map.is_changing() && map.gives(1) && !map.gives(0) && !map.gives(4));
        let second = map.second_place(1);
        assert!(map.is_second(second) && !map.is_second(1));
        assert_eq!((map.first_place(second), map.shard(second).shard), (1, ShardId(1)));
        // It has moved: clients reach the master of the last shard there.
        let slot = Slot::new(6000).unwrap();
        assert!(map.is_moving(slot));
        assert!(map.learn(slot, SocketAddr::from(([127, 0, 0, 1], 7002))));
        assert!(!map.is_moving(slot));
    }

    #[test]
    fn nodes_correct_the_map() {
        let mut map = Map::new(&routes(3));
        let slot = Slot::new(0).unwrap();
        let at = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        assert!(!map.learn(slot, at(7000)), "it was known");
        assert!(!map.learn(slot, at(9999)), "nobody is there");
        assert!(map.learn(slot, at(7002)));
        assert_eq!(map.owner(slot), Some(2));
        assert!(map.learn(slot, at(7100)), "a replica has become the master");
        assert_eq!(map.owner(slot), Some(0));
        assert_eq!(map.master(ShardId(0)).unwrap().node, NodeId(100));
        assert_eq!(map.shards()[0].replicas.len(), 1);
    }

    #[test]
    fn the_words_of_moved() {
        let check = |text: &str, expect: Option<(u16, &str)>| {
            let found = parse_moved(text).map(|(slot, at)| (slot.get(), at.to_string()));
            assert_eq!(found, expect.map(|(slot, at)| (slot, at.to_owned())), "{text}");
        };
        check("MOVED 7 127.0.0.1:6379", Some((7, "127.0.0.1:6379")));
        check("MOVED 7 ::1:6379", Some((7, "[::1]:6379")));
        check("MOVED 7 [::1]:6379", Some((7, "[::1]:6379")));
        check("MOVED 16384 127.0.0.1:6379", None);
        check("MOVED 7 :6379", None);
        check("MOVED 7", None);
        check("ASK 7 127.0.0.1:6379", None);
    }
}
