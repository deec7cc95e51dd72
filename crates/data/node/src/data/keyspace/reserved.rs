//! Keys that clients may not write, because a migration or another region writes them.

use catalog::{Args, CommandSpec, Flag, Property};
use wire::resp::reply::ErrorReply;

use super::Keyspace;

const MIGRATING: ErrorReply = ErrorReply::new(
    "READONLY This key is being migrated: write to the source until `pollux migrate cutover`",
);

impl Keyspace {
    /// Whether [`Keyspace::refuse_reserved`] may refuse any write.
    #[inline]
    pub(crate) fn has_reserved_keys(&self) -> bool {
        self.is_global() || self.reservation.is_some()
    }

    /// Why a client in `db` may not begin this write. `db` is `None` if the write may run in any database.
    #[inline]
    pub(crate) fn refuse_reserved(
        &self,
        db: Option<u16>,
        spec: &CommandSpec,
        args: &Args<'_>,
    ) -> Option<ErrorReply> {
        let Some(reservation) = &self.reservation else { return self.refuse_in_region(spec, args) };
        if !reservation.is_closed || !spec.has(Flag::Write) {
            return None;
        }
        let filter = &reservation.filter;
        let spans_dbs = spec.is(Property::SpansDatabases);
        let mut has_key = filter.is_all() || spec.is(Property::ChangesAllKeys);
        // If the arguments do not say where the keys are, the command itself fails.
        let _ = catalog::keys(spec, args, |at, _| has_key |= filter.has_name(args.key(at)));
        (has_key && (spans_dbs || db.is_none_or(|db| filter.has_db(db)))).then_some(MIGRATING)
    }
}
