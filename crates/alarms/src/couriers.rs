//! Takes messages to recipients: one at a time to each, and one for many alarms.
//!
//! ```text
//!   news --2 s: what belongs together comes together--> message --arrived--> Tell
//!     ^                                                    '--not--> a pause that grows --'
//! ```
//!
//! It is tried for as long as an alarm is raised, and for an hour after its end. What waits is in the state, which is bounded.

use std::collections::BTreeMap;

use api::Alarm;
use base::{Tick, UnixMs, clock};
use cluster::alarms::model::{AlarmChange, Recipient};
use cluster::alarms::{News, news};
use cluster::state::State;
use tokio::task::JoinSet;

use crate::message::{Delivery, Destination, Message};
use crate::server::ConfigServer;

/// When a host fails, several alarms follow each other: how long they are gathered for one message, ms.
const GATHER_MS: u64 = 2_000;
/// Between two messages to one recipient, ms.
const PAUSE_MS: u64 = 10_000;
/// After a message that did not arrive, ms; twice as long each time.
const RETRY_MS: u64 = 2_000;
const RETRY_MS_MAX: u64 = 300_000;

/// What becomes of the messages to one recipient.
#[derive(Debug, Default)]
struct Courier {
    /// Since when there is something to tell.
    waits: Option<Tick>,
    /// Not before.
    next: Tick,
    failures: u32,
    is_away: bool,
}

/// A message that was sent.
#[derive(Debug)]
struct Sent {
    to: u64,
    delivery: Delivery,
}

#[derive(Debug, Default)]
pub struct Couriers {
    couriers: BTreeMap<u64, Courier>,
    /// Ended with this.
    away: JoinSet<Sent>,
    /// Messages that have arrived, and of which the state does not know yet.
    unnoted: Vec<(u64, AlarmChange)>,
}

impl Couriers {
    /// Called once a second.
    pub async fn step(&mut self, server: &impl ConfigServer) {
        while let Some(done) = self.away.try_join_next() {
            match done {
                Ok(sent) => self.come_back(server, sent).await,
                Err(error) => tracing::error!(%error, "a message about alarms was given up"),
            }
        }
        for (to, told) in std::mem::take(&mut self.unnoted) {
            let is_known = server.state().alarms.recipients.contains_key(&to);
            if is_known && !server.record(told.clone()).await {
                self.unnoted.push((to, told));
                continue;
            }
            self.couriers.entry(to).or_default().is_away = false;
        }
        let (state, now, at) = (server.state(), clock::tick(), clock::unix_ms());
        let recipients = &state.alarms.recipients;
        self.couriers.retain(|id, _| recipients.contains_key(id));
        for (id, recipient) in recipients {
            if let Some(news) = self.due(&state, (*id, recipient), now, at) {
                self.send(server, &state, (*id, recipient), news);
            }
        }
    }

    /// What the recipient is to hear now.
    fn due(
        &mut self,
        state: &State,
        (id, recipient): (u64, &Recipient),
        now: Tick,
        at: UnixMs,
    ) -> Option<News> {
        let courier = self.couriers.entry(id).or_default();
        if courier.is_away {
            return None;
        }
        let news = news(&state.alarms, recipient, at);
        if news.is_empty() {
            courier.waits = None;
            return None;
        }
        let since = *courier.waits.get_or_insert(now);
        let is_due = now.ms_since(since) >= GATHER_MS && now >= courier.next;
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
        self.couriers.entry(to).or_default().is_away = true;
        self.away.spawn(async move { Sent { to, delivery: destination.deliver(&message).await } });
    }

    async fn come_back(&mut self, server: &impl ConfigServer, Sent { to, delivery }: Sent) {
        let Delivery { arrived, trouble } = delivery;
        let now = clock::tick();
        let courier = self.couriers.entry(to).or_default();
        // If only a part has arrived, the rest is the next message.
        let Some(why) = trouble.filter(|_| arrived.is_empty()) else {
            (courier.waits, courier.failures) = (None, 0);
            courier.next = now.plus_ms(PAUSE_MS);
            let numbers = |alarms: &[Alarm]| alarms.iter().map(|alarm| alarm.number).collect();
            let (raised, over) = (numbers(&arrived.raised), numbers(&arrived.over));
            // It does not set out again before the state knows.
            self.unnoted.push((to, AlarmChange::Tell { id: to, raised, over }));
            return;
        };
        let pause_ms = RETRY_MS.saturating_mul(1 << courier.failures.min(20)).min(RETRY_MS_MAX);
        courier.next = now.plus_ms(pause_ms);
        courier.failures += 1;
        courier.is_away = false;
        let state = server.state();
        let Some(recipient) = state.alarms.recipients.get(&to) else { return };
        if recipient.trouble.as_ref() != Some(&why) {
            tracing::warn!(to = recipient.shown, why, "a message about alarms has not arrived");
            server.record(AlarmChange::NoteTrouble { id: to, why }).await;
        }
    }
}
