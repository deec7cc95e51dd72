//! The progress of an import as it is stored.

use base::UnixMs;
use serde::{Deserialize, Serialize};

/// How much of its source's data an instance has. This is stored because the master may be lost together with the source.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct SourceCopy {
    /// The revision of the newest order that begins or cancels the cutover. Older reports do not refer to that order.
    #[serde(default)]
    pub ordered: u64,
    /// The instance has received all data, and has not dropped any since to load a newer image.
    #[serde(default)]
    pub is_whole: bool,
    /// When the source last answered; `None`: the source still answers.
    #[serde(default)]
    pub lost_at: Option<UnixMs>,
    /// The number of keys in the source at that time.
    #[serde(default)]
    pub keys: Option<u64>,
}
