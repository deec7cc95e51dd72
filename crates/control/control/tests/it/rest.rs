//! Requests of people, good and bad, against one server.

use api::client::{Client, ClientError};
use api::{
    ApiError, ChangeInstance, ChangeUser, ErrorCode, Health, HealthWord, NodeReport, ProcessState,
};
use base::NodeId;
use control::{Server, StartError};
use trust::Name;

use crate::world::{
    CLUSTER, Host, SECRET, absent, client, free_ports, instance, leader, options, single,
    single_with_host,
};

fn code<T: std::fmt::Debug>(result: Result<T, ClientError>) -> ErrorCode {
    result.expect_err("refused").code().expect("an answer")
}

#[tokio::test]
async fn instances_are_created_once_and_deleted_with_their_nodes() {
    let (world, mut host) = single_with_host().await;
    let client = &world.client;
    let created = client.create_instance(&instance("cache", 1, 7000)).await.expect("create");
    assert_eq!((created.endpoint.as_str(), created.nodes.len()), ("127.0.0.1:7000", 2));
    assert_eq!(code(client.create_instance(&instance("cache", 1, 7001)).await), ErrorCode::Exists);
    assert_eq!(code(client.create_instance(&instance("other", 1, 7000)).await), ErrorCode::Exists);
    let mut encrypted = instance("other", 1, 7001);
    encrypted.params.insert("tls-port".into(), "7000".into());
    assert_eq!(code(client.create_instance(&encrypted).await), ErrorCode::Exists);
    // TLS alone, as 0.1.0 took it.
    encrypted.params.insert("tls-port".into(), "7002".into());
    encrypted.params.insert("port".into(), "0".into());
    client.create_instance(&encrypted).await.expect("port=0 beside a tls-port");
    assert_eq!(code(client.create_instance(&instance("Other", 1, 7001)).await), ErrorCode::Invalid);
    host.until(client, "the shard has a master", |shard| shard.master.is_some()).await;
    client.delete_instance("cache").await.expect("delete");
    client.delete_instance("other").await.expect("delete");
    assert_eq!(code(client.delete_instance("nothing").await), ErrorCode::NotFound);
    crate::world::eventually("the instance to be gone", async || {
        host.exchange(client).await.expect("sync");
        client.status().await.expect("status").instances.is_empty().then_some(())
    })
    .await;
    host.exchange(client).await.expect("sync");
    assert!(host.orders.nodes.is_empty(), "{:?}", host.orders);
    world.server.stop().await;
}

/// As after a restore from a backup that is older than the instance.
#[tokio::test]
async fn an_unknown_instance_keeps_its_name_until_it_is_deleted() {
    let world = single().await;
    let client = &world.client;
    let mut host = Host::new("h");
    let late = NodeId(1001);
    host.nodes.insert(late, NodeReport { instance: Some("late".into()), ..absent(late) });
    host.exchange(client).await.expect("join");
    let warnings = client.status().await.expect("status").warnings;
    assert!(warnings.iter().any(|text| text.contains("do not know late")), "{warnings:?}");
    assert_eq!(code(client.create_instance(&instance("late", 0, 7000)).await), ErrorCode::Exists);
    client.delete_instance("late").await.expect("its data is given up");
    host.exchange(client).await.expect("sync");
    assert_eq!(host.nodes[&late].process, ProcessState::Removed);
    client.create_instance(&instance("late", 0, 7000)).await.expect("the name is free");
    world.server.stop().await;
}

#[tokio::test]
async fn a_load_balancer_hears_whether_clients_are_served() {
    let world = single().await;
    let http = crate::world::http(Name::agent(CLUSTER, "h"));
    let ask = async |path: &str| {
        let url = format!("https://127.0.0.1:{}{path}", world.ports[0]);
        let response = http.get(url).send().await.expect("answer");
        let status = response.status().as_u16();
        (status, response.json::<Health>().await.map(|health| health.state).ok())
    };
    assert_eq!(ask("/v1/health").await, (200, Some(HealthWord::Well)), "there is nothing yet");
    let mut host = Host::new("h");
    host.exchange(&world.client).await.expect("join");
    world.client.create_instance(&instance("cache", 1, 7000)).await.expect("create");
    assert_eq!(ask("/v1/health/cache").await, (503, Some(HealthWord::Down)), "no master yet");
    let address = format!("127.0.0.1:{}", world.ports[0]);
    let told = world.client.health(&address).await.expect("processes of the cluster get the body");
    assert_eq!((told.ready, told.state), (true, HealthWord::Down));
    crate::world::eventually("the instance to be served", async || {
        host.exchange(&world.client).await.expect("sync");
        (ask("/v1/health").await == (200, Some(HealthWord::Well))).then_some(())
    })
    .await;
    assert_eq!(ask("/v1/health/other").await, (404, None));
    world.server.stop().await;
}

