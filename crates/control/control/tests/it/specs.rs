//! Specifications over REST, and an instance that has one, with a simulated host.

use api::client::ClientError;
use api::{ChangeInstance, ChangeSpec, CreateInstance, Edition, ErrorCode};

use crate::world::{Host, instance, single, single_with_host};

const NAME: &str = "shop";
const GB: u64 = 1 << 30;

fn code<T: std::fmt::Debug>(answer: Result<T, ClientError>) -> ErrorCode {
    answer.expect_err("refused").code().expect("a refusal")
}

/// Two shards without replicas behind a proxy.
fn pair(gigabytes: u64) -> ChangeSpec {
    ChangeSpec {
        memory: Some(gigabytes * GB),
        shards: Some(2),
        replicas: Some(0),
        proxies: Some(1),
        connections: Some(100),
        bandwidth: Some(1 << 20),
    }
}

#[tokio::test]
async fn people_change_the_table() {
    let world = single().await;
    let client = &world.client;
    let first = client.specs().await.expect("the table");
    assert!(first.iter().any(|spec| spec.name == "cluster-64g-8"), "{first:?}");
    let made = client.change_spec("pair", &pair(2)).await.expect("added");
    assert_eq!(client.spec("pair").await.expect("it is there"), made);
    let more = ChangeSpec { connections: Some(7), ..ChangeSpec::default() };
    let more = client.change_spec("pair", &more).await.expect("changed");
    assert_eq!((more.connections, more.memory), (7, made.memory));
    assert_eq!(code(client.change_spec("new", &ChangeSpec::default()).await), ErrorCode::Invalid);
    assert_eq!(client.delete_spec("pair").await.expect("removed"), first);
    assert_eq!(code(client.delete_spec("pair").await), ErrorCode::NotFound);
    world.server.stop().await;
}

/// What nodes and proxies have of a parameter, each value once.
fn told(host: &Host, name: &str) -> Vec<String> {
    let nodes = host.orders.nodes.iter().map(|order| &order.params);
    let params = nodes.chain(host.orders.proxies.iter().map(|order| &order.params));
    let mut values: Vec<String> = params.filter_map(|params| params.get(name).cloned()).collect();
    values.dedup();
    values
}

#[tokio::test]
async fn an_instance_has_the_size_and_the_limits_of_its_specification() {
    let (world, mut host) = single_with_host().await;
    let client = &world.client;
    for (name, gigabytes) in [("small", 2), ("large", 4)] {
        client.change_spec(name, &pair(gigabytes)).await.expect("added");
    }
    let plain = CreateInstance { replicas: None, ..instance(NAME, 1, 7000) };
    let request = |spec: &str| CreateInstance { spec: Some(spec.to_owned()), ..plain.clone() };
    assert_eq!(code(client.create_instance(&request("none")).await), ErrorCode::NotFound);
    let sized = CreateInstance { replicas: Some(1), ..request("small") };
    assert_eq!(code(client.create_instance(&sized).await), ErrorCode::Invalid);
    let made = client.create_instance(&request("small")).await.expect("created");
    assert_eq!((made.edition, made.shards.len(), made.nodes.len()), (Edition::Cluster, 2, 2));
    host.exchange(client).await.expect("orders");
    assert_eq!(told(&host, "maxmemory"), [GB.to_string()]);
    assert_eq!(told(&host, "maxclients"), ["50", "100"]);
    assert_eq!(told(&host, "client-bytes-per-second"), ["524288", "1048576"]);

    let set = [("maxmemory".to_owned(), "2gb".to_owned())].into();
    let more = ChangeInstance { set, ..ChangeInstance::default() };
    assert_eq!(code(host.change(client, NAME, &more).await), ErrorCode::Invalid);
    let spec = |spec: &str| ChangeInstance { spec: Some(spec.into()), ..ChangeInstance::default() };
    host.change(client, NAME, &spec("large")).await.expect("another specification");
    host.change(client, NAME, &more).await.expect("it allows that");
    let other = host.change(client, NAME, &spec("standard-4g")).await;
    assert_eq!(code(other), ErrorCode::Conflict, "that one has no proxies");
    let settings = client.instance_settings(NAME).await.expect("settings");
    assert_eq!(settings.spec.map(|spec| spec.name).as_deref(), Some("large"));
    host.change(client, NAME, &spec("")).await.expect("no limits");
    host.exchange(client).await.expect("orders");
    assert!(told(&host, "maxclients").is_empty());
    world.server.stop().await;
}
