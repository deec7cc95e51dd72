//! Change feeds over REST, with a simulated host.

use api::client::ClientError;
use api::client::audit::Search;
use api::{Capabilities, Capability, ChangeInstance, CreateFeed, ErrorCode};
use base::UnixMs;
use futures_util::future::join_all;
use protocol::feeds::FeedGroup;

use crate::world::{Host, Single, eventually, instance, now, single_with_host};

const NAME: &str = "cache";

async fn running() -> (Single, Host) {
    let (world, mut host) = single_with_host().await;
    world.client.create_instance(&instance(NAME, 1, 7000)).await.expect("created");
    host.until(&world.client, "a master", |shard| shard.master.is_some()).await;
    for state in host.nodes.values_mut().filter_map(|node| node.state.as_mut()) {
        state.capabilities = Capabilities::ALL;
    }
    host.exchange(&world.client).await.expect("reported");
    (world, host)
}

fn named(name: &str) -> CreateFeed {
    CreateFeed { name: name.into(), ..CreateFeed::default() }
}

fn set(name: &str, value: &str) -> ChangeInstance {
    ChangeInstance { set: [(name.into(), value.into())].into(), ..ChangeInstance::default() }
}

#[track_caller]
fn check<T: std::fmt::Debug>(answer: Result<T, ClientError>, code: ErrorCode, expect: &str) {
    let error = answer.expect_err("refused");
    assert!(error.code() == Some(code) && error.to_string().contains(expect), "{error:?}");
}

/// The parameter `feeds` of each node.
fn ordered(host: &Host) -> Vec<Option<&str>> {
    host.orders.nodes.iter().map(|order| order.params.get("feeds").map(String::as_str)).collect()
}

#[tokio::test]
async fn a_feed_is_created_shown_with_its_groups_and_deleted() {
    let (world, mut host) = running().await;
    let client = &world.client;
    let request =
        CreateFeed { patterns: vec!["user:*".into()], from_ms: Some(UnixMs(17)), ..named("users") };
    let feed = host.during(client, client.create_feed(NAME, &request)).await.expect("created");
    assert_eq!((feed.key.as_str(), feed.warnings.len()), ("pollux:feed:users", 0));
    assert_eq!(ordered(&host), [Some("users@17=user:*"); 2]);

    let waiting_since = Some(UnixMs(now().0 - 60_000));
    let group = |feed: &str| FeedGroup {
        feed: feed.into(),
        name: "search".into(),
        pending: 3,
        waiting_since,
        ..FeedGroup::default()
    };
    for state in host.nodes.values_mut().filter_map(|node| node.state.as_mut()) {
        state.feed_groups = vec![group("deleted"), group("users")];
    }
    let groups = eventually("the master reports the group", async || {
        host.exchange(client).await.ok()?;
        Some(client.feed(NAME, "users").await.ok()?.groups).filter(|groups| !groups.is_empty())
    });
    let groups = groups.await;
    assert!(
        groups.len() == 1 && groups[0].pending == 3 && groups[0].lag_ms >= 60_000,
        "{groups:?}"
    );

    host.during(client, client.delete_feed(NAME, "users")).await.expect("deleted");
    assert_eq!(ordered(&host), [None; 2]);
    check(client.delete_feed(NAME, "users").await, ErrorCode::NotFound, "has no feed");
    eventually("the audit log has the creation", async || {
        let entries = client.audit(&Search::default()).await.ok()?;
        let is_creation = |what: &str| what == "POST /v1/instances/cache/feeds";
        entries.into_iter().find(|it| is_creation(&it.what) && it.details.contains("user:*"))
    })
    .await;
    world.server.stop().await;
}

#[tokio::test]
async fn feeds_that_are_created_at_the_same_time_are_all_kept() {
    let (world, mut host) = running().await;
    let (client, before) = (&world.client, now());
    let requests = ["a", "b", "c", "d", "e", "a"].map(named);
    let all = join_all(requests.iter().map(|request| client.create_feed(NAME, request)));
    let answers = host.during(client, all).await;
    let refusals = Vec::from_iter(answers.iter().filter_map(|it| it.as_ref().err()?.code()));
    assert_eq!(refusals, [ErrorCode::Exists]);
    let feeds = client.feeds(NAME).await.expect("listed");
    assert_eq!(Vec::from_iter(feeds.iter().map(|it| it.name.as_str())), ["a", "b", "c", "d", "e"]);
    assert!(
        feeds.iter().all(|feed| feed.patterns == ["*"] && feed.since_ms >= before),
        "{feeds:?}"
    );
    world.server.stop().await;
}

#[tokio::test]
async fn a_feed_is_refused_with_the_reason() {
    let (world, mut host) = running().await;
    let client = &world.client;
    for (request, expect) in [
        (named("a:b"), "letters, digits"),
        (CreateFeed { patterns: vec!["x b=*".into()], ..named("a") }, "no space"),
        (CreateFeed { from_ms: Some(now().plus_ms(3_600_000)), ..named("a") }, "future"),
        (CreateFeed { snapshot: true, from_ms: Some(now()), ..named("a") }, "not both"),
    ] {
        check(client.create_feed(NAME, &request).await, ErrorCode::Invalid, expect);
    }
    check(client.create_feed("absent", &named("a")).await, ErrorCode::NotFound, "absent");

    // The route and the parameter meet the same rules.
    let no_disk = ChangeInstance { force: true, ..set("persistence", "none") };
    host.change(client, NAME, &no_disk).await.expect("no disk");
    for (capabilities, expect) in [
        (Capabilities::ALL, "log on disk"),
        (Capabilities::ALL - Capability::Feeds, "older version"),
    ] {
        host.capabilities = capabilities;
        host.exchange(client).await.expect("reported");
        check(client.create_feed(NAME, &named("a")).await, ErrorCode::Conflict, expect);
        check(
            client.change_instance(NAME, &set("feeds", "a=*")).await,
            ErrorCode::Conflict,
            expect,
        );
    }
    assert_eq!(client.feeds(NAME).await.expect("listed"), []);
    world.server.stop().await;
}
