//! Reports that most config servers are gone. Without a leader nothing can be committed, so the reachable server with
//! the smallest number notifies all recipients, once. The next leader raises the alarm `no-majority`, which reports the
//! end of the outage.

use std::sync::Arc;
use std::time::Duration;

use api::ClusterStatus;
use api::majority::outlook;
use base::{Awake, clock};
use planner::alarms::model::{NewAlarm, RaisedAlarm};
use planner::alarms::{Gap, News, find, setting, shown};
use planner::state::State;
use tokio::task::JoinSet;

use crate::message::{Destination, Message};
use crate::server::ConfigServer;

/// How long there may be no leader before it counts as an outage. An election takes less.
const ELECTION: Duration = Duration::from_secs(5);
/// Replaces `ELECTION` just after this server has started, when the other servers may still be starting.
const START: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct Outage {
    has_had_leader: bool,
    since: Option<Awake>,
    is_reported: bool,
    /// The most recent period without a leader, once that period has ended.
    gap: Option<Gap>,
    /// Deliveries in progress. They are not awaited, because this server may become leader soon.
    deliveries: JoinSet<()>,
}

impl Outage {
    /// Call this once a second on every server. Returns the most recent finished period without a leader.
    pub fn check(&mut self, server: &impl ConfigServer, has_leader: bool) -> Option<Gap> {
        while self.deliveries.try_join_next().is_some() {}
        let now = clock::awake();
        if has_leader {
            if let Some(since) = self.since.take().filter(|_| self.has_had_leader) {
                self.gap = Some(Gap { until: clock::unix_ms(), ms: now.ms_since(since) });
            }
            (self.has_had_leader, self.is_reported) = (true, false);
            return self.gap;
        }
        let since = *self.since.get_or_insert(now);
        let patience = if self.has_had_leader { ELECTION } else { START };
        if self.is_reported || now.since(since) < patience {
            return self.gap;
        }
        let servers = server.servers();
        if is_first(&servers) {
            self.is_reported = true;
            notify_all(&server.state(), &servers, &mut self.deliveries);
        }
        self.gap
    }
}

/// Whether no server with a smaller number answers this one.
fn is_first(servers: &ClusterStatus) -> bool {
    let alive = servers.members.iter().filter(|member| member.answers());
    alive.map(|member| member.id).min() == Some(servers.server)
}

fn notify_all(state: &State, servers: &ClusterStatus, deliveries: &mut JoinSet<()>) {
    let Some(rule) = find("no-majority") else { return };
    let (setting, at) = (setting(&state.alarms, rule), clock::unix_ms());
    let what = NewAlarm {
        rule: rule.name.to_owned(),
        severity: setting.severity,
        instance: None,
        subject: "config servers".to_owned(),
        occasion: at.0,
        is_moment: true,
        message: format!(
            "config server {} hears of no leader: {}",
            servers.server,
            outlook(servers)
        ),
    };
    if !setting.on || state.alarms.silence_of(&what, at).is_some() {
        return;
    }
    tracing::error!("{}", what.message);
    let alarm = RaisedAlarm { number: 0, what, since: at, until: None, silenced: None };
    let raised = vec![shown(&state.alarms, &alarm, at)];
    let message = Arc::new(Message::of(servers.cluster, News { raised, over: Vec::new() }));
    for recipient in state.alarms.recipients.values() {
        if !recipient.wants(&alarm.what) {
            continue;
        }
        let destination = Destination::of(&state.alarms, recipient);
        let (message, to) = (Arc::clone(&message), recipient.shown.clone());
        deliveries.spawn(async move {
            if let Some(why) = destination.deliver(&message).await.trouble {
                tracing::warn!(to, why, "a message about alarms has not arrived");
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use api::MemberStatus;
    use base::ClusterId;

    use super::*;

    #[test]
    fn one_of_those_that_answer_tells_it() {
        let member = |id: u64, silent_ms: u64| MemberStatus {
            id,
            address: String::new(),
            leader: false,
            voter: true,
            silent_ms: Some(silent_ms),
            lag_entries: None,
        };
        let is_first = |server: u64| {
            let members = vec![member(1, 9_000), member(2, 0), member(3, 0)];
            let cluster = ClusterId(1);
            super::is_first(&ClusterStatus { cluster, server, leader: None, term: 1, members })
        };
        assert_eq!([1, 2, 3].map(is_first), [false, true, false]);
    }
}
