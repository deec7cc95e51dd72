//! An instance of the cluster edition through its life, with a simulated host.

use std::collections::BTreeSet;

use api::client::{Client, ClientError};
use api::{
    ChangeInstance, CreateInstance, Edition, Ending, ErrorCode, EventKind, FailoverRequest,
    ImportRequest, InstanceStatus, ProxyWord, ScaleRequest, Source, TopKeysAnswer,
};
use serde_json::json;
use trust::Name;

use crate::world::{CLUSTER, Host, Single, eventually, http, instance, single, single_with_host};

const NAME: &str = "shop";

fn request() -> CreateInstance {
    CreateInstance {
        edition: Edition::Cluster,
        shards: Some(2),
        proxies: Some(2),
        ..instance(NAME, 1, 7000)
    }
}

/// Two shards with a replica each, and two proxies, all on one host.
async fn running() -> (Single, Host) {
    let (world, mut host) = single_with_host().await;
    let made = world.client.create_instance(&request()).await.expect("create");
    assert_eq!((made.endpoint.as_str(), made.shards.len()), ("127.0.0.1:7000", 2));
    ready(&world.client, &mut host, (2, 2)).await;
    (world, host)
}

/// Waits until each shard has so many nodes, which are all in sync, and the instance so many proxies, which all serve.
async fn ready(client: &Client, host: &mut Host, size: (usize, usize)) -> InstanceStatus {
    eventually("the instance to have its size", async || {
        host.exchange(client).await.ok()?;
        let status = client.instance(NAME).await.ok()?;
        let mut shards = status.shards.iter();
        let is_ready = shards.all(|shard| {
            let is_whole = shard.nodes.len() == size.0 && shard.nodes.iter().all(|it| it.in_sync);
            shard.master.is_some() && is_whole
        });
        let serving = status.proxies.iter().filter(|proxy| proxy.state == ProxyWord::Serving);
        let is_served = status.proxies.len() == size.1 && serving.count() == size.1;
        (is_ready && is_served).then_some(status)
    })
    .await
}

fn refusal<T: std::fmt::Debug>(answer: Result<T, ClientError>) -> (Option<ErrorCode>, String) {
    let error = answer.expect_err("refused");
    (error.code(), error.to_string())
}

#[tokio::test]
async fn shards_and_proxies_are_served_and_shown() {
    let (world, mut host) = running().await;
    let status = ready(&world.client, &mut host, (2, 2)).await;
    let slots: Vec<String> = status.shards.iter().map(|shard| shard.slots.to_string()).collect();
    assert_eq!(slots, ["0-8191", "8192-16383"]);
    let nodes = status.shards.iter().flat_map(|shard| &shard.nodes);
    let places: Vec<&str> = nodes.filter_map(|node| node.readable.as_deref()).collect();
    let expect = [17_000, 17_001, 17_002, 17_003].map(|port| format!("127.0.0.1:{port}"));
    assert_eq!(places, expect);
    assert!(status.proxies.iter().all(|proxy| proxy.address == "127.0.0.1:7000"));

    host.exchange(&world.client).await.expect("orders");
    let routes = &host.orders.routes[NAME];
    assert_eq!(routes.version, host.orders.revision);
    for (route, shard) in routes.shards.iter().zip(&status.shards) {
        let master = route.master.as_ref().map(|master| master.node);
        assert_eq!((route.shard, master), (shard.id, shard.master));
        assert_eq!(route.replicas.len(), 1);
    }
    let health = world.client.health(&format!("127.0.0.1:{}", world.ports[0])).await;
    let health = health.expect("an answer");
    assert!(health.problems.iter().all(|text| !text.contains("no client")), "{health:?}");
    world.server.stop().await;
}

#[tokio::test]
async fn proxies_and_replicas_come_and_go() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let more = ScaleRequest { proxies: Some(3), replicas: Some(2), ..ScaleRequest::default() };
    let steps = ["replicas of each shard: 1 -> 2", "proxies: 2 -> 3"];
    let dry = ScaleRequest { dry_run: true, ..more };
    assert_eq!(client.scale(NAME, &dry).await.expect("a plan").steps, steps);
    assert_eq!(client.scale(NAME, &more).await.expect("ordered").steps, steps);
    assert!(client.scale(NAME, &more).await.expect("again").steps.is_empty());
    ready(client, &mut host, (3, 3)).await;
    let fewer = ScaleRequest { proxies: Some(1), replicas: Some(0), ..ScaleRequest::default() };
    client.scale(NAME, &fewer).await.expect("ordered");
    ready(client, &mut host, (1, 1)).await;
    // It is deleted while slots are on their way.
    let shards = ScaleRequest { shards: Some(5), ..ScaleRequest::default() };
    client.scale(NAME, &shards).await.expect("ordered");
    eventually("slots to move", async || {
        host.exchange(client).await.expect("sync");
        let scaling = client.instance(NAME).await.expect("status").scaling?;
        (!scaling.moves.is_empty()).then_some(())
    })
    .await;
    client.delete_instance(NAME).await.expect("delete");
    eventually("the instance to be gone", async || {
        host.exchange(client).await.expect("sync");
        client.status().await.expect("status").instances.is_empty().then_some(())
    })
    .await;
    host.exchange(client).await.expect("orders");
    assert!(host.orders.proxies.is_empty() && host.orders.routes.is_empty());
    world.server.stop().await;
}

