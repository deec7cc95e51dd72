//! Messages that reach clients of all proxies: channels, and keys that others have changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use testkit::client::Client;
use testkit::client::Response::{self, Array, Integer, Push, Simple};
use testkit::cluster::{Instance, address, list, running};

use super::{Check, POLLUX, expect, ok, queued, string, strings, text, texts};

pub(super) const CHECKS: &[Check] = &[
    messages_go_from_proxy_to_proxy,
    transactions_publish,
    scripts_publish,
    clients_of_nodes_hear_and_are_heard,
    channels_of_a_slot_work_in_every_shard,
    a_subscriber_in_resp3_goes_on_working,
    a_client_hears_when_a_key_that_it_has_read_changes,
];

/// What confirms a subscription.
fn confirmed(kind: &str, channel: &str, count: i64) -> Response {
    Array(vec![text(kind), text(channel), Integer(count)])
}

/// A client of each proxy.
fn two(instance: &Instance<'_>) -> (Client, Client) {
    let proxies = instance.proxies();
    (instance.client_at(proxies[0]), instance.client_at(proxies[1]))
}

fn messages_go_from_proxy_to_proxy(instance: &Instance<'_>) {
    let proxies = instance.proxies();
    for (at, from) in [(proxies[0], proxies[1]), (proxies[1], proxies[0])] {
        let (mut listener, mut speaker) = (instance.client_at(at), instance.client_at(from));
        assert_eq!(listener.say("SUBSCRIBE news"), confirmed("subscribe", "news", 1));
        assert_eq!(listener.say("PSUBSCRIBE n?ws"), confirmed("psubscribe", "n?ws", 2));
        assert_eq!(speaker.say("PUBLISH news hello"), Integer(2));
        assert_eq!(listener.hear(), texts(&["message", "news", "hello"]));
        assert_eq!(listener.hear(), texts(&["pmessage", "n?ws", "news", "hello"]));
        assert_eq!(listener.say("UNSUBSCRIBE"), confirmed("unsubscribe", "news", 1));
        assert_eq!(listener.say("PUNSUBSCRIBE"), confirmed("punsubscribe", "n?ws", 0));
        assert_eq!(speaker.say("PUBLISH news hello"), Integer(0));
        assert_eq!(listener.say("PING"), Simple("PONG".to_owned()));
    }
}

/// Celery tells its results so. The shard of the key need not be that of the channel.
fn transactions_publish(instance: &Instance<'_>) {
    let (mut listener, mut speaker) = two(instance);
    assert_eq!(listener.say("SUBSCRIBE results"), confirmed("subscribe", "results", 1));
    for key in instance.keys("publishing") {
        let dialogue = [("MULTI", ok()), ("SET @ 1", queued()), ("PUBLISH results @", queued())];
        expect(&mut speaker, &key, &dialogue);
        let Array(replies) = speaker.say("EXEC") else { panic!("EXEC") };
        assert_eq!(replies[0], ok());
        assert_eq!(listener.hear(), texts(&["message", "results", &key]));
    }
}

fn scripts_publish(instance: &Instance<'_>) {
    let (mut listener, mut speaker) = two(instance);
    assert_eq!(listener.say("SUBSCRIBE done"), confirmed("subscribe", "done", 1));
    for key in instance.keys("script") {
        speaker.say(&format!("EVAL redis.call('PUBLISH','done',KEYS[1]) 1 {key}"));
        assert_eq!(listener.hear(), texts(&["message", "done", &key]));
    }
}

/// Needs transactions over shards. Without them, a script sees only the subscribers of its shard.
pub(super) fn scripts_count_the_subscribers_of_all_shards(instance: &Instance<'_>) {
    let (mut listener, mut speaker) = two(instance);
    assert_eq!(listener.say("SUBSCRIBE counted"), confirmed("subscribe", "counted", 1));
    for key in instance.keys("script") {
        let mut ask = |words: &str| {
            let script = format!("redis.call('SET',KEYS[1],1) return redis.call('PUBSUB',{words})");
            speaker.call(&["EVAL", &script, "1", &key].map(str::as_bytes)).unwrap()
        };
        assert_eq!(ask("'NUMSUB','counted'"), Array(vec![text("counted"), Integer(1)]));
        assert_eq!(ask("'CHANNELS','counted'"), texts(&["counted"]));
    }
}

/// Cluster-aware clients subscribe and publish at any node, also at a replica.
fn clients_of_nodes_hear_and_are_heard(instance: &Instance<'_>) {
    let status = instance.wait_ready();
    let nodes = list(&status["shards"]).iter().flat_map(|shard| list(&shard["nodes"]));
    let mut places: Vec<&str> = nodes.map(address).collect();
    places.push(&instance.endpoint);
    let connect = |place: &&str| Client::connect(place).unwrap();
    let mut listeners: Vec<Client> = places.iter().map(connect).collect();
    for listener in &mut listeners {
        assert_eq!(listener.say("SUBSCRIBE wide"), confirmed("subscribe", "wide", 1));
    }
    for place in &places {
        let heard = connect(place).say(&format!("PUBLISH wide {place}"));
        assert!(matches!(heard, Integer(1..)), "at {place}: {heard:?}");
        for listener in &mut listeners {
            assert_eq!(listener.hear(), texts(&["message", "wide", place]));
        }
    }
}

fn channels_of_a_slot_work_in_every_shard(instance: &Instance<'_>) {
    for channel in instance.keys("channel") {
        let (mut listener, mut speaker) = two(instance);
        let reply = listener.say(&format!("SSUBSCRIBE {channel}"));
        assert_eq!(reply, confirmed("ssubscribe", &channel, 1));
        assert_eq!(speaker.say(&format!("SPUBLISH {channel} hello")), Integer(1));
        assert_eq!(listener.hear(), texts(&["smessage", &channel, "hello"]));
    }
}

