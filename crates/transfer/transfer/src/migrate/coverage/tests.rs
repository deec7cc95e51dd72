//! Breaks the keyspace events of a real redis-server in each way that the module lists.

use std::sync::Arc;

use api::OldServer;
use base::SlotSet;
use remote::Signals;
use testkit::client::{Client, Response};
use testkit::differential::RedisServer;
use testkit::needs::needs;

use super::*;
use crate::migrate::changes;
use crate::migrate::feed::{Feed, Start};
use crate::migrate::server::Server;

struct Source {
    redis: RedisServer,
    master: Master,
    feed: Feed,
    events: Events,
    signals: Arc<Signals>,
}

impl Source {
    fn start(options: &str) -> Option<Source> {
        let options = Vec::from_iter(options.split_whitespace().map(str::to_owned));
        let redis = needs("redis-server", RedisServer::start_with(&options))?;
        let (address, signals) = (redis.address(), Arc::<Signals>::default());
        let spec = OldServer { addresses: vec![address.clone()], ..OldServer::default() };
        let server = Server::new(&spec, "test:1".to_owned(), Arc::clone(&signals)).unwrap();
        let connect = || server.connect(&address);
        let mut master = Master::new(address.clone(), SlotSet::all(), connect().unwrap());
        let feed = Feed::start(&mut master, connect, Start::Events, &std::env::temp_dir()).unwrap();
        Some(Source { redis, master, feed, events: Events::default(), signals })
    }

    fn send(&self, commands: &str) {
        let mut client = Client::connect(&self.redis.address()).unwrap();
        for command in commands.split("; ") {
            let reply = client.say(command);
            assert!(!matches!(reply, Response::Error(_)), "{command}: {reply:?}");
        }
    }

    fn catch_up(&mut self) {
        let end = self.feed.ping();
        while self.feed.position.offset < end {
            self.feed.fill().unwrap();
            while let Some((args, _)) = self.feed.next(end).unwrap() {
                changes::of_event(&args).into_iter().for_each(|(_, name)| self.events.add(name));
            }
        }
    }

    fn mark(&mut self) -> Mark {
        self.catch_up();
        let setting = read_setting(&mut self.master).unwrap();
        let reading = Reading::take(&mut self.master).unwrap();
        Mark { reading, setting, events: self.events, pings: self.feed.position.offset }
    }

    /// Checks the verdict on `commands`. Only the events of these commands prove that a class is on.
    #[track_caller]
    fn expect(&mut self, commands: &str, known: Circumstances, expect: &str) {
        let first = self.mark();
        self.events.forget_classes();
        self.send(commands);
        let verdict = format!("{:?}", self.mark().unnamed_since(&first, known));
        assert!(verdict.contains(expect), "{commands}: {verdict}");
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        self.signals.cancel();
    }
}

const FENCED: Circumstances = Circumstances { is_fenced: true, counts_show_removals: false };
const COUNTED: Circumstances = Circumstances { is_fenced: false, counts_show_removals: true };

#[test]
fn each_way_to_change_keys_without_an_event_is_found() {
    const OFF: &str = "CONFIG SET notify-keyspace-events K";
    const ON: &str = "CONFIG SET notify-keyspace-events EA";
    let options = "--enable-debug-command yes --rename-command FLUSHALL wipe";
    let Some(mut source) = Source::start(options) else { return };
    for (commands, expect) in [
        ("SET a 1; SET a 2 NX; INCR a; HSET h f v; LPOP none; GET a; CLIENT LIST", "Nothing"),
        ("EVAL redis.call('INCR','a') 0; CONFIG SET min-replicas-to-write 0", "Nothing"),
        ("XADD s * f v; XGROUP CREATE s g 0", "Nothing"),
        ("XREADGROUP GROUP g c STREAMS s >", "StreamsWithGroups"),
        ("SWAPDB 0 1", "has run SWAPDB"),
        ("FLUSHDB", "has run FLUSHDB"),
        ("wipe", "has run FLUSHALL"),
        ("EVAL redis.call('FLUSHDB') 0", "has run FLUSHDB"),
        ("DEBUG POPULATE 1", "has run DEBUG"),
        ("REPLICAOF 127.0.0.1 0; REPLICAOF NO ONE", "new history"),
        ("FLUSHDB; CONFIG RESETSTAT", "has reset"),
        ("SET a 1; FLUSHDB; CONFIG RESETSTAT", "has reset"),
        (&format!("{OFF}; SET a 3; {ON}"), "has run CONFIG SET"),
        (&format!("{OFF}; SET a 4"), "lacks E or A"),
        (&format!("SET a 5; {ON}"), "lacks E or A"),
    ] {
        source.expect(commands, FENCED, expect);
    }
    source.expect("CONFIG SET hz 10", COUNTED, "has run CONFIG SET");
}

#[test]
fn a_hidden_setting_needs_an_event_of_each_class_in_use() {
    let options = "--rename-command CONFIG secret --notify-keyspace-events E$l";
    let Some(mut source) = Source::start(options) else { return };
    let gap = "secret SET notify-keyspace-events K; SET a 2; secret SET notify-keyspace-events E$l";
    for (commands, known, expect) in [
        ("SET a 1; RPUSH l x; LPOP none", COUNTED, "Nothing"),
        ("SET a 1", FENCED, "no generic event"),
        ("SET a 1; SADD s m", COUNTED, "no set event"),
        ("SET a 1; PEXPIRE a 99999", COUNTED, "no generic event"),
        ("HSET h f v", COUNTED, "too few hset events"),
        (&format!("SET a 1; {gap}"), COUNTED, "has run CONFIG SET"),
        ("secret SET hz 10", FENCED, "has run CONFIG SET"),
    ] {
        source.expect(commands, known, expect);
    }
}

#[test]
fn servers_that_show_too_little_prove_nothing() {
    const SERVER: &str = "redis_version:7.0.0 master_replid:1 evicted_keys:0";
    let mark = |info: &str, statistics: &str, pings| Mark {
        reading: Reading {
            info: info.replace(' ', "\n").into(),
            statistics: format!("cmdstat_{}", statistics.replace(' ', "\ncmdstat_")).into(),
        },
        setting: info.contains("version:6").then(|| "AE".to_owned()),
        events: Events::default(),
        pings,
    };
    for (info, statistics, expect) in [
        (SERVER, "ping:calls=2", "Nothing"),
        (SERVER, "ping:calls=1", "does not count all"),
        (SERVER, "", "no INFO commandstats"),
        (SERVER, "ping:calls=2 bf.add:calls=1", "has run BF.ADD"),
        (SERVER, "ping:calls=2 new.command:calls=1", "has run NEW.COMMAND"),
        (SERVER, "ping:calls=2 cluster|setslot:calls=1", "has run CLUSTER SETSLOT"),
        (SERVER, "ping:calls=2 cluster|nodes:calls=1 swapdb:calls=0", "Nothing"),
        (SERVER, "ping:calls=2 config:calls=1", "has run CONFIG SET"),
        ("master_replid:1 evicted_keys:1", "ping:calls=2", "no evicted event"),
        ("redis_version:7.0.0", "ping:calls=2", "proxy"),
        ("redis_version:6.2.0 master_replid:1", "ping:calls=2", "apart from CONFIG GET"),
    ] {
        let verdict =
            mark(info, statistics, 2).unnamed_since(&mark(SERVER, "ping:calls=1", 1), COUNTED);
        assert!(format!("{verdict:?}").contains(expect), "{info} {statistics}: {verdict:?}");
    }
}
