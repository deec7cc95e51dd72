//! Which drills may be: what would be an outage is refused, with the reason.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use api::{Capabilities, Capability, CutObstacle, CutResult, DrillKind, Victim};
use planner::drills::model::NetworkDrillChange;
use planner::drills::{ServerSockets, Wish, order, plan};
use planner::reconcile::decide;
use planner::state::{Command, Proposal};

use crate::world::World;

const NODES: &str = "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2
node-1 runs 10 master 3 ready at 3-500 host a
node-2 runs 20 replica 3 ready at 3-500 host b
host a zone z1
host b zone z2
";

fn planned(world: &World, kind: DrillKind, voters: &[&str]) -> Result<Vec<String>, String> {
    let wish = Wish { instance: "a", kind, seconds: 20, cut_network: false };
    let voters: Vec<String> = voters.iter().map(|voter| (*voter).to_owned()).collect();
    let drill = plan(&world.desired, &world.observed, wish, &voters, world.now);
    drill.map(|drill| drill.hosts).map_err(|refused| refused.to_string())
}

#[test]
fn a_drill_that_would_be_an_outage_is_refused() {
    use DrillKind::{Host, Process, Zone};
    let check = |world: &str, kind: DrillKind, expect: Result<&[&str], &str>| {
        let found = planned(&World::read(world), kind, &[]);
        match (&found, expect) {
            (Ok(hosts), Ok(expect)) => assert_eq!(hosts, expect, "{kind} {world}"),
            (Err(why), Err(expect)) => assert!(why.contains(expect), "{kind} {why}\n{world}"),
            _ => panic!("{kind} {found:?}, not {expect:?}\n{world}"),
        }
    };
    check(NODES, Process, Ok(&[]));
    check(NODES, Host, Ok(&["a"]));
    check(NODES, Zone, Ok(&["a"]));
    let more = format!("{NODES}host c zone z1\n");
    check(&more, Zone, Ok(&["a", "c"]));
    let lagging = NODES.replace("at 3-500 host b", "at 3-500 lag 9000 host b");
    check(&lagging, Process, Err("no other node is in sync"));
    let outside = NODES.replace("in-sync node-1,node-2", "in-sync node-1");
    check(&outside, Process, Err("no other node is in sync"));
    let never = NODES.replace("host b\n", "priority 0 host b\n");
    check(&never, Process, Err("its priority is 0"));
    // Alone a strict master writes nothing, and a host is away for long.
    let strict = format!("durability strict\n{NODES}");
    check(&strict, Process, Ok(&[]));
    check(&strict, Host, Err("one would be left"));
    let together = NODES.replace("host b", "host a").replace("host a zone z2\n", "");
    check(&together, Process, Ok(&[]));
    check(&together, Host, Err("is the only one"));
    check(&NODES.replace("zone z2", "zone z1"), Zone, Err("stand in zone z1"));
    check(&NODES.replace(" zone z1", ""), Zone, Err("in which zone"));
    let gone = NODES.replace("node-1 runs 10 master 3 ready at 3-500", "node-1 absent");
    check(&gone, Process, Err("no master"));
}

#[test]
fn a_majority_of_the_config_servers_stays() {
    let mut world = World::read(NODES);
    for (host, last) in [("a", 1), ("b", 2)] {
        let known = world.desired.hosts.get_mut(host).expect("it joined");
        known.place.address = Some([10, 0, 0, last].into());
    }
    let drill = |voters: &[&str]| planned(&world, DrillKind::Host, voters);
    assert!(drill(&["10.0.0.1:7379"]).unwrap_err().contains("1 of 1 config servers"));
    assert!(drill(&["10.0.0.1:1", "10.0.0.1:2", "10.0.0.3:1"]).unwrap_err().contains("2 of 3"));
    drill(&["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"]).expect("two stay");
    planned(&world, DrillKind::Process, &["10.0.0.1:7379"]).expect("they all stay");
}

