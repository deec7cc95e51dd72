//! What a channel reads of a master: its log, and its archive where the log begins too late.

use std::ops::ControlFlow;

use api::{ArchivePlace, ChannelSource, NodeAccess};
use base::{Incarnation, NodeId, ShardId};
use testkit::wait::until;
use transfer::Follower;

use crate::node::{CLUSTER, Node};

/// The ops up to `end`, read in steps of a few records.
fn ops(follower: &mut Follower, end: u64) -> Vec<u64> {
    let mut ops = Vec::new();
    while follower.after() < end {
        let read = follower.read(end, &mut |record| {
            ops.push(record.head.opid.get());
            if ops.len() % 7 == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        read.unwrap();
    }
    ops
}

#[test]
fn a_follower_goes_from_the_archive_to_the_log_and_stops_where_it_is_told() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = Node::begin(dir.path(), 0, 7);
    let mut source = ChannelSource {
        cluster: CLUSTER,
        shard: ShardId(0),
        node: NodeId(1),
        incarnation: Incarnation(1),
        address: String::new(),
        access: NodeAccess::default(),
        dir: node.dir.clone(),
        archive: None,
        own_store: dir.path().join("backups"),
    };
    node.write(1000);
    node.flush();
    node.settle(&mut node.archiver(&source.own_store));
    node.keep_little();
    for _ in 0..3 {
        node.write(1);
        node.checkpoint(None);
    }
    until("the log begins later", || Follower::open(&source, 5).is_ok_and(|it| it.after() > 5));

    source.archive = Some(ArchivePlace { store: String::new(), timeline: ShardId(0) });
    let (mut follower, held) = (Follower::open(&source, 5).unwrap(), node.position().opid - 1);
    assert_eq!(ops(&mut follower, held), (6..=held).collect::<Vec<_>>());
    node.write(500);
    node.flush();
    let end = node.position().opid;
    assert_eq!(ops(&mut follower, end), (held + 1..=end).collect::<Vec<_>>());
}
