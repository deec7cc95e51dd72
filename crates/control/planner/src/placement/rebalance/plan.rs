//! Chooses the nodes that move, and the masters that hand over.
//!
//! A node moves only if both hosts are emptier afterwards than the fuller host was before. A master hands over only to a host with
//! at least two masters fewer. So a plan ends, and a second plan takes nothing back.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use api::{Evenness, Handover, NodeMove, RebalancePlan};
use base::{ShardId, Tick};

use super::{can_lead_on, is_calm, may_move, seats};
use crate::observed::Observed;
use crate::placement::choice::{NODE_LEVEL, Spot};
use crate::placement::ledger::{Ledger, has_node, need};
use crate::placement::load::{Lack, Need};
use crate::state::{Node, Shard, State};

/// The most moves and the most handovers of one plan.
const STEPS_COUNT_MAX: usize = 4096;
/// No data is copied between two hosts that are both within this part of the mean.
const TOLERANCE_PART: u64 = 20;
/// How many of the emptiest hosts of each zone are tried for a move.
const TARGETS_COUNT_MAX: usize = 3;

/// Of a move: whether the node is master, the levels of the fuller host and of the target afterwards, and the data to copy.
type Rank = (bool, u64, u64, u64);

/// The plan that evens out all open hosts.
pub fn plan(desired: &State, observed: &Observed, keeps_masters: bool, now: Tick) -> RebalancePlan {
    let mut draft = Draft::new(desired, observed, &Ledger::new(desired, observed, now), now);
    let before = draft.evenness();
    let moves = draft.moves(|_| true, |_| !keeps_masters, STEPS_COUNT_MAX);
    let handovers = if keeps_masters { Vec::new() } else { draft.handovers(&moves) };
    RebalancePlan { moves, handovers, before, after: draft.evenness(), operation: None }
}

