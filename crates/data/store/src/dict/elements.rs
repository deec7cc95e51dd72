//! Loading elements of a large collection ahead, before a command looks them up by name.

use super::{Bytes, Pair, Scored, Table};
use crate::value::Value;

/// The fields or members of a large collection.
#[derive(Clone, Copy, Debug)]
pub enum Elements<'a> {
    Hash(&'a Table<Pair>),
    Set(&'a Table<Bytes>),
    Zset(&'a Table<Scored>),
}

impl<'a> Elements<'a> {
    /// `None`: the collection is small and in one piece, or its elements have no names.
    #[inline]
    pub fn of(value: Value<'a>) -> Option<Elements<'a>> {
        match value {
            Value::Hash(hash) => hash.table().map(Elements::Hash),
            Value::Set(set) => set.table().map(Elements::Set),
            Value::Zset(zset) => zset.table().map(Elements::Zset),
            Value::String(_) | Value::List(_) | Value::Stream(_) | Value::Typed(_) => None,
        }
    }

    /// Stage one of a prefetch: the bucket of the element whose name has this hash.
    #[inline]
    pub fn prefetch(self, hash: u64) {
        match self {
            Elements::Hash(table) => table.prefetch(hash),
            Elements::Set(table) => table.prefetch(hash),
            Elements::Zset(table) => table.prefetch(hash),
        }
    }

    /// Stage two, once the bucket has come: the element.
    #[inline]
    pub fn prefetch_item(self, hash: u64) {
        match self {
            Elements::Hash(table) => table.prefetch_items(hash),
            Elements::Set(table) => table.prefetch_items(hash),
            Elements::Zset(table) => table.prefetch_items(hash),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dict::hash_of;
    use crate::{Hash, List, Set, Thresholds, Zset};

    #[test]
    fn only_large_collections_are_loaded_ahead() {
        let limits = Thresholds::default();
        let (mut hash, mut set, mut zset) = (Hash::new(), Set::new(), Zset::new());
        for count in [1, 2_000] {
            for number in 0..count {
                let name = format!("name:{number}");
                hash.set(name.as_bytes(), b"value", &limits);
                set.add(name.as_bytes(), &limits);
                zset.add(f64::from(number), name.as_bytes(), &limits);
            }
            for value in [Value::Hash(&hash), Value::Set(&set), Value::Zset(&zset)] {
                let elements = Elements::of(value);
                assert_eq!(elements.is_some(), count > 1, "{} of {count}", value.kind().name());
                let Some(elements) = elements else { continue };
                for name in [b"name:7".as_slice(), b"missing"] {
                    elements.prefetch(hash_of(name));
                    elements.prefetch_item(hash_of(name));
                }
            }
        }
        assert!(Elements::of(Value::List(&List::new())).is_none());
    }
}
