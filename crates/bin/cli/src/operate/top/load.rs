//! What instances and their processes have to do at present, and how it is shown.

use std::cmp::Ordering;

use api::{InstanceStatus, LatestMetrics, NodeStatus, ProxyStatus, Status};
use base::text::size;
use serde::Serialize;

use crate::operate::top_keys::rate_text;

/// The load of everything, the greatest first.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub(super) struct Loads {
    at_ms: u64,
    instances: Vec<Load>,
    processes: Vec<Load>,
}

/// `None`: not known, or without a meaning for it.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
struct Load {
    name: String,
    /// Of a process.
    #[serde(skip_serializing_if = "Option::is_none")]
    instance: Option<String>,
    /// Edition of an instance.
    role: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<String>,
    ops_per_second: Option<f64>,
    p99_us: Option<f64>,
    clients: Option<f64>,
    memory_used_bytes: Option<f64>,
    /// 0: no limit.
    memory_limit_bytes: Option<f64>,
    lag_ms: Option<f64>,
    cpu_percent: Option<f64>,
}

impl Loads {
    /// `only`: of this instance.
    pub(super) fn new(status: &Status, latest: &LatestMetrics, only: Option<&str>) -> Loads {
        let wanted = |instance: &&InstanceStatus| only.is_none_or(|name| instance.name == name);
        let (mut instances, mut processes) = (Vec::new(), Vec::new());
        for instance in status.instances.iter().filter(wanted) {
            let load = Load::of(latest, &format!("instance/{}", instance.name));
            let (name, role) = (instance.name.clone(), instance.edition.to_string());
            instances.push(Load { name, role, ..load });
            let nodes = instance.shards.iter().flat_map(|shard| &shard.nodes);
            processes.extend(nodes.map(|node| Load::of_node(latest, instance, node)));
            let proxies = instance.proxies.iter();
            processes.extend(proxies.map(|proxy| Load::of_proxy(latest, instance, proxy)));
        }
        instances.sort_by(Load::compare);
        processes.sort_by(Load::compare);
        Loads { at_ms: latest.at_ms, instances, processes }
    }

    /// Two tables that fit into this width. Columns that matter least are left out first.
    pub(super) fn lines(&self, width: usize) -> Vec<String> {
        if self.instances.is_empty() {
            return vec!["no instances".to_owned()];
        }
        let mut lines = table("INSTANCE", &self.instances, width);
        lines.push(String::new());
        lines.extend(table("PROCESS", &self.processes, width));
        lines
    }
}

impl Load {
    fn of(latest: &LatestMetrics, subject: &str) -> Load {
        let Some(figures) = latest.subjects.get(subject) else { return Load::default() };
        let figure = |name: &str| figures.get(name).copied();
        let commands = ["commands_read", "commands_write", "commands_other"].map(figure);
        let p99 = ["latency_read_us_p99", "latency_write_us_p99"].into_iter().filter_map(figure);
        Load {
            ops_per_second: commands.into_iter().sum(),
            p99_us: p99.reduce(f64::max),
            clients: figure("clients"),
            memory_used_bytes: figure("memory_used_bytes"),
            memory_limit_bytes: figure("memory_limit_bytes"),
            lag_ms: figure("replica_lag_ms"),
            cpu_percent: figure("cpu_us").map(|us| us / 10_000.0),
            ..Load::default()
        }
    }

    fn of_node(latest: &LatestMetrics, instance: &InstanceStatus, node: &NodeStatus) -> Load {
        let name = node.id.to_string();
        let load = Load::of(latest, &name);
        let (instance, host) = (Some(instance.name.clone()), Some(node.host.clone()));
        // A master lags behind nobody.
        let lag_ms = load.lag_ms.filter(|_| node.role != "master");
        Load { name, instance, role: node.role.clone(), host, lag_ms, ..load }
    }

