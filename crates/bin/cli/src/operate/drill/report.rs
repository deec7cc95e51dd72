//! What a drill has cost: the words of the config servers, and what a client saw.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use api::{CutResult, DrillKind, DrillPlan, Event, EventKind, PhaseTiming};
use base::{Epoch, NodeId};
use serde::Serialize;

use super::prober::Writes;

/// Times in ms.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Report {
    pub(super) drill: Option<u64>,
    pub(super) kind: DrillKind,
    pub(super) instance: String,
    pub(super) hosts: Vec<String>,
    pub(super) old_master: NodeId,
    /// `None`: nobody took over.
    pub(super) new_master: Option<NodeId>,
    pub(super) epoch: Option<Epoch>,
    /// Why it was safe to name another master.
    pub(super) decision: Option<String>,
    /// From the order to the moment in which the config server knew that the master was gone.
    pub(super) detection_ms: Option<u64>,
    /// As in the record of the failover.
    pub(super) timings: Vec<PhaseTiming>,
    /// For so long no write succeeded; `None`: none has since.
    pub(super) without_write_ms: Option<u64>,
    /// Writes of the drill itself.
    pub(super) writes: WritesReport,
    /// Ops of all clients that the old master alone had; `None`: it is not back.
    pub(super) discarded_ops: Option<u64>,
    /// Until everything was in its place again.
    pub(super) recovery_ms: Option<u64>,
    pub(super) is_back: bool,
    /// Only of a drill with `--cut-network`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) network: Option<CutReport>,
}

/// The evidence that the network was cut.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct CutReport {
    /// Every host has confirmed the cut, and this command saw nothing that contradicts it.
    pub(super) is_cut: bool,
    /// Why `is_cut` is false.
    pub(super) failure: Option<String>,
    /// The result on each host.
    pub(super) hosts: BTreeMap<String, CutResult>,
    /// How long the endpoints on these hosts left this command without any answer. `None`: no endpoint has their addresses.
    pub(super) silent_ms: Option<u64>,
}

impl CutReport {
    /// `silence`: see [`Witness::silence`](super::outside::Witness::silence).
    pub(super) fn new(plan: &DrillPlan, events: &[Event], silence: Option<Duration>) -> CutReport {
        let end = events.iter().find(|event| !event.cuts.is_empty());
        let hosts = end.map(|event| event.cuts.clone()).unwrap_or_default();
        let silent_ms = silence.map(ms);
        // Half of the time leaves room for attempts that overlap the beginning and the end.
        let leak = silent_ms.filter(|ms| *ms < plan.seconds * 500).map(|ms| {
            format!("an endpoint there was silent for only {ms} ms of {} s", plan.seconds)
        });
        let failure = CutResult::total(&hosts).err().or(leak);
        CutReport { is_cut: failure.is_none(), failure, hosts, silent_ms }
    }
}

impl std::fmt::Display for CutReport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(why) = &self.failure {
            return write!(f, "FAILED: {why}");
        }
        write!(f, "cut: {} packets dropped", CutResult::total(&self.hosts).unwrap_or_default())?;
        self.silent_ms.map_or(Ok(()), |ms| write!(f, ", no answer to this command for {ms} ms"))
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct WritesReport {
    pub(super) acknowledged: usize,
    /// Refused, or without an answer: nobody was promised anything.
    pub(super) failed: u64,
    /// Acknowledged, and not there any more; `None`: not known.
    pub(super) lost: Option<usize>,
}

