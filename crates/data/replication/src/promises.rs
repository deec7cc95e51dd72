//! The promises that this node has given to masters, for its executor and the threads of its links; see
//! [`mastership::promises`].
//!
//! Invariant: a promise outlives the process that gave it. A file says how long the longest one is, and the next
//! process waits for that time.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use base::{Epoch, Tick};
use mastership::Promises;

/// In the node's directory while there are promises; holds the length of the longest, ms.
const FILE: &str = "promise";
/// The longest possible promise, ms. It is assumed if the file cannot be read.
const MS_MAX: u64 = 600_000;
/// The file is removed this long after the last promise has ended, ms.
const FORGET_AFTER_MS: u64 = 5_000;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// See the module.
#[derive(Debug)]
pub struct KeptPromises {
    promises: Mutex<Promises>,
    /// What the file says; 0: there is none. Locked while the file is written, so the executor never waits for it.
    on_disk_ms: Mutex<u64>,
    file: PathBuf,
}

impl KeptPromises {
    /// Reads the file of an earlier process. Its longest promise counts from now on.
    pub fn recall(directory: &Path, now: Tick) -> KeptPromises {
        let file = directory.join(FILE);
        let ms = match fs::read_to_string(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            found => found.ok().and_then(|text| text.trim().parse().ok()).unwrap_or(MS_MAX),
        };
        let ms = ms.min(MS_MAX);
        if ms > 0 {
            tracing::info!(ms, "may have promised not to lead before it was started");
        }
        let promises = Promises::recall(ms, now);
        KeptPromises { promises: Mutex::new(promises), on_disk_ms: Mutex::new(ms), file }
    }

    /// See [`Promises::give`]. The first one waits for the disk, so only link threads call it.
    pub(crate) fn give(&self, epoch: Epoch, ttl_ms: u64, now: Tick) -> io::Result<bool> {
        if ttl_ms > MS_MAX {
            return Ok(false);
        }
        let mut on_disk_ms = lock(&self.on_disk_ms);
        // Otherwise a link that ends late would leave a file that nothing removes.
        if !lock(&self.promises).would_give(epoch) {
            return Ok(false);
        }
        if *on_disk_ms < ttl_ms {
            self.write(ttl_ms)?;
            *on_disk_ms = ttl_ms;
            tracing::info!(%epoch, "the config servers are silent: promised not to replace the master");
        }
        Ok(lock(&self.promises).give(epoch, ttl_ms, now))
    }

    fn write(&self, ttl_ms: u64) -> io::Result<()> {
        base::file::replace(&self.file, format!("{ttl_ms}\n").as_bytes())
    }

    /// Removes the file some time after the last promise has ended. Only link threads call it.
    pub(crate) fn forget(&self, now: Tick) {
        self.forget_after(FORGET_AFTER_MS, now);
    }

    /// Removes the file when this node becomes the master: its promises are over, and there is no link that would do
    /// it. A thread does, as that waits for the disk.
    pub fn settle(self: &Arc<KeptPromises>, now: Tick) {
        if self.on_disk_ms.try_lock().is_ok_and(|ms| *ms == 0) {
            return;
        }
        let promises = Arc::clone(self);
        let forget = move || promises.forget_after(0, now);
        if let Err(error) = thread::Builder::new().name("promise".to_owned()).spawn(forget) {
            tracing::debug!(%error, "the file of promises stays");
        }
    }

    /// Removes the file if the last promise ended at least `ms` ago.
    fn forget_after(&self, ms: u64, now: Tick) {
        let mut on_disk_ms = lock(&self.on_disk_ms);
        // There may be a new promise since the call was planned.
        if *on_disk_ms == 0 || now < lock(&self.promises).until().plus_ms(ms) {
            return;
        }
        match fs::remove_file(&self.file) {
            Ok(()) => *on_disk_ms = 0,
            // Harmless: the next start waits longer than it must.
            Err(error) => tracing::debug!(%error, "the file of promises stays"),
        }
    }

    /// See [`Promises::may_lead`].
    pub fn may_lead(&self, epoch: Epoch, now: Tick) -> bool {
        lock(&self.promises).may_lead(epoch, now)
    }

    pub fn ms_left(&self, now: Tick) -> u64 {
        lock(&self.promises).ms_left(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Tick {
        Tick(0).plus_ms(ms)
    }

    #[test]
    fn who_leads_keeps_no_file_of_what_is_over() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(FILE);
        let promises = Arc::new(KeptPromises::recall(dir.path(), at(0)));
        assert!(promises.give(Epoch(1), 60_000, at(0)).unwrap());
        promises.forget_after(0, at(0));
        assert!(file.exists(), "it still binds");
        assert!(!promises.may_lead(Epoch(2), at(0)));
        promises.forget_after(0, at(61_000));
        assert!(!file.exists());
        // A link of before that ends late.
        assert!(!promises.give(Epoch(1), 60_000, at(0)).unwrap());
        assert!(!file.exists());
        promises.settle(at(0));
    }

    #[test]
    fn a_promise_outlives_its_process() {
        let dir = tempfile::tempdir().unwrap();
        let promises = KeptPromises::recall(dir.path(), at(0));
        assert!(promises.may_lead(Epoch(1), at(0)));
        assert!(promises.give(Epoch(1), 3000, at(0)).unwrap());
        drop(promises);
        let next = KeptPromises::recall(dir.path(), at(100));
        assert!(!next.may_lead(Epoch(2), at(3129)));
        assert!(next.may_lead(Epoch(2), at(3130)));
        next.forget(at(8129));
        assert!(dir.path().join(FILE).exists());
        next.forget(at(8130));
        assert!(KeptPromises::recall(dir.path(), at(0)).may_lead(Epoch(2), at(0)));
        // One that says nothing is taken for the worst.
        fs::write(dir.path().join(FILE), "").unwrap();
        assert_eq!(KeptPromises::recall(dir.path(), at(0)).ms_left(at(0)), MS_MAX + MS_MAX / 100);
    }
}
