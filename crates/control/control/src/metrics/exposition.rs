//! `GET /metrics`: the newest metrics in the text format of Prometheus.
//!
//! The format: <https://prometheus.io/docs/instrumenting/exposition_formats/>. The names: [`base::prometheus`].
//!
//! Counters are those of the processes, from their start, so nothing is lost between two scrapes.

use std::fmt::Write as _;

use base::metric::{Kind, METRICS, Metric, bucket_end_us};
use base::prometheus::{self, UP};
use base::{NodeId, ProxyId};
use metrics::UNKNOWN;
use planner::state::{Shard, State};
use protocol::command_metrics::{COUNTERS, CommandCounter};

use super::row::{self, Row, Subject};

/// The content type of the format.
pub(crate) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Ends of the buckets, us. Ours are finer; each of these is the end of one, so that no command is in the wrong one.
const ENDS_US: [u64; 10] =
    [16, 64, 256, 1_024, 4_096, 16_384, 65_536, 262_144, 1_048_576, 4_194_304];

/// `rows`: by subject, counters from the start of the process; of an instance what it alone has.
pub(super) fn text<'a>(state: &State, rows: impl Iterator<Item = (&'a str, &'a Row)>) -> String {
    let rows: Vec<(Subject<'a>, String, &Row)> = rows
        .filter_map(|(name, row)| {
            let subject = Subject::parse(name)?;
            Some((subject, labels(state, subject)?, row))
        })
        .collect();
    let mut text = String::new();
    for metric in METRICS {
        let mut rows = rows.iter().filter(|(subject, ..)| is_told(*subject, metric)).peekable();
        if rows.peek().is_none() {
            continue;
        }
        let name = prometheus::name(metric);
        let kind = match metric.kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        // Writing to a string never fails.
        let _ = writeln!(text, "# HELP {name} {}\n# TYPE {name} {kind}", help(metric.about));
        for (_, labels, row) in rows {
            let numbers = &row[row::places(metric)];
            match metric.kind {
                Kind::Counter | Kind::Gauge => number(&mut text, &name, metric, labels, numbers[0]),
                Kind::Histogram => histogram(&mut text, &name, labels, numbers),
            }
        }
    }
    text
}

/// Names as in [`protocol::command_metrics`], with their values.
pub(super) type CommandCounters = Vec<(String, u64)>;

/// The counters of single commands, by node.
pub(super) fn commands<'a>(
    state: &State,
    nodes: impl Iterator<Item = (&'a str, &'a CommandCounters)>,
) -> String {
    let nodes = nodes
        .filter_map(|(name, counters)| Some((labels(state, Subject::parse(name)?)?, counters)));
    let (nodes, mut text) = (Vec::from_iter(nodes), String::new());
    for counter @ CommandCounter { name, about, parts, .. } in
        COUNTERS.iter().filter(|_| !nodes.is_empty())
    {
        let _ = writeln!(text, "# HELP {name} {about}\n# TYPE {name} counter");
        for (labels, counters) in &nodes {
            for (command, value) in
                counters.iter().filter_map(|(key, value)| Some((counter.command_of(key)?, *value)))
            {
                let (command, value) = (escaped(command), value as f64 / f64::from(*parts));
                let _ = writeln!(text, "{name}{{{labels},command=\"{command}\"}} {value}");
            }
        }
    }
    text
}

/// [`UP`], for all that the state has and that should run. `is_heard`: whether this subject is heard of; `None`: it is too early to say.
pub(super) fn up(state: &State, is_heard: impl Fn(&str) -> Option<bool>) -> String {
    let mut text = format!(
        "# HELP {UP} 1: the node, proxy or host was heard of in the last 10 s; 0: it is silent\n# TYPE {UP} gauge\n"
    );
    let shards = state.shards.values().filter(|shard| should_serve(state, shard));
    let nodes = shards.clone().flat_map(|shard| &shard.nodes).map(ToString::to_string);
    let proxies = state.proxies.keys().map(ToString::to_string);
    let hosts = state.hosts.keys().filter(|host| !state.is_drained(host));
    let hosts = hosts.map(|host| format!("host/{host}"));
    for name in nodes.chain(proxies).chain(hosts) {
        let labels = Subject::parse(&name).and_then(|subject| labels(state, subject));
        if let (Some(labels), Some(is_heard)) = (labels, is_heard(&name)) {
            let _ = writeln!(text, "{UP}{{{labels}}} {}", u8::from(is_heard));
        }
    }
    // Their hosts were removed as lost, and there is no place for new nodes.
    for shard in shards.filter(|shard| shard.nodes.is_empty()) {
        let labels = [("instance", shard.instance.clone()), ("shard", shard.id.to_string())];
        let _ = writeln!(text, "{UP}{{{}}} 0", joined(&labels));
    }
    text
}