#[tokio::test]
async fn an_endpoint_is_not_where_a_process_of_the_cluster_listens() {
    let (world, _) = single_with_host().await;
    let refused = world.client.create_instance(&instance("cache", 1, world.ports[0])).await;
    let error = refused.expect_err("the port of the config server");
    assert!(error.to_string().contains("belongs to a config server"), "{error}");
    world.server.stop().await;
}

#[tokio::test]
async fn an_instance_needs_a_host() {
    let world = single().await;
    let error = world.client.create_instance(&instance("cache", 0, 7000)).await.expect_err("early");
    assert!(error.to_string().contains("no host has joined"), "{error}");
    world.server.stop().await;
}

#[tokio::test]
async fn every_mistake_has_a_code_and_a_message() {
    let world = single().await;
    let http = crate::world::http(Name::agent(CLUSTER, "h"));
    let url = |path: &str| format!("https://127.0.0.1:{}{path}", world.ports[0]);
    let error = async |request: reqwest::RequestBuilder| {
        let response = request.send().await.expect("answer");
        let status = response.status().as_u16();
        let error: ApiError = response.json().await.expect("an ApiError");
        assert_eq!(status, error.status());
        error.code
    };
    assert_eq!(error(http.get(url("/v1/nothing"))).await, ErrorCode::NotFound);
    let post = |path: &str| http.post(url(path)).header("x-pollux-secret", SECRET);
    assert_eq!(error(post("/v1/status")).await, ErrorCode::Method);
    assert_eq!(error(http.get(url("/v1/hosts/h/sync"))).await, ErrorCode::ForeignCluster);
    assert_eq!(error(http.get(url("/v1/instances/x"))).await, ErrorCode::NotFound);
    assert_eq!(error(http.get(url("/v1/instances/%ff"))).await, ErrorCode::Invalid);
    assert_eq!(error(http.get(url("/v1/events?after=x"))).await, ErrorCode::Invalid);
    assert_eq!(error(post("/v1/instances").body("{")).await, ErrorCode::Invalid);
    let misspelt = r#"{"name":"a","prot":1}"#;
    assert_eq!(error(post("/v1/instances").body(misspelt)).await, ErrorCode::Invalid);
    assert_eq!(error(post("/v1/instances").body("[".repeat(100_000))).await, ErrorCode::Invalid);
    let huge = vec![b' '; (4 << 20) + 1];
    assert_eq!(error(post("/v1/instances").body(huge)).await, ErrorCode::TooLarge);
    assert_eq!(error(post("/v1/instances/x/failover")).await, ErrorCode::NotFound);
    let from_page = post("/v1/instances").header("origin", "http://evil.example");
    assert_eq!(error(from_page).await, ErrorCode::Unauthorized);
    // Changes take the secret; a stranger is turned away before the body is looked at.
    assert_eq!(error(http.post(url("/v1/instances")).body("{")).await, ErrorCode::Unauthorized);
    assert_eq!(error(http.delete(url("/v1/instances/x"))).await, ErrorCode::Unauthorized);
    // Internal requests prove cluster and secret, in this order.
    let sync = || http.post(url("/v1/hosts/h/sync"));
    assert_eq!(error(sync()).await, ErrorCode::ForeignCluster);
    let named = || sync().header("x-pollux-cluster", CLUSTER.to_string());
    assert_eq!(error(named()).await, ErrorCode::Unauthorized);
    assert_eq!(error(named().header("x-pollux-secret", "no")).await, ErrorCode::Unauthorized);
    let raft = http.post(url("/v1/raft/append"));
    assert_eq!(error(raft).await, ErrorCode::ForeignCluster);
    // Raft is for config servers, which show that they are.
    let server = crate::world::http(Name::config(CLUSTER, 2));
    for (http, expect) in [(&http, ErrorCode::Unauthorized), (&server, ErrorCode::Invalid)] {
        let garbage = http
            .post(url("/v1/raft/append"))
            .header("x-pollux-cluster", CLUSTER.to_string())
            .header("x-pollux-secret", SECRET)
            .body(vec![0xff; 40]);
        assert_eq!(error(garbage).await, expect);
    }
    world.server.stop().await;
}

