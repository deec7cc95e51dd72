//! Errors by which a node says that it has not run a command. The client does not receive these errors: the proxy retries
//! the command at another node, or a little later.

use std::net::SocketAddr;

use base::Slot;
use transactions::message::NEEDS_TRANSACTION;

use crate::map::parse_moved;

/// Prefixes of the errors of a node that cannot serve at the moment.
const NOT_NOW: &[&str] = &[
    "READONLY ",
    "LOADING ",
    "MASTERDOWN ",
    "CLUSTERDOWN ",
    "TRYAGAIN ",
    "BEHIND ",
    "LAGGING ",
    "UNBLOCKED force unblock from blocking operation",
];
/// Prefixes of the errors that last until a user acts. The client gets these errors at once.
const LASTING: &[&str] = &["READONLY This key is being migrated", "READONLY this region "];
/// The exact errors that count as refusals of a script. Prefixes are not enough: a script can return them after it has written.
const NOT_NOW_BEFORE_SCRIPTS: &[&str] = &[
    "READONLY Another node is the master now. Connect to the endpoint again",
    "READONLY The lease of this master has run out; another node may be the master by now",
    "READONLY You can't write against a read only replica.",
    "LOADING Redis is loading the dataset in memory",
    "CLUSTERDOWN Hash slot not served",
];

/// Why a command was not carried out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// The node with this client address serves the slot.
    Moved(Slot, SocketAddr),
    /// The node is no master, or not yet.
    NotNow,
    /// The node has undone a script that needs keys of other shards, or locked keys.
    NeedsTransaction,
}

/// The refusal that an error reply stands for. `None`: the reply is for the client. `is_script`: the command runs a script,
/// which can return errors of its own.
#[cold]
pub(crate) fn refusal(reply: &[u8], is_script: bool) -> Option<Refusal> {
    let text = std::str::from_utf8(reply.strip_prefix(b"-")?).ok()?.trim_end_matches("\r\n");
    if let Some((slot, address)) = parse_moved(text) {
        return Some(Refusal::Moved(slot, address));
    }
    if text == NEEDS_TRANSACTION {
        return Some(Refusal::NeedsTransaction);
    }
    let is_in = |prefixes: &[&str]| prefixes.iter().any(|prefix| text.starts_with(prefix));
    let is_not_now = match is_script {
        true => NOT_NOW_BEFORE_SCRIPTS.contains(&text),
        false => is_in(NOT_NOW) && !is_in(LASTING),
    };
    is_not_now.then_some(Refusal::NotNow)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_told_from_answers() {
        let check = |reply: &str, expect: [Option<Refusal>; 2]| {
            let reply = format!("{reply}\r\n");
            let found = [false, true].map(|is_script| refusal(reply.as_bytes(), is_script));
            assert_eq!(found, expect, "{reply}");
        };
        let not_now = Some(Refusal::NotNow);
        let slot = Slot::new(7).unwrap();
        let moved = Some(Refusal::Moved(slot, "127.0.0.1:1".parse().unwrap()));
        check("-MOVED 7 127.0.0.1:1", [moved, moved]);
        check("-READONLY You can't write against a read only replica.", [not_now, not_now]);
        check("-CLUSTERDOWN Hash slot not served", [not_now, not_now]);
        check("-READONLY this account", [not_now, None]);
        check("-BEHIND this replica does not have yet what the client has seen", [not_now, None]);
        check("-UNBLOCKED client unblocked via CLIENT UNBLOCK", [None, None]);
        check("-READONLY this region of the global instance is read-only", [None, None]);
        check("-ERR no such key", [None, None]);
        check("+MOVED 7 127.0.0.1:1", [None, None]);
    }
}
