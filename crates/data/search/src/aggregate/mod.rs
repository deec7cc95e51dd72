//! The steps of FT.AGGREGATE. One shard runs them on the rows of all shards, after each shard has [reduced](streaming) its own rows.

mod expression;
mod functions;
mod groups;
mod reduce;
mod streaming;

use std::cmp::Ordering;
use std::ops::Range;

pub(crate) use expression::Expression;
pub(crate) use groups::Grouped;
use groups::{Grouping, Groups};
use reduce::Reducer;
use store::{Graveyard, Temporary};
pub(crate) use streaming::Reduced;
use streaming::run_local;

use crate::part::Row;
use crate::request::{Load, NAMES_MAX, not_loaded, parse_limit, parse_loads};
use crate::schema::Schema;
use crate::value::{Fields, Name, Value};
use crate::words::Words;
use crate::{IsOver, ROWS_BYTES_MAX, ROWS_MAX, Result, TIMEOUT, error, shown};

/// SORTBY keeps this many rows if neither MAX nor LIMIT follows, as in Redis.
const SORTED_ROWS_DEFAULT: usize = 10;
const IDLE_MS_MAX: usize = 300_000;
/// The option with which FT.CURSOR READ repeats the command of a cursor.
pub(crate) const RESUME: &str = "\0resume";

#[derive(Debug, Default)]
pub(crate) struct Pipeline<'a> {
    /// All values are read before the first step.
    loads: Vec<Load<'a>>,
    pub(crate) loads_all: bool,
    pub(crate) adds_scores: bool,
    is_hybrid: bool,
    steps: Vec<Step<'a>>,
    pub(crate) cursor: Option<CursorOptions>,
    /// The command continues a cursor.
    pub(crate) resumed: Option<Resumed<'a>>,
}

/// The arguments of [`RESUME`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resumed<'a> {
    pub(crate) id: u64,
    /// The COUNT of FT.CURSOR READ. 0: that of the cursor.
    count: usize,
    /// The key of the last row so far.
    pub(crate) after: &'a [u8],
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct CursorOptions {
    pub(crate) count: usize,
    pub(crate) idle_ms: u64,
}

impl Default for CursorOptions {
    fn default() -> CursorOptions {
        CursorOptions { count: 1000, idle_ms: IDLE_MS_MAX as u64 }
    }
}

