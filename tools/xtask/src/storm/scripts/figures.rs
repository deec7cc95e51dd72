//! The measurements of a script: named series with one value for each round.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};

/// All series, in the order in which they were first added. A name ends with its unit.
#[derive(Debug, Default)]
pub(crate) struct Figures(Vec<(String, Vec<f64>)>);

impl Figures {
    /// Adds a value to its series, and prints it as a line of progress.
    pub(super) fn add(&mut self, name: &str, value: f64) {
        println!("{name}: {value:.1}");
        match self.0.iter_mut().find(|(known, _)| known == name) {
            Some((_, values)) => values.push(value),
            None => self.0.push((name.to_owned(), vec![value])),
        }
    }

    pub(super) fn add_time(&mut self, name: &str, time: Duration) {
        self.add(&format!("{name}, ms"), time.as_secs_f64() * 1000.0);
    }

    pub(crate) fn values(&self, name: &str) -> &[f64] {
        self.0.iter().find(|(known, _)| known == name).map_or(&[], |(_, values)| values)
    }

    pub(super) fn check_median(&self, name: &str, bound: f64) -> Result<()> {
        let [median, _, _] = summary(self.values(name));
        ensure!(median <= bound, "{name}: the median is {median:.0}, the bound is {bound}");
        Ok(())
    }

    pub(super) fn check_largest(&self, name: &str, bound: f64) -> Result<()> {
        let [_, _, largest] = summary(self.values(name));
        ensure!(largest <= bound, "{name}: the largest is {largest:.0}, the bound is {bound}");
        Ok(())
    }
}

/// The median, the smallest and the largest value. Without values they are NaN, which exceeds every bound.
fn summary(values: &[f64]) -> [f64; 3] {
    let mut sorted = values.to_vec();
    sorted.sort_unstable_by(f64::total_cmp);
    [sorted.get(sorted.len() / 2), sorted.first(), sorted.last()]
        .map(|value| value.copied().unwrap_or(f64::NAN))
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<50} rounds     median   smallest    largest", "")?;
        self.0.iter().try_for_each(|(name, values)| {
            let ([median, smallest, largest], rounds) = (summary(values), values.len());
            writeln!(f, "{name:<50} {rounds:>6} {median:>10.1} {smallest:>10.1} {largest:>10.1}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exceeded_bound_and_a_missing_series_fail() {
        let mut figures = Figures::default();
        for ms in [2500, 100, 300] {
            figures.add_time("pause", Duration::from_millis(ms));
        }
        assert!(figures.check_median("pause, ms", 300.0).is_ok());
        assert!(figures.check_median("pause, ms", 299.0).is_err());
        assert!(figures.check_largest("pause, ms", 2500.0).is_ok());
        assert!(figures.check_largest("pause, ms", 2499.0).is_err());
        assert!(figures.check_largest("typo, ms", f64::MAX).is_err());
    }
}
