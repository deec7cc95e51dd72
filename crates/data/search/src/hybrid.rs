//! FT.HYBRID: one search by text and one by a vector, whose results are fused into one ranking.
//!
//! ```text
//!   each shard: its best by score, its nearest --> the best and the nearest of all shards --> fused scores --> steps
//! ```
//!
//! Source of the options and their defaults: the page FT.HYBRID of Redis' manual.
//!
//! Invariant: both searches see the same moment. In a part, only the rows of the search by the vector have a sort key.

use std::collections::BTreeMap;

use crate::aggregate::Pipeline;
use crate::index::{Order, Selection};
use crate::part::Row;
use crate::query::{self, Context, Nearest, Node, Probe};
use crate::schema::{EFFORT_MAX, FieldKind, Metric, Schema};
use crate::value::Value;
use crate::words::{Words, count_of};
use crate::{ROWS_MAX, Result, error, shown};

const SCORE: &[u8] = b"__score";
const NEAREST_DEFAULT: usize = 10;
const WINDOW_DEFAULT: usize = 20;
/// Both searches together stay within the rows of a part.
const WINDOW_MAX: usize = ROWS_MAX / 2;
const YIELD: &str = "YIELD_SCORE_AS";

#[derive(Debug)]
pub(crate) struct Hybrid<'a> {
    field: &'a [u8],
    /// `$name`, or the bytes themselves.
    vector: &'a [u8],
    /// For the search by the vector.
    filter: Option<&'a [u8]>,
    /// `None`: KNN.
    radius: Option<f64>,
    count: Option<usize>,
    effort: Option<usize>,
    is_exact: bool,
    /// The most results of each search.
    window: Option<usize>,
    fusion: Fusion,
    text_name: Option<&'a [u8]>,
    vector_name: Option<&'a [u8]>,
    fused_name: Option<&'a [u8]>,
}

#[derive(Clone, Copy, Debug)]
enum Fusion {
    /// Reciprocal rank fusion: each search adds 1 / (constant + rank).
    Ranks { constant: f64 },
    /// The weights of the text's score and of the vector's similarity.
    Linear { alpha: f64, beta: f64 },
}

