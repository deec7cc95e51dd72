//! Keys and values by the REST API: found among many, shown page by page, edited and removed, by people with different roles.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use testkit::client::{Client, Response};
use testkit::cluster;
use testkit::rest::Rest;
use testkit::site::Site;
use testkit::wait::until;

use crate::POLLUX;

/// Keys that are in the way.
const MANY: usize = 100_000;
/// Any bytes: no text, with a zero and a line break, and as a URL has them.
const BINARY: &[u8] = b"cart:\xff\0\r\n%&";
const BINARY_IN_URL: &str = "cart:%FF%00%0D%0A%25%26";
/// Bytes of a value that is longer than a reply may be.
const BLOB: usize = 3 << 20;
const API: &str = "/v1/instances/default";

#[test]
fn data_of_a_standard_instance_is_shown_and_changed() {
    let site = Site::running(POLLUX, &[]);
    check(&site, &mut site.client());
}

#[test]
fn a_removal_does_not_go_on_in_restored_data() {
    let site = Site::running(POLLUX, &[]);
    let (rest, mut client) = (site.rest(), site.client());
    fill(&mut client);
    let all = client.say("DBSIZE");
    let remove = |pattern: &str| {
        let request = json!({"match": pattern, "confirm": "default"});
        rest.post(&format!("{API}/keys/delete"), &request).good()
    };
    // The way back names a moment at which all keys were there.
    let undo = rest.done(&remove("nothing"))["undo"].as_str().unwrap().to_owned();
    let at = undo.split(' ').skip_while(|word| *word != "--at").nth(1).unwrap();
    let job = format!("/v1/jobs/{}", remove("user:*")["id"]);
    site.run(&["restore", "default", "--in-place", "--at", at]);
    until("the end of the removal", || !rest.get(&job).good()["result"].is_null());
    assert_eq!(site.client().say("DBSIZE"), all);
}

#[test]
fn data_of_all_shards_is_shown_and_changed() {
    let site = cluster::running(POLLUX, &["--shards", "2", "--proxies", "1"]);
    let mut client = cluster::Instance::ready(&site, "default").client();
    check(&site, &mut client);
}

fn check(site: &Site, client: &mut Client) {
    let rest = site.rest();
    fill(client);
    keys_are_found(&rest);
    values_are_shown_page_by_page(&rest, client);
    what_is_edited_is_shown_at_once(&rest);
    several_keys_are_one_command(&rest);
    a_viewer_changes_nothing(&rest);
    nodes_tell_of_their_clients(&rest);
    messages_arrive_once(&rest, client);
    subscriptions_are_private_and_bounded(&rest);
    prefixes_are_estimated(&rest);
    keys_are_removed_and_come_back(site, &rest, client);
}

fn fill(client: &mut Client) {
    let keys: Vec<String> = (0..MANY).map(|number| format!("user:{number}")).collect();
    for keys in keys.chunks(1000) {
        let words = keys.iter().flat_map(|key| [key.as_bytes(), b"1"]);
        let words: Vec<&[u8]> = [b"MSET".as_slice()].into_iter().chain(words).collect();
        assert_eq!(client.call(&words).unwrap(), Response::Simple("OK".to_owned()));
    }
    assert_eq!(client.call(&[b"SET", BINARY, b"\xfe"]).unwrap(), Response::Simple("OK".to_owned()));
    client.say("HSET cart:1 a 1");
    client.say("SET cart:2 x PX 100000000");
    until_replicated(client);
}

/// Data is read from replicas.
fn until_replicated(client: &mut Client) {
    assert_eq!(client.say("WAIT 1 20000"), Response::Integer(1));
}

/// All keys that a search finds, page by page.
fn search(rest: &Rest, query: &str) -> Vec<Value> {
    let (mut found, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = rest.get(&format!("{API}/keys?{query}&cursor={cursor}")).good();
        found.extend(page["keys"].as_array().unwrap().iter().cloned());
        cursor = page["cursor"].as_str().unwrap().to_owned();
        if cursor.is_empty() {
            return found;
        }
    }
}

