//! Replaces a file as a whole: after a crash it has the old content or the new one, never a part.
//!
//! ```text
//!   bytes --> <path>.tmp --fsync, rename--> <path> --> fsync of the directory
//! ```
//!
//! A crash may leave the temporary file behind; the next call replaces it.
//!
//! [`remove`] takes away a file that may be gone already.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Frees the synced pages of a file in the page cache, because no reader needs them soon. The next write then reuses those pages.
pub fn uncache(file: &File) {
    // Only advice: without it the kernel frees the pages when memory is short.
    _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
}

/// Replaces the file at `path`, or creates it. Only this user may read it (mode 0600). It is durable when this returns.
///
/// Two calls at once for the same path would share the temporary file: callers must prevent that.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_with(path, bytes, None)
}

/// Like [`replace`], but a file that exists keeps its permissions.
pub fn rewrite(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let permissions = fs::metadata(path).ok().map(|old| old.permissions());
    replace_with(path, bytes, permissions)
}

/// Whether a file system or a file server puts an entry of this name into a new volume. A directory with only such entries is empty.
pub fn is_of_file_system(name: &std::ffi::OsStr) -> bool {
    const NAMES: [&str; 14] = [
        "lost+found",
        ".snapshot",
        "~snapshot",
        "#snapshot",
        ".snapshots",
        ".snap",
        ".zfs",
        ".ckpt",
        ".etc",
        ".trashcan",
        "#recycle",
        "@eaDir",
        "aquota.user",
        "aquota.group",
    ];
    NAMES.iter().any(|known| name == *known)
}

/// Removes the file at `path`, if there is one.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn replace_with(path: &Path, bytes: &[u8], permissions: Option<Permissions>) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = PathBuf::from(temporary);
    write_new(&temporary, bytes, permissions)
        .and_then(|()| fs::rename(&temporary, path))
        .inspect_err(|_| {
            // The caller hears the first error. What cannot be removed is replaced by the next call.
            let _ = fs::remove_file(&temporary);
        })?;
    let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

fn write_new(path: &Path, bytes: &[u8], permissions: Option<Permissions>) -> io::Result<()> {
    // A file that is left from a crash is not written to: others may be able to read it.
    remove(path)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    if let Some(permissions) = permissions {
        file.set_permissions(permissions)?;
    }
    file.write_all(bytes)?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    fn names(directory: &Path) -> Vec<String> {
        let entries = fs::read_dir(directory).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn a_file_is_replaced_and_nothing_else_is_left() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.json");
        fs::write(directory.path().join("state.json.tmp"), "half of an earlier one").unwrap();
        for text in ["long text", "short", ""] {
            replace(&path, text.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
            assert_eq!(mode(&path), 0o600);
            assert_eq!(names(directory.path()), ["state.json"]);
        }
    }

    #[test]
    fn only_a_rewrite_keeps_permissions() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("redis.conf");
        rewrite(&path, b"new").unwrap();
        assert_eq!(mode(&path), 0o600);
        fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
        rewrite(&path, b"newer").unwrap();
        assert_eq!((fs::read(&path).unwrap(), mode(&path)), (b"newer".to_vec(), 0o640));
        replace(&path, b"secret").unwrap();
        assert_eq!(mode(&path), 0o600);
    }

    #[test]
    fn a_file_that_is_gone_can_be_removed_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.json");
        fs::write(&path, "x").unwrap();
        remove(&path).unwrap();
        assert!(!path.exists());
        remove(&path).unwrap();
        // Files only.
        remove(directory.path()).unwrap_err();
    }

    #[test]
    fn an_error_leaves_the_old_file_alone() {
        let directory = tempfile::tempdir().unwrap();
        // A directory cannot be replaced by a file.
        let path = directory.path().join("taken");
        fs::create_dir(&path).unwrap();
        replace(&path, b"x").unwrap_err();
        assert_eq!(names(directory.path()), ["taken"]);
        replace(&directory.path().join("missing/file"), b"x").unwrap_err();
    }
}
