//! Makes the part of one shard: selects the hits of a query, and then reads their values from the store, in slices.
//!
//! ```text
//!   index --select--> hits --[sort key]--> the best rows --[fields]--> batches --[first steps of an aggregation]--> part
//! ```
//!
//! Invariant: all values are those of the moment at which the index was current. Between two slices, a [`View`] keeps these values.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::Arc;

use base::UnixMs;
use base::number::parse_double;
use store::indexes::{Lost, View};
use store::{Db, Entry};

use crate::index::{Halt, Hit, Hits, Index, Order, Selection};
use crate::indexes::Resolved;
use crate::part::{Part, Row};
use crate::record::Record;
use crate::request::{Kind, Load, Request};
use crate::schema::{FieldKind, Schema};
use crate::value::{Fields, Name, Value};
use crate::{IsOver, ROWS_BYTES_MAX, Result, error};

/// The work for a row beside its bytes, and the work between two looks at the clock. Both count as bytes.
const ROW_WORK: usize = 1024;
const WORK_PER_LOOK: usize = 64 << 10;
/// A batch of rows is reduced when it has this many rows, or bytes.
const BATCH_ROWS: usize = 4096;
const BATCH_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub struct Reader {
    selection: Selection,
    reading: Reading,
    /// Must be set before the store changes.
    pub view: Option<View>,
    hits: Hits,
    /// FT.HYBRID: those of the search by the vector.
    vector_hits: Hits,
    /// Only if the store decides the order: the best hits so far, with the worst hit on top.
    best: BinaryHeap<Ranked>,
    part: Part,
    /// Of the rows in `best` and in `part`.
    bytes: usize,
    /// Of the reduced rows.
    reduced_bytes: usize,
}

/// The end of a slice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    Done,
    Unfinished,
    /// [`Reader::reduce`] must run before the next slice.
    Batch,
    /// The view has lost a hit, so the query must begin again.
    Outdated,
}

/// The values that a request reads of each hit.
#[derive(Debug)]
struct Reading {
    schema: Arc<Schema>,
    now: UnixMs,
    fields: Vec<(Name, Source)>,
    reads_all: bool,
    /// DIALECT 3: a path gives all its matches.
    has_lists: bool,
    /// The names of the earlier probes.
    earlier: Vec<Name>,
    /// The source of the sort key, unless the index has that key.
    sort: Option<Source>,
    is_descending: bool,
}

/// Where the value of a field of a row comes from.
#[derive(Debug)]
enum Source {
    Key,
    Score,
    Distance,
    /// The distance from an earlier probe, which a row has under this name until the row is filled.
    EarlierDistance(Name),
    Text(Name),
    Number(Name),
    /// All matches of a path, as the text of a JSON array.
    Array(Name),
    /// All matches of a path, for the steps of an aggregation.
    List {
        path: Name,
        has_numbers: bool,
    },
    /// A name that no document can have.
    Nowhere,
}

/// A row, and whether the order descends.
#[derive(Debug)]
struct Ranked(Row, bool);