impl<'a> Hybrid<'a> {
    /// Takes the words after the query, up to the steps.
    pub(crate) fn parse(words: &mut Words<'a, 'a>, scorer: &mut &'a [u8]) -> Result<Hybrid<'a>> {
        let mut text_name = None;
        while !words.eat("VSIM") {
            if words.eat("SCORER") {
                *scorer = words.word("SCORER")?;
            } else if words.eat(YIELD) {
                text_name = Some(words.word(YIELD)?);
            } else if words.is_empty() {
                return Err(error("FT.HYBRID needs VSIM, a field and a vector"));
            } else {
                return words.unknown();
            }
        }
        let (field, vector) = (words.word("VSIM")?, words.word("VSIM")?);
        let (filter, radius, count, effort, is_exact, window, vector_name, fused_name) =
            Default::default();
        let (field, fusion) =
            (field.strip_prefix(b"@").unwrap_or(field), Fusion::Ranks { constant: 60.0 });
        let mut hybrid = Hybrid {
            field,
            vector,
            filter,
            radius,
            count,
            effort,
            is_exact,
            window,
            fusion,
            text_name,
            vector_name,
            fused_name,
        };
        while hybrid.parse_vector_option(words)? {}
        if words.eat("COMBINE") {
            hybrid.parse_fusion(words)?;
        }
        Ok(hybrid)
    }

    /// Returns whether the next word was an option of VSIM.
    fn parse_vector_option(&mut self, words: &mut Words<'a, 'a>) -> Result<bool> {
        if let Some(method) = ["KNN", "RANGE"].into_iter().find(|it| words.eat(it)) {
            self.parse_vector_pairs(Words(words.list(method)?))?;
            if method == "RANGE" && self.radius.is_none() {
                return Err(error("RANGE needs RADIUS"));
            }
        } else if self.filter.is_none() && words.eat("FILTER") {
            // Older clients send no count.
            let has_count = words
                .0
                .first()
                .is_some_and(|it| count_of(it, "FILTER", 1..=words.0.len() - 1).is_ok());
            let mut list = if has_count {
                Words(words.list("FILTER")?)
            } else {
                Words(words.0.split_off(..1).unwrap_or_default())
            };
            self.filter = Some(list.word("FILTER")?);
            self.parse_vector_pairs(list)?;
        } else if [YIELD, "POLICY", "BATCH_SIZE"].into_iter().any(|it| words.clone().eat(it)) {
            let Some(pair) = words.0.split_off(..2) else { return words.unknown() };
            self.parse_vector_pairs(Words(pair))?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn parse_vector_pairs(&mut self, mut words: Words<'a, 'a>) -> Result<()> {
        while !words.is_empty() {
            if words.eat("K") {
                self.count = Some(words.count("K", 1..=ROWS_MAX)?);
            } else if words.eat("EF_RUNTIME") {
                self.effort = Some(words.count("EF_RUNTIME", 1..=EFFORT_MAX)?);
            } else if words.eat("RADIUS") {
                self.radius = Some(words.float("RADIUS", 0.0..=f64::INFINITY)?);
            } else if words.eat(YIELD) {
                self.vector_name = Some(words.word(YIELD)?);
            } else if words.eat("POLICY") {
                let is_exact =
                    words.choice(&[("ADHOC", true), ("ADHOC_BF", true), ("BATCHES", false)]);
                self.is_exact = is_exact.ok_or_else(|| error("POLICY takes ADHOC or BATCHES"))?;
            } else if let Some(option) =
                ["EPSILON", "SHARD_K_RATIO", "BATCH_SIZE"].into_iter().find(|it| words.eat(it))
            {
                // These options trade the result for speed.
                words.float(option, 0.0..=f64::INFINITY)?;
            } else {
                return words.unknown();
            }
        }
        Ok(())
    }

    fn parse_fusion(&mut self, words: &mut Words<'a, 'a>) -> Result<()> {
        let fusion = words
            .choice(&[("RRF", self.fusion), ("LINEAR", Fusion::Linear { alpha: 0.3, beta: 0.7 })]);
        self.fusion = fusion.ok_or_else(|| error("COMBINE takes RRF or LINEAR"))?;
        // A method without options may come without a count.
        let has_count =
            words.0.first().and_then(|word| word.first()).is_some_and(u8::is_ascii_digit);
        let mut list = Words(if has_count { words.list("COMBINE")? } else { &[] });
        while !list.is_empty() {
            match &mut self.fusion {
                Fusion::Ranks { constant } if list.eat("CONSTANT") => {
                    *constant = list.float("CONSTANT", 0.0..=1e9)?
                }
                Fusion::Linear { alpha, .. } if list.eat("ALPHA") => {
                    *alpha = list.float("ALPHA", -1e9..=1e9)?
                }
                Fusion::Linear { beta, .. } if list.eat("BETA") => {
                    *beta = list.float("BETA", -1e9..=1e9)?
                }
                _ if list.eat("WINDOW") => {
                    self.window = Some(list.count("WINDOW", 1..=WINDOW_MAX)?)
                }
                _ if list.eat(YIELD) => self.fused_name = Some(list.word(YIELD)?),
                _ => return list.unknown(),
            }
        }
        if words.eat(YIELD) {
            self.fused_name = Some(words.word(YIELD)?);
        }
        Ok(())
    }

    /// Fills in the defaults. K and WINDOW grow with LIMIT, so that no default shortens the answer.
    pub(crate) fn complete(&mut self, pipeline: &mut Pipeline<'a>) {
        pipeline.complete_hybrid(self.fused_name.is_none().then_some(SCORE));
        let rows = pipeline.rows_asked().min(WINDOW_MAX);
        self.count.get_or_insert(rows.max(NEAREST_DEFAULT));
        self.window.get_or_insert(rows.max(WINDOW_DEFAULT));
    }

    pub(crate) fn window(&self) -> usize {
        self.window.unwrap_or(WINDOW_DEFAULT)
    }

    fn nearest_count(&self) -> usize {
        self.count
            .filter(|_| self.radius.is_none())
            .map_or(self.window(), |count| count.min(self.window()))
    }

    /// The names that the command has given to scores.
    pub(crate) fn score_names(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        [self.text_name, self.vector_name, self.fused_name].into_iter().flatten()
    }

    fn position(&self, schema: &Schema) -> Result<usize> {
        schema
            .position(self.field)
            .ok_or_else(|| error(format_args!("Unknown field `{}`", shown(self.field))))
    }

    pub(crate) fn vector_search(
        &self,
        schema: &Schema,
        context: &Context<'_>,
    ) -> Result<Selection> {
        let mut query = query::parse(self.filter.unwrap_or(b"*"), schema, context)?;
        if query.probe.is_some() {
            return Err(error("the FILTER of VSIM takes no vector"));
        }
        let vector = match self.vector.strip_prefix(b"$") {
            // The bytes of a vector may begin with a dollar sign, too.
            Some(name) if !context.parameters.is_empty() => context.parameter(name)?,
            _ => self.vector,
        };
        let (probe, count) =
            (Probe::new(schema, self.position(schema)?, vector)?, self.nearest_count());
        if let Some(radius) = self.radius {
            let near = Node::Near { field: probe.field, vector: probe.vector.clone(), radius };
            query.filter = Node::And(vec![query.filter, near]);
        } else {
            query.nearest = Some(Nearest { count, effort: self.effort, is_exact: self.is_exact });
        }
        query.probe = Some(probe);
        Ok(Selection::plain(query, Order::Distance { is_descending: false }, Some(count)))
    }

    /// Makes one row for each document of both searches, the best first.
    pub(crate) fn fuse(
        &self,
        schema: &Schema,
        pipeline: &Pipeline<'a>,
        rows: &mut Vec<Row>,
    ) -> Result<()> {
        let is_l2 = matches!(schema.fields[self.position(schema)?].kind, FieldKind::Vector(it) if it.metric == Metric::L2);
        // From 0 to 1, and 1 for equal vectors.
        let similarity =
            |distance: f64| if is_l2 { 1.0 / (1.0 + distance) } else { 1.0 - distance / 2.0 };
        let (mut by_text, mut by_vector): (Vec<_>, Vec<_>) =
            rows.drain(..).partition(|row| row.sort_key.is_null());
        by_text.sort_unstable_by(|a, b| a.compare(b, None));
        by_text.truncate(self.window());
        by_vector.sort_unstable_by(|a, b| a.compare(b, Some(false)));
        by_vector.truncate(self.nearest_count());
        let mut fused = BTreeMap::<Vec<u8>, Row>::new();
        for (rank, row) in by_text.into_iter().enumerate().chain(by_vector.into_iter().enumerate())
        {
            let (own, name) = match row.sort_key.as_number() {
                None => (row.score, self.text_name),
                Some(distance) => (similarity(distance), self.vector_name),
            };
            let share = match self.fusion {
                Fusion::Ranks { constant } => 1.0 / (constant + 1.0 + rank as f64),
                Fusion::Linear { alpha, beta } => {
                    own * if row.sort_key.is_null() { alpha } else { beta }
                }
            };
            let row = fused.entry(row.key.clone()).or_insert(Row { score: 0.0, ..row });
            row.score += share;
            name.into_iter().for_each(|name| row.fields.set(&name.into(), Value::Number(own)));
        }
        let loads = pipeline.loads(schema, &Vec::from_iter(self.score_names()))?;
        let names = loads
            .iter()
            .filter(|load| load.source == SCORE)
            .map(|load| load.name)
            .chain(self.fused_name);
        rows.extend(fused.into_values());
        for name in names.map(Into::into) {
            rows.iter_mut().for_each(|row| row.fields.set(&name, Value::Number(row.score)));
        }
        rows.sort_unstable_by(|a, b| a.compare(b, None));
        Ok(())
    }
}
