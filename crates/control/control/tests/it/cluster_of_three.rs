//! Three config servers: the leader dies, the state stays, and masters are replaced as ever.

use std::time::Duration;

use api::client::{Client, LEADER_WAIT};
use api::{ScaleRequest, Settings};
use base::{Epoch, NodeId};
use control::{Members, Server};
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use trust::Name;

use crate::world::{CLUSTER, Host, client, eventually, free_ports, instance, leader, options};

/// Three servers, a host, and an instance whose replica is in sync.
struct Three {
    dir: TempDir,
    ports: Vec<u16>,
    servers: Vec<Server>,
    client: Client,
    host: Host,
}

impl Three {
    async fn start() -> Three {
        let (dir, ports) = (tempfile::tempdir().expect("tempdir"), free_ports(3));
        let client = client(&ports);
        let mut three = Three { dir, ports, servers: Vec::new(), client, host: Host::new("h") };
        three.start_servers().await;
        let (host, client) = (&mut three.host, &three.client);
        eventually("a host that joins", async || host.exchange(client).await.ok()).await;
        three.client.create_instance(&instance("cache", 1, 7000)).await.expect("create");
        let is_whole = |shard: &api::ShardStatus| shard.nodes.iter().all(|node| node.in_sync);
        three.host.until(&three.client, "both are in sync", is_whole).await;
        three
    }

    async fn start_servers(&mut self) {
        for id in 1..=3 {
            let options = options(self.dir.path(), id, &self.ports);
            self.servers.push(Server::start(options).await.expect("start"));
        }
        leader(&self.client).await;
    }

    async fn stop_all(&mut self) {
        for server in self.servers.drain(..) {
            server.stop().await;
        }
    }
}

