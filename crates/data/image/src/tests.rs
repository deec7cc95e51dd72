//! Snapshots written and loaded, by us and by Redis' own tools where they are installed.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use base::{Epoch, Position, SlotSet, UnixMs};
use binlog::RealDisk;
use store::{Graveyard, Rng, Store, Value};
use testkit::wait::until;
use wire::effect::{Effect, End, Expiry};
use wire::stream::StreamId;

use super::*;

fn store() -> Store {
    Store::new(16, Graveyard::immediate(), Rng::new(7))
}

fn apply(store: &mut Store, db: u16, effect: &Effect<'_>) {
    store.apply(db, effect).unwrap_or_else(|error| panic!("{effect:?}: {error}"));
}

/// Two keys of every type, one of them too large for the compact encoding, and a few hundred small ones.
fn fill(store: &mut Store) {
    let mut set = |db: u16, key: &str, value: &str, expiry| {
        let (key, value) = (key.as_bytes(), value.as_bytes());
        apply(store, db, &Effect::SetString { key, value, expiry });
    };
    set(0, "text", "hello", Expiry::Clear);
    set(0, "number", "-42", Expiry::Clear);
    set(0, "volatile", "v", Expiry::At(UnixMs(4_102_444_800_000)));
    set(0, "past", "v", Expiry::At(UnixMs(1)));
    set(9, "large", &"pollux ".repeat(40_000), Expiry::Clear);
    for number in 0..500 {
        set(3, &format!("key:{number}"), &number.to_string(), Expiry::Clear);
    }
    let items: Vec<String> = (0..600).map(|number| format!("item:{number:040}")).collect();
    let items: Vec<&[u8]> = items.iter().map(|item| item.as_bytes()).collect();
    let numbers: Vec<&[u8]> = vec![b"1", b"-70000", b"5000000000"];
    for (name, items) in [("small", &items[..4]), ("big", &items[..])] {
        let key = |kind: &str| format!("{kind}:{name}").into_bytes();
        let values = items.to_vec();
        apply(store, 0, &Effect::ListPush { key: &key("list"), end: End::Tail, values });
        apply(store, 0, &Effect::HashSet { key: &key("hash"), pairs: items.to_vec() });
        apply(store, 0, &Effect::SetAdd { key: &key("set"), members: items.to_vec() });
        let scored = (0..).zip(items).map(|(at, item)| (f64::from(at) / 4.0, *item)).collect();
        apply(store, 0, &Effect::ZsetAdd { key: &key("zset"), members: scored });
    }
    apply(store, 0, &Effect::SetAdd { key: b"set:numbers", members: numbers });
}

/// A stream of several nodes, some entries deleted, with groups; and an empty one. Not among the others, as the tools
/// of Redis 7.0 do not know their form.
fn fill_streams(store: &mut Store) {
    let id = |ms| StreamId::new(ms, 0);
    for ms in 1..=250 {
        let pairs = vec![b"field".as_slice(), b"value", b"n", b"17"];
        apply(store, 1, &Effect::StreamAdd { key: b"stream", id: id(ms), pairs });
    }
    apply(store, 1, &Effect::StreamDelete { key: b"stream", ids: vec![id(7), id(250)] });
    let (key, group, consumer) = (b"stream".as_slice(), b"group".as_slice(), b"alice".as_slice());
    let (last_id, entries_read) = (id(3), Some(3));
    apply(store, 1, &Effect::StreamSetGroup { key, group: b"other", last_id, entries_read: None });
    apply(store, 1, &Effect::StreamSetGroup { key, group, last_id: id(0), entries_read });
    let (at, ids) = (UnixMs(1000), (1..=3).map(id).collect());
    let deliver = Effect::StreamDeliver { key, group, consumer, at, last_id, entries_read, ids };
    apply(store, 1, &deliver);
    let (seen, active) = (UnixMs(2000), None);
    apply(store, 1, &Effect::StreamSetConsumer { key, group, consumer: b"bob", seen, active });
    apply(store, 1, &Effect::StreamSetGroup { key: b"empty", group, last_id, entries_read });
}

