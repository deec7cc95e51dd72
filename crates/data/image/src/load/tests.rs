//! However many threads there are and however a file is cut or damaged, loading it does what reading it from front to
//! end would do.

use std::io::Cursor;
use std::sync::atomic::AtomicU64;

use base::{Epoch, UnixMs};
use store::{Graveyard, Rng};
use wire::listpack::Element;
use wire::rdb::save::{Head, ListNode, Usage, Writer};

use super::*;

fn store() -> Store {
    Store::new(4, Graveyard::immediate(), Rng::new(7))
}

fn head(key: &str) -> Head<'_> {
    Head { key: key.as_bytes(), expire: None, usage: Usage::Unknown }
}

/// A file and what loads it.
fn loader(bytes: &[u8], decoders: usize) -> FileLoader {
    let source = Box::new(Cursor::new(bytes.to_vec()));
    FileLoader { decoders, ..FileLoader::from_reader(source, bytes.len() as u64) }
}

fn finish(loader: &mut FileLoader, store: &mut Store) -> Result<Loaded, LoadError> {
    loop {
        if let Some(loaded) = loader.step(store)? {
            return Ok(loaded);
        }
    }
}

fn load(bytes: &[u8], decoders: usize) -> Result<(Store, Loaded), LoadError> {
    let mut store = store();
    let loaded = finish(&mut loader(bytes, decoders), &mut store)?;
    Ok((store, loaded))
}

/// A key of every type, an expiry, a second database.
fn small_file() -> Vec<u8> {
    let mut writer = Writer::new(true);
    writer.aux("pollux-opid", b"77");
    writer.aux("pollux-epoch", b"3");
    writer.select(0);
    writer.sizes(5, 1);
    writer.function(b"#!lua name=lib\nredis.register_function('f', function() return 1 end)");
    let volatile = Head { expire: Some(UnixMs(4_102_444_800_000)), ..head("volatile") };
    writer.string(&volatile, b"text");
    writer.integer(&head("number"), 70_000);
    writer.begin_set(&head("set"), 2);
    writer.element(Element::Bytes(b"member"));
    writer.element(Element::Integer(5));
    let pair = [b"field".as_slice(), b"value"].into_iter().collect();
    writer.hash_listpack(&head("hash"), &pair);
    writer.select(3);
    writer.begin_zset(&head("zset"), 1);
    writer.element(Element::Bytes(b"member"));
    writer.score(0.5);
    let items = ["a", "b"].iter().map(|item| item.as_bytes()).collect();
    writer.begin_list(&head("list"), 1);
    writer.list_node(ListNode::Packed(&items));
    writer.finish()
}