/// Waits until the instance has so many shards, and each of them its part of the slots.
async fn scaled(client: &Client, host: &mut Host, shards: usize) -> InstanceStatus {
    let size = ScaleRequest { shards: u16::try_from(shards).ok(), ..ScaleRequest::default() };
    client.scale(NAME, &size).await.expect("ordered");
    eventually("the slots to be in their shards", async || {
        host.exchange(client).await.ok()?;
        let status = client.instance(NAME).await.ok()?;
        (status.scaling.is_none() && status.shards.len() == shards).then_some(status)
    })
    .await
}

#[tokio::test]
async fn slots_move_until_each_shard_has_its_part() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let more = ScaleRequest { shards: Some(3), dry_run: true, ..ScaleRequest::default() };
    let plan = client.scale(NAME, &more).await.expect("a plan");
    assert_eq!((plan.steps, plan.moves.len()), (vec!["shards: 2 -> 3".to_owned()], 2));

    let status = scaled(client, &mut host, 3).await;
    let slots: Vec<usize> = status.shards.iter().map(|shard| shard.slots.len()).collect();
    assert_eq!(slots, [5462, 5461, 5461]);
    host.exchange(client).await.expect("orders");
    assert_eq!(host.orders.routes[NAME].shards.len(), 3);
    let seeds: BTreeSet<u64> = host.orders.nodes.iter().map(|order| order.hash_seed).collect();
    assert_eq!(seeds.len(), 1, "keys keep their places when their slot moves during a SCAN");
    assert!(client.scale(NAME, &more).await.expect("again").steps.is_empty());

    let status = scaled(client, &mut host, 1).await;
    assert_eq!(status.shards[0].slots.to_string(), "0-16383");
    eventually("the other nodes to be removed", async || {
        host.exchange(client).await.expect("sync");
        let left = host.nodes.values().filter(|node| node.process.running().is_some());
        (left.count() == 2).then_some(())
    })
    .await;
    let kinds: Vec<EventKind> =
        client.events(0).await.expect("events").iter().map(|event| event.kind).collect();
    for kind in [EventKind::ScalingStarted, EventKind::ScalingEnded] {
        assert_eq!(kinds.iter().filter(|known| **known == kind).count(), 2, "{kinds:?}");
    }
    world.server.stop().await;
}

#[tokio::test]
async fn an_instance_gives_up_its_proxies_and_gets_others() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let to =
        |edition: Edition| ChangeInstance { edition: Some(edition), ..ChangeInstance::default() };
    let (code, text) = refusal(client.change_instance(NAME, &to(Edition::Standard)).await);
    assert!(code == Some(ErrorCode::Conflict) && text.contains("--shards 1"), "{text}");
    let endpoint = scaled(client, &mut host, 1).await.endpoint;

    // Only proxies serve clients with TLS alone.
    let ports = [("port", "0"), ("tls-port", "7001")].into_iter();
    let set = ports.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let tls_only = ChangeInstance { set, ..ChangeInstance::default() };
    host.change(client, NAME, &tls_only).await.expect("proxies can");
    let (code, text) = refusal(client.change_instance(NAME, &to(Edition::Standard)).await);
    assert!(code == Some(ErrorCode::Conflict) && text.contains("--unset port"), "{text}");
    let unset = ["port".to_owned()].into();
    let others_too = ChangeInstance { unset, ..ChangeInstance::default() };
    host.change(client, NAME, &others_too).await.expect("the default");

    for (edition, proxies) in [(Edition::Standard, 0), (Edition::Cluster, 2)] {
        client.change_instance(NAME, &to(edition)).await.expect("ordered");
        let status = eventually("the other edition", async || {
            host.exchange(client).await.ok()?;
            let status = client.instance(NAME).await.ok()?;
            (status.edition == edition && status.becomes.is_none()).then_some(status)
        })
        .await;
        assert_eq!((status.proxies.len(), status.endpoint), (proxies, endpoint.clone()));
        host.exchange(client).await.expect("orders");
        let routed = host.orders.routes[NAME].shards.len();
        assert_eq!(routed, usize::from(edition == Edition::Cluster), "{edition}");
        let own_ports = host.orders.nodes.iter().filter(|order| order.client.is_some()).count();
        assert_eq!(own_ports, if edition == Edition::Cluster { 2 } else { 0 }, "{edition}");
    }
    world.server.stop().await;
}

