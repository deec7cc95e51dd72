//! Decides which shard gets a request, and which of the shard's links.
//!
//! At the end of a slot move, the source shard holds all commands that may touch the moving slots, for up to a second.
//! Replies on a link come in order, so these commands use a second link to the shard, and other commands do not wait for them.
//!
//! ```text
//!   commands on slots that stay        --first link---> node
//!   commands on slots that move        --second link--> node: holds them, and then runs them or says MOVED
//!   scripts, FLUSHALL, MSET on both    --second link-->
//! ```
//!
//! Invariants
//! - If two requests of a client may touch the same key, the later request does not overtake the earlier. Requests on one slot take
//!   the same link. A request that may touch all slots is never in flight together with a request on slots that stay.
//! - A retry takes the second link, so that retries keep their order.

pub(crate) mod dispatch;
pub(crate) mod impact;

use std::net::SocketAddr;

use base::routes::Routes;
use base::{Grouping, KeyGroups, ShardId, Slot};
use catalog::routing::slot_of_scan;
use catalog::{Args, CommandSpec, Flag};
use dispatch::{Dispatch, DispatchTable, Keys};

use crate::map::Map;
use crate::request::{Command, parse_commands};

/// Which slots a request may touch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reach {
    /// Slots that stay at their shard.
    Staying,
    /// Slots that are moving to another shard.
    Moving,
    /// Both.
    All,
}

/// The reach of two requests together. `None` stands for a request that touches no data.
pub(crate) fn join(one: Option<Reach>, other: Option<Reach>) -> Option<Reach> {
    match (one, other) {
        (Some(one), Some(other)) if one != other => Some(Reach::All),
        (one, other) => one.or(other),
    }
}

/// Whether a command may touch keys that it does not name. A shard holds such a command no matter which slots are moving.
fn names_not_all_keys(spec: &CommandSpec) -> bool {
    let is_script = spec.has(Flag::NoMandatoryKeys);
    is_script || spec.keys.is_empty() && spec.has(Flag::Write)
}

/// Where a retry goes.
pub(crate) enum Destination {
    /// The place of the shard.
    Shard(usize),
    /// In several shards, or in slots that no shard serves.
    Scattered,
    Nobody,
}

/// One worker's view of where requests go.
#[derive(Debug)]
pub(crate) struct Router {
    pub(crate) map: Map,
    /// The map that was current when the subscriptions were made.
    pub(crate) channel_map: Map,
    /// Grows when a slot gets another owner, or a key another slot.
    pub(crate) epoch: u64,
    /// Some links may lead to nodes that are no longer masters.
    pub(crate) has_new_masters: bool,
    /// `keep-together` is not in force yet, so any key may leave its slot at any moment.
    pub(crate) is_regrouping: bool,
    pub(crate) dispatch: DispatchTable,
}

impl Router {
    pub(crate) fn new(routes: &Routes, grouping: Grouping) -> Router {
        let map = Map::new(routes).with_grouping(grouping);
        let channel_map = map.clone();
        Router {
            map,
            channel_map,
            epoch: 0,
            has_new_masters: false,
            is_regrouping: false,
            dispatch: DispatchTable::new(),
        }
    }

    pub(crate) fn set_routes(&mut self, routes: &Routes) {
        self.map = Map::new(routes).with_grouping(self.map.grouping.clone());
        self.epoch += 1;
        self.has_new_masters = true;
    }

    /// Call this when the parameter or the grouping has changed.
    pub(crate) fn note_wanted(&mut self, wanted: &KeyGroups) {
        self.is_regrouping = self.map.grouping.first_difference(wanted).is_some();
    }

    /// Corrects the map after a node has replied MOVED.
    pub(crate) fn learn(&mut self, slot: Slot, address: SocketAddr) {
        if self.map.learn(slot, address) {
            self.epoch += 1;
            self.has_new_masters = true;
        }
    }

    pub(crate) fn owner_id(&self, slot: Slot) -> Option<ShardId> {
        self.map.owner(slot).map(|place| self.map.shard(place).shard)
    }

