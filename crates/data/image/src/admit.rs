//! Decides whether an instance can hold a value that comes from a file or from another server.
//!
//! Loaders, `--skip-unknown-types`, migrations and their checks all ask [`admit`], so they leave out and name the same keys.

use json::Document;
use store::{Body, Thresholds, Typed};
use wire::data_type::DataType;
use wire::rdb::load::Value;

use crate::decode;

/// The types of modules that an instance takes at present.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Gates {
    json: bool,
    bloom: bool,
}

/// Why a value is not stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The value may be sound, but this instance cannot hold it. The text completes "it is".
    Unfit(String),
    /// No server has such a value: see [`decode::body`].
    Damaged,
}

impl Gates {
    pub const OPEN: Gates = Gates { json: true, bloom: true };
    /// The parameters that open the gates.
    pub const PARAMETERS: [&str; 2] = [Gates::JSON, Gates::BLOOM];
    const JSON: &str = "enable-json";
    const BLOOM: &str = "enable-bloom";

    /// `is_on` gives the effective value of a parameter.
    pub fn of(is_on: impl Fn(&'static str) -> bool) -> Gates {
        Gates { json: is_on(Gates::JSON), bloom: is_on(Gates::BLOOM) }
    }

    /// Describes a value of this type if the instance takes none.
    pub fn refusal(self, kind: DataType) -> Option<String> {
        let (is_open, what, parameter) = match kind {
            DataType::Json => (self.json, "a JSON document", Gates::JSON),
            DataType::Bloom => (self.bloom, "a Bloom filter", Gates::BLOOM),
        };
        (!is_open).then(|| format!("{what}, and the instance has {parameter} off"))
    }
}

/// As [`decode::body`], with the reason for a refusal.
pub fn admit<'v>(
    value: &'v mut Value,
    limits: &Thresholds,
    gates: Gates,
) -> Result<Body<'v>, Refusal> {
    let closed = match value {
        Value::Json(_) => gates.refusal(DataType::Json),
        Value::Bloom(_) => gates.refusal(DataType::Bloom),
        _ => None,
    };
    match (closed, value) {
        (Some(what), _) => Err(Refusal::Unfit(what)),
        (None, Value::Json(text)) => Document::parse(text)
            .map(|document| Body::Typed(Typed::Json(document)))
            .map_err(|why| Refusal::Unfit(format!("a JSON document that Pollux refuses ({why})"))),
        (None, value) => decode::body(value, limits).ok_or(Refusal::Damaged),
    }
}

/// Describes a value that the instance cannot hold.
pub fn unfit(mut value: Value, gates: Gates) -> Option<String> {
    match admit(&mut value, &Thresholds::default(), gates) {
        Err(Refusal::Unfit(what)) => Some(what),
        Ok(_) | Err(Refusal::Damaged) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_unfit_for_its_contents_or_for_a_closed_gate() {
        let nested = |depth| Value::Json([vec![b'['; depth], vec![b']'; depth]].concat());
        let without = |closed| Gates::of(|name| name != closed);
        assert_eq!(unfit(nested(100), without("enable-bloom")), None);
        assert!(unfit(nested(100), without("enable-json")).unwrap().contains("enable-json"));
        assert!(unfit(nested(200), Gates::OPEN).unwrap().contains("128 levels"));
        assert_eq!(unfit(Value::Set(vec![Vec::new(); 2]), Gates::OPEN), None, "it is damaged");
    }
}
