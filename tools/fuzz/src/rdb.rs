//! The targets `rdb` and `restore`: RDB files, and the payloads of DUMP.

use wire::intset::Intset;
use wire::listpack::{Element, Listpack};
use wire::rdb::HEADER_BYTES;
use wire::rdb::load::{Cutter, Event, Fact, Held, Reader, Records, Seam, Sieve, Value};
use wire::rdb::save::{Head, ListNode, Usage, Writer};
use wire::resp::response::Response;

use super::rig;

pub(crate) fn pack(items: &[&[u8]]) -> Listpack {
    items.iter().copied().collect()
}

/// A time after the year 3000, so that the seeds do not depend on the date.
const DEADLINE: base::UnixMs = base::UnixMs(1 << 45);

/// One value of every form, each written by `write` to a new writer.
pub(crate) fn write_values(mut write: impl FnMut(&dyn Fn(&mut Writer, &Head<'_>))) {
    let elements = |writer: &mut Writer, items: &[&[u8]]| {
        items.iter().for_each(|item| writer.element(Element::Bytes(item)));
    };
    write(&|writer, head| writer.string(head, b"hello"));
    write(&|writer, head| writer.string(head, &b"pollux".repeat(30)));
    write(&|writer, head| writer.integer(head, 12345));
    write(&|writer, head| {
        let packed = pack(&[b"a", b"300", b"text"]);
        let nodes = [ListNode::Packed(&packed), ListNode::Plain(b"plain")];
        writer.begin_list(head, nodes.len());
        nodes.into_iter().for_each(|node| writer.list_node(node));
    });
    write(&|writer, head| {
        let mut ints = Intset::new();
        for value in [1, -5, 70_000, 1 << 40] {
            ints.insert(value);
        }
        writer.set_intset(head, ints.as_bytes());
    });
    write(&|writer, head| {
        writer.begin_set(head, 2);
        elements(writer, &[b"a", b"17"]);
    });
    write(&|writer, head| writer.hash_listpack(head, &pack(&[b"f", b"1", b"g", b"two"])));
    write(&|writer, head| {
        writer.begin_hash(head, 2);
        elements(writer, &[b"f", b"1", b"g", b"two"]);
    });
    write(&|writer, head| {
        let triples = pack(&[b"f", b"1", DEADLINE.0.to_string().as_bytes(), b"g", b"two", b"0"]);
        writer.volatile_hash_listpack(head, DEADLINE, &triples);
    });
    write(&|writer, head| {
        writer.begin_volatile_hash(head, DEADLINE, 2);
        writer.deadline(DEADLINE, Some(base::UnixMs(DEADLINE.0 + 7)));
        elements(writer, &[b"f", b"1"]);
        writer.deadline(DEADLINE, None);
        elements(writer, &[b"g", b"two"]);
    });
    write(&|writer, head| writer.zset_listpack(head, &pack(&[b"a", b"1", b"b", b"2.5"])));
    write(&|writer, head| {
        writer.begin_zset(head, 1);
        elements(writer, &[b"member"]);
        writer.score(1.5);
    });
    write(&|writer, head| {
        writer.begin_typed(head);
        writer.json(br#"{"a":[1,2.5,"text",null]}"#);
    });
    write(&|writer, head| {
        writer.begin_typed(head);
        let header = wire::bloom::Header::new(10, 0.1, Some(2)).expect("a small filter");
        writer.bloom(&header, [vec![7; 8]].into_iter());
    });
}

/// The first byte gives the size of the chunks in which the file arrives. Splitting the file at record boundaries and reading
/// each piece must give the same entries as reading the file in one pass.
pub(crate) fn run(data: &[u8]) {
    let Some((chunk, file)) = data.split_first() else { return };
    let chunk_bytes = usize::from(*chunk) + 1;
    let (mut entries, mut pieces) = (Vec::new(), Vec::new());
    let is_read = read_rdb(file, chunk_bytes, &mut entries);
    let is_cut = cut_rdb(file, chunk_bytes, &mut pieces);
    let mut sifted = Vec::new();
    let passed = Sieve::default().pass(file, &mut sifted, |_| None, |_, _, _| {});
    if passed.is_ok() && is_read == Some(true) {
        let mut kept = Vec::new();
        assert_eq!(read_rdb(&sifted, chunk_bytes, &mut kept), is_read);
        assert_eq!(kept, entries, "the sieve keeps every key of a known type");
    }
    match (is_read, is_cut) {
        (Some(true), Some(true)) => assert_eq!(entries, pieces),
        (Some(false), Some(false)) => assert!(entries.starts_with(&pieces)),
        // Only the single pass parses a truncated record, so it alone may refuse the file.
        (None, Some(false) | None) => {}
        (read, cut) => panic!("{read:?} in one go, {cut:?} in pieces"),
    }
}

/// Returns whether the file is complete. `None`: the file is refused.
fn read_rdb(file: &[u8], chunk_bytes: usize, out: &mut Vec<(u16, Vec<u8>, Value)>) -> Option<bool> {
    let mut reader = Reader::new();
    for chunk in file.chunks(chunk_bytes) {
        reader.feed(chunk);
        loop {
            match reader.next_event().ok()? {
                Event::NeedMore => break,
                Event::End => return Some(true),
                Event::Entry(entry) => out.push((entry.db, entry.key, entry.value)),
                Event::Aux { .. } | Event::Sizes { .. } | Event::Function(_) => {}
            }
        }
    }
    Some(false)
}

fn cut_rdb(file: &[u8], chunk_bytes: usize, out: &mut Vec<(u16, Vec<u8>, Value)>) -> Option<bool> {
    let mut cutter = Cutter::new();
    let (mut from, mut passed) = (Seam::default(), 0);
    for end in (0..file.len()).step_by(chunk_bytes).chain([file.len()]) {
        passed += cutter.pass(&file[passed..end.max(passed)]).ok()?;
        let seam = cutter.seam();
        // The header is no record.
        let begin = usize::try_from(from.offset).ok()?.max(HEADER_BYTES);
        let piece = &file
            [begin.min(file.len())..usize::try_from(seam.offset).ok()?.max(begin).min(file.len())];
        from = Seam { offset: begin as u64, ..from };
        if begin == HEADER_BYTES {
            from.dialect = seam.dialect;
        }
        let mut records = Records::new(piece, from);
        while let Some(fact) = records.next_fact().ok()? {
            let Fact::Record(record) = fact else { continue };
            let value = match record.value {
                Held::String(bytes) => Value::String(bytes.into_owned()),
                Held::Integer(number) => Value::String(number.to_string().into_bytes()),
                Held::Other(value) => value,
            };
            out.push((record.db, record.key.into_owned(), value));
        }
        from = seam;
    }
    Some(cutter.is_complete())
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut writer = Writer::new(true);
    writer.aux("redis-ver", b"7.2.0");
    writer.select(3);
    writer.sizes(12, 1);
    let head = Head { key: b"key", expire: Some(DEADLINE), usage: Usage::Unknown };
    write_values(|write| write(&mut writer, &head));
    vec![[&[20], writer.finish().as_slice()].concat()]
}

/// `data` is a DUMP payload without its version and checksum.
pub(crate) fn restore(data: &[u8]) {
    rig::with(|rig| {
        let mut payload = [data, &10_u16.to_le_bytes()].concat();
        payload.extend_from_slice(&wire::rdb::crc64(&payload).to_le_bytes());
        let restored = rig.call(&[b"RESTORE", b"k", b"0", &payload]);
        if matches!(restored, Response::Error(_)) {
            assert_eq!(rig.call(&[b"DBSIZE"]), Response::Integer(0), "it was refused as a whole");
            return;
        }
        let digest = [b"DEBUG".as_slice(), b"DIGEST-VALUE", b"k"];
        // A field whose deadline has passed must not go between the two digests.
        rig.call(&[b"DEBUG", b"SET-ACTIVE-EXPIRE", b"0"]);
        let before = rig.call(&digest);
        if let Response::Bulk(dumped) = rig.call(&[b"DUMP", b"k"]) {
            rig.call(&[b"RESTORE", b"k", b"0", &dumped, b"REPLACE"]);
            assert_eq!(rig.call(&digest), before, "what is dumped is restored");
        }
        rig.call(&[b"DEBUG", b"SET-ACTIVE-EXPIRE", b"1"]);
        uses(rig);
    });
}

pub(crate) fn uses(rig: &mut rig::Rig) {
    for line in USES {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        rig.call(&words);
    }
}

/// Commands that read and change a value of any type.
const USES: &[&str] = &[
    "OBJECT ENCODING k",
    "MEMORY USAGE k SAMPLES 0",
    "COPY k l",
    "GET k",
    "APPEND k x",
    "SETBIT k 7 1",
    "PFCOUNT k",
    "PFADD k x",
    "LRANGE k 0 -1",
    "LINSERT k BEFORE a b",
    "LREM k 0 a",
    "LSET k 0 v",
    "LPOP k",
    "SMEMBERS k",
    "SADD k 5 x",
    "SPOP k",
    "HGETALL k",
    "HSCAN k 0",
    "HTTL k FIELDS 2 f g",
    "HSET k f 1 new 2",
    "HEXPIRE k 100 FIELDS 1 new",
    "HRANDFIELD k 3 WITHVALUES",
    "HDEL k f",
    "ZRANGE k 0 -1 WITHSCORES",
    "ZADD k 2 new",
    "ZRANK k new",
    "ZPOPMIN k",
    "GEOPOS k a member",
    "GEOSEARCH k FROMLONLAT 1 1 BYRADIUS 9000 km ASC",
    "XRANGE k - +",
    "XADD k * a b",
    "XINFO STREAM k FULL",
    "XREADGROUP GROUP g new STREAMS k >",
    "XAUTOCLAIM k g new 0 0",
    "XACK k g 1-1",
    "XTRIM k MAXLEN 1",
    "SORT k ALPHA",
    "DUMP k",
    "DEL k",
];

pub(crate) fn restore_seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    write_values(|write| {
        let mut writer = Writer::for_dump();
        write(&mut writer, &Head { key: b"", expire: None, usage: Usage::Unknown });
        let sealed = writer.finish();
        seeds.push(sealed[..sealed.len() - 10].to_vec());
    });
    rig::with(|rig| {
        for line in STREAM {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            rig.call(&words);
            if let Response::Bulk(sealed) = rig.call(&[b"DUMP", b"k"]) {
                seeds.push(sealed[..sealed.len() - 10].to_vec());
            }
        }
    });
    seeds
}

/// A stream that uses every feature of streams.
const STREAM: &[&str] = &[
    "XADD k 1-1 f v n 12",
    "XADD k 1-2 other w",
    "XADD k 5-0 f v",
    "XGROUP CREATE k g 0",
    "XREADGROUP GROUP g alice COUNT 2 STREAMS k >",
    "XREADGROUP GROUP g bob STREAMS k >",
    "XDEL k 1-2",
];
