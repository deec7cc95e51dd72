//! Replication as a function of a seed: three nodes, one thread, a network and a clock that belong to the test.
//!
//! ```text
//!   Script ----> Host (executor, keyspace, log on files) <---- orders, crashes
//!                  |  Sender --> bytes on the way --> ReplicaProtocol
//!                  |             cut at any byte, late,    |
//!                  |             half-open                 v
//!                  `---------------------------------->  Host, Host
//! ```
//!
//! Everything but sockets, their threads and the clock is what a node runs: commands, effects, log, handshake, common point,
//! what is set aside, roles. What the test adds is what nobody can rely on: when bytes come, and whether.
//!
//! Everything is chosen by the seed; [`Report::trace`] tells runs apart. `cargo xtask cuts` runs as many as one likes.

mod host;
mod line;
mod rows;

use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash as _, Hasher as _};
use std::panic::AssertUnwindSafe;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use base::{ClusterId, InSyncSet, OpId, Position, ShardId, UnixMs};
use binlog::Step;
use host::{Host, address};
use line::Line;
use protocol::handshake::{Hello, Peer};
use testkit::differential::Script;
use testkit::random::Random;
use wire::record::{Flags, Record};

use super::*;
use crate::basics::clock::held;
use crate::execution::command::flip::flip_bit;

const HOSTS: usize = 3;
/// Seeds of every run of the tests; `CUTS_SEEDS` names more of them, `CUTS_SEED` the first one.
const SEEDS: u64 = 200;
const COMMANDS: usize = 600;
const STEPS: usize = 400;
/// When every simulation begins.
const BEGIN: UnixMs = UnixMs(1_800_000_000_000);
/// Rounds without cuts in which all replicas must have everything.
const ROUNDS: usize = 2_000;
/// Bytes that hold fewer frames than the executor's queue takes.
const DELIVERY_BYTES: usize = 1_500;
/// Two keys that are only ever changed together.
const PAIR: [&str; 2] = ["pair:one", "pair:other"];

/// What happened in a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Report {
    ops: u64,
    cuts: u64,
    crashes: u64,
    promotions: u64,
    discarded: u64,
    /// Images asked for: POLLUX RESYNC, and what follows from it.
    full_syncs: u64,
    /// Of everything that was done, and where each node stood after it.
    trace: u64,
}

struct World {
    random: Random,
    dir: tempfile::TempDir,
    now: UnixMs,
    hosts: Vec<Host>,
    /// The link of each host, as far as it wants one.
    lines: Vec<Option<Line>>,
    /// What each host was not told yet.
    orders: Vec<Option<Order>>,
    /// The newest epoch of which each process was told.
    told: Vec<u64>,
    epoch: u64,
    master: usize,
    /// Checkpoints and images are made as well, so that some logs do not reach back to the first op.
    has_images: bool,
    commands: std::vec::IntoIter<Vec<Vec<u8>>>,
    trace: DefaultHasher,
    report: Report,
}

impl World {
    fn new(seed: u64) -> World {
        held::set(BEGIN);
        // Files in memory, where there are any: a run makes many.
        let memory = std::path::Path::new("/dev/shm");
        let parent = if memory.is_dir() { memory.to_owned() } else { std::env::temp_dir() };
        let dir = tempfile::Builder::new().prefix("cuts").tempdir_in(parent).unwrap();
        let numbers = 1..=u32::try_from(HOSTS).expect("few");
        let hosts = numbers.map(|number| start(dir.path(), number, seed)).collect();
        let mut world = World {
            random: Random::new(seed),
            dir,
            now: BEGIN,
            hosts,
            lines: (0..HOSTS).map(|_| None).collect(),
            orders: vec![None; HOSTS],
            told: vec![0; HOSTS],
            epoch: 0,
            master: 0,
            has_images: seed.is_multiple_of(4),
            commands: Script::generate(seed, COMMANDS).writes().into_iter(),
            trace: DefaultHasher::new(),
            report: Report::default(),
        };
        world.promote(0);
        world
    }

    fn pass_time(&mut self, ms: u64) {
        self.now = self.now.plus_ms(ms);
        held::set(self.now);
    }

    /// One thing that may happen at any moment.
    fn step(&mut self) {
        let choice = self.random.between(0, 99);
        let at = self.random.between(0, HOSTS - 1);
        (choice, at).hash(&mut self.trace);
        match choice {
            0..25 => self.write(),
            25..65 => self.carry(at),
            65..83 => self.turn(at),
            83..89 => self.cut(at),
            89..94 => self.tell(at),
            94 => self.crash(at),
            95 => self.promote_any(at),
            96 if self.has_images => self.make_image(at),
            97 => self.tell_late(at),
            98 => self.knock(at),
            _ => {
                let ms = self.random.next_u64() % 2_000;
                self.pass_time(ms);
            }
        }
        for host in &self.hosts {
            host.position().hash(&mut self.trace);
        }
    }

