//! How data is asked for: which node, in which words, and what comes of odd answers. The nodes are played by this test.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::client::Client;
use api::{CLUSTER_HEADER, JobResult, SECRET_HEADER};
use base::NodeId;
use control::{Options, Server};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use wire::resp::response::{Response, ResponseLimits, decode};

use crate::world::{CLUSTER, Host, SECRET, free_ports, instance, leader, options};

/// What a node says to a command. `POLLUX HELLO` is answered well unless this is an error.
type Says = fn(&str) -> String;

/// A node that answers as it is told.
struct Played {
    node: NodeId,
    address: String,
    heard: Arc<Mutex<Vec<String>>>,
}

impl Played {
    async fn start(node: NodeId, says: Says) -> Played {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("address").to_string();
        let heard = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&heard);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(play(stream, node, says, Arc::clone(&log)));
            }
        });
        Played { node, address, heard }
    }

    fn heard(&self, command: &str) -> bool {
        self.heard.lock().expect("no panic").iter().any(|heard| heard == command)
    }
}

async fn play(mut stream: TcpStream, node: NodeId, says: Says, log: Arc<Mutex<Vec<String>>>) {
    let mut input = Vec::new();
    while stream.read_buf(&mut input).await.is_ok_and(|length| length > 0) {
        while let Some((request, length)) =
            decode(&input, &ResponseLimits::default()).expect("RESP")
        {
            input.drain(..length);
            let Response::Array(words) = request else { panic!("no command: {request:?}") };
            let words: Vec<String> = words
                .iter()
                .map(|word| String::from_utf8_lossy(word.as_bytes().expect("a word")).into_owned())
                .collect();
            let command = words.join(" ");
            let reply = match () {
                () if command.starts_with("POLLUX HELLO 1 ") => match says("POLLUX HELLO") {
                    refusal if refusal.starts_with('-') => refusal,
                    _ => format!("*2\r\n$4\r\nnode\r\n{}", bulk(&node.to_string())),
                },
                () if command == "POLLUX CLIENT" || command.starts_with("CLIENT ") => {
                    "+OK\r\n".into()
                }
                () if command.starts_with("HELLO 3 ") => "%0\r\n".into(),
                () => says(&command),
            };
            log.lock().expect("no panic").push(command);
            if stream.write_all(reply.as_bytes()).await.is_err() {
                return;
            }
        }
    }
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

/// A config server with an instance `cache`, whose nodes this test plays.
struct World {
    _dir: TempDir,
    server: Server,
    client: Client,
    host: Host,
    http: reqwest::Client,
    url: String,
    nodes: Vec<Played>,
}

impl World {
    async fn start(says: Says) -> World {
        let dir = tempfile::tempdir().expect("tempdir");
        let ports = free_ports(1);
        let options = Options { authority: None, ..options(dir.path(), 1, &ports) };
        let server = Server::start(options).await.expect("start");
        let address = format!("127.0.0.1:{}", ports[0]);
        let client = Client::new(vec![address.clone()], CLUSTER, SECRET);
        leader(&client).await;
        let mut host = Host::new("h");
        host.exchange(&client).await.expect("join");
        client.create_instance(&instance("cache", 1, free_ports(1)[0])).await.expect("create");
        host.exchange(&client).await.expect("orders");
        let mut nodes = Vec::new();
        for (node, report) in &mut host.nodes {
            let played = Played::start(*node, says).await;
            report.address = Some(played.address.clone());
            nodes.push(played);
        }
        host.until(&client, "both nodes are in sync", |shard| {
            let addresses = shard.nodes.iter().filter_map(|node| node.address.as_ref());
            let are_ours = addresses.filter(|it| nodes.iter().any(|own| own.address == **it));
            are_ours.count() == 2 && shard.nodes.iter().all(|node| node.in_sync)
        })
        .await;
        let rules = trust::rules_for_http(None);
        let http = reqwest::Client::builder().no_proxy().tls_backend_preconfigured(rules);
        let http = http.build().expect("http");
        let url = format!("http://{address}/v1/instances/cache");
        World { _dir: dir, server, client, host, http, url, nodes }
    }

    /// Asks, while the host goes on reporting; status and body of the answer.
    async fn ask(&mut self, path: &str, body: Option<Value>) -> (u16, Value) {
        let url = format!("{}/{path}", self.url);
        let request = match body {
            None => self.http.get(url),
            Some(body) => self.http.post(url).body(body.to_string()),
        };
        let request = request.header(SECRET_HEADER, SECRET);
        let request = request.header(CLUSTER_HEADER, CLUSTER.to_string());
        let mut asking = std::pin::pin!(async {
            let answer = request.send().await.expect("an answer");
            (answer.status().as_u16(), answer.json().await.expect("JSON"))
        });
        loop {
            tokio::select! {
                answer = &mut asking => return answer,
                _ = self.host.exchange(&self.client) => {}
            }
        }
    }

    /// The node that is master, and the other one.
    async fn roles(&self) -> (&Played, &Played) {
        let status = self.client.instance("cache").await.expect("status");
        let master = status.shards[0].master;
        let (masters, others): (Vec<&Played>, Vec<&Played>) =
            self.nodes.iter().partition(|played| Some(played.node) == master);
        (masters[0], others[0])
    }
}

/// One key, `a1`.
fn well(command: &str) -> String {
    match command.split(' ').next().unwrap_or_default() {
        "POLLUX" => String::new(),
        "SCAN" => format!("*2\r\n{}*1\r\n{}", bulk("0"), bulk("a1")),
        "TYPE" => "+string\r\n".to_owned(),
        "PTTL" => ":-1\r\n".to_owned(),
        "MEMORY" => ":56\r\n".to_owned(),
        "DBSIZE" | "WAIT" => ":1\r\n".to_owned(),
        "GET" => bulk(&"x".repeat(2 << 20)),
        "SET" => "+OK\r\n".to_owned(),
        _ => "-ERR unknown\r\n".to_owned(),
    }
}

#[tokio::test]
async fn reads_go_to_the_replica_and_writes_to_the_master() {
    let mut world = World::start(well).await;
    let (status, page) = world.ask("keys?match=a*&limit=50", None).await;
    assert_eq!((status, &page["keys"][0]["key"]), (200, &json!({"text": "a1"})), "{page:#}");
    assert_eq!((&page["cursor"], &page["total"]), (&json!(""), &json!(1)));
    let set = json!({"words": [{"text": "SET"}, {"text": "a1"}, {"base64": "/w=="}]});
    let (status, answer) = world.ask("command", Some(set)).await;
    assert_eq!((status, &answer["reply"]), (200, &json!({"status": "OK"})), "{answer:#}");
    let get = json!({"words": [{"text": "GET"}, {"text": "a1"}]});
    let (_, long) = world.ask("command", Some(get)).await;
    let shown = long["reply"]["array"][0]["bulk"]["text"].as_str().expect("a text").len();
    assert_eq!(long["reply"]["array"][1], json!({"cut": (2 << 20) - shown}));

    let (master, replica) = world.roles().await;
    assert_eq!(page["from"], json!([replica.node]));
    assert!(replica.heard("SCAN 0 ACROSS SHARDS COUNT 50 MATCH a*") && replica.heard("GET a1"));
    assert_eq!(answer["node"], json!(master.node));
    assert!(master.heard("SET a1 \u{fffd}") && master.heard("WAIT 1 200"));
    assert!(!master.heard("GET a1") && !replica.heard("SET a1 \u{fffd}"));
    world.server.stop().await;
}

#[tokio::test]
async fn a_large_entry_of_a_feed_comes_whole_from_the_master() {
    let says: Says = |command| match command.starts_with("XREAD ") {
        true => bulk(&"x".repeat(2 << 20)),
        false => well(command),
    };
    let mut world = World::start(says).await;
    let words = ["XREAD", "STREAMS", "pollux:feed:a", "0"].map(|word| json!({"text": word}));
    let (_, answer) = world.ask("command", Some(json!({"words": words}))).await;
    assert_eq!(answer["reply"]["bulk"]["text"].as_str().map(str::len), Some(2 << 20));
    assert_eq!(answer["node"], json!(world.roles().await.0.node));
    world.server.stop().await;
}

/// What the release before this one says to a name that it takes for that of a node.
fn outdated(_: &str) -> String {
    "-ERR invalid node\r\n".to_owned()
}

#[tokio::test]
async fn a_node_of_an_older_version_is_named() {
    let mut world = World::start(outdated).await;
    let (status, error) = world.ask("keys", None).await;
    let text = error["message"].as_str().unwrap_or_default();
    assert!(status == 409 && text.contains("older version"), "{status} {error:#}");
    world.server.stop().await;
}

#[tokio::test]
async fn a_removal_can_be_stopped_and_says_what_is_gone() {
    let endless: Says = |command| match command.split(' ').next().unwrap_or_default() {
        "SCAN" => format!("*2\r\n{}*1\r\n{}", bulk("7"), bulk("a1")),
        "TIME" => format!("*2\r\n{}{}", bulk("1795263296"), bulk("0")),
        "UNLINK" => ":1\r\n".to_owned(),
        _ => well(command),
    };
    let mut world = World::start(endless).await;
    assert_eq!(world.ask("keys/delete/stop", Some(json!({}))).await.0, 404);
    let removal = json!({"match": "a*", "confirm": "cache"});
    let job = world.ask("keys/delete", Some(removal)).await.1["id"].as_u64().expect("a job");
    assert_eq!(world.ask("keys/delete/stop", Some(json!({}))).await.0, 200);
    let ended = async {
        loop {
            world.host.exchange(&world.client).await.expect("orders");
            if let Some(result) = world.client.job(job).await.expect("the job").result {
                return result;
            }
        }
    };
    let result = timeout(Duration::from_secs(60), ended).await.expect("it ends");
    let JobResult::Failed(why) = result else { panic!("{result:?}") };
    assert!(why.contains("keys were removed") && why.contains("has stopped it"), "{why}");
    world.server.stop().await;
}

#[tokio::test]
async fn what_is_refused_reaches_no_node() {
    let mut world = World::start(well).await;
    let words = |line: &str| -> Value {
        let words: Vec<Value> = line.split(' ').map(|word| json!({"text": word})).collect();
        json!({"words": words})
    };
    for (line, expect) in [("MONITOR", 400), ("FLUSHALL", 409), ("NONSENSE", 400), ("GET", 400)] {
        let (status, error) = world.ask("command", Some(words(line))).await;
        assert_eq!(status, expect, "{line}: {error:#}");
    }
    for (path, expect) in
        [("keys?db=x", 400), ("value?key=a&limit=0", 400), ("slowlog?limit=0", 400)]
    {
        let (status, error) = world.ask(path, None).await;
        assert_eq!(status, expect, "{path}: {error:#}");
    }
    let removal = json!({"match": "*", "confirm": "cash"});
    assert_eq!(world.ask("keys/delete", Some(removal)).await.0, 409);
    assert!(world.nodes.iter().all(|node| node.heard.lock().expect("no panic").is_empty()));
    world.server.stop().await;
}
