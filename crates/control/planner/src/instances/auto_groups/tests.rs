//! The rules, second by second, on an instance of three shards.

use api::Usage;
use base::{Grouping, SlotSet};

use super::facts::ShardFacts;
use super::*;

const MIB: u64 = 1 << 20;
const QUEUE: &str = "bull:mail:";
const GROUP: &str = "bull:mail:*";

struct Bench {
    watch: Watch,
    facts: Facts,
    /// The size of each group.
    size: GroupSize,
}

impl Bench {
    fn new() -> Bench {
        let shard = |index: u16| ShardFacts {
            id: ShardId(index.into()),
            slots: SlotSet::part(index.into(), 3),
            usage: Usage::default(),
            load: 0.1,
        };
        let shards = (0..3).map(shard).collect();
        let facts = Facts { may_form: true, maxmemory: 100 * MIB, shards, ..Facts::default() };
        Bench { watch: Watch::default(), facts, size: GroupSize::default() }
    }

    /// Each of the `queues` has `rate` requests a second. Returns the automatic groups at the end.
    fn run(&mut self, seconds: u64, queues: &str, rate: u64) -> String {
        let Bench { watch, facts, size } = self;
        for _ in 0..seconds {
            facts.now = facts.now.plus_ms(LOOK_MS);
            for prefixes in queues.split(' ') {
                let queue = KeyGroup::of(prefixes.split(',')).unwrap();
                if !facts.found.iter().any(|it| it.includes(&queue)) {
                    *facts.spread_queues.entry(prefixes.into()).or_default() += rate;
                }
            }
            let command = watch.look(facts).and_then(|step| match step {
                Step::Commit(command) => Some(*command),
                Step::Measure(groups) => {
                    watch.decide(facts, &groups.into_iter().map(|it| (it, *size)).collect())
                }
            });
            if let Some(Command::ChangeSettings { params, .. }) = command {
                facts.found = params[KEEP_TOGETHER_FOUND].as_deref().unwrap_or("").parse().unwrap();
                (facts.grouping, facts.version) = (facts.found.clone().into(), facts.version + 1);
            }
        }
        facts.found.to_string()
    }

    /// The shard of [`GROUP`].
    fn home(&mut self) -> &mut ShardFacts {
        let slot = KeyGroup::of([QUEUE]).unwrap().slot();
        self.facts.shards.iter_mut().find(|it| it.slots.contains(slot)).unwrap()
    }
}

#[test]
fn only_lasting_use_forms_a_group() {
    for (seconds, rate, expected) in [(6, 100, GROUP), (30, 5, GROUP), (4, 9999, ""), (999, 1, "")]
    {
        let mut bench = Bench::new();
        bench.run(seconds, QUEUE, rate);
        assert_eq!(bench.run(100, QUEUE, 0), expected, "{rate} a second for {seconds} s");
    }
}

#[test]
fn queues_that_share_keys_share_a_group() {
    let mut bench = Bench::new();
    assert_eq!(bench.run(9, "rq:job: job:,todo", 100), "job:*,todo* rq:job:*");
    assert_eq!(bench.run(9, "rq: done,job:", 100), "done*,job:*,todo* rq:*");
}

#[test]
fn more_queues_than_patterns_are_all_grouped_and_use_all_shards() {
    let (mut bench, queues) =
        (Bench::new(), Vec::from_iter((0..60).map(|it| format!("bull:q{it}:"))));
    let groups = bench.run(9, &queues.join(" "), 100);
    let slots = Vec::from_iter(queues.iter().map(|queue| {
        bench.facts.found.iter().find(|it| it.has_key(queue.as_bytes())).expect(queue).slot()
    }));
    for shard in &bench.facts.shards {
        assert!(slots.iter().any(|it| shard.slots.contains(*it)), "{groups}");
    }
}

#[test]
fn an_obstacle_keeps_a_group_from_forming_or_dissolves_the_group() {
    type Change = fn(&mut Bench);
    // The change, whether a group forms, and whether an existing group stays.
    let cases: [(Change, bool, bool); 14] = [
        (|it| it.facts.may_form = false, false, true),
        (|it| it.facts.veto = Some("off"), false, false),
        (|it| it.facts.own = "bull:mail:1*".parse().unwrap(), false, false),
        (|it| it.facts.own = "rq:*".parse().unwrap(), true, true),
        (|it| it.size.bytes = 12 * MIB, true, true),
        (|it| it.size.bytes = 13 * MIB, false, true),
        (|it| (it.size.bytes, it.home().usage.data_bytes) = (49 * MIB, 49 * MIB), false, true),
        (|it| (it.size.bytes, it.home().usage.data_bytes) = (51 * MIB, 51 * MIB), false, false),
        (|it| it.size.keys = 1_000_001, false, false),
        (|it| it.size.largest_key_bytes = 33 * MIB, false, true),
        (|it| it.home().usage.data_bytes = 95 * MIB, true, true),
        (|it| (it.size.bytes, it.home().usage.data_bytes) = (3 * MIB, 95 * MIB), false, true),
        (|it| (it.size.bytes, it.home().usage.data_bytes) = (3 * MIB, 98 * MIB), false, false),
        (|it| it.home().load = 1.0, false, false),
    ];
    for (number, (change, forms, stays)) in cases.into_iter().enumerate() {
        for (seconds_before, expected) in [(0, forms), (9, stays)] {
            let mut bench = Bench::new();
            bench.run(seconds_before, QUEUE, 50);
            change(&mut bench);
            assert_eq!(bench.run(1000, QUEUE, 50) == GROUP, expected, "case {number}");
            assert!(bench.facts.version <= 2, "case {number}: the keys move back and forth");
        }
    }
}