/// Whether the shard should have nodes that run. One without slots is being made, or goes.
fn should_serve(state: &State, shard: &Shard) -> bool {
    let instance = state.instances.get(&shard.instance);
    let is_there =
        instance.is_some_and(|instance| !instance.deleting && !state.is_restoring(instance));
    is_there && !shard.slots.is_empty()
}

/// Sums over an instance are left to Prometheus: it would count everything twice.
fn is_told(subject: Subject<'_>, metric: &Metric) -> bool {
    match subject {
        Subject::Instance(_) => metric.of.contains('i'),
        _ => subject.has(metric),
    }
}

fn number(text: &mut String, name: &str, metric: &Metric, labels: &str, number: u64) {
    if number != UNKNOWN {
        let value = number as f64 / f64::from(prometheus::parts(metric.unit));
        let _ = writeln!(text, "{name}{{{labels}}} {value}");
    }
}

fn histogram(text: &mut String, name: &str, labels: &str, counts: &[u64]) {
    let below = |end_us: u64| {
        let ends = (0..).map(bucket_end_us);
        let counts = counts.iter().zip(ends).filter(|(_, end)| *end < end_us);
        counts.map(|(count, _)| count).sum::<u64>()
    };
    for end_us in ENDS_US {
        let (end, count) = (seconds(end_us as f64), below(end_us));
        let _ = writeln!(text, "{name}_bucket{{{labels},le=\"{end}\"}} {count}");
    }
    let count: u64 = counts.iter().sum();
    // Processes count commands, not their time: each is taken for one in the middle of its bucket.
    let middles = (0..).map(|bucket: u8| {
        let begin = if bucket == 0 { 0 } else { bucket_end_us(bucket - 1) };
        (begin + bucket_end_us(bucket)) as f64 / 2.0
    });
    let sum: f64 = counts.iter().zip(middles).map(|(count, middle)| *count as f64 * middle).sum();
    let _ = writeln!(text, "{name}_bucket{{{labels},le=\"+Inf\"}} {count}");
    let _ = writeln!(text, "{name}_sum{{{labels}}} {}", seconds(sum));
    let _ = writeln!(text, "{name}_count{{{labels}}} {count}");
}

fn seconds(us: f64) -> f64 {
    us / 1_000_000.0
}

/// `None`: the state does not know the subject, or not any more.
fn labels(state: &State, subject: Subject<'_>) -> Option<String> {
    let labels = match subject {
        Subject::Node(name) => {
            let id: NodeId = name.parse().ok()?;
            let (node, shard) = (state.nodes.get(&id)?, state.shard_of(id)?);
            let is_master = shard.mastership.holder().is_some_and(|(master, _)| master == id);
            let (shard, instance) = (shard.id.to_string(), shard.instance.clone());
            let role = if is_master { "master" } else { "replica" };
            vec![
                ("instance", instance),
                ("shard", shard),
                ("node", name.to_owned()),
                ("host", node.host.clone()),
                ("role", role.to_owned()),
            ]
        }
        Subject::Proxy(name) => {
            let id: ProxyId = name.parse().ok()?;
            let proxy = state.proxies.get(&id)?;
            vec![
                ("instance", proxy.instance.clone()),
                ("node", name.to_owned()),
                ("host", proxy.host.clone()),
                ("role", "proxy".to_owned()),
            ]
        }
        Subject::Config(name) => {
            vec![("node", name.to_owned()), ("role", "config".to_owned())]
        }
        Subject::Host(name) => vec![("host", name.to_owned()), ("role", "host".to_owned())],
        Subject::Instance(name) => {
            vec![("instance", name.to_owned()), ("role", "instance".to_owned())]
        }
    };
    Some(joined(&labels))
}

fn joined(labels: &[(&str, String)]) -> String {
    let label = |(name, value): &(&str, String)| format!("{name}=\"{}\"", escaped(value));
    labels.iter().map(label).collect::<Vec<_>>().join(",")
}

fn escaped(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}

/// Quotes need no escape there.
fn help(about: &str) -> String {
    about.replace('\\', r"\\").replace('\n', r"\n")
}

#[cfg(test)]
mod tests {
    use base::ShardId;
    use planner::hosts::model::Host;
    use serde_json::json;

    use super::*;

    /// Labels of the node in `state`.
    const NODE: &str =
        r#"instance="shop",shard="shard-1",node="node-1",host="a\"b\\c\nd",role="master""#;

