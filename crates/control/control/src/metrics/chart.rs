//! Answers charts: which steps, and what people see of the numbers on disk.

use std::collections::BTreeSet;
use std::ops::Range;

use api::{ApiError, ErrorCode, MetricsAnswer, Series};
use base::UnixMs;
use metrics::{Figures, Query, Recorder, step};

use super::measure::{self, Measure};
use super::row::{self, Subject};

/// Points of a chart, and how many there are unless the request says it.
const POINTS_MAX: u64 = 2_000;
const POINTS: u64 = 300;
/// Lines that one answer may have.
const SERIES_COUNT_MAX: usize = 500;
/// What a chart shows unless the request says it, ms.
const HOUR_MS: u64 = 3_600_000;

/// A request, checked.
#[derive(Debug)]
pub(crate) struct Chart {
    subjects: Vec<String>,
    measures: Vec<&'static Measure>,
    /// Unix time, s.
    range: Range<u64>,
    step: u64,
}

/// What people say, as they say it. Lists have commas.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChartRequest<'a> {
    pub(crate) subjects: &'a str,
    pub(crate) names: &'a str,
    pub(crate) from_ms: Option<u64>,
    pub(crate) to_ms: Option<u64>,
    pub(crate) points: Option<u64>,
}

fn invalid(text: String) -> ApiError {
    ApiError::new(ErrorCode::Invalid, text)
}

impl Chart {
    pub(crate) fn new(request: &ChartRequest<'_>, now: UnixMs) -> Result<Chart, ApiError> {
        let list = |text: &str| {
            let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
            parts.map(str::to_owned).collect::<Vec<String>>()
        };
        let (subjects, names) = (list(request.subjects), list(request.names));
        if subjects.is_empty() || names.is_empty() {
            let hint = "for example /v1/metrics?subjects=instance/default&names=hits,clients";
            return Err(invalid("say subjects and names".to_owned()).hint(hint));
        }
        if let Some(name) = subjects.iter().find(|name| Subject::parse(name).is_none()) {
            let hint = "subjects are instance/NAME, host/NAME, node-N, proxy-N and config-N";
            return Err(invalid(format!("there is no subject {name}")).hint(hint));
        }
        let find = |name: &String| {
            let unknown = || invalid(format!("there is no metric {name}"));
            measure::find(name).ok_or_else(|| unknown().hint("GET /v1/metrics/names lists them"))
        };
        let measures: Vec<&Measure> = names.iter().map(find).collect::<Result<_, _>>()?;
        if subjects.len() * measures.len() > SERIES_COUNT_MAX {
            return Err(invalid(format!("at most {SERIES_COUNT_MAX} series in one answer")));
        }
        let points = request.points.unwrap_or(POINTS);
        if !(1..=POINTS_MAX).contains(&points) {
            return Err(invalid(format!("points: 1 to {POINTS_MAX}")));
        }
        let to = request.to_ms.unwrap_or(now.0);
        let from = request.from_ms.unwrap_or(to.saturating_sub(HOUR_MS));
        if from >= to {
            return Err(invalid(format!("from_ms ({from}) must be before to_ms ({to})")));
        }
        if from > now.0 {
            return Err(invalid(format!("from_ms ({from}) lies in the future")));
        }
        let range = from / 1_000..to.div_ceil(1_000).min(now.seconds() + 1);
        let step = step(&range, points, now.seconds());
        // Points stand at the same times however often a chart is drawn.
        let range = range.start - range.start % step..range.end;
        Ok(Chart { subjects, measures, range, step })
    }

    pub(super) fn answer(&self, recorder: &Recorder) -> std::io::Result<MetricsAnswer> {
        let points = (self.range.end - self.range.start).div_ceil(self.step) as usize;
        let mut series = Vec::new();
        for name in &self.subjects {
            let Some(subject) = Subject::parse(name) else { continue };
            let has = |measure: &&&Measure| subject.has(measure.metric);
            let measures: Vec<&Measure> = self.measures.iter().filter(has).copied().collect();
            let places: BTreeSet<usize> =
                measures.iter().flat_map(|measure| row::places(measure.metric)).collect();
            let places: Vec<usize> = places.into_iter().collect();
            let (from, step) = (self.range.start, self.step);
            let query = Query { subject: name, names: &places, from, step, points };
            let found = recorder.read(&query)?;
            let line = |measure: &&Measure| line(name, measure, &places, &found, (points, step));
            series.extend(measures.iter().map(line));
        }
        Ok(MetricsAnswer { from_ms: self.range.start * 1_000, step_ms: self.step * 1_000, series })
    }
}

