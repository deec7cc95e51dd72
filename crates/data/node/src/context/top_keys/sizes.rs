//! How many values of each type and size there are, for INFO keysizes.

use std::collections::BTreeMap;

use store::Value;

const TITLES: [&str; 5] =
    ["strings_sizes", "lists_items", "sets_items", "zsets_items", "hashes_items"];

/// The counts by database, index into `TITLES`, and number of bits in the size.
#[derive(Debug, Default)]
pub(super) struct KeySizes(BTreeMap<(u16, usize), BTreeMap<u32, u64>>);

impl KeySizes {
    pub(super) fn add(&mut self, db: u16, value: Value<'_>) {
        let (title, size) = match value {
            Value::String(text) => (0, text.len()),
            Value::List(list) => (1, list.len()),
            Value::Set(set) => (2, set.len()),
            Value::Zset(zset) => (3, zset.len()),
            Value::Hash(hash) => (4, hash.len()),
            Value::Stream(_) | Value::Typed(_) => return,
        };
        let bits = usize::BITS - size.leading_zeros();
        *self.0.entry((db, title)).or_default().entry(bits).or_default() += 1;
    }

    /// `db0_distrib_lists_items:2=1,4K=7`. Each bucket has the name of its smallest size.
    pub(super) fn lines(&self) -> Vec<String> {
        let bucket = |(bits, count): (&u32, &u64)| match bits.checked_sub(1) {
            None => format!("0={count}"),
            Some(power) => {
                let unit = ["", "K", "M", "G", "T", "P", "E"][power as usize / 10];
                format!("{}{unit}={count}", 1 << (power % 10))
            }
        };
        let lines = self.0.iter().map(|((db, title), counts)| {
            let buckets: Vec<String> = counts.iter().map(bucket).collect();
            format!("db{db}_distrib_{}:{}", TITLES[*title], buckets.join(","))
        });
        lines.collect()
    }
}
