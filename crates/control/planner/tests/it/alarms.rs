//! When each alarm is raised, and when not. `testdata/alarms.txt` has a case for each rule, in the language of `world.rs` and these lines:
//!
//! ```text
//!   metric node-1 memory_used_bytes 95     the newest figure
//!   param maxmemory-policy allkeys-lru     of the instance
//!   age 30                                 the instance was created so many seconds ago
//!   event failover                         a second ago; `event failover drill`: in the course of a drill;
//!                                          `event failover restart`: all nodes were started again
//!   mismatch node-2                        a comparison found a difference
//!   drill b                                host b is gone on purpose
//!   server 2 silent 9000                   a config server that has not answered for so long, ms
//!   gap 9000                               the config servers had no leader for so long, ms, until a moment ago
//!   global /channels/0/phase "held"        the instance is region eu beside us, and this JSON value is in its status
//!   compared 3 1                           a comparison with region us found 3 differing keys, and repaired 1
//!   migration 4000                         the migration beside node-1 has been interrupted for this long, ms
//!   migration paused                       that migration is paused, and its process reports nothing
//!   group 700                              node-1 reports a group of the feed `all` that lags this long, s; `group 700 gap`: with an error
//!   expiring 100                           node-1 reports that its log soon drops the changes that are this old, s
//! ```

use std::fmt::Write as _;
use std::path::Path;

use api::{
    Candidate, Cause, ClusterStatus, DrillKind, Event, EventKind, HealthWord, LastExit,
    LatestMetrics, MemberStatus, MigrationProblem, MigrationProgress, MoveRecord, OldServer,
    OperationKind, ProcessId,
};
use base::{ClusterId, Epoch, NodeId, ProxyId, ShardId, UnixMs};
use planner::alarms::model::{AlarmChange, InstanceAlarmChange, RuleChange};
use planner::alarms::{Facts, Gap, RULES, Watch};
use planner::backups::model::Backups;
use planner::drills::model::Drill;
use planner::migration::model::MigrationChange;
use planner::observed::Observed;
use planner::operations::model::{Operation, Outcome, Phase};
use planner::state::{AdministrationChange, Command, Mismatch, Proposal, State};
use planner::status::health::report;
use planner::status::status;
use protocol::feeds::{FeedGroup, FeedLog};
use serde_json::{Value, json};

use crate::world::World;

const AT: UnixMs = UnixMs(1_800_000_000_000);

/// What the leader knows beside the world.
struct Scene {
    world: World,
    servers: ClusterStatus,
    latest: LatestMetrics,
    gap: Option<Gap>,
    /// The JSON of the instance's `GlobalStatus`.
    global: Option<Value>,
    at: UnixMs,
}

/// How a shard got its master again when nobody had followed the old one to its end.
fn restart() -> MoveRecord {
    MoveRecord {
        from: Some(NodeId(1)),
        from_epoch: Epoch(3),
        to: Some(NodeId(2)),
        to_epoch: Some(Epoch(4)),
        candidates: vec![Candidate {
            node: NodeId(2),
            host: "b".to_owned(),
            position: None,
            lag_ms: None,
            priority: 100,
            eligible: true,
            reason: "waits for a role".to_owned(),
        }],
        ..MoveRecord::new(Cause::ProcessDied, String::new())
    }
}

fn server(id: u64, silent_ms: u64) -> MemberStatus {
    let address = format!("10.0.0.{id}:7379");
    MemberStatus {
        id,
        address,
        leader: id == 1,
        voter: true,
        silent_ms: Some(silent_ms),
        lag_entries: None,
    }
}

fn interrupt_migration(world: &mut World, lasted_ms: u64) {
    let server = Box::new(OldServer { addresses: vec!["old:6379".into()], ..OldServer::default() });
    let change =
        MigrationChange::Start { server, options: Default::default(), enables_events: false };
    let command = Command::ChangeMigration { name: "a".into(), change };
    world.desired.apply(&Proposal { at: AT, command }).expect("a start");
    let problem =
        Some(MigrationProblem { text: "no answer".into(), lasted_ms, refused_order: None });
    let seen = world.observed.nodes.get_mut(&NodeId(1)).expect("node-1");
    seen.migration = Some(Box::new(MigrationProgress { problem, ..Default::default() }));
}

