//! Config servers that were given up, lost their disk, or are gone.

use std::time::{Duration, Instant};

use api::client::{Client, ClientError};
use api::{AddServer, CreateInvite, ErrorCode, JoinRequest, JoiningHost, Place, Settings};
use control::{Members, Options, Server, StartError, backup};
use trust::Name;

use crate::world::{
    CLUSTER, Host, SECRET, authority, client, credentials, eventually, free_ports, instance,
    leader, options, single, single_with_host,
};

#[tokio::test]
async fn a_restored_group_does_not_hear_the_lost_one() {
    let world = single().await;
    let saved = backup::Backup::decode(&world.client.backup().await.expect("backup"));
    world.server.stop().await;
    let dir = tempfile::tempdir().expect("tempdir");
    // The same number at the same address, as servers of the lost group know it.
    let restored = options(dir.path(), 1, &world.ports);
    backup::restore(&restored, saved.expect("readable"), "a file".into()).await.expect("restore");
    let server = Server::start(restored).await.expect("start");
    leader(&client(&world.ports)).await;
    let http = crate::world::http(Name::config(CLUSTER, 2));
    let url = format!("https://127.0.0.1:{}/v1/raft/append", world.ports[0]);
    let status = async |group: Option<&str>| {
        let request = http
            .post(&url)
            .header("x-pollux-cluster", CLUSTER.to_string())
            .header("x-pollux-secret", SECRET);
        let request = match group {
            Some(group) => request.header("x-pollux-group", group),
            None => request,
        };
        request.body(vec![0xff; 40]).send().await.expect("answer").status().as_u16()
    };
    assert_eq!(status(Some("0000000000000000")).await, 409, "the group that founded the cluster");
    assert_eq!(status(None).await, 409, "the same, of a version that names no group");
    let own = std::fs::read_to_string(dir.path().join("config-1/group")).expect("written down");
    assert_eq!(status(Some(own.trim())).await, 400, "heard, and not understood");
    server.stop().await;
}

/// Only `control::run` obeys the call to leave a group, so the old leader has to find out by itself here.
#[tokio::test]
async fn a_leader_refuses_requests_while_a_member_answers_from_a_later_group() {
    let world = single().await;
    let ports = [world.ports[0], free_ports(1)[0]];
    let address = format!("127.0.0.1:{}", ports[1]);
    let learner = AddServer { address: address.clone(), sentinel: None };
    assert_eq!(world.client.add_server(&learner).await.expect("joins").server, 2);
    let saved = backup::Backup::decode(&world.client.backup().await.expect("backup"));
    let members = Members::Founders([(2, address)].into());
    let later = Options { members, ..options(world.dir.path(), 2, &ports) };
    backup::restore(&later, saved.expect("readable"), "a file".into()).await.expect("restore");
    let successor = Server::start(later).await.expect("start");
    let change = Settings { replace_after_seconds: Some(100), ..Settings::default() };
    eventually("the old leader to refuse reads and changes", async || {
        let errors = [world.client.status().await.err()?, world.client.set(&change).await.err()?];
        errors.iter().all(|error| matches!(error, ClientError::Leaderless { .. })).then_some(())
    })
    .await;
    successor.stop().await;
    leader(&world.client).await;
    world.server.stop().await;
}

#[tokio::test]
async fn a_restarted_leader_calls_the_other_members_before_it_takes_a_request() {
    let world = single().await;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = silent.local_addr().expect("an address").to_string();
    world.client.add_server(&AddServer { address, sentinel: None }).await.expect("joins");
    world.server.stop().await;
    let begun = Instant::now();
    let server = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect("start");
    leader(&client(&world.ports)).await;
    assert!(begun.elapsed() >= Duration::from_secs(1), "a member has that long for its answer");
    server.stop().await;
}

#[tokio::test]
async fn a_server_with_an_empty_disk_is_another_one() {
    let world = single().await;
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let request = AddServer { address: address.clone(), sentinel: None };
    let first = world.client.add_server(&request).await.expect("joins").server;
    let second = world.client.add_server(&request).await.expect("joins with nothing").server;
    assert!(second > first, "{first} {second}");
    let members = world.client.cluster().await.expect("cluster").members;
    let here: Vec<u64> = members.iter().filter(|m| m.address == address).map(|m| m.id).collect();
    assert_eq!(here, [second]);
    // One that is alive keeps its address.
    let own = AddServer { address: format!("127.0.0.1:{}", world.ports[0]), sentinel: None };
    let refused = world.client.add_server(&own).await.expect_err("it is taken");
    assert_eq!(refused.code(), Some(ErrorCode::Exists));
    // Nobody has started the one that joined: people are told.
    eventually("a warning", async || {
        let status = world.client.status().await.ok()?;
        let name = format!("config server {second} ({address}) has not answered");
        status.warnings.iter().any(|warning| warning.contains(&name)).then_some(())
    })
    .await;
    world.server.stop().await;
}

#[tokio::test]
async fn a_server_that_lost_its_log_does_not_start() {
    let world = single().await;
    world.server.stop().await;
    std::fs::remove_file(world.dir.path().join("config-1/raft.redb")).expect("remove");
    let error = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect_err("lost");
    assert!(matches!(error, StartError::Directory(_)), "{error}");
    assert!(error.to_string().contains("pollux config remove 1"), "{error}");
}

