//! A config server whose host is gone in a drill is gone with it: it stops, and starts again from its disk.
//!
//! Agents must hear of the drill before that, some of them from this very server, so it leaves a moment later.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base::{UnixMs, clock};
use planner::drills;
use planner::state::State;
use tokio::sync::watch;

/// Agents ask ten times a second. One that hears nothing in this time hears it from another server.
const FAREWELL: Duration = Duration::from_millis(500);

/// The drill that the newest absence was for, so that there is one for each.
#[derive(Debug, Default)]
pub(crate) struct Absences {
    newest: u64,
}

impl Absences {
    /// Returns when the host at `own` goes, with the time for which it is gone.
    pub(crate) async fn next(
        &mut self,
        mut state: watch::Receiver<Arc<State>>,
        own: IpAddr,
    ) -> Duration {
        loop {
            let left = self.look(&state.borrow_and_update(), own, clock::unix_ms());
            if let Some(left) = left {
                tokio::time::sleep(FAREWELL).await;
                return left;
            }
            if state.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// What is left of a new drill that concerns this server. A process that was started in the middle of it cannot know that, so it
    /// asks the clock. If that is wrong, the server is gone once more, or not at all; majorities do not depend on it.
    fn look(&mut self, state: &State, own: IpAddr, now: UnixMs) -> Option<Duration> {
        let drill = state.drill.as_ref().filter(|drill| drill.id > self.newest)?;
        self.newest = drill.id;
        let left = drill.at.plus_ms(drill.ms).0.saturating_sub(now.0).min(drill.ms);
        let is_there = drills::addresses(state, &drill.hosts).contains(&own);
        // In a cut of the network the server goes on, and the agent of its host drops its packets.
        (is_there && left > 0 && !state.is_network_drill()).then(|| Duration::from_millis(left))
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use api::{DrillKind, Place, ProcessId};
    use base::{NodeId, ShardId};
    use planner::drills::model::Drill;
    use planner::hosts::model::Host;

    use super::*;

    #[test]
    fn it_is_gone_once_for_each_drill_of_its_host() {
        let own = IpAddr::from([10, 0, 0, 1]);
        let mut state = State::default();
        let host = |ip: IpAddr| Host {
            place: Place { address: Some(ip), ..Place::default() },
            draining: false,
        };
        state.hosts.insert("a".into(), host(own));
        state.hosts.insert("b".into(), host(Ipv4Addr::LOCALHOST.into()));
        let mut order = |id: u64, name: &str| {
            state.drill = Some(Drill {
                id,
                at: UnixMs(1_000_000),
                kind: DrillKind::Host,
                shard: ShardId(0),
                node: NodeId(1),
                process: ProcessId { pid: 1, started: 1 },
                hosts: vec![name.into()],
                ms: 20_000,
            });
            state.clone()
        };
        let mut absences = Absences::default();
        let mut look = |state: &State, ms: u64| absences.look(state, own, UnixMs(1_000_000 + ms));
        let first = order(7, "a");
        assert_eq!(look(&first, 500), Some(Duration::from_millis(19_500)));
        assert_eq!(look(&first, 19_000), None, "it has been");
        assert_eq!(look(&order(9, "b"), 500), None, "another host");
        assert_eq!(look(&order(12, "a"), 20_000), None, "it is over");
        let cut = State { network_drill: Some(13), ..order(13, "a") };
        assert_eq!(look(&cut, 500), None, "only the network is cut");
        assert_eq!(
            Absences::default().look(&order(13, "a"), own, UnixMs(0)).unwrap().as_secs(),
            20
        );
    }
}
