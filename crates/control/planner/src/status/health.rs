//! Sums a status up: does everything serve, and should a person look? Pure.

use std::collections::BTreeMap;

use api::{Alarm, Edition, HealthWord, InstanceHealth, InstanceStatus, Severity, Status};
use base::Epoch;

use crate::alarms;
use crate::placement::proxies;
use crate::status::wording::{of_instance, of_shard};

/// One thing that is wrong.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    /// `None`: it concerns the whole cluster.
    pub instance: Option<String>,
    /// `Look` or `Down`.
    pub state: HealthWord,
    /// The fact, then what to do.
    pub text: String,
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.instance {
            Some(instance) => f.write_str(&of_instance(instance, &self.text)),
            None => f.write_str(&self.text),
        }
    }
}

/// Everything that is wrong, the worst first.
pub fn findings(status: &Status) -> Vec<Finding> {
    let living = status.instances.iter().filter(|instance| !instance.deleting);
    let mut findings: Vec<Finding> = living.flat_map(of).collect();
    let known: Vec<String> = status
        .instances
        .iter()
        .flat_map(|one| one.warnings.iter().map(|text| of_instance(&one.name, text)))
        .collect();
    let others = status.warnings.iter().filter(|warning| !known.contains(warning));
    findings.extend(others.map(|warning| Finding {
        instance: None,
        state: HealthWord::Look,
        text: warning.clone(),
    }));
    let is_new = |alarm: &&Alarm| findings.iter().all(|known| known.text != alarm.message);
    let mut all: Vec<Finding> = status.alarms.iter().filter(is_new).filter_map(of_alarm).collect();
    all.append(&mut findings);
    all.sort_by_key(|finding| std::cmp::Reverse(finding.state));
    all
}

/// An alarm counts unless it is silenced, only informs, or repeats what the status says.
fn of_alarm(alarm: &Alarm) -> Option<Finding> {
    let Alarm { severity, rule, message, advice, .. } = alarm;
    let is_left_out = alarms::find(rule).is_some_and(|rule| rule.is_in_status || rule.is_moment);
    (*severity > Severity::Info && alarm.silenced.is_none() && !is_left_out).then(|| Finding {
        instance: alarm.instance.clone(),
        state: HealthWord::Look,
        text: format!("{severity} alarm {rule}: {message}. {advice}"),
    })
}

/// Cuts a status down to some instances, without what concerns hosts or the whole cluster.
pub fn keep_instances(status: &mut Status, is_kept: impl Fn(&str) -> bool) {
    status.instances.retain(|instance| is_kept(&instance.name));
    status.alarms.retain(|alarm| alarm.instance.as_deref().is_some_and(&is_kept));
    status.warnings.clear();
    status.capabilities.missing.clear();
}

fn of(instance: &InstanceStatus) -> Vec<Finding> {
    // One whose data is being restored has no clients yet.
    let most = if instance.restoring.is_some() { HealthWord::Look } else { HealthWord::Down };
    let finding = |state: HealthWord, text: String| Finding {
        instance: Some(instance.name.clone()),
        state: state.min(most),
        text,
    };
    let mut findings = Vec::new();
    if instance.edition == Edition::Cluster {
        let problem = proxies::problem(&instance.proxies);
        findings.extend(problem.map(|problem| finding(HealthWord::Down, problem)));
    }
    for shard in &instance.shards {
        let trouble = match (&shard.problem, shard.master) {
            (Some(problem), _) => Some((HealthWord::Down, problem.as_str())),
            (None, None) if shard.epoch == Epoch(0) => {
                Some((HealthWord::Down, "it has no master yet"))
            }
            // It would be a problem if it lasted.
            (None, None) => Some((HealthWord::Look, "its master is being replaced")),
            (None, Some(_)) => None,
        };
        // One without slots is being made, or goes: nobody asks for it.
        let trouble = trouble.filter(|_| !shard.slots.is_empty());
        findings.extend(
            trouble.map(|(state, text)| {
                finding(state, of_shard(instance.shards.len(), shard.id, text))
            }),
        );
        for node in &shard.nodes {
            let mismatch = node
                .mismatch
                .iter()
                .map(|found| format!("DOES NOT HOLD WHAT ITS MASTER HOLDS: {found}"));
            let troubles = node.error.iter().chain(&node.warnings).cloned().chain(mismatch);
            findings.extend(
                troubles.map(|text| finding(HealthWord::Look, format!("{}: {text}", node.id))),
            );
        }
    }
    findings.extend(instance.warnings.iter().map(|text| finding(HealthWord::Look, text.clone())));
    findings
}

