//! Parked clients: a blocking command that found nothing is kept, and run again when one of its keys
//! arrives.
//!
//! ```text
//!   BLPOP k 5 --Stop::Block--> parked: Session::blocked, queue of k, deadline
//!   RPUSH k v --> k is ready --> the longest waiting client runs its command again
//!                                   |- took it: reply, unparked
//!                                   `- nothing left, or the wrong kind: stays, keeps its place
//! ```
//!
//! Invariants
//! - A client is in the queues of exactly the keys of its `Session::blocked`. For peeks, see [`crate::clients::peekers`].
//! - A parked client's further input is not looked at.

use std::collections::BTreeSet;

use base::UnixMs;
use net::Token;
use wire::resp::reply::ErrorReply;

use crate::basics::outcome::{Awaited, BlockOn, TimeoutReply};
use crate::basics::queued::Queued;
use crate::clients::client::{Blocked, Session};
use crate::clients::peekers::{Peekers, peek_of};
use crate::data::keyspace::Keyspace;

/// The error for parked clients when the node changes its role.
pub(crate) const ROLE_CHANGED: ErrorReply = ErrorReply::new(
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)",
);

/// Deadlines of parked clients.
#[derive(Debug, Default)]
pub struct Blocking {
    /// A deadline without a client is for [`Blocking::advance_peekers`].
    deadlines: BTreeSet<(UnixMs, Option<Token>)>,
    /// Clients parked so far: numbers say who has waited longest.
    last_number: u64,
    parked: BTreeSet<Token>,
    /// Those among them that wait for replicas or disks (WAIT, WAITAOF).
    quorums: BTreeSet<Token>,
    /// Those among them that wait in XREADGROUP with CLAIM.
    claimers: BTreeSet<Token>,
    peekers: Peekers,
    /// How many of them peek for a client that another shard counts.
    pub(crate) secondary: usize,
}

impl Blocking {
    /// Clients that wait (`blocked_clients`).
    pub fn count(&self) -> usize {
        self.parked.len() - self.secondary
    }

    pub(crate) fn parked(&self) -> impl Iterator<Item = Token> {
        self.parked.iter().copied()
    }

    /// Clients that wait until enough nodes have what they wrote.
    pub(crate) fn quorums(&self) -> &BTreeSet<Token> {
        &self.quorums
    }

    pub(crate) fn claimers(&self) -> impl Iterator<Item = Token> {
        self.claimers.iter().copied()
    }

    pub(crate) fn earliest_deadline(&self) -> Option<UnixMs> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Parked clients whose time is up.
    pub(crate) fn overdue(&self, now: UnixMs) -> Vec<Option<Token>> {
        let is_overdue = |(deadline, _): &&(UnixMs, Option<Token>)| *deadline <= now;
        self.deadlines.iter().take_while(is_overdue).map(|(_, client)| *client).collect()
    }

    #[cold]
    pub(crate) fn advance_peekers(&mut self, keys: &mut Keyspace, now: UnixMs) {
        while let Some(due) = self.peekers.advance(keys, now) {
            self.deadlines.remove(&(due, None));
        }
    }

    pub(crate) fn park(
        &mut self,
        keys: &mut Keyspace,
        session: &mut Session,
        on: BlockOn,
        command: Queued,
    ) {
        self.last_number += 1;
        let number = self.last_number;
        let (peek, waiter) = (peek_of(&command), (number, session.token));
        self.secondary += usize::from(peek.is_some_and(|peek| peek.is_secondary));
        for key in &on.keys {
            match peek {
                Some(_) => self.peekers.enter(keys, session.db, key, waiter),
                None => keys.interest.wait_for(session.db, key, waiter),
            }
        }
        if let Some(deadline) = on.deadline {
            self.deadlines.insert((deadline, Some(session.token)));
        }
        self.parked.insert(session.token);
        if matches!(on.on_timeout, TimeoutReply::Reached(_)) {
            self.quorums.insert(session.token);
        }
        if matches!(on.awaited, Awaited::Group { claims: true }) {
            self.claimers.insert(session.token);
        }
        session.blocked = Some(Blocked { on, number, command });
    }

    /// The client waits no more; the caller answers it.
    pub(crate) fn unpark(&mut self, keys: &mut Keyspace, session: &mut Session) -> Option<Blocked> {
        let blocked = session.blocked.take()?;
        let (peek, waiter) = (peek_of(&blocked.command), (blocked.number, session.token));
        self.secondary -= usize::from(peek.is_some_and(|peek| peek.is_secondary));
        for key in &blocked.on.keys {
            keys.interest.leave(session.db, key, waiter);
            if peek.is_some()
                && let Some(due) = self.peekers.leave(session.db, key, waiter, keys.now())
            {
                self.deadlines.insert((due, None));
            }
        }
        if let Some(deadline) = blocked.on.deadline {
            self.deadlines.remove(&(deadline, Some(session.token)));
        }
        self.parked.remove(&session.token);
        self.quorums.remove(&session.token);
        self.claimers.remove(&session.token);
        Some(blocked)
    }
}
