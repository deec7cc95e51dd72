//! Change feeds: the logs of all shards, read as one Redis stream.
//!
//! ```text
//!   each shard's master                         the home: the master with the feed's key
//!
//!   archive --> backlog --.                      Readers -+- Window ------------> XREAD
//!   log ------------------+--> scan --> entry             `- Group -- Window ---> XREADGROUP, XACK
//!   image ----------------------------> entry   <--Question--
//!                                               ---Answer--->
//! ```
//!
//! `docs/internals/design/feeds.md` explains why no change is lost.
//!
//! Invariants
//! - Only the module `scan` does I/O, and no executor calls its blocking functions. Nothing here reads a clock or changes data.
//! - A [position](id) is all that a reader needs, so any other state may be dropped at any moment.
//! - A reader gets every entry after its position, in the order of the IDs, or a [`Gap`].

mod entry;
mod group;
pub mod id;
mod message;
mod readers;
mod scan;
mod snapshot;
mod window;

pub use entry::{Entry, held_bytes, keys_of_image, put_progress};
pub use group::Group;
pub use message::{Answer, Ask, Gap, ImageAsk, ImageState, ImageStep, Part, Question};
pub use readers::{Call, Found, ReaderId, Readers, Refusal, Viewer};
pub use scan::{Backlogs, LogState, Pushed, expiring_until, scan, scan_former};
pub use window::{Shards, Window};
