//! Issues the ids of clients. Several proxies share one address, so an id is unique in the whole instance.
//!
//! Invariant: a client that has moved to another proxy outlives this process, so no later process issues its id again.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

use base::ProxyId;
use protocol::proxied::{CLIENT_ID_BITS, proxy_of_client};

/// The file with the greatest released id, in the directory of the proxy.
const FILE: &str = "released-client-id";

#[derive(Debug, Default)]
pub(crate) struct ClientIds {
    last: AtomicU64,
    /// Clients with ids up to this id may be at other proxies.
    released: AtomicU64,
    file: Option<PathBuf>,
}

impl ClientIds {
    pub(crate) fn open(dir: &Path, proxy: ProxyId) -> ClientIds {
        let file = dir.join(FILE);
        let stored = fs::read_to_string(&file).ok().and_then(|text| text.parse::<u64>().ok());
        let last = stored
            .filter(|id| proxy_of_client(*id) == proxy)
            .unwrap_or(u64::from(proxy.0) << CLIENT_ID_BITS);
        ClientIds { last: last.into(), released: last.into(), file: Some(file) }
    }

    /// Later clients get larger ids.
    pub(crate) fn issue(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Allows the present clients to move to other proxies. Waits for the disk.
    pub(crate) fn release(&self) -> io::Result<()> {
        let last = self.last.load(Ordering::Relaxed);
        if let Some(file) = self.file.as_ref().filter(|_| self.is_bound(last)) {
            base::file::replace(file, last.to_string().as_bytes())?;
        }
        self.released.store(last, Ordering::Relaxed);
        Ok(())
    }

    /// Whether the id belongs to this proxy, and is not released.
    pub(crate) fn is_bound(&self, id: u64) -> bool {
        let released = self.released.load(Ordering::Relaxed);
        proxy_of_client(id) == proxy_of_client(released) && id > released
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_id_is_not_issued_again_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let ids = ClientIds::open(dir.path(), ProxyId(2));
        let moved = ids.issue();
        assert!(ids.is_bound(moved));
        ids.release().unwrap();
        let ids = ClientIds::open(dir.path(), ProxyId(2));
        assert!(!ids.is_bound(moved) && ids.issue() > moved);
    }
}
