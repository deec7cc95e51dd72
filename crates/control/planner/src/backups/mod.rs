//! Backups: who archives which shard, when a backup is due, what stores have, and what people should know of it. Pure.
//!
//! ```text
//!   policy, schedule ------> Order --orders--> workers --TransferReport--> SeenBackups --> End, Retry, warnings, what can be restored
//!   clock of the leader -----^
//! ```
//!
//! How the parts work together: `docs/internals/design/backup.md`.

mod archivers;
mod catalog;
mod concerns;
mod cut;
mod due;
mod last_writes;
mod leaving;
pub mod model;
mod newer_archive;
mod policy;
mod removals;
mod schedule;
mod secrets;
pub(crate) mod seen;
pub(crate) mod state;
mod window;

pub(crate) use archivers::follow_reports;
pub use archivers::needs;
pub(crate) use archivers::order;
use base::Tick;
pub use catalog::{Found, Place, complete_across_hosts, find, find_all, find_listed};
pub use concerns::status;
pub(crate) use concerns::{Topic, topics};
pub(crate) use cut::holds_shards;
pub use due::{id_now, is_made, trouble, why_unarchived};
pub use last_writes::{Archiving, LastWrites, cut_ms};
pub use leaving::{leaving_with, stores_on_hosts};
pub use policy::{changed, check_store};
pub use schedule::Schedule;
pub use seen::sharing::{Sharing, SharingTest};
pub use seen::{
    SeenBackups, has_all_until, has_op, have_workers_reported, is_list_incomplete, sharing_tests,
};

use crate::backups::model::BackupChange;
use crate::observed::Observed;
use crate::state::{Command, State};

/// The next commands for the backups of all instances.
pub(crate) fn step(desired: &State, observed: &Observed, now: Tick) -> Vec<Command> {
    if !observed.backups.is_time(now) {
        return Vec::new();
    }
    let mut notes: Vec<Command> = Vec::new();
    let mut plan: Vec<BackupChange> = Vec::new();
    for instance in desired.instances.values() {
        // One that takes the place of another has no name of its own yet, and that of a source is kept there.
        let is_kept = !instance.deleting
            && !desired.replacing.contains_key(&instance.name)
            && !desired.sources.contains_key(&instance.name);
        if is_kept {
            notes.extend(removals::note(desired, observed, instance, now).into_iter().flatten());
            notes.extend(newer_archive::leave(desired, observed, instance));
            plan.extend(due::next(desired, observed, instance, now));
            plan.extend(cut::retry(desired, observed, instance));
            plan.extend(concerns::note_late(desired, observed, instance, now));
        }
    }
    notes.into_iter().chain(plan.into_iter().map(Command::ChangeBackups)).collect()
}
