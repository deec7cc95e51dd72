//! The share of one shard in the answer to a request, and its bytes on the way through a proxy.
//!
//! Invariant: a part names its slots and its key groups. So the parts of an answer prove that no key is missing or counted twice.

use base::number::parse_double;
use base::{SlotSet, UnixMs};
use store::Db;
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use crate::index::{Counts, Hit, Index, Order, Selected, Selection};
use crate::indexes::Resolved;
use crate::record::Record;
use crate::request::{Kind, Load, Request};
use crate::schema::{FieldKind, Schema};
use crate::value::{Fields, Name, Value};
use crate::{IsOver, ROWS_BYTES_MAX, ROWS_MAX, Result, TIMEOUT, error, shown};

#[derive(Debug, Default)]
pub struct Part {
    /// `None`: all slots.
    pub(crate) slots: Option<SlotSet>,
    /// The checksum of the shard's key groups, which decide the slot of each key.
    pub grouping: u64,
    /// The checksum of the definition.
    pub(crate) definition: u64,
    pub(crate) total: u64,
    /// The count of KNN.
    pub(crate) nearest: Option<u64>,
    pub(crate) rows: Vec<Row>,
}

#[derive(Debug, Default)]
pub(crate) struct Row {
    pub(crate) key: Vec<u8>,
    pub(crate) score: f64,
    pub(crate) distance: Value,
    pub(crate) sort_key: Value,
    pub(crate) fields: Fields,
}

/// Where the value of a field of a row comes from.
#[derive(Clone, Copy)]
enum Source<'a> {
    Key,
    Score,
    Distance,
    Text(&'a [u8]),
    Number(&'a [u8]),
    /// A name that no document can have.
    Nowhere,
}

/// The values that a request reads of each hit.
struct Reading<'a> {
    fields: Vec<(Name, Source<'a>)>,
    reads_all: bool,
    /// The source of the sort key, unless the index has that key.
    sort: Option<Source<'a>>,
}

impl<'a> Reading<'a> {
    fn of(
        request: &'a Request<'_>,
        schema: &'a Schema,
        selection: &'a Selection,
    ) -> Result<Reading<'a>> {
        let (page, probe) =
            (&request.page, selection.query.probe.as_ref().map(|probe| &*probe.name));
        let source = |name: &'a [u8], is_typed: bool| match schema
            .position(name)
            .map(|at| &schema.fields[at])
        {
            _ if probe == Some(name) => Source::Distance,
            Some(field) if is_typed && matches!(field.kind, FieldKind::Numeric) => {
                Source::Number(&field.identifier)
            }
            Some(field) => Source::Text(&field.identifier),
            None if name == b"__key" => Source::Key,
            None if name == b"__score" && request.pipeline.adds_scores => Source::Score,
            None if schema.is_json && !name.starts_with(b"$") => Source::Nowhere,
            None => Source::Text(name),
        };
        let own = |name: &'a [u8]| Load { source: name, name };
        let sort = page.sort.map(|(name, _)| name);
        let (loads, reads_all) = match (request.kind, &page.returned) {
            (Kind::Aggregate, _) => {
                (request.pipeline.loads(schema, probe)?, request.pipeline.loads_all)
            }
            _ if page.has_no_content => (Vec::new(), false),
            (_, Some(returned)) => (returned.clone(), false),
            (_, None) => (probe.into_iter().chain(sort).map(own).collect(), true),
        };
        let is_typed = request.kind == Kind::Aggregate;
        let fields =
            loads.iter().map(|load| (load.name.into(), source(load.source, is_typed))).collect();
        let sort = match selection.order {
            Order::Distance { .. } => Some(Source::Distance),
            Order::Unknown => sort.map(|name| source(name, true)),
            Order::Score | Order::Column { .. } => None,
        };
        Ok(Reading { fields, reads_all, sort })
    }

    fn fill(&self, row: &mut Row, record: Record<'_>) {
        for (name, source) in &self.fields {
            match source.read(row, record) {
                Value::Null => {}
                value => row.fields.set(name, value),
            }
        }
        if self.reads_all {
            record.load_all(&mut row.fields);
        }
    }
}