#[tokio::test]
async fn a_node_of_the_first_release_is_given_no_slots() {
    let (world, mut host) = single_with_host().await;
    world.client.create_instance(&instance(NAME, 1, 7000)).await.expect("create");
    host.until(&world.client, "a master", |shard| shard.master.is_some()).await;
    let mut states = host.nodes.values_mut().filter_map(|report| report.state.as_mut());
    states.next().expect("a node runs").takes_settings = false;
    host.exchange(&world.client).await.expect("sync");
    let to_cluster =
        ChangeInstance { edition: Some(Edition::Cluster), ..ChangeInstance::default() };
    let (code, text) = refusal(world.client.change_instance(NAME, &to_cluster).await);
    assert!(code == Some(ErrorCode::Conflict) && text.contains("runs an older version"), "{text}");
    world.server.stop().await;
}

#[tokio::test]
async fn what_is_about_one_shard_names_it_or_is_about_all() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let status = ready(client, &mut host, (2, 2)).await;
    let (code, text) = refusal(client.failover(NAME, &FailoverRequest::default()).await);
    assert_eq!(code, Some(ErrorCode::Invalid));
    for shard in &status.shards {
        let master = shard.master.expect("it has one");
        assert!(text.contains(&format!("{}: {master}", shard.id)), "{text}");
    }
    let forced = FailoverRequest { accept_data_loss: true, ..FailoverRequest::default() };
    let (code, text) = refusal(client.failover(NAME, &forced).await);
    assert_eq!(code, Some(ErrorCode::Conflict), "{text}");

    // The replica of the second shard.
    let second = &status.shards[1];
    let target = second.nodes.iter().map(|node| node.id).find(|id| second.master != Some(*id));
    let wanted = FailoverRequest { target, ..FailoverRequest::default() };
    let asked = client.failover(NAME, &wanted);
    tokio::pin!(asked);
    let outcome = loop {
        tokio::select! {
            outcome = &mut asked => break outcome.expect("switchover"),
            exchanged = host.exchange(client) => exchanged.expect("sync"),
        }
    };
    assert_eq!((outcome.shard, outcome.master), (second.id, target));

    ready(client, &mut host, (2, 2)).await;
    let ordered = client.verify(NAME).await.expect("ordered");
    let shards: Vec<_> = ordered.orders.keys().copied().collect();
    assert_eq!(shards, [status.shards[0].id, second.id]);
    world.server.stop().await;
}

/// Nodes answer what people ask, until there is an answer. The first key of a node bears the number of its shard.
async fn answered<T>(
    asked: impl Future<Output = Result<T, ClientError>>,
    client: &Client,
    host: &mut Host,
) -> T {
    tokio::pin!(asked);
    loop {
        tokio::select! {
            told = &mut asked => return told.expect("an answer"),
            exchanged = host.exchange(client) => {
                exchanged.expect("sync");
                for (node, number) in host.orders.top_keys.clone() {
                    let key = host.order(node).shard.to_string();
                    let hot = json!([{"key": key, "slot": 1, "ops_per_second": 2, "bytes_per_second": 9}]);
                    let big = json!([{"key": key, "slot": 1, "type": "set", "memory_bytes": 99}]);
                    let keys = json!({"hot": {"by_ops": hot}, "big": {"by_memory": big}});
                    let keys = serde_json::from_value(keys).expect("keys");
                    let answer = TopKeysAnswer { node, number, keys };
                    client.tell_top_keys("h", &answer).await.expect("heard");
                }
            }
        }
    }
}

