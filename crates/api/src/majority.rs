//! What the config servers can still lose, and what a person is told of it. Pure.

use crate::{ClusterStatus, MemberStatus};

/// A config server that has not answered for this long counts as lost, ms.
pub const SILENT_MS: u64 = 3_000;

impl MemberStatus {
    /// It was alive a moment ago, as far as is known.
    pub fn answers(&self) -> bool {
        self.silent_ms.is_none_or(|ms| ms < SILENT_MS)
    }
}

/// How many more servers with a vote may be lost while a majority remains; `None`: there is none at present.
pub fn losses_left(servers: &ClusterStatus) -> Option<usize> {
    let voters = || servers.members.iter().filter(|member| member.voter);
    let alive = voters().filter(|member| member.answers()).count();
    alive.checked_sub(voters().count() / 2 + 1)
}

/// What the group survives, in a sentence for people.
pub fn outlook(servers: &ClusterStatus) -> String {
    let voters = servers.members.iter().filter(|member| member.voter).count();
    match losses_left(servers) {
        None => format!(
            "they have no majority: at least {} of {voters} must be alive. Nobody replaces a master that fails until then",
            voters / 2 + 1
        ),
        Some(0) => "the loss of a server with a vote stops them until it is back".to_owned(),
        Some(losses) => format!("they survive the loss of {losses}"),
    }
}

/// One line for each server that does not answer, with what to do.
pub fn warnings(servers: &ClusterStatus) -> Vec<String> {
    missing(servers).into_iter().map(|(_, warning)| warning).collect()
}

/// The same with the numbers of these servers.
pub fn missing(servers: &ClusterStatus) -> Vec<(u64, String)> {
    let silent = servers.members.iter().filter(|member| !member.answers());
    let warning = |member: &MemberStatus| {
        let seconds = member.silent_ms.unwrap_or_default() / 1000;
        let warning = format!(
            "config server {} ({}) has not answered for {seconds} s; {}. Start it, or replace it: `pollux config remove {}`, then let another \
             one join",
            member.id,
            member.address,
            outlook(servers),
            member.id
        );
        (member.id, warning)
    };
    silent.map(warning).collect()
}

#[cfg(test)]
mod tests {
    use base::ClusterId;

    use super::*;

    /// Servers by the time for which they have been silent; the last `learners` have no vote.
    fn servers(silent_ms: &[u64], learners: usize) -> ClusterStatus {
        let voters = silent_ms.len() - learners;
        let member = |(at, ms): (usize, &u64)| MemberStatus {
            id: at as u64 + 1,
            address: format!("10.0.0.{}:7379", at + 1),
            leader: at == 0,
            voter: at < voters,
            silent_ms: Some(*ms),
            lag_entries: None,
        };
        let members = silent_ms.iter().enumerate().map(member).collect();
        ClusterStatus { cluster: ClusterId(1), server: 1, leader: Some(1), term: 1, members }
    }

    #[test]
    fn a_dead_server_counts_as_a_loss() {
        for (silent_ms, learners, left, warned) in [
            (&[0][..], 0, Some(0), 0),
            (&[0, 0], 1, Some(0), 0),
            (&[0, 9_000], 1, Some(0), 1),
            (&[0, 0, 0], 0, Some(1), 0),
            (&[0, 0, 9_000], 0, Some(0), 1),
            (&[0, 9_000, 9_000], 0, None, 2),
            (&[0, 0, 0, 0, 9_000], 0, Some(1), 1),
            // A server may be busy for a moment.
            (&[0, 0, 2_000], 0, Some(1), 0),
        ] {
            let servers = servers(silent_ms, learners);
            assert_eq!(losses_left(&servers), left, "{silent_ms:?}");
            assert_eq!(warnings(&servers).len(), warned, "{silent_ms:?}");
        }
        let text = warnings(&servers(&[0, 0, 9_000], 0)).concat();
        assert!(text.contains("config server 3 (10.0.0.3:7379)"), "{text}");
        assert!(text.contains("9 s") && text.contains("stops them"), "{text}");
    }
}
