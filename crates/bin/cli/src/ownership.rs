//! Keeps the files of a directory usable by its owner, also when root runs a command there.
//!
//! A service runs as its own user, and its operator is root. A file that root creates or replaces would lock the service out.
//! So root takes the user and group of the directory first. Root keeps its capabilities: privileged ports, `--vip` and files
//! that only root may read work as before.
//!
//! The rules are in capabilities(7), "Effect of user ID changes on capabilities" and "Thread capability sets".

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use base::file::is_of_file_system;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{
    CapabilitySet, CapabilitySets, capabilities, capability_is_in_ambient_set,
    configure_capability_in_ambient_set, set_capabilities, set_keep_capabilities,
    set_thread_res_gid, set_thread_res_uid,
};

use crate::layout::shell_word;
use crate::out::say_error;

/// Without these capabilities root cannot change its user, or would lose access to its own files.
const NEEDED: CapabilitySet =
    CapabilitySet::SETUID.union(CapabilitySet::SETGID).union(CapabilitySet::DAC_OVERRIDE);
/// The search for root's files ends after this many entries, because an archive may have millions.
const ENTRIES_COUNT_MAX: usize = 10_000;

/// Prepares this process to write into `dir`. Call it before the first thread starts: Linux keeps the user for each thread.
pub(crate) fn enter(dir: &Path) -> Result<()> {
    // The command itself creates the directory, or says what is wrong with the path.
    let Ok(found) = fs::metadata(dir) else { return Ok(()) };
    if geteuid().is_root() && found.uid() != 0 {
        become_user(Uid::from_raw(found.uid()), Gid::from_raw(found.gid()))
            .with_context(|| format!("cannot become the owner of {}", dir.display()))?;
    } else if let Some(file) = file_of_root(dir) {
        let dir = shell_word(&dir.to_string_lossy());
        say_error(format_args!(
            "warning: {} belongs to root, and this user cannot read it. As root: chown -R {} {dir}",
            file.display(),
            geteuid().as_raw()
        ));
    }
    Ok(())
}

fn become_user(user: Uid, group: Gid) -> io::Result<()> {
    let held = capabilities(None)?.permitted;
    // Some sandboxes have no ambient capabilities.
    if !held.contains(NEEDED) || capability_is_in_ambient_set(CapabilitySet::SETUID).is_err() {
        return Ok(());
    }
    set_keep_capabilities(true)?;
    let changed = set_thread_res_gid(group, group, group);
    match changed.and_then(|()| set_thread_res_uid(user, user, user)) {
        // The owner does not exist in this user namespace, or the sandbox forbids the change.
        Err(Errno::INVAL | Errno::PERM) => return Ok(()),
        changed => changed?,
    }
    set_capabilities(None, CapabilitySets { effective: held, permitted: held, inheritable: held })?;
    // Child processes get only the ambient capabilities.
    for (_, capability) in held.iter_names() {
        configure_capability_in_ambient_set(capability, true)?;
    }
    Ok(())
}

/// A file below `dir` that belongs to root and that this process cannot read. Earlier releases left such files.
fn file_of_root(dir: &Path) -> Option<PathBuf> {
    if geteuid().is_root() {
        return None;
    }
    let (mut folders, mut seen) = (VecDeque::from([dir.to_owned()]), 0);
    while let Some(folder) = folders.pop_front() {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            seen += 1;
            if seen > ENTRIES_COUNT_MAX {
                return None;
            }
            let found = entry.metadata().ok().filter(|_| !is_of_file_system(&entry.file_name()));
            let (Some(found), path) = (found, entry.path()) else { continue };
            let can_read = || accessat(CWD, &path, Access::READ_OK, AtFlags::EACCESS).is_ok();
            if found.uid() == 0 && !found.is_symlink() && !can_read() {
                return Some(path);
            }
            if found.is_dir() {
                folders.push_back(path);
            }
        }
    }
    None
}