fn pause_migration(world: &mut World) {
    interrupt_migration(world, 0);
    let change = MigrationChange::Pause("foreign writes".into());
    let command = Command::ChangeMigration { name: "a".into(), change };
    world.desired.apply(&Proposal { at: AT, command }).expect("a pause");
    world.observed.nodes.get_mut(&NodeId(1)).expect("node-1").migration = None;
}

fn note_expiring(world: &mut World, seconds: &str) {
    let expiring_until = Some(UnixMs(AT.0 - 1000 * seconds.parse::<u64>().expect("seconds")));
    let seen = world.observed.nodes.get_mut(&NodeId(1)).expect("node-1");
    let log = FeedLog { expiring_until, ..FeedLog::default() };
    seen.state.as_mut().expect("a state").feed_log = Some(Box::new(log));
}

fn add_group(world: &mut World, seconds: &str, has_gap: bool) {
    let lag_ms = 1000 * seconds.parse::<u64>().expect("seconds");
    let seen = world.observed.nodes.get_mut(&NodeId(1)).expect("node-1");
    seen.state.as_mut().expect("a state").feed_groups.push(FeedGroup {
        feed: "all".into(),
        name: format!("group-{seconds}"),
        waiting_since: Some(UnixMs(AT.0 - lag_ms)),
        error: has_gap.then(|| "FEEDGAP".into()),
        ..FeedGroup::default()
    });
}

fn two_regions() -> Value {
    let region = |name: &str| {
        json!({"name": name, "member": {"region": 0, "timeline": 1}, "state": "active", "gateways": [],
            "is_read_only": false, "heard_ms_ago": 0, "is_clock_off": false, "is_removed": false,
            "metrics": {"shards": 1, "stamp_bytes": 0, "set_aside": 0}})
    };
    let channel = |from: &str, to: &str| {
        json!({"from": from, "to": to, "phase": "streaming", "lag_ops": 0, "lag_bytes": 0, "lag_ms": 0,
            "sent_ops": 0, "sent_bytes": 0, "conflicts": 0, "bytes_per_second": 0})
    };
    json!({"name": "orders", "instance": "a", "region": "eu", "keys": [], "problems": [],
        "regions": [region("eu"), region("us")], "channels": [channel("eu", "us"), channel("us", "eu")]})
}

impl Scene {
    fn read(text: &str) -> Scene {
        let own = [
            "metric",
            "param",
            "age",
            "event",
            "mismatch",
            "drill",
            "server",
            "gap",
            "global",
            "compared",
            "migration",
            "group",
            "expiring",
        ]
        .as_slice();
        let is_own = |line: &&str| line.split(' ').next().is_some_and(|word| own.contains(&word));
        let (ours, others): (Vec<&str>, Vec<&str>) = text.lines().partition(is_own);
        let members = vec![server(1, 0)];
        let cluster = ClusterId(7);
        let mut scene = Scene {
            world: World::read(&others.join("\n")),
            servers: ClusterStatus { cluster, server: 1, leader: Some(1), term: 1, members },
            latest: LatestMetrics::default(),
            gap: None,
            global: None,
            at: AT,
        };
        ours.iter().for_each(|line| scene.add(&line.split(' ').collect::<Vec<_>>()));
        scene
    }

