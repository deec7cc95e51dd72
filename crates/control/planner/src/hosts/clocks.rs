//! The wall clocks of the hosts, side by side. Pure.
//!
//! No decision about masters rests on them. Certificates end by them, and clients name deadlines by them. One clock cannot say whether
//! it is right, but two that are hours apart can be told.

use api::{NodeRole, NodeState};
use base::{Tick, UnixMs};
use trust::CLOCK_LATE;

use crate::observed::{FRESH_MS, Observed};

/// Clocks that are further apart are not kept right, ms. A report may have been on its way for some seconds.
const APART_MS_MIN: u64 = 10_000;

/// What the clocks of all hosts that were heard of show now.
fn times(observed: &Observed, now: Tick) -> impl Iterator<Item = (UnixMs, &str)> {
    observed.hosts.iter().filter_map(move |(host, seen)| {
        let time = seen.time?.plus_ms(now.ms_since(seen.at));
        Some((time, host.as_str()))
    })
}

/// The same of hosts that report, the earliest first.
fn fresh(observed: &Observed, now: Tick) -> Vec<(UnixMs, &str)> {
    let is_fresh = |host: &str| observed.host_silent_ms(host, now) <= FRESH_MS;
    let mut times: Vec<_> = times(observed, now).filter(|(_, host)| is_fresh(host)).collect();
    times.sort_unstable();
    times
}

/// The latest of these clocks: those of all hosts, of the one that asks, and of the server that signs (`own`). A certificate that begins
/// at that time is valid for all of them. Clocks that are ahead by more than [`CLOCK_LATE`] do not count: it would be good for years.
pub fn latest(observed: &Observed, now: Tick, own: UnixMs, asker: Option<UnixMs>) -> UnixMs {
    let end = own.plus_ms(u64::try_from(CLOCK_LATE.as_millis()).unwrap_or(u64::MAX));
    let others = times(observed, now).map(|(time, _)| time).chain(asker);
    others.filter(|time| *time <= end).fold(own, UnixMs::max)
}

/// What the clock of the host that is furthest behind shows; `None`: no host says it. What is removed by time must be over there as well.
pub(crate) fn earliest(observed: &Observed, now: Tick) -> Option<UnixMs> {
    fresh(observed, now).first().map(|(time, _)| *time)
}

/// One line for each host whose clock is not as that of most others.
pub(crate) fn warnings(observed: &Observed, now: Tick) -> Vec<String> {
    wrong(observed, now).into_iter().map(|(_, warning)| warning).collect()
}

/// The same with the names of these hosts.
pub(crate) fn wrong(observed: &Observed, now: Tick) -> Vec<(String, String)> {
    let times = fresh(observed, now);
    let Some((middle, _)) = times.get(times.len() / 2) else { return Vec::new() };
    let is_off = |time: UnixMs| time.0.abs_diff(middle.0) >= APART_MS_MIN;
    let right = times.iter().filter(|(time, _)| !is_off(*time)).map(|(_, host)| *host).min();
    let other = right.unwrap_or_default();
    let wrong = times.iter().filter(|(time, _)| is_off(*time));
    let warning = |(time, host): &(UnixMs, &str)| {
        let ahead_ms = time.0.cast_signed().wrapping_sub(middle.0.cast_signed());
        let apart = apart(ahead_ms);
        let warning = format!(
            "the clock of host {host} is {apart} that of host {other}: set the wrong one, and let NTP keep it right"
        );
        ((*host).to_owned(), warning)
    };
    wrong.map(warning).collect()
}

/// What a node has noticed: the clock of its host was set. It cannot know whether it was wrong before, or is now. With a second host
/// [`warnings`] can. Only masters count: a replica that starts cannot tell a new step from one that is weeks old.
pub(crate) fn concern(observed: &Observed, state: &NodeState, now: Tick) -> Option<String> {
    let is_told = state.role == NodeRole::Master
        && state.clock_ahead_ms != 0
        && fresh(observed, now).len() < 2;
    let apart = apart(state.clock_ahead_ms);
    is_told.then(|| format!("the clock of its host was set: it is {apart} the time of the shard"))
}

