//! Several clusters with real decisions. Their one shard each is a model that knows only members and positions.

use std::collections::{BTreeMap, BTreeSet};

use api::{Capabilities, CreateGlobal, GlobalStatus, GlobalToken, JoinGlobal};
use base::{NodeId, ShardId, Slot, UnixMs};
use planner::global::model::Global;
use planner::global::report::Region;
use planner::global::{actions, old_keys, orders, plan};
use planner::observed::Observed;
use planner::state::Command;
use protocol::global::{
    ChannelPhase, ChannelState, GlobalAccess, MemberId, NodeProgress, Origin, PeerProgress,
    PeerStep, ShardOrder, SlotPosition, SlotRange,
};

use crate::state::apply;
use crate::world::World;

pub(crate) const DAY_MS: u64 = 24 * 3_600_000;
const MASTER: NodeId = NodeId(1);
const SHARD: &str =
    "shard epoch 3 held node-1 pid 10 in-sync node-1\nnode-1 runs 10 master 3 ready at 3-500 acts";

/// The stamps of a shard.
#[derive(Clone)]
pub(crate) struct Stamps {
    member: MemberId,
    /// For each other member: whether it is sealed, and its position.
    peers: BTreeMap<MemberId, (bool, u64)>,
    /// The members that have confirmed the copy.
    confirmed: BTreeSet<MemberId>,
}

pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) stamps: Option<Stamps>,
    pub(crate) stamp_bytes: u64,
    pub(crate) lacks_log: bool,
    pub(crate) has_keys: bool,
    pub(crate) has_patches: bool,
    pub(crate) clock_ahead_ms: u64,
    joins: usize,
}

pub(crate) struct Fleet {
    pub(crate) clusters: Vec<Cluster>,
    /// Pairs of clusters that cannot reach each other.
    pub(crate) cuts: BTreeSet<(usize, usize)>,
    pub(crate) time_ms: u64,
    /// The position at which each member was first retired.
    retired: BTreeMap<MemberId, u64>,
}

pub(crate) fn access() -> GlobalAccess {
    GlobalAccess { id: "1".into(), secret: "the secret".into() }
}

fn upgraded(mut world: World) -> World {
    let Observed { hosts, nodes, .. } = &mut world.observed;
    hosts.values_mut().for_each(|host| host.agent.capabilities = Capabilities::ALL);
    let states = nodes.values_mut().filter_map(|seen| seen.state.as_mut());
    states.for_each(|state| state.capabilities = Capabilities::ALL);
    world
}

impl Cluster {
    pub(crate) fn global(&self) -> Option<&Global> {
        self.world.desired.globals.get("a")
    }