/// The answer to "is it well?".
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    pub state: HealthWord,
    pub problems: Vec<String>,
    pub instances: Vec<InstanceHealth>,
}

/// Sums up everything, or the instance `name` alone; `None`: there is no such instance.
pub fn report(status: &Status, name: Option<&str>) -> Option<Report> {
    let mut findings = findings(status);
    let mut instances = instances(status, &findings);
    if let Some(name) = name {
        findings.retain(|finding| finding.instance.as_deref() == Some(name));
        instances.retain(|instance| instance.name == name);
        if instances.is_empty() {
            return None;
        }
    }
    let problems = findings.iter().map(ToString::to_string).collect();
    Some(Report { state: worst(findings.iter()), problems, instances })
}

/// The instances, each with the worst that was found of it.
fn instances(status: &Status, findings: &[Finding]) -> Vec<InstanceHealth> {
    let living = status.instances.iter().filter(|instance| !instance.deleting);
    let mut states = BTreeMap::<Option<&String>, HealthWord>::new();
    for finding in findings {
        let state = states.entry(finding.instance.as_ref()).or_default();
        *state = finding.state.max(*state);
    }
    let health = |instance: &InstanceStatus| InstanceHealth {
        name: instance.name.clone(),
        state: states.get(&Some(&instance.name)).copied().unwrap_or_default(),
        endpoints: match instance.endpoints.is_empty() {
            true => vec![instance.endpoint.clone()],
            false => instance.endpoints.clone(),
        },
    };
    living.map(health).collect()
}

