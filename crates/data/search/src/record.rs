//! A hash or a JSON document, as an index and a query read it.

use std::borrow::Cow;

use base::UnixMs;
use base::number::parse_double;
use json::{Document, Json, Path};
use store::hash::Visible;
use store::{Entry, Typed};
use wire::listpack::Element;

use crate::index::space;
use crate::schema::{Field, FieldKind, Schema};
use crate::value::{Fields, Value};
use crate::{ROWS_BYTES_MAX, shown};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Record<'r> {
    Hash(Visible<'r>),
    Json(&'r Document),
}

/// The values of one field, in the form for its index.
#[derive(Debug)]
pub(crate) enum Content<'r> {
    Missing,
    Texts(Vec<Cow<'r, [u8]>>),
    Numbers(Vec<f64>),
    /// Latitude, longitude, latitude, ...
    Points(Vec<f64>),
    Vectors(Vec<Box<[f32]>>),
}

impl<'r> Record<'r> {
    /// The record with the time at which the record changes by itself. `None`: the key is due, or of another type.
    pub(crate) fn of(
        entry: &'r Entry,
        schema: &Schema,
        now: UnixMs,
    ) -> Option<(Record<'r>, Option<UnixMs>)> {
        if entry.expiry().is_some_and(|at| at <= now) {
            return None;
        }
        match entry.value() {
            store::Value::Typed(Typed::Json(document)) if schema.is_json => {
                Some((Record::Json(document), entry.expiry()))
            }
            store::Value::Hash(hash) if !schema.is_json && !hash.at(now).is_empty() => {
                let of_field = hash.iter_deadlines().map(|(at, _)| at).find(|at| *at > now);
                Some((Record::Hash(hash.at(now)), entry.expiry().into_iter().chain(of_field).min()))
            }
            _ => None,
        }
    }

    /// Whether the record satisfies the FILTER of the schema. A filter that fails, as on a value of another type, is not satisfied.
    pub(crate) fn passes(self, schema: &Schema, key: &[u8]) -> bool {
        let Some(filter) = schema.filter() else { return true };
        let mut row = Fields::default();
        for name in filter.properties() {
            let identifier = schema.position(name).map_or(name, |at| &schema.fields[at].identifier);
            let text = if name == b"__key" { Some(key.to_vec()) } else { self.text(identifier) };
            row.set(&name.into(), text.map_or(Value::Null, Value::Text));
        }
        filter.holds_for(&row)
    }

    /// The error is the reason why the document stays out of the index.
    pub(crate) fn content(self, field: &Field) -> Result<Content<'r>, String> {
        let content = match self {
            Record::Hash(hash) => match hash.get(&field.identifier) {
                None => Ok(Content::Missing),
                Some(Element::Bytes(text)) => of_text(field.kind, text.into()),
                Some(integer) => of_text(field.kind, integer.to_vec().into()),
            },
            Record::Json(document) => {
                let path = Path::parse(&field.identifier).map_err(|why| why.to_string())?;
                path.values(document)
                    .map_err(|why| why.to_string())
                    .and_then(|it| of_json(field.kind, &it))
            }
        };
        content.map_err(|why| format!("field `{}`: {why}", shown(&field.name)))
    }

    /// The text of a field, or of the first match of a path. A string has no quotes.
    pub(crate) fn text(self, identifier: &[u8]) -> Option<Vec<u8>> {
        match self {
            Record::Hash(hash) => hash.get(identifier).map(|value| value.to_vec()),
            Record::Json(document) => {
                text_of(*Path::parse(identifier).ok()?.values(document).ok()?.first()?)
            }
        }
    }

    fn with_matches<T>(self, path: &[u8], read: impl FnOnce(&[Json<'_>]) -> T) -> Option<T> {
        let Record::Json(document) = self else { return None };
        Some(read(&Path::parse(path).ok()?.values(document).ok().filter(|it| !it.is_empty())?))
    }

    /// The texts of all scalar matches of a path. An array counts as its elements.
    pub(crate) fn texts(self, path: &[u8]) -> Vec<Vec<u8>> {
        let is_scalar = |value: &Json<'_>| !matches!(value, Json::Array(_) | Json::Object(_));
        let texts = |matches: &[Json<'_>]| {
            elements(matches).into_iter().filter(is_scalar).filter_map(text_of).collect()
        };
        self.with_matches(path, texts).unwrap_or_default()
    }

    /// All matches of a path as a JSON array. Nested matches repeat their contents, so the text ends beyond the limit of a query.
    pub(crate) fn array_text(self, path: &[u8]) -> Option<Vec<u8>> {
        self.with_matches(path, |matches| {
            let mut text = Vec::new();
            for value in matches {
                if text.len() <= ROWS_BYTES_MAX {
                    text.push(if text.is_empty() { b'[' } else { b',' });
                    text.extend(value.text());
                }
            }
            text.push(b']');
            text
        })
    }

    /// Adds all fields of a hash, or the whole document as `$`. Names that `fields` has already are left out.
    pub(crate) fn load_all(self, fields: &mut Fields, as_array: bool) {
        let known = fields.0.len();
        let mut add = |name: &[u8], text| {
            if fields.0[..known].iter().all(|(own, _)| **own != *name) {
                fields.0.push((name.into(), Value::Text(text)));
            }
        };
        match self {
            Record::Hash(hash) => {
                hash.iter().for_each(|(name, value)| add(&name.to_vec(), value.to_vec()))
            }
            Record::Json(document) if as_array => {
                add(b"$", [&b"["[..], &document.text(), b"]"].concat())
            }
            Record::Json(document) => add(b"$", document.text()),
        }
    }
}

fn of_text(kind: FieldKind, text: Cow<'_, [u8]>) -> Result<Content<'_>, String> {
    Ok(match kind {
        FieldKind::Tag { .. } | FieldKind::Text { .. } => Content::Texts(vec![text]),
        FieldKind::Numeric => {
            let number = parse_double(&text)
                .ok_or_else(|| format!("Invalid numeric value: '{}'", shown(&text)));
            Content::Numbers(vec![number?])
        }
        FieldKind::Geo => Content::Points(point_of(&text)?.to_vec()),
        FieldKind::Vector(spec) => Content::Vectors(vec![space::of_bytes(&spec, &text)?]),
    })
}

/// A string has no quotes.
fn text_of(value: Json<'_>) -> Option<Vec<u8>> {
    match value {
        Json::Null => None,
        Json::String(text) => Some(text.to_vec()),
        Json::Bool(is_true) => Some(vec![b'0' + u8::from(is_true)]),
        other => Some(other.text()),
    }
}

/// An array counts as its elements, and null as nothing.
fn elements<'d>(matches: &[Json<'d>]) -> Vec<Json<'d>> {
    let mut values = Vec::new();
    for value in matches {
        match value {
            Json::Array(array) => values.extend(array.iter()),
            scalar => values.push(*scalar),
        }
    }
    values.retain(|value| *value != Json::Null);
    values
}

