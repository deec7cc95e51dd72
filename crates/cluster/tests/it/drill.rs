//! Which drills may be: what would be an outage is refused, with the reason.

use api::{DrillKind, Victim};
use cluster::drills::{Wish, order, plan};
use cluster::state::{Command, Proposal};

use crate::world::World;

const NODES: &str = "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2
node-1 runs 10 master 3 ready at 3-500 host a
node-2 runs 20 replica 3 ready at 3-500 host b
host a zone z1
host b zone z2
";

fn planned(world: &World, kind: DrillKind, voters: &[&str]) -> Result<Vec<String>, String> {
    let wish = Wish { instance: "a", kind, seconds: 20 };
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
    let wish = Wish { instance: "a", kind: DrillKind::Host, seconds: 20 };
    let drill = plan(&world.desired, &world.observed, wish, &[], world.now).expect("it may be");
    let start = Proposal { at: base::UnixMs(1), command: Command::StartDrill { drill } };
    let event = world.desired.apply(&start).expect("nothing else is under way").event;
    world.desired.apply(&start).expect_err("one at a time");
    world.observed.refresh(&world.desired, world.now);
    let told = |host: &str, ms: u64| {
        order(&world.desired, &world.observed, host, world.now.plus_ms(ms))
            .map(|order| (order.drill, order.victim))
    };
    assert_eq!(told("a", 0), event.map(|drill| (drill, Victim::Host { ms: 20_000 })));
    assert_eq!(told("b", 0), None);
    assert_eq!(told("a", 10_001), None, "a host that returns does not fail once more");
}
