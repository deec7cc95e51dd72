//! Generates the table of docs/reference/metrics.md, and checks that dashboards and alert rules use only existing metrics.

use base::metric::{Kind, METRICS, Metric, Whole};
use base::prometheus;
use protocol::command_metrics::COUNTERS;

#[test]
fn the_page_is_current() {
    super::check("reference/metrics.md", &table());
}

fn table() -> String {
    let mut text =
        "\n| name | Prometheus | of | of an instance | what it is |\n|---|---|---|---|---|\n"
            .to_owned();
    for metric in METRICS {
        let (ours, theirs) = (metric.name, prometheus::name(metric));
        let (of, whole, about) = (subjects(metric), whole(metric), metric.about);
        text += &format!("| `{ours}` | `{theirs}` | {of} | {whole} | {about}{} |\n", kind(metric));
    }
    for counter in COUNTERS {
        text +=
            &format!("| | `{}` | node | - | {} (label `command`) |\n", counter.name, counter.about);
    }
    text + "\n"
}

fn subjects(metric: &Metric) -> String {
    let names =
        [('n', "node"), ('p', "proxy"), ('h', "host"), ('c', "config server"), ('i', "instance")];
    let has = names.into_iter().filter(|(letter, _)| metric.of.contains(*letter));
    has.map(|(_, name)| name).collect::<Vec<_>>().join(", ")
}

fn whole(metric: &Metric) -> &'static str {
    match metric.whole {
        Whole::Sum => "sum",
        Whole::SumOfMasters => "sum of masters",
        Whole::SumAtEndpoint => "sum at the endpoint",
        Whole::Highest => "highest",
        Whole::None if metric.of.contains('i') => "itself",
        Whole::None => "-",
    }
}

fn kind(metric: &Metric) -> &'static str {
    match metric.kind {
        Kind::Counter => " (a second)",
        Kind::Gauge => "",
        Kind::Histogram => " (how many a second; `_p50`, `_p99`, `_p999`: how long)",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use serde_json::Value;

    use super::*;

    const DASHBOARD: &str = "packaging/monitoring/grafana.json";
    const RULES: &str = "packaging/monitoring/alerts.yml";

    /// Everything in the text that looks like one of our names.
    fn names(text: &str) -> BTreeSet<&str> {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        words.filter(|word| word.starts_with("pollux_")).collect()
    }

    #[test]
    fn dashboard_and_rules_go_by_names_that_exist() {
        let mut known = BTreeSet::from([prometheus::UP.to_owned()]);
        for metric in METRICS {
            let name = prometheus::name(metric);
            if metric.kind == Kind::Histogram {
                known.extend(["_bucket", "_sum", "_count"].map(|end| format!("{name}{end}")));
            } else {
                known.insert(name);
            }
        }
        for file in [DASHBOARD, RULES] {
            let text = fs::read_to_string(crate::root().join(file)).unwrap();
            let names = names(&text);
            assert!(names.len() > 10, "{file} has {names:?} only");
            let unknown: Vec<_> = names.iter().filter(|name| !known.contains(**name)).collect();
            assert!(unknown.is_empty(), "{file}: {unknown:?}");
        }
    }

    #[test]
    fn the_dashboard_can_be_read() {
        let text = fs::read_to_string(crate::root().join(DASHBOARD)).unwrap();
        let dashboard: Value = serde_json::from_str(&text).unwrap();
        let panels = dashboard["panels"].as_array().unwrap();
        let ids: BTreeSet<u64> = panels.iter().map(|panel| panel["id"].as_u64().unwrap()).collect();
        assert_eq!(ids.len(), panels.len(), "each panel has a number of its own");
        for panel in panels.iter().filter(|panel| panel["type"] != "row") {
            assert!(panel["targets"][0]["expr"].is_string(), "{}", panel["title"]);
        }
    }
}
