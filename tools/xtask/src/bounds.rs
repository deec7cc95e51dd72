//! Takes medians of measurements, and compares them with the bounds that SPECIFICATION.md promises.

use anyhow::{Result, ensure};

/// Panics if there are no values.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_unstable_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Collects exceeded bounds, so that a task prints all of its figures before it fails.
#[derive(Default)]
pub(crate) struct Bounds {
    exceeded: Vec<String>,
}

impl Bounds {
    /// A measurement that is not a number, such as 0/0, exceeds every bound.
    pub(crate) fn at_most(&mut self, what: &str, measured: f64, bound: f64) {
        if measured.is_nan() || measured > bound {
            self.exceeded.push(format!("{what} is {measured:.2}, promised is at most {bound:.2}"));
        }
    }

    pub(crate) fn verdict(self) -> Result<()> {
        ensure!(self.exceeded.is_empty(), "{}", self.exceeded.join("\n"));
        Ok(())
    }
}
