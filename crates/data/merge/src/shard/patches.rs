//! The repair of a patch that a region cannot apply, because a conflicting write has replaced the value that it changes.
//!
//! ```text
//!   region A     patch ──────────▶ │                 │ ◀── miss      restatement: the whole value, with the patch's stamp ──▶
//!   region B     SET               │ cannot apply it │ ─── miss
//! ```
//!
//! So the latest write wins for the whole value, just as if each change were sent whole.
//!
//! Invariants
//! - A region writes the miss in the same atomic group as the patch, so before the mark that confirms the patch.
//!   A restatement precedes the mark that calls the patch stable. So no region settles a patch while a repair is on its way.
//! - Every region that has a patched value answers a miss, because the region that wrote the patch may be lost.
//! - A region that knows of a missed patch applies no older patch. Otherwise it would get a value that it has not restated.

use store::Place;

use super::Shard;
use super::deadlines::REWRITTEN_BYTES_MAX;
use super::local::Applier;
use super::remote::Hold;
use crate::change::Change;
use crate::host::Host;

impl Shard {
    /// Whether stamps or changes that are still on their way may have patches. Versions before 0.6.0 cannot read those.
    pub fn has_patches(&self) -> bool {
        self.progress.iter().any(|(_, progress)| progress.settled < self.patched)
    }

    /// Restates the values that these changes of another region have missed. Runs before their merge.
    ///
    /// A restatement is right at any time, and is made once. So a batch that is held gets further with each attempt.
    pub(super) fn answer_misses<'c>(
        &mut self,
        host: &mut dyn Host,
        changes: impl Iterator<Item = &'c Change<'c>>,
    ) -> Result<(), Hold> {
        let mut bytes = 0;
        for change in changes {
            let Some(missed) = change.miss() else { continue };
            if !self.table.contains(change.db, Place::of(change.key), change.key) {
                continue;
            }
            if bytes > REWRITTEN_BYTES_MAX {
                return Err(Hold::Restating);
            }
            self.repair(host, change.db, change.key, Applier::Caller, |draft| {
                bytes += draft.restate(missed);
            });
        }
        Ok(())
    }
}