/// Many pieces; among them records that are larger than one.
fn large_file() -> Vec<u8> {
    let mut writer = Writer::new(true);
    writer.select(1);
    writer.sizes(40_000, 0);
    let noise: Vec<u8> =
        (0..900_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    for number in 0..40_000u32 {
        let key = format!("key:{number}");
        writer.string(&head(&key), &noise[number as usize..][..100]);
        match number {
            5_000 => writer.string(&head("noise"), &noise),
            6_000 => writer.string(&head("text"), &b"again and again ".repeat(100_000)),
            10_000 => large_collections(&mut writer),
            20_000 => writer.select(2),
            _ => {}
        }
    }
    writer.finish()
}

fn large_collections(writer: &mut Writer) {
    let count: u32 = 12_000;
    let member = |number: u32| format!("{:032}", number.wrapping_mul(2_654_435_761)).into_bytes();
    writer.begin_set(&head("set"), count as usize);
    (0..count).for_each(|number| writer.element(Element::Bytes(&member(number))));
    let deadlines: Vec<Vec<u8>> = (0..count).step_by(2).map(member).collect();
    let deadlines = deadlines.iter().map(|field| (UnixMs(4_102_444_800_000), field.as_slice()));
    writer.field_deadlines(deadlines);
    writer.begin_hash(&head("hash"), count as usize);
    for number in 0..count {
        writer.element(Element::Bytes(&member(number)));
        writer.element(Element::Integer(number.into()));
    }
    writer.begin_zset(&head("zset"), count as usize);
    for number in 0..count {
        writer.element(Element::Bytes(&member(number)));
        writer.score(f64::from(number) / 8.0);
    }
    writer.begin_list(&head("list"), count as usize / 40);
    for node in 0..count / 40 {
        let items: Vec<Vec<u8>> = (0..40).map(|at| member(node * 40 + at)).collect();
        let items = items.iter().map(Vec::as_slice).collect();
        writer.list_node(ListNode::Packed(&items));
    }
}

#[test]
fn keys_that_nobody_wants_are_left_out() {
    let file = large_file();
    let (whole, _) = load(&file, 1).unwrap();
    let (mut some, mut loader) = (store(), loader(&file, 3));
    loader.keep_only(|db, key| db == 2 || matches!(key, b"hash" | b"noise"));
    let loaded = finish(&mut loader, &mut some).unwrap();
    assert_eq!(loaded.keys, some.len() as u64);
    assert_eq!((some.db(1).len(), some.db(2).len()), (2, whole.db(2).len()));
    for key in [b"hash".as_slice(), b"noise"] {
        let digest = |store: &Store| store::digest::of_value(store.db(1).get(key).unwrap().value());
        assert_eq!(digest(&some), digest(&whole));
    }
}

#[test]
fn the_number_of_threads_makes_no_difference() {
    let file = large_file();
    let (one, loaded) = load(&file, 1).unwrap();
    assert_eq!((one.len() as u64, loaded.bytes), (loaded.keys, file.len() as u64));
    assert_eq!((one.db(1).len(), one.db(2).len()), (20_001 + 6, 19_999));
    assert_eq!(one.db(1).volatile_hashes_len(), 1);
    for decoders in [2, 4] {
        let (many, again) = load(&file, decoders).unwrap();
        assert_eq!(again, loaded);
        assert_eq!(store::digest::of_store(&many), store::digest::of_store(&one));
    }
}

/// Every database of the same keys twice is no file of anybody, but the order of the file must decide.
#[test]
fn a_key_that_comes_again_counts_as_it_came_last() {
    let mut writer = Writer::new(false);
    let filler = vec![b'x'; 1000];
    for round in 0..2000 {
        writer.string(&head("again"), format!("round {round}").as_bytes());
        writer.string(&head(&format!("filler:{round}")), &filler);
    }
    let (store, loaded) = load(&writer.finish(), 4).unwrap();
    assert_eq!((store.len(), loaded.keys), (2001, 4000));
    let Some(store::Value::String(text)) = store.db(0).get(b"again").map(store::Entry::value)
    else {
        panic!("it is a string");
    };
    assert_eq!(text.text(&mut itoa::Buffer::new()), b"round 1999");
}

#[test]
fn facts_are_told() {
    let (store, loaded) = load(&small_file(), 2).unwrap();
    let position = Some(Position { epoch: Epoch(3), opid: 77 });
    let bytes = small_file().len() as u64;
    assert_eq!(loaded, Loaded { position, keys: 6, stream_db: None, bytes });
    assert_eq!(store.libraries().len(), 1);
    assert_eq!((store.db(0).volatile_len(), store.db(3).len()), (1, 2));
}

/// Bits, bytes, and the end: nothing is loaded that was not written, and the place is named.
#[test]
fn a_damaged_file_is_refused_wherever_it_is() {
    let file = small_file();
    for at in 0..file.len() {
        for flip in [0x01, 0x02, 0x04, 0x08, 0x10, 0x20, 0x40, 0x80, 0xff] {
            let mut damaged = file.clone();
            damaged[at] ^= flip;
            let Err(error) = load(&damaged, 2) else { panic!("byte {at} ^ {flip:#x} is loaded") };
            match &error {
                LoadError::Format(Misfit { offset, .. })
                | LoadError::CutOff { offset }
                | LoadError::NoSuchDatabase { offset, .. }
                | LoadError::InvalidValue { offset, .. }
                | LoadError::Library { offset, .. } => assert!(*offset <= file.len() as u64),
                other => panic!("byte {at} ^ {flip:#x}: {other}"),
            }
            assert!(error.to_string().contains("byte "), "{error}");
        }
    }
}

#[test]
fn a_file_that_is_cut_off_is_refused_wherever_it_is() {
    let file = small_file();
    for end in 0..file.len() {
        let error = load(&file[..end], 2).unwrap_err();
        assert!(matches!(error, LoadError::CutOff { offset } if offset == end as u64), "{error}");
    }
    let file = large_file();
    for end in (1..=5).map(|part| part * file.len() / 6) {
        let error = load(&file[..end], 4).unwrap_err();
        assert!(matches!(error, LoadError::CutOff { offset } if offset == end as u64), "{error}");
    }
}

/// The first place of two, whichever thread comes first.
#[test]
fn the_first_of_two_errors_is_told() {
    let mut writer = Writer::new(false);
    let filler = vec![b'x'; 1000];
    let mut bad = Vec::new();
    for round in 0..3000 {
        if round == 1000 || round == 1500 {
            let before = writer.take();
            bad.extend_from_slice(&before);
            // A set that holds a member twice.
            bad.extend_from_slice(format!("\x02\x04{round}\x02\x01a\x01a").as_bytes());
        }
        writer.string(&head(&format!("filler:{round}")), &filler);
    }
    bad.extend_from_slice(&writer.finish());
    for decoders in [1, 4] {
        let error = load(&bad, decoders).unwrap_err();
        assert!(matches!(&error, LoadError::InvalidValue { key, .. } if key == "1000"), "{error}");
    }
}

#[test]
fn claims_of_keys_cost_nothing_by_themselves() {
    let mut writer = Writer::new(false);
    writer.sizes(u64::MAX, u64::MAX);
    for number in 0..50_000 {
        writer.string(&head(&format!("key:{number}")), b"v");
    }
    let file = writer.finish();
    let (store, _) = load(&file, 2).unwrap();
    assert_eq!(store.len(), 50_000);
    assert!(store.db(0).table_bytes() < 8 << 20, "{} bytes", store.db(0).table_bytes());
}

/// Says how much of it was read, and hangs up when it is dropped.
struct Watched {
    file: Cursor<Vec<u8>>,
    read: Arc<AtomicU64>,
    _hangs_up: std::sync::mpsc::Sender<()>,
}

impl Read for Watched {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.read.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

fn watched(file: &[u8]) -> (FileLoader, Arc<AtomicU64>, std::sync::mpsc::Receiver<()>) {
    let (hangs_up, ended) = std::sync::mpsc::channel();
    let read = Arc::new(AtomicU64::new(0));
    let watched =
        Watched { file: Cursor::new(file.to_vec()), read: Arc::clone(&read), _hangs_up: hangs_up };
    (FileLoader::from_reader(Box::new(watched), file.len() as u64), read, ended)
}

#[test]
fn reading_is_never_far_ahead_of_loading() {
    let file = large_file();
    let (mut loader, read, _) = watched(&file);
    let mut store = store();
    // The piece in hand of the reader, its buffer, and two chunks of a long record besides those in the channels.
    let most = ((PIECES_MAX + 5) * PIECE_BYTES) as u64;
    let longest = 2 << 20;
    while loader.step(&mut store).unwrap().is_none() {
        let ahead = read.load(Ordering::Relaxed).saturating_sub(loader.bytes_read());
        assert!(ahead <= most + longest, "{ahead} bytes ahead");
    }
    assert_eq!(read.load(Ordering::Relaxed), file.len() as u64);
}

/// The reader's end is that of its source; decoders end when it has, as their channel closes.
#[test]
fn giving_up_ends_the_threads() {
    let file = large_file();
    for steps in [0, 1, 5, 40] {
        let (mut loader, _, ended) = watched(&file);
        let mut store = store();
        for _ in 0..steps {
            // A step takes what is ready: how much that is, is not ours to say.
            if loader.bytes_read() < file.len() as u64 / 2 {
                assert_eq!(loader.step(&mut store).unwrap(), None);
            }
        }
        drop(loader);
        assert!(ended.recv().is_err(), "the source was dropped");
    }
    let (mut loader, _, ended) = watched(&file[..file.len() / 2]);
    finish(&mut loader, &mut store()).unwrap_err();
    assert!(ended.recv().is_err(), "the source was dropped");
}
