//! The state of CLIENT TRACKING for one client.

use catalog::tracking::{Mode, Tracked};
use net::Token;

/// CLIENT TRACKING ON.
#[derive(Debug)]
pub(crate) struct Tracking {
    pub(crate) tracked: Tracked,
    /// The worker and the connection of the client that is told in place of this one.
    pub(crate) redirect: Option<(usize, Token)>,
    /// The number of the request that CLIENT CACHING was said for, once it has come.
    pub(crate) caching_at: Option<u64>,
    /// What is told again when everything is answered.
    pub(crate) again: Vec<Vec<u8>>,
    /// Changes under its prefixes may have been missed. It is told so when all shards are heard.
    pub(crate) may_have_missed: bool,
}

/// How a node is told what a client tracks: options of CLIENT TRACKING, but for REDIRECT, which is done here.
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
