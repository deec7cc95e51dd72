//! Evaluates the alarm rules while this config server leads, and has the crate `alarms` deliver the result.
//!
//! ```text
//!   once a second:  Facts --Watch (planner, pure)--> AlarmChange --Raft--> AlarmState --> alarms: webhooks, email
//! ```

use std::sync::Arc;
use std::time::Duration;

use alarms::{ConfigServer as _, Dispatcher, Outage};
use api::ApiError;
use base::{Tick, clock};
use planner::alarms::model::AlarmChange;
use planner::alarms::{Facts, Gap, Watch};
use planner::status::status;
use tokio::time::{MissedTickBehavior, timeout};

use crate::consensus::Consensus;
use crate::controller::Controller;
use crate::metrics::Metrics;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A leader usually knows at once whether it still leads. After its machine was suspended it has to ask the others.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// The state that lasts while this server leads.
struct Leading {
    since: Tick,
    watch: Watch,
    dispatcher: Dispatcher,
}

/// Runs until the future is dropped. `probes`: see [`Options::probes`](crate::Options::probes).
pub(crate) async fn run(controller: Arc<Controller>, metrics: Arc<Metrics>, probes: bool) {
    tokio::select! {
        () = watch(&controller, &metrics) => {}
        () = crate::probe::run(&controller), if probes => {}
    }
}

async fn watch(controller: &Controller, metrics: &Arc<Metrics>) {
    let mut looks = tokio::time::interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut leading, mut outage) = (None, Outage::default());
    for second in 0_u64.. {
        looks.tick().await;
        let gap = outage.check(controller, has_leader(&controller.consensus).await);
        // A server that has given up evaluates no rules: the servers that replace it raise the alarms.
        let change = match controller.given_up() {
            None if second.is_multiple_of(controller.pace().alarm_seconds()) => {
                look(controller, metrics, &mut leading, gap).await
            }
            None => controller.with(|_, _, _| None),
            Some(_) => return,
        };
        let Ok(change) = change else {
            // Aborts the deliveries in progress: the next leader sends these messages.
            leading = None;
            continue;
        };
        if let Some(change) = change {
            controller.record(change).await;
        }
        if let Some(leading) = &mut leading {
            leading.dispatcher.step(controller).await;
        }
    }
}

/// The alarms that were raised or ended since the last evaluation. Fails if this server does not lead.
async fn look(
    controller: &Controller,
    metrics: &Arc<Metrics>,
    leading: &mut Option<Leading>,
    gap: Option<Gap>,
) -> Result<Option<AlarmChange>, ApiError> {
    controller.with(|_, _, _| ())?;
    let (servers, metrics, known) = (controller.servers(), Arc::clone(metrics), leading.take());
    let latest = controller.pace().aside(move || metrics.latest_for_alarms()).await;
    let looked = controller.survey(move |desired, observed, now| {
        let since = observed.leading_since;
        let begin = || Leading { since, watch: Watch::new(now), dispatcher: Dispatcher::default() };
        let mut known = known.filter(|known| known.since == since).unwrap_or_else(begin);
        let (status, at) = (&status(desired, observed, now), clock::unix_ms());
        let facts =
            Facts { desired, observed, status, servers: &servers, latest: &latest, gap, now, at };
        (known.watch.look(&facts), known)
    });
    let (change, known) = looked.await?;
    *leading = Some(known);
    Ok(change)
}

/// Whether a majority has a leader, as far as this server knows. An isolated leader still claims to lead, so it must confirm.
async fn has_leader(consensus: &Consensus) -> bool {
    let servers = consensus.servers();
    match servers.leader {
        Some(leader) if leader == servers.own_id => {
            timeout(CONFIRM_TIMEOUT, consensus.certainly_leads()).await.unwrap_or(false)
        }
        leader => leader.is_some(),
    }
}
