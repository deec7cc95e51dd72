//! Who may connect to a node of an instance.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use testkit::client::Client;
use testkit::wait::until;
use wire::resp::response::Response;

use crate::metrics::figures;
use crate::shard::{Node, call, free_endpoint, one_node, text};

const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const ENOUGH: &str = "ERR too many wrong passwords from this address, try again in a minute";

fn rules(version: u64, networks: &[&str], limits: &str) -> String {
    let networks: Vec<String> = networks.iter().map(|network| format!("{network:?}")).collect();
    let networks = networks.join(",");
    format!(r#"ACCESS {{"version":{version},"networks":[{networks}],"limits":{{{limits}}}}}"#)
}

/// What a client from this address of the machine hears at once.
fn greeting(source: [u8; 4], endpoint: SocketAddr) -> io::Result<String> {
    let mut client = Client::connect_from(source.into(), &endpoint.to_string())?;
    client.receive().map(|(reply, _)| text(&reply))
}

fn ping(source: [u8; 4], endpoint: SocketAddr) -> Response {
    Client::connect_from(source.into(), &endpoint.to_string()).unwrap().say("PING")
}

fn is_gone(client: &mut Client) -> bool {
    client.call(&[b"PING"]).is_err()
}

#[test]
fn only_named_networks_connect_and_others_are_closed() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (mut agent, endpoint) = (node.agent(), free_endpoint());
    let mut own = agent.make_master(1, endpoint, 600_000);
    let mut other = Client::connect_from([127, 0, 0, 2].into(), &endpoint.to_string()).unwrap();
    assert_eq!(text(&other.say("SET a 1")), "OK");
    assert_eq!(agent.state().access, Some(0));

    agent.order(&rules(7, &["127.0.0.1"], ""));
    assert_eq!(agent.state().access, Some(7));
    until("who is not named is closed", || is_gone(&mut other));
    assert_eq!(text(&call(&mut own, "GET a")), "1", "others are not disturbed");
    assert_eq!(greeting([127, 0, 0, 2], endpoint).unwrap(), "ERR illegal address");
    until("it is counted", || figures(&mut agent)["connections_denied"] == 1);
    assert_eq!(figures(&mut agent)["connections_rejected"], 0, "there is room for clients");

    agent.order(&rules(8, &["127.0.0.2", "127.0.0.1"], ""));
    assert_eq!(text(&ping([127, 0, 0, 2], endpoint)), "PONG");
    // Links of the cluster come by another address.
    agent.order(&rules(9, &["192.0.2.0/24"], ""));
    assert_eq!(node.agent().state().access, Some(9));
    until("everybody is closed", || is_gone(&mut own));
}

#[test]
fn rules_hold_before_the_first_client_however_long_they_are() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path(), 1);
    let (mut agent, endpoint) = (node.agent(), free_endpoint());
    let address = |number: u32| Ipv4Addr::from_bits(10 << 24 | number).to_string();
    let many: Vec<String> = (0..100_000).map(address).collect();
    let mut networks: Vec<&str> = many.iter().map(String::as_str).collect();
    agent.order(&rules(7, &networks, ""));
    assert_eq!(agent.state().access, Some(7), "there was nobody who would have had to wait");
    let state = agent.state();
    agent.order(&format!("ROLE MASTER 1 {endpoint}"));
    agent.order(&format!("LEASE {} 1 600000", state.nonce));
    agent.until(|state| state.endpoint_bound);
    assert_eq!(greeting([127, 0, 0, 1], endpoint).unwrap(), "ERR illegal address");
    networks.push("127.0.0.0/8");
    agent.order(&rules(8, &networks, ""));
    agent.until(|state| state.access == Some(8));
    assert_eq!(text(&ping([127, 0, 0, 3], endpoint)), "PONG");
    // With a client there it is done aside.
    let mut client = Client::connect(&endpoint.to_string()).unwrap();
    assert_eq!(text(&client.say("PING")), "PONG");
    networks.pop();
    agent.order(&rules(9, &networks, ""));
    agent.until(|state| state.access == Some(9));
    until("it is closed", || is_gone(&mut client));
}

#[test]
fn readers_of_replicas_are_asked_as_well() {
    let dir = tempfile::tempdir().unwrap();
    let (master, replica) = (Node::start(dir.path(), 1), Node::start(dir.path(), 2));
    let mut client = master.agent().make_master(1, free_endpoint(), 600_000);
    assert_eq!(text(&call(&mut client, "SET a 1")), "OK");
    let mut agent = replica.agent();
    agent.order(&rules(7, &["127.0.0.2"], ""));
    agent.make_replica(1, &master);
    let state = agent.until(|state| state.readable.is_some());
    let readers: SocketAddr = state.readable.unwrap().parse().unwrap();
    assert_eq!(greeting([127, 0, 0, 1], readers).unwrap(), "ERR illegal address");
    assert_eq!(text(&ping([127, 0, 0, 2], readers)), "PONG");
}

#[test]
fn who_guesses_passwords_is_refused_and_others_are_not() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start_with(dir.path(), 1, &[("requirepass", "x")]);
    let (mut agent, endpoint) = (node.agent(), free_endpoint());
    let mut own = agent.make_master(1, endpoint, 600_000);
    assert_eq!(text(&call(&mut own, "AUTH x")), "OK");
    agent.order(&rules(7, &[], r#""failures_per_minute":2"#));
    let address = endpoint.to_string();
    let mut guesser = Client::connect_from([127, 0, 0, 2].into(), &address).unwrap();
    let mut waiting = Client::connect_from([127, 0, 0, 2].into(), &address).unwrap();
    assert_eq!(text(&waiting.say("PING")), "NOAUTH Authentication required.");
    for words in ["AUTH a", "AUTH a", "HELLO 3 AUTH default b"] {
        assert_eq!(text(&guesser.say(words)), WRONG);
    }
    assert!(is_gone(&mut guesser));
    assert_eq!(text(&waiting.say("AUTH x")), ENOUGH, "it may be the same guesser");
    assert_eq!(greeting([127, 0, 0, 2], endpoint).unwrap(), ENOUGH);
    assert_eq!(text(&ping([127, 0, 0, 3], endpoint)), "NOAUTH Authentication required.");
    assert_eq!(text(&call(&mut own, "PING")), "PONG");
}

#[test]
fn invalid_rules_change_nothing() {
    let (_dir, _node, mut agent) = one_node();
    agent.order(&rules(7, &["127.0.0.1"], ""));
    for wrong in ["ACCESS {}", "ACCESS", &rules(8, &["office"], "")] {
        agent.refused(wrong);
    }
    assert_eq!(agent.state().access, Some(7));
}
