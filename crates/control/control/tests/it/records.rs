//! Events and audit entries: each config server has those of 90 days, also what happened while it was away.

use std::collections::BTreeSet;
use std::fs;

use api::client::Client;
use api::client::audit::Search;
use api::{AuditEntry, ChangeInstance, Event};
use base::UnixMs;
use control::Server;
use planner::state::EVENTS_COUNT_MAX;
use planner::users::model::AUDIT_COUNT_MAX;
use serde_json::Value;
use trust::Name;

use crate::world::{
    CLUSTER, SECRET, client, eventually, free_ports, instance, leader, options, single,
    single_with_host,
};

/// As a config server hands on what was changed there.
struct Teller {
    http: reqwest::Client,
    url: String,
}

impl Teller {
    fn new(port: u16) -> Teller {
        let http = crate::world::http(Name::config(CLUSTER, 2));
        Teller { http, url: format!("https://127.0.0.1:{port}/v1/raft/audit") }
    }

    async fn tell(&self, who: &str, what: &str, instance: &str) {
        let entry = AuditEntry {
            who: who.into(),
            from: "10.0.0.9".into(),
            what: what.into(),
            instance: Some(instance.into()),
            result: "ok".into(),
            ..AuditEntry::default()
        };
        let request = self.http.post(&self.url).json(&entry);
        let request = request.header("x-pollux-cluster", CLUSTER.to_string());
        let answer = request.header("x-pollux-secret", SECRET).send().await.expect("answer");
        assert_eq!(answer.status().as_u16(), 200);
    }
}

