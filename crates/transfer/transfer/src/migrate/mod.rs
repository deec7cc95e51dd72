//! Keeps the keys of one side of a migration equal to those of the other side: `pollux transfer --migration`.
//!
//! ```text
//!   sending side --PSYNC--> feed --snapshot, then commands--> replay ---------------> receiving side
//!        |                    | keyspace events                 | keys in doubt              ^
//!        |                    '----------> backlog <------------'                            |
//!        |                                    | names, also from a scan                      |
//!        '----------present values--------> copier ------------------------------------------'
//! ```
//!
//! A side is the source or the instance. Each may have any number of masters.
//! An import is a migration into one shard, without a filter and without a way back. `mirror` takes the place of its replay.
//! `docs/internals/design/migration.md` explains the design.
//!
//! Invariants
//! - Each copy equals its original at the position of the feeds, unless the backlog lists the key, or a running scan has yet
//!   to reach the key.
//! - No command is replayed twice. A key that a former process may have written is copied by value.
//! - When a feed may have missed a change, all keys are scanned again.
//! - Nothing is written while the migration is paused.

mod aside;
mod backlog;
mod changes;
mod context;
mod copier;
mod coverage;
mod definitions;
mod events;
mod feed;
mod fence;
mod indexes;
mod libraries;
mod method;
mod mirror;
mod ownership;
mod process;
mod read;
mod replay;
mod room;
mod scan;
mod server;
mod session;
mod side;
mod snapshot;
mod source;
mod survey;
mod value;
mod writes;

pub(crate) use definitions::restore_definitions;
pub use process::run_migration;
pub(crate) use survey::{survey, survey_use};

/// A database, and the name of a key.
type Key = (u16, Vec<u8>);

/// Why the present work has stopped.
#[derive(Debug)]
enum Halt {
    /// A new order has come.
    Reordered,
    /// New connections may help.
    Failed(String),
    /// A user must help.
    Refused(String),
}

impl Halt {
    fn text(self) -> Option<String> {
        match self {
            Halt::Reordered => None,
            Halt::Failed(text) | Halt::Refused(text) => Some(text),
        }
    }
}

impl From<String> for Halt {
    fn from(why: String) -> Halt {
        Halt::Failed(why)
    }
}
