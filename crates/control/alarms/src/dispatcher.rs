//! Sends undelivered alarms to their recipients: one message at a time to each recipient, and many alarms in one message.
//!
//! ```text
//!   undelivered alarms --collected for 2 s--> message --delivered--> commit AlarmChange::Tell
//!      ^                                         '--failed--> growing pause --.
//!      '----------------------------------------------------------------------'
//! ```
//!
//! Delivery is retried while an alarm is raised, and for an hour after its end. The only queue is the state, which is bounded.

use std::collections::BTreeMap;

use api::{Alarm, Backoff};
use base::{Tick, UnixMs, clock};
use planner::alarms::model::{AlarmChange, Recipient};
use planner::alarms::{News, news};
use planner::state::State;
use tokio::task::JoinSet;

use crate::message::{Delivery, Destination, Message};
use crate::server::ConfigServer;

/// How long alarms are collected for one message, ms. When a host fails, several alarms follow each other.
const GATHER_MS: u64 = 2_000;
/// The pause between two messages to one recipient, ms.
const PAUSE_MS: u64 = 10_000;
/// The pause after a failed delivery.
const RETRY: Backoff = Backoff { first_ms: 2_000, max_ms: 300_000 };

/// When the next message to one recipient is due.
#[derive(Debug, Default)]
struct Schedule {
    /// Since when the recipient has had undelivered alarms.
    pending_since: Option<Tick>,
    /// The earliest time for the next message.
    not_before: Tick,
    failures: u32,
    is_sending: bool,
}

/// The result of one delivery.
#[derive(Debug)]
struct Finished {
    to: u64,
    delivery: Delivery,
}

#[derive(Debug, Default)]
pub struct Dispatcher {
    schedules: BTreeMap<u64, Schedule>,
    /// Deliveries in progress. Dropping the dispatcher aborts them.
    deliveries: JoinSet<Finished>,
    /// Successful deliveries that are not committed yet.
    unrecorded: Vec<(u64, AlarmChange)>,
}

impl Dispatcher {
    /// Records finished deliveries, and starts those that are due. Call this once a second on the leader.
    pub async fn step(&mut self, server: &impl ConfigServer) {
        while let Some(done) = self.deliveries.try_join_next() {
            match done {
                Ok(finished) => self.finish(server, finished).await,
                Err(error) => tracing::error!(%error, "a message about alarms was given up"),
            }
        }
        for (to, change) in std::mem::take(&mut self.unrecorded) {
            let is_known = server.state().alarms.recipients.contains_key(&to);
            if is_known && !server.record(change.clone()).await {
                self.unrecorded.push((to, change));
                continue;
            }
            self.schedules.entry(to).or_default().is_sending = false;
        }
        let (state, now, at) = (server.state(), clock::tick(), clock::unix_ms());
        let recipients = &state.alarms.recipients;
        self.schedules.retain(|id, _| recipients.contains_key(id));
        for (id, recipient) in recipients {
            if let Some(news) = self.due(&state, (*id, recipient), now, at) {
                self.send(server, &state, (*id, recipient), news);
            }
        }
    }

    /// The alarms to send to the recipient now, if a message is due.
    fn due(
        &mut self,
        state: &State,
        (id, recipient): (u64, &Recipient),
        now: Tick,
        at: UnixMs,
    ) -> Option<News> {
        let schedule = self.schedules.entry(id).or_default();
        if schedule.is_sending {
            return None;
        }
        let news = news(&state.alarms, recipient, at);
        if news.is_empty() {
            schedule.pending_since = None;
            return None;
        }
        let since = *schedule.pending_since.get_or_insert(now);
        let is_due = now.ms_since(since) >= GATHER_MS && now >= schedule.not_before;
        is_due.then_some(news)
    }

    fn send(
        &mut self,
        server: &impl ConfigServer,
        state: &State,
        (to, recipient): (u64, &Recipient),
        news: News,
    ) {
        let message = Message::of(server.cluster(), news);
        let destination = Destination::of(&state.alarms, recipient);
        self.schedules.entry(to).or_default().is_sending = true;
        self.deliveries
            .spawn(async move { Finished { to, delivery: destination.deliver(&message).await } });
    }

    async fn finish(&mut self, server: &impl ConfigServer, Finished { to, delivery }: Finished) {
        let Delivery { arrived, trouble } = delivery;
        let now = clock::tick();
        let schedule = self.schedules.entry(to).or_default();
        // If only some alarms were delivered, the next message carries the others.
        let Some(why) = trouble.filter(|_| arrived.is_empty()) else {
            (schedule.pending_since, schedule.failures) = (None, 0);
            schedule.not_before = now.plus_ms(PAUSE_MS);
            let numbers = |alarms: &[Alarm]| alarms.iter().map(|alarm| alarm.number).collect();
            let (raised, over) = (numbers(&arrived.raised), numbers(&arrived.over));
            // `is_sending` stays set until this change is committed, so the alarms are not sent twice.
            self.unrecorded.push((to, AlarmChange::Tell { id: to, raised, over }));
            return;
        };
        let pause_ms = RETRY.pause_ms(schedule.failures + 1);
        schedule.not_before = now.plus_ms(pause_ms);
        schedule.failures += 1;
        schedule.is_sending = false;
        let state = server.state();
        let Some(recipient) = state.alarms.recipients.get(&to) else { return };
        if recipient.trouble.as_ref() != Some(&why) {
            tracing::warn!(to = recipient.shown, why, "a message about alarms has not arrived");
            server.record(AlarmChange::NoteTrouble { id: to, why }).await;
        }
    }
}
