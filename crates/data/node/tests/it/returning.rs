//! A master that comes back when another one is the master: what only it had is set aside, the rest it has already.

use api::NodeState;
use testkit::client::Client;
use wire::resp::response::Response;

use crate::shard::{Agent, Node, call, free_endpoint, text};

/// A lease that outlasts every test.
const LONG_MS: u64 = 600_000;
const DEBUG: (&str, &str) = ("enable-debug-command", "yes");

/// Node 1, which does not know that node 2 is the master by now; both have the same data.
struct Split {
    one: Node,
    two: Node,
    first: Agent,
    second: Agent,
    old: Client,
    new: Client,
    /// Where the histories part.
    common: u64,
}

impl Split {
    fn start(dir: &std::path::Path, before: impl FnOnce(&mut Client)) -> Split {
        let (one, two) = (Node::start_with(dir, 1, &[DEBUG]), Node::start_with(dir, 2, &[DEBUG]));
        let mut first = one.agent();
        let mut old = first.make_master(1, free_endpoint(), LONG_MS);
        before(&mut old);
        Split::part(one, two, first, old, 1)
    }

    fn part(one: Node, two: Node, mut first: Agent, old: Client, epoch: u64) -> Split {
        let mut second = two.agent();
        second.make_replica(epoch, &one);
        let common = first.state().opid;
        second.until_at(common);
        let new = second.make_master(epoch + 1, free_endpoint(), LONG_MS);
        Split { one, two, first, second, old, new, common }
    }

    /// Node 1 follows node 2; how it got there. Both hold the same then.
    fn heal(mut self) -> NodeState {
        call(&mut self.new, "SET kept 1");
        let epoch = self.second.state().epoch.0;
        self.first.make_replica(epoch, &self.two);
        let state = self.first.until_at(self.second.state().opid);
        let expect = text(&call(&mut self.new, "DEBUG DIGEST"));
        let mut client = self.first.make_master(epoch + 1, free_endpoint(), LONG_MS);
        assert_eq!(text(&call(&mut client, "DEBUG DIGEST")), expect);
        assert_eq!(call(&mut client, "EXISTS lost"), Response::Integer(0));
        let told = format!("pollux_discarded_ops:{}\r\n", state.discarded_ops);
        assert!(text(&call(&mut client, "INFO pollux")).contains(&told), "{told}");
        let files = self.one.files("discarded-");
        assert_eq!(files.is_empty(), state.discarded_ops == 0, "{files:?}");
        state
    }
}

#[test]
fn whatever_was_lost_is_set_aside() {
    for count in [0, 1, 3000] {
        let dir = tempfile::tempdir().unwrap();
        let mut split = Split::start(dir.path(), |client| {
            call(client, "SET both 1");
        });
        for number in 0..count {
            call(&mut split.old, &format!("RPUSH lost {number}"));
        }
        let state = split.heal();
        assert_eq!((state.discarded_ops, state.last_discarded_ops), (count, count));
        assert!(state.full_syncs.is_empty(), "{:?}", state.full_syncs);
    }
}

/// What a transaction did leaves as a whole.
#[test]
fn a_group_is_set_aside_as_a_whole() {
    let dir = tempfile::tempdir().unwrap();
    let mut split = Split::start(dir.path(), |client| {
        for line in ["MULTI", "SET both 1", "INCR n", "INCR n", "EXEC"] {
            call(client, line);
        }
    });
    for line in ["MULTI", "INCR n", "DEL both", "RPUSH lost 1 2 3", "EXEC", "INCR n"] {
        call(&mut split.old, line);
    }
    let state = split.heal();
    assert_eq!(state.discarded_ops, 4);
    assert!(state.full_syncs.is_empty());
}

/// Its newest checkpoint holds what it must not have; the one before does not.
#[test]
fn a_checkpoint_behind_the_common_point_is_passed_over() {
    let dir = tempfile::tempdir().unwrap();
    let mut split = Split::start(dir.path(), |client| {
        call(client, "RPUSH both 1 2 3");
        assert_eq!(text(&call(client, "SAVE")), "OK");
        call(client, "RPUSH both 4");
    });
    call(&mut split.old, "RPUSH lost 1");
    assert_eq!(text(&call(&mut split.old, "SAVE")), "OK");
    call(&mut split.old, "RPUSH lost 2");
    assert_eq!(split.one.files("checkpoint-").len(), 2);
    assert_eq!(split.common, 2);
    let state = split.heal();
    assert_eq!(state.discarded_ops, 2);
    assert!(state.full_syncs.is_empty(), "{:?}", state.full_syncs);
}

/// All that it could go back to is behind the common point.
#[test]
fn without_an_older_checkpoint_everything_is_fetched() {
    let dir = tempfile::tempdir().unwrap();
    let one = Node::start(dir.path(), 1);
    let mut client = one.agent().make_master(1, free_endpoint(), LONG_MS);
    for number in 0..100 {
        call(&mut client, &format!("RPUSH both {number}"));
    }
    assert_eq!(text(&call(&mut client, "SAVE")), "OK");
    drop(client);
    std::fs::remove_file(one.stop().join("00000000000000000001.binlog")).unwrap();
    let one = Node::start_with(dir.path(), 1, &[DEBUG]);
    let mut first = one.agent();
    let old = first.make_master(2, free_endpoint(), LONG_MS);
    let two = Node::start_with(dir.path(), 2, &[DEBUG]);
    let mut split = Split::part(one, two, first, old, 2);
    // Only two are kept.
    for number in 0..2 {
        call(&mut split.old, &format!("RPUSH lost {number}"));
        assert_eq!(text(&call(&mut split.old, "SAVE")), "OK");
    }
    assert_eq!(split.one.files("checkpoint-").len(), 2);
    let state = split.heal();
    assert_eq!(state.discarded_ops, 2);
    assert_eq!(state.full_syncs.get("checkpoint-newer"), Some(&1), "{:?}", state.full_syncs);
}
