//! Processes that move data: archives, backups, restores, migrations, and links to other regions.

pub(crate) mod companions;
pub(crate) mod transfers;