    pub(crate) fn region(&self) -> Option<Region<'_>> {
        let World { desired, observed, now } = &self.world;
        Some(Region { desired, observed, global: self.global()?, now: *now })
    }

    pub(crate) fn order(&self) -> Option<ShardOrder> {
        orders::shard_order(&self.world.desired, &self.world.desired.shards[&ShardId(0)])
    }

    pub(crate) fn status(&self) -> GlobalStatus {
        self.region().expect("a global instance").status()
    }

    pub(crate) fn commit(&mut self, command: impl Into<Option<Command>>) {
        if let Some(command) = command.into() {
            apply(&mut self.world.desired, command).expect("a command for this state");
        }
    }

    /// The number of other members that the shard waits for.
    pub(crate) fn counted_peers(&self) -> usize {
        self.stamps.as_ref().map_or(0, |stamps| stamps.peers.len())
    }

    pub(crate) fn master(&mut self) -> &mut api::NodeState {
        let node = self.world.observed.nodes.get_mut(&MASTER);
        node.and_then(|node| node.state.as_mut()).expect("the master")
    }

    pub(crate) fn elect(&mut self) {
        let Observed { hosts, nodes, backups, .. } = self.world.observed.clone();
        let observed = &mut self.world.observed;
        *observed = Observed::new(self.world.now);
        (observed.hosts, observed.nodes, observed.backups) = (hosts, nodes, backups);
    }

    fn progress(&self, version: u64) -> Option<Box<NodeProgress>> {
        let Stamps { member, peers, confirmed } = self.stamps.as_ref()?;
        let slots = u16::try_from(Slot::COUNT).expect("16384");
        let peer = |(member, (is_sealed, stamp)): (&MemberId, &(bool, u64))| PeerProgress {
            member: *member,
            received: *stamp,
            sealed: is_sealed.then(|| {
                vec![SlotPosition { slots: SlotRange { start: 0, end: slots }, stamp: *stamp }]
            }),
            conflicts: 0,
        };
        Some(Box::new(NodeProgress {
            member: *member,
            held_version: version,
            slots,
            global_slots: slots,
            is_join_confirmed: peers.keys().all(|peer| confirmed.contains(peer)),
            marked: 0,
            stable: 0,
            is_drained: false,
            kept_log_bytes: 0,
            unconfirmed: None,
            has_patches: self.has_patches,
            peers: peers.iter().map(peer).collect(),
            read_only: None,
            stamped_keys: 0,
            stamp_bytes: self.stamp_bytes,
            merged_writes: 0,
            conflicts: 0,
            set_aside: 0,
            set_aside_file: None,
            refusal: None,
            doubt: None,
        }))
    }
}

impl Fleet {
    /// The first cluster has founded the global instance.
    pub(crate) fn new(count: usize) -> Fleet {
        let cluster = |_| Cluster {
            world: upgraded(World::read(SHARD)),
            stamps: None,
            stamp_bytes: 0,
            lacks_log: false,
            has_keys: false,
            has_patches: false,
            clock_ahead_ms: 0,
            joins: 0,
        };
        let clusters = (0..count).map(cluster).collect();
        let mut fleet =
            Fleet { clusters, cuts: [].into(), time_ms: 1000 * DAY_MS, retired: [].into() };
        fleet.run(1);
        let (name, instance, advertise) = ("orders".into(), "a".into(), vec!["c0:1".into()]);
        let request = CreateGlobal { name, instance, advertise, ..CreateGlobal::default() };
        let World { desired, observed, .. } = &fleet.clusters[0].world;
        let global = actions::create((desired, observed), &request, (access(), "site-0".into()));
        fleet.clusters[0].commit(global.expect("created").store(None));
        fleet
    }

    /// All clusters have joined, in their order.
    pub(crate) fn joined(count: usize) -> Fleet {
        let mut fleet = Fleet::new(count);
        for joiner in 1..count {
            fleet.join(joiner, 0, JoinGlobal::default()).expect("accepted");
            fleet.settle();
        }
        fleet
    }

    pub(crate) fn join(
        &mut self,
        joiner: usize,
        via: usize,
        request: JoinGlobal,
    ) -> Result<(), api::ApiError> {
        let request =
            JoinGlobal { instance: "a".into(), advertise: vec![format!("c{joiner}:1")], ..request };
        let token = GlobalToken { name: "orders".into(), access: access(), gateways: Vec::new() };
        let answer = self.clusters[via].region().expect("a member").message();
        let offset_ms = self.offset_ms(joiner, via);
        let cluster = &mut self.clusters[joiner];
        cluster.joins += 1;
        let World { desired, observed, .. } = &cluster.world;
        let site = format!("cluster-{joiner}.{}", cluster.joins);
        let global = actions::prepare_join((desired, observed), (&request, &token), site)?;
        let mut global = actions::join(global, &request, (answer.clone(), offset_ms))?;
        let former = old_keys::former_region(&global, &answer).filter(|_| cluster.has_keys);
        old_keys::decide(desired, &mut global, request.old_keys, former)?;
        actions::check_databases(desired, &global, &answer, request.force)?;
        cluster.commit(global.store(None));
        Ok(())
    }

    fn offset_ms(&self, from: usize, to: usize) -> i64 {
        let ahead = |index: usize| self.clusters[index].clock_ahead_ms.cast_signed();
        ahead(to) - ahead(from)
    }