/// Every key with its content as text, in order.
fn dump(store: &Store) -> Vec<String> {
    let mut lines = Vec::new();
    for number in 0..store.databases() {
        for entry in store.db(number).iter() {
            let key = String::from_utf8_lossy(entry.key());
            let (value, expiry) = (entry.value(), entry.expiry());
            let encoding = value.encoding();
            lines.push(format!("{number} {key} {expiry:?} {encoding} {}", content(value)));
        }
    }
    lines.sort();
    lines
}

fn content(value: Value<'_>) -> String {
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let mut items: Vec<String> = match value {
        Value::String(string) => vec![text(string.text(&mut itoa::Buffer::new()).to_vec())],
        Value::List(list) => {
            return format!("{:?}", list.iter().map(|e| e.to_vec()).collect::<Vec<_>>());
        }
        Value::Hash(hash) => hash
            .iter()
            .map(|(field, value)| {
                let deadline = hash.deadline(&field.to_vec());
                format!("{}={} {deadline:?}", text(field.to_vec()), text(value.to_vec()))
            })
            .collect(),
        Value::Set(set) => set.iter().map(|member| text(member.to_vec())).collect(),
        Value::Zset(zset) => zset
            .iter()
            .map(|(score, member)| format!("{}={score}", text(member.to_vec())))
            .collect(),
        Value::Stream(_) | Value::Typed(_) => vec![format!("{:x}", store::digest::of_value(value))],
    };
    items.sort();
    items.join(" ")
}

const INFO: SnapshotInfo<'_> = SnapshotInfo {
    position: Position { epoch: Epoch(3), opid: 77 },
    now: UnixMs(1_700_000_000_000),
    lead_ms: 0,
    memory_bytes: 1 << 20,
    stream_db: None,
    slots: None,
};

/// Keeps what it is given; takes only so many pieces at a time.
struct Memory {
    file: weave::Memory,
    room: Mutex<usize>,
}

impl Drain for Memory {
    fn offer(&self, piece: Piece) -> Result<(), Piece> {
        let mut room = self.room.lock().unwrap();
        if *room == 0 {
            return Err(piece);
        }
        *room -= 1;
        self.file.offer(piece)
    }

    fn finish(&self) -> bool {
        true
    }
}

fn memory(room: usize) -> Arc<Memory> {
    Arc::new(Memory { file: weave::Memory::new(true), room: Mutex::new(room) })
}

fn run(snapshot: &mut Snapshot, store: &mut Store) -> u64 {
    loop {
        if let SnapshotStep::Delivered { keys } = snapshot.step(store, 50) {
            return keys;
        }
    }
}

fn load(bytes: &[u8], chunk: usize) -> Result<(Store, Loaded), LoadError> {
    let mut store = store();
    let loaded = load_into(&mut store, bytes, chunk)?;
    Ok((store, loaded))
}

/// Gives so many bytes at a time at most.
struct Sips(std::io::Cursor<Vec<u8>>, usize);

impl std::io::Read for Sips {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let count = buffer.len().min(self.1);
        self.0.read(&mut buffer[..count])
    }
}

fn loader(bytes: &[u8], chunk: usize) -> FileLoader {
    let sips = Sips(std::io::Cursor::new(bytes.to_vec()), chunk);
    FileLoader::from_reader(Box::new(sips), bytes.len() as u64)
}

fn load_into(store: &mut Store, bytes: &[u8], chunk: usize) -> Result<Loaded, LoadError> {
    let mut loader = loader(bytes, chunk);
    loop {
        if let Some(loaded) = loader.step(store)? {
            assert_eq!(loader.bytes_read(), bytes.len() as u64);
            return Ok(loaded);
        }
    }
}

