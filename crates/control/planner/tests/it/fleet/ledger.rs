//! Placement by the ledger, and the rebalance.

use api::progress::Progress;
use api::{HostStatus, OperationKind, RebalancePlan};
use base::{NodeId, ShardId};
use planner::operations::model::{Operation, OperationCommand, Phase};
use planner::placement::capacity::capacity;
use planner::placement::model::PlacementChange;
use planner::placement::rebalance;
use planner::state::Command;
use planner::status::{hosts, status};
use testkit::random::Random;

use super::hosts::{Fleet, GIB};

impl Fleet {
    fn of_hosts(&self, value: impl Fn(&HostStatus) -> u64) -> Vec<u64> {
        hosts(&self.state, &self.observed, self.now()).iter().map(value).collect()
    }

    fn promised_percent(&self) -> Vec<u64> {
        self.of_hosts(|host| 100 * host.promised_bytes / host.usable_bytes.expect("measured"))
    }

    fn drain(&mut self, host: &str, draining: bool) {
        self.commit(Command::DrainHost { host: host.to_owned(), draining });
    }

    /// Loses the host, and removes it when its masters are replaced.
    fn lose_for_good(&mut self, host: &str) {
        self.lost.insert(host.to_owned());
        while !self.orphans().is_empty() {
            self.round();
        }
        self.commit(Command::RemoveHost { host: host.to_owned(), lost: true });
    }

    fn begin_rebalance(&mut self, keeps_masters: bool) -> RebalancePlan {
        let plan = rebalance::plan(&self.state, &self.observed, keeps_masters, self.now());
        let phase = Phase::Rebalance(Box::new(plan.clone()));
        let operation = Operation::new(OperationKind::Rebalance, None, String::new(), "", phase);
        self.commit(Command::Operate {
            change: OperationCommand::Begin(Box::new(operation)),
            with: Vec::new(),
        });
        plan
    }

    fn progress(&self, plan: &RebalancePlan) -> Progress<String> {
        rebalance::progress(&self.state, &self.observed, plan, self.now())
    }
}

/// Four hosts with twelve instances of 1 to 6 GiB, and then four empty hosts.
fn grown() -> Fleet {
    let mut fleet = Fleet::empty(4, 2);
    (0..12).for_each(|number| _ = fleet.create((1 + number % 6) * GIB, 1));
    fleet.settle();
    ["z0", "z1", "z0", "z1"].into_iter().for_each(|zone| _ = fleet.join(zone));
    fleet
}

#[test]
fn large_instances_go_to_hosts_with_memory_for_them() {
    let mut fleet = Fleet::empty(4, 0);
    for gib in [20, 0, 20, 0, 20, 0, 20] {
        fleet.create(gib * GIB, 1);
    }
    assert_eq!(fleet.promised_percent(), [83; 4]);
    let masters = fleet.of_hosts(|host| host.masters.len() as u64);
    assert_eq!(masters, [0; 4], "no node has reported yet");
    fleet.settle();
    assert!(fleet.of_hosts(|host| host.masters.len() as u64).iter().all(|it| (1..=2).contains(it)));
    let instance = &fleet.state.instances["i2"];
    let named = format!("endpoint {},", fleet.state.endpoints(instance)[0]);
    assert!(
        fleet
            .state
            .events
            .iter()
            .any(|it| it.message.contains("i2 created") && it.message.contains(&named))
    );
}

#[test]
fn new_shards_avoid_a_full_host_and_get_ports_of_their_own() {
    let mut fleet = Fleet::empty(3, 0);
    fleet.create(47 * GIB, 0);
    let instance = Box::new(fleet.creation(4 * GIB, 1).1);
    let mut command =
        Command::CreateCluster { instance, hash_seeds: vec![1; 4], proxies: 0, taken: [].into() };
    if let Command::CreateCluster { instance, .. } = &mut command
        && let Command::CreateInstance { edition, .. } = &mut **instance
    {
        *edition = api::Edition::Cluster;
    }
    fleet.commit(command);
    fleet.settle();
    assert_eq!(fleet.of_hosts(|host| host.nodes.len() as u64), [1, 4, 4]);
    assert_eq!(fleet.of_hosts(|host| host.masters.len() as u64), [1, 2, 2]);
    let ports = Vec::from_iter(fleet.state.nodes_of("h1").filter_map(|node| node.client));
    assert_eq!(ports, [12_001, 12_002, 12_003, 12_004]);
}