    pub(crate) fn reaches(&self, one: usize, other: usize) -> bool {
        one != other && !self.cuts.contains(&(one.min(other), one.max(other)))
    }

    pub(crate) fn isolate(&mut self, one: usize) {
        self.cuts.extend((0..self.clusters.len()).map(|other| (one.min(other), one.max(other))));
    }

    /// One second in which each cluster takes its turn.
    pub(crate) fn run(&mut self, seconds: usize) {
        for _ in 0..seconds {
            self.pass(1000);
            (0..self.clusters.len()).for_each(|index| self.turn(index));
        }
    }

    pub(crate) fn pass(&mut self, ms: u64) {
        self.time_ms += ms;
        for Cluster { world, clock_ahead_ms, .. } in &mut self.clusters {
            world.now = world.now.plus_ms(ms);
            world.observed.backups.time = UnixMs(self.time_ms + *clock_ahead_ms);
            world.observed.hosts.values_mut().for_each(|host| host.at = world.now);
        }
    }

    pub(crate) fn turn(&mut self, index: usize) {
        self.follow_order(index);
        self.send(index);
        (0..self.clusters.len()).for_each(|other| self.call(index, other));
        self.decide(index);
    }

    /// Runs until all regions are active and agree.
    pub(crate) fn settle(&mut self) {
        let is_settled = |fleet: &Fleet| {
            let globals = fleet.clusters.iter().filter_map(Cluster::global);
            let globals: Vec<&Global> = globals.filter(|global| !global.is_removed()).collect();
            let is_stamped = |it: &Cluster| {
                it.global().is_none_or(Global::is_removed)
                    || it.stamps.is_some() && it.counted_peers() + 1 == globals.len()
            };
            fleet.clusters.iter().all(is_stamped)
                && globals.iter().all(|it| {
                    it.is_active()
                        && it.origin == Origin::Established
                        && it.departure.is_none()
                        && !it.roster.is_changing()
                        && it.roster == globals[0].roster
                })
        };
        let mut calm = 0;
        // A region that has given up its join unheard is shut out only after ten minutes.
        for _ in 0..900 {
            self.run(1);
            calm = if is_settled(self) { calm + 1 } else { 0 };
            if calm == 3 {
                return;
            }
        }
        let regions = self.clusters.iter().filter_map(Cluster::region);
        let states =
            regions.map(|it| format!("{:?}\n{:?}", it.global, it.message().report.held_by));
        panic!("the regions do not settle:\n{}", Vec::from_iter(states).join("\n\n"));
    }

    pub(crate) fn call(&mut self, from: usize, to: usize) {
        let message = |index: usize| self.clusters[index].region().map(Region::message);
        let (Some(request), Some(reply), true) =
            (message(from), message(to), self.reaches(from, to))
        else {
            return;
        };
        for (index, message, offset_ms) in
            [(to, request, None), (from, reply, Some(self.offset_ms(from, to)))]
        {
            let World { desired, observed, now } = &mut self.clusters[index].world;
            observed.regions.hear(&desired.globals["a"], message, offset_ms, *now);
        }
    }

    pub(crate) fn decide(&mut self, index: usize) {
        let cluster = &mut self.clusters[index];
        for _ in 0..20 {
            let World { desired, observed, now } = &mut cluster.world;
            observed.refresh(desired, *now);
            let Some(command) = plan::step(desired, observed, *now).pop() else { return };
            cluster.commit(command);
            let live = cluster.global().into_iter().flat_map(|global| global.roster.live());
            let numbers: Vec<u8> = live.map(|member| member.id.region).collect();
            assert_eq!(
                BTreeSet::from_iter(&numbers).len(),
                numbers.len(),
                "each has its own number"
            );
        }
        panic!("cluster {index} does not stop deciding: {:?}", cluster.global());
    }

