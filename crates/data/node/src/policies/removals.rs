//! Removals: the latest commands, or runs of commands, that took many keys.
//!
//! A user who misses keys asks what took them, and to which moment to go back. `POLLUX STATE` has both, and the config
//! servers make an event of them. Keys that expire or are evicted do not count.
//!
//! ```text
//!   commands --> slice: those since the last beat --> runs::Runs --> STATE
//! ```
//!
//! A transaction and a script count as one command: the log has them as one atomic group.

mod runs;

use std::net::SocketAddr;

use base::UnixMs;
use catalog::CommandSpec;
use net::Token;
use protocol::handshake::Peer;
use protocol::message::{Removal, RemovalRun};
use runs::{Level, MANY_KEYS, Runs, Slice};

use crate::clients::frontend::Frontend;
use crate::context::environment::Environment;
use crate::data::keyspace::Keyspace;

/// A command with fewer keys may be the end of one job of a queue.
const SMALL_KEYS: u64 = 10;
/// The time between two looks at the counts of KEYS and SCAN, ms.
const SCAN_LOOK_MS: u64 = 1_000;

/// The commands with which workers take or end jobs.
const POPS: [&str; 21] = [
    "blmove",
    "blmpop",
    "blpop",
    "brpop",
    "brpoplpush",
    "bzmpop",
    "bzpopmax",
    "bzpopmin",
    "lmove",
    "lmpop",
    "lpop",
    "lrem",
    "rpop",
    "rpoplpush",
    "spop",
    "xack",
    "xdel",
    "zmpop",
    "zpopmax",
    "zpopmin",
    "zrem",
];

/// The command that has removed keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source<'a> {
    pub(crate) token: Token,
    pub(crate) command: &'a [u8],
    /// For a step of a transaction over shards: the address of its client, if that is known.
    pub(crate) step_client: Option<Option<SocketAddr>>,
}

#[derive(Debug, Default)]
pub(crate) struct Removals {
    slice: Option<Box<Slice>>,
    runs: Runs,
    /// The calls of KEYS and SCAN at the last look, and the time of that look.
    scans: (u64, UnixMs),
}

fn calls(env: &Environment, names: &[&str]) -> u64 {
    let named = env.counters.commands().filter(|(spec, _)| names.contains(&spec.name));
    named.map(|(_, stats)| stats.calls).sum()
}

fn level(env: &Environment, keys: &Keyspace) -> Level {
    Level {
        now: keys.now(),
        keys: (0..keys.databases()).map(|db| keys.count_seen(db) as u64).sum(),
        vanished: keys.tally().expired + keys.tally().evicted,
        pops: calls(env, &POPS),
        percent: env.config.settings().mass_removal_percent,
    }
}

impl Removals {
    /// The mass removals of the last hour, the oldest first.
    pub(crate) fn list(&self, now: UnixMs) -> Vec<Removal> {
        self.runs.mass_removals(now)
    }

    pub(crate) fn runs(&self, now: UnixMs) -> Vec<RemovalRun> {
        self.runs.recent(now)
    }

    /// A command has removed keys. `op_before`: the newest op when it began.
    #[inline]
    pub(crate) fn note_command(
        &mut self,
        env: &Environment,
        keys: &Keyspace,
        front: &mut Frontend,
        token: Token,
        spec: &CommandSpec,
        op_before: u64,
    ) {
        let source = Source { token, command: spec.name.as_bytes(), step_client: None };
        self.note((env, keys, front), source, op_before);
    }

    /// As [`Removals::note_command`]. Most commands only add to the count of the present slice.
    #[inline]
    pub(crate) fn note(
        &mut self,
        (env, keys, front): (&Environment, &Keyspace, &mut Frontend),
        source: Source<'_>,
        op_before: u64,
    ) {
        match &mut self.slice {
            Some(slice) if keys.removed().weight() < SMALL_KEYS => {
                slice.small_keys += keys.removed().weight();
            }
            _ => self.note_in_full((env, keys, front), source, op_before),
        }
    }

    #[cold]
    fn note_in_full(
        &mut self,
        (env, keys, front): (&Environment, &Keyspace, &mut Frontend),
        Source { token, command, step_client }: Source<'_>,
        op_before: u64,
    ) {
        // An abort brings the keys of a step back, so only the following seconds show whether they are gone.
        let is_final = step_client.is_none();
        let (removed, is_flush) = keys.removed().keys();
        let percent = env.config.settings().mass_removal_percent;
        let Some((log, session)) = keys.log().zip(front.clients.get(token)) else { return };
        // Migrations and restores remove what their source lacks.
        let is_ordered = matches!(session.introduced, Some((Peer::Agent, _)));
        let may_be_mass = is_final && (is_flush || removed >= MANY_KEYS);
        if percent == 0 || is_ordered && !may_be_mass {
            return;
        }
        if let Some(slice) = &mut self.slice
            && !may_be_mass
            && removed <= slice.largest
        {
            slice.removal.keys += removed;
            return;
        }
        let after = level(env, keys);
        let small_keys = if removed < SMALL_KEYS { removed } else { 0 };
        let removal = Removal {
            before: log.log().history().position(op_before),
            at_ms: after.now,
            command: String::from_utf8_lossy(command).to_ascii_uppercase(),
            user: String::from_utf8_lossy(session.user.name()).into_owned(),
            client: step_client.flatten().map_or_else(|| session.speaker(), |it| it.to_string()),
            keys: removed - small_keys,
            keys_before: after.keys + removed,
        };
        let commands = session.commands;
        let is_mass = may_be_mass && (is_flush || removed * 100 >= percent * removal.keys_before);
        // A proxy is asked only for the clients that an event may name.
        let is_named = is_final && (small_keys == 0 || self.runs.is_advancing());
        let ticket = is_named.then(|| front.ask_caller(token, commands)).flatten();
        let before = Level { keys: removal.keys_before, ..after };
        let slice = Slice { removal, ticket, largest: removed, small_keys, level: before };
        if is_mass {
            self.runs.advance(self.slice.take().map(|it| *it), before);
            self.runs.note_mass(slice, is_flush, after);
        } else if let Some(earlier) = &mut self.slice {
            earlier.append(slice);
        } else {
            self.slice = Some(Box::new(slice));
        }
    }

    /// Adds the commands since the last beat to the present run, and ends a run that is over.
    pub(crate) fn beat(&mut self, env: &Environment, keys: &Keyspace) {
        let now = keys.now();
        if now.0.abs_diff(self.scans.1.0) >= SCAN_LOOK_MS {
            let scans = calls(env, &["keys", "scan"]);
            if std::mem::replace(&mut self.scans, (scans, now)).0 < scans {
                self.runs.note_scan(now);
            }
        }
        if self.slice.is_some() || self.runs.is_open() {
            self.runs.advance(self.slice.take().map(|it| *it), level(env, keys));
        }
    }

    /// Replaces a proxy by its client in the removal with this ticket.
    pub(crate) fn name_client(&mut self, ticket: u64, address: &str) {
        let slices = self.slice.as_deref_mut().into_iter().chain(self.runs.slices_mut());
        for slice in slices.filter(|slice| slice.ticket == Some(ticket)) {
            address.clone_into(&mut slice.removal.client);
        }
    }
}
