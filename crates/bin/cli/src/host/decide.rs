//! The rules of `pollux host run`: who founds the cluster, which config server is lost, and when a host is ready. Pure.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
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
    all_answers(peers, greetings)
        .context("no cluster was found, and a new cluster needs all peers")?;
    ensure!(own_position == Some(0), "{} is about to found the cluster", peers[0]);
    Ok(None)
}

/// The config server that a peer with an empty directory replaces: a silent server that no peer has.
pub(super) fn lost_server(
    servers: &ClusterStatus,
    peers: &[String],
    greetings: Vec<Result<Greeting, GreetingError>>,
) -> Result<u64> {
    let greetings = all_answers(peers, greetings).context(
        "finding the lost config server needs all peers, or `pollux config remove NUMBER`",
    )?;
    let is_lost = |server: &&MemberStatus| {
        !server.answers() && greetings.iter().all(|it| it.server != Some(server.id))
    };
    let lost = servers.members.iter().filter(is_lost).max_by_key(|server| server.silent_ms);
    Ok(lost.context("this peer has no config server, and no server is known to be lost")?.id)
}

/// The greetings of all peers. Fails if a peer is silent, or if its name leads to another host.
fn all_answers(
    peers: &[String],
    greetings: Vec<Result<Greeting, GreetingError>>,
) -> Result<Vec<Greeting>> {
    let (mut answers, mut obstacles) = (Vec::new(), Vec::new());
    for (at, (peer, greeting)) in peers.iter().zip(greetings).enumerate() {
        match greeting {
            Ok(greeting) if greeting.position == Some(at) => answers.push(greeting),
            Ok(Greeting { host, .. }) => obstacles
                .push(format!("{peer} leads to host {host}, whose --name or --peers do not match")),
            Err(error) => obstacles.push(format!("{peer} {error}")),
        }
    }
    ensure!(obstacles.is_empty(), "{}", obstacles.join("; "));
    Ok(answers)
}

/// Fails if another machine has the name of a replaced host. Otherwise each restart of one machine would let the other machine in.
pub(super) fn check_no_successor(hosts: &[HostStatus], name: &str, own: IpAddr) -> Result<()> {
    ensure!(
        hosts.iter().all(|host| host.name != name || host.place.address == Some(own)),
        "another machine has replaced this host. To undo that, stop that machine and run `pollux host remove {name} --lost`"
    );
    Ok(())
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
///
/// A shard without slots does not count. No client needs that shard, and it gets slots only when its copies are in sync.
pub(super) fn check_copies(status: &Status, name: &str, age: Duration) -> Result<()> {
    let silent_ms = status.hosts.iter().find(|host| host.name == name).and_then(|it| it.silent_ms);
    ensure!(is_fresh(silent_ms, age), "the agent does not report");
    for instance in status.instances.iter().filter(|instance| !instance.deleting) {
        for shard in instance.shards.iter().filter(|shard| !shard.slots.is_empty()) {
            let advice = shard
                .problem
                .as_ref()
                .map_or("", |_| "; its shard does not serve: `pollux status` names the way out");
            for node in shard.nodes.iter().filter(|node| node.host == name) {
                ensure!(node.state == StateWord::InSync, "{}: {}{advice}", node.id, node.state);
                ensure!(node.in_sync, "{} is not in the in-sync set yet", node.id);
            }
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

    fn greeting(at: usize, server: Option<u64>) -> Greeting {
        Greeting { host: "x".into(), position: Some(at), cluster: None, server }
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
        let empty = |at| Ok(greeting(at, None));
        let founds = |last, own| cluster(&peers(), vec![empty(0), empty(1), last], own).is_ok();
        assert!(founds(empty(2), Some(0)));
        assert!(!founds(empty(2), Some(1)) && !founds(empty(2), None));
        assert!(!founds(empty(1), Some(0)), "two names lead to one host");
        assert!(!founds(Err(GreetingError::Unreachable), Some(0)));
        assert!(!founds(Err(GreetingError::OtherSecret), Some(0)));
    }

    #[test]
    fn only_a_shard_with_slots_keeps_a_host_from_being_ready() {
        let is_ready = |slots: base::SlotSet| {
            let replica = json!({
                "id": "node-2", "role": "replica", "host": "b", "opid": 0, "lag_ops": 0, "lag_ms": 0, "in_sync": false,
                "state": StateWord::Starting,
            });
            let shards = json!([{"id": "shard-3", "epoch": 1, "slots": slots, "nodes": [replica]}]);
            let shop =
                json!({"name": "shop", "edition": "cluster", "endpoint": "", "shards": shards});
            let status = json!({"instances": [shop], "hosts": [{"name": "b", "silent_ms": 0}]});
            check_copies(&from_value(status).unwrap(), "b", Duration::from_secs(1)).is_ok()
        };
        assert!(is_ready(base::SlotSet::default()));
        assert!(!is_ready(base::SlotSet::all()));
    }

    #[test]
    fn a_silent_server_that_a_peer_may_have_is_not_replaced() {
        let server = |id: u8, ms: u64| json!({"id": id, "address": format!("10.0.0.{id}:1"), "leader": false, "silent_ms": ms});
        let members = [server(1, 0), server(2, 9_000), server(3, 5_000)];
        let servers =
            json!({"cluster": "0".repeat(32), "server": 1, "term": 1, "members": members});
        let servers = from_value(servers).unwrap();
        let lost = |second| {
            let greetings = vec![Ok(greeting(0, Some(1))), second, Ok(greeting(2, None))];
            lost_server(&servers, &peers(), greetings).ok()
        };
        assert_eq!(lost(Ok(greeting(1, Some(2)))), Some(3));
        assert_eq!(lost(Err(GreetingError::Unreachable)), None);
    }
}