fn write_file(path: &Path, is_compressing: bool) -> Store {
    let mut store = store();
    fill(&mut store);
    let writer = Arc::new(
        FileWriter::create(path, Arc::new(RealDisk), is_compressing, store.graveyard(), || {})
            .unwrap(),
    );
    let mut snapshot =
        Snapshot::begin(&mut store, &INFO, is_compressing, Box::new(Arc::clone(&writer))).unwrap();
    let keys = run(&mut snapshot, &mut store);
    assert_eq!(keys, store.len() as u64);
    until("the file", || writer.outcome().is_some_and(|outcome| outcome.unwrap() > 0));
    store
}

#[test]
fn a_file_brings_everything_back() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot.rdb");
    for is_compressing in [false, true] {
        let written = write_file(&path, is_compressing);
        let mut read = store();
        let mut loader = FileLoader::open(&path).unwrap();
        let loaded = loop {
            if let Some(loaded) = loader.step(&mut read).unwrap() {
                break loaded;
            }
        };
        assert_eq!(loaded.position, Some(INFO.position));
        assert_eq!(loaded.keys, written.len() as u64);
        assert_eq!(loader.bytes_read(), loader.bytes_total());
        assert_eq!(dump(&read), dump(&written));
    }
}

#[test]
fn the_image_is_that_of_the_beginning() {
    let mut store = store();
    fill(&mut store);
    let before = dump(&store);
    let drain = memory(usize::MAX);
    let mut snapshot =
        Snapshot::begin(&mut store, &INFO, false, Box::new(Arc::clone(&drain))).unwrap();
    assert!(Snapshot::begin(&mut store, &INFO, false, Box::new(memory(0))).is_err());
    snapshot.step(&mut store, 50);
    for number in 0..500 {
        let key = format!("key:{number}");
        let key = key.as_bytes();
        match number % 4 {
            0 => apply(&mut store, 3, &Effect::Delete { key }),
            1 => apply(&mut store, 3, &Effect::Append { key, value: b"x" }),
            2 => apply(&mut store, 3, &Effect::Rename { from: key, to: b"new" }),
            _ => apply(&mut store, 3, &Effect::ExpireAt { key, at: UnixMs(5) }),
        };
    }
    apply(&mut store, 0, &Effect::SwapDb { a: 3, b: 4 });
    apply(&mut store, 9, &Effect::FlushDb);
    apply(&mut store, 0, &Effect::SetAdd { key: b"set:numbers", members: vec![b"9"] });
    run(&mut snapshot, &mut store);
    let bytes = drain.file.take_bytes();
    let (read, loaded) = load(&bytes, 1000).unwrap();
    assert_eq!(dump(&read), before);
    assert_eq!(loaded.keys, before.len() as u64);
}

#[test]
fn streams_are_in_the_image_as_they_were() {
    let mut store = store();
    fill_streams(&mut store);
    let before = dump(&store);
    let drain = memory(usize::MAX);
    let mut snapshot =
        Snapshot::begin(&mut store, &INFO, true, Box::new(Arc::clone(&drain))).unwrap();
    apply(&mut store, 1, &Effect::StreamTrim { key: b"stream", count: 100 });
    apply(&mut store, 1, &Effect::StreamRemoveGroup { key: b"empty", group: b"group" });
    assert_ne!(dump(&store), before);
    run(&mut snapshot, &mut store);
    let (read, _) = load(&drain.file.take_bytes(), 7).unwrap();
    assert_eq!(dump(&read), before);
}

