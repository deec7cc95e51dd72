//! A copy of the config servers' state on this host, for the day on which all of them are lost.
//!
//! Whenever the state has changed the agent fetches it, at most once in ten seconds. It is what `pollux config backup` writes, and as
//! secret: it lies in the agent's directory, for its user only.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::client::Client;
use tokio::sync::watch;
use tokio::time::sleep;

/// Its name in the agent's directory.
pub const BACKUP_FILE: &str = "config.backup";
/// Between two copies.
const PACE: Duration = Duration::from_secs(10);

/// Keeps the copy up to date until `revision` ends.
pub(crate) async fn keep(client: Arc<Client>, dir: PathBuf, mut revision: watch::Receiver<u64>) {
    while revision.changed().await.is_ok() {
        // What changes together is copied together.
        sleep(PACE).await;
        revision.mark_unchanged();
        if let Err(error) = copy(&client, &dir).await {
            tracing::debug!(%error, "no new copy of the config servers' state");
            revision.mark_changed();
        }
    }
}

async fn copy(client: &Client, dir: &Path) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let backup = client.backup().await?;
    base::file::replace(&dir.join(BACKUP_FILE), backup.as_bytes())?;
    Ok(())
}
