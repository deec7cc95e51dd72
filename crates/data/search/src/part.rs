//! The share of one shard in the answer to a request, and its bytes on the way through a proxy.
//!
//! Invariant: a part names its slots and its key groups. So the parts of an answer prove that no key is missing or counted twice.

use base::SlotSet;
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use crate::aggregate::Grouped;
use crate::index::{Counts, Index};
use crate::indexes::Resolved;
use crate::value::{Fields, Name, Value};
use crate::{ROWS_BYTES_MAX, ROWS_MAX};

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
    /// In the place of the rows, if the shard has run the first GROUPBY.
    pub(crate) groups: Option<Grouped>,
}

/// Follows the groups of an encoded part, in the place of a row's score. No value has this tag, so Pollux 0.5.0 refuses such a part.
const GROUPS_TAG: u8 = 0xff;

#[derive(Debug, Default)]
pub(crate) struct Row {
    pub(crate) key: Vec<u8>,
    pub(crate) score: f64,
    pub(crate) distance: Value,
    pub(crate) sort_key: Value,
    pub(crate) fields: Fields,
}

impl Part {
    pub(crate) fn empty(resolved: &Resolved<'_>, index: &Index) -> Part {
        Part {
            slots: index.served.as_deref().cloned(),
            definition: resolved.checksum(),
            ..Part::default()
        }
    }

    /// Adds up the word counts of all shards. Each shard needs that sum to score its hits.
    pub fn counts(parts: &[Part]) -> Counts {
        Counts::sum(&Vec::from_iter(
            parts.iter().flat_map(|part| &part.rows).map(|row| &row.key[..]),
        ))
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_bytes(&mut out, self.slots.as_ref().unwrap_or(&SlotSet::all()).to_string().as_bytes());
        [self.grouping, self.definition, self.total, self.nearest.map_or(0, |count| count + 1)]
            .into_iter()
            .for_each(|it| put_u64(&mut out, it));
        if let Some(groups) = &self.groups {
            put_bytes(&mut out, &groups.encode());
            out.push(GROUPS_TAG);
        }
        for row in &self.rows {
            put_bytes(&mut out, &row.key);
            [&Value::Number(row.score), &row.distance, &row.sort_key]
                .into_iter()
                .for_each(|it| it.encode(&mut out));
            put_u64(&mut out, row.fields.0.len() as u64);
            for (name, value) in &row.fields.0 {
                put_bytes(&mut out, name);
                value.encode(&mut out);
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
        let (mut rows, mut groups) = (Vec::<Row>::new(), None);
        while !input.is_empty() {
            let key = take_bytes(input)?.to_vec();
            if **input == [GROUPS_TAG] {
                groups = Some(Grouped::Sent(key));
                break;
            }
            let score = Value::decode(input)?.as_number()?;
            let (distance, sort_key, mut fields) =
                (Value::decode(input)?, Value::decode(input)?, Vec::new());
            for at in 0..take_u64(input)? as usize {
                // Most rows have the names of the previous row.
                let (name, previous) =
                    (take_bytes(input)?, rows.last().and_then(|row| row.fields.0.get(at)));
                let name = previous
                    .filter(|(known, _)| **known == *name)
                    .map_or_else(|| name.into(), |it| it.0.clone());
                let value = Value::decode(input)?;
                size += size_of::<Name>() + value.bytes();
                (size <= ROWS_BYTES_MAX).then(|| fields.push((name, value)))?;
            }
            (rows.len() < ROWS_MAX).then(|| {
                rows.push(Row { key, score, distance, sort_key, fields: Fields(fields) })
            })?;
        }
        Some(Part { slots, grouping, definition, total, nearest, rows, groups })
    }
}

impl Row {
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.sort_key.bytes() + self.fields.bytes()
    }

    /// By the sort key if `is_descending` is given, and else by the score.
    pub(crate) fn compare(&self, other: &Row, is_descending: Option<bool>) -> std::cmp::Ordering {
        let first = match is_descending {
            Some(is_descending) => self.sort_key.sort(&other.sort_key, is_descending),
            None => other.score.total_cmp(&self.score),
        };
        first.then_with(|| self.key.cmp(&other.key))
    }
}
