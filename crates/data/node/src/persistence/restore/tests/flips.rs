//! Rot and cuts, in any file and at any byte of a log directory: what is served is whole, or nothing is, and then the
//! error names the file and the byte.
//!
//! ```text
//!   directory --one file changed--> open, restore --> an error that names file and byte
//!                                                '--> the very data as of some op that nobody was promised more than
//! ```
//!
//! Some hundred changes belong to each run; for more: `FLIPS=10000 SEED=7 cargo nextest run -p node flips`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use binlog::{Retention, SyncPolicy};
use testkit::random::Random;
use wire::effect::End;
use wire::record::Record;

use super::*;

const FLIPS: u64 = 300;

/// A directory, what may be found in it, and how little.
struct Sample {
    name: &'static str,
    directory: tempfile::TempDir,
    /// Digests of the data behind each op.
    digests: BTreeMap<u64, u64>,
    /// This was fsynced.
    durable: u64,
}

/// Changes of all kinds, so that images and records hold all kinds.
fn change(keys: &mut Keyspace, random: &mut Random) {
    let key = format!("key-{}", random.between(0, 40));
    let text = "v".repeat(random.between(1, 200));
    let (word, number) = (random.next_u64().to_string(), random.between(0, 9));
    let (value, word) = (text.as_bytes(), word.as_bytes());
    let kind = ["s", "l", "h", "t", "z"][random.between(0, 4)];
    let key = format!("{kind}{key}");
    let key = key.as_bytes();
    let effect = match kind {
        "s" => Effect::SetString { key, value, expiry: Expiry::Clear },
        "l" => Effect::ListPush { key, end: End::Tail, values: vec![value, word] },
        "h" => Effect::HashSet { key, pairs: vec![word, value] },
        "t" => Effect::SetAdd { key, members: vec![word, value] },
        _ => Effect::ZsetAdd { key, members: vec![(number as f64, word)] },
    };
    if number == 0 {
        keys.apply(Effect::Delete { key }).unwrap();
    } else {
        keys.apply(effect).unwrap();
    }
}

/// Changes in segments of some records each, with two checkpoints on the way. Retention keeps what they need, or all.
fn lived(path: &Path, random: &mut Random, bytes_max: u64) -> Keyspace {
    let retention = Retention { bytes_max, age_seconds_max: u64::MAX, ..Retention::default() };
    let options =
        Options { segment_bytes: 4000, policy: SyncPolicy::Never, retention, ..Options::default() };
    let mut log = Directory::open(path, OWNER).unwrap().start(options).unwrap();
    log.begin_mastership(Epoch(1)).unwrap();
    let mut keys = keyspace();
    keys.attach_log(log);
    let mut node = Node::new(net::Driver::new().unwrap(), Limits::default());
    for part in 0..3 {
        for _ in 0..80 {
            change(&mut keys, random);
            keys.commit();
        }
        if part < 2 {
            node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
            node.checkpointer.saving = Saving::Wanted(SaveKind::Snapshot);
            until("a checkpoint", || {
                node.checkpointer.poll(&node.env, &mut node.front, &mut keys);
                node.checkpointer.facts.saves > part
            });
        }
    }
    keys
}

/// The data behind each op, by the log alone.
fn digests(path: &Path) -> BTreeMap<u64, u64> {
    let directory = Directory::open(path, OWNER).unwrap();
    let mut keys = keyspace();
    let mut digests: BTreeMap<u64, u64> = [(0, store::digest::of_store(keys.store()))].into();
    let mut reader = directory.reader(OpId::FIRST);
    while let Some(batch) = reader.next(1).unwrap() {
        let mut rest = batch.bytes();
        while !rest.is_empty() {
            let (record, length) = Record::decode(rest).unwrap();
            keys.replay(record.head.db, &Effect::decode(record.payload).unwrap()).unwrap();
            rest = &rest[length..];
        }
        digests.insert(batch.last().get(), store::digest::of_store(keys.store()));
    }
    digests
}