fn of_json<'r>(kind: FieldKind, matches: &[Json<'_>]) -> Result<Content<'r>, String> {
    let values = elements(matches);
    if values.is_empty() {
        return Ok(Content::Missing);
    }
    let wrong = |value: Json<'_>| {
        format!("a JSON {} does not fit a {} field", value.type_name(), kind.name())
    };
    let text = |value: &Json<'_>| match (*value, kind) {
        (Json::String(text), _) => Ok(Cow::Owned(text.to_vec())),
        (Json::Bool(_), FieldKind::Tag { .. }) => Ok(value.text().into()),
        _ => Err(wrong(*value)),
    };
    let number = |value: &Json<'_>| {
        if let Json::Number(it) = value { Ok(it.as_float()) } else { Err(wrong(*value)) }
    };
    let numbers = || values.iter().map(number).collect::<Result<Vec<f64>, _>>();
    Ok(match kind {
        FieldKind::Tag { .. } | FieldKind::Text { .. } => {
            Content::Texts(values.iter().map(text).collect::<Result<_, _>>()?)
        }
        FieldKind::Numeric => Content::Numbers(numbers()?),
        FieldKind::Geo => {
            let points = values.iter().map(|value| point_of(&text(value)?));
            Content::Points(points.collect::<Result<Vec<_>, _>>()?.concat())
        }
        FieldKind::Vector(spec) => {
            let vector =
                |numbers: &[f64]| space::of_numbers(&spec, numbers.iter().map(|it| *it as f32));
            // Each array is a vector. Single numbers form one vector together.
            let length = |value: &Json<'_>| match value {
                Json::Array(array) => array.iter().count(),
                _ => 0,
            };
            let numbers = numbers()?;
            let arrays = Vec::from_iter(matches.iter().map(length).filter(|length| *length > 0));
            let are_vectors = arrays.len() * spec.dimensions == numbers.len()
                && arrays.iter().all(|length| *length == spec.dimensions);
            let vectors = numbers.chunks(if are_vectors { spec.dimensions } else { numbers.len() });
            Content::Vectors(vectors.map(vector).collect::<Result<_, _>>()?)
        }
    })
}

/// Latitude and longitude of `longitude,latitude`.
pub(crate) fn point_of(text: &[u8]) -> Result<[f64; 2], String> {
    let mut numbers = text
        .split(|byte| matches!(byte, b',' | b' '))
        .filter(|it| !it.is_empty())
        .map(parse_double);
    match (numbers.next(), numbers.next(), numbers.next()) {
        (Some(Some(longitude @ -180.0..=180.0)), Some(Some(latitude @ -90.0..=90.0)), None) => {
            Ok([latitude, longitude])
        }
        _ => Err(format!("Invalid geo string: '{}'", shown(text))),
    }
}
