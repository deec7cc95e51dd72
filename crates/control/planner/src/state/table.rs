//! A map whose copies share their rows, so that a copy of the state costs little in a fleet.
//!
//! The first change of a copy duplicates the pointers to all rows, and the one row that changes.
//!
//! Nodes and proxies have indexes by host and by instance. Each change drops the indexes, and the next look-up builds them again.
//! So no command can leave an index outdated. The indexes are not stored, and not compared.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The keys of the rows, by the value of one column.
type Index<Key> = OnceLock<BTreeMap<String, Vec<Key>>>;

#[cfg(debug_assertions)]
thread_local! {
    static ROWS_READ: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// How many rows of all tables this thread has read. Tests use the count to see that a cost does not grow with the cluster.
#[cfg(debug_assertions)]
pub fn rows_read() -> u64 {
    ROWS_READ.get()
}

fn read<Row>(row: &Arc<Row>) -> &Row {
    #[cfg(debug_assertions)]
    ROWS_READ.set(ROWS_READ.get() + 1);
    row
}

/// Rows by their key. The methods are those of a `BTreeMap`.
pub struct Table<Key, Row>(Arc<Shared<Key, Row>>);

struct Shared<Key, Row> {
    rows: BTreeMap<Key, Arc<Row>>,
    by_host: Index<Key>,
    by_instance: Index<Key>,
}

/// A row that can be looked up by its host.
pub(super) trait OnHost {
    fn host(&self) -> &String;
}

/// A row that can be looked up by its instance.
pub(super) trait OfInstance {
    fn instance(&self) -> &String;
}

impl<Key: Clone + Ord, Row: Clone> Table<Key, Row> {
    pub(super) fn on(&self, host: &str) -> impl Iterator<Item = &Row>
    where
        Row: OnHost,
    {
        self.select(&self.0.by_host, Row::host, host)
    }

    pub(super) fn of(&self, instance: &str) -> impl Iterator<Item = &Row>
    where
        Row: OfInstance,
    {
        self.select(&self.0.by_instance, Row::instance, instance)
    }

    pub fn len(&self) -> usize {
        self.0.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.rows.is_empty()
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        Key: Borrow<Q>,
    {
        self.0.rows.contains_key(key)
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&Row>
    where
        Key: Borrow<Q>,
    {
        self.0.rows.get(key).map(read)
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&Key, &Row)> + Clone {
        self.0.rows.iter().map(|(key, row)| (key, read(row)))
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &Key> + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &Row> + Clone {
        self.0.rows.values().map(read)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut Row>
    where
        Key: Borrow<Q>,
    {
        self.rows_mut().get_mut(key).map(Arc::make_mut)
    }

    pub fn get_or_default(&mut self, key: Key) -> &mut Row
    where
        Row: Default,
    {
        Arc::make_mut(self.rows_mut().entry(key).or_default())
    }

    /// Duplicates every row.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Row> {
        self.rows_mut().values_mut().map(Arc::make_mut)
    }

    pub fn insert(&mut self, key: Key, row: Row) {
        self.rows_mut().insert(key, Arc::new(row));
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<Row>
    where
        Key: Borrow<Q>,
    {
        self.rows_mut().remove(key).map(Arc::unwrap_or_clone)
    }

    pub fn retain(&mut self, mut is_kept: impl FnMut(&Key, &Row) -> bool) {
        self.rows_mut().retain(|key, row| is_kept(key, row));
    }

    /// Removes the rows that match, and returns them.
    pub(crate) fn extract(&mut self, matches: impl Fn(&Row) -> bool) -> Vec<Row> {
        let rows = self.rows_mut().extract_if(.., |_, row| matches(row));
        rows.map(|(_, row)| Arc::unwrap_or_clone(row)).collect()
    }

    /// The rows that this table does not share with `other`, which is an earlier or a later copy.
    pub(crate) fn unshared<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (&'a Key, &'a Row)> {
        let count = if Arc::ptr_eq(&self.0, &other.0) { 0 } else { self.len() };
        let mut theirs = other.0.rows.iter().peekable();
        let own = self.0.rows.iter().take(count).filter(move |(key, row)| {
            while theirs.next_if(|(other, _)| other < key).is_some() {}
            !theirs.peek().is_some_and(|(_, other)| Arc::ptr_eq(row, other))
        });
        own.map(|(key, row)| (key, &**row))
    }

    fn rows_mut(&mut self) -> &mut BTreeMap<Key, Arc<Row>> {
        if Arc::get_mut(&mut self.0).is_none() {
            *self = Table::of_rows(self.0.rows.clone());
        }
        let own = Arc::get_mut(&mut self.0).expect("no copy shares the table any more");
        (own.by_host, own.by_instance) = (OnceLock::new(), OnceLock::new());
        &mut own.rows
    }

    /// The rows whose `column` has this value, in the order of their keys.
    fn select<'a>(
        &'a self,
        index: &'a Index<Key>,
        column: fn(&Row) -> &String,
        value: &str,
    ) -> impl Iterator<Item = &'a Row> {
        let index = index.get_or_init(|| {
            let mut keys = BTreeMap::<&String, Vec<Key>>::new();
            self.iter()
                .for_each(|(key, row)| keys.entry(column(row)).or_default().push(key.clone()));
            keys.into_iter().map(|(value, keys)| (value.clone(), keys)).collect()
        });
        index.get(value).into_iter().flatten().map(move |key| &self[key])
    }
}

impl<Key, Row> Table<Key, Row> {
    fn of_rows(rows: BTreeMap<Key, Arc<Row>>) -> Self {
        Table(Arc::new(Shared { rows, by_host: OnceLock::new(), by_instance: OnceLock::new() }))
    }
}

impl<Key: Ord + Borrow<Q>, Q: Ord + ?Sized, Row> std::ops::Index<&Q> for Table<Key, Row> {
    type Output = Row;

    fn index(&self, key: &Q) -> &Row {
        read(&self.0.rows[key])
    }
}

impl<Key: Ord, Row> FromIterator<(Key, Row)> for Table<Key, Row> {
    fn from_iter<I: IntoIterator<Item = (Key, Row)>>(rows: I) -> Self {
        Table::of_rows(rows.into_iter().map(|(key, row)| (key, Arc::new(row))).collect())
    }
}

impl<Key: Clone + Ord, Row: Clone> Extend<(Key, Row)> for Table<Key, Row> {
    fn extend<I: IntoIterator<Item = (Key, Row)>>(&mut self, rows: I) {
        rows.into_iter().for_each(|(key, row)| self.insert(key, row));
    }
}

impl<Key, Row> Clone for Table<Key, Row> {
    fn clone(&self) -> Self {
        Table(Arc::clone(&self.0))
    }
}

impl<Key, Row> Default for Table<Key, Row> {
    fn default() -> Self {
        Table::of_rows(BTreeMap::new())
    }
}

impl<Key: PartialEq, Row: Eq> PartialEq for Table<Key, Row> {
    fn eq(&self, other: &Self) -> bool {
        self.0.rows == other.0.rows
    }
}

impl<Key: Eq, Row: Eq> Eq for Table<Key, Row> {}

impl<Key: fmt::Debug, Row: fmt::Debug> fmt::Debug for Table<Key, Row> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.rows.fmt(f)
    }
}

impl<Key: Serialize, Row: Serialize> Serialize for Table<Key, Row> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.rows.iter().map(|(key, row)| (key, &**row)))
    }
}

impl<'de, Key: Deserialize<'de> + Ord, Row: Deserialize<'de>> Deserialize<'de> for Table<Key, Row> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<Key, Row>::deserialize(deserializer).map(Table::from_iter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl OnHost for String {
        fn host(&self) -> &String {
            self
        }
    }

    #[test]
    fn look_ups_follow_each_change_and_leave_copies_alone() {
        let rows = [(3, "a"), (1, "b"), (2, "a")];
        let mut table = Table::from_iter(rows.map(|(id, host)| (id, host.to_owned())));
        let found = |table: &Table<u8, String>| ["a", "b"].map(|host| table.on(host).count());
        assert_eq!(found(&table), [2, 1]);
        let copy = table.clone();
        assert_eq!(table.unshared(&copy).count(), 0);
        *table.get_mut(&1).expect("inserted above") = "a".to_owned();
        table.remove(&3);
        assert_eq!((found(&table), found(&copy)), ([2, 0], [2, 1]));
        let unshared = |of: &Table<_, _>, other| Vec::from_iter(of.unshared(other).map(|it| *it.0));
        assert_eq!((unshared(&table, &copy), unshared(&copy, &table)), (vec![1], vec![1, 3]));
    }
}
