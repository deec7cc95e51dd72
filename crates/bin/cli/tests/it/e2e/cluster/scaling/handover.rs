//! A removed proxy hands its clients to another proxy of its host. No client here ever connects again.

use std::time::Duration;
use std::{iter, thread};

use testkit::client::{Client, Response};
use testkit::cluster::{Instance, list, running};
use testkit::wait::until;

use crate::e2e::cluster::{POLLUX, is_error, ok, queued, string, strings, text, texts};
use crate::e2e::load::{Sequel, count, repeat};

struct Scene<'a> {
    instance: Instance<'a>,
    /// The pids of the proxies, in the order of their ids. The first proxy stays.
    proxies: Vec<u32>,
}

impl Scene<'_> {
    fn staying(&self) -> Client {
        self.instance.client_at(self.proxies[0])
    }

    /// Connects to the proxy that will be removed, and runs the commands.
    fn moving(&self, commands: &[&str]) -> Client {
        let mut client = self.instance.client_at(self.proxies[2]);
        for command in commands {
            let reply = client.say(command);
            assert!(!is_error(&reply, ""), "{command}: {reply:?}");
        }
        client
    }

    fn blocked(&self, command: &str) -> (Client, i64) {
        let (mut client, mut other) = (self.moving(&[]), self.staying());
        let id = id(&mut client);
        client.ask(command);
        until("a wait", || string(&other.say(&format!("CLIENT LIST ID {id}"))).contains("flags=b"));
        (client, id)
    }
}

fn id(client: &mut Client) -> i64 {
    let Response::Integer(id) = client.say("CLIENT ID") else { panic!("no id") };
    id
}

#[test]
fn clients_go_on_when_their_proxies_are_removed() {
    let site = running(POLLUX, &["--shards", "2", "--proxies", "3"]);
    let instance = Instance::ready(&site, "default");
    let scene = Scene { proxies: instance.proxies(), instance };
    // From nine clients on, a proxy shares idle clients. The clients of `caches` must not reach the staying proxy that way.
    let states = [caches, session, buffers, transactions, waits, counters, queues, messages];
    let sequels = states.map(|prepare| prepare(&scene));
    site.run_line("instance scale default --proxies 1");
    assert!(scene.proxies[1..].iter().all(|pid| !site.pids().contains(pid)), "a proxy still runs");
    assert_eq!(list(&scene.instance.wait_ready()["proxies"]).len(), 1);
    sequels.into_iter().rev().for_each(|sequel| sequel());
}

fn session(scene: &Scene<'_>) -> Sequel {
    let mut client = scene.moving(&["ACL SETUSER ann on >pw ~own* +@all"]);
    until("the new user", || !is_error(&client.say("HELLO 3 AUTH ann pw SETNAME cart"), ""));
    assert_eq!([client.say("SELECT 3"), client.say("SET own 1")], [ok(), ok()]);
    let id = id(&mut client);
    client.ask("CLIENT REPLY SKIP");
    Box::new(move || {
        client.ask("INCR own");
        assert_eq!(client.say("GET own"), text("2"));
        assert!(is_error(&client.say("GET other"), "NOPERM"));
        let line = string(&client.say("CLIENT INFO"));
        for field in [&format!("id={id} "), "name=cart", "db=3", "user=ann", "resp=3"] {
            assert!(line.contains(field), "{field}: {line}");
        }
    })
}

fn buffers(scene: &Scene<'_>) -> Sequel {
    let value = "0123456789".repeat(100_000);
    let mut client = scene.moving(&[&format!("SET large {value}")]);
    client.ask_all(&["GET large"; 16]);
    client.send(b"*2\r\n$4\r\nECHO\r\n$4\r\nha").expect("half a request");
    Box::new(move || {
        client.send(b"lf\r\n").expect("the other half");
        (0..16).for_each(|_| assert!(client.hear() == text(&value)));
        assert_eq!(client.hear(), text("half"));
    })
}

fn transactions(scene: &Scene<'_>) -> Sequel {
    let [a, b] = [0, 1].map(|shard| scene.instance.key(shard, "account"));
    let mut queueing = scene.moving(&["MULTI", &format!("INCR {a}")]);
    let mut watching = scene.moving(&[&format!("WATCH {a}"), "MULTI", &format!("DEL {a}")]);
    let mut doomed = scene.moving(&["MULTI"]);
    assert!(is_error(&doomed.say("GET"), "ERR"));
    Box::new(move || {
        assert_eq!(queueing.say(&format!("INCR {b}")), queued());
        assert_eq!(queueing.say("EXEC"), Response::Array(vec![Response::Integer(1); 2]));
        assert_eq!(watching.say("EXEC"), Response::Null);
        assert!(is_error(&doomed.say("EXEC"), "EXECABORT"));
    })
}

