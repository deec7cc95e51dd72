//! What a recovery to a moment of the past finds in the logs of an instance with several shards.

use std::ops::ControlFlow;

use binlog::Survey;
use testkit::client::Client;
use testkit::wait::until;
use wire::effect::Effect;
use wire::resp::response::Response;

use crate::moves::Shards;
use crate::shard::{Node, call, free_endpoint, one_node, text};

#[derive(PartialEq, Eq, Debug)]
enum Found {
    Owns(String),
    Cut(u64),
    Write,
}

/// What is in the log of a node, which ends.
fn log_of(node: Node) -> Vec<Found> {
    let survey = Survey::take(&node.stop()).unwrap();
    let mut log = Vec::new();
    for segment in survey.segments() {
        let visited = segment.visit(&mut |record, _| {
            log.push(match Effect::decode(record.payload).unwrap() {
                Effect::Owns { slots, .. } => Found::Owns(String::from_utf8_lossy(slots).into()),
                Effect::Cut { number } => Found::Cut(number),
                _ => Found::Write,
            });
            ControlFlow::Continue(())
        });
        visited.unwrap();
    }
    log
}

#[test]
fn the_slots_of_a_shard_are_in_its_log_before_anything_is_written_there() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    // The slot of `bar` is 5061, that of `foo` 12182.
    assert_eq!(text(&call(&mut shards.connect(0), "SET bar 1")), "OK");
    shards.commit(["8192-16383", "0-8191"]);
    assert_eq!(text(&call(&mut shards.connect(0), "SET foo 1")), "OK");
    assert_eq!(text(&call(&mut shards.connect(1), "SET bar 1")), "OK");
    let Shards { nodes, .. } = shards;
    let owns = |slots: &str| Found::Owns(slots.to_owned());
    let logs = nodes.map(|node| {
        // A shard may get its first slots before it could write that it had none.
        let counts = |found: &Found| !matches!(found, Found::Cut(_)) && *found != owns("");
        log_of(node).into_iter().filter(counts).collect::<Vec<Found>>()
    });
    let first = vec![owns("0-16383"), Found::Write, owns("8192-16383"), Found::Write];
    assert_eq!(logs, [first, vec![owns("0-8191"), Found::Write]]);
}

#[test]
fn what_is_not_archived_yet_is_kept_until_the_archive_is_given_up() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::start(dir.path(), 1);
    for (epoch, archived) in [(1, Some(1)), (2, Some(1000)), (3, None)] {
        let mut agent = node.agent();
        let mut client = agent.make_master(epoch, free_endpoint(), 60_000);
        assert_eq!(text(&call(&mut client, "MSET foo 1 bar 2")), "OK");
        // Until then the newest ops do not count as part of the log.
        until("the log has them", || {
            let state = agent.state();
            state.written == state.opid
        });
        let newest = agent.state().opid;
        agent.order(&archived.map_or("KEEP -".to_owned(), |op| format!("KEEP {op}")));
        let consumers = Survey::take(&node.stop()).unwrap().manifest.consumers;
        let archive = consumers.iter().find(|consumer| consumer.name == "archive");
        // Another node may have archived more than this one has.
        let wanted = archived.map(|op: u64| op.min(newest));
        assert_eq!(archive.map(|archive| archive.position.opid), wanted);
        node = Node::start(dir.path(), 1);
    }
    assert!(node.agent().refused("KEEP everything").contains("invalid op"));
}

#[test]
fn commands_that_take_many_keys_are_told_with_the_op_before_them() {
    let (_dir, _node, mut agent) = one_node();
    let mut client = agent.make_master(1, free_endpoint(), 60_000);
    let names = |count: u64| -> String { (0..count).map(|key| format!(" k{key}")).collect() };
    let fill: String = (0..1000).map(|key| format!(" k{key} v")).collect();
    let script = "for\tkey=0,499\tdo\tredis.call('del','k'..key)\tend";
    let mut told = 0;
    for (words, taken) in [
        (vec![format!("DEL{}", names(99))], None),
        (vec![format!("DEL{}", names(100))], Some(("DEL", 100))),
        (vec![format!("EVAL {script} 0")], Some(("EVAL", 500))),
        (
            vec!["MULTI".into(), "DEL k0".into(), "FLUSHDB".into(), "EXEC".into()],
            Some(("EXEC", 1000)),
        ),
        (vec!["FLUSHALL".into()], Some(("FLUSHALL", 1000))),
    ] {
        assert_eq!(text(&call(&mut client, &format!("MSET{fill}"))), "OK");
        let before = agent.state().position();
        for words in &words {
            assert!(!matches!(call(&mut client, words), Response::Error(_)), "{words}");
        }
        let removals = agent.state().removals;
        told += usize::from(taken.is_some());
        assert_eq!(removals.len(), told, "{words:?}");
        let Some((command, keys)) = taken else { continue };
        let newest = removals.last().unwrap();
        assert_eq!((newest.before, newest.command.as_str()), (before, command));
        assert_eq!((newest.keys, newest.keys_before), (keys, 1000));
        assert_eq!(
            (newest.user.as_str(), newest.client.starts_with("127.0.0.1:")),
            ("default", true)
        );
    }
    // Nothing was there.
    assert_eq!(text(&call(&mut client, "FLUSHALL")), "OK");
    assert_eq!(agent.state().removals.len(), told);

    assert_eq!(text(&call(&mut client, &format!("MSET{fill}"))), "OK");
    let before = agent.state().position();
    // In one piece, so that a stall cannot divide the run.
    client
        .send((0..1000).map(|key| format!("DEL k{key}\r\n")).collect::<String>().as_bytes())
        .unwrap();
    let removals = agent.until(|state| state.removals.len() > told).removals;
    assert_eq!((removals[told].before, removals[told].keys), (before, 1000));
}

/// Number of the newest cut in the log of a node; 0: there is none.
fn newest_cut(client: &mut Client) -> u64 {
    client.info_field("pollux", "pollux_newest_cut").unwrap()
}

#[test]
fn one_cut_runs_through_the_logs_of_all_shards() {
    let dir = tempfile::tempdir().unwrap();
    let mut shards = Shards::start(dir.path());
    shards.commit(["8192-16383", "0-8191"]);
    let (mut first, mut second) = (shards.connect(0), shards.connect(1));
    assert_eq!(text(&call(&mut first, "SET foo 1")), "OK");
    assert_eq!(text(&call(&mut second, "SET bar 1")), "OK");
    // The first shard gets its mark last.
    until("a cut", || newest_cut(&mut first) > 0);
    let cut = Found::Cut(newest_cut(&mut first));
    assert_eq!(text(&call(&mut second, "SET bar 2")), "OK", "writes go on");
    let Shards { nodes, .. } = shards;
    for log in nodes.map(log_of) {
        assert_eq!(log.iter().filter(|found| **found == cut).count(), 1, "{log:?}");
    }
}