    fn add(&mut self, words: &[&str]) {
        let desired = &mut self.world.desired;
        match words {
            ["metric", subject, name, value] => self.set(subject, name, value.parse().expect("it")),
            ["param", name, value] => {
                let instance = desired.instances.get_mut("a").expect("an instance");
                instance.params.insert((*name).to_owned(), (*value).to_owned());
            }
            ["age", seconds] => {
                let ms = 1000 * seconds.parse::<u64>().expect("seconds");
                let backups = Backups { since: UnixMs(AT.0 - ms), ..Backups::default() };
                desired.backups.insert("a".to_owned(), backups);
            }
            ["event", kind, rest @ ..] => {
                let id = desired.events.len() as u64 + 1;
                let kind: EventKind = serde_json::from_value((*kind).into()).expect("a kind");
                let drill = rest.contains(&"drill").then_some(1);
                desired.events.push_back(Event {
                    id,
                    at_ms: UnixMs(AT.0 - 1000),
                    kind,
                    instance: Some("a".to_owned()),
                    shard: Some(ShardId(0)),
                    message: format!("event {id}"),
                    record: rest.contains(&"restart").then(restart),
                    drill,
                    cuts: std::collections::BTreeMap::new(),
                });
            }
            ["mismatch", node] => {
                let node: NodeId = node.parse().expect("a node");
                let slots = vec![7];
                let found = Mismatch { op: 1, differing: 1, slots, libraries: false };
                desired.nodes.get_mut(&node).expect("it is there").mismatch = Some(found);
            }
            ["drill", host] => {
                desired.drill = Some(Drill {
                    id: 1,
                    at: AT,
                    kind: DrillKind::Host,
                    shard: ShardId(0),
                    node: NodeId(1),
                    process: ProcessId { pid: 10, started: 1 },
                    hosts: vec![(*host).to_owned()],
                    ms: 20_000,
                });
            }
            ["server", id, "silent", ms] => {
                let (id, ms) = (id.parse().expect("a number"), ms.parse().expect("ms"));
                self.servers.members.push(server(id, ms));
            }
            ["gap", ms] => self.gap = Some(Gap { until: AT, ms: ms.parse().expect("ms") }),
            ["migration", "paused"] => pause_migration(&mut self.world),
            ["migration", ms] => interrupt_migration(&mut self.world, ms.parse().expect("ms")),
            ["group", seconds, rest @ ..] => {
                add_group(&mut self.world, seconds, rest.contains(&"gap"))
            }
            ["expiring", seconds] => note_expiring(&mut self.world, seconds),
            other => self.add_of_regions(other),
        }
    }

    fn add_of_regions(&mut self, words: &[&str]) {
        let json = |text: &str| serde_json::from_str::<Value>(text).expect("JSON");
        let global = self.global.get_or_insert_with(two_regions);
        match words {
            ["global", place, value] => *global.pointer_mut(place).expect("a field") = json(value),
            ["compared", differing, repaired] => {
                let result = json!([{"region": "us", "keys": 9, "unsettled_keys": 0, "differences": [],
                    "differing_keys": json(differing), "repaired_keys": json(repaired)}]);
                let phase = Phase::Ended { at: AT, outcome: Outcome::Done(result) };
                let operations = &mut self.world.desired.operations;
                let id = operations.all().count() as u64;
                let kind = OperationKind::GlobalVerify;
                let operation = Operation::new(kind, Some("a"), String::new(), "admin", phase);
                operations.begin(Operation { id, ..operation }).expect("there is room");
            }
            other => panic!("what is {other:?}?"),
        }
    }

    fn set(&mut self, subject: &str, name: &str, value: f64) {
        let figures = self.latest.subjects.entry(subject.to_owned()).or_default();
        figures.insert(name.to_owned(), value);
    }

    /// Alarms are raised at the first look.
    fn hurry(&mut self) {
        let at_once = RuleChange { seconds: Some(0), ..RuleChange::default() };
        let rules = RULES.iter().map(|rule| (rule.name.to_owned(), at_once));
        self.world.desired.alarms.rules = rules.collect();
    }

    /// Time goes on, and all hosts report.
    fn pass(&mut self, ms: u64) {
        let now = self.world.now.plus_ms(ms);
        (self.world.now, self.at) = (now, self.at.plus_ms(ms));
        self.world.observed.hosts.values_mut().for_each(|host| host.at = now);
        self.world.observed.nodes.values_mut().for_each(|node| node.at = now);
        self.world.observed.refresh(&self.world.desired, now);
    }

    fn look(&self, watch: &mut Watch) -> Option<AlarmChange> {
        let World { desired, observed, now } = &self.world;
        let mut status = status(desired, observed, *now);
        if let Some(global) = &self.global {
            status.instances[0].global = serde_json::from_value(global.clone()).expect("a status");
        }
        let (servers, latest) = (&self.servers, &self.latest);
        let (gap, now, at) = (self.gap, *now, self.at);
        watch.look(&Facts { desired, observed, status: &status, servers, latest, gap, now, at })
    }

