//! The progress of an import as it is stored.

use base::UnixMs;
use serde::{Deserialize, Serialize};

/// What an instance has of its source's data. The master that knows it may be lost together with the source.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct SourceCopy {
    /// Revision of the newest order to end, or not to end: older answers are not about it.
    #[serde(default)]
    pub ordered: u64,
    /// All of the data was here once, and nothing of it was removed since to make room for a newer image.
    #[serde(default)]
    pub is_whole: bool,
    /// When the source last answered, if it does not any more.
    #[serde(default)]
    pub lost_at: Option<UnixMs>,
    /// Its keys then.
    #[serde(default)]
    pub keys: Option<u64>,
}
