//! FAILOVER: the master of Redis replicas hands its role to one of them, and follows it.
//!
//! ```text
//!   FAILOVER --> Waiting --a replica has everything--> Handing over --it continues our history--> its replica
//!                  |  `- timeout, FORCE ------------------^   |
//!                  `- timeout, ABORT --> master again <-------'- it refuses, ABORT
//! ```
//!
//! Invariants
//! - From the command to the end nothing is written, so what one replica has is everything.
//! - The node is a replica from the moment at which it asks the other to be master: never are there two masters.

use base::Tick;
use wire::resp::reply::ErrorReply;

use crate::basics::clock::monotonic_clock;
use crate::basics::holds::Holds;
use crate::clients::frontend::Frontend;
use crate::clients::redis_replicas::downstream::Downstream;
use crate::persistence::parts::Surroundings;
use crate::transfers::interop::follower::Follower;

/// Where a replica serves its clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Target {
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// What FAILOVER asks for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Order {
    /// `None`: the first replica that has everything.
    pub(crate) target: Option<Target>,
    pub(crate) timeout_ms: Option<u64>,
    /// At the end of the timeout the target becomes master though it lacks something.
    pub(crate) is_forced: bool,
}

/// A failover under way.
#[derive(Clone, Debug)]
pub(crate) struct Failover {
    order: Order,
    deadline: Option<Tick>,
    is_handing_over: bool,
}

impl Failover {
    /// `master_failover_state` of INFO.
    pub(crate) fn state(&self) -> &'static str {
        if self.is_handing_over { "failover-in-progress" } else { "waiting-for-sync" }
    }
}

const NOT_A_REPLICA: ErrorReply =
    ErrorReply::new("ERR FAILOVER target HOST and PORT is not a replica.");

impl Follower {
    /// FAILOVER, when its words are in order.
    pub(crate) fn begin_failover(
        &mut self,
        around: &mut Surroundings<'_>,
        order: Order,
    ) -> Result<(), ErrorReply> {
        if around.front.source.is_empty() {
            return Err(ErrorReply::new("ERR FAILOVER requires connected replicas."));
        }
        if order.is_forced && (order.timeout_ms.is_none() || order.target.is_none()) {
            return Err(ErrorReply::new(
                "ERR FAILOVER with force option requires both a timeout and target HOST and IP to be specified.",
            ));
        }
        if let Some(target) = &order.target {
            if !replicas(around.front).any(|(at, _)| at == *target) {
                return Err(NOT_A_REPLICA);
            }
            let is_online =
                |(at, replica): (Target, &Downstream)| at == *target && replica.is_online();
            if !replicas(around.front).any(is_online) {
                return Err(ErrorReply::new("ERR FAILOVER target replica is not online."));
            }
            tracing::info!("FAILOVER requested to {}:{}.", target.host, target.port);
        } else {
            tracing::info!("FAILOVER requested.");
        }
        let deadline = order.timeout_ms.map(|ms| monotonic_clock().plus_ms(ms));
        self.failover = Some(Failover { order, deadline, is_handing_over: false });
        around.env.holds.is_failing_over = true;
        around.front.source.wants_acks = true;
        Ok(())
    }

    /// The order is given up, or was obeyed: writes go on, as far as the role allows.
    fn end_failover(&mut self, holds: &mut Holds) {
        self.failover = None;
        holds.is_failing_over = false;
    }

    /// The node remains the master, or is it again. `false`: there is nothing to abort.
    pub(crate) fn abort_failover(&mut self, around: &mut Surroundings<'_>, why: &str) -> bool {
        let Some(failover) = self.failover.take() else { return false };
        tracing::info!("{why}; failover aborted while in state {}", failover.state());
        self.end_failover(&mut around.env.holds);
        if failover.is_handing_over {
            self.lead_alone(around);
            around.env.config.note_master("");
        }
        true
    }

    /// The target has answered: we follow it.
    pub(super) fn complete_failover(&mut self, holds: &mut Holds) {
        if self.failover.is_some() {
            tracing::info!("Failover completed: this node follows the new master.");
            self.end_failover(holds);
        }
    }

    pub(super) fn is_handing_over(&self) -> bool {
        self.failover.as_ref().is_some_and(|failover| failover.is_handing_over)
    }

    /// Hands over to a replica that has caught up, or ends the wait at the timeout.
    pub(super) fn poll_failover(&mut self, around: &mut Surroundings<'_>) {
        let Some(failover) = self.failover.as_ref().filter(|failover| !failover.is_handing_over)
        else {
            return;
        };
        let is_late = failover.deadline.is_some_and(|deadline| monotonic_clock() >= deadline);
        let wanted = failover.order.target.clone();
        if is_late && !failover.order.is_forced {
            self.abort_failover(around, "Replica never caught up before timeout");
            return;
        }
        let target = if is_late {
            let target = wanted.expect("it is demanded together with force");
            let Target { host, port } = &target;
            tracing::info!("Failover to {host}:{port} time out exceeded, failing over.");
            Some(target)
        } else {
            let offset = around.keys.stream().offset();
            let mut able = replicas(around.front).filter(|(at, replica)| {
                let is_meant = wanted.as_ref().is_none_or(|wanted| wanted == at);
                is_meant && replica.is_online() && replica.acked >= offset
            });
            able.next().map(|(at, _)| at)
        };
        let Some(Target { host, port }) = target else { return };
        tracing::info!("Failover target is {host}:{port}, which is asked to be the master.");
        if let Some(failover) = &mut self.failover {
            failover.is_handing_over = true;
        }
        around.env.config.note_master(&format!("{host} {port}"));
        self.follow_redis(around, host, port, 0);
    }
}

/// The client address and the state of each replica. A replica that announced no port cannot become master.
fn replicas(front: &Frontend) -> impl Iterator<Item = (Target, &Downstream)> {
    front.source.tokens().filter_map(|token| {
        let session = front.clients.get(token)?;
        let replica = session.downstream.as_deref().filter(|it| it.listening_port != 0)?;
        let host = replica.host(&session.peer);
        Some((Target { host, port: replica.listening_port }, replica))
    })
}