#[test]
fn the_walk_waits_for_a_full_drain() {
    let mut store = store();
    fill(&mut store);
    let drain = memory(0);
    let mut snapshot =
        Snapshot::begin(&mut store, &INFO, false, Box::new(Arc::clone(&drain))).unwrap();
    while matches!(snapshot.step(&mut store, 50), SnapshotStep::Walking { .. }) {}
    let stopped = snapshot.step(&mut store, 50);
    assert!(matches!(stopped, SnapshotStep::Draining { .. }), "{stopped:?}");
    assert_eq!(snapshot.step(&mut store, 50), stopped, "nothing moves until the drain does");
    *drain.room.lock().unwrap() = usize::MAX;
    assert_eq!(run(&mut snapshot, &mut store), store.len() as u64);
}

#[test]
fn after_an_abort_the_next_one_is_whole() {
    let mut store = store();
    fill(&mut store);
    let mut snapshot = Snapshot::begin(&mut store, &INFO, false, Box::new(memory(99))).unwrap();
    snapshot.step(&mut store, 50);
    snapshot.abort(&mut store);
    while store.is_snapshot_running() {
        store.walk(50);
    }
    let drain = memory(99);
    let mut snapshot =
        Snapshot::begin(&mut store, &INFO, false, Box::new(Arc::clone(&drain))).unwrap();
    assert_eq!(run(&mut snapshot, &mut store), store.len() as u64);
    let (read, _) = load(&drain.file.take_bytes(), usize::MAX).unwrap();
    assert_eq!(dump(&read), dump(&store));
}

#[test]
fn wrong_snapshots_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot.rdb");
    write_file(&path, false);
    let bytes = std::fs::read(&path).unwrap();
    std::fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
    let mut loader = FileLoader::open(&path).unwrap();
    let mut target = store();
    let error = loop {
        match loader.step(&mut target) {
            Ok(None) => {}
            Ok(Some(_)) => panic!("a cut-off file was loaded"),
            Err(error) => break error,
        }
    };
    let end = bytes.len() as u64 - 1;
    assert!(matches!(error, LoadError::CutOff { offset } if offset == end), "{error}");
    let trailing = [bytes.as_slice(), b"xy"].concat();
    assert!(matches!(load(&trailing, usize::MAX), Err(LoadError::TrailingBytes(2))));
    let mut small = Store::new(1, Graveyard::immediate(), Rng::new(1));
    let result = load_into(&mut small, &bytes, usize::MAX);
    assert!(matches!(result, Err(LoadError::NoSuchDatabase { .. })));
    let twice = b"REDIS0003\x02\x01k\x02\x01a\x01a\xff";
    assert!(matches!(load(twice, 1), Err(LoadError::InvalidValue { offset: 9, .. })));
}

/// Redis 6 and older could save them; Redis 7 passes over them, too.
#[test]
fn keys_that_hold_nothing_are_passed_over() {
    let set = b"\x02\x01s\x00";
    let list_of_empty_nodes = b"\x0e\x01l\x01\x0b\x0b\x00\x00\x00\x0a\x00\x00\x00\x00\x00\xff";
    let zset_of_empty_listpack = b"\x11\x01z\x07\x07\x00\x00\x00\x00\x00\xff";
    let file = [
        b"REDIS0003".as_slice(),
        set,
        b"\x00\x01k\x01v",
        list_of_empty_nodes,
        zset_of_empty_listpack,
        b"\xff",
    ];
    let (store, loaded) = load(&file.concat(), 1).unwrap();
    assert_eq!((store.len(), loaded.keys), (1, 1));
}

/// Redis' own checker is the judge where it is installed.
#[test]
fn redis_check_rdb_accepts_our_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot.rdb");
    for is_compressing in [false, true] {
        write_file(&path, is_compressing);
        let check = Command::new("redis-check-rdb").arg(&path).stdin(Stdio::null()).output();
        let Some(output) = testkit::needs::needs("redis-check-rdb", check) else { return };
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{text}");
        assert!(text.contains("RDB looks OK"), "{text}");
    }
}

