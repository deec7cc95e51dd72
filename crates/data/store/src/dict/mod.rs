//! Hash tables and what stands in them.
//!
//! ```text
//!   Table<T> ── buckets of one cache line ── 6-byte items ──▶ Entry   (keyspace: header, key, value)
//!                                                        ├─▶ Bytes   (member of a set)
//!                                                        ├─▶ Pair    (field and value of a hash)
//!                                                        └─▶ Scored  (member and score of a sorted set)
//! ```
//!
//! The same table serves the keyspace and the large collections, so growing, scanning, random picks and
//! snapshots are solved once.

mod block;
mod elements;
mod entry;
mod hash;
mod items;
mod packed_box;
mod table;

pub use elements::Elements;
pub use entry::Entry;
pub(crate) use hash::hash_of_number;
pub use hash::{HashSeed, hash_of};
pub use items::{Bytes, Pair, Scored};
pub(crate) use packed_box::PackedBox;
pub use table::{Fixed, Item, Order, Salted, Table};
pub(crate) use table::{position_of, prefetch_line};
