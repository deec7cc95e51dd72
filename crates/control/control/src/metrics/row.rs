//! The layout of a row, which holds all metrics of one subject.
//!
//! A counter or gauge has one place, a histogram one for each of its buckets.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::LazyLock;

use base::metric::{BUCKETS, Kind, METRICS, Metric, Whole};
use metrics::{Name, Rule};

/// A number for each place.
pub(super) type Row = Box<[u64]>;

/// What agents call the places: `keys`, `latency_read_us/17`.
static PLACES: LazyLock<HashMap<String, usize>> = LazyLock::new(|| {
    let names = METRICS.iter().flat_map(names);
    names.enumerate().map(|(place, name)| (name, place)).collect()
});

/// By metric: its first place.
static FIRST: LazyLock<HashMap<&'static str, usize>> = LazyLock::new(|| {
    let mut next = 0;
    let first = |metric: &'static Metric| {
        next += count(metric);
        (metric.name, next - count(metric))
    };
    METRICS.iter().map(first).collect()
});

fn count(metric: &Metric) -> usize {
    match metric.kind {
        Kind::Counter | Kind::Gauge => 1,
        Kind::Histogram => usize::from(BUCKETS),
    }
}

fn names(metric: &'static Metric) -> impl Iterator<Item = String> {
    let name = move |at: usize| match metric.kind {
        Kind::Counter | Kind::Gauge => metric.name.to_owned(),
        Kind::Histogram => format!("{}/{at}", metric.name),
    };
    (0..count(metric)).map(name)
}

pub(super) fn empty() -> Row {
    vec![0; PLACES.len()].into()
}

/// Where the number with this name stands.
pub(super) fn place(name: &str) -> Option<usize> {
    PLACES.get(name).copied()
}

/// The places of a metric.
pub(super) fn places(metric: &Metric) -> Range<usize> {
    let first = FIRST[metric.name];
    first..first + count(metric)
}

/// Every metric with its places.
pub(super) fn all() -> impl Iterator<Item = (&'static Metric, Range<usize>)> {
    METRICS.iter().scan(0, |next, metric| {
        *next += count(metric);
        Some((metric, *next - count(metric)..*next))
    })
}

/// For the files: one name for each place.
pub(super) fn recorded() -> Vec<Name> {
    let of_metric = |metric: &'static Metric| {
        let rule = if metric.kind == Kind::Gauge { Rule::Mean } else { Rule::Sum };
        names(metric).map(move |text| Name { text, rule })
    };
    METRICS.iter().flat_map(of_metric).collect()
}

/// What reports are about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Subject<'a> {
    Node(&'a str),
    Proxy(&'a str),
    Host(&'a str),
    Config(&'a str),
    Instance(&'a str),
}

impl<'a> Subject<'a> {
    /// `None`: this is no name of one.
    pub(super) fn parse(text: &'a str) -> Option<Subject<'a>> {
        match text.split_once('/') {
            Some(("host", name)) => Some(Subject::Host(name)),
            Some(("instance", name)) => Some(Subject::Instance(name)),
            Some(_) => None,
            None if text.starts_with("node-") => Some(Subject::Node(text)),
            None if text.starts_with("proxy-") => Some(Subject::Proxy(text)),
            None if text.starts_with("config-") => Some(Subject::Config(text)),
            None => None,
        }
    }

    /// Whether this kind of subject has the metric.
    pub(super) fn has(self, metric: &Metric) -> bool {
        let letter = match self {
            Subject::Node(_) => 'n',
            Subject::Proxy(_) => 'p',
            Subject::Host(_) => 'h',
            Subject::Config(_) => 'c',
            Subject::Instance(_) => 'i',
        };
        let is_summed = metric.whole != Whole::None;
        metric.of.contains(letter) || (letter == 'i' && is_summed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_number_has_its_place() {
        let recorded = recorded();
        assert_eq!(recorded.len(), empty().len());
        for (at, name) in recorded.iter().enumerate() {
            assert_eq!(place(&name.text), Some(at), "{}", name.text);
        }
        let mut next = 0;
        for (metric, places) in all() {
            assert_eq!(places.start, next, "{}", metric.name);
            next = places.end;
        }
        assert_eq!(next, recorded.len());
        assert_eq!(place("latency_read_us/104"), None);
    }

    #[test]
    fn subjects_have_the_metrics_that_make_sense_for_them() {
        let has = |subject: &str, name: &str| {
            let metric = base::metric::find(name).expect("a metric");
            Subject::parse(subject).expect("a subject").has(metric)
        };
        assert!(has("node-1", "keys") && !has("proxy-1", "keys"));
        assert!(has("instance/shop", "keys") && has("instance/shop", "archive_lag_ms"));
        assert!(!has("instance/shop", "executor_busy_us") && !has("node-1", "archive_lag_ms"));
        assert!(has("host/a", "disk_free_bytes") && has("config-1", "commits"));
        assert_eq!((Subject::parse("user/a"), Subject::parse("a")), (None, None));
    }
}
