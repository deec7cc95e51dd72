//! A copy of an image, made while it is loaded: the first checkpoint of the log.
//!
//! ```text
//!   loader's thread --Tee: read--> pieces to the decoders
//!                       `-- the same bytes, bounded --> a thread: write, sync every 32 MiB -> fsync -> outcome
//! ```
//!
//! So the bytes that are kept are those that were loaded, whoever replaces the file meanwhile, and nothing has to be
//! written a second time.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Take, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};

/// Buffers that wait for the disk: 4 MiB of pieces.
const BUFFERS_MAX: usize = 16;
/// Bytes written between two syncs, so that the last one is short.
const UNSYNCED_BYTES_MAX: usize = 32 << 20;
/// The data is for the user that the node runs as.
const FILE_MODE: u32 = 0o600;

/// Reads a file, and lets what was read be written elsewhere.
#[derive(Debug)]
pub(super) struct Tee {
    file: Take<File>,
    copy: Sender<Vec<u8>>,
}

impl Read for Tee {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        if count > 0 {
            // A writer that failed says why when it is asked for the outcome.
            let _ = self.copy.send(buffer[..count].to_vec());
        }
        Ok(count)
    }
}

/// The other end: the file that is being written.
#[derive(Debug)]
pub(super) struct Copying {
    outcome: Receiver<io::Result<()>>,
}

impl Copying {
    /// What is read of `file` through the tee will be in `path`; the file is complete once the tee is dropped.
    pub(super) fn start(file: Take<File>, path: &Path) -> io::Result<(Tee, Copying)> {
        let mut options = OpenOptions::new();
        let to = options.write(true).create(true).truncate(true).mode(FILE_MODE).open(path)?;
        Copying::between(file, to)
    }

    fn between(file: Take<File>, to: File) -> io::Result<(Tee, Copying)> {
        let (copy, buffers) = bounded(BUFFERS_MAX);
        let (report, outcome) = bounded(1);
        thread::Builder::new().name("import-copy".to_owned()).spawn(move || {
            // Nobody may be left to ask.
            let _ = report.send(write(to, &buffers));
            drop(buffers);
            store::memory::settle();
        })?;
        Ok((Tee { file, copy }, Copying { outcome }))
    }

    /// Whether all of it is on disk; `None`: not within `wait`.
    pub(super) fn outcome(&self, wait: Duration) -> Option<io::Result<()>> {
        match self.outcome.recv_timeout(wait) {
            Ok(outcome) => Some(outcome),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => {
                unreachable!("the thread reports before it ends")
            }
        }
    }
}

fn write(mut to: File, buffers: &Receiver<Vec<u8>>) -> io::Result<()> {
    let mut unsynced = 0;
    for buffer in buffers {
        to.write_all(&buffer)?;
        unsynced += buffer.len();
        if unsynced >= UNSYNCED_BYTES_MAX {
            to.sync_data()?;
            unsynced = 0;
        }
    }
    to.sync_all()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn what_was_read_is_what_is_kept() {
        let directory = tempfile::tempdir().unwrap();
        let (from, to) = (directory.path().join("from"), directory.path().join("to"));
        let bytes: Vec<u8> = (0..1_000_000u32).map(|number| number.to_le_bytes()[1]).collect();
        fs::write(&from, &bytes).unwrap();
        fs::write(&to, b"a leftover").unwrap();
        let (mut tee, copying) =
            Copying::start(File::open(&from).unwrap().take(u64::MAX), &to).unwrap();
        // Another file of that name is not the one that is being read.
        fs::remove_file(&from).unwrap();
        fs::write(&from, b"another").unwrap();
        let mut read = Vec::new();
        tee.read_to_end(&mut read).unwrap();
        drop(tee);
        let outcome = std::iter::repeat_with(|| copying.outcome(Duration::from_secs(1)));
        outcome.flatten().next().unwrap().unwrap();
        assert!(read == bytes && fs::read(&to).unwrap() == bytes);
    }

    #[test]
    fn a_disk_that_refuses_is_told_and_does_not_stop_the_reader() {
        let directory = tempfile::tempdir().unwrap();
        let from = directory.path().join("from");
        fs::write(&from, vec![b'x'; 100_000]).unwrap();
        let read_only = || File::open(&from).unwrap();
        let (mut tee, copying) = Copying::between(read_only().take(u64::MAX), read_only()).unwrap();
        let mut sip = [0; 100];
        for _ in 0..1000 {
            assert_eq!(tee.read(&mut sip).unwrap(), 100);
        }
        drop(tee);
        let outcome = std::iter::repeat_with(|| copying.outcome(Duration::from_secs(1)));
        let error = outcome.flatten().next().unwrap().unwrap_err();
        assert_eq!(error.raw_os_error(), Some(9), "EBADF: {error}");
    }
}