fn keys_are_found(rest: &Rest) {
    let found = search(rest, "match=cart:*");
    let of = |kind: &str, key: Value| {
        let found = found.iter().find(|found| found["key"] == key);
        let found = found.unwrap_or_else(|| panic!("{key} is not among {found:?}"));
        assert_eq!(found["type"], kind);
        assert!(found["memory_bytes"].as_u64() > Some(0), "{found}");
        found["ttl_ms"].as_u64()
    };
    assert_eq!(of("hash", json!({"text": "cart:1"})), None);
    assert!(of("string", json!({"text": "cart:2"})) > Some(99_000_000));
    assert_eq!(of("string", json!({"base64": "Y2FydDr/AA0KJSY="})), None);
    assert_eq!(found.len(), 3);
    assert_eq!(search(rest, "match=cart:*&type=hash").len(), 1);

    // A name without wildcards costs one look.
    let page = rest.get(&format!("{API}/keys?match=user:77")).good();
    assert_eq!(
        (&page["keys"][0]["key"], &page["scanned"]),
        (&json!({"text": "user:77"}), &json!(1))
    );
    let page = rest.get(&format!("{API}/keys?limit=100")).good();
    let count = page["keys"].as_array().unwrap().len();
    assert!((100..200).contains(&count) && page["cursor"] != "", "{count}");
    assert_eq!(page["total"], json!(MANY + 3));
    for wrong in ["limit=0", "type=tree", "cursor=x", "match=%", "mtach=a*"] {
        let refused = rest.get(&format!("{API}/keys?{wrong}")).refused();
        assert_eq!(refused, (400, "invalid".to_owned()), "{wrong}");
    }
    let other = rest.get("/v1/instances/other/keys").refused();
    assert_eq!(other, (404, "not-found".to_owned()));
}

/// All pages of a value: the items of each, under the name of its type.
fn pages(rest: &Rest, key: &str, kind: &str) -> Vec<Value> {
    let (mut items, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = rest.get(&format!("{API}/value?key={key}&cursor={cursor}")).good();
        match &page["items"][kind] {
            Value::Array(more) => items.extend(more.iter().cloned()),
            part => items.push(part.clone()),
        }
        cursor = page["cursor"].as_str().unwrap().to_owned();
        if cursor.is_empty() {
            return items;
        }
    }
}