#[test]
fn only_who_is_concerned_hears_of_it_and_only_at_its_beginning() {
    let mut world = World::read(NODES);
    let wish = Wish { instance: "a", kind: DrillKind::Host, seconds: 20, cut_network: false };
    let drill = plan(&world.desired, &world.observed, wish, &[], world.now).expect("it may be");
    let start = Proposal { at: base::UnixMs(1), command: Command::StartDrill { drill } };
    let event = world.desired.apply(&start).expect("nothing else is under way").event;
    world.desired.apply(&start).expect_err("one at a time");
    world.observed.refresh(&world.desired, world.now);
    let told = |host: &str, ms: u64| {
        order(
            &world.desired,
            &world.observed,
            host,
            &ServerSockets::default(),
            world.now.plus_ms(ms),
        )
        .map(|order| (order.drill, order.victim))
    };
    assert_eq!(told("a", 0), event.map(|drill| (drill, Victim::Host { ms: 20_000 })));
    assert_eq!(told("b", 0), None);
    assert_eq!(told("a", 10_001), None, "a host that returns does not fail once more");
}

/// Hosts a and c are in the master's zone, and their agents can cut the network.
fn zones(more_of_c: &str) -> World {
    let mut world = World::read(&format!(
        "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2,node-3
node-1 runs 10 master 3 ready at 3-500 acts serves 10.0.0.1:7000 host a
node-2 runs 20 replica 3 ready at 3-500 host b
node-3 runs 30 replica 3 ready at 3-500 host c
host a zone z1 address 10.0.0.1 listens 10.0.0.1:7001
host b zone z2 address 10.0.0.2
host c zone z1 address 10.0.0.3{more_of_c}
"
    ));
    let instance = world.desired.instances.get_mut("a").expect("the instance");
    instance.endpoint = format!("{}:7000", api::HOST_BIND);
    instance.params.insert("tls-port".into(), "7001".into());
    for node in world.desired.nodes.values_mut() {
        node.address = Some(format!("10.0.0.{}:4000", node.id.0));
    }
    world.observed.hosts.values_mut().for_each(|seen| seen.agent.capabilities = Capabilities::ALL);
    world
}

/// Starts a drill that cuts the network, and returns its number.
fn start_cut(world: &mut World, kind: DrillKind) -> Result<u64, String> {
    let wish = Wish { instance: "a", kind, seconds: 20, cut_network: true };
    let drill = plan(&world.desired, &world.observed, wish, &[], world.now);
    let drill = drill.map_err(|refused| format!("{refused}: {}", refused.hint()))?;
    let command = Command::ChangeNetworkDrill(NetworkDrillChange::Start { drill });
    let started = world.desired.apply(&Proposal { at: base::UnixMs(1), command });
    world.observed.refresh(&world.desired, world.now);
    Ok(started.expect("nothing else is under way").event.expect("an event"))
}

#[test]
fn a_cut_is_refused_if_a_host_inside_cannot_make_it() {
    use CutObstacle::{Loopback, NoRight, NoTool};
    use DrillKind::{Host, Process, Zone};
    let (all, old) = (Capabilities::ALL, Capabilities::ALL - Capability::NetworkDrill);
    for (kind, host, capabilities, obstacle, refusal) in [
        (Zone, "c", all, None, None),
        (Zone, "b", old, Some(NoTool), None),
        (Host, "c", old, Some(NoTool), None),
        (Zone, "c", old, None, Some("host c runs an older version")),
        (Zone, "c", all, Some(NoTool), Some("nft is not installed: install the package nftables")),
        (Host, "a", all, Some(NoRight), Some("AmbientCapabilities=CAP_NET_ADMIN")),
        (Host, "a", all, Some(Loopback), Some("host a cannot cut the network: it uses a loopback")),
        (Process, "a", all, None, Some("only for a host or a zone")),
    ] {
        let mut world = zones("");
        let seen = world.observed.hosts.get_mut(host).expect("a host");
        (seen.agent.capabilities, seen.cut.obstacle) = (capabilities, obstacle);
        match (start_cut(&mut world, kind), refusal) {
            (Ok(_), None) => {}
            (Err(why), Some(refusal)) => assert!(why.contains(refusal), "{why}"),
            (found, _) => panic!("{kind} {host}: {found:?}, not {refusal:?}"),
        }
    }
}

