//! The cluster's own authority, as the directory of `pollux up` knows it.
//!
//! ```text
//!   <dir>/trust/authority.json     the first one, with its key; gone as soon as all config servers have it in their directories
//!   <dir>/trust/authorities.pem    the certificates of those that are believed now: for the command line, curl and the like
//! ```

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use base::clock;
use trust::Authority;

use crate::layout::{self, Layout, TRUST_FOLDER};

/// The file with the authorities that commands on this host trust.
pub(crate) fn known_file(dir: &Path) -> Option<PathBuf> {
    // There is no agent where a config server has joined and nothing else.
    let own = layout::raft_dir(dir).join(control::CERTIFICATES_FILE);
    [public_file(dir), own].into_iter().find(|file| file.exists())
}

/// The first authority, for config servers that have none yet.
pub(crate) fn first_file(dir: &Path) -> PathBuf {
    dir.join(TRUST_FOLDER).join("authority.json")
}

/// What others may know of the authorities; the agent keeps it up to date.
pub(crate) fn public_file(dir: &Path) -> PathBuf {
    dir.join(TRUST_FOLDER).join("authorities.pem")
}

/// Makes the authority of a cluster that has none. What others may know of it is brought back if it is gone.
pub(crate) fn provide(dir: &Path, layout: &Layout) -> Result<()> {
    let own = config_dirs(dir, layout).map(|dir| dir.join(control::CERTIFICATES_FILE));
    if !public_file(dir).try_exists()?
        && let Some(own) = own.into_iter().find(|file| file.exists())
    {
        believe(dir, &fs::read_to_string(own)?)?;
    }
    if first_file(dir).try_exists()? || config_servers_with_own(dir, layout) > 0 {
        return Ok(());
    }
    let authority = Authority::create(layout.cluster, clock::unix_ms())?;
    believe(dir, &authority.certificate)?;
    Ok(base::file::replace(&first_file(dir), &serde_json::to_vec_pretty(&authority)?)?)
}

/// Writes down whom the processes of this host believe at first (PEM).
pub(crate) fn believe(dir: &Path, authorities: &str) -> Result<()> {
    let folder = dir.join(TRUST_FOLDER);
    let failed = || format!("cannot write to {}", folder.display());
    DirBuilder::new().recursive(true).mode(0o700).create(&folder).with_context(failed)?;
    base::file::replace(&public_file(dir), authorities.as_bytes()).with_context(failed)
}

/// Removes the file of the first authority when nobody needs it any more: its key lies with the config servers.
pub(crate) fn hand_over(dir: &Path, layout: &Layout) -> io::Result<()> {
    if config_servers_with_own(dir, layout) < layout.config_servers.len() {
        return Ok(());
    }
    base::file::remove(&first_file(dir))
}

fn config_dirs(dir: &Path, layout: &Layout) -> impl Iterator<Item = PathBuf> {
    (1..).take(layout.config_servers.len()).map(|id| layout::config_dir(dir, id))
}

fn config_servers_with_own(dir: &Path, layout: &Layout) -> usize {
    config_dirs(dir, layout).filter(|dir| dir.join(control::AUTHORITIES_FILE).exists()).count()
}
