//! Keeps the keys of one side of a migration equal to those of the other side: `pollux transfer --migration`.
//!
//! ```text
//!   sending side --PSYNC or events--> feed --names of changed keys--> backlog --.
//!        |                                            scan --names of all keys--+--> copier --commands--> receiving side
//!        '-----------------------------present values---------------------------'
//! ```
//!
//! A side is the old server or the instance. Each may have any number of masters.
//! `docs/design/migration.md` explains the design.
//!
//! Invariants
//! - A key is copied by its present value, never by replaying a command. So copying a key twice is harmless.
//! - Every key whose value differs between the sides will be copied: the backlog lists the key, a running scan has yet to
//!   reach the key, or a feed reports the key after the backlog's position.
//! - When a feed may have missed a change, all keys are scanned again.

mod backlog;
mod changes;
mod context;
mod copier;
mod feed;
mod fence;
mod libraries;
mod process;
mod read;
mod scan;
mod server;
mod session;
mod side;
mod survey;
mod value;

pub use process::run_migration;
pub(crate) use survey::survey;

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

impl From<String> for Halt {
    fn from(why: String) -> Halt {
        Halt::Failed(why)
    }
}
