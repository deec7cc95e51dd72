//! Who may connect, by the command line, with clients from several addresses of this machine.

use std::net::Ipv4Addr;
use std::{fs, io};

use serde_json::Value;
use testkit::client::{Client, Response};
use testkit::cluster;
use testkit::site::{Site, is_in_sync, replica};
use testkit::wait::{eventually, until};

use super::super::POLLUX;

const OWN: [u8; 4] = [127, 0, 0, 1];
const OTHER: [u8; 4] = [127, 0, 0, 2];
const THIRD: [u8; 4] = [127, 0, 0, 3];
const REFUSED: &str = "ERR illegal address";

/// What a command prints.
fn say(site: &Site, args: &[&str]) -> String {
    site.run(&[&["access"], args].concat())
}

/// Why a command is refused.
fn refusal(site: &Site, args: &[&str]) -> String {
    let output = site.pollux(&[&["access"], args].concat());
    assert!(!output.status.success(), "{args:?}: {}", text(&output.stdout));
    text(&output.stderr)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn connect(source: [u8; 4], address: &str) -> Client {
    Client::connect_from(source.into(), address).unwrap()
}

fn is_served(source: [u8; 4], address: &str) -> bool {
    let reply = connect(source, address).call(&[b"PING"]);
    reply.is_ok_and(|reply| reply == Response::Simple("PONG".to_owned()))
}

/// What somebody who may not connect hears at once.
fn greeting(source: [u8; 4], address: &str) -> io::Result<String> {
    match Client::connect_from(source.into(), address)?.receive()?.0 {
        Response::Error(text) => Ok(text),
        other => panic!("{other:?}"),
    }
}

/// Where clients find the instance: its endpoint, and the nodes that they may use.
fn places(site: &Site) -> Vec<String> {
    let status = site.instance("default").expect("it is there");
    let shards = status["shards"].as_array().into_iter().flatten();
    let nodes = shards.flat_map(|shard| shard["nodes"].as_array().into_iter().flatten());
    let readable = nodes.filter_map(|node| node["readable"].as_str().map(str::to_owned));
    [site.endpoint()].into_iter().chain(readable).collect()
}

fn check(site: &Site) {
    let places = places(site);
    assert!(places.len() > 1, "{places:?}");
    let mut own = connect(OWN, &places[0]);
    let mut others: Vec<Client> = places.iter().map(|place| connect(OTHER, place)).collect();
    others.iter_mut().for_each(|it| assert_eq!(it.say("PING"), Response::Simple("PONG".into())));

    assert_eq!(say(site, &["allow", "default", "127.0.0.1"]), "default: 1 network may connect\n");
    for (place, client) in places.iter().zip(&mut others) {
        until("who is not in the list is closed", || client.call(&[b"PING"]).is_err());
        assert_eq!(greeting(OTHER, place).unwrap(), REFUSED, "{place}");
        assert!(is_served(OWN, place), "{place}");
    }
    assert_eq!(own.say("SET a 1"), Response::Simple("OK".to_owned()), "it was not disturbed");

    say(site, &["group", "office", "add", "127.0.0.3"]);
    say(site, &["allow", "default", "office"]);
    assert!(places.iter().all(|place| is_served(THIRD, place)));
    say(site, &["group", "office", "add", "127.0.0.2"]);
    assert!(places.iter().all(|place| is_served(OTHER, place)));
    assert!(refusal(site, &["group", "office", "delete"]).contains("used by default"));
    say(site, &["group", "office", "remove", "127.0.0.3"]);
    assert_eq!(greeting(THIRD, &places[0]).unwrap(), REFUSED);

    let listed: Value = serde_json::from_str(&say(site, &["list", "default", "--json"])).unwrap();
    assert_eq!(
        (&listed["networks"][0], &listed["groups"][0]),
        (&"127.0.0.1".into(), &"office".into())
    );
    say(site, &["deny", "default", "office"]);
    let last = refusal(site, &["deny", "default", "127.0.0.1"]);
    assert!(last.contains("pollux access open default"), "{last}");
    assert_eq!(greeting(OTHER, &places[0]).unwrap(), REFUSED);
}

#[test]
fn a_list_holds_on_all_nodes_after_a_failover_and_after_a_restart() {
    let mut site = Site::running(POLLUX, &[]);
    check(&site);
    let before = site.wait_ready();
    site.run(&["instance", "failover", "default"]);
    let endpoint = site.endpoint();
    let greeted = || greeting(OTHER, &endpoint).ok();
    assert_eq!(eventually("an answer of the new master", greeted), REFUSED);
    site.wait_shard("replication is not disturbed", |shard| {
        shard["master"] == replica(&before)["id"] && is_in_sync(shard)
    });

    assert!(site.stop().success());
    site.up(&[]);
    assert_eq!(eventually("the first answer after the start", greeted), REFUSED);
    site.wait_ready();
    assert!(is_served(OWN, &endpoint));
    assert_eq!(say(&site, &["open", "default"]), "default: everybody may connect\n");
    assert!(is_served(OTHER, &endpoint));
}

#[test]
fn proxies_and_nodes_of_a_cluster_go_by_the_list() {
    let site = cluster::running(POLLUX, &["--shards", "2", "--proxies", "1"]);
    check(&site);
    cluster::Instance::ready(&site, "default");
}

#[test]
fn long_files_of_every_editor_are_imported() {
    let site = Site::running(POLLUX, &["--edition", "single"]);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("networks.txt");
    let path = file.to_str().unwrap();
    let import = ["import", "default", path];
    fs::write(&file, "127.0.0.1\n10.0.0.0/8\n10.0.0.0/33\n").unwrap();
    let why = refusal(&site, &import);
    assert!(why.contains("line 3") && why.contains("10.0.0.0/33"), "{why}");
    assert!(is_served(OTHER, &site.endpoint()), "nothing was changed");

    let mut lines = "\u{feff}# this machine\r\n 127.0.0.1 \r\n\r\n".to_owned();
    let line = |number: u32| format!("{}\r\n", Ipv4Addr::from_bits((10 << 24) + number));
    lines.extend((1..100_000).map(line));
    fs::write(&file, lines).unwrap();
    assert_eq!(say(&site, &import), "default: 100000 networks may connect\n");
    // The command waits 2 s at most, and a slow node needs longer for a list of this size.
    eventually("the long list at the node", || (!is_served(OTHER, &site.endpoint())).then_some(()));
    assert!(is_served(OWN, &site.endpoint()));
    assert_eq!(greeting(OTHER, &site.endpoint()).unwrap(), REFUSED);

    fs::write(&file, "127.0.0.0/8").unwrap();
    say(&site, &["import", "default", path, "--replace"]);
    eventually("the short list at the node", || is_served(OTHER, &site.endpoint()).then_some(()));
    assert!(say(&site, &["list", "default"]).ends_with("\n  127.0.0.0/8\n"));
}

#[test]
fn who_guesses_passwords_is_refused_for_a_while() {
    let site = Site::running(POLLUX, &["--edition", "single", "--requirepass", "secret"]);
    let told = say(&site, &["limit", "default", "--failures", "3"]);
    assert!(told.contains("3 wrong passwords a minute"), "{told}");
    let endpoint = site.endpoint();
    let mut guesser = connect(OTHER, &endpoint);
    for password in ["a", "b", "c"] {
        let heard = guesser.say(&format!("AUTH {password}"));
        let is_wrong = matches!(&heard, Response::Error(text) if text.starts_with("WRONGPASS"));
        assert!(is_wrong, "{heard:?}");
    }
    until("it is closed", || guesser.call(&[b"PING"]).is_err());
    let heard = greeting(OTHER, &endpoint).unwrap();
    assert!(heard.contains("too many wrong passwords"), "{heard}");
    let mut own = connect(OWN, &endpoint);
    assert_eq!(own.say("AUTH secret"), Response::Simple("OK".to_owned()));
}
