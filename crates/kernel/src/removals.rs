//! Removals: the latest commands that took many keys at once.
//!
//! Whoever finds that keys are missing asks what took them, and to which moment to go back. `POLLUX STATE` tells it, and
//! `pollux restore` offers it as a point of recovery.
//!
//! A transaction and a script count as one command: the log has them as one atomic group. Keys that expire or are evicted do not
//! count.

use std::collections::VecDeque;

use base::UnixMs;
use catalog::CommandSpec;
use net::Token;
use protocol::message::Removal;

use crate::environment::Environment;
use crate::frontend::Frontend;
use crate::keyspace::Keyspace;

/// The newest ones are enough, and the newest hour: who needs more looks into the archive.
const KEPT: usize = 8;
const KEPT_MS: u64 = 3_600_000;

/// Each removal has the ticket with which a proxy names the client.
#[derive(Debug, Default)]
pub(crate) struct Removals(VecDeque<(Option<u64>, Removal)>);

impl Removals {
    fn note(&mut self, ticket: Option<u64>, removal: Removal) {
        if self.0.len() == KEPT {
            self.0.pop_front();
        }
        self.0.push_back((ticket, removal));
    }

    /// Those of the last hour, the oldest first.
    pub(crate) fn list(&self, now: UnixMs) -> Vec<Removal> {
        let recent = self
            .0
            .iter()
            .map(|(_, removal)| removal)
            .filter(|removal| now.0 < removal.at_ms.0 + KEPT_MS);
        recent.cloned().collect()
    }

    /// A command has removed many keys, or all of a database. `op_before`: the newest op when it began.
    #[cold]
    pub(crate) fn note_command(
        &mut self,
        env: &Environment,
        keys: &Keyspace,
        front: &mut Frontend,
        token: Token,
        spec: &CommandSpec,
        op_before: u64,
    ) {
        let percent = env.config.settings().mass_removal_percent;
        if percent == 0 {
            return;
        }
        let Some((removed, keys_before)) = keys.removed_share(percent) else { return };
        let Some((log, session)) = keys.log().zip(front.clients.get(token)) else { return };
        let removal = Removal {
            before: log.log().history().position(op_before),
            at_ms: keys.now(),
            command: spec.name.to_ascii_uppercase(),
            user: String::from_utf8_lossy(session.user.name()).into_owned(),
            client: session.speaker(),
            keys: removed,
            keys_before,
        };
        self.note(front.ask_caller(token, session.commands), removal);
    }

    /// Replaces a proxy by its client in the removal with this ticket.
    pub(crate) fn name_client(&mut self, ticket: u64, address: &str) {
        if let Some((_, removal)) = self.0.iter_mut().find(|(own, _)| *own == Some(ticket)) {
            address.clone_into(&mut removal.client);
        }
    }
}

#[cfg(test)]
mod tests {
    use base::{Epoch, Position};

    use super::*;

    #[test]
    fn the_newest_eight_of_the_last_hour_are_known() {
        let mut removals = Removals::default();
        for number in 0..10 {
            removals.note(
                None,
                Removal {
                    before: Position { epoch: Epoch(1), opid: number },
                    at_ms: UnixMs(1000 + number * 60_000),
                    command: "DEL".to_owned(),
                    user: "default".to_owned(),
                    client: "127.0.0.1:1".to_owned(),
                    keys: 100,
                    keys_before: 200,
                },
            );
        }
        let known = |now| -> Vec<u64> {
            removals.list(UnixMs(now)).iter().map(|removal| removal.before.opid).collect()
        };
        assert_eq!(known(1000 + 9 * 60_000), (2..10).collect::<Vec<u64>>());
        assert_eq!(known(1000 + 8 * 60_000 + KEPT_MS), [9]);
        assert!(known(1000 + 9 * 60_000 + KEPT_MS).is_empty());
    }
}