impl Reader {
    /// The index must be current at `now`.
    pub fn new(
        (request, selection): (&Request<'_>, Selection),
        (resolved, index): (&Resolved<'_>, &Index),
        (grouping, now): (u64, UnixMs),
    ) -> Result<Reader> {
        let nearest = selection.query.nearest.map(|nearest| nearest.count as u64);
        Ok(Reader {
            reading: Reading::of(request, &index.schema, &selection, now)?,
            selection,
            view: None,
            hits: Hits::default(),
            vector_hits: Hits::default(),
            best: BinaryHeap::new(),
            part: Part { grouping, nearest, ..Part::empty(resolved, index) },
            bytes: 0,
            reduced_bytes: 0,
        })
    }

    /// Needs no store, so any thread can do this work. After [`Halt::Overtime`] the selection can be made again.
    /// `is_trial`: the time is so short that a search among many vectors need not begin.
    pub fn select(
        &mut self,
        index: &Index,
        is_trial: bool,
        is_over: IsOver<'_>,
    ) -> Result<(), Halt> {
        let selected = index.select(&self.selection, is_trial, is_over)?;
        if let Some(by_vector) =
            self.selection.vector_search.as_ref().filter(|_| !self.has_only_counts())
        {
            self.vector_hits = index.select(by_vector, is_trial, is_over)?.hits;
        }
        let counts = selected.counts.map(|counts| Row { key: counts.encode(), ..Row::default() });
        self.part.rows = Vec::from_iter(counts);
        let rows_max = self.selection.reduced.as_ref().map_or(self.kept(), |_| Some(BATCH_ROWS));
        self.part.rows.reserve(selected.hits.len().min(rows_max.unwrap_or(usize::MAX)));
        (self.part.total, self.hits) = (selected.total, selected.hits);
        Ok(())
    }

    /// Whether the part has only the counts of words, as the key of its only row.
    pub fn has_only_counts(&self) -> bool {
        self.selection.only_counts
    }

    /// The number of rows to keep, if only the store knows their order.
    fn kept(&self) -> Option<usize> {
        let is_ranked = self.selection.order == Order::Unknown && self.part.nearest.is_none();
        self.selection.wanted.filter(|_| is_ranked)
    }

    /// One slice.
    pub fn read(&mut self, db: &Db, is_over: IsOver<'_>) -> Result<Progress> {
        let mut work = 0;
        while self.hits.len() + self.vector_hits.len() > 0 || !self.best.is_empty() {
            if self.is_reducing()
                && (self.part.rows.len() >= BATCH_ROWS || self.bytes >= BATCH_BYTES)
            {
                return Ok(Progress::Batch);
            }
            let Ok(bytes) = self.read_next(db) else { return Ok(Progress::Outdated) };
            if self.bytes + self.reduced_bytes > ROWS_BYTES_MAX {
                let mib = ROWS_BYTES_MAX >> 20;
                return Err(error(format_args!(
                    "the query reads more than {mib} MiB at a shard. Ask for fewer documents or fields"
                )));
            }
            work += ROW_WORK + bytes;
            if work >= WORK_PER_LOOK {
                work = 0;
                if is_over() {
                    return Ok(Progress::Unfinished);
                }
            }
        }
        Ok(Progress::Done)
    }

    /// Ranks one hit, or completes one row. Returns the bytes of that row.
    fn read_next(&mut self, db: &Db) -> Result<usize, Lost> {
        let (reading, source) = (&self.reading, (db, self.view.as_ref()));
        let mut row = if let Some(hit) = self.vector_hits.pop() {
            let row = reading.row_of(hit, source)?;
            Row { sort_key: row.distance.clone(), ..row }
        } else if let Some(hit) = self.hits.pop() {
            let row = reading.row_of(hit, source)?;
            if let Some(kept) = self.kept() {
                let bytes = row.bytes();
                self.best.push(Ranked(row, reading.is_descending));
                let worst = (self.best.len() > kept).then(|| self.best.pop()).flatten();
                self.bytes = self.bytes + bytes - worst.map_or(0, |worst| worst.0.bytes());
                return Ok(bytes);
            }
            row
        } else {
            let Ranked(row, _) = self.best.pop().expect("a hit is left");
            self.bytes -= row.bytes();
            row
        };
        reading.fill(&mut row, source)?;
        let bytes = row.bytes();
        self.bytes += bytes;
        self.part.rows.push(row);
        Ok(bytes)
    }

    /// Whether the rows pass through [`Reader::reduce`].
    pub fn is_reducing(&self) -> bool {
        self.selection.reduced.is_some() && !self.has_only_counts()
    }

    /// Needs no store, so any thread can do this work.
    pub fn reduce(&mut self, request: &Request<'_>, is_over: IsOver<'_>) -> Result<()> {
        if let Some(reduced) =
            self.selection.reduced.as_mut().filter(|_| !self.selection.only_counts)
        {
            request.pipeline.reduce(self.part.rows.drain(..), reduced, is_over)?;
            (self.bytes, self.reduced_bytes) = (0, reduced.bytes());
        }
        Ok(())
    }

    /// About the memory that this reader holds, with its view.
    pub fn bytes(&self) -> usize {
        self.bytes
            + self.reduced_bytes
            + self.view.as_ref().map_or(0, View::kept_bytes)
            + (self.part.rows.capacity() + self.best.capacity()) * size_of::<Row>()
            + self.hits.bytes()
    }

    /// Reduces the last batch.
    pub fn into_part(mut self, request: &Request<'_>, is_over: IsOver<'_>) -> Result<Part> {
        self.reduce(request, is_over)?;
        if let Some(reduced) = self.selection.reduced.filter(|_| !self.selection.only_counts) {
            (self.part.rows, self.part.groups) = reduced.into_rows();
        }
        Ok(self.part)
    }
}

impl Reading {
    fn of(
        request: &Request<'_>,
        schema: &Arc<Schema>,
        selection: &Selection,
        now: UnixMs,
    ) -> Result<Reading> {
        let (page, pipeline, query) = (&request.page, &request.pipeline, &selection.query);
        let earlier = Vec::from_iter(query.earlier_probes.iter().map(|probe| probe.name.clone()));
        let computed = match &request.hybrid {
            Some(hybrid) => Vec::from_iter(hybrid.score_names()),
            None => Vec::from_iter(query.probes().map(|probe| &*probe.name)),
        };
        let source = |name: &[u8], is_typed: bool| match schema
            .position(name)
            .map(|at| &schema.fields[at])
        {
            _ if request.hybrid.is_some() && computed.contains(&name) => Source::Nowhere,
            _ if computed.last() == Some(&name) => Source::Distance,
            _ if computed.contains(&name) => Source::EarlierDistance(name.into()),
            Some(field) if is_typed && matches!(field.kind, FieldKind::Numeric) => {
                Source::Number(field.identifier[..].into())
            }
            Some(field) => Source::Text(field.identifier[..].into()),
            None if name == b"__key" => Source::Key,
            None if name == b"__score" && pipeline.adds_scores => Source::Score,
            None if schema.is_json && !name.starts_with(b"$") => Source::Nowhere,
            None => Source::Text(name.into()),
        };
        let sort = page.sort.map(|(name, _)| name);
        let (loads, reads_all) = match (request.kind, &page.returned) {
            (Kind::Aggregate | Kind::Hybrid, _) => {
                (pipeline.loads(schema, &computed)?, pipeline.loads_all)
            }
            (Kind::Info | Kind::TagValues, _) => (Vec::new(), false),
            _ if page.has_no_content => (Vec::new(), false),
            (_, Some(returned)) => (returned.clone(), false),
            (_, None) => (computed.iter().copied().chain(sort).map(Load::own).collect(), true),
        };
        let has_lists = schema.is_json && request.context.dialect >= 3;
        let field = |load: &Load<'_>| match source(load.source, request.kind != Kind::Search) {
            Source::Text(path) | Source::Number(path) if has_lists && !pipeline.uses(load.name) => {
                Source::Array(path)
            }
            Source::Text(path) if has_lists => Source::List { path, has_numbers: false },
            Source::Number(path) if has_lists => Source::List { path, has_numbers: true },
            other => other,
        };
        let fields = loads.iter().map(|load| (load.name.into(), field(load))).collect();
        let sort = match selection.order {
            Order::Distance { .. } => Some(Source::Distance),
            Order::Unknown => sort.map(|name| source(name, true)),
            Order::Score | Order::Column { .. } => None,
        };
        let is_descending = page.sort.is_some_and(|(_, is_descending)| is_descending);
        Ok(Reading {
            schema: Arc::clone(schema),
            now,
            fields,
            reads_all,
            has_lists,
            earlier,
            sort,
            is_descending,
        })
    }

    /// A row with its sort key and its distances.
    fn row_of(&self, hit: Hit, source: (&Db, Option<&View>)) -> Result<Row, Lost> {
        let Hit { key, score, distance, earlier_distances, sort_key } = hit;
        let value =
            |distance: Option<f32>| distance.map_or(Value::Null, |it| Value::Number(it.into()));
        let fields = Fields(
            self.earlier.iter().cloned().zip(earlier_distances.into_iter().map(value)).collect(),
        );
        let mut row = Row { key: key.to_vec(), score, distance: value(distance), sort_key, fields };
        match &self.sort {
            None => {}
            Some(Source::Distance) => row.sort_key = row.distance.clone(),
            Some(sort) => {
                self.with_record(&key, source, |it| row.sort_key = sort.read(&row, it))?
            }
        }
        Ok(row)
    }

    fn fill(&self, row: &mut Row, source: (&Db, Option<&View>)) -> Result<(), Lost> {
        if !self.reads_all && self.fields.is_empty() {
            return Ok(());
        }
        let mut fields = Fields::default();
        self.with_record(&row.key, source, |record| {
            for (name, source) in &self.fields {
                match source.read(row, record) {
                    Value::Null => {}
                    value => fields.set(name, value),
                }
            }
            if self.reads_all {
                record.load_all(&mut fields, self.has_lists);
            }
        })?;
        row.fields = fields;
        Ok(())
    }

    fn with_record(
        &self,
        key: &[u8],
        (db, view): (&Db, Option<&View>),
        read: impl FnOnce(Record<'_>),
    ) -> Result<(), Lost> {
        let read = |entry: &Entry| {
            if let Some((record, _)) = Record::of(entry, &self.schema, self.now) {
                read(record);
            }
        };
        match view {
            Some(view) => view.read(db, key, read)?,
            None => db.get(key).map_or((), read),
        }
        Ok(())
    }
}

impl Source {
    fn read(&self, row: &Row, record: Record<'_>) -> Value {
        match self {
            Source::Key => Value::Text(row.key.clone()),
            Source::Score => Value::Number(row.score),
            Source::Distance => row.distance.clone(),
            Source::EarlierDistance(name) => row.fields.get(name).clone(),
            Source::Text(identifier) => record.text(identifier).map_or(Value::Null, Value::Text),
            Source::Number(identifier) => {
                record.text(identifier).map_or(Value::Null, number_or_text)
            }
            Source::Array(path) => record.array_text(path).map_or(Value::Null, Value::Text),
            Source::List { path, has_numbers } => {
                let value = if *has_numbers { number_or_text } else { Value::Text };
                let mut values = Vec::from_iter(record.texts(path).into_iter().map(value));
                if values.len() > 1 {
                    Value::List(values)
                } else {
                    values.pop().unwrap_or_default()
                }
            }
            Source::Nowhere => Value::Null,
        }
    }
}

fn number_or_text(text: Vec<u8>) -> Value {
    parse_double(&text).map_or(Value::Text(text), Value::Number)
}

impl Ord for Ranked {
    fn cmp(&self, other: &Ranked) -> Ordering {
        self.0.compare(&other.0, Some(self.1))
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Ranked) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Ranked) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Ranked {}