#[test]
fn copies_to_a_host_are_few_and_the_most_endangered_shard_gets_the_first() {
    let mut fleet = Fleet::empty(3, 0);
    (0..4).for_each(|_| _ = fleet.create(0, 2));
    (0..6).for_each(|_| _ = fleet.create(0, 1));
    fleet.settle();
    let alone = Vec::from_iter(fleet.state.shards_on("h0").into_iter().filter(|it| it.0 >= 4));
    fleet.lose_for_good("h0");
    // The only other host of each shard with one copy is drained, so all copies go to the new host.
    ["h1", "h2"].into_iter().for_each(|host| fleet.drain(host, true));
    fleet.slow_from = NodeId(fleet.state.nodes_made + 1);
    let new = fleet.join("");
    fleet.settle();
    assert_eq!((alone.len(), Vec::from_iter(fleet.state.shards_on(&new))), (4, alone));
    assert_eq!(fleet.of_hosts(|host| host.copies as u64), [0, 0, 4]);
}

#[test]
fn no_copy_goes_where_its_data_does_not_fit_and_the_status_says_what_is_short() {
    let mut fleet = Fleet { data_bytes: 3 * GIB, free_bytes: GIB, ..Fleet::empty(2, 0) };
    fleet.create(0, 1);
    fleet.settle();
    fleet.lose_for_good("h1");
    let new = fleet.join("");
    fleet.settle();
    let concern =
        status(&fleet.state, &fleet.observed, fleet.now()).instances[0].shards[0].placement.clone();
    assert!(
        concern.as_ref().is_some_and(
            |it| it.contains("host h2 has 1 GiB of free memory, and the node needs 3 GiB")
        ),
        "{concern:?}"
    );
    fleet.free_bytes = 4 * GIB;
    fleet.measure(&new);
    fleet.settle();
    assert_eq!(fleet.state.shards[&ShardId(0)].in_sync.len(), 2);
}

#[test]
fn a_rebalance_does_what_its_plan_says_and_leaves_nothing_to_do() {
    let mut fleet = grown();
    let plan = fleet.begin_rebalance(false);
    assert_eq!((plan.before.nodes, plan.before.masters), ((0, 7), (0, 4)));
    for _ in 0..60 {
        fleet.round();
        let commands = fleet.sweep();
        fleet.apply(commands);
        assert!(
            fleet.state.shards.values().all(|shard| shard.in_sync.len() >= 2),
            "a copy is missing"
        );
    }
    let steps = plan.moves.len() + plan.handovers.len();
    assert_eq!(
        fleet.progress(&plan),
        Progress::Done(format!("{steps} of {steps} moves and handovers are done"))
    );
    let again = rebalance::plan(&fleet.state, &fleet.observed, false, fleet.now());
    assert_eq!((again.moves.len(), again.handovers.len(), again.before), (0, 0, plan.after));
    let (least, most) = plan.after.promised_percent;
    assert!(most - least <= 5 && plan.after.masters.1 <= 2, "{:?}", plan.after);
    assert_eq!(
        status(&fleet.state, &fleet.observed, fleet.now())
            .instances
            .iter()
            .find_map(|it| it.shards[0].placement.clone()),
        None
    );
}

#[test]
fn a_rebalance_can_keep_all_masters() {
    let mut fleet = grown();
    let masters = |fleet: &Fleet| Vec::from_iter(fleet.state.shards.values().map(|it| it.master()));
    let (before, plan) = (masters(&fleet), fleet.begin_rebalance(true));
    fleet.settle();
    assert!(!plan.moves.is_empty() && matches!(fleet.progress(&plan), Progress::Done(_)));
    assert_eq!(masters(&fleet), before);
}