/// What the log has, once it has so many entries.
async fn audited(client: &Client, count: usize) -> Vec<AuditEntry> {
    eventually("all entries", async || {
        let entries = client.audit(&Search::default()).await.ok()?;
        (entries.len() >= count).then_some(entries)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_was_away_gets_what_it_missed() {
    let (dir, ports) = (tempfile::tempdir().expect("tempdir"), free_ports(3));
    let start =
        async |id: u64| Server::start(options(dir.path(), id, &ports)).await.expect("start");
    let mut servers = Vec::new();
    for id in 1..=3 {
        servers.push(start(id).await);
    }
    let all = client(&ports);
    leader(&all).await;
    let leads = all.cluster().await.expect("answer").leader.expect("a leader");
    // Entries come to a server that does not lead as well, and go to the leader.
    let (away, there) = match leads {
        1 => (2, 3),
        2 => (1, 3),
        _ => (1, 2),
    };
    let port = |id: u64| &ports[usize::try_from(id - 1).expect("small")..][..1];
    let teller = Teller::new(port(there)[0]);
    teller.tell("alice", "before it left", "shop").await;
    audited(&client(port(away)), 1).await;
    let gone = servers.iter().position(|server| server.address().port() == port(away)[0]);
    servers.remove(gone.expect("it runs")).stop().await;
    // More than the state remembers.
    let count = AUDIT_COUNT_MAX + 50;
    for number in 0..count {
        teller.tell("alice", &format!("change {number}"), "shop").await;
    }
    let known = audited(&client(port(there)), count + 1).await;
    let file = dir.path().join(format!("config-{away}/records.redb"));
    fs::write(&file, vec![7; 10_000]).expect("damaged");
    servers.push(start(away).await);
    let found = audited(&client(port(away)), count + 1).await;
    assert_eq!(found, known);
    let numbers: BTreeSet<u64> = found.iter().map(|entry| entry.number).collect();
    assert_eq!(numbers.len(), count + 1, "none comes twice");
    assert!(file.with_extension("damaged").exists(), "it may be looked at");
    for server in servers {
        server.stop().await;
    }
}

#[tokio::test]
async fn events_after_a_number_leave_none_out() {
    let world = single().await;
    let http = crate::world::http(Name::agent(CLUSTER, "h"));
    let url = |path: &str| format!("https://127.0.0.1:{}/v1/{path}", world.ports[0]);
    let change = async |number: usize| {
        let request = http.put(url("access/groups/office")).header("x-pollux-secret", SECRET);
        let list = [format!("10.{}.{}.0/24", number / 256, number % 256)];
        assert!(request.json(&list).send().await.expect("answer").status().is_success());
    };
    for number in 0..EVENTS_COUNT_MAX + 10 {
        change(number).await;
    }
    let mut ids = vec![0];
    loop {
        let page = http.get(url(&format!("events?after={}", ids[ids.len() - 1]))).send().await;
        let page: Vec<Event> = page.expect("answer").json().await.expect("events");
        if page.is_empty() {
            break;
        }
        ids.extend(page.iter().map(|event| event.id));
    }
    let newest = world.client.events(0).await.expect("events").last().expect("an event").id;
    assert!(newest > EVENTS_COUNT_MAX as u64, "our own client gets the newest");
    assert_eq!(ids, (0..=newest).collect::<Vec<u64>>());
    world.server.stop().await;
}

#[tokio::test]
async fn a_change_is_in_the_log_though_nobody_waits_for_its_answer() {
    let (world, mut host) = single_with_host().await;
    let client = &world.client;
    client.create_instance(&instance("cache", 1, 7000)).await.expect("create");
    host.until(client, "the shard has a master", |shard| shard.master.is_some()).await;
    let set = [("maxmemory".to_owned(), "1gb".to_owned())].into();
    let request = ChangeInstance { set, ..ChangeInstance::default() };
    let made = eventually("the change", async || {
        let shown = client.instance_settings("cache").await.ok()?;
        shown.params.contains_key("maxmemory").then_some(())
    });
    tokio::select! {
        _ = client.change_instance("cache", &request) => panic!("the host has not followed"),
        () = made => {}
    }
    let log = host.during(client, audited(client, 2)).await;
    let newest = log.last().expect("an entry");
    assert_eq!((&*newest.what, &*newest.result), ("PATCH /v1/instances/cache", "ok"));
    world.server.stop().await;
}

#[tokio::test]
async fn entries_survive_a_restart_and_are_found_by_person_instance_and_time() {
    let world = single().await;
    let teller = Teller::new(world.ports[0]);
    for number in 0..AUDIT_COUNT_MAX + 5 {
        teller.tell("alice", &format!("change {number}"), "shop").await;
    }
    teller.tell("token deploy", "DEL a", "cache").await;
    let before = audited(&world.client, AUDIT_COUNT_MAX + 6).await;
    world.server.stop().await;
    let server = Server::start(options(world.dir.path(), 1, &world.ports)).await.expect("again");
    let client = client(&world.ports);
    assert_eq!(audited(&client, before.len()).await, before);
    let newest = before.last().expect("some");
    assert_eq!((newest.who.as_str(), newest.at_ms > UnixMs(0)), ("token deploy", true));
    let find = async |search: Search| {
        let found = client.audit(&search).await.expect("answer");
        found.into_iter().map(|entry| entry.what).collect::<Vec<String>>()
    };
    let by = |who: &str| Search { who: Some(who.into()), ..Search::default() };
    assert_eq!(find(by("deploy")).await, ["DEL a"]);
    assert_eq!(find(by("alice")).await.len(), AUDIT_COUNT_MAX + 5);
    assert_eq!(find(Search { limit: Some(2), ..by("alice") }).await, ["change 259", "change 260"]);
    let of_cache = Search { instance: Some("cache".into()), ..Search::default() };
    assert_eq!(find(of_cache).await, ["DEL a"]);
    let later = Search { since: Some(newest.at_ms.plus_ms(1)), ..Search::default() };
    assert!(find(later).await.is_empty());
    server.stop().await;
}

#[tokio::test]
async fn the_audit_log_is_a_stream_of_lines_and_not_for_strangers() {
    let world = single().await;
    let teller = Teller::new(world.ports[0]);
    for number in 0..3 {
        teller.tell("alice", &format!("change {number}"), "shop").await;
    }
    audited(&world.client, 3).await;
    let http = crate::world::http(Name::agent(CLUSTER, "h"));
    let get =
        |query: &str| http.get(format!("https://127.0.0.1:{}/v1/audit{query}", world.ports[0]));
    let stranger = get("").send().await.expect("answer");
    assert_eq!(stranger.status().as_u16(), 401);
    let lines = get("?format=jsonl&after=1").header("x-pollux-secret", SECRET);
    let text = lines.send().await.expect("answer").text().await.expect("text");
    let entries = text.lines().map(|line| serde_json::from_str::<AuditEntry>(line).expect("JSON"));
    let whats: Vec<String> = entries.map(|entry| entry.what).collect();
    assert_eq!(whats, ["change 1", "change 2"]);
    let other = get("?format=xml").header("x-pollux-secret", SECRET).send().await.expect("answer");
    assert_eq!(other.status().as_u16(), 400);
    world.server.stop().await;
}

#[tokio::test]
async fn events_are_found_by_time_and_instance() {
    let (world, _) = single_with_host().await;
    let client = &world.client;
    for (name, port) in [("cache", 7000), ("shop", 7001)] {
        client.create_instance(&crate::world::instance(name, 0, port)).await.expect("create");
    }
    let all = client.events(0).await.expect("events");
    assert_eq!(client.find_events(&Search::default()).await.expect("events")[..all.len()], all[..]);
    let of_shop = Search { instance: Some("shop".into()), ..Search::default() };
    let found = client.find_events(&of_shop).await.expect("events");
    assert!(!found.is_empty() && found.iter().all(|it| it.instance.as_deref() == Some("shop")));
    let http = crate::world::http(Name::agent(CLUSTER, "h"));
    let get = async |query: &str| {
        let url = format!("https://127.0.0.1:{}/v1/events?{query}", world.ports[0]);
        let events: Vec<Event> =
            http.get(url).send().await.expect("answer").json().await.expect("JSON");
        events.into_iter().map(|event| event.id).collect::<Vec<u64>>()
    };
    assert_eq!(get("after=1&limit=1").await, [2], "the next one");
    assert_eq!(get("before=3&limit=1").await, [2], "the one before it");
    assert!(get("to_ms=5").await.is_empty());
    world.server.stop().await;
}

#[tokio::test]
async fn answers_are_as_the_description_says() {
    let (world, mut host) = single_with_host().await;
    world.client.create_instance(&crate::world::instance("cache", 1, 7000)).await.expect("create");
    host.until(&world.client, "a master", |shard| shard.master.is_some()).await;
    Teller::new(world.ports[0]).tell("alice", "DEL a", "cache").await;
    audited(&world.client, 1).await;
    let http = crate::world::http(Name::agent(CLUSTER, "h"));
    let get = async |path: &str| {
        let request = http.get(format!("https://127.0.0.1:{}{path}", world.ports[0]));
        let answer = request.header("x-pollux-secret", SECRET).send().await.expect("answer");
        answer.json::<Value>().await.expect("JSON")
    };
    let document = get("/v1/openapi.json").await;
    assert_eq!(document["openapi"], "3.1.0");
    for (path, described) in [
        ("/v1/instances", "/v1/instances"),
        ("/v1/instances/cache", "/v1/instances/{name}"),
        ("/v1/instances/cache/settings", "/v1/instances/{name}/settings"),
        ("/v1/instances/cache/backup-policy", "/v1/instances/{name}/backup-policy"),
        ("/v1/specs", "/v1/specs"),
        ("/v1/health", "/v1/health"),
        ("/v1/cluster", "/v1/cluster"),
        ("/v1/status", "/v1/status"),
        ("/v1/events", "/v1/events"),
        ("/v1/audit", "/v1/audit"),
        ("/v1/hosts", "/v1/hosts"),
        ("/v1/settings", "/v1/settings"),
        ("/v1/trust", "/v1/trust"),
        ("/v1/backups", "/v1/backups"),
    ] {
        let answers = &document["paths"][described]["get"]["responses"];
        let schema = &answers["2XX"]["content"]["application/json"]["schema"];
        assert!(schema.is_object(), "{described} says nothing of its answer");
        crate::schema::check(&document, schema, &get(path).await, path);
    }
    let refusal = &document["components"]["responses"]["Refusal"]["content"]["application/json"];
    crate::schema::check(&document, &refusal["schema"], &get("/v1/instances/x").await, "a refusal");
    world.server.stop().await;
}
