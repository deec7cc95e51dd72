//! Runs the first steps of an aggregation at each shard while the shard reads its hits, so that the rows need not be kept.

use super::groups::{Grouped, Groups};
use super::{Allowance, Pipeline, Step, compare};
use crate::part::Row;
use crate::value::Fields;
use crate::{IsOver, ROWS_MAX, Result};

/// What a shard keeps of the rows so far.
#[derive(Debug)]
pub(crate) enum Reduced {
    Groups(Groups),
    /// The rows that may survive a sort, each with its sort keys. The steps run again on the rows of all shards.
    Best(Vec<(Fields, Row)>),
}

impl Reduced {
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Reduced::Groups(groups) => groups.bytes(),
            Reduced::Best(rows) => rows.iter().map(|(_, row)| row.bytes()).sum(),
        }
    }

    pub(crate) fn into_rows(self) -> (Vec<Row>, Option<Grouped>) {
        match self {
            Reduced::Groups(groups) => (Vec::new(), Some(Grouped::Own(groups))),
            Reduced::Best(rows) => (rows.into_iter().map(|(_, row)| row).collect(), None),
        }
    }
}

impl<'a> Pipeline<'a> {
    /// The leading steps that look at one row, and the other steps.
    pub(super) fn split(&self) -> (&[Step<'a>], &[Step<'a>]) {
        let is_local = |step: &&Step<'_>| matches!(step, Step::Apply(..) | Step::Filter(_));
        self.steps.split_at(self.steps.iter().take_while(is_local).count())
    }

    /// `None`: the steps need all rows at once. `may_group`: the shard that merges the parts can read groups.
    pub(crate) fn begin_reduction(&self, may_group: bool) -> Option<Reduced> {
        match self.split() {
            (_, [Step::Group(_), ..]) => may_group.then(|| Reduced::Groups(Groups::default())),
            // After a FILTER, the total of the reply counts all rows that pass.
            (local, [Step::Sort(_, range), ..])
                if local.iter().all(|it| matches!(it, Step::Apply(..))) =>
            {
                (self.kept(range.as_ref()).end <= ROWS_MAX).then(|| Reduced::Best(Vec::new()))
            }
            _ => None,
        }
    }

    pub(crate) fn reduce(
        &self,
        rows: impl Iterator<Item = Row>,
        into: &mut Reduced,
        is_over: IsOver<'_>,
    ) -> Result<()> {
        let allowance = &mut Allowance::new(is_over);
        match (into, self.split()) {
            (Reduced::Groups(groups), (local, [Step::Group(grouping), ..])) => {
                for Row { key, mut fields, .. } in rows {
                    if run_local(local, &mut fields, allowance)? {
                        grouping.add(groups, &key, &fields, allowance)?;
                    }
                }
            }
            (Reduced::Best(best), (local, [Step::Sort(keys, range), ..])) => {
                for row in rows {
                    let mut fields = row.fields.clone();
                    run_local(local, &mut fields, allowance)?;
                    fields.0.retain(|(name, _)| keys.iter().any(|(key, _)| **key == **name));
                    best.push((fields, row));
                }
                let count = self.kept(range.as_ref()).end;
                if best.len() > 2 * count {
                    allowance.work(best.len() * keys.len() * 64)?;
                    best.select_nth_unstable_by(count, |a, b| {
                        compare(keys, &a.0, &b.0).then_with(|| a.1.key.cmp(&b.1.key))
                    });
                    best.truncate(count);
                }
            }
            _ => unreachable!("the same steps have begun the reduction"),
        }
        Ok(())
    }
}

/// Runs APPLY and FILTER on one row. Returns whether the row stays.
pub(super) fn run_local(
    steps: &[Step<'_>],
    row: &mut Fields,
    allowance: &mut Allowance<'_>,
) -> Result<bool> {
    for step in steps {
        match step {
            Step::Apply(expression, name) => {
                let value = expression.value(row, allowance)?;
                row.set(name, allowance.keep(value)?);
            }
            Step::Filter(expression) if !expression.holds(row, allowance)? => return Ok(false),
            _ => {}
        }
    }
    Ok(true)
}
