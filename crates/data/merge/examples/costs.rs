//! What stamps cost: memory for each key, and time for each write and each merge.
//!
//! `cargo run --release -p merge --example costs [KEYS [WORKLOAD]]`. One of three regions is away, so nothing settles.
//! The log is a buffer in memory: checksums, disks and networks are not measured.
#![allow(clippy::print_stdout, reason = "the table is its output")]

use std::time::Instant;

use base::UnixMs;
use merge::{
    ALL_SLOTS, Batch, Batcher, Cause, Conflict, Host, KeyFilter, Member, Membership, Note, Region,
    Shard, Via,
};
use store::memory::{CountingAllocator, used_bytes};
use store::{Graveyard, Rng, Store};
use tikv_jemallocator::Jemalloc;
use wire::effect::{Effect, End, Expiry};
use wire::varint::{put_bytes, take_bytes};

#[global_allocator]
static ALLOCATOR: CountingAllocator<Jemalloc> = CountingAllocator(Jemalloc);

const NOW: UnixMs = UnixMs(1_800_000_000_000);
const WRITES_PER_BATCH: usize = 64;
const VALUE: &[u8] = &[b'v'; 64];

/// The effect for a name of 16 bytes.
type Workload = for<'a> fn(&'a [u8]) -> Effect<'a>;

const WORKLOADS: [(&str, Workload); 5] = [
    ("SET", |key| Effect::SetString { key, value: VALUE, expiry: Expiry::Clear }),
    ("INCR", |key| Effect::IncrBy { key, delta: 1 }),
    ("HSET", |key| Effect::HashSet { key, pairs: vec![b"field", VALUE] }),
    ("SADD to one set", |member| Effect::SetAdd { key: b"set", members: vec![member] }),
    ("RPUSH to one list", |_| Effect::ListPush {
        key: b"list",
        end: End::Tail,
        values: vec![VALUE],
    }),
];

struct Master {
    store: Store,
    record: Vec<u8>,
    /// The notes since the last batch.
    notes: Vec<u8>,
}

impl Host for Master {
    fn store(&self) -> &Store {
        &self.store
    }

    fn apply(&mut self, db: u16, effect: &Effect<'_>) {
        self.store.apply(db, effect).expect("the effect fits");
        self.record.clear();
        effect.encode(&mut self.record);
    }

    fn note(&mut self, note: &Note<'_>) {
        self.record.clear();
        note.encode(&mut self.record);
        put_bytes(&mut self.notes, &self.record);
    }

    fn report(&mut self, _: &Conflict<'_>) {}
}

fn master() -> Master {
    Master {
        store: Store::new(1, Graveyard::immediate(), Rng::new(1)),
        record: Vec::new(),
        notes: Vec::new(),
    }
}

fn member(number: u8) -> Member {
    Member { region: Region::new(number).expect("a small number"), timeline: 1 }
}

/// The shards of a sender and a receiver.
fn pair() -> [Shard; 2] {
    let ([mut sender, mut receiver], host) =
        ([0, 1].map(|number| Shard::new(member(number), KeyFilter::default())), &mut master());
    for step in
        [Membership::Found(ALL_SLOTS), Membership::Admit(member(1)), Membership::Admit(member(2))]
    {
        sender.change_membership(host, step);
    }
    let image = sender.export(host, &ALL_SLOTS, NOW);
    receiver.load(host, &image).expect("it is admitted");
    [sender, receiver]
}

/// Nanoseconds that `work` takes.
fn timed(work: impl FnOnce()) -> f64 {
    let began = Instant::now();
    work();
    began.elapsed().as_secs_f64() * 1e9
}

/// Unlike the mean, it leaves out the time in which other programs ran.
fn median(mut times: Vec<f64>) -> f64 {
    times.sort_by(f64::total_cmp);
    times[times.len() / 2]
}

#[inline(never)]
fn write_alone(host: &mut Master, names: &[String], workload: Workload) {
    names.iter().for_each(|name| host.apply(0, &workload(name.as_bytes())));
}

#[inline(never)]
fn write_global(shard: &mut Shard, host: &mut Master, names: &[String], workload: Workload) {
    for name in names {
        let effect = workload(name.as_bytes());
        shard.write(host, 0, &effect, Cause::Client, NOW).expect("it has a rule");
        host.apply(0, &effect);
    }
    shard.mark(host, NOW);
}

/// Both ends of a channel.
#[inline(never)]
fn carry(mut notes: &[u8], shard: &mut Shard, host: &mut Master) {
    let mut batcher = Batcher::new(member(0).region);
    while let Some(note) = take_bytes(&mut notes) {
        if let Some((bytes, _)) = batcher.push(note).expect("a note") {
            shard
                .receive(host, Batch::decode(&bytes).expect("a batch"), Via::Origin, NOW)
                .expect("the next one");
        }
    }
    host.notes.clear();
}

fn measure(title: &str, names: &[String], workload: Workload) {
    let ([mut sender, mut receiver], [mut alone, mut first, mut second]) =
        (pair(), [(); 3].map(|()| master()));
    let mut ns: [Vec<f64>; 3] = Default::default();
    // In turns, so that a change in the speed of the machine hits all three alike.
    for names in names.chunks(WRITES_PER_BATCH) {
        ns[0].push(timed(|| write_alone(&mut alone, names, workload)));
        ns[1].push(timed(|| write_global(&mut sender, &mut first, names, workload)));
        ns[2].push(timed(|| carry(&first.notes, &mut receiver, &mut second)));
        first.notes.clear();
    }
    sender.collect(usize::MAX);
    let (counted, before) = (sender.stamp_bytes() as f64, used_bytes());
    drop(sender);
    let between = used_bytes();
    drop(first);
    let bytes = [(between - used_bytes()) as f64, (before - between) as f64, counted];
    let bytes = bytes.map(|sum| sum / names.len() as f64);
    let ns = ns.map(|batches| median(batches) / WRITES_PER_BATCH as f64);
    let cells = bytes.into_iter().chain(ns).map(|cell| format!("{cell:.0}"));
    println!("| {title} | {} |", cells.collect::<Vec<_>>().join(" | "));
}

fn main() {
    let mut args = std::env::args().skip(1);
    let count = args.next().map_or(1_000_000, |count| count.parse().expect("a number of keys"));
    let only = args.next().unwrap_or_default();
    let names: Vec<String> = (0..count).map(|number: u64| format!("key:{number:012}")).collect();
    println!(
        "| for each write | bytes of data | bytes of stamps | as counted | ns alone | ns global | ns to merge |"
    );
    println!("|---|---|---|---|---|---|---|");
    for (title, workload) in WORKLOADS.into_iter().filter(|(title, _)| title.starts_with(&only)) {
        measure(title, &names, workload);
    }
}
