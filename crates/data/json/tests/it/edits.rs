//! Random edits of a document and of a plain model, and their inverses.

use json::{Change, Condition, Document, Edit, Packed, Path};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{document, text_of};

fn packed(value: &Value) -> Packed {
    Packed::parse(value.to_string().as_bytes()).unwrap()
}

/// The numbers choose one child after the other. Returns the value there, and its path.
fn descend<'v>(mut value: &'v mut Value, choices: &[usize]) -> (&'v mut Value, String) {
    let mut path = "$".to_owned();
    for choice in choices {
        let (length, names) = (value.as_array().map_or(0, Vec::len), value.as_object());
        let name = names.and_then(|it| it.keys().nth(choice % it.len().max(1)).cloned());
        (value, path) = match name {
            Some(name) => (&mut value[&name], format!("{path}.{name}")),
            None if length > 0 => {
                (&mut value[choice % length], format!("{path}[{}]", choice % length))
            }
            None => break,
        };
    }
    (value, path)
}

fn sample(number: usize) -> Value {
    match number % 6 {
        0 => json!(number),
        1 => json!("x".repeat(number)),
        2 => json!({"a": [], "b": {"c": "d"}}),
        3 => Value::from_iter((0..number).map(|it| json!([it, "element"]))),
        4 => Value::from_iter((0..number).map(|it| (format!("m{it}"), json!("member")))),
        _ => json!([[1, 2], [3]]),
    }
}

/// Changes the model, and returns the edit for the same change.
fn change(
    model: &mut Value,
    document: &Document,
    (kind, number, choices): &(u8, usize, Vec<usize>),
) -> Edit {
    let ((target, text), new, mut edit) =
        (descend(model, choices), sample(*number), Edit::default());
    let mut at_path = |text: &str, change: Change<'_>| {
        let path = Path::parse(text.as_bytes()).unwrap();
        path.find(document)
            .unwrap()
            .iter()
            .for_each(|it| edit.push(it.location(), change).unwrap());
    };
    let set = |text: &str, value: &Value| {
        let path = Path::parse(text.as_bytes()).unwrap();
        json::set(Some(document), &path, &packed(value), Condition::Always).unwrap().unwrap()
    };
    let (name, bytes) = (format!("m{}", number % 50), packed(&new).into_bytes());
    match (kind, target) {
        (0 | 1, Value::Array(elements)) => {
            let at = number % (elements.len() + 1);
            at_path(&text, Change::Insert { at, elements: &bytes });
            elements.insert(at, new);
        }
        (2, Value::Array(elements)) => {
            let (start, count) = (number % 7, number / 2);
            at_path(&text, Change::Keep { start, count });
            *elements = elements.iter().skip(start).take(count).cloned().collect();
        }
        (3, Value::Array(elements)) => {
            at_path(&format!("{text}[::3]"), Change::Remove);
            *elements = (0..)
                .zip(elements.iter())
                .filter(|(at, _)| at % 3 != 0)
                .map(|it| it.1.clone())
                .collect();
        }
        (0..=2, Value::Object(members)) => {
            edit = set(&format!("{text}.{name}"), &new);
            members.insert(name, new);
        }
        (3, Value::Object(members)) => {
            at_path(&format!("{text}.{name}"), Change::Remove);
            members.remove(&name);
        }
        (_, Value::String(string)) if *kind < 3 => {
            at_path(&text, Change::Append(name.as_bytes()));
            string.push_str(&name);
        }
        (_, target) => (edit, *target) = (set(&text, &new), new),
    }
    edit
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn edits_agree_with_a_model_and_their_inverses_restore_the_text(
        steps in prop::collection::vec((0..5_u8, 0..900_usize, prop::collection::vec(0..1000_usize, 0..3)), 1..30),
    ) {
        let mut model = json!({"list": sample(603), "map": sample(604), "text": ""});
        let mut document = document(&model.to_string());
        for step in &steps {
            let (clone, before) = (document.clone(), document.text());
            let edit = change(&mut model, &document, step).finish(Some(&document)).unwrap();
            let inverses = json::undo(&document, &edit).unwrap();
            document.apply(&edit, &mut Vec::new()).unwrap();
            prop_assert_eq!(&serde_json::from_slice::<Value>(&document.text()).unwrap(), &model);
            prop_assert!(clone.text() == before, "a clone has changed");
            let mut undone = document.clone();
            inverses.iter().for_each(|inverse| undone.apply(inverse, &mut Vec::new()).unwrap());
            prop_assert!(undone.text() == before, "the inverses give another text");
        }
    }
}

#[test]
fn a_merge_patch_removes_replaces_and_adds() {
    for (before, patch, after) in [
        (
            r#"{"a":1,"b":{"c":2,"d":3}}"#,
            r#"{"a":null,"b":{"c":[null]}}"#,
            r#"{"b":{"c":[null],"d":3}}"#,
        ),
        (r#"{"a":1}"#, r#"{"n":{"x":null,"y":1},"z":null}"#, r#"{"a":1,"n":{"y":1}}"#),
        ("[1]", r#"{"a":{"b":null}}"#, r#"{"a":{}}"#),
    ] {
        let (mut document, patch) = (document(before), Packed::parse(patch.as_bytes()).unwrap());
        let edit =
            json::merge(Some(&document), &Path::parse(b"$").unwrap(), &patch).unwrap().unwrap();
        document.apply(&edit.finish(Some(&document)).unwrap(), &mut Vec::new()).unwrap();
        assert_eq!(text_of(&document), after);
    }
}

#[test]
fn the_edit_of_one_value_in_a_large_document_is_short() {
    let document = document(&sample(60_003).to_string());
    let path = Path::parse(b"$[30000][0]").unwrap();
    let edit = json::set(Some(&document), &path, &packed(&json!(7)), Condition::Always);
    assert!(edit.unwrap().unwrap().finish(Some(&document)).unwrap().len() < 20);
}
