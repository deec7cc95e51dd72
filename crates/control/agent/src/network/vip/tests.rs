//! In a network namespace of their own: the test starts itself there again.

use std::fmt::Write as _;
use std::net::TcpListener;
use std::process::Command;
use std::time::Instant;

use api::{NodeState, ProcessId, ProcessState};
use testkit::wait::eventually;

use super::claims::{ASK_MS, GIVEN_UP_MS, LIFETIME_S, RENEW_MS};
use super::*;

const INSIDE: &str = "POLLUX_TEST_NAMESPACE";
const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

/// A card in a network with one neighbour, who is in a namespace of his own and has 10.77.0.2.
const NETWORK: &str = "
unshare --net sleep 600 & neighbour=$!
until [ \"$(readlink /proc/$neighbour/ns/net)\" != \"$(readlink /proc/self/ns/net)\" ]; do :; done
ip link add here address 02:00:00:00:00:01 type veth peer name there netns $neighbour
ip addr add 10.77.0.1/24 dev here
ip link set here up
nsenter --target $neighbour --net ip addr add 10.77.0.2/24 dev there
nsenter --target $neighbour --net ip link set there up
export NEIGHBOUR=$neighbour
";

/// Whether this process is in a namespace with these interfaces; if not, the test `name` has been run in one.
fn is_inside(name: &str, setup: &str) -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let own = std::env::current_exe().expect("a test is a program");
    let mut script = setup.to_owned();
    write!(script, "\n\"$0\" --exact network::vip::tests::{name} --nocapture").expect("text");
    // What it leaves behind ends with the first process of its process namespace.
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child"])
        .args(["--mount-proc", "sh", "-ec", &script])
        .arg(own)
        .env(INSIDE, "1")
        .output()
        .expect("unshare is part of util-linux");
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && text.contains("1 passed"), "{text}\n{errors}");
    false
}

fn at(ms: u64) -> Tick {
    Tick(0).plus_ms(ms)
}

fn can_bind() -> bool {
    TcpListener::bind((ADDRESS, 0)).is_ok()
}