/// The word for all of them.
fn worst<'a>(findings: impl Iterator<Item = &'a Finding>) -> HealthWord {
    findings.map(|finding| finding.state).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use base::ShardId;

    use super::*;

    fn status(shard: &serde_json::Value, warnings: &serde_json::Value) -> Status {
        let instance = |name: &str, shard: &serde_json::Value| {
            serde_json::json!({
                "name": name, "edition": "standard", "endpoint": "10.0.0.1:6379", "shards": [shard],
                "warnings": ["one copy"],
            })
        };
        let well =
            serde_json::json!({"id": "shard-1", "epoch": 3, "master": "node-9", "nodes": []});
        let mut quiet = instance("quiet", &well);
        quiet["warnings"] = serde_json::json!([]);
        let value = serde_json::json!({
            "instances": [quiet, instance("busy", shard)], "warnings": warnings,
        });
        serde_json::from_value(value).expect("a status")
    }

    #[test]
    fn an_instance_with_several_shards_needs_all_of_them_and_a_proxy() {
        let shard = |id: u32, problem: Option<&str>| {
            serde_json::json!({
                "id": ShardId(id), "epoch": 3, "master": "node-1", "nodes": [], "problem": problem,
            })
        };
        let proxy = |id: u32, state: &str| {
            serde_json::json!({
                "id": id, "host": "a", "pid": 9, "address": "10.0.0.1:6400", "clients": 0, "state": state,
            })
        };
        for (problem, proxies, expect) in [
            (None, ["serving", "serving"], None),
            (None, ["serving", "down"], None),
            (None, ["starting", "starting"], Some("its proxies are being started")),
            (
                None,
                ["starting", "down"],
                Some("proxy-1 on host a is starting; proxy-2 on host a is down"),
            ),
            (Some("its host burns"), ["serving", "serving"], Some("shard-1: its host burns")),
        ] {
            let value = serde_json::json!({"instances": [{
                "name": "shop", "edition": "cluster", "endpoint": "10.0.0.1:6400",
                "shards": [shard(0, None), shard(1, problem)],
                "proxies": [proxy(1, proxies[0]), proxy(2, proxies[1])],
            }]});
            let status: Status = serde_json::from_value(value).expect("a status");
            let found = report(&status, Some("shop")).expect("it is there");
            let text = found.problems.join("; ");
            assert!(text.contains(expect.unwrap_or_default()), "{text}");
            assert_eq!(found.state == HealthWord::Down, expect.is_some(), "{text}");
        }
    }

    #[test]
    fn an_alarm_counts_unless_it_is_silenced_or_says_nothing_new() {
        let well =
            serde_json::json!({"id": "shard-0", "epoch": 3, "master": "node-1", "nodes": []});
        for (rule, severity, silenced, expect) in [
            ("memory-full", "critical", None, HealthWord::Look),
            ("latency-high", "warning", None, HealthWord::Look),
            ("of-a-newer-version", "warning", None, HealthWord::Look),
            ("memory-full", "critical", Some(1), HealthWord::Well),
            ("eviction", "info", None, HealthWord::Well),
            ("no-master", "critical", None, HealthWord::Well),
        ] {
            let alarm = serde_json::json!({
                "number": 1, "rule": rule, "severity": severity, "instance": "quiet", "subject": "quiet",
                "message": "the fact", "means": "", "advice": "The remedy.", "since_ms": 0, "silenced": silenced,
            });
            let mut status = status(&well, &serde_json::json!([]));
            status.alarms.push(serde_json::from_value(alarm).expect("an alarm"));
            let found = report(&status, Some("quiet")).expect("it is there");
            assert_eq!(found.state, expect, "{rule}");
            let text = format!("instance quiet: {severity} alarm {rule}: the fact. The remedy.");
            assert_eq!(found.problems.contains(&text), expect == HealthWord::Look, "{found:?}");
            keep_instances(&mut status, |name| name == "busy");
            assert!(!format!("{:?}", report(&status, None)).contains("quiet"));
        }
    }

    #[test]
    fn an_instance_is_as_bad_as_the_worst_of_it() {
        let well =
            serde_json::json!({"id": "shard-0", "epoch": 3, "master": "node-1", "nodes": []});
        let mut down = well.clone();
        down["problem"] = "host b is silent".into();
        let mut vacant = well.clone();
        vacant["master"] = serde_json::Value::Null;
        let mut new = vacant.clone();
        new["epoch"] = 0.into();
        for (shard, expect) in [
            (well, HealthWord::Look),
            (down, HealthWord::Down),
            (vacant, HealthWord::Look),
            (new, HealthWord::Down),
        ] {
            // The second one is of the cluster; the first is known from its instance.
            let warnings = serde_json::json!(["instance busy: one copy", "a server is dead"]);
            let status = status(&shard, &warnings);
            let findings = findings(&status);
            assert_eq!(worst(findings.iter()), expect);
            assert_eq!(findings[0].state, expect, "the worst first");
            let of_cluster: Vec<_> = findings.iter().filter(|one| one.instance.is_none()).collect();
            assert_eq!(of_cluster.len(), 1, "{findings:?}");
            let states: Vec<_> =
                instances(&status, &findings).iter().map(|one| one.state).collect();
            assert_eq!(states, [HealthWord::Well, expect]);
            let state = |name| report(&status, Some(name)).map(|report| report.state);
            assert_eq!(
                state("quiet"),
                Some(HealthWord::Well),
                "what is wrong elsewhere is no matter"
            );
            assert_eq!((state("busy"), state("other")), (Some(expect), None));
        }
    }
}