fn values_are_shown_page_by_page(rest: &Rest, client: &mut Client) {
    const COUNT: usize = 1000;
    let names: Vec<Vec<u8>> = (0..COUNT)
        .map(|number| [[0xff].as_slice(), number.to_string().as_bytes()].concat())
        .collect();
    let mut add = |command: &[u8], key: &[u8], words: &dyn Fn(&Vec<u8>) -> Vec<Vec<u8>>| {
        for name in &names {
            let words = words(name);
            let words = words.iter().map(Vec::as_slice);
            let words: Vec<&[u8]> = [command, key].into_iter().chain(words).collect();
            client.call(&words).unwrap();
        }
    };
    let value = || b"\0value".to_vec();
    add(b"HSET", b"big:hash", &|name| vec![name.clone(), value()]);
    add(b"SADD", b"big:set", &|name| vec![name.clone()]);
    add(b"RPUSH", b"big:list", &|name| vec![name.clone()]);
    add(b"ZADD", b"big:zset", &|name| vec![name[1..].to_vec(), name.clone()]);
    add(b"XADD", b"big:stream", &|name| vec![b"*".to_vec(), name.clone(), value()]);
    // 300 KB, whose parts end between two characters.
    let long = "\u{20ac}".repeat(100_000);
    client.call(&[b"SET", b"big:string", long.as_bytes()]).unwrap();
    client.call(&[b"SET", b"big:blob", "x".repeat(BLOB).as_bytes()]).unwrap();
    until_replicated(client);

    let distinct = |items: &[Value], of: &dyn Fn(&Value) -> &Value| {
        items.iter().map(|item| of(item).to_string()).collect::<BTreeSet<_>>().len()
    };
    let hash = pages(rest, "big:hash", "hash");
    assert_eq!(distinct(&hash, &|item| &item["field"]), COUNT);
    assert_eq!(hash[0]["value"], json!({"text": "\0value"}));
    assert_eq!(distinct(&pages(rest, "big:set", "set"), &|item| item), COUNT);
    let list = pages(rest, "big:list", "list");
    assert_eq!((list.len(), &list[777]["index"]), (COUNT, &json!(777)));
    assert_eq!(list[0]["value"], json!({"base64": "/zA="}));
    let zset = pages(rest, "big:zset", "zset");
    assert_eq!((zset.len(), &zset[999]["score"]), (COUNT, &json!("999")));
    let stream = pages(rest, "big:stream", "stream");
    assert_eq!(distinct(&stream, &|item| &item["id"]), COUNT);
    assert_eq!(stream[0]["fields"][0]["field"], json!({"base64": "/zA="}));

    let newest = pages(rest, "big:stream&newest=true", "stream");
    assert!(newest.iter().eq(stream.iter().rev()));
    for kind in ["hash", "set", "list", "zset", "stream"] {
        let found = pages(rest, &format!("big:{kind}&find=%FF777"), kind);
        assert_eq!(found.len(), 1, "{kind}: {found:?}");
    }
    client.say("XGROUP CREATE big:stream readers 0");
    until_replicated(client);
    let page = rest.get(&format!("{API}/value?key=big:stream")).good();
    let group = &page["groups"][0];
    assert_eq!((&group["name"], &group["lag"]), (&json!({"text": "readers"}), &json!(COUNT)));

    let parts = pages(rest, "big:string", "string");
    let whole: String = parts.iter().map(|part| part["value"]["text"].as_str().unwrap()).collect();
    assert!(parts.len() > 4 && whole == long);

    let page = rest.get(&format!("{API}/value?key={BINARY_IN_URL}")).good();
    assert_eq!(page["items"], json!({"string": {"offset": 0, "value": {"base64": "/g=="}}}));
    assert_eq!((&page["length"], &page["type"]), (&json!(1), &json!("string")));
    let missing = rest.get(&format!("{API}/value?key=nothing")).refused();
    assert_eq!(missing, (404, "not-found".to_owned()));
}

/// Sends a command as it is typed, with one space between its words.
fn command(rest: &Rest, line: &str) -> testkit::rest::Answer {
    let words: Vec<Value> = line.split(' ').map(|word| json!({"text": word})).collect();
    rest.post(&format!("{API}/command"), &json!({"words": words}))
}

fn reply(rest: &Rest, line: &str) -> Value {
    command(rest, line).good()["reply"].clone()
}

fn what_is_edited_is_shown_at_once(rest: &Rest) {
    for number in 0..20 {
        assert_eq!(
            reply(rest, &format!("HSET edited field {number}")),
            json!({"integer": i32::from(number == 0)})
        );
        let page = rest.get(&format!("{API}/value?key=edited")).good();
        let shown = &page["items"]["hash"][0]["value"];
        assert_eq!(shown, &json!({"text": number.to_string()}));
    }
    assert_eq!(reply(rest, "EXPIRE edited 1000"), json!({"integer": 1}));
    assert!(rest.get(&format!("{API}/value?key=edited")).good()["ttl_ms"].is_u64());
    assert_eq!(reply(rest, "DEL edited"), json!({"integer": 1}));
    let gone = rest.get(&format!("{API}/value?key=edited")).refused();
    assert_eq!(gone.0, 404);
    // An error of the node is an answer.
    let wrong = reply(rest, "INCR cart:1");
    assert!(wrong["error"].as_str().unwrap().starts_with("WRONGTYPE"), "{wrong}");
}

fn several_keys_are_one_command(rest: &Rest) {
    let values = json!({"array": [{"bulk": {"text": "1"}}, "nil", {"bulk": {"text": "1"}}]});
    assert_eq!(reply(rest, "MGET user:1 nothing user:3"), values);
    assert_eq!(reply(rest, "EXISTS user:1 user:2 user:3 nothing"), json!({"integer": 3}));
    assert!(reply(rest, "DBSIZE")["integer"].as_u64() > Some(MANY as u64));
    assert_eq!(reply(rest, "HGETALL big:hash")["map"].as_array().unwrap().len(), 1000);
    // A long reply is cut, and says how much is missing.
    let long = reply(rest, "GET big:blob");
    let shown = long["array"][0]["bulk"]["text"].as_str().unwrap().len();
    assert_eq!(long["array"][1], json!({"cut": BLOB - shown}));
    for (line, says) in [("KEYS *", "earch"), ("SUBSCRIBE a", "redis-cli"), ("BLPOP a 0", "5 s")] {
        let refused = command(rest, line);
        assert_eq!(refused.status, 400, "{line}");
        assert!(refused.body["message"].as_str().unwrap().contains(says), "{:#}", refused.body);
    }
    // All data goes only when the instance was named again.
    assert_eq!(command(rest, "FLUSHALL").refused(), (409, "conflict".to_owned()));
}

