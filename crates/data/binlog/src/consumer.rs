//! Consumers: readers that retention leaves their records.
//!
//! ```text
//!   Consumer          held by a thread, and gone with it                 (a replica that is being served)
//!   named consumer    a line of the manifest: it survives restarts       (a backup, a channel to another site)
//!
//!   segments  [ 1 .. 100 ] [ 101 .. 180 ] [ 181 .. 300 ] [ 301 ..
//!                    ^ backup: 90       ^ checkpoint: 180
//! ```
//!
//! Invariants
//! - A forgotten consumer cannot fill the disk. When its lag exceeds [`Retention::consumer_bytes_max`](crate::Retention) or the
//!   spare disk space, it no longer keeps segments, and loses its position when its segment is deleted.
//! - When records leave the log because the shard's history went another way, consumers are put back to where it did.
//! - What a consumer has passed is durable with the next manifest, which each closed segment and each checkpoint brings. After a
//!   crash it may stand a little further back than it did, never further ahead.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::Position;

use crate::log::{Log, Shared};
use crate::manifest::Manifest;

/// Named consumers of one log.
pub const NAMED_CONSUMERS_MAX: usize = 64;
/// Bytes of a name.
const NAME_BYTES_MAX: usize = 64;

/// A registered reader's place; dropping it lets retention go on.
#[derive(Debug)]
pub struct Consumer {
    pub(crate) shared: Arc<Shared>,
    pub(crate) key: u64,
    pub(crate) at: Arc<AtomicU64>,
}

impl Consumer {
    /// Records up to `opid` are no longer needed.
    pub fn advance(&self, opid: u64) {
        self.at.fetch_max(opid, Ordering::AcqRel);
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.shared.consumers().remove(&self.key);
    }
}

/// A reader that the manifest knows by name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NamedConsumer {
    pub name: String,
    /// What it has, with the epoch of that op: a history without this position went another way.
    pub position: Position,
}

/// Why a consumer is not registered.
#[derive(Debug, thiserror::Error)]
pub enum RegisterError {
    #[error("'{0}' names no consumer: give 1 to 64 letters, digits, '-', '_' or '.'")]
    Name(String),
    #[error(
        "the log has {NAMED_CONSUMERS_MAX} consumers already; one that is no longer used can be forgotten"
    )]
    TooMany,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Whether a consumer may have this name: it stands in the manifest, between blanks.
pub(crate) fn is_name(name: &str) -> bool {
    let is_fit = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_fit)
}

impl Log {
    /// Registers the consumer `name`, durably, as one that has everything up to `position`. One that is registered already
    /// stays where it is; its place is returned. Whether the log still has what follows, reading tells.
    pub fn register_named(
        &self,
        name: &str,
        position: Position,
    ) -> Result<Position, RegisterError> {
        {
            let mut manifest = self.shared.manifest.current();
            if let Some(known) = manifest.consumer(name) {
                return Ok(known.position);
            }
            add(&mut manifest, name, position)?;
        }
        self.shared.manifest.save(self.shared.folder())?;
        Ok(position)
    }

    /// The consumer `name`, which is registered if it is not, has everything up to `position`. Does not wait for the disk: after a
    /// crash a new one may be unknown. For one that says so again and again.
    pub fn place_named(&self, name: &str, position: Position) -> Result<(), RegisterError> {
        let mut manifest = self.shared.manifest.current();
        match manifest.consumer(name) {
            Some(known) => known.position = position,
            None => add(&mut manifest, name, position)?,
        }
        Ok(())
    }

    /// The consumer `name` has everything up to `position`; false when there is none of this name. Does not wait for the disk.
    pub fn pass_named(&self, name: &str, position: Position) -> bool {
        let mut manifest = self.shared.manifest.current();
        manifest.consumer(name).map(|consumer| consumer.position = position).is_some()
    }

    /// Forgets the consumer `name`, durably; false when there is none of this name.
    pub fn forget_named(&self, name: &str) -> io::Result<bool> {
        if !self.leave_named(name) {
            return Ok(false);
        }
        self.shared.manifest.save(self.shared.folder())?;
        self.shared.retire();
        Ok(true)
    }

    /// The same without waiting for the disk: what only that consumer needed goes when a segment is closed or a checkpoint is named.
    pub fn leave_named(&self, name: &str) -> bool {
        let mut manifest = self.shared.manifest.current();
        let count = manifest.consumers.len();
        manifest.consumers.retain(|consumer| consumer.name != name);
        manifest.consumers.len() < count
    }
}

/// One more named consumer, of a name that none has yet.
fn add(manifest: &mut Manifest, name: &str, position: Position) -> Result<(), RegisterError> {
    if !is_name(name) {
        return Err(RegisterError::Name(name.to_owned()));
    }
    if manifest.consumers.len() == NAMED_CONSUMERS_MAX {
        return Err(RegisterError::TooMany);
    }
    manifest.consumers.push(NamedConsumer { name: name.to_owned(), position });
    Ok(())
}
