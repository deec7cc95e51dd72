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

/// What to do when the config servers have no leader.
pub fn way_out(servers: &ClusterStatus) -> String {
    let voters = || servers.members.iter().filter(|member| member.voter);
    let is_known = voters().any(|member| !member.answers());
    let missing = voters().filter(|member| !is_known || !member.answers());
    let missing: Vec<&str> = missing.map(|member| member.address.as_str()).collect();
    let (count, missing) = (voters().count(), missing.join(", "));
    format!(
        "at least {} of {count} must be alive: start {missing} again. If they are lost, run `pollux config takeover` on a host \
         that has kept its data: the command says what would be lost, and asks. With a standby zone, run `pollux zone failover ZONE` instead",
        count / 2 + 1
    )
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
        // A removal needs a majority.
        let remedy = match losses_left(servers) {
            Some(_) => format!(
                "Start it, or replace it: `pollux config remove {}`, then let another one join",
                member.id
            ),
            None => "Start it; `pollux status` names other ways out".to_owned(),
        };
        let warning = format!(
            "config server {} ({}) has not answered for {seconds} s; {}. {remedy}",
            member.id,
            member.address,
            outlook(servers)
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

    #[test]
    fn without_a_majority_only_commands_that_work_are_advised() {
        let servers = servers(&[0, 9_000, 9_000], 0);
        let text = way_out(&servers);
        for part in ["start 10.0.0.2:7379, 10.0.0.3:7379 again", "zone failover", "config takeover"]
        {
            assert!(text.contains(part), "{text}");
        }
        assert!(!warnings(&servers).concat().contains("config remove"));
    }
}