    /// The shard that has the keys of these commands. Commands without keys go to the same `shard` as before.
    pub(crate) fn destination(&self, commands: &[Command], shard: Option<ShardId>) -> Destination {
        let mut keys = Keys::None;
        for command in commands {
            let Some(spec) = command.spec else { continue };
            let args = command.args();
            if let Dispatch::Key(at) = self.dispatch.of(spec) {
                keys = keys.with(self.map.slot_of_name(spec, args.key(usize::from(at))), &self.map);
            } else if let Some(slot) = slot_of_scan(spec, &args) {
                keys = keys.with(slot, &self.map);
            } else {
                let found = |at: usize, _| {
                    keys = keys.with(self.map.slot_of_name(spec, args.key(at)), &self.map)
                };
                // A command with invalid key positions goes to any shard, which replies with the error.
                let _ = catalog::keys(spec, &args, found);
            }
        }
        match keys {
            Keys::None => {
                let place = shard.and_then(|shard| self.map.place_of(shard));
                Destination::Shard(place.unwrap_or_else(|| self.map.any()))
            }
            Keys::OneSlot(slot) => {
                self.map.owner(slot).map_or(Destination::Nobody, Destination::Shard)
            }
            Keys::OneShard(place) => Destination::Shard(place),
            Keys::Scattered => Destination::Scattered,
        }
    }

    /// Where the keys of a command are. The channel of a message counts as a key.
    pub(crate) fn keys_of(&self, spec: &CommandSpec, args: &Args<'_>) -> Keys {
        match self.dispatch.of(spec) {
            Dispatch::Key(at) => Keys::OneSlot(self.map.slot_of_name(spec, args.key(at.into()))),
            _ => Keys::of(spec, args, &self.map),
        }
    }

    pub(crate) fn reach_of(&self, spec: &'static CommandSpec, args: &Args<'_>) -> Option<Reach> {
        let mut reach = self.reach_on(spec, None);
        let mut add = |at: usize| {
            reach =
                join(reach, self.reach_on(spec, Some(self.map.slot_of_name(spec, args.key(at)))));
        };
        if let Dispatch::Key(at) = self.dispatch.of(spec) {
            add(usize::from(at));
        } else {
            // A command with invalid key positions goes to any shard, which replies with the error.
            let _ = catalog::keys(spec, args, |at, _| add(at));
        }
        reach
    }

    /// Which slots a command may touch if it has a key in this slot.
    pub(crate) fn reach_on(&self, spec: &CommandSpec, slot: Option<Slot>) -> Option<Reach> {
        let is_moving = slot.map(|slot| self.map.is_moving(slot));
        match is_moving {
            _ if names_not_all_keys(spec) => Some(Reach::All),
            Some(true) => Some(Reach::Moving),
            Some(false) => Some(Reach::Staying),
            None => None,
        }
    }

    /// Chooses the first or second link of the shard at `place`, and returns its place. `slot`: the slot of the command's key.
    #[cold]
    pub(crate) fn place_on(&self, place: usize, spec: &CommandSpec, slot: Option<Slot>) -> usize {
        self.place_for(place, self.reach_on(spec, slot))
    }

    /// Like [`Router::place_on`], for any request.
    pub(crate) fn place_of_request(&self, place: usize, request: &[u8]) -> usize {
        if !self.map.gives(place) {
            return place;
        }
        let commands = parse_commands(request);
        let reach = |it: &Command| it.spec.and_then(|spec| self.reach_of(spec, &it.args()));
        self.place_for(place, commands.iter().map(reach).fold(None, join))
    }

    /// Like [`Router::place_on`], for a retry.
    pub(crate) fn place_of_retry(&self, place: usize) -> usize {
        self.place_for(place, Some(Reach::All))
    }

    fn place_for(&self, place: usize, reach: Option<Reach>) -> usize {
        let may_be_held = matches!(reach, Some(Reach::Moving | Reach::All));
        if may_be_held && self.map.gives(place) { self.map.second_place(place) } else { place }
    }
}