fn a_subscriber_in_resp3_goes_on_working(instance: &Instance<'_>) {
    let (mut listener, mut speaker) = two(instance);
    listener.say("HELLO 3");
    let subscribed = Push(vec![text("subscribe"), text("live"), Integer(1)]);
    assert_eq!(listener.say("SUBSCRIBE live"), subscribed);
    for key in instance.keys("live") {
        assert_eq!(listener.say(&format!("SET {key} x")), ok());
        assert_eq!(speaker.say(&format!("PUBLISH live {key}")), Integer(1));
        assert_eq!(listener.hear(), Push(vec![text("message"), text("live"), text(&key)]));
        assert_eq!(string(&listener.say(&format!("GET {key}"))), "x");
    }
}

fn a_client_hears_when_a_key_that_it_has_read_changes(instance: &Instance<'_>) {
    let (mut reader, mut writer) = two(instance);
    reader.say("HELLO 3");
    assert_eq!(reader.say("CLIENT TRACKING ON"), ok());
    for key in instance.keys("cached") {
        expect(&mut writer, &key, &[("SET @ old", ok())]);
        expect(&mut reader, &key, &[("GET @", text("old"))]);
        expect(&mut writer, &key, &[("SET @ new", ok())]);
        assert_eq!(reader.hear(), Push(vec![text("invalidate"), texts(&[&key])]));
        expect(&mut reader, &key, &[("GET @", text("new"))]);
    }
}

/// Their slots are all over the range.
const CHANNELS: [&str; 6] = ["c0", "c1", "c2", "c3", "c4", "c5"];
/// Between two messages of a publisher: the moves need their share of the processor.
const PACE: Duration = Duration::from_millis(2);

/// Publishes numbers in a channel, and in the shard channel of that name, until it is over. Returns how many.
fn publish(mut client: Client, channel: &str, is_over: &AtomicBool) -> u64 {
    let mut say = |text: &str| {
        for command in ["PUBLISH", "SPUBLISH"] {
            let reply = client.say(&format!("{command} {channel} {text}"));
            assert!(matches!(reply, Integer(_)), "{command} {channel} {text}: {reply:?}");
        }
    };
    let mut count = 0;
    while !is_over.load(Ordering::Relaxed) {
        say(&count.to_string());
        count += 1;
        thread::sleep(PACE);
    }
    say("end");
    count
}

/// How often a client hears each number in each channel.
fn listen(mut client: Client) -> BTreeMap<(String, u64), u32> {
    let (mut heard, mut ended) = (BTreeMap::new(), 0);
    while ended < CHANNELS.len() {
        let words = strings(&client.hear());
        let [.., channel, text] = words.as_slice() else { panic!("no message: {words:?}") };
        match text.parse() {
            Ok(number) => *heard.entry((channel.clone(), number)).or_default() += 1,
            Err(_) => ended += 1,
        }
    }
    heard
}

#[test]
fn subscribers_hear_each_message_once_while_slots_move() {
    let site = running(POLLUX, &["--shards", "2", "--proxies", "2"]);
    let instance = Instance::ready(&site, "default");
    let mut listeners = Vec::new();
    let mut begin = |mut client: Client, command: &str, names: &[&str], place: &str| {
        for name in names {
            let reply = client.say(&format!("{command} {name}"));
            assert!(matches!(reply, Array(_)), "{command} {name} {place}: {reply:?}");
        }
        let listener = thread::spawn(move || listen(client));
        listeners.push((format!("{command} {place}"), listener));
    };
    for proxy in instance.proxies() {
        let place = format!("at proxy {proxy}");
        begin(instance.client_at(proxy), "SUBSCRIBE", &CHANNELS, &place);
        begin(instance.client_at(proxy), "SSUBSCRIBE", &CHANNELS, &place);
        begin(instance.client_at(proxy), "PSUBSCRIBE", &["c?"], &place);
    }
    let direct = Client::connect(&instance.masters()[0]).unwrap();
    begin(direct, "SUBSCRIBE", &CHANNELS, "at a node");

    let is_over = Arc::new(AtomicBool::new(false));
    let publishers = CHANNELS.map(|channel| {
        let (client, is_over) = (instance.client(), Arc::clone(&is_over));
        thread::spawn(move || publish(client, channel, &is_over))
    });
    // A switchover closes the direct clients of its shard, so the first shard keeps its master.
    let status = instance.wait_ready();
    let replica = list(&status["shards"][1]["nodes"]).iter().find(|node| node["role"] != "master");
    let target = replica.unwrap()["id"].as_str().unwrap();
    site.run_line(&format!("instance failover default --target {target}"));
    instance.wait_ready();
    for shards in [3, 1] {
        site.run_line(&format!("instance scale default --shards {shards}"));
    }
    is_over.store(true, Ordering::Relaxed);
    let counts = publishers.map(|publisher| publisher.join().unwrap());
    for (who, listener) in listeners {
        let heard = listener.join().unwrap();
        let all = CHANNELS.iter().zip(counts);
        let all = all
            .flat_map(|(name, count)| (0..count).map(move |number| ((*name).to_owned(), number)));
        let times = |message: (String, u64)| (heard.get(&message).copied().unwrap_or(0), message);
        let wrong: Vec<(u32, (String, u64))> =
            all.map(times).filter(|(times, _)| *times != 1).collect();
        assert!(wrong.is_empty(), "{who}: {wrong:?}\n{}", site.everything_printed());
    }
}