    /// Looks, and notes in the state what has changed. Returns the alarms that hold then.
    fn step(&mut self, watch: &mut Watch) -> Vec<String> {
        if let Some(change) = self.look(watch) {
            let command = Command::ChangeAdministration(AdministrationChange::Alarms(change));
            let proposal = Proposal { at: self.at, command };
            self.world.desired.apply(&proposal).expect("a good change");
        }
        raised(&self.world.desired)
    }
}

/// `rule subject`, the worst first.
fn raised(state: &State) -> Vec<String> {
    let alarms = planner::alarms::view(&state.alarms, AT).raised;
    let mut lines: Vec<_> = alarms
        .iter()
        .map(|alarm| (std::cmp::Reverse(alarm.severity), alarm.number, alarm))
        .collect();
    lines.sort_by_key(|(severity, number, _)| (*severity, *number));
    lines.iter().map(|(_, _, alarm)| format!("{} {}", alarm.rule, alarm.subject)).collect()
}

#[test]
fn each_rule_has_a_case() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/alarms.txt");
    let text = std::fs::read_to_string(&path).expect("table");
    let mut found = String::new();
    for case in text.split("== ").skip(1) {
        let (title, rest) = case.split_once('\n').expect("title line");
        let (input, _) = rest.split_once("----\n").expect("----");
        let mut scene = Scene::read(input);
        scene.hurry();
        let alarms = scene.step(&mut Watch::new(scene.world.now));
        write!(found, "== {title}\n{input}----\n").expect("string");
        alarms.iter().for_each(|alarm| writeln!(found, "{alarm}").expect("string"));
        found.push('\n');
    }
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, &found).expect("write table");
    }
    assert_eq!(text.trim_end(), found.trim_end(), "alarms.txt (UPDATE=1 rewrites it)");
    // These rest on what is seen over a time, on backups, certificates and clocks: other tests have them.
    let others = [
        "node-ended",
        "node-restarts",
        "out-of-memory",
        "source-lost",
        "clock-wrong",
        "certificate-ends",
        "certificate-ended",
        "backup-late",
        "backup-damaged",
        "archive-lags",
        "recovery-gap",
    ];
    for rule in RULES.iter().filter(|rule| !others.contains(&rule.name)) {
        assert!(text.contains(&format!("\n{} ", rule.name)), "{} has no case", rule.name);
    }
}

const WELL: &str = "shard epoch 3 held node-1 pid 10 in-sync node-1,node-2\n\
                    node-1 host a runs 10 master 3 ready at 3-500 acts\n\
                    node-2 host b runs 20 replica 3 ready at 3-500\n\
                    host a\n\
                    host b";

#[test]
fn an_alarm_waits_before_it_is_raised_and_before_it_is_over() {
    let mut scene = Scene::read(WELL);
    let mut watch = Watch::new(scene.world.now);
    scene.set("node-1", "memory_limit_bytes", 100.0);
    // Seconds until the alarms are others, looked at once a second.
    let mut until_other = |scene: &mut Scene, used: f64| {
        scene.set("node-1", "memory_used_bytes", used);
        let before = raised(&scene.world.desired);
        (0..200).find(|_| {
            scene.pass(1000);
            scene.step(&mut watch) != before
        })
    };
    assert_eq!(until_other(&mut scene, 95.0), Some(3));
    assert_eq!(until_other(&mut scene, 85.0), None, "it is near the threshold");
    assert_eq!(until_other(&mut scene, 50.0), Some(30));
    assert_eq!(until_other(&mut scene, 50.0), None);
    // It came back, so it takes longer.
    assert_eq!(until_other(&mut scene, 95.0), Some(3));
    assert_eq!(until_other(&mut scene, 50.0), Some(60));
    let kinds: Vec<EventKind> = scene.world.desired.events.iter().map(|event| event.kind).collect();
    assert_eq!(kinds, [EventKind::AlarmRaised, EventKind::AlarmOver].repeat(2));
}

