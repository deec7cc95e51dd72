//! How long a deletion for good waits for the archive.

use base::{NodeId, ShardId, SlotSet};
use planner::backups::{Archiving, LastWrites};
use planner::state::Shard;
use serde_json::json;

use crate::world::World;

/// A deletion that begins while the leader knows of op 500, in the master and in the archive.
struct Deletion {
    world: World,
    wait: LastWrites,
    /// The last op in the master's answers. `None`: the master is silent.
    master: Option<u64>,
    archived: u64,
    store_error: Option<&'static str>,
}

impl Deletion {
    fn begin() -> Deletion {
        let world = World::read(
            "shard epoch 3 held node-1 pid 10 in-sync node-1\n\
             node-1 host a runs 10 master 3 ready at 3-500 acts",
        );
        let wait = LastWrites::default();
        Deletion { world, wait, master: Some(500), archived: 500, store_error: None }
    }

    /// Reports every 100 ms, until the wait ends or `ms` have passed. The archive always claims to have no lag.
    fn run(&mut self, ms: u64) -> Option<Archiving> {
        let World { desired, observed, now, .. } = &mut self.world;
        let name = &desired.shards[&ShardId(0)].instance;
        let point = |op: u64| json!({"position": format!("3-{op}"), "at_ms": 1});
        let report = json!({"archives": [{
            "node": "node-1", "shard": "shard-0", "timeline": "shard-0", "store": "/data", "lag_ms": 0,
            "reach": [point(1), point(self.archived)], "error": self.store_error,
        }]});
        let mut polls = (0..ms / 100).map(|_| {
            *now = now.plus_ms(100);
            observed.hosts.values_mut().for_each(|host| host.at = *now);
            let seen = observed.nodes.get_mut(&NodeId(1)).expect("the master was seen");
            seen.silent_ms = 5_000;
            if let Some(opid) = self.master {
                (seen.answered_at, seen.silent_ms) = (*now, 0);
                seen.state.as_mut().expect("an answer").opid = opid;
            }
            let report = serde_json::from_value(report.clone()).expect("a report");
            observed.backups.hear("a", report, *now);
            self.wait.poll(desired, observed, name, *now)
        });
        polls.find(|result| !matches!(result, Archiving::Pending(_)))
    }

    #[track_caller]
    fn ends_only_with(&mut self, opid: u64) {
        self.archived = opid - 1;
        assert_eq!(self.run(30_000), None, "a slow archive is awaited");
        self.archived = opid;
        assert_eq!(self.run(100), Some(Archiving::Done));
    }
}

#[test]
fn a_master_that_is_silent_for_a_moment_is_awaited() {
    let mut deletion = Deletion::begin();
    deletion.master = None;
    assert_eq!(deletion.run(9_000), None);
    deletion.master = Some(501);
    deletion.ends_only_with(501);
}

#[test]
fn answers_that_may_be_older_than_the_request_do_not_count() {
    let mut deletion = Deletion::begin();
    assert_eq!(deletion.run(400), None);
    deletion.master = Some(501);
    deletion.ends_only_with(501);
}

#[test]
fn later_writes_and_discarded_writes_are_not_awaited() {
    for (later, awaited) in [(900, 600), (550, 550)] {
        let mut deletion = Deletion::begin();
        deletion.master = Some(600);
        assert_eq!(deletion.run(1_000), None);
        deletion.master = Some(later);
        deletion.ends_only_with(awaited);
    }
}

#[test]
fn several_shards_get_time_for_a_cut() {
    let mut deletion = Deletion::begin();
    let desired = &mut deletion.world.desired;
    let instance = desired.instances.values_mut().next().unwrap();
    let second = Shard::new(ShardId(1), &instance.name, SlotSet::default(), 0);
    instance.shards.push(second.id);
    desired.shards.insert(second.id, second);
    assert_eq!(deletion.run(2_000), None);
    deletion.master = Some(501);
    deletion.ends_only_with(501);
}

#[test]
fn a_lasting_failure_ends_the_wait_with_its_reason() {
    for (master, store_error, why) in
        [(None, None, "no master of shard-0 answers"), (Some(501), Some("no room"), "no room")]
    {
        let mut deletion = Deletion { master, store_error, ..Deletion::begin() };
        assert_eq!(deletion.run(9_000), None);
        assert_eq!(deletion.run(2_000), Some(Archiving::Failed(why.to_owned())));
    }
}
