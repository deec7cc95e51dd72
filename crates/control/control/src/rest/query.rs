//! What follows `?` in a URL. Keys are any bytes, so it is decoded here and not as text.

use std::str::FromStr;

use api::{ApiError, ErrorCode};

/// Names with their values, decoded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Query(Vec<(Vec<u8>, Vec<u8>)>);

impl Query {
    pub(super) fn parse(raw: Option<&str>) -> Result<Query, ApiError> {
        let pairs = raw.unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        let decoded = pairs.map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Some((decode(name)?, decode(value)?))
        });
        let decoded: Option<Vec<_>> = decoded.collect();
        decoded.map(Query).ok_or_else(|| {
            let text = "the query is not percent-encoded: `%` is written %25";
            ApiError::new(ErrorCode::Invalid, text)
        })
    }

    /// Refuses parameters with other names: a search that ignored a misspelt one would show other keys.
    pub(super) fn only(self, names: &[&str]) -> Result<Query, ApiError> {
        let is_known = |name: &[u8]| names.iter().any(|known| known.as_bytes() == name);
        let Some((name, _)) = self.0.iter().find(|(name, _)| !is_known(name)) else {
            return Ok(self);
        };
        let name = String::from_utf8_lossy(&name[..name.len().min(64)]);
        let error = ApiError::new(ErrorCode::Invalid, format!("there is no parameter {name:?}"));
        Err(error.hint(format!("there are: {}", names.join(", "))))
    }

    /// The bytes of a parameter; of two with one name the last one counts.
    pub(super) fn bytes(&self, name: &str) -> Option<&[u8]> {
        let mut pairs = self.0.iter().rev();
        pairs.find(|(known, _)| known == name.as_bytes()).map(|(_, value)| value.as_slice())
    }

    pub(super) fn text(&self, name: &str) -> Result<&str, ApiError> {
        str::from_utf8(self.bytes(name).unwrap_or_default()).map_err(|_| invalid(name))
    }

    /// A number or the like; `default` where it is missing or empty.
    pub(super) fn value<T: FromStr>(&self, name: &str, default: T) -> Result<T, ApiError> {
        match self.text(name)? {
            "" => Ok(default),
            text => text.parse().map_err(|_| invalid(name)),
        }
    }
}

fn invalid(name: &str) -> ApiError {
    ApiError::new(ErrorCode::Invalid, format!("{name}: that is no valid value"))
}

/// A part of a path, decoded. There `+` is itself.
pub(super) fn decoded_part(text: &str) -> Option<String> {
    String::from_utf8(base::percent::decode(text)?).ok()
}

/// `None`: a `%` that no two digits follow. `+` is a space, as browsers write it.
fn decode(text: &str) -> Option<Vec<u8>> {
    base::percent::decode(&text.replace('+', " "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_any_bytes() {
        let query = Query::parse(Some("db=3&key=a%00%ffb%20c+d%2B%c3%A9=&match&db=4")).unwrap();
        assert_eq!(query.bytes("key"), Some(b"a\0\xffb c d+\xc3\xa9=".as_slice()));
        assert_eq!(query.value("db", 0u16).unwrap(), 4);
        assert_eq!(query.value("limit", 100u16).unwrap(), 100);
        assert_eq!(query.text("match").unwrap(), "");
        assert_eq!(query.bytes("type"), None);
        assert_eq!(query.text("key").unwrap_err().code, ErrorCode::Invalid);
        assert!(query.clone().only(&["db", "key", "match", "type"]).is_ok());
        assert_eq!(
            query.only(&["db", "key"]).unwrap_err().message,
            "there is no parameter \"match\""
        );
        assert_eq!(Query::parse(None).unwrap(), Query::default());
    }

    #[test]
    fn parts_of_paths_are_text() {
        for (part, expect) in
            [("shop", Some("shop")), ("sh%6Fp+%2D", Some("shop+-")), ("%", None), ("%ff", None)]
        {
            assert_eq!(decoded_part(part).as_deref(), expect, "{part}");
        }
    }

    #[test]
    fn what_is_not_encoded_is_refused() {
        for raw in ["key=%", "key=%4", "key=%g0", "%zz=1", "key=100%"] {
            assert_eq!(Query::parse(Some(raw)).unwrap_err().code, ErrorCode::Invalid, "{raw}");
        }
        let query = Query::parse(Some("db=x&limit=-1")).unwrap();
        assert!(query.value("db", 0u16).is_err() && query.value("limit", 1u16).is_err());
    }
}