#[test]
fn a_heavy_queue_returns_to_its_overloaded_shard_and_stays() {
    let mut bench = Bench::new();
    bench.run(9, QUEUE, 1000);
    bench.home().load = 1.0;
    assert_eq!((bench.run(9000, QUEUE, 1000).as_str(), bench.facts.version), (GROUP, 3));
}

#[test]
fn a_group_that_masters_refuse_is_taken_back() {
    let mut bench = Bench::new();
    bench.run(9, "bull:mail: rq:", 100);
    bench.facts.grouping = Grouping::parse(b"bull:mail:* rq:*;9;rq:*").unwrap();
    bench.facts.regroup_error = Some("a key is too large".into());
    assert_eq!(bench.run(999, QUEUE, 100), "rq:*");
}

#[test]
fn a_group_ends_without_its_large_keys() {
    for veto in [None, Some("off")] {
        let mut bench = Bench::new();
        bench.run(9, QUEUE, 100);
        let formed = bench.facts.grouping.clone();
        (bench.size.bytes, bench.size.largest_key_bytes) = (70 * MIB, 70 * MIB);
        bench.home().usage.data_bytes = 70 * MIB;
        (bench.facts.veto, bench.watch.measured) = (veto, None);
        assert_eq!(bench.run(1, QUEUE, 0), "");
        for key in ["bull:mail:log", "bull:mail:done"] {
            bench.facts.grouping = formed.with(&(0..9), &bench.facts.found);
            bench.facts.regroup_error = Some(format!("too large{LARGE_KEY_PREFIX}{key}"));
            bench.run(1, QUEUE, 0);
        }
        bench.facts.regroup_error = None;
        let (remnant, size) = (bench.facts.found.clone(), std::mem::take(&mut bench.size));
        bench.facts.grouping = formed.with(&(0..99), &remnant);
        assert_eq!(bench.run(99, QUEUE, 0), remnant.to_string(), "a sample has missed the keys");
        (bench.facts.grouping, bench.size) = (remnant.into(), size);
        bench.run(999, QUEUE, 100);
        bench.run(999, QUEUE, 0);
        let stays = |key: &str| !formed.moves(key.as_bytes(), &bench.facts.grouping);
        assert!(stays("bull:mail:log") && stays("bull:mail:done") && !stays("bull:mail:1"));
        bench.size = GroupSize::default();
        assert_eq!(bench.run(61, "rq:", 0), "", "the large keys are gone");
    }
}

#[test]
fn a_backlog_keeps_no_other_queue_of_its_shard_from_forming() {
    let mut bench = Bench::new();
    bench.run(9, QUEUE, 100);
    bench.home().usage.data_bytes = 30 * MIB;
    let (mut wanted, home) = (bench.facts.found.clone(), bench.home().slots.clone());
    let others = (0..).filter_map(|it| KeyGroup::of([format!("bull:{it}:").as_str()]));
    wanted.add(&others.take(99).find(|it| home.contains(it.slot())).unwrap());
    let backlog = GroupSize { bytes: 30 * MIB, ..GroupSize::default() };
    let sizes = [(KeyGroup::of([QUEUE]).unwrap(), backlog)].into();
    assert_eq!(bounds::too_large(&bench.facts, &sizes, &wanted), None);
}

#[test]
fn a_group_stays_while_its_keys_would_displace_others() {
    let mut bench = Bench::new();
    bench.run(9, QUEUE, 100);
    bench.size.bytes = 30 * MIB;
    for (used, expected) in [(95, GROUP), (80, "")] {
        bench.facts.shards.iter_mut().for_each(|it| it.usage.data_bytes = used * MIB);
        assert_eq!(bench.run(99, QUEUE, 0), expected, "{used} MiB in each shard");
    }
}

#[test]
fn the_memory_of_a_shard_shows_what_a_sample_has_missed() {
    let mut bench = Bench::new();
    bench.run(9, QUEUE, 100);
    bench.home().usage.data_bytes = 60 * MIB;
    assert_eq!(bench.run(99, QUEUE, 0), GROUP);
    bench.size.keys = 100_000;
    assert_eq!(bench.run(99, QUEUE, 0), "");
}

#[test]
fn a_long_list_in_a_sample_counts_once_and_frequent_large_keys_count_in_full() {
    let mut feeds = GroupSize::default();
    feeds.add_sampled(20_000, [vec![60_000; 100], vec![100; 1900]].concat());
    assert!(feeds.bytes > 60_000_000, "{feeds:?}");
    let mut size = GroupSize::default();
    size.add_sampled(1001, [vec![MIB], vec![100; 15]].concat());
    assert_eq!(size, GroupSize { keys: 1001, bytes: MIB + 100_000, largest_key_bytes: MIB });
}