#[tokio::test]
async fn stale_reports_are_refused() {
    let world = single().await;
    let mut host = Host::new("h");
    let early = host.report();
    host.exchange(&world.client).await.expect("join");
    assert_eq!(code(world.client.sync(&early).await), ErrorCode::Stale);
    let mut foreign = host.report();
    foreign.cluster = base::ClusterId(9);
    assert_eq!(code(world.client.sync(&foreign).await), ErrorCode::ForeignCluster);
    let mut older_agent = host.report();
    older_agent.agent.start = 0;
    assert_eq!(code(world.client.sync(&older_agent).await), ErrorCode::Stale);
    world.server.stop().await;
}

#[tokio::test]
async fn a_report_from_before_the_promotion_proves_no_death() {
    let (world, mut host) = single_with_host().await;
    world.client.create_instance(&instance("cache", 1, 7000)).await.expect("create");
    host.exchange(&world.client).await.expect("orders");
    let mut late = host.report();
    late.nodes.iter_mut().for_each(|node| {
        (node.process, node.state) = (api::ProcessState::Absent, None);
    });
    host.until(&world.client, "a master", |shard| shard.master.is_some()).await;
    // A new leader has heard nothing yet, so only the state can tell it that this report is too old.
    world.server.stop().await;
    let server = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect("again");
    let client = client(&world.ports);
    leader(&client).await;
    assert_eq!(code(client.sync(&late).await), ErrorCode::Stale);
    let shard = host.until(&client, "it is seen", |shard| shard.nodes[0].pid.is_some()).await;
    assert_eq!(shard.epoch, base::Epoch(1));
    server.stop().await;
}

#[tokio::test]
async fn what_was_committed_survives_a_restart() {
    let (world, mut host) = single_with_host().await;
    world.client.create_instance(&instance("cache", 1, 7000)).await.expect("create");
    let before = host.until(&world.client, "a master", |shard| shard.master.is_some()).await;
    world.server.stop().await;
    let server = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect("again");
    let client = client(&world.ports);
    leader(&client).await;
    let after = host
        .until(&client, "all is seen again", |shard| shard.nodes.iter().all(|n| n.pid.is_some()))
        .await;
    assert_eq!((after.master, after.epoch), (before.master, before.epoch), "no failover");
    server.stop().await;
}

#[tokio::test]
async fn a_server_says_why_it_does_not_start() {
    let world = single().await;
    let error = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect_err("twice");
    assert!(matches!(error, StartError::Directory(_)), "{error}");
    assert!(error.to_string().contains("in use by another process"), "{error}");
    let other = tempfile::tempdir().expect("tempdir");
    let error = Server::start(options(other.path(), 1, &world.ports)).await.expect_err("port");
    assert!(matches!(error, StartError::Listen { .. }), "{error}");
    world.server.stop().await;
    let mut foreign = options(world.dir.path(), 1, &world.ports);
    foreign.cluster = base::ClusterId(9);
    let error = Server::start(foreign).await.expect_err("foreign");
    assert!(error.to_string().contains("belongs to server 1 of cluster"), "{error}");
    let database = world.dir.path().join("config-1/raft.redb");
    // The log of another server of the same cluster: with its votes in memory this one could elect a second leader.
    let ports = free_ports(3);
    let second = Server::start(options(other.path(), 2, &ports)).await.expect("start");
    second.stop().await;
    let own = std::fs::read(&database).expect("read");
    std::fs::copy(other.path().join("config-2/raft.redb"), &database).expect("copy");
    let error = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect_err("alien");
    assert!(error.to_string().contains("it belongs to server 2 of cluster"), "{error}");
    std::fs::write(&database, own).expect("write");
    let server = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect("own");
    server.stop().await;
    std::fs::write(&database, b"not a database").expect("write");
    let error = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect_err("bad");
    assert!(matches!(error, StartError::Consensus(_)), "{error}");
    assert_eq!(std::fs::read(&database).expect("read"), b"not a database", "left as it was");
}

#[tokio::test]
async fn without_a_majority_there_is_no_leader_and_a_hint() {
    let dir = tempfile::tempdir().expect("tempdir");
    let ports = free_ports(3);
    let server = Server::start(options(dir.path(), 1, &ports)).await.expect("start");
    let client: Client = client(&ports[..1]);
    let error = client.status().await.expect_err("no leader");
    assert!(error.to_string().contains("no leader at present"), "{error}");
    let health = client.health(&format!("127.0.0.1:{}", ports[0])).await.expect("health");
    assert!(health.live && !health.ready);
    server.stop().await;
}

