//! The log of a process that `up` or an agent started: its standard error is a file that only it holds open for long.
//!
//! The process rotates the file itself, so the log stays bounded also while nobody supervises the process.

use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use agent::process::rotate_log;

/// Pause between two looks at the size.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Keeps the file that standard error goes to below `bytes_max`, as long as this process lives.
pub(crate) fn keep_below(bytes_max: u64) {
    let watching = thread::Builder::new().name("log".into()).spawn(move || {
        loop {
            if let Some(path) = path()
                && let Err(error) = rotate_log(&path, bytes_max)
            {
                tracing::debug!(%error, "the log is not rotated");
            }
            thread::sleep(LOOK_EVERY);
        }
    });
    if let Err(error) = watching {
        tracing::warn!(%error, "the log is not rotated");
    }
}

/// The file that standard error goes to; `None`: it is no file.
fn path() -> Option<PathBuf> {
    const STANDARD_ERROR: &str = "/proc/self/fd/2";
    let is_file = fs::metadata(STANDARD_ERROR).is_ok_and(|meta| meta.is_file());
    fs::read_link(STANDARD_ERROR).ok().filter(|_| is_file)
}
