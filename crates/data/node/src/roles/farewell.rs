//! How clients leave a master that is replaced as planned: whoever waits for an answer gets one.
//!
//! ```text
//!   ROLE REPLICA, and the lease still holds
//!     |- replies that have passed their barrier leave; clients that wait for more are closed, unheard
//!     |- blocked commands: -UNBLOCKED      writes, those that the fence has held first: -READONLY
//!     |- reads: the client is closed       PING, SELECT, CLIENT, MULTI ...: as ever
//!     |- the endpoint: a successor on this host gets the very socket; else it stays open, for -READONLY
//!     |  (with a fixed client address it stays in any case, and is then that of a replica)
//!     |- clients that were refused something are closed when all that they have sent is answered
//!     `- FAREWELL_MS later: all others are closed
//! ```
//!
//! Invariants
//! - No data is shown from the step down on: the successor may have changed it.
//! - What was not safe by the rules of the mastership that ends is never acknowledged by the looser ones of a replica.
//!
//! In an instance with several shards each command is told where the new master is (`sharding`), and proxies stay connected.

use std::net::SocketAddr;
use std::time::Duration;

use base::Tick;
use wire::resp::reply::ErrorReply;

use super::master::Bound;
use super::{Replication, Role};
use crate::clients::blocking::ROLE_CHANGED;
use crate::clients::frontend::Frontend;
use crate::persistence::parts::Surroundings;

/// How long clients are answered that did not know yet, ms.
const FAREWELL_MS: u64 = 100;
/// The same where the address goes with the master: the end of a connection must be told while it is still here.
const FAREWELL_VIP_MS: u64 = 5;
/// How long the socket of the endpoint waits for the successor. One that is older than this takes no sockets over, and
/// waits for the address.
const SUCCESSOR_PATIENCE: Duration = Duration::from_secs(3);

/// What clients hear whose master has been replaced. `READONLY` makes client libraries connect again.
const REPLACED: ErrorReply =
    ErrorReply::new("READONLY Another node is the master now. Connect to the endpoint again");

#[derive(Debug)]
pub(super) struct Farewell {
    until: Tick,
    /// The time counts from the next turn: the turn of the order waits for the disk, and answers no held command.
    begins_next_turn: bool,
    /// Still open, as the successor is on another host.
    endpoint: Option<Bound>,
}

impl Farewell {
    pub(super) fn left(&self, now: Tick) -> Duration {
        self.until.since(now)
    }
}

impl Replication {
    /// The refusal of what only a master does, while clients of the master that this node was are still connected.
    #[inline]
    pub(crate) fn replaced(&self) -> Option<ErrorReply> {
        self.farewell.is_some().then_some(REPLACED)
    }

    /// The master that this node was is replaced by the one at `successor`, while its lease holds: its clients are told.
    pub(super) fn take_leave(
        &mut self,
        around: &mut Surroundings<'_>,
        successor: SocketAddr,
        now: Tick,
    ) {
        let passed = self.pass(around.keys.passed_op(), around.keys.wants_fsync());
        around.front.release_passed(around.keys, passed);
        if let Some(sharding) = &around.sharding {
            sharding.redirect_blocked(around.front, around.keys.grouping(), |_| true);
        }
        around.front.unblock_all(ROLE_CHANGED);
        let is_here = Some(successor.ip()) == self.own_ip;
        let keeps = |address| self.keeps(address);
        let stays = matches!(&self.role, Role::Master(it) if it.served_at().is_some_and(keeps));
        let Role::Master(mastership) = &mut self.role else { return };
        let is_vip = mastership.goes_with_address();
        let until = now.plus_ms(if is_vip { FAREWELL_VIP_MS } else { FAREWELL_MS });
        let mut endpoint = mastership.release_endpoint();
        if is_here
            && !stays
            && let Some(bound) = endpoint.take()
        {
            bound.hand_over(&mut around.front.net, SUCCESSOR_PATIENCE);
        }
        self.farewell = Some(Farewell { until, begins_next_turn: !is_vip, endpoint });
        // Commands that were held are looked at in the next turn.
        self.has_more = true;
    }

    /// Closes the clients of the former master when they had their time, or at once.
    pub(super) fn end_farewell(&mut self, front: &mut Frontend, now: Option<Tick>) {
        if let (Some(farewell), Some(now)) = (&mut self.farewell, now)
            && std::mem::take(&mut farewell.begins_next_turn)
        {
            farewell.until = now.plus_ms(FAREWELL_MS);
        }
        let is_over = |farewell: &mut Farewell| now.is_none_or(|now| now >= farewell.until);
        let Some(farewell) = self.farewell.take_if(is_over) else { return };
        if let Some(bound) = farewell.endpoint {
            bound.close(&mut front.net);
        }
        front.dismiss_clients();
    }
}
