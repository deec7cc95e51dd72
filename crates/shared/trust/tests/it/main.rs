//! Who is let in: two ends shake hands in memory, and both tell why not.
#![allow(
    clippy::unwrap_used,
    reason = "what both ends share is test code outside of test functions"
)]

mod files;
mod handshake;