/// Which of the servers leads, as the first of them says.
async fn led(client: &Client, ports: &[u16]) -> usize {
    eventually("a known leader", async || {
        let health = client.health(&format!("127.0.0.1:{}", ports[0])).await.ok()?;
        ports.iter().position(|port| health.leader == Some(format!("127.0.0.1:{port}")))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_dies_with_the_leader_is_replaced_after_the_election() {
    let mut three = Three::start().await;
    let led = led(&three.client, &three.ports).await;
    three.servers.remove(led).stop().await;
    three.host.kill(NodeId(1));
    let shard = three
        .host
        .until(&three.client, "the replica is master", |shard| shard.master == Some(NodeId(2)))
        .await;
    assert_eq!(shard.epoch, Epoch(2));
    three.stop_all().await;
}

/// It hears of no host any more, and would say that all of them are silent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_removed_stops_answering_for_the_cluster() {
    let mut three = Three::start().await;
    let led = led(&three.client, &three.ports).await;
    let id = u64::try_from(led).expect("small") + 1;
    three.client.remove_server(id).await.expect("two are left");
    let removed = client(&three.ports[led..=led]);
    eventually("it to name another leader, or none", async || {
        let group = removed.cluster().await.ok()?;
        (group.leader != Some(id)).then_some(())
    })
    .await;
    let is_led = |shard: &api::ShardStatus| shard.master == Some(NodeId(1));
    three.host.until(&three.client, "the next leader to know the master", is_led).await;
    three.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_would_cost_the_majority_is_refused() {
    let mut three = Three::start().await;
    let led = led(&three.client, &three.ports).await;
    let [leader, lost, living] = [0, 1, 2].map(|step| (led + step) % 3);
    let id = |at: usize| u64::try_from(at).expect("small") + 1;
    three.servers.remove(lost).stop().await;
    let client = client(&three.ports).patient(LEADER_WAIT);
    for at in [living, leader] {
        let refused = client.remove_server(id(at)).await.expect_err("one of two would be alive");
        assert_eq!(refused.code(), Some(api::ErrorCode::Conflict), "{refused}");
    }
    let left = client.remove_server(id(lost)).await.expect("the lost one may go");
    assert_eq!(left.members.len(), 2);
    three.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_waits_out_an_election() {
    let mut three = Three::start().await;
    let led = led(&three.client, &three.ports).await;
    three.servers.remove(led).stop().await;
    let patient = client(&three.ports).patient(LEADER_WAIT);
    let wanted = Settings { replace_after_seconds: Some(77), ..Settings::default() };
    let set = patient.set(&wanted).await.expect("another one leads soon");
    assert_eq!(set.replace_after_seconds, Some(77));
    three.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_servers_come_back_with_what_they_knew() {
    let mut three = Three::start().await;
    let events = three.client.events(0).await.expect("events");
    three.stop_all().await;
    three.start_servers().await;
    let shard = three
        .host
        .until(&three.client, "all is seen", |shard| shard.nodes.iter().all(|n| n.pid.is_some()))
        .await;
    assert_eq!((shard.master, shard.epoch), (Some(NodeId(1)), Epoch(1)), "no failover");
    let after = three.client.events(0).await.expect("events");
    assert_eq!(after[..events.len()], events[..]);
    three.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_server_leads_on_with_the_same_state() {
    let dir = tempfile::tempdir().expect("tempdir");
    let ports = free_ports(3);
    let mut servers = Vec::new();
    for id in 1..=3 {
        servers.push(Server::start(options(dir.path(), id, &ports)).await.expect("start"));
    }
    let all = client(&ports);
    leader(&all).await;
    let mut host = Host::new("h");
    eventually("a host that joins", async || host.exchange(&all).await.ok()).await;
    all.create_instance(&instance("cache", 1, 7000)).await.expect("create");
    let before = host.until(&all, "a master", |shard| shard.master.is_some()).await;
    let http = crate::world::http(Name::agent(CLUSTER, "h"));
    let led = eventually("a follower that names the leader", async || {
        let leader = led(&all, &ports).await;
        let url = format!("https://127.0.0.1:{}/v1/status", ports[(leader + 1) % 3]);
        let response = http.get(url).send().await.expect("answer");
        let hint = response.headers().get("x-pollux-leader")?.to_str().expect("text").to_owned();
        assert_eq!(response.status().as_u16(), 421);
        (hint == format!("127.0.0.1:{}", ports[leader])).then_some(leader)
    })
    .await;

    servers.remove(led).stop().await;
    let after = host.until(&all, "the shard is known", |shard| shard.master.is_some()).await;
    assert_eq!((after.master, after.epoch), (before.master, Epoch(1)), "no failover was needed");
    all.create_instance(&instance("other", 1, 7001)).await.expect("two of three suffice");

    // The one that was away catches up and may lead again.
    let id = u64::try_from(led).expect("small") + 1;
    servers.push(Server::start(options(dir.path(), id, &ports)).await.expect("back"));
    eventually("the returned server to know the leader", async || {
        let health = all.health(&format!("127.0.0.1:{}", ports[led])).await.ok()?;
        health.ready.then_some(())
    })
    .await;
    for server in servers {
        server.stop().await;
    }
}

/// A server that has not answered since the restart may run 0.2.0, which cannot read operations.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_operation_is_committed_until_all_servers_have_the_capability() {
    let mut three = Three::start().await;
    three.stop_all().await;
    let Three { dir, ports, mut servers, client, mut host } = three;
    let size = ScaleRequest::default();
    for id in 1..=2 {
        servers.push(Server::start(options(dir.path(), id, &ports)).await.expect("start"));
    }
    let plan = eventually("a scaling", async || {
        host.during(&client, client.scale("cache", &size)).await.ok()
    });
    assert_eq!(plan.await.operation, None);
    servers.push(Server::start(options(dir.path(), 3, &ports)).await.expect("start"));
    eventually("an operation", async || {
        host.during(&client, client.scale("cache", &size)).await.ok()?.operation
    })
    .await;
    for server in servers {
        server.stop().await;
    }
}

/// Copies `from` to `to` like a slow network: each piece is delayed by `late`.
async fn carry(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, late: Duration) {
    let mut piece = [0; 16 << 10];
    while let Ok(length @ 1..) = from.read(&mut piece).await {
        tokio::time::sleep(late).await;
        if to.write_all(&piece[..length]).await.is_err() {
            return;
        }
    }
}

/// An address that forwards to `port` with a delay.
async fn far_away(port: u16, late: Duration) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
    let address = listener.local_addr().expect("address").to_string();
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let Ok(far) = TcpStream::connect(("127.0.0.1", port)).await else { continue };
            let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
            tokio::spawn(carry(near_in, far_out, late));
            tokio::spawn(carry(far_in, near_out, late));
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_that_are_far_from_each_other_take_commands() {
    let (dir, ports) = (tempfile::tempdir().expect("tempdir"), free_ports(3));
    let mut members = std::collections::BTreeMap::new();
    for (id, port) in (1..).zip(&ports) {
        members.insert(id, far_away(*port, Duration::from_millis(40)).await);
    }
    let mut servers = Vec::new();
    for id in 1..=3 {
        let members = Members::Founders(members.clone());
        let options = control::Options { members, ..options(dir.path(), id, &ports) };
        servers.push(Server::start(options).await.expect("start"));
    }
    let client = client(&ports);
    leader(&client).await;
    let mut host = Host::new("h");
    eventually("a host that joins", async || host.exchange(&client).await.ok()).await;
    let wanted = instance("cache", 1, 7000);
    eventually("an instance", async || {
        // An answer that was lost is none; the status tells.
        let _ = client.create_instance(&wanted).await;
        client.status().await.ok().filter(|status| !status.instances.is_empty())
    })
    .await;
    for server in servers {
        server.stop().await;
    }
}
