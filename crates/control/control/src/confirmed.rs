//! Copies the [confirmed positions](planner::mastership::confirmed) to all config servers, and to their disks.
//!
//! The leader sends them when they change. Every server also sends them once in each term, and the answer brings the
//! positions of the receiver. So a server from an older disk learns them before it can lead. An idle cluster sends and writes nothing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use planner::mastership::confirmed::Confirmed;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::consensus::{GroupId, ServerId};
use crate::controller::Controller;

/// The name of the message between config servers.
pub(crate) const MESSAGE: &str = "confirmed";
const FILE: &str = "confirmed.json";
/// The pause after each write of the file.
const SAVE_PAUSE: Duration = Duration::from_secs(1);
/// A stop does not wait longer than this for a write of the file.
const CLOSE: Duration = Duration::from_secs(1);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Stored {
    /// The positions of an earlier group do not count: with a takeover, a user has accepted their loss.
    group: Option<GroupId>,
    shards: Confirmed,
}

/// The file of the positions. Its path is locked during a write, and is `None` when the server has stopped.
#[derive(Clone, Debug)]
pub(crate) struct File(Arc<Mutex<Option<PathBuf>>>);

impl File {
    pub(crate) fn new(dir: &Path) -> File {
        File(Arc::new(Mutex::new(Some(dir.join(FILE)))))
    }

    /// A write that has begun goes on when the future is dropped.
    async fn replace(&self, stored: Stored) -> io::Result<()> {
        let path = Arc::clone(&self.0).lock_owned().await;
        let write = move || match &*path {
            Some(path) => base::file::replace(path, &serde_json::to_vec(&stored)?),
            None => Ok(()),
        };
        tokio::task::spawn_blocking(write).await?
    }

    /// Waits for a write that is under way, and ends all writing: the next server in this directory writes the same file.
    pub(crate) async fn close(&self) {
        if let Ok(mut path) = timeout(CLOSE, self.0.lock()).await {
            *path = None;
        }
    }
}

/// Reads the positions of the previous start. Without them the server relies on the other servers.
pub(crate) fn load(controller: &Controller, dir: &Path) {
    let read = || io::Result::<Stored>::Ok(serde_json::from_slice(&fs::read(dir.join(FILE))?)?);
    match read() {
        Ok(stored) if stored.group == controller.consensus.group() => {
            controller.merge_confirmed(&stored.shards);
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, "{FILE} cannot be read");
        }
        Ok(_) | Err(_) => {}
    }
}

/// Runs until the future is dropped.
pub(crate) async fn run(controller: Arc<Controller>, file: File) {
    let (newest, changes) = watch::channel(controller.confirmed());
    tokio::join!(send(&controller, newest), save(&controller, &file, changes));
}

async fn send(controller: &Controller, newest: watch::Sender<Confirmed>) {
    // By server: the term and the positions of the last exchange. `None`: an exchange is under way.
    let mut sent: BTreeMap<ServerId, Option<(u64, Confirmed)>> = BTreeMap::new();
    let mut exchanges = FuturesUnordered::new();
    let mut due = Instant::now();
    loop {
        tokio::select! {
            () = sleep_until(due) => due = Instant::now() + controller.pace().confirmed(),
            Some((id, outcome)) = exchanges.next() => {
                match outcome {
                    Some(outcome) => sent.insert(id, Some(outcome)),
                    None => sent.remove(&id),
                };
                continue;
            }
        }
        let (own, servers) = (controller.confirmed(), controller.consensus.servers());
        if *newest.borrow() != own {
            newest.send_replace(own.clone());
        }
        sent.retain(|id, _| servers.members.contains_key(id));
        let (term, leads) = (servers.term, servers.leader == Some(servers.own_id));
        let is_outdated = |last: &(u64, Confirmed)| last.0 != term || leads && last.1 != own;
        for id in servers.members.into_keys().filter(|id| *id != servers.own_id) {
            if sent.get(&id).is_none_or(|last| last.as_ref().is_some_and(is_outdated)) {
                sent.insert(id, None);
                let own = own.clone();
                exchanges.push(async move {
                    let Ok(answer) = controller.consensus.ask(id, MESSAGE, &own).await else {
                        return (id, None);
                    };
                    controller.merge_confirmed(&answer.unwrap_or_default());
                    (id, Some((term, own)))
                });
            }
        }
    }
}

async fn save(controller: &Controller, file: &File, mut changes: watch::Receiver<Confirmed>) {
    let (mut has_failed, mut saved) = (false, None);
    while has_failed || changes.changed().await.is_ok() {
        let mut shards = changes.borrow_and_update().clone();
        shards.keep_those_on_disk(&controller.consensus.state());
        let stored = Stored { group: controller.consensus.group(), shards };
        if saved.as_ref() != Some(&stored) {
            let written = file.replace(stored.clone()).await;
            if let (Err(error), false) = (&written, has_failed) {
                tracing::warn!(%error, "{FILE} is not written");
            }
            (has_failed, saved) = (written.is_err(), written.is_ok().then_some(stored));
        }
        sleep(SAVE_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn no_write_outlasts_the_close() {
        let dir = tempfile::tempdir().expect("tempdir");
        let (file, path) = (File::new(dir.path()), dir.path().join(FILE));
        let stored = || Stored { group: None, shards: Confirmed::default() };
        // Begins the write and drops the future, as the abort of a task does.
        drop(file.replace(stored()).now_or_never());
        // A paused clock stands still during a blocking task, so a slow disk causes no timeout.
        tokio::time::pause();
        file.close().await;
        fs::remove_file(&path).expect("the write has ended");
        file.replace(stored()).await.expect("nothing to write");
        assert!(!path.exists());
    }
}