/// The hosts and the calm shards, as they will be after the steps so far.
pub(super) struct Draft<'a> {
    desired: &'a State,
    observed: &'a Observed,
    hosts: BTreeMap<&'a str, Spot<'a>>,
    /// See [`seats`].
    shards: BTreeMap<ShardId, Vec<(&'a Node, Spot<'a>)>>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(
        desired: &'a State,
        observed: &'a Observed,
        ledger: &Ledger<'a>,
        now: Tick,
    ) -> Draft<'a> {
        let calm = desired.shards.values().filter(|it| is_calm(desired, observed, it, now));
        Draft {
            desired,
            observed,
            hosts: ledger.open_hosts().map(|spot| (spot.host, spot)).collect(),
            shards: calm.map(|shard| (shard.id, seats(desired, shard))).collect(),
        }
    }

    fn evenness(&self) -> Evenness {
        let range = |of: fn(&Spot<'_>) -> u64| {
            let values = || self.hosts.values().map(of);
            (values().min().unwrap_or(0), values().max().unwrap_or(0))
        };
        Evenness {
            promised_percent: range(|spot| spot.load.promised_part() / 100),
            nodes: range(|spot| spot.nodes as u64),
            masters: range(|spot| spot.load.masters as u64),
        }
    }

    /// Relieves the fullest host again and again, until no host can be relieved.
    pub(super) fn moves(
        &mut self,
        is_target: impl Fn(&str) -> bool,
        may_move_master: impl Fn(&Shard) -> bool,
        count_max: usize,
    ) -> Vec<NodeMove> {
        let mean = self.hosts.values().map(Spot::level).fold(0, u64::saturating_add)
            / self.hosts.len().max(1) as u64;
        let is_even = |spot: &Spot<'_>| spot.level().abs_diff(mean) <= mean / TOLERANCE_PART;
        let mut sources =
            BTreeSet::from_iter(self.hosts.values().map(|it| (it.level(), Reverse(it.host))));
        let (mut moves, mut targets) = (Vec::new(), self.targets(&is_target));
        while let Some((_, Reverse(host))) = sources.pop_last().filter(|_| moves.len() < count_max)
        {
            let from = self.hosts[host];
            let targets_of_host = targets.iter().filter(|to| !(is_even(&from) && is_even(to)));
            let choices = targets_of_host.flat_map(|to| {
                let nodes = self.desired.nodes_of(host);
                nodes.filter_map(|node| self.rank(node, from, *to, &may_move_master))
            });
            let Some((_, node, to)) = choices.min_by_key(|(rank, ..)| *rank) else { continue };
            sources.remove(&(to.level(), Reverse(to.host)));
            moves.push(self.carry_out(node, to.host));
            sources.extend([host, to.host].map(|it| (self.hosts[it].level(), Reverse(it))));
            targets = self.targets(&is_target);
        }
        moves
    }

    /// The emptiest hosts of each zone.
    fn targets(&self, is_target: impl Fn(&str) -> bool) -> Vec<Spot<'a>> {
        let mut zones = BTreeMap::<_, Vec<Spot<'a>>>::new();
        for spot in self.hosts.values().filter(|it| is_target(it.host) && !it.load.is_disk_short) {
            let emptiest = zones.entry((spot.region, spot.zone)).or_default();
            emptiest.insert(emptiest.partition_point(|it| it.level() <= spot.level()), *spot);
            emptiest.truncate(TARGETS_COUNT_MAX);
        }
        zones.into_values().flatten().collect()
    }

    /// How good the move is; smaller is better. Replicas move first, because no client notices. `None`: it is useless or unsafe.
    fn rank(
        &self,
        node: &'a Node,
        from: Spot<'a>,
        to: Spot<'a>,
        may_move_master: impl Fn(&Shard) -> bool,
    ) -> Option<(Rank, &'a Node, Spot<'a>)> {
        let (shard, seats) = (self.desired.shards.get(&node.shard)?, self.shards.get(&node.shard)?);
        let at = seats.iter().position(|(it, spot)| it.id == node.id && spot.host == from.host)?;
        let need = need(self.desired, self.observed, shard);
        let (relieved, filled) = exchanged(from, to, need);
        let level = relieved.level().max(filled.level());
        let is_good = level.saturating_add(NODE_LEVEL) <= from.level()
            && to.load.lack(need) == Lack::Nothing
            && (at > 0 || may_move_master(shard))
            && !has_node(self.desired, to.host, shard)
            && may_move((self.desired, self.observed), shard, (seats, at), to);
        is_good.then_some(((at == 0, level, filled.level(), need.data_bytes), node, to))
    }

    fn carry_out(&mut self, node: &Node, to: &'a str) -> NodeMove {
        let shard = &self.desired.shards[&node.shard];
        let (need, is_master) =
            (need(self.desired, self.observed, shard), shard.master() == Some(node.id));
        let (mut from, mut to) = exchanged(self.hosts[node.host.as_str()], self.hosts[to], need);
        from.load.masters -= usize::from(is_master);
        to.load.masters += usize::from(is_master);
        self.hosts.extend([(from.host, from), (to.host, to)]);
        let seats = self.shards.get_mut(&shard.id).into_iter().flatten();
        seats
            .filter(|(it, _)| it.id == node.id)
            .for_each(|seat| seat.1 = to.for_shard(self.desired, shard));
        NodeMove {
            instance: shard.instance.clone(),
            shard: shard.id,
            node: node.id,
            from: from.host.to_owned(),
            to: to.host.to_owned(),
            data_bytes: need.data_bytes,
            is_master,
        }
    }

    /// Each master hands over once at most. The greatest differences come first.
    fn handovers(&mut self, moves: &[NodeMove]) -> Vec<Handover> {
        let mut left = BTreeSet::from_iter(self.shards.keys().copied());
        moves.iter().filter(|it| it.is_master).for_each(|it| _ = left.remove(&it.shard));
        let mut handovers = Vec::new();
        loop {
            let gains = left.iter().filter_map(|id| Some((self.best_successor(*id)?.0, *id)));
            let gains = Vec::from_iter(gains);
            let Some(most) = gains.iter().map(|(gain, _)| *gain).max() else { return handovers };
            for (_, id) in gains.into_iter().filter(|(gain, _)| *gain == most) {
                let Some((_, at)) = self.best_successor(id).filter(|it| it.0 >= most) else {
                    continue;
                };
                let Some(seats) =
                    self.shards.get_mut(&id).filter(|_| handovers.len() < STEPS_COUNT_MAX)
                else {
                    return handovers;
                };
                let (from, to) = (seats[0].1.host, seats[at].1.host);
                seats.swap(0, at);
                self.hosts.entry(from).and_modify(|spot| spot.load.masters -= 1);
                self.hosts.entry(to).and_modify(|spot| spot.load.masters += 1);
                left.remove(&id);
                let instance = self.desired.shards[&id].instance.clone();
                handovers.push(Handover {
                    instance,
                    shard: id,
                    from: from.to_owned(),
                    to: to.to_owned(),
                });
            }
        }
    }

    /// How many masters fewer the best host for the master has, and its place among the seats.
    fn best_successor(&self, id: ShardId) -> Option<(usize, usize)> {
        let (shard, seats) = (&self.desired.shards[&id], &self.shards[&id]);
        let ((master, from), zone) = (seats[0], self.desired.preferred_zone(shard));
        let masters = |spot: Spot<'_>| Some(self.hosts.get(spot.host)?.load.masters);
        // Otherwise the masters of the instance would come together, and move apart again by themselves.
        let of_instance = |host: &str| {
            let shards = &self.desired.instances[&shard.instance].shards;
            shards
                .iter()
                .filter(|id| self.shards.get(id).is_some_and(|it| it[0].1.host == host))
                .count()
        };
        let gain = |(at, (node, to)): (usize, &(&Node, Spot<'_>))| {
            let gain = masters(from)?.checked_sub(masters(*to)?).filter(|gain| *gain >= 2)?;
            let is_as_good = (zone.is_empty() || to.zone == zone)
                && to.region == from.region
                && (1..=master.priority).contains(&node.priority)
                && of_instance(to.host) < of_instance(from.host)
                && can_lead_on((self.desired, self.observed), node, to.host);
            is_as_good.then_some((gain, at))
        };
        seats.iter().enumerate().filter_map(gain).max()
    }
}

/// Both hosts after the move of a node. The memory that the move frees is not counted: the moves of a plan run side by side.
fn exchanged<'a>(mut from: Spot<'a>, mut to: Spot<'a>, need: Need) -> (Spot<'a>, Spot<'a>) {
    from.nodes -= 1;
    from.load.promised_bytes = from.load.promised_bytes.saturating_sub(need.promised_bytes);
    to.book(need);
    (from, to)
}
