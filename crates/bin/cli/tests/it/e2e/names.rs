//! A config server answers for the names of instances; after a failover, with the new master.

use std::net::UdpSocket;

use serde_json::Value;
use testkit::hosts::Hosts;
use testkit::wait::eventually;

use super::POLLUX;

/// Addresses that the server at `server` has for a name; `None` while it does not answer.
pub(super) fn ask(server: &str, name: &str) -> Option<Vec<String>> {
    let mut query = vec![0x12, 0x34, 0x01, 0x00, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        query.push(u8::try_from(label.len()).expect("a short label"));
        query.extend(label.as_bytes());
    }
    // The end of the name; type A, class IN.
    query.extend([0, 0, 1, 0, 1]);
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    socket.set_read_timeout(Some(std::time::Duration::from_secs(1))).expect("a timeout");
    socket.send_to(&query, server).ok()?;
    let mut answer = [0_u8; 512];
    let length = socket.recv(&mut answer).ok()?;
    assert_eq!(answer[..2], query[..2], "the answer is to our question");
    if answer[3] & 0x0f != 0 {
        return None;
    }
    // Each record ends with its four bytes of data, after: name (2), type, class, TTL, length.
    let records = answer[query.len()..length].chunks(16);
    let count = usize::from(answer[7]);
    Some(
        records
            .take(count)
            .map(|record| {
                let ip: [u8; 4] = record[12..16].try_into().expect("an address");
                assert_eq!(record[6..10], [0, 0, 0, 1], "good for a second");
                std::net::Ipv4Addr::from(ip).to_string()
            })
            .collect(),
    )
}

#[test]
fn a_name_follows_the_master() {
    // A port that was free a moment ago.
    let port =
        UdpSocket::bind("127.0.0.1:0").expect("a socket").local_addr().expect("bound").port();
    let mut hosts = Hosts::found(POLLUX, &["--dns", &format!("db.test:{port}")]);
    let server = format!("{}:{port}", hosts.address(1));
    hosts.first.wait_ready();
    hosts.join("b", &[]);
    let on = |host: &str| {
        hosts.first.wait_shard("the master on that host, and a replica on the other", |shard| {
            let nodes = shard["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
            let is_there = |node: &Value| node["host"] == host && node["id"] == shard["master"];
            nodes.len() == 2
                && nodes[0]["host"] != nodes[1]["host"]
                && nodes.iter().any(is_there)
                && nodes.iter().all(|node| node["in_sync"] == true && node["state"] == "in-sync")
        })
    };
    on("a");
    let is_at = |name: &str, number: usize| {
        let expect = [hosts.address(number)];
        eventually(name, || (ask(&server, name)? == expect).then_some(()));
    };
    is_at("default.db.test", 1);
    is_at("replicas.default.db.test", 2);
    hosts.first.run(&["instance", "failover", "default"]);
    on("b");
    is_at("default.db.test", 2);
    is_at("replicas.default.db.test", 1);
    assert_eq!(ask(&server, "other.db.test"), None);
}
