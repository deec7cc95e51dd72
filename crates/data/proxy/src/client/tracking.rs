//! The state of CLIENT TRACKING for one client.

use catalog::tracking::{Mode, Tracked};
use net::Token;

/// CLIENT TRACKING ON.
#[derive(Debug)]
pub(crate) struct Tracking {
    pub(crate) tracked: Tracked,
    /// The worker and the connection of the client that receives the invalidations (REDIRECT), if that client is at this proxy.
    pub(crate) redirect: Option<(usize, Token)>,
    /// The number of the request that CLIENT CACHING applies to, once that request has arrived.
    pub(crate) caching_at: Option<u64>,
    /// Invalidations that are sent again when all requests are answered.
    pub(crate) again: Vec<Vec<u8>>,
    /// Invalidations for the client's prefixes may have been lost. All keys are invalidated when every shard is connected
    /// again.
    pub(crate) may_have_missed: bool,
}

/// The options of CLIENT TRACKING for a node. REDIRECT is left out, because the proxy handles it.
pub(crate) fn tracking_options(tracked: &Tracked) -> Vec<&[u8]> {
    let mut words: Vec<&[u8]> = vec![b"ON".as_slice()];
    match tracked.mode {
        Mode::Default => {}
        Mode::OptIn => words.push(b"OPTIN"),
        Mode::OptOut => words.push(b"OPTOUT"),
        Mode::Broadcast => words.push(b"BCAST"),
    }
    if tracked.no_loop {
        words.push(b"NOLOOP");
    }
    for prefix in &tracked.prefixes {
        words.extend([b"PREFIX".as_slice(), &**prefix]);
    }
    words
}
