//! Replays streams on a real server, and looks at the keys that are left for a copy by value.

use std::sync::Arc;

use api::OldServer;
use catalog::Args;
use remote::fence;
use testkit::differential::RedisServer;
use testkit::needs::needs;
use wire::resp::request::split_line;

use super::*;
use crate::migrate::changes::of_command;
use crate::migrate::server::Server;

struct Bench {
    _redis: RedisServer,
    state: Replayer,
    from: Side,
    to: Side,
    backlog: Backlog,
    position: Position,
}

impl Bench {
    /// Runs the test with and without a fence. Keys that begin with `x` are not selected.
    fn each(test: impl Fn(Bench)) {
        for is_fenced in [false, true] {
            let Some(redis) = needs("redis-server", RedisServer::start()) else { return };
            let spec = OldServer { addresses: vec![redis.address()], ..OldServer::default() };
            let mut server = Server::new(&spec, "test".to_owned(), Arc::default()).unwrap();
            fence::set(&mut server.connect(&redis.address()).unwrap(), is_fenced).unwrap();
            let layout = server.layout().unwrap();
            let [from, to] =
                [(); 2].map(|()| Side::of_server(&server, &layout, is_fenced).unwrap());
            let state = Replayer { origins: vec![Origin::default()], ..Replayer::default() };
            let position = Position { db: Some(0), ..Position::default() };
            test(Bench { _redis: redis, state, from, to, backlog: Backlog::default(), position });
        }
    }

    /// Returns the keys of the backlog, and empties the backlog. Each command takes one byte of the stream.
    fn replay(&mut self, stream: &str) -> String {
        let Bench { state, from, to, backlog, position, .. } = self;
        let filter = &KeyFilter { exclude: vec!["x*".into()], ..KeyFilter::default() };
        let mut replay = Replay { state, from, to, backlog, filter };
        for line in stream.split(';') {
            let (mut line, mut spans) = (line.as_bytes().to_vec(), Vec::new());
            split_line(&mut line, &mut spans).unwrap();
            position.offset += 1;
            for change in of_command(&Args::new(&line, &spans)) {
                replay.apply(0, position, change).unwrap();
            }
        }
        replay.finish().unwrap();
        let keys = std::mem::take(&mut backlog.keys);
        Vec::from_iter(keys.iter().map(|key| key.1.escape_ascii().to_string())).join(" ")
    }

    fn read(&mut self, line: &str) -> String {
        self.to.masters[0].connection.ask(&Vec::from_iter(line.split(' '))).unwrap().join(" ")
    }
}

#[test]
fn a_queue_is_replayed_over_shards_and_past_the_filter() {
    Bench::each(|mut bench| {
        bench.to.is_cluster = true;
        let moves = "RPUSH q 1 2 3 4; LMOVE q b LEFT RIGHT; RPOPLPUSH q {q}c; RPOPLPUSH q x";
        assert_eq!(bench.replay(moves), "");
        let lists = ["q", "b", "{q}c", "x"].map(|key| bench.read(&format!("LRANGE {key} 0 -1")));
        assert_eq!(lists, ["2", "1", "4", ""]);
        assert_eq!(bench.replay("RPOPLPUSH x b; RENAME q d"), "b d q");
    });
}

#[test]
fn a_copy_that_has_expired_too_early_is_not_trusted() {
    Bench::each(|mut bench| {
        for (stream, expect) in [
            ("SET a 5 PXAT 1; INCR a; PEXPIREAT a 4000000000000", "a"),
            ("SET b 5 PXAT 1; PERSIST b", "b"),
            ("SET c 5 PXAT 1; INCR c; RENAME c d", "c d"),
            ("SET e 5 PXAT 4000000000000; INCR e; PERSIST e; INCR e; PEXPIREAT e 1", ""),
            ("INCR e", "e"),
            ("DEL f; RPUSH f 1; LPOP f; RPUSH f 2", ""),
            ("SET g 1 EX 100", "g"),
        ] {
            assert_eq!(bench.replay(stream), expect, "{stream}");
        }
    });
}

#[test]
fn a_refused_command_costs_only_its_key() {
    Bench::each(|mut bench| {
        assert_eq!(bench.replay("SET a text; INCR a; INCR b; LPOP c; SELECT 99; SET d 1"), "a c d");
        assert_eq!(bench.read("GET b"), "1");
    });
}

#[test]
fn only_keys_that_are_in_step_get_commands() {
    Bench::each(|mut bench| {
        bench.state.origins[0].replays_after = 1;
        assert_eq!(bench.replay("INCR a; INCR b; INCR a"), "a");
        assert_eq!(bench.replay("SWAPDB 0 1; INCR b; SET c 7; INCR c"), "b");
        assert_eq!(bench.read("MGET a b c"), " 1 8");
    });
}

#[test]
fn only_a_key_that_stays_can_show_the_selected_database() {
    Bench::each(|mut bench| {
        (bench.position.db, bench.state.dbs) = (None, [0].into());
        assert_eq!(bench.replay("HSET a f 1; SADD b 1; DEL a; SADD b 2; LPOP c"), "a b c");
        assert_eq!(bench.state.origins[0].witnesses, [(b"b".to_vec(), 2)].into());
    });
}
