//! What was measured, as tables and as a plot.

use anyhow::Result;

use super::cases::{Case, VALUE_BYTES};
use super::load::Generator;
use super::{BUSY_MIN, chart};
use crate::bounds::{Bounds, median};

/// For each pipeline depth, the share of redis-server's CPU time that a GET or SET may take.
const CPU_SHARES_MAX: [(usize, f64); 3] = [(1, 0.90), (16, 0.55), (64, 0.45)];

/// What a ratio takes of a sample.
type Figure = fn(&Sample) -> f64;

/// One measurement of one server, or medians of several.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    /// CPU time of a request.
    pub(super) cpu_us: f64,
    /// The part of `cpu_us` in the thread that executes commands, without later compaction.
    pub(super) main_thread_us: f64,
    pub(super) ops_per_second: f64,
    /// Share of the time in which the server worked.
    pub(super) busy: f64,
}

#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) case: Case,
    pub(super) generator: Generator,
    /// By server and round.
    pub(super) samples: Vec<Vec<Sample>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    pub(super) keys: u64,
    pub(super) rounds: usize,
    /// Names of the servers; ours is the last.
    pub(super) subjects: Vec<String>,
    /// The one before ours is an older Pollux.
    pub(super) has_before: bool,
    pub(super) rows: Vec<Row>,
}

impl Row {
    /// One for each server.
    fn medians(&self) -> Vec<Sample> {
        let medians = self.samples.iter().map(|samples| {
            let of = |figure: fn(&Sample) -> f64| median(samples.iter().map(figure));
            Sample {
                cpu_us: of(|sample| sample.cpu_us),
                main_thread_us: of(|sample| sample.main_thread_us),
                ops_per_second: of(|sample| sample.ops_per_second),
                busy: of(|sample| sample.busy),
            }
        });
        medians.collect()
    }

    /// Our figure divided by another server's, as the median over rounds. The speed of a machine changes less within a round than
    /// between rounds.
    fn ratio(&self, other: usize, figure: Figure) -> f64 {
        let ours = self.samples.last().into_iter().flatten();
        median(ours.zip(&self.samples[other]).map(|(ours, other)| figure(ours) / figure(other)))
    }
}

impl Report {
    /// How many of the servers are not Pollux. They come first.
    fn rivals(&self) -> usize {
        self.subjects.len().saturating_sub(1 + usize::from(self.has_before))
    }

    /// Fails if a plain GET or SET takes more CPU time than promised. The first server is redis-server.
    pub(super) fn check_bounds(&self) -> Result<()> {
        let mut bounds = Bounds::default();
        for row in &self.rows {
            let case = &row.case;
            if matches!(case.family.name, "GET" | "SET")
                && case.circumstances().is_empty()
                && let Some((_, max)) = CPU_SHARES_MAX.iter().find(|(at, _)| *at == case.pipeline)
            {
                let what = format!("{case}: CPU time relative to redis-server");
                bounds.at_most(&what, row.ratio(0, |seen| seen.cpu_us), *max);
            }
        }
        bounds.verdict()
    }

    /// What holds for all rows.
    fn circumstances(&self) -> String {
        format!(
            "{} keys, values of {VALUE_BYTES} bytes, 50 connections, fsync every second, unless a row says otherwise.\n\
             The server has one core, the load the other.\n\
             Medians of {} rounds; a ratio is the median of the ratios within each round.\n\
             A `+` after a throughput: the server had time left.\n",
            self.keys, self.rounds
        )
    }

    /// Two tables: CPU time and throughput.
    pub(super) fn table(&self) -> String {
        let cpu = |seen: &Sample| format!("{:.2}", seen.cpu_us);
        let rate = |seen: &Sample| {
            let has_time = if seen.busy < BUSY_MIN { "+" } else { "" };
            format!("{:.0}{has_time}", seen.ops_per_second)
        };
        let cpu = self.columns("CPU µs/op", cpu, |seen| seen.cpu_us);
        let rate = self.columns("ops/s", rate, |seen| seen.ops_per_second);
        format!("{}\n{cpu}\n{rate}", self.circumstances())
    }