#[test]
fn a_cut_names_the_sockets_of_pollux_and_no_others() {
    let sockets = |text: &str| -> BTreeSet<SocketAddr> {
        text.split_whitespace().map(|at| format!("10.0.0.{at}").parse().unwrap()).collect()
    };
    let servers = ServerSockets {
        api: sockets("1:7379 2:7379 9:7379").into_iter().collect(),
        dns: sockets("1:53 2:53").into_iter().collect(),
    };
    for (more_of_c, host, tcp, udp) in [
        ("", "a", "1:53 1:4000 1:7000 1:7001 1:7379 1:26379", "1:53"),
        ("", "c", "3:4000 3:7000 3:7001", ""),
        (" listens 0.0.0.0:7000", "c", "3:4000 3:7001", ""),
    ] {
        let mut world = zones(more_of_c);
        world.desired.sentinels = (1..).zip(sockets("1:26379 2:26379")).collect();
        world.desired.hosts.get_mut("b").expect("a host").place.port = Some(5000);
        start_cut(&mut world, DrillKind::Zone).unwrap();
        let told = |host: &str, ms: u64| {
            order(&world.desired, &world.observed, host, &servers, world.now.plus_ms(ms))
        };
        assert_eq!(told(host, 0), None, "the response to the user leaves first");
        assert_eq!(told("b", 500), None);
        let Some(Victim::Network(cut)) = told(host, 500).map(|order| order.victim) else {
            panic!("{host} gets no cut");
        };
        assert_eq!(cut.ms, 20_000);
        assert_eq!(cut.inside, sockets("1:1 3:1").iter().map(SocketAddr::ip).collect());
        assert_eq!((cut.own_tcp, cut.own_udp), (sockets(tcp), sockets(udp)), "{host}{more_of_c}");
        assert_eq!(cut.peers, sockets("2:4000 2:5000 2:7379 9:7379"));
    }
}

#[test]
fn the_last_event_says_cut_only_if_every_host_confirms_it() {
    use CutResult::{DroppedPackets, Failed};
    for (of_c, later_ms, message) in [
        (None, 0, None),
        (Some(DroppedPackets(4)), 0, Some("the network was cut (7 packets dropped); everything")),
        (Some(DroppedPackets(0)), 0, Some("the drill has failed (host c has dropped no packet)")),
        (Some(Failed("no kernel".into())), 0, Some("the drill has failed (host c: no kernel)")),
        (None, 80_001, Some("the drill has failed (host c: its agent has not confirmed the cut)")),
    ] {
        let mut world = zones("");
        let drill = start_cut(&mut world, DrillKind::Zone).unwrap();
        // Without a result of this drill, host c repeats that of an earlier one.
        let of_c = of_c.map_or((drill - 1, DroppedPackets(9)), |result| (drill, result));
        for (host, ended) in [("a", (drill, DroppedPackets(3))), ("c", of_c)] {
            world.observed.hosts.get_mut(host).expect("a host").cut.ended = Some(ended);
        }
        let commands = decide(&world.desired, &world.observed, world.now.plus_ms(later_ms));
        let end = commands.into_iter().find(|it| matches!(it, Command::ChangeNetworkDrill(_)));
        assert_eq!(end.is_some(), message.is_some(), "{message:?}");
        let Some((command, message)) = end.zip(message) else { continue };
        world.desired.apply(&Proposal { at: base::UnixMs(2), command }).expect("it is under way");
        let event = world.desired.events.back().expect("an event");
        assert!(event.message.starts_with(message), "{}", event.message);
        assert_eq!((event.drill, event.cuts.len()), (Some(drill), 2));
        assert!(!world.desired.is_network_drill());
    }
}