impl Report {
    /// `events`: those of the drill, its start first. `lost`: writes that were acknowledged and are gone.
    pub(super) fn new(
        plan: &DrillPlan,
        events: &[Event],
        writes: &Writes,
        began: Instant,
        lost: Option<usize>,
    ) -> Report {
        let start = events.iter().find(|event| event.kind == EventKind::DrillStarted);
        let since_start = |at_ms: u64| start.map(|start| at_ms.saturating_sub(start.at_ms.0));
        let of_shard = || events.iter().filter(|event| event.shard == Some(plan.shard));
        let failover = of_shard().find(|event| {
            event.kind == EventKind::Failover
                && event.record.as_ref().is_some_and(|record| record.from == Some(plan.master))
        });
        let record = failover.and_then(|event| event.record.as_ref());
        // Suspected first, if its death was not certain; else known as soon as the choice began.
        let suspected = of_shard().find(|event| event.kind == EventKind::MasterSuspected);
        let chosen_from = failover.map(|event| {
            let choice = record.and_then(|r| r.timings.iter().find(|t| t.phase == "choose"));
            event.at_ms.0.saturating_sub(choice.map_or(0, |choice| choice.ms))
        });
        let detected = suspected.map(|event| event.at_ms.0).or(chosen_from);
        let end = events.iter().find(|event| event.kind == EventKind::DrillEnded);
        let discarded = record.and_then(|record| record.discarded_ops);
        Report {
            drill: plan.drill,
            kind: plan.kind,
            instance: plan.instance.clone(),
            hosts: plan.hosts.clone(),
            old_master: plan.master,
            new_master: record.and_then(|record| record.to),
            epoch: record.and_then(|record| record.to_epoch),
            decision: record.map(|record| record.decision.clone()),
            detection_ms: detected.and_then(since_start),
            timings: record.map(|record| record.timings.clone()).unwrap_or_default(),
            without_write_ms: writes.longest_gap(began).map(ms),
            writes: WritesReport {
                acknowledged: writes.acknowledged.len(),
                failed: writes.failed,
                lost,
            },
            // Who is back and has said nothing had nothing to set aside.
            discarded_ops: discarded.or(end.map(|_| 0)),
            recovery_ms: end.and_then(|event| since_start(event.at_ms.0)),
            is_back: end.is_some(),
            network: None,
        }
    }
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl std::fmt::Display for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let or = |ms: Option<u64>, none: &str| ms.map_or(none.to_owned(), |ms| format!("{ms} ms"));
        let number = self.drill.unwrap_or_default();
        writeln!(f, "\ndrill #{number} ({} of the master of {})", self.kind, self.instance)?;
        if let Some(network) = &self.network {
            writeln!(f, "  network                {network}")?;
        }
        // The order has to reach the agent first, so this may be more than clients had to wait.
        writeln!(f, "  detected after         {}, from the order on", or(self.detection_ms, "-"))?;
        match (self.new_master, self.epoch) {
            (Some(master), Some(epoch)) => {
                writeln!(f, "  new master             {master} in epoch {epoch}")?;
            }
            _ => writeln!(f, "  new master             none: {} went on", self.old_master)?,
        }
        if let Some(decision) = &self.decision {
            writeln!(f, "  because                {decision}")?;
        }
        let timings =
            self.timings.iter().map(|timing| format!("{} {} ms", timing.phase, timing.ms));
        writeln!(f, "  phases                 {}", timings.collect::<Vec<String>>().join(", "))?;
        let gap = or(self.without_write_ms, "none has succeeded since");
        writeln!(f, "  without a good write   {gap}")?;
        let lost = self.writes.lost.map_or("unknown".to_owned(), |lost| lost.to_string());
        let acknowledged = self.writes.acknowledged;
        writeln!(f, "  acknowledged writes    {acknowledged} by this command, lost: {lost}")?;
        let discarded = self.discarded_ops.map(|ops| ops.to_string());
        let discarded = discarded.unwrap_or("unknown: the old master is not back".to_owned());
        writeln!(f, "  discarded ops          {discarded}")?;
        write!(f, "  all in its place after {}", or(self.recovery_ms, "- (not yet)"))
    }
}

#[cfg(test)]
mod tests {
    use api::ProcessId;
    use base::ShardId;

    use super::*;