    fn with_member(&self, member: MemberId) -> Option<usize> {
        let has_it = |it: &Cluster| it.stamps.as_ref().is_some_and(|it| it.member == member);
        self.clusters.iter().position(has_it)
    }

    /// The stamps with which a timeline begins. `None`: it cannot begin now.
    fn begin(&self, index: usize, order: &ShardOrder) -> Option<Stamps> {
        let member = order.node.member;
        if order.node.origin == Origin::Found {
            return Some(Stamps { member, peers: [].into(), confirmed: [].into() });
        }
        let donor = order.channels.donor.as_ref()?.member;
        let from = self.with_member(donor).filter(|from| self.reaches(index, *from))?;
        let mut peers = self.clusters[from].stamps.clone()?.peers;
        peers.remove(&member).filter(|(is_sealed, _)| !is_sealed)?;
        peers.insert(donor, (false, 0));
        Some(Stamps { member, peers, confirmed: [].into() })
    }

    pub(crate) fn follow_order(&mut self, index: usize) {
        let order = self.clusters[index].order();
        let member = self.clusters[index].stamps.as_ref().map(|stamps| stamps.member);
        if order.as_ref().map(|order| order.node.member) != member {
            self.clusters[index].stamps = order.as_ref().and_then(|order| self.begin(index, order));
            self.clusters[index].lacks_log = false;
        }
        let cluster = &mut self.clusters[index];
        let is_member = cluster.global().is_some_and(|global| global.inside().is_some());
        if let (Some(order), Some(stamps)) = (&order, &mut cluster.stamps) {
            let step = |member: &MemberId| order.node.peers.iter().find(|it| it.member == *member);
            let is_retired =
                |member: &MemberId| step(member).is_some_and(|it| it.step == PeerStep::Retired);
            for (member, (_, position)) in
                stamps.peers.extract_if(.., |member, _| is_retired(member)).filter(|_| is_member)
            {
                let first = *self.retired.entry(member).or_insert(position);
                assert_eq!(position, first, "all regions have the same writes of {member:?}");
            }
            for peer in order.node.peers.iter().filter(|peer| peer.step != PeerStep::Retired) {
                stamps.peers.entry(peer.member).or_default().0 |= peer.step == PeerStep::Sealed;
            }
        }
        let version = order.map_or(0, |order| order.node.version);
        let progress = cluster.progress(version);
        let state = cluster.master();
        (state.global, state.global_order) = (progress, Some(version));
    }

    /// The channels of one cluster.
    pub(crate) fn send(&mut self, index: usize) {
        let mut states = Vec::new();
        if let (Some(order), Some(own)) =
            (self.clusters[index].order(), self.clusters[index].stamps.clone())
        {
            for target in order.channels.targets.iter().filter(|_| own.member == order.node.member)
            {
                let to = self.with_member(target.member).filter(|to| self.reaches(index, *to));
                let phase = match to {
                    _ if target.is_paused => ChannelPhase::Paused,
                    None => ChannelPhase::Unreachable,
                    Some(_) if self.clusters[index].lacks_log => ChannelPhase::LogMissing,
                    Some(to) => self.deliver(&own, &order.channels.relayed, to),
                };
                states.push(ChannelState::new(target.member, phase));
            }
        }
        self.clusters[index].world.observed.regions.channels.insert(MASTER, states);
    }

    fn deliver(&mut self, sender: &Stamps, relayed: &[MemberId], to: usize) -> ChannelPhase {
        let receiver = self.clusters[to].stamps.as_mut().expect("found by its member");
        let Some((false, position)) = receiver.peers.get_mut(&sender.member) else {
            return ChannelPhase::Held;
        };
        *position = self.time_ms << 20;
        receiver.confirmed.extend(sender.peers.get(&receiver.member).map(|_| sender.member));
        for member in relayed {
            if let (Some(ours), Some(theirs)) =
                (sender.peers.get(member), receiver.peers.get_mut(member))
            {
                theirs.1 = theirs.1.max(ours.1);
            }
        }
        ChannelPhase::Streaming
    }
}