#[tokio::test]
async fn settings_of_an_instance_reach_all_its_nodes_and_are_shown_without_secrets() {
    let (world, mut host) = single_with_host().await;
    let client = &world.client;
    let mut unknown = instance("cache", 1, 7000);
    unknown.params = [("maxmemmory".to_owned(), "1gb".to_owned())].into();
    let refusal = client.create_instance(&unknown).await;
    assert!(format!("{refusal:?}").contains("did you mean maxmemory?"), "{refusal:?}");
    assert_eq!(code(refusal), ErrorCode::Invalid);
    let parameters = client.call(api::routes::PARAMETERS, &[], &()).await.expect("parameters");
    let fsync = parameters.iter().find(|it| it.name == "appendfsync").expect("listed");
    assert_eq!((&*fsync.kind, &*fsync.default, fsync.choices.len()), ("choice", "everysec", 3));
    client.create_instance(&instance("cache", 1, 7000)).await.expect("create");
    host.until(client, "the shard has a master", |shard| shard.master.is_some()).await;
    let pairs = [("MAXMEMORY", "1gb"), ("requirepass", "s3cret")];
    let set = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let rules = Some(vec!["on".to_owned()]);
    let users = vec![ChangeUser { name: "alice".into(), rules }];
    let request = ChangeInstance { set, users, port: Some(7001), ..ChangeInstance::default() };
    let status = host.change(client, "cache", &request).await.expect("changed");
    assert_eq!(status.endpoint, "127.0.0.1:7001");
    host.exchange(client).await.expect("orders");
    for order in &host.orders.nodes {
        assert_eq!((&*order.params["maxmemory"], &*order.params["requirepass"]), ("1gb", "s3cret"));
        assert_eq!((order.users["alice"].starts_with("on "), order.settings), (true, Some(1)));
    }
    let shown = client.instance_settings("cache").await.expect("settings");
    assert_eq!((&*shown.params["maxmemory"], shown.changes.len()), ("1gb", 1));
    let text = serde_json::to_string(&shown).expect("JSON");
    assert!(!text.contains("s3cret"), "{text}");
    let events = serde_json::to_string(&client.events(0).await.expect("events")).expect("JSON");
    assert!(events.contains("maxmemory 1gb") && !events.contains("s3cret"), "{events}");
    let unset = ["maxmemory".to_owned()].into();
    let request = ChangeInstance { unset, ..ChangeInstance::default() };
    host.change(client, "cache", &request).await.expect("changed");
    let shown = client.instance_settings("cache").await.expect("settings");
    assert!(!shown.params.contains_key("maxmemory"), "{shown:?}");
    world.server.stop().await;
}

#[tokio::test]
async fn no_instance_gets_a_redis_version_while_a_host_lacks_the_parameter() {
    let (world, mut host) = single_with_host().await;
    let client = &world.client;
    client.create_instance(&instance("first", 0, 7001)).await.expect("create");
    host.exchange(client).await.expect("orders");
    assert_eq!(host.orders.nodes[0].params["redis-version"], "7.4");
    assert_eq!(host.orders.nodes[0].params["cross-slot-transactions"], "atomic");
    assert_eq!(host.orders.nodes[0].params["proxy-order"], "data-first");

    host.capabilities =
        host.capabilities - api::Capability::RedisVersion - api::Capability::Transactions;
    host.capabilities =
        host.capabilities - api::Capability::DataFirstOrder - api::Capability::AutoGroups;
    host.capabilities = host.capabilities
        - api::Capability::Json
        - api::Capability::Search
        - api::Capability::Bloom
        - api::Capability::ClientBound;
    host.exchange(client).await.expect("orders");
    assert_eq!(Vec::from_iter(host.orders.nodes[0].params.keys()), ["activedefrag"]);
    let mut versioned = instance("cache", 1, 7000);
    versioned.params.insert("REDIS-VERSION".into(), "8.0".into());
    assert_eq!(code(client.create_instance(&versioned).await), ErrorCode::Conflict);

    client.create_instance(&instance("cache", 1, 7000)).await.expect("create");
    let shown = client.instance_settings("cache").await.expect("settings").params;
    assert_eq!((&*shown["redis-version"], &*shown["enable-json"]), ("auto", "no"));
    let request = ChangeInstance { set: versioned.params, ..ChangeInstance::default() };
    assert_eq!(code(client.change_instance("cache", &request).await), ErrorCode::Conflict);
    world.server.stop().await;
}
