//! Whether this master has the newest data that its region has had. A disk may be a snapshot of an earlier day.
//!
//! ```text
//!   Unchecked ── no peer has a later position ──> Proven ──┐
//!     │   └───── a peer stays silent ───────────> Assumed ─┤ a channel finds a later position
//!     └───────── a peer has a later position ───> Lost <───┘
//!                                                  └── new timeline ──> Copying ── all slots copied ──> Proven
//! ```
//!
//! Invariants
//! - Writes wait while the past is unchecked.
//! - An unchecked or lost timeline gets no mark, so neither a restart nor a failover can hide a loss.
//! - From a loss until the end of the copy, writes of shared keys are refused: the copy would undo them.

use std::collections::BTreeSet;

use base::Tick;
use merge::Stamp;
use protocol::global::{Doubt, MemberId, Origin, PeerStep, SlotPosition};

use super::{Regions, copy, id_of, own_slots};
use crate::data::keyspace::{Global, Keyspace, ranges_of};
use crate::roles::Replication;

/// How long writes wait for silent peers, ms: from the first call of a channel, and in all.
const ASKING_MS_MAX: u64 = 5_000;
const UNCHECKED_MS_MAX: u64 = 15_000;

#[derive(Debug, Default)]
pub(super) enum Past {
    /// This process has not been a master yet.
    #[default]
    Unknown,
    Unchecked {
        until: Tick,
        /// The peers that have no later position.
        agreeing: BTreeSet<MemberId>,
    },
    Assumed,
    Proven,
    /// This timeline has gone back in time.
    Lost(MemberId),
    Copying,
}

impl Past {
    pub(super) fn doubt(&self) -> Option<Doubt> {
        match self {
            Past::Unchecked { .. } => Some(Doubt::Unchecked),
            Past::Lost(_) => Some(Doubt::WentBack),
            Past::Copying => Some(Doubt::Copying),
            Past::Unknown | Past::Assumed | Past::Proven => None,
        }
    }

    pub(super) fn is_lost(&self) -> bool {
        matches!(self, Past::Lost(_) | Past::Copying)
    }

    /// A channel runs, and so asks the peers. Returns whether their positions are needed.
    pub(super) fn note_channel(&mut self, now: Tick) -> bool {
        let Past::Unchecked { until, .. } = self else { return false };
        *until = now.plus_ms(ASKING_MS_MAX).min(*until);
        true
    }

    pub(super) fn lose(&mut self, member: MemberId) {
        if !matches!(self, Past::Lost(_)) {
            tracing::error!("another region has writes of this region that this node has lost");
            *self = Past::Lost(member);
        }
    }

    /// Compares the positions of a peer with the newest marks of the own slots.
    pub(super) fn check(
        &mut self,
        (keys, global): (&Keyspace, &Global),
        peer: MemberId,
        positions: &[SlotPosition],
    ) {
        let Past::Unchecked { agreeing, .. } = self else { return };
        let own = ranges_of(&own_slots(keys));
        // Another shard may have gone on with fenced slots.
        let mut open = global.shard.progress().filter(|(_, progress)| !progress.is_fenced);
        let is_behind = open.any(|(slots, progress)| {
            positions.iter().filter(|it| Stamp::from_bits(it.stamp) > progress.marked()).any(|it| {
                let (start, end) = (it.slots.start.max(slots.start), it.slots.end.min(slots.end));
                own.iter().any(|own| own.start.max(start) < own.end.min(end))
            })
        });
        if is_behind {
            self.lose(id_of(global.shard.member()));
        } else {
            agreeing.insert(peer);
        }
    }
}

impl Regions {
    /// Advances the check of a node whose data is loaded. Returns whether writes must wait.
    pub(crate) fn review_past(&mut self, keys: &Keyspace, role: &Replication, now: Tick) -> bool {
        let first_seen = *self.first_seen.get_or_insert(keys.times().system_now());
        if !role.is_master() {
            // A replica takes the data of its master, so an earlier verdict says nothing about it.
            if keys.is_replica() && role.has_followed()
                || self.past.doubt() == Some(Doubt::Unchecked)
            {
                self.past = Past::Unknown;
            }
            return false;
        }
        let Some(global) = keys.global() else {
            if keys.log().is_some() {
                self.past = Past::Proven;
            }
            return false;
        };
        if matches!(self.past, Past::Unknown) {
            // Only a master without doubts writes marks, except during the copy of a return.
            let is_fresh = role.has_followed() && global.newest_mark().stamp.time() > first_seen;
            let until = now.plus_ms(UNCHECKED_MS_MAX);
            self.past = match self.order.as_ref().map(|order| order.origin) {
                Some(Origin::Return) => Past::Copying,
                _ if is_fresh => Past::Proven,
                _ => Past::Unchecked { until, agreeing: BTreeSet::new() },
            };
        }
        let (present, order) = (id_of(global.shard.member()), self.order.as_ref());
        let origin = order.map(|order| order.origin);
        let is_complete = || {
            let is_current = order.is_some_and(|order| order.member == present);
            is_current && copy::missing(&own_slots(keys), &global.shard).next().is_none()
        };
        match &self.past {
            // The order is gone, so the instance is an ordinary one from now on.
            _ if self.is_ordered && order.is_none() => self.past = Past::Proven,
            // The others have ended the timeline that was on the disk, so they cannot vouch for it.
            Past::Unchecked { .. } | Past::Assumed if origin == Some(Origin::Return) => {
                self.past = Past::Copying;
            }
            Past::Unchecked { until, agreeing } => {
                let is_agreed = order.is_some_and(|order| {
                    let mut peers = order.peers.iter().filter(|it| it.step == PeerStep::Admitted);
                    peers.all(|peer| agreeing.contains(&peer.member))
                });
                if is_agreed {
                    self.past = Past::Proven;
                } else if now >= *until {
                    tracing::warn!("not all regions have confirmed that this data is the newest");
                    self.past = Past::Assumed;
                }
            }
            Past::Lost(member) if *member != present => self.past = Past::Copying,
            Past::Copying if is_complete() => self.past = Past::Proven,
            _ => {}
        }
        matches!(self.past, Past::Unchecked { .. })
    }
}
