//! The lead: how far the time of a shard, which its records have, is ahead of the system's clock. It is kept beside the log.
//!
//! ```text
//!   clock.state   1 <lead ms>
//! ```
//!
//! The file is written when the lead changes, which is rare. A missing or damaged file means a lead of 0.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};

/// Name of the file in a log directory.
pub const LEAD: &str = "clock.state";
const VERSION: &str = "1";

/// The lead that is kept in a log directory, ms.
pub fn read_lead(directory: &Path) -> i64 {
    let text = fs::read_to_string(directory.join(LEAD)).unwrap_or_default();
    let lead = text.strip_suffix('\n').and_then(|line| line.strip_prefix(VERSION));
    lead.and_then(|lead| lead.trim_start().parse().ok()).unwrap_or(0)
}

/// Keeps it there; blocks on the disk. Two calls at once would write the same file.
pub fn keep_lead(directory: &Path, lead_ms: i64) -> io::Result<()> {
    base::file::replace(&directory.join(LEAD), format!("{VERSION} {lead_ms}\n").as_bytes())
}

/// Writes the lead of a running log on a thread, because the executor must not wait for a disk.
#[derive(Debug)]
pub(crate) struct LeadWriter {
    directory: PathBuf,
    wanted_ms: i64,
    /// The lead that the file has when the thread has ended.
    written_ms: i64,
    thread: Option<JoinHandle<()>>,
}

impl LeadWriter {
    pub(crate) fn new(directory: &Path) -> LeadWriter {
        let lead_ms = read_lead(directory);
        let directory = directory.to_owned();
        LeadWriter { directory, wanted_ms: lead_ms, written_ms: lead_ms, thread: None }
    }

    /// Begins to write a lead that has changed. Does not begin a second write while a write runs.
    pub(crate) fn keep(&mut self, lead_ms: i64) {
        self.wanted_ms = lead_ms;
        if lead_ms == self.written_ms || !self.thread.as_ref().is_none_or(JoinHandle::is_finished) {
            return;
        }
        let directory = self.directory.clone();
        let builder = thread::Builder::new().name("log-lead".to_owned());
        match builder.spawn(move || write_or_warn(&directory, lead_ms)) {
            Ok(thread) => self.thread = Some(thread),
            Err(error) => tracing::warn!(%error, "no thread that writes {LEAD}"),
        }
        self.written_ms = lead_ms;
    }

    /// Waits for the thread, and writes the newest lead.
    pub(crate) fn finish(&mut self) {
        if let Some(thread) = self.thread.take() {
            thread.join().expect("a log thread does not panic");
        }
        if self.written_ms != self.wanted_ms {
            write_or_warn(&self.directory, self.wanted_ms);
            self.written_ms = self.wanted_ms;
        }
    }
}

fn write_or_warn(directory: &Path, lead_ms: i64) {
    if let Err(error) = keep_lead(directory, lead_ms) {
        tracing::warn!(%error, "{LEAD} cannot be written: after a restart keys may expire early or late");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lead_is_read_as_it_was_written() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        assert_eq!(read_lead(path), 0);
        for lead_ms in [86_400_000, -1_766_000_000_000, 0] {
            keep_lead(path, lead_ms).unwrap();
            assert_eq!(read_lead(path), lead_ms);
        }
        for damaged in ["", "1", "2 5\n", "1 5", "1 x\n"] {
            fs::write(path.join(LEAD), damaged).unwrap();
            assert_eq!(read_lead(path), 0, "{damaged:?}");
        }
    }
}
