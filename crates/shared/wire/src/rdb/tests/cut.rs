//! A file that is cut where records end, and read piece by piece, is the file that is read from front to end.

use super::*;
use crate::rdb::HEADER_BYTES;
use crate::rdb::load::{Cutter, Fact, Held, Misfit, Record, Records, Seam};

/// What the pieces hold; whether the end was reached, or what is wrong.
fn read_pieces(file: &[u8], chunk: usize) -> (Vec<Event>, Result<bool, Misfit>) {
    let mut cutter = Cutter::new();
    let (mut events, mut passed) = (Vec::new(), 0);
    let mut from = Seam { offset: HEADER_BYTES as u64, ..Seam::default() };
    let mut outcome = Ok(false);
    // One byte more each time, as what was not passed comes again.
    for end in (0..file.len()).step_by(chunk.max(1)).chain([file.len()]) {
        let pass = cutter.pass(&file[passed..end.max(passed)]);
        passed += pass.as_ref().map_or(0, |count| *count);
        let seam = cutter.seam();
        // The first one tells whose file it is.
        from.dialect = seam.dialect;
        if seam.offset > from.offset {
            let [begin, end] = [from, seam].map(|seam| usize::try_from(seam.offset).unwrap());
            if let Err(misfit) = read_piece(&file[begin..end], from, &mut events) {
                return (events, Err(misfit));
            }
            from = seam;
        }
        match pass {
            Err(misfit) => outcome = Err(misfit),
            Ok(_) if cutter.is_complete() => outcome = Ok(true),
            Ok(_) => continue,
        }
        break;
    }
    (events, outcome)
}

fn read_piece(bytes: &[u8], at: Seam, out: &mut Vec<Event>) -> Result<(), Misfit> {
    let mut records = Records::new(bytes, at);
    while let Some(fact) = records.next_fact()? {
        assert!(records.offset() <= at.offset + bytes.len() as u64);
        out.push(match fact {
            Fact::Aux { name, value } => Event::Aux { name, value },
            Fact::Sizes { db, keys, expiries } => Event::Sizes { db, keys, expiries },
            Fact::Function(code) => Event::Function(code),
            Fact::Record(record) => Event::Entry(entry(record)),
        });
    }
    Ok(())
}

fn entry(record: Record<'_>) -> Entry {
    let Record { db, key, expire, frequency, idle_seconds, value } = record;
    let value = match value {
        Held::String(bytes) => Value::String(bytes.into_owned()),
        Held::Integer(number) => Value::String(number.to_string().into_bytes()),
        Held::Other(value) => value,
    };
    Entry { db, key: key.into_owned(), expire, frequency, idle_seconds, value }
}

pub(super) fn compare(file: &[u8], chunk: usize, read: &Result<Vec<Event>, RdbError>) {
    let (events, outcome) = read_pieces(file, chunk);
    match (read, &outcome) {
        (Ok(expected), Ok(true)) => assert_eq!(&events, expected),
        (Ok(expected), Ok(false)) => {
            assert_eq!(expected.last(), Some(&Event::NeedMore), "both wait for more");
            assert!(expected.starts_with(&events));
        }
        // A record that is cut off is not looked at.
        (Err(_), Ok(false)) => {}
        (Err(_), Err(misfit)) => assert!(misfit.offset <= file.len() as u64, "{misfit}"),
        (read, outcome) => panic!("{read:?} in one go, {outcome:?} in pieces"),
    }
}

#[test]
fn seams_are_between_records() {
    let file = sample(true);
    let mut cutter = Cutter::new();
    let mut seams = Vec::new();
    for end in 0..=file.len() {
        let passed = usize::try_from(cutter.offset()).unwrap();
        cutter.pass(&file[passed..end]).unwrap();
        assert!(end as u64 - cutter.offset() < 32, "what must come again is short");
        if seams.last() != Some(&cutter.seam()) {
            seams.push(cutter.seam());
        }
    }
    assert!(cutter.is_complete());
    // The facts in front are with the first record.
    let keys = entries(&read(&file, 1).unwrap()).len();
    assert!(seams.len() > keys, "{} seams, {keys} keys", seams.len());
    assert_eq!(seams.last().unwrap().offset, file.len() as u64 - 9);
}

#[test]
fn a_wrong_place_is_named() {
    let file = old_file(b"\x00\x01a\x01b\x00\x01c\xc4");
    let (events, outcome) = read_pieces(&file, 1);
    assert_eq!(events.len(), 1, "what stands before it is good");
    let misfit = outcome.unwrap_err();
    assert_eq!((misfit.offset, misfit.error), (17, RdbError::Malformed("length")));
    // The cutter does not look into values, so their record is named.
    let file = old_file(b"\x00\x01a\x01b\x0b\x01c\x01x\xff");
    let misfit = read_pieces(&file, 1).1.unwrap_err();
    assert_eq!((misfit.offset, misfit.error), (14, RdbError::Malformed("intset")));
}

/// Long strings are put together as they come, and collections handed out in parts.
#[test]
fn large_values_are_read_as_they_come() {
    let noise: Vec<u8> =
        (0..300_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    let text = b"pollux ".repeat(40_000);
    let mut writer = Writer::new(true);
    writer.string(&head("noise"), &noise);
    writer.string(&head("text"), &text.repeat(9));
    let members: Vec<Vec<u8>> =
        (0..5000).map(|n: u32| format!("member:{n}").into_bytes()).collect();
    writer.begin_set(&head("set"), members.len());
    members.iter().for_each(|member| writer.element(Element::Bytes(member)));
    let file = writer.finish();
    for (chunk, to_come) in [(1000, 0), (1000, file.len() as u64), (7, 0)] {
        let mut reader = Reader::new();
        reader.expect(to_come);
        let (mut keys, mut parts) = (Vec::new(), Vec::new());
        for chunk in file.chunks(chunk) {
            reader.feed(chunk);
            loop {
                match reader.next_event().unwrap() {
                    Event::NeedMore => break,
                    Event::Entry(entry) => match entry.value {
                        Value::Set(members) => parts.push(members),
                        value => keys.push(value),
                    },
                    _ => break,
                }
            }
            if let Some(Value::Set(part)) = reader.take_elements().unwrap() {
                assert_eq!(reader.key(), b"set");
                parts.push(part);
            }
        }
        assert_eq!(keys, [Value::String(noise.clone()), Value::String(text.repeat(9))]);
        assert!(parts.len() > 10);
        assert_eq!(parts.concat(), members);
    }
}