/// Values that come in parts: elements in tables, with deadlines and without, a string, a list and a stream of many
/// nodes.
fn fill_large(store: &mut Store) {
    for number in 0..6_000u32 {
        let text = format!("element:{number}");
        let (element, score) = (text.as_bytes(), f64::from(number % 13));
        for key in [b"hash".as_slice(), b"hash:volatile"] {
            apply(store, 0, &Effect::HashSet { key, pairs: vec![element, b"old"] });
        }
        apply(store, 1, &Effect::SetAdd { key: b"set", members: vec![element] });
        apply(store, 1, &Effect::ZsetAdd { key: b"zset", members: vec![(score, element)] });
        let (end, long) = (End::Tail, text.repeat(20));
        let values = vec![long.as_bytes()];
        apply(store, 2, &Effect::ListPush { key: b"list", end, values });
        let id = StreamId::new(u64::from(number) + 1, 0);
        let pairs = vec![b"field".as_slice(), element];
        apply(store, 2, &Effect::StreamAdd { key: b"stream", id, pairs });
        if number % 3 == 0 {
            let fields = vec![(UnixMs(5_000_000 + u64::from(number)), element)];
            apply(store, 0, &Effect::HashExpire { key: b"hash:volatile", fields });
        }
    }
    let value = "0123456789".repeat(300_000);
    let (value, expiry) = (value.as_bytes(), Expiry::At(UnixMs(4_102_444_800_000)));
    apply(store, 3, &Effect::SetString { key: b"string", value, expiry });
}

/// Times in a file are right by the system's clock, also when that of the shard is not. Who goes on with the shard's history gets
/// the shard's times back, and the log after the image fits them; for another server they mean what they say.
#[test]
fn images_have_times_of_the_systems_clock() {
    const DEADLINE_MS: u64 = 4_102_444_800_000;
    let load = |bytes: &[u8], own: Option<Position>| {
        let (mut loader, mut read) = (loader(bytes, usize::MAX), store());
        if let Some(position) = own {
            loader.continue_from(position);
        }
        loader.set_lead(77);
        while loader.step(&mut read).unwrap().is_none() {}
        read
    };
    let deadline = |store: &Store| store.db(3).get(b"string").unwrap().expiry().unwrap().0;
    let long = vec![b'v'; 1 << 20];
    for (lead_ms, is_long) in [(0, false), (900, false), (-1_700_000_000_000, false), (900, true)] {
        let mut written = store();
        if is_long {
            // The first record does not fit into a piece.
            let (key, expiry) = (b"string", Expiry::At(UnixMs(DEADLINE_MS)));
            apply(&mut written, 3, &Effect::SetString { key, value: &long, expiry });
        } else {
            fill_large(&mut written);
            fill_streams(&mut written);
        }
        let (info, drain) = (SnapshotInfo { lead_ms, ..INFO }, memory(usize::MAX));
        let begun = Snapshot::begin(&mut written, &info, !is_long, Box::new(Arc::clone(&drain)));
        run(&mut begun.unwrap(), &mut written);
        let mut bytes = drain.file.take_bytes();
        assert_eq!(dump(&load(&bytes, Some(INFO.position))), dump(&written));
        let system_ms = DEADLINE_MS.saturating_add_signed(-lead_ms);
        assert_eq!(deadline(&load(&bytes, None)), system_ms + 77);

        // Version 0.1.0 did not say whose times they are, and wrote the shard's.
        let name = aux::CLOCK_LEAD.as_bytes();
        let at = bytes.windows(name.len()).position(|window| window == name).unwrap();
        bytes[at] = b'x';
        let checksum = bytes.len() - 8;
        bytes[checksum..].fill(0);
        assert_eq!(deadline(&load(&bytes, Some(INFO.position))), system_ms);
    }
}

