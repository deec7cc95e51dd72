//! One bit of a value changed behind everybody's back, as a cosmic ray would: to see that it is found.

use store::{StringRef, Value};
use wire::effect::{Effect, Expiry};
use wire::listpack::{Element, TextBuffer};
use wire::resp::reply::ErrorReply;

use crate::data::keyspace::Keyspace;

const NO_KEY: ErrorReply = ErrorReply::new("ERR no such key");
const NO_BIT: ErrorReply = ErrorReply::new("ERR the value has no bit that could be flipped");

/// Flips the lowest bit of a value's last byte: of the string, the first element of the list, the value of some field,
/// some member, the score of the first member. Neither the log nor a replica nor a counter hears of it.
pub(crate) fn flip_bit(keys: &mut Keyspace, db: u16, key: &[u8]) -> Result<(), ErrorReply> {
    let is_there = db < keys.databases();
    let entry = is_there.then(|| keys.store().db(db).get(key)).flatten().ok_or(NO_KEY)?;
    let (old, new, score);
    let effects = match entry.value() {
        Value::String(string) => {
            new = flipped(text_of(string))?;
            vec![Effect::SetString { key, value: &new, expiry: Expiry::Keep }]
        }
        Value::List(list) => {
            new = flipped(text(list.iter().next()))?;
            vec![Effect::ListSet { key, index: 0, value: &new }]
        }
        Value::Hash(hash) => {
            let (field, value) = hash.iter().next().ok_or(NO_BIT)?;
            (old, new) = (text(Some(field)), flipped(text(Some(value)))?);
            vec![Effect::HashSetAndKeep { key, pairs: vec![&old, &new] }]
        }
        Value::Set(set) => {
            old = text(set.iter().next());
            new = flipped(old.clone())?;
            let members = vec![&*new];
            vec![Effect::SetAdd { key, members }, Effect::SetRemove { key, members: vec![&old] }]
        }
        Value::Zset(zset) => {
            let (of, member) = zset.iter().next().ok_or(NO_BIT)?;
            (old, score) = (text(Some(member)), f64::from_bits(of.to_bits() ^ 1));
            if !score.is_finite() {
                return Err(NO_BIT);
            }
            vec![Effect::ZsetAdd { key, members: vec![(score, &old)] }]
        }
        Value::Stream(_) | Value::Typed(_) => return Err(NO_BIT),
    };
    for effect in effects {
        keys.store_mut().apply(db, &effect).expect("it fits what is there");
    }
    Ok(())
}

fn text(element: Option<Element<'_>>) -> Vec<u8> {
    element.map(|element| element.text(&mut TextBuffer::default()).to_vec()).unwrap_or_default()
}

fn text_of(string: StringRef<'_>) -> Vec<u8> {
    string.text(&mut itoa::Buffer::new()).to_vec()
}

fn flipped(mut bytes: Vec<u8>) -> Result<Vec<u8>, ErrorReply> {
    *bytes.last_mut().ok_or(NO_BIT)? ^= 1;
    Ok(bytes)
}