    /// A table with a column for each server, and with the ratios of ours to the rivals in the figure `compared`.
    fn columns(&self, unit: &str, cell: fn(&Sample) -> String, compared: Figure) -> String {
        let rivals = self.rivals();
        let mut head = vec![unit.to_owned()];
        head.extend_from_slice(&self.subjects);
        head.extend(self.subjects[..rivals].iter().map(|name| format!("to {name}")));
        let line = |cells: &[String]| format!("| {} |\n", cells.join(" | "));
        let mut text = format!("{}|{}\n", line(&head), "---|".repeat(head.len()));
        for row in &self.rows {
            let medians = row.medians();
            let mut cells = vec![row.case.to_string()];
            cells.extend(medians.iter().map(cell));
            cells.extend((0..rivals).map(|rival| format!("{:.2}", row.ratio(rival, compared))));
            text += &line(&cells);
        }
        text
    }

    /// The throughput as SVG.
    pub(super) fn plot(&self) -> String {
        let rates = |row: &Row| row.medians().iter().map(|seen| seen.ops_per_second).collect();
        let rows: Vec<(String, Vec<f64>)> =
            self.rows.iter().map(|row| (row.case.to_string(), rates(row))).collect();
        chart::bars("Requests a second (more is better)", &self.subjects, &rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::cases::simple;

    fn report() -> Report {
        let sample = |cpu_us: f64, ops_per_second: f64, busy: f64| {
            vec![Sample { cpu_us, main_thread_us: cpu_us, ops_per_second, busy }]
        };
        let samples = [
            vec![sample(10.0, 100.0, 1.0), sample(8.0, 120.0, 1.0)],
            vec![sample(10.0, 100.0, 1.0), sample(11.0, 90.0, 0.5)],
        ];
        let rows = simple(&[1]).into_iter().zip(samples);
        let rows = rows.map(|(case, samples)| Row { case, generator: Generator::Own, samples });
        let subjects = ["redis-server", "Pollux"].map(str::to_owned).to_vec();
        Report { rounds: 1, keys: 7, subjects, rows: rows.collect(), ..Report::default() }
    }

    #[test]
    fn a_ratio_compares_within_rounds() {
        let sample =
            |cpu_us| Sample { cpu_us, main_thread_us: cpu_us, ops_per_second: 1.0, busy: 1.0 };
        // The machine became half as fast in the middle of the second round.
        let samples = [[2.0, 2.0, 4.0], [1.0, 2.0, 2.0]].map(|rounds| rounds.map(sample).to_vec());
        let row = Row { samples: samples.to_vec(), ..report().rows.remove(0) };
        assert_eq!(format!("{:.2}", row.ratio(0, |seen| seen.cpu_us)), "0.50");
    }

    #[test]
    fn the_tables_have_a_column_for_each_server_and_ratio() {
        let table = report().table();
        let rows: Vec<&str> = table.lines().filter(|line| line.starts_with("| ")).collect();
        assert_eq!(
            rows,
            [
                "| CPU µs/op | redis-server | Pollux | to redis-server |",
                "| GET, pipeline 1 | 10.00 | 8.00 | 0.80 |",
                "| SET, pipeline 1 | 10.00 | 11.00 | 1.10 |",
                "| ops/s | redis-server | Pollux | to redis-server |",
                "| GET, pipeline 1 | 100 | 120 | 1.20 |",
                "| SET, pipeline 1 | 100 | 90+ | 0.90 |",
            ]
        );
    }

    #[test]
    fn a_row_beyond_its_bound_fails_the_task() {
        let error = report().check_bounds().unwrap_err().to_string();
        assert!(error.contains("SET, pipeline 1") && !error.contains("GET"), "{error}");
    }
}
