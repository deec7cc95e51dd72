//! Tests of documents through their text, paths and edits. `serde_json` is the model.
#![allow(clippy::unwrap_used, reason = "helpers are test code outside of test functions")]

mod edits;
mod paths;
mod text;

use json::Document;

fn document(text: &str) -> Document {
    Document::parse(text.as_bytes()).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn text_of(document: &Document) -> String {
    String::from_utf8(document.text()).unwrap()
}
