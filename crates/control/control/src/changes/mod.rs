//! Checks and commits of changes, for requests and for operations.

pub(crate) mod commit;
pub(crate) mod consequences;
pub(crate) mod facts;
pub(crate) mod fit;
pub(crate) mod free;