    fn state() -> State {
        let mut state = State::default();
        let shard = json!({"id": "shard-1", "instance": "shop", "epoch": 1, "in_sync": ["node-1"], "hash_seed": 0,
            "mastership": {"Held": {"node": "node-1", "process": {"pid": 1, "started": 1}}}, "nodes": ["node-1"]});
        let node = json!({"id": "node-1", "shard": "shard-1", "host": "a\"b\\c\nd", "incarnation": 1, "priority": 1,
            "address": null, "had_data": false, "discarded_ops": 0});
        let shard = serde_json::from_value(shard).expect("a shard");
        state.shards.insert(ShardId(1), shard);
        state.nodes.insert(NodeId(1), serde_json::from_value(node).expect("a node"));
        state
    }

    fn row(numbers: &[(&str, u64)]) -> Row {
        let mut row = row::empty();
        for (name, number) in numbers {
            row[row::place(name).expect("a metric")] = *number;
        }
        row
    }

    #[test]
    fn metrics_have_types_units_and_labels() {
        let bucket = |us| format!("latency_read_us/{}", base::metric::bucket(us));
        let (short, long) = (bucket(10), bucket(70));
        let times = [(short.as_str(), 3), (long.as_str(), 2), ("cpu_us", 2_500_000), ("keys", 7)];
        let node = row(&times);
        let shop = row(&[("archive_lag_ms", 1_500), ("keys", 7), ("backup_age_seconds", UNKNOWN)]);
        let rows = [("node-1", &node), ("instance/shop", &shop), ("node-2", &node)];
        let text = text(&state(), rows.into_iter());
        for line in [
            "# TYPE pollux_cpu_seconds_total counter".to_owned(),
            format!("pollux_cpu_seconds_total{{{NODE}}} 2.5"),
            "# HELP pollux_keys Keys".to_owned(),
            format!("pollux_keys{{{NODE}}} 7"),
            "# TYPE pollux_latency_read_seconds histogram".to_owned(),
            format!("pollux_latency_read_seconds_bucket{{{NODE},le=\"0.000016\"}} 3"),
            format!("pollux_latency_read_seconds_bucket{{{NODE},le=\"0.000256\"}} 5"),
            format!("pollux_latency_read_seconds_bucket{{{NODE},le=\"+Inf\"}} 5"),
            format!("pollux_latency_read_seconds_count{{{NODE}}} 5"),
            r#"pollux_archive_lag_seconds{instance="shop",role="instance"} 1.5"#.to_owned(),
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
        assert_eq!(text.matches("pollux_keys{").count(), 1, "node-2 is not known");
        assert!(!text.contains("pollux_backup_age_seconds{"), "there is no backup");
        assert!(!text.contains("pollux_disk_bytes"), "no host has told anything");
        assert!(text.ends_with('\n'));
    }

    #[test]
    fn silence_is_told_until_the_subject_is_removed() {
        let told = |state: &State| -> Vec<String> {
            let text = up(state, |name| (name != "host/new").then_some(name == "host/a"));
            let lines = text.lines().filter(|line| !line.starts_with('#'));
            lines.map(|line| line.replace(UP, "")).collect()
        };
        let mut state = state();
        let shop = json!({"name": "shop", "edition": "single", "endpoint": "host:1", "params": {},
            "shards": ["shard-1"], "deleting": false});
        state
            .instances
            .insert("shop".to_owned(), serde_json::from_value(shop).expect("an instance"));
        for (name, draining) in [("a", false), ("b", false), ("drained", true), ("new", false)] {
            state.hosts.insert(name.to_owned(), Host { draining, ..Host::default() });
        }
        let (node, a, b) = (
            format!("{{{NODE}}} 0"),
            r#"{host="a",role="host"} 1"#.to_owned(),
            r#"{host="b",role="host"} 0"#.to_owned(),
        );
        assert_eq!(told(&state), [node, a.clone(), b.clone()]);
        state.shards.get_mut(&ShardId(1)).expect("a shard").nodes.clear();
        let shard = r#"{instance="shop",shard="shard-1"} 0"#.to_owned();
        assert_eq!(told(&state), [a.clone(), b, shard]);
        state.hosts.remove("b");
        state.instances.get_mut("shop").expect("an instance").deleting = true;
        assert_eq!(told(&state), [a]);
    }

    #[test]
    fn each_end_of_a_bucket_is_one_of_ours() {
        let ends: Vec<u64> = (0..base::metric::BUCKETS).map(bucket_end_us).collect();
        assert!(ENDS_US.iter().all(|end| ends.contains(&(end - 1))));
    }
}