/// In words that the name of another clock follows.
fn apart(ahead_ms: i64) -> String {
    let seconds = ahead_ms.unsigned_abs().div_ceil(1000);
    let (unit, name) = match seconds {
        0..120 => (1, "s"),
        120..7_200 => (60, "min"),
        7_200..172_800 => (3_600, "h"),
        _ => (86_400, "days"),
    };
    let count = (seconds + unit / 2) / unit;
    let side = if ahead_ms < 0 { "behind" } else { "ahead of" };
    format!("{count} {name} {side}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use api::{Agent, Place};
    use base::{ClusterId, Incarnation, NodeId, ShardId};

    use super::*;
    use crate::observed::SeenHost;

    const DAY_MS: u64 = 86_400_000;
    const TODAY: UnixMs = UnixMs(20_000 * DAY_MS);
    const NOW: Tick = Tick(0);

    /// Hosts a, b and so on, whose clocks are so far ahead, ms.
    fn hosts(ahead_ms: &[i64]) -> Observed {
        let mut observed = Observed::new(NOW);
        for (name, ahead_ms) in ["a", "b", "c"].into_iter().zip(ahead_ms) {
            let seen = SeenHost {
                agent: Agent { start: 1, pid: 1, seq: 1, ..Agent::default() },
                place: Place::default(),
                at: NOW,
                revision: 0,
                certificates: Vec::new(),
                vips: None,
                nodes: BTreeMap::new(),
                proxies: [].into(),
                listeners: Vec::new(),
                time: Some(UnixMs(TODAY.0.saturating_add_signed(*ahead_ms))),
                isolation: None,
                cut: api::CutReport::default(),
            };
            observed.hosts.insert(name.to_owned(), seen);
        }
        observed
    }

    #[test]
    fn a_clock_is_wrong_as_long_as_it_differs_from_the_others() {
        for (ahead_ms, told) in [
            (&[0][..], None),
            (&[-864_000_000], None),
            (&[0, 2_000, -3_000], None),
            (&[-864_000_000, 40], Some("of host a is 10 days behind that of host b:")),
            (&[0, 28_800_100, 0], Some("of host b is 8 h ahead of that of host a:")),
            (&[0, 300, -60_000], Some("of host c is 60 s behind that of host a:")),
        ] {
            let observed = hosts(ahead_ms);
            let warnings = warnings(&observed, NOW);
            assert_eq!(warnings.len(), usize::from(told.is_some()), "{warnings:?}");
            assert!(warnings.concat().contains(told.unwrap_or_default()), "{warnings:?}");
            assert!(super::warnings(&observed, NOW.plus_ms(FRESH_MS + 1)).is_empty(), "silent");
        }
    }

    #[test]
    fn a_pause_of_the_config_server_makes_no_clock_wrong() {
        let mut observed = hosts(&[0, 0]);
        let pause_ms = 60_000;
        observed.forgive_pause(pause_ms, NOW.plus_ms(pause_ms));
        let first = observed.hosts.get_mut("a").expect("inserted above");
        first.time = Some(TODAY.plus_ms(pause_ms));
        assert_eq!(warnings(&observed, NOW.plus_ms(pause_ms)), [""; 0]);
    }

    #[test]
    fn a_node_tells_of_a_clock_that_was_set_while_nobody_else_can() {
        let mut state = NodeState::waiting(ClusterId(1), ShardId(0), NodeId(1), Incarnation(1));
        assert_eq!(concern(&hosts(&[0]), &state, NOW), None);
        (state.role, state.clock_ahead_ms) = (NodeRole::Replica, -864_000_000);
        assert_eq!(concern(&hosts(&[0]), &state, NOW), None, "its master knows better");
        state.role = NodeRole::Master;
        let told = concern(&hosts(&[0]), &state, NOW).expect("a warning");
        assert!(told.ends_with("it is 10 days behind the time of the shard"), "{told}");
        assert_eq!(concern(&hosts(&[0, 0]), &state, NOW), None, "both are right now");
    }

    #[test]
    fn the_latest_clock_counts_unless_it_is_months_ahead() {
        let day = DAY_MS.cast_signed();
        for (ahead_ms, asker, days) in [
            (&[0][..], None, 0),
            (&[0, -10 * day], None, 0),
            (&[0, 10 * day], None, 10),
            (&[0], Some(10), 10),
            (&[0, 1_000 * day], Some(3), 3),
        ] {
            let asker = asker.map(|days: u64| TODAY.plus_ms(days * DAY_MS));
            let latest = latest(&hosts(ahead_ms), NOW, TODAY, asker);
            assert_eq!(latest, TODAY.plus_ms(days * DAY_MS), "{ahead_ms:?}");
        }
        // What a host has said once goes on to count.
        let later = latest(&hosts(&[day]), NOW.plus_ms(DAY_MS), TODAY, None);
        assert_eq!(later, TODAY.plus_ms(2 * DAY_MS));
    }
}
