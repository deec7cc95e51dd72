//! Commands for restores, the recycle bin and lost shards.

pub(crate) mod recovery;
pub(crate) mod recycle_bin;
pub(crate) mod replacement;
