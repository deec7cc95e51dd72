//! Tells that most of the config servers are gone. Then nobody leads, and nothing can be noted: the server with the smallest number that
//! still answers tells all recipients by itself, once. When there is a leader again, that one raises the alarm `no-majority`, which
//! tells that it is over.

use std::sync::Arc;
use std::time::Duration;

use api::ClusterStatus;
use api::majority::outlook;
use base::{Awake, clock};
use cluster::alarms::model::{NewAlarm, RaisedAlarm};
use cluster::alarms::{Gap, News, find, setting, shown};
use cluster::state::State;
use tokio::task::JoinSet;

use crate::message::{Destination, Message};
use crate::server::ConfigServer;

/// An election takes less.
const ELECTION: Duration = Duration::from_secs(5);
/// After the start of this server it waits longer: the others may be starting as well.
const START: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct Outage {
    has_had_leader: bool,
    since: Option<Awake>,
    is_told: bool,
    /// The newest one that is over.
    gap: Option<Gap>,
    /// Messages on their way. Nobody waits for them: this server may lead soon.
    away: JoinSet<()>,
}

impl Outage {
    /// Called once a second, on every server.
    pub fn look(&mut self, server: &impl ConfigServer, has_leader: bool) -> Option<Gap> {
        while self.away.try_join_next().is_some() {}
        let now = clock::awake();
        if has_leader {
            if let Some(since) = self.since.take().filter(|_| self.has_had_leader) {
                self.gap = Some(Gap { until: clock::unix_ms(), ms: now.ms_since(since) });
            }
            (self.has_had_leader, self.is_told) = (true, false);
            return self.gap;
        }
        let since = *self.since.get_or_insert(now);
        let patience = if self.has_had_leader { ELECTION } else { START };
        if self.is_told || now.since(since) < patience {
            return self.gap;
        }
        let servers = server.servers();
        if is_first(&servers) {
            self.is_told = true;
            tell(&server.state(), &servers, &mut self.away);
        }
        self.gap
    }
}

/// Whether no server with a smaller number answers this one.
fn is_first(servers: &ClusterStatus) -> bool {
    let alive = servers.members.iter().filter(|member| member.answers());
    alive.map(|member| member.id).min() == Some(servers.server)
}

fn tell(state: &State, servers: &ClusterStatus, away: &mut JoinSet<()>) {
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
        away.spawn(async move {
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