#[test]
fn an_image_tells_which_slots_its_shard_has() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("image.rdb");
    for (text, is_told) in [("0-5460,10923", true), ("", true), ("0-16383", false)] {
        let slots: SlotSet = text.parse().unwrap();
        let (mut written, drain) = (store(), memory(usize::MAX));
        fill(&mut written);
        let info = SnapshotInfo { slots: Some(&slots), ..INFO };
        let begun = Snapshot::begin(&mut written, &info, false, Box::new(Arc::clone(&drain)));
        run(&mut begun.unwrap(), &mut written);
        let bytes = drain.file.take_bytes();
        std::fs::write(&path, &bytes).unwrap();
        let facts = Facts::read(&path).unwrap();
        assert_eq!(facts.position(), Some(INFO.position));
        assert_eq!(facts.slots, is_told.then_some(slots), "{text:?}");
        let (mut loader, mut read) = (loader(&bytes, usize::MAX), store());
        while loader.step(&mut read).unwrap().is_none() {}
        assert_eq!(*loader.facts(), facts);
        std::fs::write(&path, &bytes[..20]).unwrap();
        assert!(matches!(Facts::read(&path), Err(LoadError::CutOff { offset: 20 })));
    }
}

#[test]
fn an_image_tells_the_shards_time_at_which_it_was_made() {
    for lead_ms in [0, 900, 28_800_000, -1_700_000_000_000] {
        let (mut written, drain) = (store(), memory(usize::MAX));
        let info = SnapshotInfo { lead_ms, ..INFO };
        let begun = Snapshot::begin(&mut written, &info, false, Box::new(Arc::clone(&drain)));
        run(&mut begun.unwrap(), &mut written);
        let (mut loader, mut read) = (loader(&drain.file.take_bytes(), usize::MAX), store());
        loader.set_lead(77);
        while loader.step(&mut read).unwrap().is_none() {}
        let made_at = loader.made_at().unwrap();
        assert!((INFO.now.0 - 999..=INFO.now.0).contains(&made_at.0), "{lead_ms}: {made_at:?}");
    }
}

/// What is under another name still counts for `maxmemory`.
#[test]
fn a_snapshot_holds_values_that_are_removed_and_not_those_renamed() {
    let rename = Effect::Rename { from: b"list", to: b"other" };
    for (effect, is_held) in [(rename, false), (Effect::Delete { key: b"list" }, true)] {
        let (mut store, value) = (store(), [b'v'; 4096]);
        let values = vec![value.as_slice(); 100];
        apply(&mut store, 0, &Effect::ListPush { key: b"list", end: End::Tail, values });
        let _snapshot = Snapshot::begin(&mut store, &INFO, false, Box::new(memory(0))).unwrap();
        apply(&mut store, 0, &effect);
        let held = store.bytes_kept_for_snapshot();
        assert_eq!(held > 50 * 4096, is_held, "{effect:?}: {held}");
    }
}

/// Changes each of them, at places that `number` tells.
fn change_large(store: &mut Store, number: u32) {
    let text = format!("element:{}", number * 37 % 6_100);
    let element = text.as_bytes();
    for key in [b"hash".as_slice(), b"hash:volatile"] {
        apply(store, 0, &Effect::HashSet { key, pairs: vec![element, b"new"] });
    }
    let (key, fields) = (b"hash:volatile".as_slice(), vec![element]);
    let later = vec![(UnixMs(7_000_000), element)];
    match number % 4 {
        0 => apply(store, 0, &Effect::HashDelete { key, fields }),
        1 => apply(store, 0, &Effect::HashPersist { key, fields }),
        2 => apply(store, 0, &Effect::HashExpire { key, fields: later }),
        _ => apply(store, 0, &Effect::HashSetAndKeep { key, pairs: vec![element, b"kept"] }),
    }
    apply(store, 1, &Effect::SetRemove { key: b"set", members: vec![element] });
    apply(store, 1, &Effect::ZsetAdd { key: b"zset", members: vec![(99.0, element)] });
    apply(store, 2, &Effect::ListSet { key: b"list", index: u64::from(number), value: b"new" });
    apply(store, 2, &Effect::ListPop { key: b"list", end: End::Head, count: 1 });
    let ids = vec![StreamId::new(u64::from(number) * 2 + 1, 0)];
    apply(store, 2, &Effect::StreamDelete { key: b"stream", ids });
    let offset = u64::from(number) * 100_003 % 3_000_000;
    apply(store, 3, &Effect::SetRange { key: b"string", offset, value: b"changed" });
}

