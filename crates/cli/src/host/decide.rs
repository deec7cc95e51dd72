//! The rules of `pollux host run`: who founds the cluster, which config server is lost, and when a host is ready. Pure.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use api::client::greeting::{Greeting, GreetingError};
use api::majority::SILENT_MS;
use api::{ClusterStatus, HostStatus, JoinAnswer, MemberStatus, ProxyWord, StateWord, Status};

/// The position of a host among the peers. DNS is not asked: an outdated record could lead to any host.
pub(super) fn position(peers: &[String], name: &str, address: IpAddr) -> Option<usize> {
    peers.iter().position(|peer| match peer.parse::<IpAddr>() {
        Ok(peer) => peer == address,
        Err(_) => {
            peer.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        }
    })
}

/// The cluster for a host with an empty directory; `None`: this host founds the cluster. The error is the reason to wait.
///
/// Founding needs the answers of all peers, because a silent peer may have the cluster.
pub(super) fn cluster(
    peers: &[String],
    greetings: Vec<Result<Greeting, GreetingError>>,
    own_position: Option<usize>,
) -> Result<Option<JoinAnswer>> {
    if let Some(cluster) = greetings.iter().flatten().find_map(|it| it.cluster.clone()) {
        return Ok(Some(cluster));
    }
    let obstacle = |(at, (peer, greeting))| match greeting {
        Ok(Greeting { position, .. }) if position == Some(at) => None,
        Ok(Greeting { host, .. }) => {
            Some(format!("{peer} leads to host {host}, whose --name or --peers do not match"))
        }
        Err(error) => Some(format!("{peer} {error}")),
    };
    let obstacles = Vec::from_iter(peers.iter().zip(greetings).enumerate().filter_map(obstacle));
    ensure!(
        obstacles.is_empty(),
        "no cluster was found, and a new one needs all peers: {}",
        obstacles.join("; ")
    );
    ensure!(own_position == Some(0), "{} is about to found the cluster", peers[0]);
    Ok(None)
}

/// The config server that a peer with an empty directory replaces. A server on a silent host may still come back.
pub(super) fn lost_server(servers: &ClusterStatus, hosts: &[HostStatus]) -> Option<u64> {
    let is_on_silent_host = |server: &MemberStatus| {
        let ip = server.address.parse().ok().map(|address: SocketAddr| address.ip());
        hosts
            .iter()
            .any(|host| host.place.address == ip && host.silent_ms.is_none_or(|ms| ms >= SILENT_MS))
    };
    let lost = servers.members.iter().filter(|it| !it.answers() && !is_on_silent_host(it));
    lost.max_by_key(|server| server.silent_ms).map(|server| server.id)
}

/// Fails unless the config server `id` can stand in for another config server.
pub(super) fn check_server(servers: &ClusterStatus, id: u64, age: Duration) -> Result<()> {
    let Some(server) = servers.members.iter().find(|it| it.id == id && is_fresh(it.silent_ms, age))
    else {
        bail!("config server {id} does not answer its leader");
    };
    ensure!(server.voter, "config server {id} has no vote yet");
    ensure!(server.lag_entries == Some(0), "config server {id} is catching up");
    Ok(())
}

/// Fails unless each node of the host can be master, and each proxy serves.
pub(super) fn check_copies(status: &Status, name: &str, age: Duration) -> Result<()> {
    let silent_ms = status.hosts.iter().find(|host| host.name == name).and_then(|it| it.silent_ms);
    ensure!(is_fresh(silent_ms, age), "the agent does not report");
    for instance in status.instances.iter().filter(|instance| !instance.deleting) {
        let nodes = instance.shards.iter().flat_map(|shard| &shard.nodes);
        for node in nodes.filter(|node| node.host == name) {
            ensure!(node.state == StateWord::InSync, "{}: {}", node.id, node.state);
            ensure!(node.in_sync, "{} is not in the in-sync set yet", node.id);
        }
        for proxy in instance.proxies.iter().filter(|proxy| proxy.host == name) {
            ensure!(proxy.state == ProxyWord::Serving, "{}: {}", proxy.id, proxy.state);
        }
    }
    Ok(())
}

/// Whether the leader has had a message recently, and from this start of the host, which was `age` ago.
fn is_fresh(silent_ms: Option<u64>, age: Duration) -> bool {
    silent_ms.is_some_and(|ms| ms < SILENT_MS && Duration::from_millis(ms) < age)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn peers() -> [String; 3] {
        ["db-10.example.org", "db-1.example.org", "10.0.0.3"].map(str::to_owned)
    }

    #[test]
    fn a_host_finds_itself_by_name_or_address() {
        let find = |name, last| position(&peers(), name, [10, 0, 0, last].into());
        assert_eq!(
            [find("db-1", 1), find("x", 3), find("db", 1), find("10", 1)],
            [Some(1), Some(2), None, None]
        );
    }

    #[test]
    fn only_the_first_peer_founds_and_only_if_all_are_empty() {
        let empty = |at| Ok(Greeting { host: "x".into(), position: Some(at), cluster: None });
        let founds = |last, own| cluster(&peers(), vec![empty(0), empty(1), last], own).is_ok();
        assert!(founds(empty(2), Some(0)));
        assert!(!founds(empty(2), Some(1)) && !founds(empty(2), None));
        assert!(!founds(empty(1), Some(0)), "two names lead to one host");
        assert!(!founds(Err(GreetingError::Unreachable), Some(0)));
        assert!(!founds(Err(GreetingError::OtherSecret), Some(0)));
    }

    #[test]
    fn the_server_of_a_silent_host_is_not_replaced() {
        let server = |id: u8, ms: u64| json!({"id": id, "address": format!("10.0.0.{id}:1"), "leader": false, "silent_ms": ms});
        let members = [server(1, 0), server(2, 9_000), server(3, 5_000)];
        let servers =
            json!({"cluster": "0".repeat(32), "server": 1, "term": 1, "members": members});
        let host = json!({"name": "b", "address": "10.0.0.2", "silent_ms": 9_000});
        assert_eq!(
            lost_server(&from_value(servers).unwrap(), &[from_value(host).unwrap()]),
            Some(3)
        );
    }
}
