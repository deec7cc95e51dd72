//! Change feeds: the logs of all shards, read as one Redis stream.
//!
//! ```text
//!   each shard's master                         the home: the master with the feed's key
//!
//!   log --> scan --> entry (public format)      Readers -+- Window ------------> XREAD
//!                      |            <--Ask--             `- Group -- Window ---> XREADGROUP, XACK
//!                      `--------------Part-->
//! ```
//!
//! `docs/internals/design/feeds.md` explains why no change is lost.
//!
//! Invariants
//! - Only [`scan`] does I/O, and no executor calls that function. Nothing here reads a clock or changes data.
//! - A [position](id) is all that a reader needs, so any other state may be dropped at any moment.
//! - A reader gets every entry after its position, in the order of the IDs, or a [`Gap`].

mod entry;
mod group;
pub mod id;
mod message;
mod readers;
mod scan;
mod window;

pub use entry::{Entry, held_bytes, put_progress};
pub use group::Group;
pub use message::{Ask, Gap, Part};
pub use readers::{Call, Found, ReaderId, Readers, Refusal};
pub use scan::{LogState, scan};
pub use window::Window;