    /// The client says the next commands.
    fn write(&mut self) {
        let count = self.random.between(1, 12);
        let is_pair = self.random.chance(20);
        let has_turn = self.random.chance(50);
        let master = &mut self.hosts[self.master];
        if !master.is_complete() {
            return;
        }
        for words in self.commands.by_ref().take(count) {
            master.call(&words);
        }
        if is_pair {
            master.call(&["EXEC"]);
            master.call(&["MULTI"]);
            PAIR.iter().for_each(|key| master.call(&["INCR", key]));
            master.call(&["EXEC"]);
        } else if has_turn {
            let script = "for _, key in ipairs(KEYS) do redis.call('INCR', key) end";
            master.call(&["EVAL", script, "2", PAIR[0], PAIR[1]]);
        }
        self.pass_time(1);
        if has_turn {
            self.turn(self.master);
        }
        // Now, or with what follows.
        if self.random.chance(80) {
            self.hosts[self.master].executor.keys.commit();
        }
    }

    /// The host does what is to be done; its link may be another one afterwards.
    fn turn(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        host.turn();
        if self.lines[at].as_ref().is_some_and(|line| !line.is_wanted()) {
            self.lines[at] = None;
        }
        if let Some(worker) = host.take_offer() {
            self.lines[at] = None;
            self.lines[at] = Some(Line::new(worker));
        }
        self.check_pairs(at);
    }

    /// What is written together is there together, or not at all.
    fn check_pairs(&self, at: usize) {
        let store = self.hosts[at].executor.keys.store();
        for db in 0..store.databases() {
            let [one, other] = PAIR.map(|key| {
                let entry = store.db(db).get(key.as_bytes());
                entry.map(|entry| store::digest::of_value(entry.value()))
            });
            assert_eq!(one, other, "half a group in database {db} of node {}", at + 1);
        }
    }

    /// Bytes move between a replica and whom it follows; how many, chance says.
    fn carry(&mut self, at: usize) {
        let count = self.random.between(1, DELIVERY_BYTES);
        let is_acknowledged = self.random.chance(50);
        self.carry_up_to(at, count, is_acknowledged);
    }

    fn carry_up_to(&mut self, at: usize, count: usize, is_acknowledged: bool) {
        let Some(line) = &mut self.lines[at] else { return };
        let master = usize::try_from(line.master()).expect("small") - 1;
        let master = &mut self.hosts[master];
        if line.connection.is_none() {
            line.dial(master);
        }
        if let Some(connection) = &mut line.connection {
            connection.send(master);
        }
        if line.has_room() && line.deliver(Some(master), count) && is_acknowledged {
            line.acknowledge();
        }
    }

    /// A checkpoint, or a replica that fetches everything anew.
    fn make_image(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if !host.is_complete() {
            return;
        }
        if at == self.master || self.random.chance(30) {
            // What its link has brought may cost a replica its data, and the checkpoint.
            let made = host.make_checkpoint();
            assert!(made.is_ok() || at != self.master, "{made:?}");
        } else {
            // Not a replica yet: then not.
            let _ = host.replication().resync();
        }
    }

    fn cut(&mut self, at: usize) {
        if let Some(line) = &mut self.lines[at]
            && line.connection.is_some()
        {
            line.cut();
            self.report.cuts += 1;
        }
    }

    /// A host hears the order that it was not given yet.
    fn tell(&mut self, at: usize) {
        if let Some(order) = self.orders[at].take() {
            self.hosts[at].obey(order);
            self.told[at] = self.epoch;
        }
    }

    /// An order comes that has been on its way for long.
    fn tell_late(&mut self, at: usize) {
        let Some(epoch) = self.told[at].checked_sub(1).map(Epoch) else { return };
        let number = self.hosts[(at + 1) % HOSTS].number;
        let order = match self.random.chance(50) {
            true => Order::Master { epoch, endpoint: None, set: InSyncSet::default() },
            false => Order::Replica { epoch, master: NodeId(number), address: address(number) },
        };
        let refused = self.hosts[at].hear(order).unwrap_err();
        assert!(refused.text().starts_with("STALE"), "{refused:?}");
    }