fn waits(scene: &Scene<'_>) -> Sequel {
    let [a, b] = [0, 1].map(|shard| scene.instance.key(shard, "list"));
    let (mut popping, _) = scene.blocked(&format!("BLPOP {{{a}}}x {b} 600"));
    let (mut moving, _) = scene.blocked(&format!("BLMOVE {a} {b} LEFT LEFT 0"));
    let (mut reading, _) = scene.blocked(&format!("XREAD BLOCK 0 STREAMS {{{a}}}s {{{b}}}s $ $"));
    let (mut unblocked, id) = scene.blocked("BLPOP never 0");
    let mut other = scene.staying();
    Box::new(move || {
        other.say(&format!("RPUSH {a} job"));
        assert_eq!([moving.hear(), popping.hear()], [text("job"), texts(&[&b, "job"])]);
        other.say(&format!("XADD {{{b}}}s * f v"));
        assert!(matches!(reading.hear(), Response::Array(streams) if streams.len() == 1));
        assert_eq!(other.say(&format!("CLIENT UNBLOCK {id}")), Response::Integer(1));
        assert_eq!(unblocked.hear(), Response::Null);
    })
}

fn caches(scene: &Scene<'_>) -> Sequel {
    let mut own = scene.moving(&["HELLO 3", "CLIENT TRACKING ON", "GET cached"]);
    let (mut target, mut other) = (scene.moving(&["HELLO 3"]), scene.staying());
    let redirect = format!("CLIENT TRACKING ON REDIRECT {}", id(&mut target));
    assert_eq!([other.say(&redirect), other.say("GET cached")], [ok(), Response::Null]);
    Box::new(move || {
        let invalidation = |keys| Response::Push(vec![text("invalidate"), keys]);
        assert_eq!(vec![own.hear(), target.hear()], vec![invalidation(Response::Null); 2]);
        // A client that has moved twice gets a second invalidation.
        for client in [&mut own, &mut target] {
            client.ask("PING");
            while client.hear() == invalidation(Response::Null) {}
        }
        assert_eq!([own.say("GET cached"), other.say("SET cached 1")], [Response::Null, ok()]);
        assert_eq!(vec![own.hear(), target.hear()], vec![invalidation(texts(&["cached"])); 2]);
    })
}

fn counters(scene: &Scene<'_>) -> Sequel {
    let keys: Vec<String> = (0..100).map(|number| format!("counter{number}")).collect();
    count(scene.moving(&[]), &keys, Duration::ZERO)
}

/// Each message arrives once and in order: from one shard without a pause, and from two shards in turn.
fn messages(scene: &Scene<'_>) -> Sequel {
    let flows = [("one", 1), ("two", 2)].map(|(name, shards)| {
        let subscribers = [(); 3].map(|()| scene.moving(&[&format!("PSUBSCRIBE {name}*")]));
        (
            scene.instance.keys(name)[..shards].to_vec(),
            subscribers,
            scene.staying(),
            scene.staying(),
        )
    });
    let sequels = flows.map(|(channels, subscribers, mut publisher, mut last)| {
        let readers = subscribers.map(|mut subscriber| {
            let received = iter::repeat_with(move || strings(&subscriber.hear()).remove(3));
            let numbered = received.take_while(|message| message != "end").zip(1_u64..);
            thread::spawn(|| {
                numbered.for_each(|(message, number)| assert_eq!(message, number.to_string()))
            })
        });
        let end = format!("PUBLISH {} end", channels[0]);
        let stop = repeat(move |number| {
            publisher
                .say(&format!("PUBLISH {} {number}", channels[number as usize % channels.len()]));
        });
        move || {
            stop();
            assert_eq!(last.say(&end), Response::Integer(3));
            readers.into_iter().for_each(|reader| reader.join().expect("see the panic above"));
        }
    });
    Box::new(|| sequels.into_iter().for_each(|sequel| sequel()))
}

fn queues(scene: &Scene<'_>) -> Sequel {
    let (mut consumer, mut producer) = (scene.moving(&[]), scene.staying());
    repeat(move |number| {
        consumer.ask("BLPOP jobs 0");
        producer.say(&format!("RPUSH jobs {number}"));
        assert_eq!(consumer.hear(), texts(&["jobs", &number.to_string()]));
    })
}