    fn of_proxy(latest: &LatestMetrics, instance: &InstanceStatus, proxy: &ProxyStatus) -> Load {
        let name = proxy.id.to_string();
        let load = Load::of(latest, &name);
        let (instance, host) = (Some(instance.name.clone()), Some(proxy.host.clone()));
        Load { name, instance, role: "proxy".to_owned(), host, ..load }
    }

    /// The greater load first.
    fn compare(&self, other: &Load) -> Ordering {
        let load = |it: &Load| (it.ops_per_second.unwrap_or(-1.0), it.cpu_percent.unwrap_or(-1.0));
        let ((ops, cpu), (other_ops, other_cpu)) = (load(self), load(other));
        let by_load = other_ops.total_cmp(&ops).then(other_cpu.total_cmp(&cpu));
        by_load.then_with(|| self.name.cmp(&other.name))
    }

    fn memory_text(&self) -> Option<String> {
        let used = self.memory_used_bytes?;
        let limit = self.memory_limit_bytes.filter(|limit| *limit > 0.0);
        let part = limit.map(|limit| format!(" {:.0} %", 100.0 * used / limit));
        Some(size(used) + &part.unwrap_or_default())
    }
}

/// A title, how much the column matters (the less the sooner it is left out), and what stands in it.
type Column = (&'static str, u8, fn(&Load) -> Option<String>);

const COLUMNS: [Column; 9] = [
    ("ROLE", 6, |load| Some(load.role.clone())),
    ("OPS/S", 9, |load| load.ops_per_second.map(rate_text)),
    ("P99", 8, |load| load.p99_us.map(duration_text)),
    ("CPU", 7, |load| load.cpu_percent.map(|percent| format!("{percent:.0} %"))),
    ("MEMORY", 5, Load::memory_text),
    ("CLIENTS", 4, |load| load.clients.map(|clients| format!("{clients:.0}"))),
    ("LAG", 3, |load| load.lag_ms.map(|ms| duration_text(ms * 1_000.0))),
    ("INSTANCE", 2, |load| load.instance.clone()),
    ("HOST", 1, |load| load.host.clone()),
];
/// Spaces between two columns.
const GAP: usize = 2;

/// The first line is the header.
fn table(title: &str, loads: &[Load], width: usize) -> Vec<String> {
    let names = loads.iter().map(|load| load.name.clone());
    let first = [title.to_owned()].into_iter().chain(names).collect();
    let mut columns: Vec<(u8, Vec<String>)> = vec![(u8::MAX, first)];
    for (title, matters, text) in COLUMNS {
        let texts: Vec<Option<String>> = loads.iter().map(text).collect();
        if texts.iter().any(Option::is_some) {
            let texts = texts.into_iter().map(|text| text.unwrap_or_else(|| "-".to_owned()));
            columns.push((matters, [title.to_owned()].into_iter().chain(texts).collect()));
        }
    }
    let size = |column: &[String]| column.iter().map(|text| text.chars().count()).max();
    let sizes = |columns: &[(u8, Vec<String>)]| -> Vec<usize> {
        columns.iter().map(|(_, column)| size(column).unwrap_or(0)).collect()
    };
    let is_wide = |columns: &[(u8, Vec<String>)]| {
        sizes(columns).iter().map(|size| size + GAP).sum::<usize>() > width + GAP
    };
    while columns.len() > 1 && is_wide(&columns) {
        let least = columns.iter().map(|(matters, _)| *matters).min();
        columns.retain(|(matters, _)| Some(*matters) != least);
    }
    let sizes = sizes(&columns);
    let cell = |(column, size): (&Vec<String>, usize), row: usize| {
        let text = &column[row];
        // Names begin at the left, numbers end at the right.
        match column[0].as_str() {
            "PROCESS" | "INSTANCE" | "ROLE" | "HOST" => format!("{text:<size$}"),
            _ => format!("{text:>size$}"),
        }
    };
    let line = |row: usize| -> String {
        let columns = columns.iter().zip(&sizes).map(|((_, column), size)| (column, *size));
        let cells: Vec<String> = columns.map(|column| cell(column, row)).collect();
        cells.join(&" ".repeat(GAP)).trim_end().chars().take(width).collect()
    };
    (0..=loads.len()).map(line).collect()
}

fn duration_text(us: f64) -> String {
    match us {
        ..1_000.0 => format!("{us:.0} us"),
        ..1_000_000.0 => format!("{:.1} ms", us / 1_000.0),
        _ => format!("{:.1} s", us / 1_000_000.0),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn loads(only: Option<&str>) -> Loads {
        let node = |id: &str, role: &str| {
            json!({"id": id, "host": "a", "role": role, "pid": 9, "address": null, "opid": 7, "lag_ops": 0,
                "lag_ms": 0, "in_sync": true, "state": "in-sync"})
        };
        let instance = |name: &str, nodes: serde_json::Value| {
            json!({"name": name, "edition": "standard", "endpoint": "127.0.0.1:6379", "shards": [
                {"id": "shard-1", "epoch": 3, "master": "node-1", "nodes": nodes}
            ]})
        };
        let status = json!({"instances": [
            instance("idle", json!([node("node-3", "master")])),
            instance("shop", json!([node("node-1", "replica"), node("node-2", "master")])),
        ]});
        let busy = json!({"commands_read": 1_000.0, "commands_write": 200.0, "commands_other": 34.0,
            "latency_read_us_p99": 95.0, "latency_write_us_p99": 1_535.0, "clients": 12.0, "cpu_us": 423_000.0,
            "memory_used_bytes": 3_221_225_472.0_f64, "memory_limit_bytes": 4_294_967_296.0_f64, "replica_lag_ms": 3.0});
        let latest = json!({"at_ms": 5, "subjects": {"instance/shop": busy, "node-2": busy,
            "node-1": {"commands_read": 0.0, "commands_write": 0.0, "commands_other": 0.0, "replica_lag_ms": 3.0}}});
        let status = serde_json::from_value(status).unwrap();
        Loads::new(&status, &serde_json::from_value(latest).unwrap(), only)
    }

    fn words(line: &str) -> String {
        line.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_greatest_load_comes_first() {
        let lines = loads(None).lines(200);
        assert_eq!(
            lines.iter().map(|line| words(line)).collect::<Vec<_>>(),
            [
                "INSTANCE ROLE OPS/S P99 CPU MEMORY CLIENTS LAG",
                "shop standard 1234 1.5 ms 42 % 3 GiB 75 % 12 3.0 ms",
                "idle standard - - - - - -",
                "",
                "PROCESS ROLE OPS/S P99 CPU MEMORY CLIENTS LAG INSTANCE HOST",
                "node-2 master 1234 1.5 ms 42 % 3 GiB 75 % 12 - shop a",
                "node-1 replica 0.0 - - - - 3.0 ms shop a",
                "node-3 master - - - - - - idle a",
            ]
        );
        assert_eq!(loads(Some("idle")).lines(200).len(), 5);
        assert_eq!(loads(Some("none")).lines(200), ["no instances"]);
    }

    #[test]
    fn a_narrow_terminal_gets_what_matters_most() {
        for width in [1, 10, 20, 30, 40, 60, 80] {
            let lines = loads(None).lines(width);
            assert!(lines.iter().all(|line| line.chars().count() <= width), "{width}: {lines:#?}");
        }
        let lines = loads(None).lines(30);
        assert_eq!(words(&lines[1]), "shop 1234 1.5 ms 42 %");
    }

    #[test]
    fn durations_have_fitting_units() {
        let texts = [0.0, 999.0, 1_000.0, 2_500_000.0].map(duration_text);
        assert_eq!(texts, ["0 us", "999 us", "1.0 ms", "2.5 s"]);
    }
}