    /// Somebody asks for the log who belongs to another cluster, or another shard, or has no right to.
    fn knock(&mut self, at: usize) {
        let Identity { owner, secret, .. } =
            self.hosts[(at + 1) % HOSTS].replication().identity().clone();
        let mut hello = Hello {
            cluster: owner.cluster,
            shard: owner.shard,
            from: Peer::Node(owner.node),
            incarnation: owner.incarnation,
            epoch: Epoch(self.epoch),
            secret,
        };
        match self.random.between(0, 2) {
            0 => hello.cluster = ClusterId(owner.cluster.0 + 1),
            1 => hello.shard = ShardId(owner.shard.0 + 1),
            _ => hello.secret.push(b'?'),
        }
        let heard = line::knock(&mut self.hosts[at], &hello);
        assert!(heard.starts_with("-IDENTITY"), "a stranger is told {heard:?}: {hello:?}");
    }

    fn promote_any(&mut self, at: usize) {
        // A node that has nothing is no candidate.
        if self.hosts[at].position().opid > 0 {
            self.promote(at);
        }
    }

    fn promote(&mut self, at: usize) {
        self.epoch += 1;
        self.report.promotions += 1;
        let epoch = Epoch(self.epoch);
        // What has arrived is read, and then there is nobody on the other end.
        let count = self.random.between(0, DELIVERY_BYTES);
        if let Some(line) = &mut self.lines[at]
            && line.has_room()
        {
            line.deliver(None, count);
        }
        if let Some(line) = &mut self.lines[at] {
            line.cut();
        }
        self.lines[at] = None;
        self.hosts[at].obey(Order::Master { epoch, endpoint: None, set: InSyncSet::default() });
        self.told[at] = self.epoch;
        self.turn(at);
        while !self.hosts[at].is_complete() {
            self.turn(at);
        }
        self.hosts[at].grant(epoch);
        self.master = at;
        let number = self.hosts[at].number;
        let (master, address) = (NodeId(number), address(number));
        for (other, order) in self.orders.iter_mut().enumerate() {
            *order = (other != at).then_some(Order::Replica { epoch, master, address });
        }
    }

    /// A host loses power and starts again; whatever it was, it is told anew.
    fn crash(&mut self, at: usize) {
        self.report.crashes += 1;
        // Who was connected to it is cut off.
        let number = u32::try_from(at).expect("small") + 1;
        for line in self.lines.iter_mut().flatten() {
            if line.connection.as_ref().is_some_and(|connection| connection.master == number) {
                line.cut();
            }
        }
        self.lines[at] = None;
        let seed = self.random.next_u64();
        let host = self.hosts.remove(at);
        host.crash(&mut self.random);
        self.hosts.insert(at, start(self.dir.path(), number, seed));
        self.told[at] = 0;
        if at == self.master {
            // Somebody has data: every node of a shard got some, or there was none yet.
            let newest = (0..HOSTS).max_by_key(|at| self.hosts[*at].position());
            self.promote(newest.expect("there are hosts"));
        } else {
            let number = self.hosts[self.master].number;
            let (master, address) = (NodeId(number), address(number));
            self.orders[at] = Some(Order::Replica { epoch: Epoch(self.epoch), master, address });
        }
    }

    /// Nothing is cut any more: everybody must come to have what the master has.
    fn rest(&mut self) {
        (0..HOSTS).for_each(|at| self.tell(at));
        self.hosts[self.master].call(&["EXEC"]);
        for _ in 0..ROUNDS {
            self.pass_time(20);
            for at in 0..HOSTS {
                self.turn(at);
                self.hosts[at].executor.keys.commit();
                self.carry_up_to(at, DELIVERY_BYTES, true);
            }
            if (0..HOSTS).all(|at| self.is_there(at)) {
                return;
            }
        }
        let positions: Vec<Position> = self.hosts.iter().map(Host::position).collect();
        panic!("the replicas do not get there: {positions:?}, {:?}", self.lines);
    }

    fn is_there(&self, at: usize) -> bool {
        let host = &self.hosts[at];
        let is_up = at == self.master || host.is_up();
        is_up && host.is_complete() && host.position() == self.hosts[self.master].position()
    }

    /// Data, history and log of all hosts are the same, and no image was needed for that.
    fn judge(&mut self) {
        let oldest = self.hosts.iter().map(Host::oldest).max().expect("there are hosts");
        let seen: Vec<Seen> = self.hosts.iter_mut().map(|host| Seen::of(host, oldest)).collect();
        for (at, other) in seen.iter().enumerate() {
            assert_eq!(*other, seen[self.master], "node {} is not like its master", at + 1);
        }
        for host in &mut self.hosts {
            let reasons = host.replication().full_syncs.by_reason();
            let is_unsound = |reason: &str| reason == "damaged" || reason == "image-damaged";
            let is_sound = match self.has_images {
                true => !reasons.keys().any(|reason| is_unsound(reason)),
                false => reasons.is_empty(),
            };
            assert!(is_sound, "full syncs of node {}: {reasons:?}", host.number);
            self.report.full_syncs += reasons.values().sum::<u64>();
            self.report.discarded += host.discarded();
        }
        self.report.ops = seen[0].position.opid;
        // What is on disk is what is in memory.
        let at = self.random.between(0, HOSTS - 1);
        let number = self.hosts[at].number;
        self.lines = (0..HOSTS).map(|_| None).collect();
        drop(self.hosts.remove(at));
        self.hosts.insert(at, start(self.dir.path(), number, 0));
        self.promote(at);
        let digest = store::digest::of_store(self.hosts[at].executor.keys.store());
        assert_eq!(digest, seen[at].digest, "node {number} has loaded something else");
    }
}

