//! Operations outlast their leader, and can be cancelled. A restart of the only config server makes a new leader.

use api::client::Client;
use api::{
    ChangeHost, ChangeInstance, CutoverRequest, Destination, Ending, ErrorCode, ImportRequest,
    OperationKind, OperationState, OperationStatus, RestoreRequest, Source, SourceState, routes,
};

use crate::recovery::{NAME, Site, newest, running};
use crate::world::{Host, Single, eventually, instance, single_with_host, with_new_leader};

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

#[tokio::test(flavor = "multi_thread")]
async fn imports_at_the_same_moment_get_different_ports() {
    let (world, _host) = single_with_host().await;
    world.client.create_instance(&instance("first", 0, 7000)).await.expect("created");
    let import = async |name: &str, any_port: bool| {
        let (user, password) = (String::new(), String::new());
        let source = Source { host: "old".into(), port: 6379, user, password, ending: Ending::No };
        let request = ImportRequest { instance: instance(name, 0, 7000), source };
        world.client.import_file("dump.rdb", false, any_port, 0, &request).await
    };
    let named = import("named", false).await.expect_err("its port is taken");
    assert_eq!(named.code(), Some(ErrorCode::Exists));
    let (a, b) = tokio::join!(import("a", true), import("b", true));
    let mut endpoints = [a, b].map(|made| made.expect("created").endpoint);
    endpoints.sort();
    assert_eq!(endpoints, ["127.0.0.1:7001", "127.0.0.1:7002"]);
    let again = import("a", true).await.expect_err("its name is taken");
    assert_eq!(again.code(), Some(ErrorCode::Exists));
    world.server.stop().await;
}

/// An instance whose master follows a source. The source never sends its last write, and never confirms that a fence is lifted.
async fn following() -> (Single, Host) {
    let (world, mut host) = single_with_host().await;
    let (user, password) = (String::new(), String::new());
    let source = Source { host: "old".into(), port: 6379, user, password, ending: Ending::No };
    let told = SourceState { link: "connected".into(), ..SourceState::waiting(&source) };
    let request = ImportRequest { instance: instance(NAME, 0, 7000), source };
    world.client.import(false, 0, &request).await.expect("created");
    eventually("the master to follow", async || {
        let states = host.nodes.values_mut().filter_map(|node| node.state.as_mut());
        states.for_each(|state| state.source = Some(told.clone()));
        host.exchange(&world.client).await.expect("sync");
        world.client.instance(NAME).await.expect("status").source.filter(SourceState::is_following)
    })
    .await;
    (world, host)
}

/// Waits until the newest operation is as `is_wanted` says.
async fn until_newest(client: &Client, is_wanted: impl Fn(&OperationStatus) -> bool) {
    eventually("the newest operation to get there", async || {
        let all = client.call(routes::OPERATIONS, &[], &()).await.expect("a list");
        all.first().is_some_and(&is_wanted).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_deletion_ends_the_cutover_first_which_claims_nothing_without_proof() {
    let (world, mut host) = following().await;
    let client = &world.client;
    let request = CutoverRequest { timeout_ms: Some(600_000), ..CutoverRequest::default() };
    let delete = async {
        until_newest(client, |it| it.phase == "waits for the last writes").await;
        client.delete_instance(NAME).await
    };
    let both = async { tokio::join!(client.cutover(NAME, &request), delete) };
    let (cutover, deletion) = host.during(client, both).await;
    deletion.expect("deleted");
    let why = cutover.expect_err("given up").to_string();
    assert!(why.contains("has cancelled") && why.contains("min-replicas-to-write 0"), "{why}");
    world.server.stop().await;
}

#[tokio::test]
async fn a_backup_says_that_it_waits_for_the_cutover() {
    let (world, mut host) = following().await;
    let client = &world.client;
    host.during(client, client.create_backup(NAME)).await.expect("it begins");
    let said = until_newest(client, |it| it.doing.contains("`pollux instance cutover cache`"));
    host.during(client, said).await;
    world.server.stop().await;
}

#[tokio::test]
async fn a_change_names_the_nodes_that_have_not_confirmed_it() {
    let (world, mut host) = single_with_host().await;
    let client = &world.client;
    client.create_instance(&instance(NAME, 0, 7000)).await.expect("created");
    host.until(client, "a master", |shard| shard.master.is_some()).await;
    let set = [("timeout".to_owned(), "7".to_owned())].into();
    let request = ChangeInstance { set, ..ChangeInstance::default() };
    // The host reports no more.
    let effects = client.change_instance(NAME, &request).await.expect("stored").effects;
    assert_eq!(effects, ["the change is stored, but not yet confirmed by node-1"]);
    world.server.stop().await;
}
