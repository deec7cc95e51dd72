//! The protocol of the proxies' cache for hot keys (docs/internals/design/proxy-cache.md).
//!
//! ```text
//!   Heat      at a proxy: which reads are frequent
//!   Cache     at a proxy: the replies, and until when they may be used
//!   Holders   at a master: which proxies cache which keys, and whether replies must wait for these proxies
//! ```
//!
//! Everything here is pure: time is passed in. Nodes, proxies and the simulation run the same code.

mod heat;
mod holders;
mod message;
mod replies;

use std::time::Duration;

pub use heat::Heat;
pub use holders::Holders;
pub use message::{Notice, Request, Ticket};
pub use replies::{Cache, Lookup};

/// How long a proxy may use its cache without news from the master. Masters of all versions wait this long for the leases of
/// their predecessors, so the value must never grow.
pub const LEASE: Duration = Duration::from_millis(50);
/// Longer keys are not cached (bytes).
pub const KEY_BYTES_MAX: usize = 256;

type Map<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;