#[test]
fn the_rule_of_an_instance_overrides_the_rule_of_the_cluster() {
    let none = RuleChange::default();
    let at = |percent: u64| RuleChange { threshold: Some(percent * 1000), ..none };
    let on = |on: bool| RuleChange { on: Some(on), ..none };
    for (of_cluster, instance, change, is_raised) in [
        (none, "a", at(70), true),
        (none, "other", at(70), false),
        (at(70), "a", at(95), false),
        (at(70), "a", on(false), false),
        (at(70), "other", on(false), true),
        (at(70), "a", none, true),
        (RuleChange { on: Some(false), ..at(70) }, "a", on(true), true),
    ] {
        let mut scene = Scene::read(WELL);
        let mut watch = Watch::new(scene.world.now);
        scene.set("node-1", "memory_limit_bytes", 100.0);
        scene.set("node-1", "memory_used_bytes", 80.0);
        let rule = "memory-high".to_owned();
        scene.world.desired.alarms.rules.insert(rule.clone(), of_cluster);
        let command = InstanceAlarmChange::SetRule { instance: instance.to_owned(), rule, change };
        scene.world.desired.apply(&Proposal { at: AT, command: command.into() }).expect("applied");
        for _ in 0..10 {
            scene.pass(1000);
            scene.step(&mut watch);
        }
        let expect: &[&str] = if is_raised { &["memory-high a"] } else { &[] };
        assert_eq!(raised(&scene.world.desired), expect, "{of_cluster:?} {instance} {change:?}");
    }
}

/// The alarms after 20 s in which the master never rests, and tells its figures in every fourth second only.
fn alarms_of_a_late_node(lines: &str, rates: &[(&str, f64)]) -> Vec<String> {
    let mut scene = Scene::read(&format!("{lines}{WELL}"));
    let mut watch = Watch::new(scene.world.now);
    scene.set("node-1", "memory_used_bytes", 100.0);
    scene.set("node-1", "cpu_us", 900_000.0);
    for covered_seconds in [0.0, 0.0, 0.0, 4.0].repeat(5) {
        for (name, rate) in rates.iter().chain(&[("executor_busy_us", 1_000_000.0)]) {
            scene.set("node-1", name, rate * covered_seconds);
        }
        scene.pass(1000);
        scene.step(&mut watch);
    }
    raised(&scene.world.desired)
}

#[test]
fn a_node_that_answers_late_raises_the_same_alarms() {
    let slow = "metric node-1 latency_read_us_p99 80000\n";
    let full = "metric node-1 memory_limit_bytes 100\nparam maxmemory-policy volatile-lru\n";
    let cache = &format!("{full}metric node-1 keys 10\nmetric node-1 keys_with_expiry 9\n");
    for (lines, rate, expect) in [
        ("", ("slow_commands", 3.0), vec!["slow-commands a"]),
        ("", ("slow_commands", 1.0), vec![]),
        ("", ("connections", 50_000.0), vec!["connection-flood a"]),
        (slow, ("latency_read_us", 30.0), vec!["latency-high a"]),
        (cache, ("keys_evicted", 10.0), vec!["eviction a"]),
        (full, ("keys_evicted", 0.0), vec!["memory-full a"]),
    ] {
        assert_eq!(alarms_of_a_late_node(lines, &[rate]), expect, "{rate:?}");
    }
}

#[test]
fn latency_stays_high_while_a_long_command_runs() {
    for (busy_us, expect) in [(900_000.0, vec!["latency-high a"]), (1_000.0, vec![])] {
        let mut scene = Scene::read(WELL);
        let mut watch = Watch::new(scene.world.now);
        scene.set("node-1", "latency_read_us_p50", 400_000.0);
        scene.set("node-1", "executor_busy_us", busy_us);
        scene.set("node-1", "executor_idle_us", 1_000_000.0 - busy_us);
        for ended in [2.0, 3.0, 0.0].repeat(4) {
            scene.set("node-1", "latency_read_us", ended);
            scene.pass(1000);
            scene.step(&mut watch);
        }
        assert_eq!(raised(&scene.world.desired), expect, "{busy_us}");
    }
}

/// The figures come in uneven parts. One part looks like many slow commands, another like few requests.
#[test]
fn a_long_command_every_few_seconds_raises_an_alarm() {
    let mut scene = Scene::read(WELL);
    let mut watch = Watch::new(scene.world.now);
    scene.set("node-1", "latency_read_us_p50", 40.0);
    scene.set("node-1", "latency_read_us_p99", 800_000.0);
    let parts = [(340.0, 0.0, 700.0, 1_000.0), (60.0, 1.0, 100.0, 200.0), (5.0, 0.0, 800.0, 50.0)];
    for (reads, slow, busy_ms, idle_ms) in parts.repeat(3) {
        scene.set("node-1", "latency_read_us", reads);
        scene.set("node-1", "slow_commands", slow);
        scene.set("node-1", "executor_busy_us", busy_ms * 1000.0);
        scene.set("node-1", "executor_idle_us", idle_ms * 1000.0);
        scene.pass(1000);
        scene.step(&mut watch);
    }
    assert_eq!(raised(&scene.world.desired), ["latency-high a"]);
}