fn a_viewer_changes_nothing(rest: &Rest) {
    let wanted = json!({"name": "look", "role": "viewer", "sees_data": true, "seconds": 600});
    let token = rest.post("/v1/tokens", &wanted).good();
    let viewer = rest.by(&format!("authorization: Bearer {}", token["token"].as_str().unwrap()));
    assert_eq!(reply(&viewer, "GET user:1"), json!({"bulk": {"text": "1"}}));
    assert!(!viewer.get(&format!("{API}/keys?match=user:1")).good()["keys"][0].is_null());
    let forbidden = (403, "forbidden".to_owned());
    for line in
        ["SET user:1 2", "DEL user:1", "CONFIG GET requirepass", "EVAL return 0", "FLUSHALL"]
    {
        assert_eq!(command(&viewer, line).refused(), forbidden, "{line}");
    }
    let removal = json!({"match": "user:*", "confirm": "default"});
    assert_eq!(viewer.post(&format!("{API}/keys/delete"), &removal).refused(), forbidden);
    assert_eq!(reply(rest, "GET user:1"), json!({"bulk": {"text": "1"}}));
    let help = |by: &Rest| by.get(&format!("{API}/commands")).good();
    let has =
        |help: &Value, name: &str| help.as_array().unwrap().iter().any(|it| it["name"] == name);
    assert!(has(&help(rest), "SET") && !has(&help(&viewer), "SET") && has(&help(&viewer), "GET"));
}

fn nodes_tell_of_their_clients(rest: &Rest) {
    let clients = rest.get(&format!("{API}/clients")).good();
    let ours = clients.as_array().unwrap().iter().find(|client| client["name"] == "pollux-console");
    let ours = ours.unwrap_or_else(|| panic!("{clients:#}"));
    let close = json!({"node": ours["node"], "id": 1_000_000_000});
    let path = format!("{API}/clients/close");
    assert_eq!(rest.post(&path, &close).refused(), (404, "not-found".to_owned()));
    assert!(rest.get(&format!("{API}/slowlog?limit=5")).good().as_array().unwrap().len() <= 5);
}

/// Returns the path of the new subscription.
fn subscribe(rest: &Rest, names: &Value) -> String {
    let made = rest.post(&format!("{API}/subscriptions"), names).good();
    format!("{API}/subscriptions/{}", made["id"].as_str().unwrap())
}

/// Waits for the first `count` entries of a subscription, which must all be messages.
fn messages(rest: &Rest, path: &str, count: usize) -> Vec<Value> {
    let (mut found, mut after) = (Vec::new(), json!(0));
    until("the messages", || {
        let page = rest.get(&format!("{path}?after={after}")).good();
        assert_eq!(page["dropped"], 0);
        found.extend(page["entries"].as_array().unwrap().iter().cloned());
        after = page["cursor"].clone();
        found.len() >= count
    });
    let message = |entry: &Value| entry.get("message").expect("no gap").clone();
    found.iter().map(message).collect()
}

