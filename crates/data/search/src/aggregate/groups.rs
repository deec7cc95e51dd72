//! GROUPBY, row by row. Memory follows the number of groups, and the groups of several shards can be merged.

use std::borrow::Cow;
use std::collections::HashMap;

use foldhash::fast::RandomState;
use wire::varint::{put_bytes, take_bytes};

use super::Allowance;
use super::reduce::{Rank, Reducer, State, keep_first};
use crate::value::{Fields, Name, Value};
use crate::{MALFORMED_PART, ROWS_BYTES_MAX, Result, error};

/// One GROUPBY with its reducers.
#[derive(Debug)]
pub(super) struct Grouping<'a> {
    pub(super) keys: Vec<&'a [u8]>,
    pub(super) reducers: Vec<Reducer<'a>>,
}

#[derive(Debug, Default)]
pub(crate) struct Groups {
    all: HashMap<Vec<Value>, Group, RandomState>,
    bytes: usize,
}

#[derive(Debug)]
struct Group {
    /// Of the first row.
    rank: Rank,
    states: Vec<State>,
}

/// The groups of one shard.
#[derive(Debug)]
pub(crate) enum Grouped {
    Own(Groups),
    /// The groups of another shard, still encoded: decoding needs the request's reducers.
    Sent(Vec<u8>),
}

impl Grouped {
    pub(crate) fn encode(&self) -> Cow<'_, [u8]> {
        let groups = match self {
            Grouped::Own(groups) => groups,
            Grouped::Sent(bytes) => return bytes.into(),
        };
        let mut out = Vec::new();
        for (key, group) in &groups.all {
            put_bytes(&mut out, &group.rank);
            key.iter().for_each(|value| value.encode(&mut out));
            group.states.iter().for_each(|state| state.encode(&mut out));
        }
        out.into()
    }
}

impl Groups {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Grouping<'_> {
    /// A list counts as its elements, so the row joins one group for each combination of elements.
    pub(super) fn add(
        &self,
        groups: &mut Groups,
        rank: &[u8],
        row: &Fields,
        allowance: &mut Allowance<'_>,
    ) -> Result<()> {
        let choices = Vec::from_iter(self.keys.iter().map(|key| row.get(key).elements()));
        let (mut chosen, work) = (vec![0; choices.len()], row.bytes() * (1 + self.reducers.len()));
        loop {
            let value =
                |(values, at): (&&[Value], &usize)| values.get(*at).cloned().unwrap_or_default();
            let key = choices.iter().zip(&chosen).map(value).collect();
            self.update(groups, key, rank, |reducer, state| Some(reducer.add(state, rank, row)))?;
            allowance.work(work)?;
            let Some(last) = (0..chosen.len()).rfind(|at| chosen[*at] + 1 < choices[*at].len())
            else {
                return Ok(());
            };
            chosen[last] += 1;
            chosen[last + 1..].fill(0);
        }
    }

    pub(super) fn merge(
        &self,
        groups: &mut Groups,
        other: Grouped,
        allowance: &mut Allowance<'_>,
    ) -> Result<()> {
        let other = match other {
            Grouped::Own(own) if groups.all.is_empty() => {
                *groups = own;
                return Ok(());
            }
            other => other,
        };
        let bytes = other.encode();
        let input = &mut &*bytes;
        while !input.is_empty() {
            let (before, rank) = (input.len(), take_bytes(input).ok_or(MALFORMED_PART)?);
            let key = self.keys.iter().map(|_| Value::decode(input)).collect::<Option<_>>();
            self.update(groups, key.ok_or(MALFORMED_PART)?, rank, |reducer, state| {
                reducer.merge(state, input)
            })?;
            allowance.work(before - input.len())?;
        }
        Ok(())
    }

    /// `change` returns the bytes by which a state has grown, or `None` for a malformed part.
    fn update(
        &self,
        Groups { all, bytes }: &mut Groups,
        key: Vec<Value>,
        rank: &[u8],
        mut change: impl FnMut(&Reducer<'_>, &mut State) -> Option<usize>,
    ) -> Result<()> {
        let group = all.entry(key).or_insert_with_key(|key| {
            *bytes += key.iter().map(Value::bytes).sum::<usize>()
                + self.reducers.len() * size_of::<Value>();
            Group { rank: rank.into(), states: self.reducers.iter().map(Reducer::begin).collect() }
        });
        keep_first(&mut group.rank, rank);
        for (reducer, state) in self.reducers.iter().zip(&mut group.states) {
            *bytes += change(reducer, state).ok_or(MALFORMED_PART)?;
        }
        if *bytes > ROWS_BYTES_MAX {
            return Err(error(format_args!(
                "the groups of an aggregation take at most {} MiB",
                ROWS_BYTES_MAX >> 20
            )));
        }
        Ok(())
    }

    /// One row for each group, in the order of the groups' first rows.
    pub(super) fn finish(
        &self,
        groups: Groups,
        allowance: &mut Allowance<'_>,
    ) -> Result<Vec<Fields>> {
        let mut groups = Vec::from_iter(groups.all);
        groups.sort_unstable_by(|a, b| (&a.1.rank, &a.0).cmp(&(&b.1.rank, &b.0)));
        let names = Vec::from_iter(self.keys.iter().map(|key| Name::from(*key)));
        let row = |(key, group): (Vec<Value>, Group)| {
            let mut fields = Fields::default();
            names.iter().zip(key).for_each(|(name, value)| fields.set(name, value));
            for (reducer, state) in self.reducers.iter().zip(group.states) {
                fields.set(&reducer.name, reducer.finish(state));
            }
            allowance.work(fields.bytes()).map(|()| fields)
        };
        groups.into_iter().map(row).collect()
    }
}