#[tokio::test]
async fn all_nodes_are_asked_for_their_top_keys() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let status = ready(client, &mut host, (2, 2)).await;
    let shards: Vec<String> = status.shards.iter().map(|shard| shard.id.to_string()).collect();

    let hot = answered(client.hot_keys(NAME, 10), client, &mut host).await;
    let told: Vec<(&str, f64)> =
        hot.by_ops.iter().map(|key| (key.key.as_str(), key.ops_per_second)).collect();
    // Of master and replica together.
    assert_eq!((told, hot.silent.len()), (vec![(&*shards[0], 4.0), (&*shards[1], 4.0)], 0));
    let big = answered(client.big_keys(NAME, 1), client, &mut host).await;
    assert_eq!((big.by_memory.len(), big.by_memory[0].shard), (1, Some(status.shards[0].id)));

    let (code, text) = refusal(client.hot_keys(NAME, 101).await);
    assert!(code == Some(ErrorCode::Invalid) && text.contains("1 to 100"), "{text}");
    assert_eq!(refusal(client.big_keys("other", 1).await).0, Some(ErrorCode::NotFound));
    // Names of keys are for those who know the secret.
    let url = format!("https://127.0.0.1:{}/v1/instances/{NAME}/hotkeys", world.ports[0]);
    let stranger = http(Name::agent(CLUSTER, "h")).get(url).send().await.expect("an answer");
    assert_eq!(stranger.status().as_u16(), 401);
    world.server.stop().await;
}

#[tokio::test]
async fn data_is_taken_over_by_one_shard_only() {
    let world = single().await;
    Host::new("h").exchange(&world.client).await.expect("join");
    let source = Source {
        host: "127.0.0.1".into(),
        port: 1,
        user: String::new(),
        password: String::new(),
        ending: Ending::No,
    };
    let (code, text) = refusal(
        world.client.import(false, 0, &ImportRequest { instance: request(), source }).await,
    );
    assert!(code == Some(ErrorCode::Invalid) && text.contains("cluster edition"), "{text}");
    world.server.stop().await;
}

#[tokio::test]
async fn a_change_into_which_the_data_does_not_fit_is_refused_or_announced() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let usage = api::Usage { data_bytes: 40 << 20, keys: 1000, ..Default::default() };
    let states = host.nodes.values_mut().filter_map(|node| node.state.as_mut());
    states.for_each(|state| state.usage = Some(usage));
    host.exchange(client).await.expect("sync");
    let limit = |maxmemory: &str, dry_run: bool| {
        let set = [("maxmemory".to_owned(), maxmemory.to_owned())].into();
        ChangeInstance { set, dry_run, ..ChangeInstance::default() }
    };
    for dry_run in [true, false] {
        let lowered = host.change(client, NAME, &limit("30mb", dry_run)).await.expect("possible");
        assert!(lowered.effects.concat().contains("writes will be refused"), "{lowered:?}");
        let settings = client.instance_settings(NAME).await.expect("settings");
        assert_eq!(settings.params.contains_key("maxmemory"), !dry_run);
    }
    let events = client.events(0).await.expect("events");
    assert!(events.iter().any(|event| event.message.contains("does not fit")), "{events:?}");
    let raised = host.change(client, NAME, &limit("50mb", false)).await.expect("raised");
    assert_eq!(raised.effects, [""; 0]);
    let one = ScaleRequest { shards: Some(1), ..ScaleRequest::default() };
    for request in [one, ScaleRequest { dry_run: true, ..one }] {
        let (code, text) = refusal(host.during(client, client.scale(NAME, &request)).await);
        assert_eq!(code, Some(ErrorCode::Conflict));
        assert!(text.contains("80 MiB and does not fit into maxmemory 50 MiB"), "{text}");
    }
    assert_eq!(client.instance(NAME).await.expect("status").scaling, None);
    let forced = ScaleRequest { force: true, ..one };
    let plan = host.during(client, client.scale(NAME, &forced)).await.expect("forced");
    assert_eq!((plan.steps.len(), plan.warnings.len()), (1, 1));
    world.server.stop().await;
}

#[tokio::test]
async fn a_shard_without_any_data_begins_empty_when_the_loss_is_accepted() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let before = client.instance(NAME).await.expect("status").shards;
    let kept = api::RestoreShard { shard: before[0].id, dry_run: false };
    assert_eq!(
        refusal(client.restore_shard(NAME, false, &kept).await).0,
        Some(ErrorCode::Conflict)
    );
    for node in &before[1].nodes {
        host.kill(node.id);
        host.nodes.get_mut(&node.id).expect("a node").lost_data = true;
    }
    eventually("the advice", async || {
        host.exchange(client).await.expect("sync");
        let problem = client.instance(NAME).await.expect("status").shards.remove(1).problem?;
        problem.contains("begins without its keys").then_some(())
    })
    .await;
    let forced = FailoverRequest { accept_data_loss: true, ..FailoverRequest::default() };
    let outcome = host.during(client, client.failover(NAME, &forced)).await.expect("replaced");
    assert_eq!(outcome.event.kind, EventKind::DataLost);
    let after = ready(client, &mut host, (2, 2)).await.shards;
    assert_eq!((after[0].master, after[0].epoch), (before[0].master, before[0].epoch));
    assert_eq!((after[1].id, &after[1].slots), (outcome.shard, &before[1].slots));
    world.server.stop().await;
}