fn messages_arrive_once(rest: &Rest, client: &mut Client) {
    let path = subscribe(rest, &json!({"channels": [{"text": "blob"}]}));
    client.call(&[b"PUBLISH", b"blob", &vec![b'x'; BLOB]]).unwrap();
    client.call(&[b"PUBLISH", b"blob", b"\xff"]).unwrap();
    let [long, binary] = &messages(rest, &path, 2)[..] else { panic!("two messages") };
    assert_eq!(long["payload"], json!({"text": "x".repeat(4096)}));
    assert_eq!(long["payload_bytes"], BLOB);
    assert_eq!(binary["payload"], json!({"base64": "/w=="}));

    // Keyspace events come from each shard, and published messages come from only one shard.
    assert_eq!(client.say("CONFIG SET notify-keyspace-events K$"), Response::Simple("OK".into()));
    let path = subscribe(rest, &json!({"patterns": [{"text": "*"}]}));
    let mut expected = Vec::new();
    for name in ["a", "b", "c", "d", "e", "f"] {
        client.say(&format!("PUBLISH {name} hello"));
        client.say(&format!("SET {name} 1"));
        expected.extend([name.to_owned(), format!("__keyspace@0__:{name}")]);
    }
    let found = messages(rest, &path, expected.len());
    let mut found: Vec<&str> =
        found.iter().map(|message| message["channel"]["text"].as_str().unwrap()).collect();
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found, expected);
    client.call(&[b"CONFIG", b"SET", b"notify-keyspace-events", b""]).unwrap();
}

fn subscriptions_are_private_and_bounded(rest: &Rest) {
    let viewer = |name: &str, sees_data: bool| {
        let wanted =
            json!({"name": name, "role": "viewer", "sees_data": sees_data, "seconds": 600});
        let token = rest.post("/v1/tokens", &wanted).good();
        rest.by(&format!("authorization: Bearer {}", token["token"].as_str().unwrap()))
    };
    let (all, names) = (format!("{API}/subscriptions"), json!({"channels": [{"text": "a"}]}));
    assert_eq!(viewer("no-data", false).post(&all, &names).status, 403);
    let owner = viewer("subscriber", true);
    assert_eq!(owner.post(&all, &json!({})).status, 400);
    let paths: Vec<String> = (0..8).map(|_| subscribe(&owner, &names)).collect();
    assert_eq!(owner.post(&all, &names).refused(), (409, "conflict".to_owned()));
    assert_eq!((owner.get(&paths[0]).status, rest.get(&paths[0]).status), (200, 404));
}

fn prefixes_are_estimated(rest: &Rest) {
    let job = rest.post(&format!("{API}/prefixes"), &json!({})).good();
    let found = rest.done(&job);
    let mut prefixes = found["prefixes"].as_array().unwrap().iter();
    let users = prefixes.find(|it| it["prefix"] == json!({"text": "user:"})).unwrap();
    let keys = users["keys"].as_u64().unwrap();
    assert!((95_000..=101_000).contains(&keys), "{users}");
    assert!(found["sampled"].as_u64() <= found["total"].as_u64(), "{found:#}");
}

fn keys_are_removed_and_come_back(site: &Site, rest: &Rest, client: &mut Client) {
    let path = format!("{API}/keys/delete");
    let preview = rest.post(&path, &json!({"match": "cart:*", "dry_run": true})).good();
    let preview = rest.done(&preview);
    assert_eq!((&preview["keys"], &preview["undo"]), (&json!(3), &json!("")));
    assert_eq!(preview["examples"].as_array().unwrap().len(), 3);
    assert_eq!(client.say("EXISTS cart:1"), Response::Integer(1));

    let unconfirmed = rest.post(&path, &json!({"match": "cart:*"})).refused();
    assert_eq!(unconfirmed, (409, "conflict".to_owned()));
    let removal = rest.post(&path, &json!({"match": "cart:*", "confirm": "default"})).good();
    let removed = rest.done(&removal);
    assert_eq!(removed["keys"], json!(3));
    assert_eq!(client.say("EXISTS cart:1 cart:2"), Response::Integer(0));
    assert_eq!(client.say("EXISTS user:1"), Response::Integer(1));

    let undo = removed["undo"].as_str().unwrap();
    let words: Vec<&str> = undo.split(' ').map(|word| word.trim_matches('\'')).collect();
    assert_eq!(words[..3], ["pollux", "restore", "default"], "{undo}");
    site.run(&words[1..]);
    assert_eq!(client.say("EXISTS cart:1 cart:2"), Response::Integer(2));
    assert_eq!(client.call(&[b"GET", BINARY]).unwrap(), Response::Bulk(vec![0xfe]));
}