#[derive(Debug)]
enum Step<'a> {
    Apply(Expression<'a>, Name),
    Filter(Expression<'a>),
    Group(Grouping<'a>),
    /// Each key with whether its order descends, and the rows to keep.
    Sort(Vec<(&'a [u8], bool)>, Option<Range<usize>>),
    Limit(Range<usize>),
}

/// The result of an aggregation.
#[derive(Debug)]
pub(crate) struct Rows {
    /// Before the last LIMIT.
    pub(crate) total: u64,
    pub(crate) rows: Temporary<Fields>,
}

/// Bounds the time of the steps, and the bytes that the steps add.
struct Allowance<'a> {
    is_over: IsOver<'a>,
    bytes: usize,
    /// Since the latest look at the clock.
    work: usize,
}

impl<'a> Allowance<'a> {
    fn new(is_over: IsOver<'a>) -> Allowance<'a> {
        Allowance { is_over, bytes: 0, work: 0 }
    }

    fn work(&mut self, bytes: usize) -> Result<()> {
        self.work += 64 + bytes;
        if self.work > 64 << 10 {
            self.work = 0;
            return if (self.is_over)() { Err(TIMEOUT) } else { Ok(()) };
        }
        Ok(())
    }

    fn keep(&mut self, value: Value) -> Result<Value> {
        self.bytes += value.bytes();
        if self.bytes > ROWS_BYTES_MAX {
            return Err(error(format_args!(
                "the steps of an aggregation add at most {} MiB",
                ROWS_BYTES_MAX >> 20
            )));
        }
        self.work(value.bytes()).map(|()| value)
    }
}

fn property(word: &[u8], is_lenient: bool) -> Result<&[u8]> {
    word.strip_prefix(b"@").or(is_lenient.then_some(word)).ok_or_else(|| {
        error(format_args!("Unknown property `{0}`. Did you mean `@{0}`?", shown(word)))
    })
}

impl<'a> Step<'a> {
    /// The properties that the step reads.
    fn properties(&self) -> Vec<&'a [u8]> {
        match self {
            Step::Apply(expression, _) | Step::Filter(expression) => expression.properties(),
            Step::Group(Grouping { keys, reducers }) => {
                keys.iter().copied().chain(reducers.iter().flat_map(Reducer::properties)).collect()
            }
            Step::Sort(keys, _) => keys.iter().map(|(key, _)| *key).collect(),
            Step::Limit(_) => Vec::new(),
        }
    }
}

impl<'a> Pipeline<'a> {
    /// The steps of FT.HYBRID. There a property needs no `@`, and only LIMIT cuts the rows.
    pub(crate) fn for_hybrid() -> Pipeline<'a> {
        Pipeline { is_hybrid: true, ..Pipeline::default() }
    }

    /// Adds what FT.HYBRID has by default: ten rows, and without LOAD the key and `score`.
    pub(crate) fn complete_hybrid(&mut self, score: Option<&'a [u8]>) {
        if !self.steps.iter().any(|step| matches!(step, Step::Limit(_) | Step::Sort(_, Some(_)))) {
            self.steps.push(Step::Limit(0..SORTED_ROWS_DEFAULT));
        }
        if self.loads.is_empty() {
            self.loads.extend([&b"__key"[..]].into_iter().chain(score).map(Load::own));
        }
    }

    /// The most rows that a LIMIT or a MAX asks for.
    pub(crate) fn rows_asked(&self) -> usize {
        let end = |step: &Step<'_>| match step {
            Step::Limit(range) | Step::Sort(_, Some(range)) => range.end,
            _ => 0,
        };
        self.steps.iter().map(end).max().unwrap_or(0)
    }

    /// Takes one step or option.
    pub(crate) fn parse(&mut self, words: &mut Words<'a, 'a>) -> Result<()> {
        if words.eat("LOAD") {
            if self.steps.iter().any(|step| matches!(step, Step::Group(..))) {
                return Err(error("LOAD cannot be applied after GROUPBY"));
            }
            match words.eat("*") {
                true => self.loads_all = true,
                false => parse_loads(words, "LOAD", &mut self.loads)?,
            }
        } else if words.eat("ADDSCORES") {
            self.adds_scores = true;
        } else if words.eat("WITHCURSOR") {
            self.cursor = Some(parse_cursor(words)?);
        } else if words.eat(RESUME) {
            let mut count = || words.count("the cursor", 0..=i64::MAX as usize);
            self.resumed = Some(Resumed {
                id: count()? as u64,
                count: count()?,
                after: words.word("the cursor")?,
            });
        } else if words.eat("LIMIT") {
            // As in Redis, a LIMIT belongs to the SORTBY or LIMIT before it.
            match (parse_limit(words)?, self.steps.last_mut()) {
                (range, Some(Step::Sort(_, kept))) => *kept = Some(range),
                (range, Some(Step::Limit(kept))) => *kept = range,
                (range, _) => self.steps.push(Step::Limit(range)),
            }
        } else {
            let step = self.parse_step(words)?;
            self.steps.push(step);
        }
        if self.steps.len() > NAMES_MAX {
            Err(error(format_args!("an aggregation has at most {NAMES_MAX} steps")))
        } else {
            Ok(())
        }
    }

    fn parse_step(&mut self, words: &mut Words<'a, 'a>) -> Result<Step<'a>> {
        let list = |words: &mut Words<'a, 'a>, option| {
            let list = Some(words.list(option)?).filter(|list| list.len() <= NAMES_MAX);
            list.ok_or_else(|| error(format_args!("{option} takes at most {NAMES_MAX} words")))
        };
        Ok(if words.eat("APPLY") {
            let text = words.word("APPLY")?;
            let name = if words.eat("AS") { words.word("AS")? } else { text };
            Step::Apply(Expression::parse(text)?, name.into())
        } else if words.eat("FILTER") {
            Step::Filter(Expression::parse(words.word("FILTER")?)?)
        } else if words.eat("GROUPBY") {
            let keys = list(words, "GROUPBY")?
                .iter()
                .map(|word| property(word, self.is_hybrid))
                .collect::<Result<_>>()?;
            let mut reducers = Vec::new();
            while reducers.len() < NAMES_MAX && words.eat("REDUCE") {
                reducers.push(Reducer::parse(words)?);
            }
            Step::Group(Grouping { keys, reducers })
        } else if words.eat("SORTBY") {
            let (mut list, mut keys) = (Words(list(words, "SORTBY")?), Vec::new());
            while !list.is_empty() {
                let key = property(list.word("SORTBY")?, self.is_hybrid)?;
                keys.push((key, list.choice(&[("ASC", false), ("DESC", true)]) == Some(true)));
            }
            let max =
                words.eat("MAX").then(|| words.count("MAX", 0..=i64::MAX as usize)).transpose()?;
            let earlier = self.steps.pop_if(|step| matches!(step, Step::Limit(_)));
            let earlier = if let Some(Step::Limit(range)) = earlier { Some(range) } else { None };
            Step::Sort(keys, max.filter(|max| *max > 0).map(|max| 0..max).or(earlier))
        } else {
            return words.unknown();
        })
    }

    /// The rows that a sort keeps. A cursor gets all rows.
    fn kept(&self, range: Option<&Range<usize>>) -> Range<usize> {
        range.cloned().unwrap_or(
            0..if self.cursor.is_some() || self.is_hybrid {
                usize::MAX
            } else {
                SORTED_ROWS_DEFAULT
            },
        )
    }

    /// If the first step keeps only some rows: their only sort key, and their number.
    pub(crate) fn first_rows(&self) -> (Option<(&'a [u8], bool)>, Option<usize>) {
        match self.steps.first() {
            Some(Step::Limit(range)) => (None, Some(range.end)),
            Some(Step::Sort(keys, range))
                if keys.len() == 1
                    && self.loads.iter().all(|it| it.name != keys[0].0 || it.source == it.name) =>
            {
                (Some(keys[0]), Some(self.kept(range.as_ref()).end))
            }
            _ => (None, None),
        }
    }

    /// The rows of one page, if a cursor needs only the key of its last row to continue.
    pub(crate) fn page_rows(&self) -> Option<usize> {
        let keeps_order =
            !self.adds_scores && self.steps.iter().all(|step| matches!(step, Step::Apply(..)));
        let count = self.resumed.map(|resumed| resumed.count).filter(|count| *count > 0);
        self.cursor
            .filter(|_| keeps_order)
            .map(|cursor| count.unwrap_or(cursor.count).min(ROWS_MAX - 1))
    }

    /// Whether a step reads the property.
    pub(crate) fn uses(&self, name: &[u8]) -> bool {
        self.steps.iter().any(|step| step.properties().contains(&name))
    }

    /// The values to read: those of LOAD, and the fields of the schema that a step uses.
    /// `computed`: the names of the distances and scores that each row has.
    pub(crate) fn loads(&self, schema: &Schema, computed: &[&'a [u8]]) -> Result<Vec<Load<'a>>> {
        let computed = computed.iter().copied().chain(self.adds_scores.then_some(&b"__score"[..]));
        let mut loads = Vec::from_iter(computed.map(Load::own).chain(self.loads.iter().copied()));
        let (mut known, mut is_grouped) =
            (std::collections::HashSet::<&[u8]>::from_iter(loads.iter().map(|it| it.name)), false);
        for step in &self.steps {
            for name in step.properties().into_iter().filter(|name| known.insert(name)) {
                match schema.position(name).is_some()
                    || name == b"__key"
                    || self.is_hybrid && name == b"__score"
                {
                    true if !is_grouped => loads.push(Load::own(name)),
                    false if !is_grouped && self.loads_all && !schema.is_json => {}
                    _ => return Err(not_loaded(name)),
                }
            }
            match step {
                Step::Apply(_, name) => _ = known.insert(name),
                Step::Group(Grouping { keys, reducers }) => {
                    known =
                        keys.iter().copied().chain(reducers.iter().map(|it| &*it.name)).collect();
                    is_grouped = true;
                }
                _ => {}
            }
        }
        Ok(loads)
    }

    /// `grouped`: the groups of the shards that have run the first GROUPBY. `rows` come from the other shards, in their order.
    pub(crate) fn run(
        &self,
        (rows, grouped): (&mut [Row], Vec<Grouped>),
        mut total: u64,
        (graveyard, is_over): (&Graveyard, IsOver<'_>),
    ) -> Result<Rows> {
        let (allowance, mut steps) = (&mut Allowance::new(is_over), &self.steps[..]);
        let rows = match self.split() {
            (local, [Step::Group(grouping), rest @ ..]) if !grouped.is_empty() => {
                let mut groups = Groups::default();
                grouped
                    .into_iter()
                    .try_for_each(|other| grouping.merge(&mut groups, other, allowance))?;
                for Row { key, fields, .. } in rows {
                    if run_local(local, fields, allowance)? {
                        grouping.add(&mut groups, key, fields, allowance)?;
                    }
                }
                let rows = grouping.finish(groups, allowance)?;
                (steps, total) = (rest, rows.len() as u64);
                rows
            }
            _ => rows.iter_mut().map(|row| std::mem::take(&mut row.fields)).collect(),
        };
        let mut rows = graveyard.temporary(rows);
        let keep = |rows: &mut Vec<Fields>, range: Range<usize>| {
            rows.truncate(range.end);
            rows.drain(..range.start.min(rows.len()));
        };
        for step in steps {
            match step {
                Step::Apply(..) | Step::Filter(_) => {
                    let stays =
                        |row: &mut Fields| run_local(std::slice::from_ref(step), row, allowance);
                    let mut verdicts =
                        rows.iter_mut().map(stays).collect::<Result<Vec<_>>>()?.into_iter();
                    if let Step::Filter(_) = step {
                        rows.retain(|_| verdicts.next() == Some(true));
                        total = rows.len() as u64;
                    }
                }
                Step::Group(grouping) => {
                    let mut groups = Groups::default();
                    for (position, row) in (0_u64..).zip(rows.iter()) {
                        grouping.add(&mut groups, &position.to_be_bytes(), row, allowance)?;
                    }
                    *rows = grouping.finish(groups, allowance)?;
                    total = rows.len() as u64;
                }
                Step::Sort(keys, range) => {
                    allowance.work(rows.len() * keys.len() * 64)?;
                    rows.sort_by(|a, b| compare(keys, a, b));
                    keep(&mut rows, self.kept(range.as_ref()));
                }
                Step::Limit(range) => keep(&mut rows, range.clone()),
            }
        }
        Ok(Rows { total, rows })
    }
}

/// The order of a SORTBY.
fn compare(keys: &[(&[u8], bool)], a: &Fields, b: &Fields) -> Ordering {
    let mut orders =
        keys.iter().map(|(key, is_descending)| a.get(key).sort(b.get(key), *is_descending));
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

fn parse_cursor(words: &mut Words<'_, '_>) -> Result<CursorOptions> {
    let mut options = CursorOptions::default();
    while let Some(option) = ["COUNT", "MAXIDLE"].into_iter().find(|it| words.eat(it)) {
        match (option, words.count(option, 0..=i64::MAX as usize)?) {
            (_, 0) => {}
            ("COUNT", count) => options.count = count,
            (_, ms) => options.idle_ms = ms.min(IDLE_MS_MAX) as u64,
        }
    }
    Ok(options)
}
