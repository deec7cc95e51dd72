//! The measured cost of faults: one line for each round, and a table for docs/performance.md.

use std::fmt;
use std::time::Duration;

use testkit::history::losses::Losses;

use super::round::INSTANCES;

/// What one fault cost one instance.
#[derive(Debug)]
pub(crate) struct Cost {
    /// Its master was hit; else it was only near.
    pub(crate) is_struck: bool,
    /// From the fault to the first event of the instance.
    pub(crate) noticed: Option<Duration>,
    /// Longest time without a good write.
    pub(crate) gap: Duration,
    pub(crate) losses: Losses,
}

/// One line for the terminal.
pub(crate) fn line(costs: &[Cost]) -> String {
    let part = |((name, _), cost): (&(&str, u16), &Cost)| {
        let mark = if cost.is_struck { "*" } else { "" };
        let lost = match cost.losses.verdict.lost {
            0 => String::new(),
            lost => format!(", {lost} lost"),
        };
        format!("{:<30}", format!("{name}{mark} {}{lost}", Seconds(cost.gap)))
    };
    INSTANCES.iter().zip(costs).map(part).collect::<String>().trim_end().to_owned()
}

/// All rounds, by kind of fault.
#[derive(Debug, Default)]
pub(crate) struct Figures {
    /// In the order in which the kinds came first.
    rows: Vec<(&'static str, Row)>,
}

#[derive(Debug, Default)]
struct Row {
    rounds: usize,
    noticed: Vec<Duration>,
    /// Of each instance, where its master was hit.
    gaps: [Vec<Duration>; INSTANCES.len()],
    acknowledged: u64,
    lost: [u64; INSTANCES.len()],
    doubled: u64,
}

impl Figures {
    pub(crate) fn add(&mut self, kind: &'static str, costs: Vec<Cost>) {
        let known = self.rows.iter().position(|(known, _)| *known == kind);
        let at = known.unwrap_or_else(|| {
            self.rows.push((kind, Row::default()));
            self.rows.len() - 1
        });
        let row = &mut self.rows[at].1;
        row.rounds += 1;
        for (at, cost) in costs.into_iter().enumerate() {
            if cost.is_struck {
                row.gaps[at].push(cost.gap);
                row.noticed.extend(cost.noticed);
            }
            row.acknowledged += cost.losses.acknowledged;
            row.lost[at] += cost.losses.verdict.lost;
            row.doubled += cost.losses.verdict.doubled;
        }
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = INSTANCES.map(|(name, _)| name);
        let head = names.map(|name| format!("without a good write, {name}")).join(" | ");
        let lost = names.map(|name| format!("lost, {name}")).join(" | ");
        writeln!(f, "| fault | rounds | noticed | {head} | acknowledged | {lost} | doubled |")?;
        writeln!(f, "|---|{}", "---|".repeat(4 + 2 * names.len()))?;
        for (kind, row) in &self.rows {
            let gaps = row.gaps.each_ref().map(|gaps| spread(gaps)).join(" | ");
            let lost = row.lost.map(|lost| lost.to_string()).join(" | ");
            let (rounds, noticed) = (row.rounds, spread(&row.noticed));
            let (acknowledged, doubled) = (row.acknowledged, row.doubled);
            writeln!(
                f,
                "| {kind} | {rounds} | {noticed} | {gaps} | {acknowledged} | {lost} | {doubled} |"
            )?;
        }
        f.write_str("\nMedian and worst, where the master was hit.")
    }
}

fn spread(times: &[Duration]) -> String {
    let mut sorted = times.to_vec();
    sorted.sort_unstable();
    match (sorted.get(sorted.len() / 2), sorted.last()) {
        (Some(median), Some(worst)) => format!("{}, {}", Seconds(*median), Seconds(*worst)),
        _ => "–".to_owned(),
    }
}

struct Seconds(Duration);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_secs_f64() {
            seconds if seconds < 1.0 => write!(f, "{seconds:.2} s"),
            seconds => write!(f, "{seconds:.1} s"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_counts_only_masters_that_were_hit() {
        let mut figures = Figures::default();
        for ms in [100, 300, 2500] {
            let cost = |is_struck| Cost {
                is_struck,
                noticed: is_struck.then_some(Duration::from_millis(20)),
                gap: Duration::from_millis(ms),
                losses: Losses { acknowledged: 10, ..Losses::default() },
            };
            figures.add("kill", vec![cost(true), cost(false), cost(true)]);
        }
        let table = figures.to_string();
        let row = table.lines().nth(2).unwrap();
        assert_eq!(
            row,
            "| kill | 3 | 0.02 s, 0.02 s | 0.30 s, 2.5 s | – | 0.30 s, 2.5 s | 90 | 0 | 0 | 0 | 0 |"
        );
        let columns = |line: &str| line.matches('|').count();
        assert!(table.lines().take(3).all(|line| columns(line) == columns(row)), "{table}");
    }
}
