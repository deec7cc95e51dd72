//! Text into documents and back.

use json::{DEPTH_MAX, Document, Error};
use proptest::prelude::*;
use serde_json::Value;

use crate::{document, text_of};

/// Some arrays and objects are large enough to become trees.
fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        (-300..300_i32).prop_map(Value::from),
        any::<i16>().prop_map(|it| Value::from(f64::from(it) / 8.0)),
        any::<String>().prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 400, 60, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..60).prop_map(Value::from),
            prop::collection::vec(("[a-z\"\n]{0,5}", inner), 0..60).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_document_prints_the_value_that_it_was_given(value in value()) {
        let document = document(&format!("{value:#}"));
        prop_assert_eq!(text_of(&document), value.to_string());
        let (mut pieces, mut text) = (document.text_pieces(), Vec::new());
        while pieces.print_next(&mut text) {}
        prop_assert_eq!(text, document.text());
    }
}

#[test]
fn numbers_keep_their_kind_and_all_their_bits() {
    for (given, printed) in [
        ("1.0", "1.0"),
        ("1e2", "100.0"),
        ("0.1", "0.1"),
        ("0.30000000000000004", "0.30000000000000004"),
        ("-9223372036854775808", "-9223372036854775808"),
        ("18446744073709551615", "18446744073709551615"),
        ("5e-324", "5e-324"),
    ] {
        assert_eq!(text_of(&document(given)), printed);
    }
}

#[test]
fn a_repeated_name_keeps_its_first_place_and_its_last_value() {
    assert_eq!(text_of(&document(r#"{"b":1,"a":2,"b":3}"#)), r#"{"b":3,"a":2}"#);
}

#[test]
fn malformed_text_is_refused_with_its_place() {
    let texts: [&[u8]; 11] = [
        b"",
        b"{",
        b"[1,]",
        b"01",
        b"1e999",
        b"nul",
        b"1 2",
        b"{'a':1}",
        b"\"\\ud800\"",
        b"\"\xff\"",
        b"\"\n\"",
    ];
    for text in texts {
        assert!(
            matches!(Document::parse(text), Err(Error::Text { .. })),
            "{}",
            text.escape_ascii()
        );
    }
    assert!(matches!(Document::parse(b"[1,\n x]"), Err(Error::Text { line: 2, column: 2, .. })));
}

#[test]
fn depth_has_a_limit() {
    let nested = |depth| Document::parse(("[".repeat(depth) + &"]".repeat(depth)).as_bytes());
    assert!(nested(DEPTH_MAX).is_ok());
    assert_eq!(nested(DEPTH_MAX + 1).unwrap_err(), Error::TooDeep);
    assert_eq!(nested(1_000_000).unwrap_err(), Error::TooDeep);
}