fn start(dir: &std::path::Path, number: u32, seed: u64) -> Host {
    let dir = dir.join(number.to_string());
    std::fs::create_dir_all(&dir).unwrap();
    Host::start(&dir, number, seed ^ u64::from(number))
}

/// What must be the same on all nodes that have the same position.
#[derive(PartialEq, Eq, Debug)]
struct Seen {
    position: Position,
    digest: u64,
    history: String,
    /// Hash of the bytes of the log, as far as all nodes have it.
    log: u64,
}

impl Seen {
    fn of(host: &mut Host, oldest: OpId) -> Seen {
        let log = host.executor.keys.log_mut().expect("its data is complete").log();
        let mut cursor = log.cursor(oldest);
        let mut hasher = DefaultHasher::new();
        let mut epoch = Epoch(0);
        let mut is_open = false;
        while let Step::Records(records) = cursor.next(Duration::ZERO).unwrap() {
            let mut rest = records.bytes();
            hasher.write(rest);
            while !rest.is_empty() {
                let (record, length) = Record::decode(rest).unwrap();
                assert!(!is_open || record.head.epoch == epoch, "a group of two masterships");
                epoch = record.head.epoch;
                is_open = record.head.flags.contains(Flags::MORE);
                rest = &rest[length..];
            }
        }
        assert!(!is_open, "the log ends with half a group");
        let position = log.position();
        let mut history = log.history();
        history.truncate_after(position.opid);
        Seen {
            position,
            digest: store::digest::of_store(host.executor.keys.store()),
            history: history.to_string(),
            log: hasher.finish(),
        }
    }
}

fn run(seed: u64) -> Report {
    let mut world = World::new(seed);
    for _ in 0..STEPS {
        world.step();
    }
    world.rest();
    world.judge();
    world.report.trace = world.trace.finish();
    world.report.clone()
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// Three nodes, links that are cut at any byte, crashes, promotions; then rest.
#[test]
fn replicas_converge_whatever_is_cut() {
    let (first, count) = (setting("CUTS_SEED", 1), setting("CUTS_SEEDS", SEEDS));
    let next = AtomicU64::new(first);
    let total = Mutex::new(Report::default());
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= first + count {
                return;
            }
            let Ok(report) = std::panic::catch_unwind(AssertUnwindSafe(|| run(seed))) else {
                next.store(u64::MAX / 2, Ordering::Relaxed);
                panic!("to repeat it: cargo xtask cuts --seed {seed} --seeds 1");
            };
            let mut total = total.lock().unwrap();
            total.ops += report.ops;
            total.cuts += report.cuts;
            total.crashes += report.crashes;
            total.promotions += report.promotions;
            total.discarded += report.discarded;
            total.full_syncs += report.full_syncs;
            total.trace ^= report.trace;
        }
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        // All of them are waited for.
        let failed = workers.into_iter().filter_map(|worker| worker.join().err()).count();
        assert_eq!(failed, 0, "the seed stands above");
    });
    let total = total.into_inner().unwrap();
    println!("{count} seeds from {first} on: {total:?}");
    // A few seeds may be quiet ones.
    let is_lively = total.cuts > count && total.crashes > count && total.discarded > count;
    assert!(count < SEEDS || is_lively, "{total:?}");
}

/// A seed that fails can be looked at: whatever it takes, it fails again.
#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 1..=12 {
        assert_eq!(run(seed), run(seed), "seed {seed}");
    }
}

/// The judge is judged: one bit in the memory of one replica.
#[test]
fn a_flipped_bit_is_seen_at_rest() {
    let play = |is_flipped: bool| {
        let mut world = World::new(1);
        world.hosts[0].call(&["SET", "key", "value"]);
        world.rest();
        if is_flipped {
            flip_bit(&mut world.hosts[2].executor.keys, 0, b"key").unwrap();
        }
        world.judge();
    };
    play(false);
    assert!(std::panic::catch_unwind(|| play(true)).is_err());
}
