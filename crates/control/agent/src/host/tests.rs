//! Tests of the keepers of a host, without a config server.

use base::{Incarnation, ShardId};
use serde_json::json;

use base::ClusterId;

use super::*;
use crate::processes::decide::Patience;

const CLUSTER: ClusterId = ClusterId(1);

fn options(dir: &Path) -> Options {
    Options {
        dir: dir.join("agent"),
        nodes_dir: dir.join("nodes"),
        proxies_dir: dir.join("proxies"),
        host_dir: dir.to_owned(),
        host: "a".to_owned(),
        cluster: CLUSTER,
        secret: String::new(),
        config_servers: Vec::new(),
        binary: "pollux".into(),
        listen: [127, 0, 0, 1].into(),
        ports: None,
        seeds: Vec::new(),
        zone: String::new(),
        region: String::new(),
        patience: Patience::default(),
        authorities: None,
        owns_cgroup: false,
        programs: None,
    }
}

fn orders(revision: u64, nodes: &[serde_json::Value]) -> HostOrders {
    let orders = json!({"revision": revision, "cluster": CLUSTER, "secret": "", "nodes": nodes});
    serde_json::from_value(orders).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_that_no_order_names_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    create_private(&options.dir).unwrap();
    let [left, half] = ["proxy-1", "proxy-2.removed"].map(|name| options.proxies_dir.join(name));
    create_private(&left).unwrap();
    create_private(&half).unwrap();
    let client = Arc::new(Client::new(Vec::new(), CLUSTER, ""));
    let mut agent = Keepers::new(&options, 1, None, None, client);
    agent.proxies.find().unwrap();
    assert!(!half.exists(), "an agent has died while it removed it");
    agent.instruct();
    let is_removed = |agent: &Keepers| {
        agent.proxies.reports().iter().any(|told| told.process == ProcessState::Removed)
    };
    testkit::wait::until("it is known", || !agent.proxies.reports().is_empty());
    assert!(left.exists() && !is_removed(&agent), "there are no orders yet");
    assert!(agent.take(orders(1, &[])));
    testkit::wait::until("it is removed", || is_removed(&agent));
    assert!(!left.exists());
    agent.instruct();
    assert!(agent.proxies.reports().is_empty());
}

#[tokio::test]
async fn a_removed_node_is_forgotten_when_the_config_servers_know() {
    let dir = tempfile::tempdir().unwrap();
    let options = options(dir.path());
    create_private(&options.dir).unwrap();
    create_private(&options.nodes_dir.join("node-1")).unwrap();
    let client = Arc::new(Client::new(Vec::new(), CLUSTER, ""));
    let mut agent = Keepers::new(&options, 1, None, None, client);
    let removed = json!({
        "node": NodeId(1), "shard": ShardId(0), "instance": "test", "incarnation": Incarnation(1),
        "epoch": 1, "role": Role::Removed, "hash_seed": 0,
    });
    assert!(agent.take(orders(1, std::slice::from_ref(&removed))));
    let keeper = agent.keepers.get_mut(&NodeId(1)).unwrap();
    let is_removed = |report: &Option<NodeReport>| {
        report.as_ref().is_some_and(|report| report.process == ProcessState::Removed)
    };
    keeper.report.wait_for(is_removed).await.unwrap();
    assert!(!options.nodes_dir.join("node-1").exists());
    assert!(agent.take(orders(2, &[removed])));
    assert_eq!(agent.keepers.len(), 1, "they may not have heard of it");
    assert!(agent.take(orders(3, &[])));
    assert!(agent.keepers.is_empty());
}
