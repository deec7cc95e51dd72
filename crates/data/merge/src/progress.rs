//! How far the members have come in some slots, and so which stamps may be forgotten.
//!
//! ```text
//!   ──────── settled ──────── stable ──────── applied ──────── now
//!   applied   this region has every write up to here
//!   stable    every member has. A new change names this as its horizon
//!   settled   every member has said that this is stable, after all of its changes with a lower horizon
//! ```
//!
//! Invariants
//! - The three never go back.
//! - A change that arrives has `settled <= horizon <= applied`: the receiver has all that the change takes for granted,
//!   and has forgotten nothing that the change may refer to.

use base::UnixMs;

use crate::codec::fields;
use crate::note::{Mark, Report, Slots};
use crate::stamp::{Member, Stamp};

/// What is known of another member.
#[derive(Clone, PartialEq, Debug)]
pub struct Peer {
    pub member: Member,
    /// The position of its channel: its writes up to this stamp are applied here.
    pub received: Stamp,
    /// What its newest mark said.
    pub wall: UnixMs,
    pub applied: Stamp,
    pub stable: Stamp,
    pub is_sealed: bool,
}

impl Peer {
    fn new(member: Member) -> Peer {
        let zero = Stamp::ZERO;
        Peer {
            member,
            received: zero,
            wall: UnixMs(0),
            applied: zero,
            stable: zero,
            is_sealed: false,
        }
    }
}

/// The progress that a range of slots shares.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Progress {
    pub applied: Stamp,
    pub stable: Stamp,
    pub settled: Stamp,
    pub peers: Vec<Peer>,
    /// The slots are being handed to another shard, which goes on from this state. So it must not change.
    pub is_fenced: bool,
    /// The newest mark of this member.
    pub(crate) marked: Stamp,
    /// Stamps of this region up to here are those of an earlier timeline.
    pub(crate) joined: Stamp,
    /// The newest flush of each database, or (`None`) of all, until it is settled.
    pub(crate) flushes: Vec<(Option<u16>, Stamp)>,
}

impl Progress {
    pub(crate) fn founded() -> Progress {
        let at = Stamp::FOUNDING;
        Progress { applied: at, stable: at, settled: at, ..Progress::default() }
    }

    /// The newest mark of this member. No peer can have a later position, unless this member has lost a part of its log.
    pub fn marked(&self) -> Stamp {
        self.marked
    }

    pub fn peer(&self, member: Member) -> Option<&Peer> {
        self.peers.iter().find(|peer| peer.member == member)
    }

    /// Whether all members have what this one copied when it joined. Before that it cannot pass those writes on,
    /// because they are not in its log.
    pub fn is_join_confirmed(&self) -> bool {
        self.stable >= self.joined
    }

    pub(crate) fn peer_mut(&mut self, member: Member) -> Option<&mut Peer> {
        self.peers.iter_mut().find(|peer| peer.member == member)
    }

    /// The newest flush of a database; zero if none matters any more.
    pub(crate) fn flushed(&self, db: u16) -> Stamp {
        let flushes = self.flushes.iter().filter(|(of, _)| of.is_none_or(|of| of == db));
        flushes.map(|(_, stamp)| *stamp).max().unwrap_or_default()
    }

    pub(crate) fn flush(&mut self, db: Option<u16>, stamp: Stamp) {
        match self.flushes.iter_mut().find(|(of, _)| *of == db) {
            Some((_, newest)) => *newest = stamp.max(*newest),
            None => self.flushes.push((db, stamp)),
        }
    }

    /// Does nothing while an earlier timeline of that region is a member.
    pub(crate) fn admit(&mut self, member: Member) {
        if self.peers.iter().all(|peer| peer.member.region != member.region) {
            self.peers.push(Peer::new(member));
        }
    }

    pub(crate) fn retire(&mut self, member: Member) {
        self.peers.retain(|peer| peer.member != member);
        self.advance();
    }

    /// Notes a mark of this member, and returns what that mark reports.
    pub(crate) fn mark(&mut self, slots: Slots, stamp: Stamp) -> Report {
        let since = std::mem::replace(&mut self.marked, stamp);
        self.advance();
        let peers = self.peers.iter().map(|peer| peer.member).collect();
        Report { slots, since, applied: self.applied, stable: self.stable, peers }
    }

    /// Notes the mark of a batch that `own` has merged.
    pub(crate) fn receive(&mut self, own: Member, mark: &Mark, report: &Report) {
        let Some(peer) = self.peer_mut(mark.member) else { return };
        (peer.received, peer.wall) = (mark.stamp, mark.wall);
        // A peer that does not count this member confirms none of its writes.
        if report.peers.contains(&own) {
            (peer.applied, peer.stable) = (report.applied, report.stable);
        }
        self.advance();
    }

    /// Turns the progress of `donor` into that of `own`, which joins with a copy of the donor's slots.
    /// `None`: the donor has not admitted it.
    pub(crate) fn adopt(&mut self, donor: Member, own: Member, clock: Stamp) -> Option<()> {
        let received = std::mem::take(&mut self.marked);
        let (applied, stable) = (self.applied, self.stable);
        *self.peer_mut(own)? = Peer { received, applied, stable, ..Peer::new(donor) };
        self.joined = clock;
        Some(())
    }

    fn advance(&mut self) {
        let least = |of: fn(&Peer) -> Stamp, own| self.peers.iter().map(of).fold(own, Stamp::min);
        let applied = self.applied.max(least(|peer| peer.received, self.marked));
        let stable = self.stable.max(least(|peer| peer.applied, applied));
        let settled = self.settled.max(least(|peer| peer.stable, stable));
        // A damaged image may bring stamps that are out of order.
        let was_ordered = [self.settled, self.stable, self.applied].is_sorted();
        assert!(
            [settled, stable, applied].is_sorted() || !was_ordered,
            "settled <= stable <= applied"
        );
        (self.applied, self.stable, self.settled) = (applied, stable, settled);
        self.flushes.retain(|(_, stamp)| *stamp > settled);
    }
}

fields!(Peer { member, received, wall, applied, stable, is_sealed });
fields!(Progress { applied, stable, settled, peers, is_fenced, marked, joined, flushes });
