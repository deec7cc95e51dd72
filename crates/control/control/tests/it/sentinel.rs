//! The Sentinel port beside a real Redis Sentinel, and what becomes of its answers when masters and servers go.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use api::client::Client as Rest;
use base::NodeId;
use control::{Options, SentinelOptions, Server};
use tempfile::TempDir;
use testkit::client::{Client, Response};
use testkit::differential::RedisServer;
use testkit::wait::eventually;

use crate::world::{Host, client, free_ports, instance, leader, options};

/// `count` servers with Sentinel ports, a host, and the instance `cache` with one replica.
struct Site {
    _dir: TempDir,
    sentinels: Vec<SocketAddr>,
    servers: Vec<Server>,
    rest: Rest,
    host: Host,
}

impl Site {
    async fn start(count: usize, password: Option<&str>) -> Site {
        let dir = tempfile::tempdir().expect("tempdir");
        let ports = free_ports(2 * count);
        let (ports, sentinels) = ports.split_at(count);
        let sentinels: Vec<SocketAddr> =
            sentinels.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port))).collect();
        let addresses: BTreeMap<u64, SocketAddr> = (1..).zip(sentinels.iter().copied()).collect();
        let mut servers = Vec::new();
        for id in addresses.keys() {
            let password = password.map(str::to_owned);
            let sentinel = SentinelOptions { addresses: addresses.clone(), password, dns: None };
            let options = Options { sentinel, ..options(dir.path(), *id, ports) };
            servers.push(Server::start(options).await.expect("start"));
        }
        let rest = client(ports);
        leader(&rest).await;
        let mut host = Host::new("h");
        let join = async || host.exchange(&rest).await.ok();
        crate::world::eventually("a host that joins", join).await;
        rest.create_instance(&instance("cache", 1, 7000)).await.expect("create");
        let mut site = Site { _dir: dir, sentinels, servers, rest, host };
        site.settle().await;
        site
    }

    /// Until both nodes are in sync and every server knows it.
    async fn settle(&mut self) {
        // A node that has just come back is a member still, and not yet known to serve.
        let is_whole = |shard: &api::ShardStatus| {
            let mut nodes = shard.nodes.iter();
            nodes.all(|node| node.in_sync && (node.role == "master" || node.readable.is_some()))
        };
        self.host.until(&self.rest, "both are in sync", is_whole).await;
        for address in &self.sentinels {
            eventually("a replica in sync", || {
                let mut client = connect(address)?;
                // Refused where there is no password, which does no harm.
                ask(&mut client, "AUTH sesame");
                let replicas = ask(&mut client, "SENTINEL REPLICAS cache");
                let Response::Array(replicas) = replicas else { return None };
                (field(replicas.first()?, "flags") == "slave").then_some(())
            });
        }
    }

    async fn stop(self) {
        for server in self.servers {
            server.stop().await;
        }
    }
}

fn connect(address: &SocketAddr) -> Option<Client> {
    Client::connect(&address.to_string()).ok()
}

