//! Raises alarms while this config server leads, and tells people of them.
//!
//! ```text
//!   once a second:  Facts --Watch (cluster, pure)--> Note --Raft--> AlarmState --news--> couriers --> webhooks, email
//!                                                                       ^------- Tell -------'
//! ```
//!
//! Invariants
//! - What a recipient was told is in the state: the next leader tells it no second time, unless this one died between the message and
//!   the note of it.
//! - A recipient that cannot be reached holds up nobody else.
//! - Logs, events and the status have no URL, password or token: see [`message`].

mod couriers;
mod format;
mod mail;
mod message;
mod outage;
mod webhook;

use std::time::Duration;

use api::ApiError;
use base::{Tick, clock};
use cluster::alarms::model::AlarmChange;
use cluster::alarms::{Facts, Gap, Watch};
use cluster::state::Command;
use cluster::status::status;
use couriers::Couriers;
pub(crate) use mail::{check as check_mail, is_address};
pub(crate) use message::{Destination, Message};
use outage::Outage;
use tokio::time::MissedTickBehavior;
pub(crate) use webhook::{check as check_webhook, format_of, shown as shown_webhook};

use crate::rest::App;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The memory of one leadership.
struct Leading {
    since: Tick,
    watch: Watch,
    couriers: Couriers,
}

/// Until it is dropped. `probes`: see [`Options::probes`](crate::Options::probes).
pub(crate) async fn run(app: App, probes: bool) {
    tokio::select! {
        () = watch(app.clone()) => {}
        () = crate::probe::run(app), if probes => {}
    }
}

async fn watch(app: App) {
    let mut looks = tokio::time::interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut leading, mut outage) = (None, Outage::default());
    loop {
        looks.tick().await;
        let gap = outage.look(&app).await;
        // Others are in charge, and tell of what they see.
        let change = match app.controller.given_up() {
            None => look(&app, &mut leading, gap),
            Some(_) => return,
        };
        let Ok(change) = change else {
            // Messages on their way are broken off: the next leader sends them.
            leading = None;
            continue;
        };
        if let Some(change) = change {
            commit(&app, change).await;
        }
        if let Some(leading) = &mut leading {
            leading.couriers.step(&app).await;
        }
    }
}

/// What has changed since the last look; an error where this server does not lead.
fn look(
    app: &App,
    leading: &mut Option<Leading>,
    gap: Option<Gap>,
) -> Result<Option<AlarmChange>, ApiError> {
    let consensus = &app.controller.consensus;
    let servers = consensus.roster().status(consensus, app.cluster);
    let latest = app.metrics.latest_for_alarms();
    app.controller.with(|desired, observed, now| {
        let since = observed.leading_since;
        let known = leading.take().filter(|known| known.since == since);
        let begin = || Leading { since, watch: Watch::new(now), couriers: Couriers::default() };
        let known = leading.insert(known.unwrap_or_else(begin));
        let (status, at) = (status(desired, observed, now), clock::unix_ms());
        known.watch.look(&Facts {
            desired,
            observed,
            status: &status,
            servers: &servers,
            latest: &latest,
            gap,
            now,
            at,
        })
    })
}

/// Whether the state has it now.
async fn commit(app: &App, change: AlarmChange) -> bool {
    let command = Command::from(change);
    match app.controller.commit(&command).await {
        Ok(_) => true,
        Err(error) => {
            // It comes again with the next look. While hosts are upgraded not all servers know of alarms yet.
            tracing::debug!(%error, "alarms are not noted yet");
            false
        }
    }
}