#[tokio::test]
async fn of_two_machines_that_join_with_one_name_one_is_refused() {
    let world = single().await;
    let invite = async || world.client.invite(&CreateInvite::default()).await.ok();
    let token = eventually("the authority that a token names", invite).await.token;
    let join = async |machine: &str| {
        let servers = vec![format!("127.0.0.1:{}", world.ports[0])];
        let stranger = Client::stranger(servers, token.authority.as_deref());
        let host = Some(JoiningHost { name: "h".into(), place: Place::default() });
        let request = JoinRequest { token: token.clone(), host };
        let joined = stranger.of_machine(machine.into()).join(&request).await;
        joined.map(drop).map_err(|error| error.code())
    };
    let taken = Err(Some(ErrorCode::Exists));
    let (winner, loser) = match tokio::join!(join("a"), join("b")) {
        (Ok(()), b) if b == taken => ("a", "b"),
        (a, Ok(())) if a == taken => ("b", "a"),
        both => panic!("{both:?}"),
    };
    assert_eq!(join(winner).await, Ok(()), "it has missed the answer");
    assert_eq!(join(loser).await, taken);
    world.client.remove_host("h", false).await.expect("it has no nodes");
    assert_eq!(join(loser).await, Ok(()), "the name is free");
    world.server.stop().await;
}

#[tokio::test]
async fn a_machine_does_not_speak_for_the_next_one_of_its_name() {
    let world = single().await;
    let old = client(&world.ports).of_machine("old".into());
    let mut host = Host::new("h");
    // The second report finds the host known, and its machine is noted.
    for _ in 0..2 {
        host.exchange(&old).await.expect("it is the first");
    }
    world.client.remove_host("h", false).await.expect("it has no nodes");
    let invite = async || world.client.invite(&CreateInvite::default()).await.ok();
    let token = eventually("the authority that a token names", invite).await.token;
    let servers = vec![format!("127.0.0.1:{}", world.ports[0])];
    let stranger = Client::stranger(servers, token.authority.as_deref()).of_machine("new".into());
    let joining = JoiningHost { name: "h".into(), place: Place::default() };
    stranger.join(&JoinRequest { token, host: Some(joining) }).await.expect("another machine");
    let refused = host.exchange(&old).await.expect_err("the name is another's");
    assert_eq!(refused.code(), Some(ErrorCode::Removed));
    Host::new("h").exchange(&client(&world.ports).of_machine("new".into())).await.expect("its own");
    world.server.stop().await;
}

#[tokio::test]
async fn an_older_copy_of_the_state_takes_over_what_the_nodes_know() {
    let (world, mut host) = single_with_host().await;
    world.client.create_instance(&instance("cache", 0, 7000)).await.expect("create");
    let before = host.until(&world.client, "a master", |shard| shard.master.is_some()).await;
    world.server.stop().await;
    let (dir, copy) = (world.dir.path().join("config-1"), world.dir.path().join("copy"));
    std::fs::create_dir(&copy).expect("create");
    let all = std::fs::read_dir(&dir).expect("a directory").map(|file| file.expect("a file"));
    for file in all.filter(|file| file.path().is_file()) {
        std::fs::copy(file.path(), copy.join(file.file_name())).expect("copy");
    }
    let start = async || {
        let server = Server::start(options(world.dir.path(), 1, &world.ports)).await;
        let client = client(&world.ports);
        leader(&client).await;
        (server.expect("start"), client)
    };
    let (server, newer) = start().await;
    for seconds in 100..110 {
        let settings = Settings { replace_after_seconds: Some(seconds), ..Settings::default() };
        newer.set(&settings).await.expect("a change");
    }
    host.exchange(&newer).await.expect("orders");
    let held = host.orders.revision;
    server.stop().await;
    std::fs::remove_dir_all(&dir).expect("remove");
    std::fs::rename(&copy, &dir).expect("put back");
    let (server, older) = start().await;
    assert!(older.status().await.expect("status").revision < held);
    host.until(&older, "its master is known again", |shard| {
        shard.master.is_some() && shard.epoch > before.epoch
    })
    .await;
    assert!(host.orders.revision > held, "the host takes orders again");
    let events = older.events(0).await.expect("events");
    assert!(events.iter().any(|event| event.message.contains("an older copy")), "{events:?}");
    server.stop().await;
}

/// In its old term, a leader from an older disk would give new entries the ids of entries that its followers have.
#[tokio::test]
async fn a_restarted_leader_begins_a_new_term() {
    let world = single().await;
    let before = world.client.cluster().await.expect("cluster").term;
    let world = crate::world::with_new_leader(world).await;
    assert!(world.client.cluster().await.expect("cluster").term > before);
    world.server.stop().await;
}

#[tokio::test]
async fn a_cluster_that_still_calls_is_told_from_a_health_check() {
    let caller = async |call: &dyn Fn(String) -> Call, wait| {
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let addresses = [address.parse().expect("an address")];
        tokio::select! {
            biased;
            found = control::calling_cluster(&addresses, wait) => found.expect("the port is free"),
            () = async { loop { call(address.clone()).await } } => unreachable!(),
        }
    };
    type Call = std::pin::Pin<Box<dyn Future<Output = ()>>>;
    let process = |credentials: Option<std::sync::Arc<trust::Credentials>>| {
        move |address: String| -> Call {
            let client = Client::with(vec![address], CLUSTER, "secret", credentials.as_ref());
            Box::pin(async move { drop(client.status().await) })
        }
    };
    let (long, short) = (Duration::from_secs(60), Duration::from_millis(500));
    for links in [None, Some(credentials(authority(), None))] {
        assert_eq!(caller(&process(links), long).await, Some([127, 0, 0, 1].into()));
    }
    for scheme in ["http", "https"] {
        let http = reqwest::Client::builder().no_proxy();
        let http =
            http.tls_backend_preconfigured(trust::rules_for_http(None)).build().expect("http");
        let check = |address: String| -> Call {
            let request = http.get(format!("{scheme}://{address}/v1/health"));
            Box::pin(async move { drop(request.send().await) })
        };
        assert_eq!(caller(&check, short).await, None, "{scheme}");
    }
}