fn run(words: &str) -> String {
    let words: Vec<&str> = words.split(' ').collect();
    let output = Command::new(words[0]).args(&words[1..]).output().expect(words[0]);
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Does something at the neighbour's.
fn neighbour(words: &str) -> String {
    let pid = std::env::var("NEIGHBOUR").expect("the setup makes one");
    run(&format!("nsenter --target {pid} --net {words}"))
}

/// Says that a master serves at the address.
fn serve(claims: &mut Claims, now: Tick) {
    let all = BTreeSet::from([ADDRESS]);
    claims.release(&all, &all);
    claims.advance(&all, now);
}

fn close(claims: &mut Claims) {
    claims.release(&BTreeSet::new(), &BTreeSet::new());
}

#[test]
fn an_address_is_there_while_it_is_wanted_and_ends_without_its_agent() {
    let name = "an_address_is_there_while_it_is_wanted_and_ends_without_its_agent";
    if !is_inside(name, NETWORK) {
        return;
    }
    let mut claims = Claims::default();
    serve(&mut claims, at(0));
    serve(&mut claims, at(ASK_MS - 1));
    assert!(!can_bind(), "a neighbour may have it");
    serve(&mut claims, at(ASK_MS));
    assert!(can_bind(), "{:?}", claims.told());
    assert_eq!(claims.told().held, [ADDRESS]);
    serve(&mut claims, at(ASK_MS + RENEW_MS));
    assert!(can_bind());
    let lapsed_ms = ASK_MS + RENEW_MS + 1000 * u64::from(LIFETIME_S);
    eventually("the kernel takes it away", || (!can_bind()).then_some(()));
    serve(&mut claims, at(lapsed_ms));
    assert!(!can_bind(), "meanwhile a neighbour may have got it");
    serve(&mut claims, at(lapsed_ms + ASK_MS));
    assert!(can_bind());
    close(&mut claims);
    assert!(!can_bind() && claims.is_empty());

    serve(&mut claims, at(5000));
    serve(&mut claims, at(5000 + ASK_MS));
    assert!(can_bind());
    // The agent is gone. The next one finds the address there, and needs no answer of neighbours.
    let mut next = Claims::default();
    serve(&mut next, at(5200));
    assert_eq!(next.told().held, [ADDRESS]);
    // It is gone as well, and no other comes.
    drop((claims, next));
    eventually("the kernel takes it away", || (!can_bind()).then_some(()));
}

#[test]
fn neighbours_hear_where_an_address_is() {
    if !is_inside("neighbours_hear_where_an_address_is", NETWORK) {
        return;
    }
    // What the neighbour knows of the last host that had it.
    neighbour("ip neigh add 10.77.0.100 lladdr 02:00:00:00:00:99 dev there nud reachable");
    let mut claims = Claims::default();
    serve(&mut claims, at(0));
    serve(&mut claims, at(ASK_MS));
    eventually("the neighbour knows", || {
        neighbour("ip neigh show").contains("02:00:00:00:00:01").then_some(())
    });
}

#[test]
fn an_address_of_another_machine_is_left_alone() {
    if !is_inside("an_address_of_another_machine_is_left_alone", NETWORK) {
        return;
    }
    neighbour("ip addr add 10.77.0.100/24 dev there");
    let mut claims = Claims::default();
    let begun = Instant::now();
    let now = || at(u64::try_from(begun.elapsed().as_millis()).expect("some seconds"));
    eventually("it is told", || {
        serve(&mut claims, now());
        (!claims.told().troubles.is_empty()).then_some(())
    });
    assert!(now() >= at(GIVEN_UP_MS), "the last host might have given it up");
    let trouble = claims.told().troubles.remove(&ADDRESS).expect("it has a trouble");
    assert!(trouble.starts_with("another machine has this address"), "{trouble}");
    assert!(!can_bind());

    neighbour("ip addr del 10.77.0.100/24 dev there");
    eventually("it is free", || {
        serve(&mut claims, now());
        can_bind().then_some(())
    });
    assert_eq!(claims.told().troubles, BTreeMap::new());
}

#[test]
fn it_is_told_why_a_host_gets_no_address() {
    if !is_inside("it_is_told_why_a_host_gets_no_address", NETWORK) {
        return;
    }
    let mut claims = Claims::default();
    let why = |claims: &mut Claims, address: [u8; 4], ms| {
        let wanted = BTreeSet::from([address.into()]);
        claims.release(&wanted, &wanted);
        claims.advance(&wanted, at(ms));
        claims.told().troubles.remove(&address.into()).expect("a trouble")
    };
    assert_eq!(why(&mut claims, [10, 77, 0, 1], 0), "it is an own address of the host");
    assert!(why(&mut claims, [10, 78, 0, 1], 1).contains("no network of the host (10.77.0.1/24)"));
    close(&mut claims);
    assert!(TcpListener::bind("10.77.0.1:0").is_ok(), "what is the host's own stays");

    let own = std::env::current_exe().expect("a test is a program");
    let test = "network::vip::tests::without_the_right_there_is_no_address";
    let words = format!("setpriv --bounding-set=-net_admin --inh-caps=-all {}", own.display());
    assert!(run(&format!("{words} --exact {test} --nocapture")).contains("1 passed"));
}

#[test]
fn without_the_right_there_is_no_address() {
    if std::env::var_os(INSIDE).is_none() {
        // The test above starts it.
        return;
    }
    let mut claims = Claims::default();
    serve(&mut claims, at(0));
    let told = claims.told();
    assert!(told.obstacle.is_some_and(|why| why.contains("CAP_NET_ADMIN")));
    assert!(told.troubles[&ADDRESS].contains("CAP_NET_ADMIN"));
}

#[test]
fn an_address_follows_the_endpoint_that_is_open() {
    let order = |role: &str, endpoint: &str| -> NodeOrder {
        serde_json::from_value(serde_json::json!({
            "node": "node-1", "shard": "shard-0", "instance": "a", "incarnation": 1, "epoch": 3,
            "hash_seed": 1,
            "role": {"is": role, "endpoint": endpoint, "process": ProcessId { pid: 7, started: 1 },
                     "timeout_ms": 1, "master": "node-2", "address": "x"},
        }))
        .unwrap()
    };
    let expected = Some((NodeId(1), ADDRESS));
    assert_eq!(ordered(&order("master", "vip:10.77.0.100:6379")), expected);
    assert_eq!(ordered(&order("fenced", "vip:10.77.0.100:6379")), expected);
    assert_eq!(ordered(&order("master", "10.77.0.100:6379")), None, "somebody else brings it");
    assert_eq!(ordered(&order("replica", "vip:10.77.0.100:6379")), None);

    let report = |nonce: u64, endpoint: Option<&str>| -> Option<NodeReport> {
        let state: NodeState = serde_json::from_value(serde_json::json!({
            "cluster": "00000000000000000000000000000001", "shard": "shard-0", "node": "node-1",
            "incarnation": 1, "epoch": 3, "role": "master", "nonce": nonce, "endpoint": endpoint,
        }))
        .unwrap();
        let process = ProcessState::Running { process: ProcessId { pid: 7, started: 1 } };
        let json = serde_json::json!({"node": "node-1", "process": process, "state": state});
        Some(serde_json::from_value(json).unwrap())
    };
    let (node, reports) = watch::channel(report(1, None));
    let mut brief = Brief { reports: vec![reports], ..Brief::default() };
    let mut masterships = Masterships::default();
    let mut is_open = |brief: &Brief, ms| !masterships.open(brief, at(ms)).is_empty();
    assert!(!is_open(&brief, 10_000));
    node.send_replace(report(2, Some("10.77.0.100:6379")));
    assert!(is_open(&brief, 10_000) && is_open(&brief, 10_000 + MASTERSHIP_MS - 1));
    assert!(!is_open(&brief, 10_000 + MASTERSHIP_MS), "it is silent, and nobody speaks for it");
    brief.heard = at(11_000);
    assert!(is_open(&brief, 10_000 + MASTERSHIP_MS), "it is busy, and nobody has taken its place");
    assert!(!is_open(&brief, 11_000 + MASTERSHIP_MS));
    node.send_replace(report(3, Some("10.77.0.100:6379")));
    assert!(is_open(&brief, 20_000));
    node.send_replace(None);
    assert!(!is_open(&brief, 20_001), "it is dead");
}

#[test]
fn a_routed_address_is_on_the_loopback_interface_and_ends_without_its_agent() {
    let name = "a_routed_address_is_on_the_loopback_interface_and_ends_without_its_agent";
    if !is_inside(name, "ip link set lo up; ip addr add 10.77.0.1/32 dev lo") {
        return;
    }
    let own = Ipv4Addr::new(10, 77, 0, 1);
    let (both, mut claims) = (BTreeSet::from([own, ADDRESS]), Claims::default());
    claims.route(&both);
    claims.advance(&both, at(0));
    assert_eq!(claims.told().held, [ADDRESS]);
    assert_eq!(claims.told().troubles[&own], "it is an own address of the host");
    assert!(run("ip addr show lo").contains("10.77.0.100/32 scope global dynamic lo:pollux"));
    close(&mut claims);
    assert!(!can_bind());

    serve(&mut claims, at(100));
    assert!(can_bind());
    claims.route(&BTreeSet::new());
    serve(&mut claims, at(200));
    assert!(!can_bind(), "it is not routed any more, and the host is in no network");

    // The next agent does not take an address of the last one for the host's own.
    for _ in 0..2 {
        let mut claims = Claims::default();
        claims.route(&both);
        serve(&mut claims, at(0));
        assert_eq!(claims.told().held, [ADDRESS]);
    }
    eventually("the kernel takes it away", || (!can_bind()).then_some(()));
    assert!(TcpListener::bind((own, 0)).is_ok(), "what is the host's own stays");
}

#[test]
fn a_routed_address_follows_a_proxy_that_serves() {
    let known = |answers: u64, state: serde_json::Value| {
        let process = ProcessState::Running { process: ProcessId { pid: 7, started: 1 } };
        let report = serde_json::json!({"proxy": "proxy-1", "process": process, "state": state});
        let report = serde_json::from_value(report).unwrap();
        Some(crate::proxies::Known { report, address: None, answers })
    };
    let serving = |answers| known(answers, serde_json::json!({"listens": "10.77.0.100:6379"}));
    let draining =
        |clients: u64| known(9, serde_json::json!({"draining": true, "clients": clients}));
    let (proxy, watched) = watch::channel(known(1, serde_json::json!({})));
    let proxies = vec![Watched { known: watched, is_ordered: true }];
    let mut brief = Brief { routed: BTreeSet::from([ADDRESS]), proxies, ..Brief::default() };
    let mut sightings = Sightings::default();
    let mut keeps_and_takes = |brief: &Brief, ms| {
        let (mut open, mut wanted) = (BTreeSet::new(), BTreeSet::new());
        sightings.add(brief, at(ms), &mut open, &mut wanted);
        (open.contains(&ADDRESS), wanted.contains(&ADDRESS))
    };
    assert_eq!(keeps_and_takes(&brief, 0), (false, false), "it does not listen yet");
    proxy.send_replace(serving(2));
    assert_eq!(keeps_and_takes(&brief, 0), (true, true));
    assert_eq!(keeps_and_takes(&brief, proxies::SILENT_MS), (false, false), "it hangs");
    proxy.send_replace(serving(3));
    assert_eq!(keeps_and_takes(&brief, 10_000), (true, true));
    brief.routed.clear();
    assert_eq!(keeps_and_takes(&brief, 10_000), (false, false), "its zone is the standby");
    brief.proxies[0].is_ordered = false;
    assert_eq!(keeps_and_takes(&brief, 10_000), (true, false), "it is about to drain");
    proxy.send_replace(draining(1));
    assert_eq!(keeps_and_takes(&brief, 10_000), (true, false), "a client waits for a reply");
    proxy.send_replace(draining(0));
    assert_eq!(keeps_and_takes(&brief, 10_000), (false, false));
}