#[test]
fn an_alarm_is_over_at_once_when_people_raise_the_limit() {
    let mut scene = Scene::read(WELL);
    scene.hurry();
    let mut watch = Watch::new(scene.world.now);
    let mut look = |limit: f64| {
        scene.set("node-1", "memory_used_bytes", 95.0);
        scene.set("node-1", "memory_limit_bytes", limit);
        scene.pass(1000);
        let alarms = scene.step(&mut watch);
        let mut raised = scene.world.desired.alarms.raised.values();
        (alarms, raised.next().map(|alarm| alarm.what.message.clone()).unwrap_or_default())
    };
    let told = |limit: &str| {
        let message = format!("its master node-1 uses 95 B of {limit} B (maxmemory)");
        (vec!["memory-high a".to_owned()], message)
    };
    assert_eq!(look(100.0), told("100"));
    assert_eq!(look(100.0), told("100"));
    assert_eq!(look(104.0), told("104"), "that is too little");
    assert_eq!(look(110.0), (Vec::new(), String::new()));
}

#[test]
fn an_alarm_shows_new_figures_after_a_while() {
    let mut scene = Scene::read(WELL);
    scene.hurry();
    let mut watch = Watch::new(scene.world.now);
    scene.set("node-1", "memory_limit_bytes", 100.0);
    scene.set("node-1", "memory_used_bytes", 95.0);
    scene.step(&mut watch);
    scene.set("node-1", "memory_used_bytes", 94.0);
    let renewed = (0..60).find(|_| {
        scene.pass(1000);
        scene.step(&mut watch);
        let mut raised = scene.world.desired.alarms.raised.values();
        raised.any(|alarm| alarm.what.message.contains("uses 94 B"))
    });
    assert_eq!(renewed, Some(30));
}

#[test]
fn alarms_end_with_their_instance() {
    let mut scene = Scene::read(WELL);
    scene.hurry();
    let mut watch = Watch::new(scene.world.now);
    scene.set("node-1", "memory_limit_bytes", 100.0);
    scene.set("node-1", "memory_used_bytes", 95.0);
    assert_eq!(scene.step(&mut watch), ["memory-high a"]);
    let desired = &mut scene.world.desired;
    desired.instances.retain(|_, _| false);
    desired.shards.retain(|_, _| false);
    desired.nodes.retain(|_, _| false);
    assert!(scene.step(&mut watch).is_empty());
}

#[test]
fn the_next_leader_goes_on_with_what_is_raised() {
    let mut scene = Scene::read(WELL);
    scene.hurry();
    scene.set("node-1", "memory_limit_bytes", 100.0);
    scene.set("node-1", "memory_used_bytes", 95.0);
    assert_eq!(scene.step(&mut Watch::new(scene.world.now)), ["memory-high a"]);
    let mut next = Watch::new(scene.world.now);
    for _ in 0..60 {
        scene.pass(1000);
        assert_eq!(scene.look(&mut next), None);
    }
}

#[test]
fn a_node_that_ends_again_and_again_is_told_from_one_that_ended_once() {
    let mut scene = Scene::read(WELL);
    let mut watch = Watch::new(scene.world.now);
    assert!(scene.step(&mut watch).is_empty());
    let mut end = |pid: u32, is_unexpected: bool| {
        let seen = scene.world.observed.nodes.get_mut(&NodeId(2)).expect("it was seen");
        let (process, how) = (ProcessId { pid, started: 1 }, "ended by signal 9".to_owned());
        seen.last_exit = Some(LastExit { process, how, is_unexpected });
        scene.pass(1000);
        scene.step(&mut watch)
    };
    assert!(end(20, false).is_empty(), "somebody had asked for it");
    assert_eq!(end(21, true), ["node-ended node-2"]);
    assert!(end(22, true).is_empty(), "one was told a moment ago");
    assert_eq!(end(23, true), ["node-restarts node-2"]);
    let told = &scene.world.desired.alarms.raised.values().next().expect("one alarm").what;
    assert!(told.message.contains("pid 23 ended by signal 9"), "{}", told.message);
    // The oldest ends are forgotten first, and the newest one is no news by then.
    scene.pass(200_000);
    let seen = scene.world.observed.nodes.get_mut(&NodeId(2)).expect("it was seen");
    seen.last_exit.as_mut().expect("it has ended").process.pid = 24;
    for second in 0..700 {
        scene.pass(1000);
        let raised = scene.step(&mut watch);
        assert!(raised.iter().all(|it| it == "node-restarts node-2"), "{second} s: {raised:?}");
    }
}

