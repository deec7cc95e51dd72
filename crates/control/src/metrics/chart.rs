//! Answers charts: which steps, and what people see of the numbers on disk.

use std::collections::BTreeSet;
use std::ops::Range;

use api::{ApiError, ErrorCode, MetricsAnswer, Series};
use base::UnixMs;
use metrics::{Figures, Query, Recorder, step};

use super::figure::{self, Figure};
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
    figures: Vec<&'static Figure>,
    /// Unix time, s.
    range: Range<u64>,
    step: u64,
}

/// What people say, as they say it. Lists have commas.
#[derive(Clone, Debug, Default)]
pub(crate) struct Wish<'a> {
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
    pub(crate) fn new(wish: &Wish<'_>, now: UnixMs) -> Result<Chart, ApiError> {
        let list = |text: &str| {
            let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
            parts.map(str::to_owned).collect::<Vec<String>>()
        };
        let (subjects, names) = (list(wish.subjects), list(wish.names));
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
            figure::find(name).ok_or_else(|| unknown().hint("GET /v1/metrics/names lists them"))
        };
        let figures: Vec<&Figure> = names.iter().map(find).collect::<Result<_, _>>()?;
        if subjects.len() * figures.len() > SERIES_COUNT_MAX {
            return Err(invalid(format!("at most {SERIES_COUNT_MAX} series in one answer")));
        }
        let points = wish.points.unwrap_or(POINTS);
        if !(1..=POINTS_MAX).contains(&points) {
            return Err(invalid(format!("points: 1 to {POINTS_MAX}")));
        }
        let to = wish.to_ms.unwrap_or(now.0);
        let from = wish.from_ms.unwrap_or(to.saturating_sub(HOUR_MS));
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
        Ok(Chart { subjects, figures, range, step })
    }

    pub(super) fn answer(&self, recorder: &Recorder) -> std::io::Result<MetricsAnswer> {
        let points = (self.range.end - self.range.start).div_ceil(self.step) as usize;
        let mut series = Vec::new();
        for name in &self.subjects {
            let Some(subject) = Subject::parse(name) else { continue };
            let has = |figure: &&&Figure| subject.has(figure.metric);
            let figures: Vec<&Figure> = self.figures.iter().filter(has).copied().collect();
            let places: BTreeSet<usize> =
                figures.iter().flat_map(|figure| row::places(figure.metric)).collect();
            let places: Vec<usize> = places.into_iter().collect();
            let (from, step) = (self.range.start, self.step);
            let query = Query { subject: name, names: &places, from, step, points };
            let found = recorder.read(&query)?;
            let line = |figure: &&Figure| line(name, figure, &places, &found, (points, step));
            series.extend(figures.iter().map(line));
        }
        Ok(MetricsAnswer { from_ms: self.range.start * 1_000, step_ms: self.step * 1_000, series })
    }
}

fn line(
    subject: &str,
    figure: &Figure,
    places: &[usize],
    found: &Figures,
    (points, step): (usize, u64),
) -> Series {
    let column = |place: usize| places.binary_search(&place).expect("all were asked for");
    let value = |point: usize| {
        let value = |place: usize| found.value(column(place), point);
        let count = |place: usize| found.total(column(place), point);
        figure.of(value, count)
    };
    let highest = |point: usize| {
        let mut places = row::places(figure.metric);
        places.next().and_then(|place| found.highest(column(place), point))
    };
    let has_highest = figure.has_highest() && step > 1;
    Series {
        subject: subject.to_owned(),
        name: figure.name.clone(),
        values: (0..points).map(value).collect(),
        highest: if has_highest { (0..points).map(highest).collect() } else { Vec::new() },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMs = UnixMs(1_797_854_400_500);

    fn wish() -> Wish<'static> {
        Wish { subjects: "node-1,instance/shop", names: "keys, hits", ..Wish::default() }
    }

    #[test]
    fn wrong_wishes_are_explained() {
        let now = Some(NOW.0);
        for (wish, why) in [
            (Wish { subjects: ",", ..wish() }, "say subjects and names"),
            (Wish { subjects: "shop", ..wish() }, "there is no subject shop"),
            (Wish { names: "keys,kyes", ..wish() }, "there is no metric kyes"),
            (Wish { points: Some(2_001), ..wish() }, "points: 1 to 2000"),
            (Wish { points: Some(0), ..wish() }, "points: 1 to 2000"),
            (Wish { from_ms: now, to_ms: now, ..wish() }, "must be before"),
            (Wish { from_ms: Some(u64::MAX - 1), to_ms: Some(u64::MAX), ..wish() }, "the future"),
        ] {
            let error = Chart::new(&wish, NOW).expect_err(why);
            assert!(error.message.contains(why), "{}", error.message);
        }
    }

    #[test]
    fn a_chart_shows_the_last_hour_unless_told_otherwise() {
        let chart = Chart::new(&wish(), NOW).expect("a good wish");
        assert_eq!((chart.step, chart.range.end - chart.range.start), (20, 3_601));
        assert_eq!(chart.range.start % 20, 0);
        let all = Wish { from_ms: Some(0), to_ms: Some(u64::MAX), ..wish() };
        let all = Chart::new(&all, NOW).expect("a good wish");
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
        let wish = Wish {
            subjects: "node-1",
            names,
            from_ms: Some((end - 120) * 1_000),
            to_ms: Some(end * 1_000),
            points: Some(2),
        };
        let answer = Chart::new(&wish, NOW).expect("a good wish").answer(&recorder).expect("read");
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
