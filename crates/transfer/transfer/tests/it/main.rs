//! Archives of logs that are written here, and what is made of them.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod backups;
mod broken;
mod cuts;
mod lost;
mod node;
mod outlet;
mod points;
mod restorable;
mod worker;