#[test]
fn a_kill_by_linux_has_its_own_alarm() {
    let mut scene = Scene::read(WELL);
    let mut watch = Watch::new(scene.world.now);
    assert!(scene.step(&mut watch).is_empty());
    let seen = scene.world.observed.nodes.get_mut(&NodeId(2)).expect("it was seen");
    let (process, how) = (ProcessId { pid: 20, started: 1 }, LastExit::OUT_OF_MEMORY.to_owned());
    seen.last_exit = Some(LastExit { process, how, is_unexpected: true });
    scene.pass(1000);
    assert_eq!(scene.step(&mut watch), ["out-of-memory node-2"]);
}

#[test]
fn a_failover_is_told_after_the_clock_was_put_back() {
    let mut scene = Scene::read(&format!("{WELL}\nevent failover"));
    let ahead_ms = 2 * 86_400_000;
    let event = scene.world.desired.events.back_mut().expect("an event");
    event.at_ms = event.at_ms.plus_ms(ahead_ms);
    let right = scene.at;
    scene.at = right.plus_ms(ahead_ms);
    let mut watch = Watch::new(scene.world.now);
    assert_eq!(scene.step(&mut watch), ["failover a"]);
    scene.at = right;
    assert!(scene.step(&mut watch).is_empty(), "it does not stay until the clock has caught up");
    scene.add(&["event", "failover"]);
    scene.world.desired.events.back_mut().expect("an event").id += 100;
    assert_eq!(scene.step(&mut watch), ["failover a"]);
}

#[test]
fn a_killed_master_is_told_of_once() {
    let mut scene = Scene::read(&format!("{WELL}\nevent failover"));
    let event = scene.world.desired.events.back_mut().expect("an event");
    let (from, to) = (Some(NodeId(2)), Some(NodeId(1)));
    let mut record = MoveRecord { from, to, ..restart() };
    let candidate = &mut record.candidates[0];
    (candidate.node, candidate.reason) = (NodeId(1), "followed the master".to_owned());
    event.record = Some(record);
    let mut watch = Watch::new(scene.world.now);
    let end = |scene: &mut Scene, pid: u32| {
        let seen = scene.world.observed.nodes.get_mut(&NodeId(2)).expect("it was seen");
        let (process, how) = (ProcessId { pid, started: 1 }, "ended by signal 9".to_owned());
        seen.last_exit = Some(LastExit { process, how, is_unexpected: true });
    };
    end(&mut scene, 20);
    for second in 1..700 {
        scene.pass(1000);
        let raised = scene.step(&mut watch);
        assert!(raised.iter().all(|alarm| alarm == "failover a"), "{second} s: {raised:?}");
        assert!(second > 500 || !raised.is_empty(), "{second} s");
    }
    end(&mut scene, 21);
    scene.pass(1000);
    assert_eq!(scene.step(&mut watch), ["node-ended node-2"]);
}

/// With two proxies, which serve.
fn with_proxies() -> Scene {
    Scene::read(&format!("proxies 2\n{WELL}\nproxy-1 host a serves\nproxy-2 host b serves"))
}