fn copy(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// A log that was stopped, whole; one that retention shortened; and one as a `kill -9` leaves it.
fn samples() -> [Sample; 3] {
    let new = || tempfile::tempdir().unwrap();
    let (whole, short, live, dead) = (new(), new(), new(), new());
    let end = |keys: &mut Keyspace| keys.detach_log().unwrap().stop().unwrap().position().opid;
    let durable = end(&mut lived(whole.path(), &mut Random::new(1), u64::MAX));
    let digests_of_whole = digests(whole.path());
    assert_eq!(end(&mut lived(short.path(), &mut Random::new(1), 0)), durable);
    assert!(Directory::open(short.path(), OWNER).unwrap().oldest() > OpId::new(10));

    let mut keys = lived(live.path(), &mut Random::new(2), u64::MAX);
    let log = keys.log().unwrap().log();
    let middle = log.position().opid;
    assert!(log.wait_durable(middle));
    for _ in 0..20 {
        change(&mut keys, &mut Random::new(3));
    }
    keys.commit();
    until("the writer of the log", || log.written() >= log.position().opid);
    copy(live.path(), dead.path());
    end(&mut keys);
    let digests_of_dead = digests(live.path());
    let sample = |name, directory, digests, durable| Sample { name, directory, digests, durable };
    [
        sample("stopped", whole, digests_of_whole.clone(), durable),
        sample("shortened", short, digests_of_whole, durable),
        sample("killed", dead, digests_of_dead, middle),
    ]
}

/// Flips a bit, changes a byte, cuts the file, or zeroes a sector; says what it did, and whether it was one byte.
fn spoil(file: &Path, random: &mut Random) -> (String, bool) {
    let mut bytes = fs::read(file).unwrap();
    let at = random.between(0, bytes.len() - 1);
    let (what, is_one_byte) = match random.between(0, 9) {
        0..5 => {
            bytes[at] ^= 1 << random.between(0, 7);
            ("a bit flipped", true)
        }
        5..7 => {
            bytes[at] = bytes[at].wrapping_add(u8::try_from(random.between(1, 255)).unwrap());
            ("a byte changed", true)
        }
        7..9 => {
            bytes.truncate(at);
            ("cut", false)
        }
        _ => {
            let end = bytes.len().min(at + 512);
            bytes[at..end].fill(0);
            ("up to 512 bytes zeroed from", false)
        }
    };
    fs::write(file, bytes).unwrap();
    let name = file.file_name().unwrap().to_string_lossy();
    (format!("{name} {what} at byte {at}"), is_one_byte)
}

/// What is wrong with how `path`, in which `file` was changed, was met.
fn judge(path: &Path, file: &Path, sample: &Sample, is_one_byte: bool) -> Result<(), String> {
    let name = file.file_name().unwrap().to_string_lossy().into_owned();
    let refused = |error: String| {
        if error.contains(&name) && error.contains("byte ") {
            return Ok(());
        }
        Err(format!("the error does not say where: {error}"))
    };
    let directory = match Directory::open(path, OWNER) {
        Ok(directory) => directory,
        Err(error) => return refused(error.to_string()),
    };
    let mut keys = keyspace();
    let restored = Restore::begin(&directory).and_then(|mut restore| {
        while !restore.is_done() {
            restore.step(&mut keys, Duration::from_secs(1))?;
        }
        Ok(())
    });
    if let Err(error) = restored {
        return refused(error.to_string());
    }
    let end = directory.position().opid;
    // What was fsynced last is vouched for by a mark behind it alone: where that is gone as well, a log that was not
    // stopped cannot know of it, and tells of a torn tail.
    let tells = !is_one_byte && directory.torn().is_some_and(|torn| torn.file == *file);
    if end < sample.durable && !tells {
        return Err(format!("{} ops were fsynced, {end} are served", sample.durable));
    }
    let digest = store::digest::of_store(keys.store());
    if sample.digests.get(&end) != Some(&digest) {
        return Err(format!("what is served is not the data behind op {end}"));
    }
    Ok(())
}

#[test]
fn flips_and_cuts_are_refused_with_their_place_or_healed() {
    let number = |name| std::env::var_os(name)?.to_str()?.parse::<u64>().ok();
    let (flips, seed) = (number("FLIPS").unwrap_or(FLIPS), number("SEED").unwrap_or(1));
    let samples = samples();
    let mut random = Random::new(seed);
    let mut by_kind: BTreeMap<String, u64> = BTreeMap::new();
    for flip in 0..flips {
        let sample = random.pick(&samples);
        let scratch = tempfile::tempdir().unwrap();
        copy(sample.directory.path(), scratch.path());
        let mut files: Vec<PathBuf> =
            fs::read_dir(scratch.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
        files.retain(|file| !file.ends_with("LOCK"));
        files.sort();
        // As often each kind: the manifest is one file of many.
        let kind = *random.pick(&["MANIFEST", ".binlog", ".rdb"]);
        files.retain(|file| file.to_string_lossy().ends_with(kind));
        let file = random.pick(&files).clone();
        let (what, is_one_byte) = spoil(&file, &mut random);
        *by_kind.entry(kind.to_owned()).or_default() += 1;
        if let Err(why) = judge(scratch.path(), &file, sample, is_one_byte) {
            panic!("flip {flip} of seed {seed}, in the {} log: {what}: {why}", sample.name);
        }
    }
    assert_eq!(by_kind.len(), 3, "{by_kind:?}");
}
