//! A map of nodes or proxies, with indexes by host and by instance.
//!
//! Each mutable access drops the indexes, and the next look-up builds them again. So no command can leave an index outdated.
//! The indexes are not stored, and not compared.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, OnceLock};

use base::{NodeId, ProxyId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::placement::model::Proxy;
use crate::state::Node;

/// The IDs of the rows, by the value of one column. Copies of a table share the index.
type Index<Id> = OnceLock<Arc<BTreeMap<String, Vec<Id>>>>;

/// Rows by their ID.
#[derive(Clone)]
pub struct Table<Id, Row> {
    rows: BTreeMap<Id, Row>,
    by_host: Index<Id>,
    by_instance: Index<Id>,
}

impl Table<NodeId, Node> {
    pub(super) fn on(&self, host: &str) -> impl Iterator<Item = &Node> {
        self.select(&self.by_host, |node| &node.host, host)
    }
}

impl Table<ProxyId, Proxy> {
    pub(super) fn on(&self, host: &str) -> impl Iterator<Item = &Proxy> {
        self.select(&self.by_host, |proxy| &proxy.host, host)
    }

    pub(super) fn of(&self, instance: &str) -> impl Iterator<Item = &Proxy> {
        self.select(&self.by_instance, |proxy| &proxy.instance, instance)
    }
}

impl<Id: Copy + Ord, Row> Table<Id, Row> {
    /// The rows whose `column` has this value, in the order of their IDs.
    fn select<'a>(
        &'a self,
        index: &'a Index<Id>,
        column: fn(&Row) -> &String,
        value: &str,
    ) -> impl Iterator<Item = &'a Row> {
        let index = index.get_or_init(|| {
            let mut ids = BTreeMap::<&String, Vec<Id>>::new();
            self.rows.iter().for_each(|(id, row)| ids.entry(column(row)).or_default().push(*id));
            Arc::new(ids.into_iter().map(|(value, ids)| (value.clone(), ids)).collect())
        });
        index.get(value).into_iter().flatten().map(move |id| &self.rows[id])
    }
}

impl<Id, Row> From<BTreeMap<Id, Row>> for Table<Id, Row> {
    fn from(rows: BTreeMap<Id, Row>) -> Self {
        Table { rows, by_host: OnceLock::new(), by_instance: OnceLock::new() }
    }
}

impl<Id, Row> Default for Table<Id, Row> {
    fn default() -> Self {
        BTreeMap::new().into()
    }
}

impl<Id, Row> Deref for Table<Id, Row> {
    type Target = BTreeMap<Id, Row>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl<Id, Row> DerefMut for Table<Id, Row> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        (self.by_host, self.by_instance) = (OnceLock::new(), OnceLock::new());
        &mut self.rows
    }
}

impl<Id: PartialEq, Row: PartialEq> PartialEq for Table<Id, Row> {
    fn eq(&self, other: &Self) -> bool {
        self.rows == other.rows
    }
}

impl<Id: Eq, Row: Eq> Eq for Table<Id, Row> {}

impl<Id: fmt::Debug, Row: fmt::Debug> fmt::Debug for Table<Id, Row> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rows.fmt(f)
    }
}

impl<Id: Serialize, Row: Serialize> Serialize for Table<Id, Row> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.rows.serialize(serializer)
    }
}

impl<'de, Id: Deserialize<'de> + Ord, Row: Deserialize<'de>> Deserialize<'de> for Table<Id, Row> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<Id, Row>::deserialize(deserializer).map(Table::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn look_ups_follow_each_change_and_leave_copies_alone() {
        let mut table = Table::<ProxyId, Proxy>::default();
        for (id, instance, host) in [(3, "shop", "a"), (1, "shop", "b"), (2, "cache", "a")] {
            let (id, instance, host) = (ProxyId(id), instance.to_owned(), host.to_owned());
            table.insert(id, Proxy { id, instance, host, serves: true, rank: None });
        }
        let found = |table: &Table<ProxyId, Proxy>| {
            let on_a = Vec::from_iter(table.on("a").map(|proxy| proxy.id.0));
            (on_a, Vec::from_iter(table.of("shop").map(|proxy| proxy.id.0)))
        };
        assert_eq!(found(&table), (vec![2, 3], vec![1, 3]));
        let copy = table.clone();
        table.get_mut(&ProxyId(1)).expect("inserted above").host = "a".to_owned();
        table.remove(&ProxyId(3));
        assert_eq!(found(&table), (vec![1, 2], vec![1]));
        assert_eq!(found(&copy), (vec![2, 3], vec![1, 3]));
    }
}