fn words(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

fn ask(client: &mut Client, line: &str) -> Response {
    client.call(&words(line)).unwrap_or_else(|error| panic!("{line}: {error}"))
}

/// A field of a map, or of the flat array that RESP2 has for it.
fn field(fields: &Response, name: &str) -> String {
    let found = match fields {
        Response::Array(items) => {
            let place = items.chunks(2).find(|pair| pair[0].as_bytes() == Some(name.as_bytes()));
            place.and_then(|pair| pair[1].as_bytes())
        }
        other => other.get(name).and_then(Response::as_bytes),
    };
    String::from_utf8_lossy(found.unwrap_or_default()).into_owned()
}

/// A reply without what belongs to the one server or the other: of maps the names, of texts with fields the names.
fn form(response: &Response) -> String {
    let names = |items: &[Response]| -> String {
        items.iter().step_by(2).map(|name| format!("{name:?} ")).collect()
    };
    match response {
        Response::Array(items)
            if matches!(items.first(), Some(Response::Array(_) | Response::Map(_))) =>
        {
            items.iter().map(form).collect::<Vec<_>>().join("\n")
        }
        Response::Array(items) => format!("array {}", names(items)),
        Response::Map(pairs) => {
            let names: String = pairs.iter().map(|(name, _)| format!("{name:?} ")).collect();
            format!("map {names}")
        }
        Response::Bulk(text) => {
            let text = String::from_utf8_lossy(text);
            let words = text.split([',', '\n']).map(|part| part.split(['=', ':']).next());
            words.map(|word| format!("{} ", word.unwrap_or_default().trim())).collect()
        }
        other => format!("{other:?}"),
    }
}

/// Said alike, byte for byte.
const ALIKE: &str = "\
PING
PING a
PING a b
ECHO x
GET k v
SENTINEL
SENTINEL nonsense
SENTINEL MASTER nobody
SENTINEL MASTER
SENTINEL SLAVES nobody
SENTINEL SENTINELS cache
SENTINEL GET-MASTER-ADDR-BY-NAME nobody
SENTINEL GET-MASTER-ADDR-BY-NAME
SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 0 *
SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 x 0 *
SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 x *
SENTINEL CKQUORUM cache
SENTINEL CKQUORUM nobody
SENTINEL MYID a
SENTINEL RESET nobody
SENTINEL FAILOVER nobody
SENTINEL FLUSHCONFIG
SENTINEL PENDING-SCRIPTS
SENTINEL REMOVE nobody
SENTINEL SET nobody a b
SENTINEL CONFIG GET *
SENTINEL CONFIG GET nothing
SENTINEL CONFIG SET nothing a
SENTINEL CONFIG
SENTINEL CONFIG FOO a
HELLO 4
HELLO 3 foo
HELLO 2 AUTH a b
AUTH x
AUTH a b
ROLE
INFO nothing
CLIENT GETNAME
CLIENT FOO
CLIENT SETNAME me
CLIENT GETNAME
COMMAND FOO
ACL WHOAMI
SUBSCRIBE
UNSUBSCRIBE
PUNSUBSCRIBE x
SUBSCRIBE a
PING
PING x
SENTINEL MASTERS
PSUBSCRIBE *
UNSUBSCRIBE
PUNSUBSCRIBE";

/// Said with the same fields in the same order.
const OF_ONE_FORM: [&str; 9] = [
    "SENTINEL MASTERS",
    "SENTINEL MASTER cache",
    "SENTINEL REPLICAS cache",
    "SENTINEL SLAVES cache",
    "SENTINEL GET-MASTER-ADDR-BY-NAME cache",
    "HELLO",
    "INFO sentinel",
    "HELLO 3",
    "SENTINEL MASTERS",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replies_are_those_of_redis_sentinel() {
    let master = RedisServer::start().expect("redis-server");
    let upstream = ["--replicaof".to_owned(), master.address().replace(':', " ")];
    let replica = RedisServer::start_with(&upstream).expect("redis-server");
    let theirs = RedisServer::start_sentinel("cache", &master.address()).expect("a Sentinel");
    let mut theirs =
        Client::connect(&theirs.address()).map(|client| (client, theirs)).expect("it listens");
    eventually("the Sentinel to find the replica", || {
        let state = ask(&mut theirs.0, "SENTINEL MASTER cache");
        (field(&state, "num-slaves") == "1").then_some(())
    });
    // Redis may need 10 s for that. The host of the site would count as silent by then.
    let site = Site::start(1, None).await;
    let mut ours = connect(&site.sentinels[0]).expect("it listens");
    for line in OF_ONE_FORM {
        let (theirs, ours) = (ask(&mut theirs.0, line), ask(&mut ours, line));
        assert_eq!(form(&ours), form(&theirs), "{line}\n{ours:?}\n{theirs:?}");
    }
    for protocol in ["HELLO 2", "HELLO 3"] {
        let mut theirs = Client::connect(&theirs.1.address()).expect("it listens");
        let mut ours = connect(&site.sentinels[0]).expect("it listens");
        ask(&mut theirs, protocol);
        ask(&mut ours, protocol);
        for line in ALIKE.lines() {
            let [theirs, ours] = [&mut theirs, &mut ours].map(|client| {
                let (_, raw) = client.call_raw(&words(line)).expect("a reply");
                raw.escape_ascii().to_string()
            });
            // After HELLO 3 a subscriber may ask for anything.
            if !(protocol == "HELLO 3" && line == "SENTINEL MASTERS") {
                assert_eq!(ours, theirs, "{protocol}: {line}");
            }
        }
    }
    drop(replica);
    site.stop().await;
}

/// Texts of the messages in a channel, up to the one that is waited for.
fn heard(subscriber: &mut Client, until: &str) -> Vec<(String, String)> {
    let mut all = Vec::new();
    loop {
        let (message, _) = subscriber.receive().expect("a message");
        let (Response::Array(parts) | Response::Push(parts)) = message else {
            panic!("{message:?}")
        };
        let [channel, text] = [2, 3]
            .map(|at| String::from_utf8_lossy(parts[at].as_bytes().expect("a text")).into_owned());
        all.push((channel, text));
        if all.last().is_some_and(|(channel, _)| channel == until) {
            return all;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_server_tells_of_a_failover_and_one_that_is_left_alone_knows_nothing() {
    let mut site = Site::start(3, None).await;
    let mut subscribers: Vec<Client> =
        site.sentinels.iter().map(|address| connect(address).expect("it listens")).collect();
    for subscriber in &mut subscribers {
        ask(subscriber, "PSUBSCRIBE *");
    }
    site.host.kill(NodeId(1));
    site.host
        .until(&site.rest, "the replica is master", |shard| shard.master == Some(NodeId(2)))
        .await;
    for subscriber in &mut subscribers {
        let told = heard(subscriber, "+switch-master");
        let channels: Vec<&str> = told.iter().map(|(channel, _)| channel.as_str()).collect();
        let down = channels.iter().position(|channel| *channel == "+sdown").expect("it was down");
        let expect = ["+sdown", "+odown", "+new-epoch", "+elected-leader", "-sdown", "-odown"];
        assert_eq!(&channels[down..down + 6], expect, "{told:?}");
        assert_eq!(told[down].1, "master cache 127.0.0.1 7000");
        let switch = "cache 127.0.0.1 7000 127.0.0.1 7000";
        assert_eq!(told.last().map(|(_, text)| text.as_str()), Some(switch));
    }
    site.host.restart(NodeId(1), 0, 1);
    site.settle().await;

    // Two of three go: whoever is left cannot know who is master now, and says so.
    let (left, address) = (site.servers.remove(2), site.sentinels[2]);
    for server in site.servers.drain(..) {
        server.stop().await;
    }
    let mut client = connect(&address).expect("it listens");
    let find = "SENTINEL GET-MASTER-ADDR-BY-NAME cache";
    eventually("the last server to know nothing", || {
        (ask(&mut client, find) == Response::Null).then_some(())
    });
    let state = ask(&mut client, "SENTINEL MASTER cache");
    assert!(field(&state, "flags").starts_with("s_down,o_down,master"), "{state:?}");
    let quorum = ask(&mut client, "SENTINEL CKQUORUM cache");
    assert!(matches!(&quorum, Response::Error(text) if text.starts_with("NOQUORUM")), "{quorum:?}");
    assert_eq!(
        heard(&mut subscribers[2], "+tilt").last().expect("a message").1,
        "#tilt mode entered"
    );
    left.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_and_nonsense_get_little() {
    let site = Site::start(1, Some("sesame")).await;
    let address = site.sentinels[0];
    let connect = || connect(&address).expect("it listens");
    let mut client = connect();
    for line in ["PING", "ROLE", "SENTINEL MASTERS", "SUBSCRIBE x", "COMMAND"] {
        let refused = ask(&mut client, line);
        assert_eq!(refused, Response::Error("NOAUTH Authentication required.".into()), "{line}");
    }
    let wrong = ask(&mut client, "AUTH wrong");
    assert!(matches!(&wrong, Response::Error(text) if text.starts_with("WRONGPASS")), "{wrong:?}");
    assert_eq!(ask(&mut client, "AUTH sesame"), Response::Simple("OK".into()));
    assert_eq!(ask(&mut client, "PING"), Response::Simple("PONG".into()));

    // A page in a browser of this host must not get anything done.
    let mut page = connect();
    page.send(b"POST / HTTP/1.1\r\nHost: x\r\n\r\nAUTH sesame\r\nPING\r\n").expect("sent");
    assert!(page.receive().is_err(), "closed without a word");

    let long = format!("*2\r\n$4\r\nPING\r\n$16000\r\n{}", "x".repeat(15_999));
    for (nonsense, expect) in [
        (&b"*100\r\n"[..], "ERR Protocol error: unauthenticated multibulk length"),
        (b"*2\r\n$4\r\nPING\r\n$999999999\r\n", "ERR Protocol error: invalid bulk length"),
        (b"*1\r\n:3\r\n", "ERR Protocol error: expected '$', got ':'"),
    ] {
        let mut client = connect();
        client.send(nonsense).expect("sent");
        let (told, _) = client.receive().expect("a reason");
        assert_eq!(told, Response::Error(expect.into()));
        assert!(client.receive().is_err(), "and it is over");
    }
    let mut client = connect();
    client.send(long.as_bytes()).expect("sent");
    drop(client);
    assert_eq!(ask(&mut connect(), "AUTH sesame"), Response::Simple("OK".into()));
    site.stop().await;
}