#[test]
fn a_rebalance_leaves_out_a_lost_target_and_a_cancellation_keeps_the_old_nodes() {
    let mut fleet = Fleet { checks_news: false, ..grown() };
    let nodes = |fleet: &Fleet| Vec::from_iter(fleet.state.nodes.keys().copied());
    let before = nodes(&fleet);
    fleet.slow_from = NodeId(fleet.state.nodes_made + 1);
    let plan = fleet.begin_rebalance(true);
    fleet.settle();
    assert!(
        matches!(fleet.progress(&plan), Progress::Waiting(0, text) if text.contains("moves to host"))
    );
    fleet.lose_for_good("h4");
    let left_out = plan.moves.iter().filter(|it| it.to == "h4").count();
    let percent = u8::try_from(100 * left_out / plan.moves.len()).unwrap();
    assert!(
        percent > 0
            && matches!(fleet.progress(&plan), Progress::Waiting(found, _) if found == percent)
    );
    let change = OperationCommand::Cancel {
        id: fleet.state.operations.running().next().unwrap().id,
        by: String::new(),
    };
    fleet.commit(Command::Operate { change, with: vec![PlacementChange::CancelMoves.into()] });
    fleet.settle();
    assert_eq!(nodes(&fleet), before);
}

#[test]
fn the_loss_of_a_zone_fits_only_if_each_node_finds_room() {
    let mut fleet = Fleet::empty(6, 3);
    let losses = |fleet: &Fleet| {
        let found = capacity(&fleet.state, &fleet.observed, fleet.now());
        [found.largest_host, found.largest_zone]
            .map(|it| it.map(|it| (it.nodes, it.unplaced_nodes)))
    };
    (0..3).for_each(|_| _ = fleet.create(20 * GIB, 1));
    assert_eq!(losses(&fleet), [Some((1, 0)), Some((2, 0))]);
    // The sum of the free memory would still be enough for a host.
    (0..3).for_each(|_| _ = fleet.create(20 * GIB, 1));
    assert_eq!(losses(&fleet), [Some((2, 2)), Some((4, 4))]);
}

/// Instances of 1 to 4 GiB come and go while about two thirds of the memory are promised. A new host follows each lost host.
#[test]
fn random_creations_drains_and_losses_overbook_no_host_and_leave_the_hosts_even() {
    let (mut fleet, mut random) =
        (Fleet { checks_news: false, ..Fleet::empty(12, 3) }, Random::new(1));
    let (mut names, mut ratios) = (Vec::new(), Vec::new());
    for step in 1..=2000 {
        let promised = fleet.promised_percent();
        let (fullest, mean) = (*promised.iter().max().unwrap(), promised.iter().sum::<u64>() / 12);
        assert!(fullest < 100, "step {step}: {promised:?}");
        ratios.extend((step > 100).then(|| 100 * fullest / mean));
        let host = fleet.state.hosts.keys().nth(random.between(0, 11)).unwrap().clone();
        match random.between(0, 49) {
            0 => {
                fleet.settle();
                fleet.drain(&host, true);
                fleet.settle();
                assert!(fleet.promised_percent().iter().all(|it| *it < 100), "step {step}");
                fleet.drain(&host, false);
                fleet.settle();
            }
            1 => {
                fleet.settle();
                let zone = fleet.state.hosts[&host].place.zone.clone();
                fleet.lose_for_good(&host);
                fleet.join(&zone);
                fleet.settle();
            }
            _ if mean < 66 => names.push(fleet.create(random.between(1, 4) as u64 * GIB, 1)),
            _ => {
                let name = names.swap_remove(random.between(0, names.len() - 1));
                fleet.apply(vec![
                    Command::DeleteInstance { name: name.clone() },
                    Command::PurgeInstance { name },
                ]);
            }
        }
    }
    let last = ratios[ratios.len() - 1];
    ratios.sort_unstable();
    let (median, worst) = (ratios[ratios.len() / 2], ratios[ratios.len() - 1]);
    assert!(
        last <= 115 && median <= 115 && worst <= 130,
        "percent of the mean: {last} at the end, {median} in the median, {worst} at worst"
    );
}
