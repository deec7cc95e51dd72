//! Who may connect, over REST, with a simulated host.

use api::client::{Client, ClientError};
use api::{Access, AccessLimits, ChangeAccess, ChangeGroup, ErrorCode, HostReport};

use crate::world::{Host, Single, instance, single_with_host};

const NAME: &str = "cache";

/// A master and a replica on one host, which has told of them.
async fn running() -> (Single, Host) {
    let (world, mut host) = single_with_host().await;
    world.client.create_instance(&instance(NAME, 1, 7000)).await.expect("created");
    host.until(&world.client, "a master", |shard| shard.master.is_some()).await;
    (world, host)
}

async fn allow(host: &mut Host, client: &Client, allow: &[&str]) -> Result<Access, ClientError> {
    let allow = allow.iter().map(|entry| (*entry).to_owned()).collect();
    let change = ChangeAccess { allow, ..ChangeAccess::default() };
    host.during(client, client.change_access(NAME, &change)).await
}

fn refusal<T: std::fmt::Debug>(answer: Result<T, ClientError>) -> (ErrorCode, String) {
    let error = answer.expect_err("refused");
    (error.code().expect("a refusal"), error.to_string())
}

/// Version of the rules that each node goes by.
fn held(host: &Host) -> Vec<Option<u64>> {
    host.nodes.values().map(|node| node.state.as_ref().and_then(|state| state.access)).collect()
}

#[tokio::test]
async fn a_change_is_answered_when_the_nodes_go_by_it() {
    let (world, mut host) = running().await;
    let client = &world.client;
    assert_eq!(client.access(NAME).await.expect("shown").networks, [""; 0]);
    assert_eq!(held(&host), [Some(0); 2]);
    let access = allow(&mut host, client, &["10.1.2.3/8", "127.0.0.1"]).await.expect("allowed");
    assert_eq!(access.networks, ["10.0.0.0/8", "127.0.0.1"]);
    assert_eq!(client.access(NAME).await.expect("shown"), access);
    let rules = &host.orders.access[NAME];
    assert_eq!((rules.networks.len(), rules.limits), (2, AccessLimits::default()));
    assert_eq!(held(&host), [Some(rules.version); 2]);

    let limits = AccessLimits { connections_per_second: 10, ..AccessLimits::default() };
    let change = ChangeAccess { limits: Some(limits), ..ChangeAccess::default() };
    let limited = host.during(client, client.change_access(NAME, &change)).await;
    assert_eq!(limited.expect("limited"), Access { limits, ..access });
    world.server.stop().await;
}

#[tokio::test]
async fn an_agent_gets_a_list_once() {
    let (world, mut host) = running().await;
    let client = &world.client;
    allow(&mut host, client, &["127.0.0.1"]).await.expect("allowed");
    let version = host.orders.access[NAME].version;
    let held_access = [(NAME.to_owned(), version)].into();
    let report = HostReport { held_access, ..host.report() };
    let orders = client.sync(&report).await.expect("orders");
    assert_eq!((orders.access.len(), orders.same_access), (0, report.held_access));
    world.server.stop().await;
}

#[tokio::test]
async fn an_agent_gets_the_orders_for_its_nodes_again_only_if_they_differ() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let first = client.sync(&host.report()).await.expect("orders");
    let held_nodes = first.nodes_version;
    let same = client.sync(&HostReport { held_nodes, ..host.report() }).await.expect("orders");
    assert_eq!(
        (first.nodes.is_empty(), same.nodes.len(), same.nodes_version),
        (false, 0, held_nodes)
    );
    client.remove_instance(NAME).await.expect("removed");
    let other = client.sync(&HostReport { held_nodes, ..host.report() }).await.expect("orders");
    assert!(other.nodes.len() == first.nodes.len() && other.nodes_version != held_nodes);
    world.server.stop().await;
}

#[tokio::test]
async fn mistakes_are_refused_and_change_nothing() {
    let (world, mut host) = running().await;
    let client = &world.client;
    allow(&mut host, client, &["127.0.0.1"]).await.expect("allowed");
    for entry in ["0.0.0.0", "10.0.0.0/40", "office"] {
        let (code, text) = refusal(allow(&mut host, client, &[entry]).await);
        assert!(code == ErrorCode::Invalid && text.contains(entry), "{code:?} {text}");
    }
    let deny = |entry: &str| ChangeAccess { deny: vec![entry.into()], ..ChangeAccess::default() };
    let absent = client.change_access(NAME, &deny("10.0.0.0/8")).await;
    assert_eq!(refusal(absent).0, ErrorCode::Invalid);
    let (code, text) = refusal(client.change_access(NAME, &deny("127.0.0.1")).await);
    assert_eq!(code, ErrorCode::Conflict, "that would let everybody in");
    assert!(text.contains("`pollux access open cache`"), "{text}");
    assert_eq!(refusal(client.access("nobody").await).0, ErrorCode::NotFound);
    let nobody = client.change_access("nobody", &deny("127.0.0.1")).await;
    assert_eq!(refusal(nobody).0, ErrorCode::NotFound);
    assert_eq!(client.access(NAME).await.expect("shown").networks, ["127.0.0.1"]);
    world.server.stop().await;
}

#[tokio::test]
async fn instances_share_groups() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let office = ["10.1.0.0/16".to_owned()];
    let made = client.set_access_group("office", &office).await.expect("made");
    assert_eq!((made.networks, made.instances.len()), (1, 0));
    let access = allow(&mut host, client, &["office"]).await.expect("allowed");
    assert_eq!((access.groups, access.networks.len()), (vec!["office".to_owned()], 0));

    let more = ChangeGroup { add: vec!["10.2.0.0/16".into()], ..ChangeGroup::default() };
    let changed = host.during(client, client.change_access_group("office", &more)).await;
    let changed = changed.expect("changed");
    assert_eq!((changed.networks, changed.instances), (2, vec![NAME.to_owned()]));
    let rules = &host.orders.access[NAME];
    assert_eq!((rules.networks.len(), held(&host)), (2, vec![Some(rules.version); 2]));

    assert_eq!(refusal(client.remove_access_group("office").await).0, ErrorCode::Conflict);
    let groups = client.access_groups().await.expect("listed");
    assert_eq!(groups["office"], ["10.1.0.0/16", "10.2.0.0/16"]);
    let alone = ChangeAccess { groups: Some(Vec::new()), ..ChangeAccess::default() };
    host.during(client, client.change_access(NAME, &alone)).await.expect("open");
    client.remove_access_group("office").await.expect("removed");
    assert!(client.access_groups().await.expect("listed").is_empty());
    world.server.stop().await;
}

#[tokio::test]
async fn a_list_may_be_long() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let address = |number: u32| std::net::Ipv4Addr::from(number + (1 << 24)).to_string();
    let networks = (0..100_000).map(address).collect();
    let change = ChangeAccess { networks: Some(networks), ..ChangeAccess::default() };
    let access = host.during(client, client.change_access(NAME, &change)).await.expect("changed");
    assert_eq!(access.networks.len(), 100_000);
    world.server.stop().await;
}
