//! Converts replies of nodes to the form of the REST API.

use api::{Bytes, Reply};
use base::number::format_double;
use planner::instances::settings::HIDDEN;
use wire::resp::response::Response;

/// A reply as JSON has it.
pub(crate) fn shown(response: Response) -> Reply {
    match response {
        Response::Null => Reply::Nil,
        Response::Simple(text) => Reply::Status(text),
        Response::Error(text) => Reply::Error(text),
        Response::Integer(number) => Reply::Integer(number),
        Response::Double(number) => Reply::Double(double(number)),
        Response::Boolean(is_true) => Reply::Boolean(is_true),
        Response::Bulk(bytes) => Reply::Bulk(Bytes::of(&bytes)),
        Response::Array(mut items) | Response::Push(mut items) => {
            if let [Response::Bulk(text), Response::Cut(missing)] = items.as_mut_slice() {
                let length = whole_characters(text).len();
                *missing += (text.len() - length) as u64;
                text.truncate(length);
            }
            Reply::Array(items.into_iter().map(shown).collect())
        }
        Response::Map(pairs) => {
            Reply::Map(pairs.into_iter().map(|(key, value)| (shown(key), shown(value))).collect())
        }
        Response::Cut(missing) => Reply::Cut(missing),
    }
}

/// The reply to CONFIG GET with passwords hidden. An empty password stays visible.
pub(crate) fn without_secrets(reply: Reply, is_secret: &impl Fn(&str) -> bool) -> Reply {
    let nothing = Reply::Bulk(Bytes::Text(String::new()));
    let value_of = |name: &Reply, value: Reply| match name {
        Reply::Bulk(Bytes::Text(name)) if is_secret(name) && value != nothing => {
            Reply::Bulk(Bytes::Text(HIDDEN.to_owned()))
        }
        Reply::Bulk(_) => value,
        // What one shard says.
        _ => without_secrets(value, is_secret),
    };
    match reply {
        Reply::Map(pairs) => {
            let pairs = pairs.into_iter().map(|(name, value)| {
                let value = value_of(&name, value);
                (name, value)
            });
            Reply::Map(pairs.collect())
        }
        Reply::Array(items) => {
            let mut shown: Vec<Reply> = Vec::with_capacity(items.len());
            for item in items {
                // Names and values take turns.
                let name = shown.last().filter(|_| shown.len() % 2 == 1);
                let item = match name {
                    Some(name) => value_of(name, item),
                    None => item,
                };
                shown.push(item);
            }
            Reply::Array(shown)
        }
        other => other,
    }
}

/// As the server writes it.
pub(crate) fn double(number: f64) -> String {
    String::from_utf8_lossy(&format_double(number)).into_owned()
}

/// Drops an incomplete UTF-8 character from the end of truncated text. Binary data is not changed.
pub(crate) fn whole_characters(bytes: &[u8]) -> &[u8] {
    match str::from_utf8(bytes) {
        Err(error) if error.error_len().is_none() => &bytes[..error.valid_up_to()],
        _ => bytes,
    }
}

/// The number in a reply; 0 if it has none.
pub(crate) fn number(response: &Response) -> u64 {
    match response {
        Response::Integer(number) => u64::try_from(*number).unwrap_or(0),
        _ => 0,
    }
}

/// The text of a reply, also of an error; empty if it has none.
pub(crate) fn text(response: &Response) -> String {
    match response {
        Response::Error(text) => text.clone(),
        other => String::from_utf8_lossy(other.as_bytes().unwrap_or_default()).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_have_a_form_for_each_kind() {
        let json = |response| serde_json::to_string(&shown(response)).unwrap();
        let text = |text: &[u8]| Response::Bulk(text.to_vec());
        assert_eq!(json(Response::Null), r#""nil""#);
        assert_eq!(json(Response::Double(1.5)), r#"{"double":"1.5"}"#);
        assert_eq!(json(Response::Double(f64::INFINITY)), r#"{"double":"inf"}"#);
        assert_eq!(json(text(b"\xff")), r#"{"bulk":{"base64":"/w=="}}"#);
        let cut = Response::Array(vec![text(b"a"), Response::Cut(7)]);
        assert_eq!(json(cut), r#"{"array":[{"bulk":{"text":"a"}},{"cut":7}]}"#);
        // In the middle of a character.
        let cut = Response::Array(vec![text(b"a\xe2"), Response::Cut(7)]);
        assert_eq!(json(cut), r#"{"array":[{"bulk":{"text":"a"}},{"cut":8}]}"#);
        assert_eq!(json(text(b"a\xe2")), r#"{"bulk":{"base64":"YeI="}}"#);
        let map = Response::Map(vec![(text(b"k"), Response::Integer(1))]);
        assert_eq!(json(map), r#"{"map":[[{"bulk":{"text":"k"}},{"integer":1}]]}"#);
    }

    #[test]
    fn parameters_are_shown_without_passwords() {
        let text = |text: &str| Reply::Bulk(Bytes::Text(text.to_owned()));
        let is_secret = |name: &str| name.ends_with("pass");
        let pairs = |password: &str| {
            ["requirepass", password, "masterpass", "", "hz", "10"].map(text).to_vec()
        };
        let (all, shown) = (pairs("s3cret"), pairs(HIDDEN));
        let list = |items: &[Reply]| Reply::Array(items.to_vec());
        let map = |items: &[Reply]| {
            let pairs = items.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone()));
            Reply::Map(pairs.collect())
        };
        let of_shard =
            |reply: Reply| Reply::Map(vec![(Reply::Status("shard-0".to_owned()), reply)]);
        for (reply, expect) in [
            (list(&all), list(&shown)),
            (map(&all), map(&shown)),
            (of_shard(list(&all)), of_shard(list(&shown))),
            (Reply::Error("no".to_owned()), Reply::Error("no".to_owned())),
        ] {
            assert_eq!(without_secrets(reply, &is_secret), expect);
        }
    }

    #[test]
    fn a_cut_leaves_no_part_of_a_character() {
        let euro = "a\u{20ac}".as_bytes();
        for (bytes, expect) in
            [(euro, euro), (&euro[..3], b"a"), (b"\xffa\xe2", b"\xffa\xe2"), (b"", b"")]
        {
            assert_eq!(whole_characters(bytes), expect, "{bytes:?}");
        }
    }
}