impl Source<'_> {
    fn read(self, row: &Row, record: Record<'_>) -> Value {
        match self {
            Source::Key => Value::Text(row.key.clone()),
            Source::Score => Value::Number(row.score),
            Source::Distance => row.distance.clone(),
            Source::Text(identifier) => record.text(identifier).map_or(Value::Null, Value::Text),
            Source::Number(identifier) => match record.text(identifier) {
                Some(text) => parse_double(&text).map_or(Value::Text(text), Value::Number),
                None => Value::Null,
            },
            Source::Nowhere => Value::Null,
        }
    }
}

impl Part {
    pub(crate) fn empty(resolved: &Resolved<'_>, index: &Index) -> Part {
        Part {
            slots: index.served.as_deref().cloned(),
            definition: resolved.checksum(),
            ..Part::default()
        }
    }

    /// Reads the values of the hits, none of which may have changed since the selection.
    pub fn of_hits(
        (request, selection, selected): (&Request<'_>, &Selection, Selected),
        (resolved, index): (&Resolved<'_>, &Index),
        (db, now): (&Db, UnixMs),
        is_over: IsOver<'_>,
    ) -> Result<Part> {
        let (schema, mut bytes) = (&index.schema, 0);
        let reading = Reading::of(request, schema, selection)?;
        let mut each = |rows: &mut [Row], read: &dyn Fn(&mut Row, Record<'_>)| {
            for (number, row) in rows.iter_mut().enumerate() {
                let record = db.get(&row.key).and_then(|entry| Record::of(entry, schema, now));
                record.into_iter().for_each(|(record, _)| read(row, record));
                bytes += row.key.len() + row.sort_key.bytes() + row.fields.bytes();
                if bytes > ROWS_BYTES_MAX {
                    let mib = ROWS_BYTES_MAX >> 20;
                    return Err(error(format_args!(
                        "the query reads more than {mib} MiB at a shard. Ask for fewer documents or fields"
                    )));
                } else if number % 64 == 63 && is_over() {
                    return Err(TIMEOUT);
                }
            }
            Ok(())
        };
        let row = |Hit { key, score, distance, sort_key }| {
            let distance = distance.map_or(Value::Null, |it| Value::Number(it.into()));
            Row { key: key.to_vec(), score, distance, sort_key, fields: Fields::default() }
        };
        let mut rows: Vec<Row> = selected.hits.into_iter().map(row).collect();
        let nearest = selection.query.nearest.map(|nearest| nearest.count as u64);
        if let Some(source) = reading.sort {
            each(&mut rows, &|row, record| row.sort_key = source.read(row, record))?;
            if let Some(wanted) =
                selection.wanted.filter(|it| nearest.is_none() && *it < rows.len())
            {
                rows.select_nth_unstable_by(wanted, |a, b| {
                    a.compare(b, request.page.sort.map(|it| it.1))
                });
                rows.truncate(wanted);
            }
        }
        if reading.reads_all || !reading.fields.is_empty() {
            each(&mut rows, &|row, record| reading.fill(row, record))?;
        }
        let slots = selected.served.as_deref().cloned();
        let (definition, total) = (resolved.checksum(), selected.total);
        Ok(Part { slots, grouping: 0, definition, total, nearest, rows })
    }

    /// For the round before a query with scores. The key of the only row has the counts.
    pub fn of_counts(selected: &Selected) -> Option<Part> {
        let rows = vec![Row { key: selected.counts.as_ref()?.encode(), ..Row::default() }];
        Some(Part { slots: selected.served.as_deref().cloned(), rows, ..Part::default() })
    }

    /// The sum of the counts in such parts.
    pub fn counts(parts: &[Part]) -> Counts {
        Counts::sum(&Vec::from_iter(
            parts.iter().flat_map(|part| &part.rows).map(|row| &row.key[..]),
        ))
    }

    /// For FT.TAGVALS. Each tag is the key of a row.
    pub fn of_tags(request: &Request<'_>, resolved: &Resolved<'_>, index: &Index) -> Result<Part> {
        let field = index.schema.position(request.subject);
        let field =
            field.filter(|at| matches!(index.schema.fields[*at].kind, FieldKind::Tag { .. }));
        let field = field
            .ok_or_else(|| error(format_args!("No such tag field `{}`", shown(request.subject))))?;
        let rows = index
            .tags(field)
            .take(ROWS_MAX + 1)
            .map(|tag| Row { key: tag.to_vec(), ..Row::default() });
        let rows = Some(Vec::from_iter(rows)).filter(|rows| rows.len() <= ROWS_MAX);
        let rows = rows.ok_or_else(|| {
            error(format_args!("the field has more than {ROWS_MAX} tags at a shard"))
        })?;
        Ok(Part { rows, ..Part::empty(resolved, index) })
    }

    /// Frees many rows in the background.
    pub fn discard(self, graveyard: &store::Graveyard) {
        graveyard.discard_vec(self.rows);
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_bytes(&mut out, self.slots.as_ref().unwrap_or(&SlotSet::all()).to_string().as_bytes());
        [self.grouping, self.definition, self.total, self.nearest.map_or(0, |count| count + 1)]
            .into_iter()
            .for_each(|it| put_u64(&mut out, it));
        for row in &self.rows {
            put_bytes(&mut out, &row.key);
            [&Value::Number(row.score), &row.distance, &row.sort_key]
                .into_iter()
                .for_each(|it| put_value(&mut out, it));
            put_u64(&mut out, row.fields.0.len() as u64);
            for (name, value) in &row.fields.0 {
                put_bytes(&mut out, name);
                put_value(&mut out, value);
            }
        }
        out
    }

    /// `None`: the bytes are malformed, or are more than a shard sends.
    pub fn decode(mut bytes: &[u8]) -> Option<Part> {
        let (input, mut size) = (&mut bytes, 0);
        let slots = Some(str::from_utf8(take_bytes(input)?).ok()?.parse().ok()?);
        let (grouping, definition, total, nearest) =
            (take_u64(input)?, take_u64(input)?, take_u64(input)?, take_u64(input)?.checked_sub(1));
        let mut rows = Vec::<Row>::new();
        while !input.is_empty() {
            let (key, score) = (take_bytes(input)?.to_vec(), take_value(input)?.as_number()?);
            let (distance, sort_key, mut fields) =
                (take_value(input)?, take_value(input)?, Vec::new());
            for at in 0..take_u64(input)? as usize {
                // Most rows have the names of the previous row.
                let (name, previous) =
                    (take_bytes(input)?, rows.last().and_then(|row| row.fields.0.get(at)));
                let name = previous
                    .filter(|(known, _)| **known == *name)
                    .map_or_else(|| name.into(), |it| it.0.clone());
                let value = take_value(input)?;
                size += size_of::<Name>() + value.bytes();
                (size <= ROWS_BYTES_MAX).then(|| fields.push((name, value)))?;
            }
            (rows.len() < ROWS_MAX).then(|| {
                rows.push(Row { key, score, distance, sort_key, fields: Fields(fields) })
            })?;
        }
        Some(Part { slots, grouping, definition, total, nearest, rows })
    }
}

impl Row {
    /// By the sort key if `is_descending` is given, and else by the score.
    pub(crate) fn compare(&self, other: &Row, is_descending: Option<bool>) -> std::cmp::Ordering {
        let first = match is_descending {
            Some(is_descending) => self.sort_key.sort(&other.sort_key, is_descending),
            None => other.score.total_cmp(&self.score),
        };
        first.then_with(|| self.key.cmp(&other.key))
    }
}

fn put_value(out: &mut Vec<u8>, value: &Value) {
    match value {
        // Only a reducer makes a list, after the parts have met.
        Value::Null | Value::List(_) => out.push(0),
        Value::Number(number) => out.extend([1].into_iter().chain(number.to_le_bytes())),
        Value::Text(text) => {
            out.push(2);
            put_bytes(out, text);
        }
    }
}

fn take_value(input: &mut &[u8]) -> Option<Value> {
    Some(match input.split_off_first()? {
        0 => Value::Null,
        1 => Value::Number(f64::from_le_bytes(input.split_off(..8)?.try_into().ok()?)),
        2 => Value::Text(take_bytes(input)?.to_vec()),
        _ => return None,
    })
}