#[test]
fn people_hear_of_each_proxy_that_ends() {
    let mut scene = with_proxies();
    let mut watch = Watch::new(scene.world.now);
    assert!(scene.step(&mut watch).is_empty());
    let mut end = |pid: u32, is_unexpected: bool| {
        let seen = scene.world.observed.proxies.get_mut(&ProxyId(1)).expect("it was seen");
        let (process, how) = (ProcessId { pid, started: 1 }, "ended by signal 9".to_owned());
        seen.last_exit = Some(LastExit { process, how, is_unexpected });
        scene.pass(1000);
        scene.step(&mut watch)
    };
    assert!(end(9, false).is_empty(), "somebody had asked for it");
    assert_eq!(end(10, true), ["node-ended proxy-1"]);
    assert!(end(11, true).is_empty(), "one was told a moment ago");
    assert_eq!(end(12, true), ["node-restarts proxy-1"]);
    let World { desired, observed, now } = &scene.world;
    let event = desired.events.front().expect("an event");
    let expect = "the process of proxy-1 on host a has ended: pid 10 ended by signal 9";
    assert!(event.message.ends_with(expect), "{}", event.message);
    let told = status(desired, observed, *now).warnings.join("\n");
    assert!(told.contains("proxy-1 on host a has ended 3 times in 10 min"), "{told}");
}

#[test]
fn a_proxy_that_does_not_come_back_soon_raises_an_alarm() {
    let mut scene = with_proxies();
    let mut watch = Watch::new(scene.world.now);
    let seen = scene.world.observed.proxies.get_mut(&ProxyId(1)).expect("it was seen");
    (seen.state, seen.error) = (None, Some("its port is taken".to_owned()));
    let World { desired, observed, now } = &scene.world;
    let told = status(desired, observed, *now).warnings.join("\n");
    assert!(told.contains("proxy-1 on host a is starting (its port is taken)"), "{told}");
    let raised = (0..10).find_map(|seconds| {
        scene.pass(1000);
        let raised = scene.step(&mut watch);
        (!raised.is_empty()).then_some((seconds, raised))
    });
    assert_eq!(raised, Some((4, vec!["node-down proxy-1".to_owned()])));
}

#[test]
fn processes_that_answer_on_a_silent_host_are_not_given_up() {
    let shard = "now 90000\nunserved 60000\nshard epoch 3 held node-1 pid 10 in-sync node-1\n\
                 node-1 host a runs 10 master 3 ready at 3-500 acts seen 60000";
    for (first, proxy) in [("", ""), ("proxies 1\n", "proxy-1 host a serves\n")] {
        let mut scene = Scene::read(&format!("{first}{shard}\n{proxy}host a silent 30000"));
        scene.hurry();
        let World { desired, observed, now } = &mut scene.world;
        desired.nodes.values_mut().for_each(|node| node.address = Some("10.0.0.1:9".to_owned()));
        let told =
            |observed: &Observed| report(&status(desired, observed, *now), None).expect("all");
        let before = told(observed);
        assert!(before.state == HealthWord::Down && before.problems.concat().contains("--lost"));
        let addresses = planner::hosts::silent::addresses(desired, observed, *now);
        observed.answers = addresses.into_iter().map(|address| (address, *now)).collect();
        let after = told(observed);
        assert_eq!(after.state, HealthWord::Look, "{after:?}");
        assert!(!after.problems.concat().contains("--lost"), "{after:?}");
        assert_eq!(scene.step(&mut Watch::new(scene.world.now)), ["host-silent host/a"]);
    }
}

/// The message tells the cause, also when that is known later.
#[test]
fn an_alarm_says_why() {
    let mut scene = Scene::read(
        "unserved 5000\n\
         shard epoch 3 held node-1 pid 10 in-sync node-1\n\
         node-1 host a exited 10 signal 9\n\
         host a",
    );
    scene.hurry();
    let mut watch = Watch::new(scene.world.now);
    assert_eq!(scene.step(&mut watch), ["no-master a", "node-down node-1"]);
    let alarms = planner::alarms::view(&scene.world.desired.alarms, AT).raised;
    let message = &alarms[0].message;
    assert!(message.contains("pid 10 exited by signal 9"), "{message}");
    let seen = scene.world.observed.nodes.get_mut(&NodeId(1)).expect("it was seen");
    seen.error = Some("its log is damaged".to_owned());
    let renewed = (0..30).find_map(|_| {
        scene.pass(1000);
        scene.step(&mut watch);
        let alarms = planner::alarms::view(&scene.world.desired.alarms, AT).raised;
        alarms[0].message.contains("its log is damaged").then_some(())
    });
    assert_eq!(renewed, Some(()));
}