    fn event(kind: &str, at_ms: u64, record: &serde_json::Value) -> Event {
        serde_json::from_value(serde_json::json!({
            "id": at_ms, "at_ms": at_ms, "kind": kind, "shard": "shard-0", "message": "", "record": record,
            "drill": 100
        }))
        .unwrap()
    }

    fn plan() -> DrillPlan {
        DrillPlan {
            drill: Some(100),
            kind: DrillKind::Host,
            instance: "default".into(),
            shard: ShardId(0),
            master: NodeId(1),
            process: ProcessId { pid: 7, started: 7 },
            hosts: vec!["a".into()],
            seconds: 20,
            others: Vec::new(),
            config_servers: Vec::new(),
            cut_network: false,
            addresses: Vec::new(),
        }
    }

    #[test]
    fn the_report_says_cut_only_if_hosts_and_witness_agree() {
        use CutResult::{DroppedPackets, Failed};
        let says = |results: &[CutResult], silent_ms: Option<u64>| {
            let mut end = event("drill-ended", 26_000, &serde_json::Value::Null);
            end.cuts = ["a", "b"].map(String::from).into_iter().zip(results.to_vec()).collect();
            let report = CutReport::new(&plan(), &[end], silent_ms.map(Duration::from_millis));
            assert_eq!(report.is_cut, report.to_string().starts_with("cut: "), "{report}");
            report.to_string()
        };
        let both = [DroppedPackets(3), DroppedPackets(4)];
        for (found, expected) in [
            (
                says(&both, Some(19_500)),
                "cut: 7 packets dropped, no answer to this command for 19500 ms",
            ),
            (says(&both, None), "cut: 7 packets dropped"),
            (
                says(&both, Some(500)),
                "FAILED: an endpoint there was silent for only 500 ms of 20 s",
            ),
            (says(&[], Some(20_000)), "FAILED: no host has confirmed the cut"),
            (
                says(&[DroppedPackets(3), DroppedPackets(0)], None),
                "FAILED: host b has dropped no packet",
            ),
            (says(&[DroppedPackets(3), Failed("why".into())], Some(20_000)), "FAILED: host b: why"),
        ] {
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn the_report_says_when_it_was_noticed_and_what_was_lost() {
        let record = serde_json::json!({
            "cause": "host-silent", "from": "node-1", "from_epoch": 3, "to": "node-2", "to_epoch": 4,
            "decision": "its lease has ended", "samples": [], "candidates": [], "discarded_ops": 5,
            "timings": [{"phase": "choose", "ms": 30}]
        });
        let started = event("drill-started", 1000, &serde_json::Value::Null);
        let suspected = event("master-suspected", 6100, &serde_json::Value::Null);
        let failover = event("failover", 6200, &record);
        let ended = event("drill-ended", 26_000, &serde_json::Value::Null);
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let writes = Writes {
            acknowledged: vec![(1, at(0)), (2, at(10)), (9, at(5310))],
            failed: 6,
            last_error: String::new(),
            refusal: None,
        };
        let report = |events: &[Event]| Report::new(&plan(), events, &writes, at(5), Some(1));
        let all = [started.clone(), suspected, failover.clone(), ended];
        let full = report(&all);
        assert_eq!(full.detection_ms, Some(5100));
        assert_eq!((full.new_master, full.epoch), (Some(NodeId(2)), Some(Epoch(4))));
        assert_eq!((full.without_write_ms, full.writes.lost), (Some(5300), Some(1)));
        assert_eq!((full.discarded_ops, full.recovery_ms), (Some(5), Some(25_000)));
        assert!(full.to_string().contains("without a good write   5300 ms"), "{full}");
        // Without a suspicion it was known when the choice began.
        let sudden = report(&[started.clone(), failover]);
        assert_eq!(sudden.detection_ms, Some(5170));
        assert!(!sudden.is_back);
        let nothing = report(&[started]);
        assert_eq!((nothing.new_master, nothing.discarded_ops), (None, None));
        assert!(nothing.to_string().contains("node-1 went on"), "{nothing}");
    }
}
