//! Measures: the named values that users, charts and alarms query, such as `keys`, `hits` (a second), `latency_read_us_p99`.
//! Each metric has one measure. A histogram has one more measure for each percentile.

use std::ops::Range;
use std::sync::LazyLock;

use api::MetricName;
use base::metric::{Kind, METRICS, Metric, Unit, bucket_end_us};

use super::row;

/// Percentiles of each histogram: the end of the name, and which part of the commands was quicker.
const PERCENTILES: [(&str, f64, &str); 3] = [
    ("_p50", 0.5, "half of them were quicker"),
    ("_p99", 0.99, "99 % of them were quicker"),
    ("_p999", 0.999, "99.9 % of them were quicker"),
];

#[derive(Clone, PartialEq, Debug)]
pub(super) struct Measure {
    pub(super) name: String,
    pub(super) metric: &'static Metric,
    places: Range<usize>,
    percentile: Option<f64>,
    about: String,
}

static MEASURES: LazyLock<Vec<Measure>> =
    LazyLock::new(|| METRICS.iter().flat_map(Measure::all_of).collect());

/// All that can be asked for.
pub(super) fn all() -> &'static [Measure] {
    &MEASURES
}

pub(super) fn find(name: &str) -> Option<&'static Measure> {
    all().iter().find(|measure| measure.name == name)
}

impl Measure {
    fn all_of(metric: &'static Metric) -> Vec<Measure> {
        let (name, about) = (metric.name.to_owned(), metric.about.to_owned());
        let places = row::places(metric);
        if metric.kind != Kind::Histogram {
            return vec![Measure { name, metric, places, percentile: None, about }];
        }
        let part = |(end, part, text): (&str, f64, &str)| Measure {
            name: format!("{name}{end}"),
            metric,
            places: places.clone(),
            percentile: Some(part),
            about: format!("{about}: {text}"),
        };
        let mut measures: Vec<Measure> = PERCENTILES.into_iter().map(part).collect();
        let about = format!("{about}: how many there were");
        measures.insert(0, Measure { name, metric, places, percentile: None, about });
        measures
    }

    pub(super) fn described(&self) -> MetricName {
        let (kind, unit) = match (self.percentile, self.metric.kind) {
            (Some(_), _) => ("percentile", self.metric.unit),
            (None, Kind::Gauge) => ("gauge", self.metric.unit),
            (None, Kind::Counter) => ("counter", self.metric.unit),
            (None, Kind::Histogram) => ("counter", Unit::Number),
        };
        MetricName {
            name: self.name.clone(),
            kind: kind.to_owned(),
            unit: unit.text().to_owned(),
            about: self.about.clone(),
        }
    }

    /// Whether the highest within a step is kept as well.
    pub(super) fn has_highest(&self) -> bool {
        self.metric.kind == Kind::Gauge
    }

    /// The value at one time, from the columns of the metric. `value` gives a column as a rate or a gauge; `count`
    /// gives the number of events in a column during the period that percentiles cover.
    pub(super) fn of(
        &self,
        value: impl Fn(usize) -> Option<f64>,
        count: impl Fn(usize) -> f64,
    ) -> Option<f64> {
        let places = self.places.clone();
        match self.percentile {
            Some(part) => percentile(part, places.map(count)),
            None => places.map(value).sum(),
        }
    }
}

/// The duration, us, that this part of the commands did not exceed. `None`: there were no commands.
fn percentile(part: f64, counts: impl Iterator<Item = f64>) -> Option<f64> {
    let counts: Vec<f64> = counts.collect();
    let wanted = counts.iter().sum::<f64>() * part;
    let mut sum = 0.0;
    let found = counts.iter().position(|count| {
        sum += count;
        *count > 0.0 && sum >= wanted
    });
    // Sums of fractions may miss the last one by a hair.
    let found = found.or_else(|| counts.iter().rposition(|count| *count > 0.0))?;
    Some(bucket_end_us(u8::try_from(found).ok()?) as f64)
}

#[cfg(test)]
mod tests {
    use base::metric::bucket;

    use super::*;

    #[test]
    fn every_metric_has_its_names() {
        let names: Vec<&str> = all().iter().map(|measure| measure.name.as_str()).collect();
        for name in
            ["keys", "hits", "latency_read_us", "latency_read_us_p50", "latency_other_us_p999"]
        {
            assert!(names.contains(&name), "{name}");
        }
        assert!(find("keys_p99").is_none() && find("latency_read_us/7").is_none());
        let described = find("latency_read_us").expect("a metric").described();
        assert_eq!((&*described.kind, &*described.unit), ("counter", ""));
        let described = find("latency_read_us_p99").expect("a metric").described();
        assert_eq!((&*described.kind, &*described.unit), ("percentile", "microseconds"));
    }

    #[test]
    fn percentiles_are_the_ends_of_buckets() {
        let first = row::places(base::metric::find("latency_read_us").expect("a metric")).start;
        let counts = |place: usize| match place - first {
            at if at == usize::from(bucket(100)) => 990.0,
            at if at == usize::from(bucket(5_000)) => 10.0,
            _ => 0.0,
        };
        let of = |name: &str| {
            let measure = find(name).expect("a metric");
            measure.of(|place| Some(counts(place) / 10.0), counts)
        };
        let end = |us| Some(bucket_end_us(bucket(us)) as f64);
        assert_eq!(of("latency_read_us"), Some(100.0));
        assert_eq!(of("latency_read_us_p50"), end(100));
        assert_eq!(of("latency_read_us_p99"), end(100));
        assert_eq!(of("latency_read_us_p999"), end(5_000));
        let idle = find("latency_read_us_p99").expect("a metric");
        assert_eq!(idle.of(|_| Some(0.0), |_| 0.0), None);
    }
}
