//! Decides whether a host sends its whole report, or a short renewal: see `docs/internals/adr/0031-idle-hosts-renew.md`.
//!
//! ```text
//!   equal reports --> `is_idle` --> the leader answers `may_renew` --> renewals --any change or error--> whole reports
//! ```
//!
//! Invariant: a renewal stands only for a report that equals the previous report, except for the gauges in [`without_gauges`].

use api::{HostReport, NodePhase, NodeReport};

/// The host is idle after this many reports without a change.
const EQUAL_REPORTS_MIN: u64 = 3;
/// One of this many reports is whole in any case, so that the leader's gauges stay recent.
const WHOLE_EVERY: u64 = 12;
/// A node or a master that is silent for this long (ms) ends the idle time.
const SILENT_MS: u64 = 400;

#[derive(Debug, Default)]
pub(crate) struct Idleness {
    /// The previous report without its gauges, if the host was settled then.
    previous: Option<HostReport>,
    equal_reports: u64,
    /// The answer to the previous report has allowed a renewal.
    pub(crate) may_renew: bool,
}

impl Idleness {
    /// Sets `is_idle` in the next report, and returns whether a renewal can stand for that report.
    pub(crate) fn judge(&mut self, report: &mut HostReport) -> bool {
        // An agent keeps a virtual IP only by frequent answers of its processes and of the leader.
        let has_address = report.vips.as_ref().is_some_and(|vips| !vips.held.is_empty());
        let is_settled = !has_address && report.nodes.iter().all(is_settled);
        let current = is_settled.then(|| without_gauges(report.clone()));
        let is_equal = is_settled && current == self.previous;
        self.previous = current;
        self.equal_reports = if is_equal { self.equal_reports + 1 } else { 0 };
        report.is_idle = self.equal_reports >= EQUAL_REPORTS_MIN;
        self.may_renew &= report.is_idle;
        self.may_renew && !self.equal_reports.is_multiple_of(WHOLE_EVERY)
    }
}

/// Whether the node works in its role and takes part in no transfer, or is stopped.
fn is_settled(node: &NodeReport) -> bool {
    let works = node.state.as_ref().is_some_and(|state| {
        state.phase == NodePhase::Ready
            && state.link.as_ref().is_none_or(|link| link.up && link.silent_ms < Some(SILENT_MS))
            && state.moves.is_empty()
            && state.global.is_none()
            && state.source.is_none()
    });
    (works || node.process.running().is_none())
        && node.error.is_none()
        && node.silent_ms < SILENT_MS
        && node.migration.is_none()
        && node.seeding.is_none()
}

/// Clears the fields that change although nothing happens. Any other field counts as a change, also a future one.
fn without_gauges(mut report: HostReport) -> HostReport {
    (report.agent.seq, report.time) = (0, None);
    for node in &mut report.nodes {
        node.silent_ms = 0;
        let Some(state) = &mut node.state else { continue };
        (state.nonce, state.turns, state.memory_bytes, state.disk.free_bytes) = (0, 0, 0, 0);
        state.lease_ms_left = state.lease_ms_left.map(i64::signum);
        state.usage.iter_mut().for_each(|usage| usage.data_bytes = 0);
        state.link.iter_mut().for_each(|link| link.silent_ms = None);
        state.replicas.iter_mut().for_each(|replica| replica.sync.still_ms = 0);
    }
    report
}

#[cfg(test)]
mod tests {
    use api::{Agent, NodeState, ProcessId, ProcessState};
    use base::{ClusterId, Incarnation, NodeId, ShardId};

    use super::*;

    fn report(seq: u64, edit: fn(&mut NodeReport)) -> HostReport {
        let state = NodeState::waiting(ClusterId(1), ShardId(0), NodeId(1), Incarnation(1));
        let mut node = NodeReport {
            process: ProcessState::Running { process: ProcessId { pid: 1, started: 1 } },
            state: Some(NodeState { phase: NodePhase::Ready, nonce: seq, ..state }),
            ..NodeReport::absent(NodeId(1))
        };
        edit(&mut node);
        let agent = Agent { seq, ..Agent::default() };
        HostReport { nodes: vec![node], ..HostReport::new(ClusterId(1), "a", agent) }
    }

    #[test]
    fn only_an_unchanged_report_is_renewed_and_only_with_permission() {
        let renews = |may_renew: bool, edit: fn(&mut NodeReport)| {
            let mut idleness = Idleness::default();
            (1..=4).for_each(|seq| assert!(!idleness.judge(&mut report(seq, |_| {}))));
            idleness.may_renew = may_renew;
            idleness.judge(&mut report(5, edit))
        };
        assert!(renews(true, |node| node.state.as_mut().unwrap().turns = 9));
        assert!(!renews(false, |_| {}));
        assert!(!renews(true, |node| node.state.as_mut().unwrap().opid = 1));
        assert!(!renews(true, |node| node.process = ProcessState::Absent));
        assert!(!renews(true, |node| node.silent_ms = SILENT_MS));
    }

    #[test]
    fn a_renewal_continues_only_the_report_before_it() {
        let [first, second, third] = [1, 2, 3].map(|seq| report(seq, |_| {}));
        assert_eq!(first.clone().renewed(&third.renewal()), None);
        assert_eq!(first.renewed(&second.renewal()), Some(second));
    }
}
