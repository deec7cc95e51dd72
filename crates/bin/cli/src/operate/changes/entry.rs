//! An entry of a change feed: how a reply holds the entry, and its line of JSON.
//!
//! ```text
//!   17-1  v 1 db 0 key user:7 op set field:name Ann item:0 x
//!   {"id":"17-1","v":1,"db":0,"key":"user:7","op":"set","fields":{"name":"Ann"},"items":["x"]}
//! ```
//!
//! Bytes that are not UTF-8 become `{"base64":"..."}`, as in the REST API. A name in JSON must be a string, so a field or member with
//! such a name goes into `fields_base64` or `members_base64`, under its name in base 64.

use api::{Bytes, Reply};
use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};

/// The fields that are printed as numbers.
const NUMBERS: [&str; 3] = ["v", "db", "time"];
/// The prefix of some fields, the object that gathers those fields, and the object for binary names.
const GATHERED: [(&str, &str, &str); 2] =
    [("field:", "fields", "fields_base64"), ("member:", "members", "members_base64")];
const ITEM: &str = "item:";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Entry {
    pub(super) id: String,
    fields: Vec<(Vec<u8>, Bytes)>,
}

/// The entries in a reply to XREAD or XREADGROUP for one stream. `None`: the reply is truncated, or has another form.
pub(super) fn entries(reply: Reply) -> Option<Vec<Entry>> {
    let list = match reply {
        Reply::Nil => None,
        Reply::Map(mut streams) => streams.pop().map(|(_, list)| list),
        Reply::Array(mut streams) => match streams.pop() {
            Some(stream) => Some(pair(stream)?.1),
            None => None,
        },
        _ => return None,
    };
    match list {
        None => Some(Vec::new()),
        Some(Reply::Array(list)) => list.into_iter().map(Entry::of).collect(),
        Some(_) => None,
    }
}

/// Whether the config server has truncated the reply, because the reply was too large.
pub(super) fn is_cut(reply: &Reply) -> bool {
    match reply {
        Reply::Cut(_) => true,
        Reply::Array(items) => items.iter().any(is_cut),
        Reply::Map(pairs) => pairs.iter().any(|(name, value)| is_cut(name) || is_cut(value)),
        _ => false,
    }
}

fn pair(reply: Reply) -> Option<(Reply, Reply)> {
    let Reply::Array(items) = reply else { return None };
    <[Reply; 2]>::try_from(items).ok().map(Into::into)
}

impl Entry {
    fn of(reply: Reply) -> Option<Entry> {
        let (Reply::Bulk(Bytes::Text(id)), Reply::Array(words)) = pair(reply)? else { return None };
        let (mut words, mut fields) = (words.into_iter(), Vec::new());
        while let Some(name) = words.next() {
            let (Reply::Bulk(name), Reply::Bulk(value)) = (name, words.next()?) else {
                return None;
            };
            fields.push((name.to_vec()?, value));
        }
        Some(Entry { id, fields })
    }

    /// The time of the change, in Unix milliseconds.
    pub(super) fn time(&self) -> Option<u64> {
        number(&self.fields.iter().find(|(name, _)| name == b"time")?.1)
    }

    /// The fields with this prefix, each with the rest of its name.
    fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (&[u8], Value<'_>)> {
        self.fields.iter().filter_map(move |(name, value)| {
            Some((name.strip_prefix(prefix.as_bytes())?, Value(value)))
        })
    }
}

fn number(bytes: &Bytes) -> Option<u64> {
    match bytes {
        Bytes::Text(text) => text.parse().ok(),
        Bytes::Base64(_) => None,
    }
}

