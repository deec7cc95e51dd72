//! Every effect, encoded and decoded.

use super::*;

fn samples() -> Vec<Effect<'static>> {
    let (key, value) = (b"key".as_slice(), b"value".as_slice());
    vec![
        Effect::Delete { key },
        Effect::Rename { from: key, to: value },
        Effect::Copy { from: key, to_db: 15, to: value },
        Effect::Move { key, to_db: 3 },
        Effect::ExpireAt { key, at: UnixMs(1_700_000_000_000) },
        Effect::Persist { key },
        Effect::SetClock { key, clock: 0xff_ffff },
        Effect::FlushDb,
        Effect::FlushAll,
        Effect::FunctionLoad { name: b"lib", code: b"#!lua name=lib\n" },
        Effect::FunctionDelete { name: b"lib" },
        Effect::FunctionFlush,
        Effect::IndexSet { name: b"index", definition: b"words" },
        Effect::IndexDelete { name: b"index" },
        Effect::Typed { key, kind: DataType::Json, edit: value },
        Effect::Typed { key, kind: DataType::Bloom, edit: value },
        Effect::DigestBegin { at: 1 << 40, order: 3 },
        Effect::DigestEnd { at: 0, digests: b"digests" },
        Effect::Owns { version: 1 << 40, slots: b"0-5460,10923" },
        Effect::Cut { number: 1_700_000_000_000 },
        Effect::Note { bytes: b"note" },
        Effect::Transaction { bytes: b"record" },
        Effect::Tick,
        Effect::SetGrouping { text: b"bull:*" },
        Effect::SwapDb { a: 0, b: 255 },
        Effect::SetString { key, value, expiry: Expiry::Clear },
        Effect::SetString { key, value, expiry: Expiry::Keep },
        Effect::SetString { key, value: b"", expiry: Expiry::At(UnixMs(1)) },
        Effect::Append { key, value },
        Effect::SetRange { key, offset: 1 << 40, value },
        Effect::IncrBy { key, delta: i64::MIN },
        Effect::ListPush { key, end: End::Head, values: vec![value, b""] },
        Effect::ListPush { key, end: End::Tail, values: vec![value] },
        Effect::ListPop { key, end: End::Head, count: 2 },
        Effect::ListPop { key, end: End::Tail, count: 1 },
        Effect::ListSet { key, index: 7, value },
        Effect::ListInsert { key, index: 7, value },
        Effect::ListTrim { key, start: 1, count: 3 },
        Effect::ListRemove { key, count: -2, value },
        Effect::HashSet { key, pairs: vec![b"f", value] },
        Effect::HashDelete { key, fields: vec![b"f"] },
        Effect::HashSetAndKeep { key, pairs: vec![b"f", value] },
        Effect::HashExpire { key, fields: vec![(UnixMs(1), b"f"), (UnixMs(1 << 46), b"")] },
        Effect::HashPersist { key, fields: vec![b"f"] },
        Effect::SetAdd { key, members: vec![b"a", b"b"] },
        Effect::SetRemove { key, members: vec![b"a"] },
        Effect::ZsetAdd { key, members: vec![(1.5, b"a"), (f64::NEG_INFINITY, b"b")] },
        Effect::ZsetRemove { key, members: vec![b"a"] },
    ]
    .into_iter()
    .chain(stream::samples())
    .collect()
}

#[test]
fn every_effect_round_trips_and_no_prefix_of_it_decodes() {
    for effect in samples() {
        let mut bytes = Vec::new();
        effect.encode(&mut bytes);
        assert_eq!(Effect::decode(&bytes).as_ref(), Ok(&effect));
        for cut in 0..bytes.len() {
            assert!(Effect::decode(&bytes[..cut]).is_err(), "{effect:?} cut at {cut}");
        }
        bytes.push(0);
        assert_eq!(Effect::decode(&bytes), Err(EffectError::TrailingBytes(1)));
    }
}

#[test]
fn the_key_is_read_without_the_rest() {
    for effect in samples() {
        let mut bytes = Vec::new();
        effect.encode(&mut bytes);
        let is_of_one_key = format!("{effect:?}").contains("{ key: ");
        assert_eq!(only_key(&bytes), is_of_one_key.then_some(b"key".as_slice()), "{effect:?}");
    }
}

#[test]
fn hostile_counts_are_refused_before_allocation() {
    let mut bytes = vec![tag::SET_ADD, 1, b'k'];
    put_u64(&mut bytes, u64::MAX);
    assert_eq!(Effect::decode(&bytes), Err(EffectError::Malformed));
    assert_eq!(Effect::decode(&[200]), Err(EffectError::UnknownTag(200)));
    assert_eq!(Effect::decode(&[tag::SWAP_DB, 0, 0x80, 0x02]), Err(EffectError::Malformed));
}
