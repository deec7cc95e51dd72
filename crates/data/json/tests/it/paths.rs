//! The values that paths find.

use json::{Error, Path};

use crate::document;

const SHOP: &str = r#"{"name":"shop","items":[{"id":1,"tags":["a","b"],"price":9.5},{"id":2,"price":30,"sale":true},{"id":3,"name":"Lamp"}],"max":10,"a b":0}"#;

fn found(text: &str, path: &str) -> Result<String, Error> {
    let (document, path) = (document(text), Path::parse(path.as_bytes())?);
    let values = Vec::from_iter(path.values(&document)?.into_iter().map(|value| value.text()));
    Ok(String::from_utf8(values.join(&b' ')).unwrap())
}

#[test]
fn each_kind_of_selector_finds_its_values() {
    for (path, values) in [
        ("$.name", r#""shop""#),
        ("$['a b']", "0"),
        (r#"$["max","a b"]"#, "10 0"),
        ("$.items[-1].id", "3"),
        ("$.items[7]", ""),
        ("$.items[*].id", "1 2 3"),
        ("$.items[1:].id", "2 3"),
        ("$.items[::2].id", "1 3"),
        ("$.items[2,0].id", "3 1"),
        ("$..name", r#""shop" "Lamp""#),
        ("$..tags.*", r#""a" "b""#),
        ("$.items[?(@.sale)].id", "2"),
        ("$.items[?@.price < $.max].id", "1"),
        ("$.items[?(@.id == 1 || @.id >= 3 && @.name)].id", "1 3"),
        ("$.items[?(!@.price)].id", "3"),
        ("$.items[?(@.price == 30.0)].id", "2"),
        (r#"$.items[?(@.name =~ "(?i)^la")].id"#, "3"),
        (".items[0].tags[1]", r#""b""#),
        ("items[1].id", "2"),
        (r#"["max"]"#, "10"),
    ] {
        assert_eq!(found(SHOP, path).as_deref(), Ok(values), "{path}");
    }
}

#[test]
fn malformed_paths_are_refused() {
    let deep = format!("$[?{}@{}]", "(".repeat(10_000), ")".repeat(10_000));
    for path in ["$[", "$.", "$[1", "$['a]", "$[?(@.a ==)]", "$...a", &deep] {
        assert!(matches!(found(SHOP, path), Err(Error::Path { .. })), "{path:.20}");
    }
}

#[test]
fn a_path_whose_matches_multiply_is_refused() {
    let nested = "[".repeat(100) + &"]".repeat(100);
    assert_eq!(found(&nested, "$..*..*..*..*..*..*..*..*"), Err(Error::TooMuchWork));
}