fn line(
    subject: &str,
    measure: &Measure,
    places: &[usize],
    found: &Figures,
    (points, step): (usize, u64),
) -> Series {
    let column = |place: usize| places.binary_search(&place).expect("all were asked for");
    let value = |point: usize| {
        let value = |place: usize| found.value(column(place), point);
        let count = |place: usize| found.total(column(place), point);
        measure.of(value, count)
    };
    let highest = |point: usize| {
        let mut places = row::places(measure.metric);
        places.next().and_then(|place| found.highest(column(place), point))
    };
    let has_highest = measure.has_highest() && step > 1;
    Series {
        subject: subject.to_owned(),
        name: measure.name.clone(),
        values: (0..points).map(value).collect(),
        highest: if has_highest { (0..points).map(highest).collect() } else { Vec::new() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMs = UnixMs(1_797_854_400_500);

    fn request() -> ChartRequest<'static> {
        ChartRequest {
            subjects: "node-1,instance/shop",
            names: "keys, hits",
            ..ChartRequest::default()
        }
    }

    #[test]
    fn wrong_requests_are_explained() {
        let now = Some(NOW.0);
        for (request, why) in [
            (ChartRequest { subjects: ",", ..request() }, "say subjects and names"),
            (ChartRequest { subjects: "shop", ..request() }, "there is no subject shop"),
            (ChartRequest { names: "keys,kyes", ..request() }, "there is no metric kyes"),
            (ChartRequest { points: Some(2_001), ..request() }, "points: 1 to 2000"),
            (ChartRequest { points: Some(0), ..request() }, "points: 1 to 2000"),
            (ChartRequest { from_ms: now, to_ms: now, ..request() }, "must be before"),
            (
                ChartRequest { from_ms: Some(u64::MAX - 1), to_ms: Some(u64::MAX), ..request() },
                "the future",
            ),
        ] {
            let error = Chart::new(&request, NOW).expect_err(why);
            assert!(error.message.contains(why), "{}", error.message);
        }
    }

    #[test]
    fn a_chart_shows_the_last_hour_unless_told_otherwise() {
        let chart = Chart::new(&request(), NOW).expect("a valid request");
        assert_eq!((chart.step, chart.range.end - chart.range.start), (20, 3_601));
        assert_eq!(chart.range.start % 20, 0);
        let all = ChartRequest { from_ms: Some(0), to_ms: Some(u64::MAX), ..request() };
        let all = Chart::new(&all, NOW).expect("a valid request");
        assert!((all.range.end - all.range.start).div_ceil(all.step) <= POINTS + 1);
    }

    #[test]
    fn an_answer_has_rates_means_and_percentiles() {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut recorder, _) = Recorder::open(dir.path(), &row::recorded()).expect("opened");
        let mut numbers = row::empty();
        let bucket = format!("latency_read_us/{}", base::metric::bucket(50));
        for (name, number) in [("hits", 3), (bucket.as_str(), 4)] {
            numbers[row::place(name).expect("a metric")] = number;
        }
        let (keys, end) = (row::place("keys").expect("a metric"), NOW.seconds());
        for second in end - 120..end {
            numbers[keys] = if second % 60 == 30 { 100 } else { 40 };
            recorder.add(second, [("node-1", &*numbers)]).expect("taken in");
        }
        let names = "keys,hits,latency_read_us,latency_read_us_p99,latency_write_us_p99,disk_bytes";
        let request = ChartRequest {
            subjects: "node-1",
            names,
            from_ms: Some((end - 120) * 1_000),
            to_ms: Some(end * 1_000),
            points: Some(2),
        };
        let answer =
            Chart::new(&request, NOW).expect("a valid request").answer(&recorder).expect("read");
        assert_eq!((answer.from_ms, answer.step_ms), ((end - 120) * 1_000, 60_000));
        let of = |name: &str| answer.series.iter().find(|series| series.name == name);
        let values = |name: &str| of(name).expect("a series").values.clone();
        assert_eq!(values("hits"), [Some(3.0); 2]);
        assert_eq!(values("keys"), [Some(41.0); 2]);
        assert_eq!(of("keys").expect("a series").highest, [Some(100.0); 2]);
        assert_eq!(values("latency_read_us"), [Some(4.0); 2]);
        let end = base::metric::bucket_end_us(base::metric::bucket(50)) as f64;
        assert_eq!(values("latency_read_us_p99"), [Some(end); 2]);
        assert_eq!(values("latency_write_us_p99"), [None; 2]);
        assert!(of("disk_bytes").is_none(), "a node has no disk of its own");
    }
}
