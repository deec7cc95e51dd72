//! Tells a leader that its state is older than what it has ordered before: the disk of the config servers was put back to an older copy,
//! a snapshot of the machine for example. Pure.
//!
//! Orders are made of a state that a majority has confirmed, so on a leader whose log is whole no host holds newer ones.

use api::HostReport;
use base::Tick;

use crate::config_recovery::model::is_of_later_group;
use crate::observed::Observed;
use crate::state::State;

/// What a host has seen and the state does not hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Newer {
    /// The newest revision that is known of.
    pub revision: u64,
    /// The revisions lie as far apart as those of a state and of one that was restored from it: other config servers may be in charge.
    pub is_restored: bool,
    /// In words that follow "the state is older than":
    pub what: String,
}

/// Whether the report shows more than the state can have ordered.
pub fn newer(desired: &State, report: &HostReport) -> Option<Newer> {
    if report.revision > desired.revision {
        return Some(Newer {
            revision: report.revision,
            is_restored: is_of_later_group(report.revision, desired.revision),
            what: format!(
                "the orders that host {} holds (revision {}, and the newest here is {})",
                report.host, report.revision, desired.revision
            ),
        });
    }
    let mut states = report.nodes.iter().filter_map(|node| node.state.as_ref());
    let ahead = states.find_map(|state| {
        let node = desired.nodes.get(&state.node)?;
        let shard = desired.shards.get(&node.shard)?;
        let is_it = (node.incarnation, node.shard) == (state.incarnation, state.shard)
            && node.host == report.host
            && report.cluster == state.cluster;
        // Where nobody knows the master yet, or did until a moment ago, later epochs are expected.
        let newest = shard.epoch.0.saturating_add(shard.epochs_skipped);
        (is_it && !shard.unsettled && state.epoch.0 > newest).then_some((state, shard))
    });
    ahead.map(|(state, shard)| Newer {
        revision: desired.revision,
        is_restored: false,
        what: format!("epoch {} of {}, which {} knows", state.epoch, shard.id, state.node),
    })
}

/// Whether a config server that was started at `start` may name masters. An older copy of the disk is only ever read at a start, and any host may
/// show that it is one: so all of them are heard first, or given the time for it.
pub fn may_name(desired: &State, observed: &Observed, start: Tick, now: Tick) -> bool {
    now.ms_since(start) >= desired.timing.gather_ms
        || desired
            .hosts
            .keys()
            .all(|host| observed.hosts.contains_key(host) || desired.is_given_up(host))
}

#[cfg(test)]
mod tests {
    use api::Agent;
    use base::{ClusterId, UnixMs};

    use super::*;
    use crate::state::{Command, Proposal};

    fn report(revision: u64) -> HostReport {
        let agent = Agent { start: 1, pid: 1, seq: 1, ..Agent::default() };
        HostReport { revision, ..HostReport::new(ClusterId(1), "b", agent) }
    }

    #[test]
    fn newer_orders_show_that_the_state_is_an_older_copy() {
        let desired = State { revision: 100, ..State::default() };
        assert_eq!(newer(&desired, &report(0)), None, "a new host");
        assert_eq!(newer(&desired, &report(100)), None);
        let found = newer(&desired, &report(140)).unwrap();
        assert_eq!((found.revision, found.is_restored), (140, false));
        assert!(found.what.contains("host b") && found.what.contains("140"), "{}", found.what);
        let restored = desired.clone().after_loss().revision;
        assert!(newer(&desired, &report(restored)).unwrap().is_restored);
    }

    /// A second time it is as far behind as the first one has jumped.
    #[test]
    fn a_state_is_put_back_to_the_same_copy_more_than_once() {
        let copy = State { revision: 100, nodes_made: 3, ..State::default() };
        let mut made = copy.nodes_made;
        let mut held = 140;
        for _ in 0..5 {
            let found = newer(&copy, &report(held)).unwrap();
            assert!(!found.is_restored, "revision {held}");
            let mut state = copy.clone();
            let command = Command::ResumeOlder { newest: found.revision, what: found.what };
            state.apply(&Proposal { at: UnixMs(1), command }).unwrap();
            assert!(state.revision > held && state.nodes_made > made, "no number is given twice");
            (held, made) = (state.revision + 40, state.nodes_made);
        }
    }

    #[test]
    fn a_new_process_hears_all_hosts_before_it_names_a_master() {
        let mut desired = State::default();
        let mut observed = Observed::new(Tick(0));
        let ms = |ms: u64| Tick(0).plus_ms(ms);
        assert!(may_name(&desired, &observed, ms(0), ms(0)), "there are none");
        desired.hosts.insert("b".into(), Default::default());
        assert!(!may_name(&desired, &observed, ms(0), ms(200)));
        assert!(
            may_name(&desired, &observed, ms(0), ms(desired.timing.gather_ms)),
            "it may be lost"
        );
        observed.accept(ClusterId(1), &desired, &report(0), ms(200)).unwrap();
        assert!(may_name(&desired, &observed, ms(0), ms(200)));
    }
}
