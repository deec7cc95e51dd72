//! The values in rows.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use base::number::{format_double, parse_double};
use wire::resp::reply::ReplyWriter;
use wire::varint::{put_bytes, put_u64, take_bytes, take_u64};

use crate::ROWS_MAX;

/// Rows share the names of their fields.
pub(crate) type Name = Arc<[u8]>;

#[derive(Clone, Debug, Default)]
pub(crate) enum Value {
    #[default]
    Null,
    Number(f64),
    Text(Vec<u8>),
    /// Has no list inside.
    List(Vec<Value>),
}

impl Value {
    pub(crate) fn of_bool(is_true: bool) -> Value {
        Value::Number(u8::from(is_true).into())
    }

    /// A text counts if it is a number. As in Redis, the empty text is 0.
    pub(crate) fn as_number(&self) -> Option<f64> {
        match self {
            Value::Number(number) => Some(*number),
            Value::Text(text) if text.is_empty() => Some(0.0),
            Value::Text(text) => parse_double(text),
            Value::Null | Value::List(_) => None,
        }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    /// A list counts as its elements, and any other value as itself.
    pub(crate) fn elements(&self) -> &[Value] {
        if let Value::List(values) = self { values } else { std::slice::from_ref(self) }
    }

    /// For the way to another shard.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Value::Null => out.push(0),
            Value::Number(number) => out.extend([1].into_iter().chain(number.to_le_bytes())),
            Value::Text(text) => {
                out.push(2);
                put_bytes(out, text);
            }
            Value::List(values) => {
                out.push(3);
                put_u64(out, values.len() as u64);
                values.iter().for_each(|value| value.encode(out));
            }
        }
    }

    pub(crate) fn decode(input: &mut &[u8]) -> Option<Value> {
        Some(match input.split_off_first()? {
            0 => Value::Null,
            1 => Value::Number(f64::from_le_bytes(input.split_off(..8)?.try_into().ok()?)),
            2 => Value::Text(take_bytes(input)?.to_vec()),
            3 => {
                let count = take_u64(input).filter(|count| *count <= ROWS_MAX as u64)?;
                let element = |_| (input.first() != Some(&3)).then(|| Value::decode(input))?;
                Value::List((0..count).map(element).collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of::<Value>()
            + match self {
                Value::Null | Value::Number(_) => 0,
                Value::Text(text) => text.len(),
                Value::List(values) => values.iter().map(Value::bytes).sum(),
            }
    }

    /// Nulls come last in both directions.
    pub(crate) fn sort(&self, other: &Value, is_descending: bool) -> Ordering {
        let order = self.cmp(other);
        if is_descending && !self.is_null() && !other.is_null() { order.reverse() } else { order }
    }

    pub(crate) fn write(&self, reply: &mut ReplyWriter<'_>) {
        match self {
            Value::Null => reply.null(),
            Value::Number(number) => reply.bulk(&number_text(*number)),
            Value::Text(text) => reply.bulk(text),
            Value::List(values) => {
                reply.array(values.len());
                values.iter().for_each(|value| value.write(reply));
            }
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Value::Number(_) => 0,
            Value::Text(_) => 1,
            Value::List(_) => 2,
            Value::Null => 3,
        }
    }
}

/// An integer in full, and any other number with 12 digits, as in Redis.
pub(crate) fn number_text(number: f64) -> Vec<u8> {
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 {
        return (number as i64).to_string().into_bytes();
    }
    format_double(format!("{number:.11e}").parse().unwrap_or(number)).to_vec()
}

/// Makes the two zeros equal, and all NaNs.
fn canonical(number: f64) -> f64 {
    if number.is_nan() { f64::NAN } else { number + 0.0 }
}

impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Number(a), Value::Number(b)) => canonical(*a).total_cmp(&canonical(*b)),
            (Value::Text(a), Value::Text(b)) => a.cmp(b),
            (Value::List(a), Value::List(b)) => a.cmp(b),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Value) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Value::Null => state.write_u8(0),
            Value::Number(number) => state.write_u64(canonical(*number).to_bits()),
            Value::Text(text) => text.hash(state),
            Value::List(values) => values.hash(state),
        }
    }
}

/// The named values of one hit or group, in the order of the reply.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields(pub(crate) Vec<(Name, Value)>);

impl Fields {
    pub(crate) fn get(&self, name: &[u8]) -> &Value {
        self.0.iter().find(|(own, _)| **own == *name).map_or(&Value::Null, |(_, value)| value)
    }

    pub(crate) fn set(&mut self, name: &Name, value: Value) {
        match self.0.iter_mut().find(|(own, _)| own == name) {
            Some((_, old)) => *old = value,
            None => self.0.push((name.clone(), value)),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(|(name, value)| size_of::<Name>() + name.len() + value.bytes()).sum()
    }

    pub(crate) fn write(&self, reply: &mut ReplyWriter<'_>) {
        reply.map(self.0.len());
        for (name, value) in &self.0 {
            reply.bulk(name);
            value.write(reply);
        }
    }
}