impl Serialize for Entry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut line = serializer.serialize_map(None)?;
        line.serialize_entry("id", &self.id)?;
        for (name, value) in &self.fields {
            let name = String::from_utf8_lossy(name);
            if name.starts_with(ITEM) || GATHERED.iter().any(|it| name.starts_with(it.0)) {
                continue;
            }
            match number(value).filter(|_| NUMBERS.contains(&&*name)) {
                Some(number) => line.serialize_entry(&name, &number)?,
                None => line.serialize_entry(&name, &Value(value))?,
            }
        }
        for (prefix, of_text, of_binary) in GATHERED {
            let (mut text, mut binary) = (Vec::new(), Vec::new());
            for (name, value) in self.with_prefix(prefix) {
                match Bytes::of(name) {
                    Bytes::Text(name) => text.push((name, value)),
                    Bytes::Base64(name) => binary.push((name, value)),
                }
            }
            for (name, pairs) in [(of_text, text), (of_binary, binary)] {
                if !pairs.is_empty() {
                    line.serialize_entry(name, &Object(pairs))?;
                }
            }
        }
        let items = Vec::from_iter(self.with_prefix(ITEM).map(|(_, value)| value));
        if !items.is_empty() {
            line.serialize_entry("items", &items)?;
        }
        line.end()
    }
}

/// A string, or `{"base64":"..."}`.
struct Value<'a>(&'a Bytes);

impl Serialize for Value<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Bytes::Text(text) => serializer.serialize_str(text),
            binary @ Bytes::Base64(_) => binary.serialize(serializer),
        }
    }
}

/// Keeps the order of the names, and repeated names: both have a meaning in the entry of a stream.
struct Object<'a>(Vec<(String, Value<'a>)>);

impl Serialize for Object<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulk(bytes: &[u8]) -> Reply {
        Reply::Bulk(Bytes::of(bytes))
    }

    fn list(words: &[u8]) -> Reply {
        let words = words.split(|byte| *byte == b' ').map(bulk).collect();
        Reply::Array(vec![Reply::Array(vec![bulk(b"17-1"), Reply::Array(words)])])
    }

    fn line(words: &[u8]) -> String {
        let found = entries(Reply::Map(vec![(bulk(b"pollux:feed:a"), list(words))])).unwrap();
        serde_json::to_string(&found[0]).unwrap()
    }

    #[test]
    fn a_line_has_numbers_strings_and_gathered_fields() {
        assert_eq!(
            line(b"v 1 db 2 key 7 type string op set time 17 value 42 expires 99"),
            r#"{"id":"17-1","v":1,"db":2,"key":"7","type":"string","op":"set","time":17,"value":"42","expires":"99"}"#
        );
        assert_eq!(
            line(b"field:time 5 member:b 1.5 item:0 x op a field:item:0 y item:1 z"),
            r#"{"id":"17-1","op":"a","fields":{"time":"5","item:0":"y"},"members":{"b":"1.5"},"items":["x","z"]}"#
        );
    }

    #[test]
    fn binary_names_and_values_lose_nothing() {
        assert_eq!(
            line(b"key \xff field:a \xfe field:\xff b member:\xfe 1 item:0 \xff"),
            concat!(
                r#"{"id":"17-1","key":{"base64":"/w=="},"fields":{"a":{"base64":"/g=="}},"#,
                r#""fields_base64":{"/w==":"b"},"members_base64":{"/g==":"1"},"items":[{"base64":"/w=="}]}"#
            )
        );
    }

    #[test]
    fn only_whole_replies_are_read() {
        let stream = |list| Reply::Array(vec![Reply::Array(vec![bulk(b"pollux:feed:a"), list])]);
        assert_eq!(entries(stream(list(b"time 17"))).unwrap()[0].time(), Some(17));
        assert_eq!(entries(Reply::Nil), Some(Vec::new()));
        assert_eq!(entries(stream(list(b"a name alone"))), None);
        let cut = stream(Reply::Array(vec![Reply::Cut(3)]));
        assert!(is_cut(&cut) && !is_cut(&stream(list(b"time 17"))));
        assert_eq!(entries(cut), None);
    }
}
