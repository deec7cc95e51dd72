//! Operations outlast their leader, and can be cancelled. A restart of the only config server makes a new leader.

use api::client::Client;
use api::{
    ChangeHost, Destination, ErrorCode, OperationKind, OperationState, OperationStatus,
    RestoreRequest, routes,
};
use control::Server;

use crate::recovery::{NAME, Site, newest, running};
use crate::world::{Single, eventually, leader, options};

async fn with_new_leader(world: Single) -> Single {
    world.server.stop().await;
    let server = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect("again");
    leader(&world.client).await;
    Single { server, ..world }
}

/// Lets the host work until the operation is in this phase.
async fn in_phase(site: &mut Site, client: &Client, id: u64, phase: &str) -> OperationStatus {
    eventually(phase, async || {
        site.turn(client).await;
        Some(client.operation(id).await.expect("it is known")).filter(|it| it.phase == phase)
    })
    .await
}

fn as_copy() -> Destination {
    Destination::New { name: "copy".into(), endpoint: None, port: None }
}

#[tokio::test]
async fn a_restore_goes_on_under_a_new_leader_in_each_phase() {
    let (mut world, mut site) = running().await;
    site.holds_seeds = true;
    let id = world.client.restore(NAME, &newest(Destination::InPlace)).await.expect("it begins").id;
    for phase in ["looks for the data", "loads the data"] {
        in_phase(&mut site, &world.client, id, phase).await;
        world = with_new_leader(world).await;
    }
    site.holds_seeds = false;
    let ended = in_phase(&mut site, &world.client, id, "ended").await;
    assert_eq!((ended.state, ended.kind), (OperationState::Done, OperationKind::Restore));
    assert_eq!(ended.result.as_ref().expect("a result")["endpoint"], "127.0.0.1:7000");
    assert_eq!(world.client.deleted().await.expect("a list").len(), 1, "it was restored once");

    let world = with_new_leader(world).await;
    let listed = world.client.call(routes::OPERATIONS, &[("instance", NAME)], &()).await;
    assert_eq!(listed.expect("a list"), [ended]);
    world.server.stop().await;
}

#[tokio::test]
async fn a_cancelled_restore_leaves_no_instance() {
    let (world, mut site) = running().await;
    let client = &world.client;
    let before = client.instance(NAME).await.expect("status").shards[0].id;
    site.holds_seeds = true;
    for into in [as_copy(), Destination::InPlace] {
        let id = client.restore(NAME, &newest(into)).await.expect("it begins").id;
        assert!(in_phase(&mut site, client, id, "loads the data").await.can_cancel);
        client.cancel_operation(id).await.expect("it can be cancelled");
        let ended = in_phase(&mut site, client, id, "ended").await;
        assert_eq!(ended.state, OperationState::Cancelled, "{ended:?}");
        let again = client.cancel_operation(id).await.expect_err("it has ended");
        assert_eq!(again.code(), Some(ErrorCode::Conflict));
        eventually("the new instance to be gone", async || {
            site.turn(client).await;
            (client.status().await.expect("status").instances.len() == 1).then_some(())
        })
        .await;
    }
    assert_eq!(client.instance(NAME).await.expect("status").shards[0].id, before);
    world.server.stop().await;
}

async fn drain(site: &mut Site, client: &Client) -> u64 {
    let request = ChangeHost { draining: Some(true) };
    let host = site.during(client, client.change_host("h", &request)).await;
    host.expect("it drains").operation.expect("an operation")
}

#[tokio::test]
async fn a_drain_says_why_it_waits_and_goes_on_under_a_new_leader() {
    let (world, mut site) = running().await;
    let client = &world.client;
    // The drain cannot finish: there is no other host for the node.
    let id = drain(&mut site, client).await;
    assert_eq!(drain(&mut site, client).await, id, "a repeated request begins nothing");
    eventually("the reason for waiting", async || {
        let doing = client.operation(id).await.expect("it is known").doing;
        doing.starts_with("host h still has node-").then_some(())
    })
    .await;
    client.cancel_operation(id).await.expect("it can be cancelled");
    assert_eq!(in_phase(&mut site, client, id, "ended").await.state, OperationState::Cancelled);
    assert_eq!(client.hosts().await.expect("a list")[0].state, api::HostWord::Alive);

    let id = drain(&mut site, client).await;
    let world = with_new_leader(world).await;
    let client = &world.client;
    site.during(client, client.remove_instance(NAME)).await.expect("for good");
    assert_eq!(in_phase(&mut site, client, id, "ended").await.state, OperationState::Done);
    world.server.stop().await;
}

#[tokio::test]
async fn a_dry_run_is_not_written_to_raft() {
    let (world, mut site) = running().await;
    let request = RestoreRequest { dry_run: true, ..newest(as_copy()) };
    let id = world.client.restore(NAME, &request).await.expect("it begins").id;
    let ended = in_phase(&mut site, &world.client, id, "ended").await;
    assert_eq!((ended.state, ended.is_durable), (OperationState::Done, false), "{ended:?}");
    let world = with_new_leader(world).await;
    let forgotten = world.client.operation(id).await.expect_err("it ended with its leader");
    assert_eq!(forgotten.code(), Some(ErrorCode::NotFound));
    world.server.stop().await;
}