/// What is done while an image is made of `fill` and `fill_large`, beginning with the last `steps` of 200 changes.
fn change_beside(snapshot: &mut Snapshot, store: &mut Store, steps: u32) {
    for number in 0..200 {
        if number >= 200 - steps {
            snapshot.step(store, 10);
        }
        change_large(store, number);
    }
    apply(store, 0, &Effect::Delete { key: b"hash" });
    apply(store, 1, &Effect::Rename { from: b"zset", to: b"elsewhere" });
    apply(store, 1, &Effect::Move { key: b"set", to_db: 5 });
    apply(store, 3, &Effect::FlushDb);
}

#[test]
fn large_values_come_in_parts_and_are_what_they_were() {
    for is_compressing in [false, true] {
        for steps in [0, 1, 5, 40, 200] {
            let mut store = store();
            fill(&mut store);
            fill_large(&mut store);
            let before = dump(&store);
            let file = Arc::new(weave::Memory::new(is_compressing));
            let drain = Box::new(Arc::clone(&file));
            let mut snapshot = Snapshot::begin(&mut store, &INFO, is_compressing, drain).unwrap();
            change_beside(&mut snapshot, &mut store, steps);
            assert_eq!(run(&mut snapshot, &mut store), before.len() as u64);
            let file = file.take_bytes();
            assert!(file.starts_with(b"REDIS0010\xfa"), "facts come first");
            let (read, loaded) = load(&file, 100_000).unwrap();
            assert_eq!(loaded.keys, before.len() as u64);
            assert!(dump(&read) == before, "{steps} steps");
        }
    }
}

/// By way of files: the image and what is spilled beside it; and a drain that is often full.
#[test]
fn large_values_go_through_the_spill_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot.rdb");
    let mut store = store();
    fill(&mut store);
    fill_large(&mut store);
    let before = dump(&store);
    let writer = Arc::new(
        FileWriter::create(&path, Arc::new(RealDisk), true, store.graveyard(), || {}).unwrap(),
    );
    let drain = Box::new(Arc::clone(&writer));
    let mut snapshot = Snapshot::begin(&mut store, &INFO, true, drain).unwrap();
    change_beside(&mut snapshot, &mut store, 3);
    assert_eq!(run(&mut snapshot, &mut store), before.len() as u64);
    until("the file", || writer.outcome().is_some_and(|outcome| outcome.unwrap() > 0));
    let (read, _) = load(&std::fs::read(&path).unwrap(), 100_000).unwrap();
    assert!(dump(&read) == before);
    assert_eq!(
        std::fs::read_dir(directory.path()).unwrap().count(),
        1,
        "nothing is left beside it"
    );
}

/// A thread that is busy with the file when nobody wants it any more leaves nothing.
#[test]
fn a_file_that_is_given_up_late_is_not_published() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot.rdb");
    let mut store = store();
    fill_large(&mut store);
    for steps in [1, 20, 200] {
        let writer = Arc::new(
            FileWriter::create(&path, Arc::new(RealDisk), true, store.graveyard(), || {}).unwrap(),
        );
        let drain = Box::new(Arc::clone(&writer));
        let mut snapshot = Snapshot::begin(&mut store, &INFO, true, drain).unwrap();
        (0..steps).for_each(|number| {
            snapshot.step(&mut store, 1000);
            change_large(&mut store, number);
        });
        let ended = writer.ended();
        snapshot.abort(&mut store);
        drop(writer);
        ended();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        while store.is_snapshot_running() {
            store.walk(1000);
        }
    }
}
