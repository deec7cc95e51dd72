//! HIGHLIGHT: puts tags around the words of a hit that the query has searched. This needs only the text, and no index.

use std::ops::Range;

use crate::part::Row;
use crate::query::{Node, Pattern, TextTerm};
use crate::request::{NAMES_MAX, Request};
use crate::schema::{FieldKind, Flag, Schema};
use crate::value::Value;
use crate::words::Words;
use crate::{IsOver, ROWS_BYTES_MAX, Result, TIMEOUT, error, shown};

#[derive(Debug)]
pub(crate) struct Highlight<'a> {
    /// Empty: all text fields.
    fields: &'a [&'a [u8]],
    tags: [&'a [u8]; 2],
}

/// A word of a text that is no stop word.
struct Token {
    text: Vec<u8>,
    stem: Option<Vec<u8>>,
    span: Range<usize>,
}

impl<'a> Highlight<'a> {
    /// `[FIELDS count field...] [TAGS open close]`
    pub(crate) fn parse(words: &mut Words<'a, 'a>) -> Result<Highlight<'a>> {
        let fields = if words.eat("FIELDS") { words.list("FIELDS")? } else { &[] };
        if fields.len() > NAMES_MAX {
            return Err(error(format_args!("HIGHLIGHT takes at most {NAMES_MAX} fields")));
        }
        let tags = if words.eat("TAGS") {
            [words.word("TAGS")?, words.word("TAGS")?]
        } else {
            [&b"<b>"[..], b"</b>"]
        };
        Ok(Highlight { fields, tags })
    }

    pub(crate) fn check(&self, request: &Request<'_>, schema: &Schema) -> Result<()> {
        if let Some(name) = self.fields.iter().find(|name| schema.position(name).is_none()) {
            return Err(error(format_args!("Property `{}` is not in schema", shown(name))));
        } else if schema.is_json
            && (request.page.returned.is_none() || request.context.dialect >= 3)
        {
            return Err(error(
                "HIGHLIGHT on JSON indexes requires RETURN with explicit field names, and dialect 1 or 2",
            ));
        }
        Ok(())
    }

    pub(crate) fn apply(
        &self,
        (request, schema, filter): (&Request<'_>, &Schema, &Node),
        rows: &mut [Row],
        is_over: IsOver<'_>,
    ) -> Result<()> {
        let (terms, mut room) = (filter.scored_terms(), ROWS_BYTES_MAX);
        for (name, value) in rows.iter_mut().flat_map(|row| &mut row.fields.0) {
            let (Some(field), Value::Text(text)) = (self.field_of(request, schema, name), value)
            else {
                continue;
            };
            let (tokens, mut spans) = (tokens_of(schema, field, text), Vec::new());
            for (_, term) in terms.iter().filter(|(_, term)| term.fields.contains(&field)) {
                if is_over() {
                    return Err(TIMEOUT);
                }
                spans.extend(places(term, &tokens));
            }
            let spans = merged(spans);
            let added = spans.len().saturating_mul(self.tags[0].len() + self.tags[1].len());
            let too_long =
                || error(format_args!("HIGHLIGHT adds at most {} MiB", ROWS_BYTES_MAX >> 20));
            room = room.checked_sub(added).ok_or_else(too_long)?;
            let (mut marked, mut at) = (Vec::with_capacity(text.len() + added), 0);
            for span in spans {
                let pieces =
                    [&text[at..span.start], self.tags[0], &text[span.clone()], self.tags[1]];
                pieces.into_iter().for_each(|piece| marked.extend_from_slice(piece));
                at = span.end;
            }
            marked.extend_from_slice(&text[at..]);
            *text = marked;
        }
        Ok(())
    }

    /// The text field that a value of the reply shows, if that field is highlighted.
    fn field_of(&self, request: &Request<'_>, schema: &Schema, name: &[u8]) -> Option<usize> {
        let load = request.page.returned.iter().flatten().find(|load| load.name == name);
        let source = load.map_or(name, |load| load.source);
        schema.fields.iter().position(|field| {
            matches!(field.kind, FieldKind::Text { .. })
                && (field.identifier == source || load.is_some() && field.name == source)
                && (self.fields.is_empty() || self.fields.contains(&&field.name[..]))
        })
    }
}

fn tokens_of(schema: &Schema, field: usize, text: &[u8]) -> Vec<Token> {
    let (has_stems, mut tokens) = (!schema.fields[field].has(Flag::NoStem), Vec::new());
    schema.rules.words(text, |word| {
        if !schema.is_stop_word(word.text) {
            let stem = has_stems
                .then(|| schema.language.stem(word.text).unwrap_or_else(|| word.text.to_vec()));
            tokens.push(Token { text: word.text.to_vec(), stem, span: word.span });
        }
    });
    tokens
}

/// The spans of the words of each place where the term stands.
fn places<'t>(term: &'t TextTerm, tokens: &'t [Token]) -> impl Iterator<Item = Range<usize>> + 't {
    let fits = |(pattern, token): (&Pattern, &Token)| match pattern {
        Pattern::Stemmed { stem, .. }
            if token.stem.as_ref().is_some_and(|own| own == stem || token.text == *stem) =>
        {
            true
        }
        _ => token.text.starts_with(pattern.prefix()) && pattern.matches(&token.text),
    };
    let windows = tokens
        .windows(term.words.len())
        .filter(move |window| term.words.iter().zip(*window).all(fits));
    windows.flatten().map(|token| token.span.clone())
}

/// Joins the spans that touch or overlap, such as the characters of a Chinese word.
fn merged(mut spans: Vec<Range<usize>>) -> Vec<Range<usize>> {
    spans.sort_unstable_by_key(|span| span.start);
    spans.dedup_by(|later, earlier| {
        let touches = later.start <= earlier.end;
        earlier.end = earlier.end.max(if touches { later.end } else { 0 });
        touches
    });
    spans
}
