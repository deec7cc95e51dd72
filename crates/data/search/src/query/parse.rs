//! The grammar of queries. Source: the pages "Query syntax" and "Query dialects" of Redis' manual.
//!
//! | query | dialect 1 | dialect 2 |
//! |---|---|---|
//! | `-a b` | `-(a b)` | `(-a) b` |
//! | `@f:a b` | `@f:(a b)` | `(@f:a) b` |
//! | `@f:{a} @g:{b} \| @h:{c}` | the union binds first | the intersection binds first |

use std::borrow::Cow;
use std::ops::Bound;

use base::number::parse_double;

use super::{Closeness, Nearest, Node, Pattern, Probe, Query, SLOP_MAX, TextTerm};
use crate::schema::{EFFORT_MAX, FieldKind, Flag, Schema};
use crate::text::{self, Language, is_separator, take_until};
use crate::words::{Words, count_of, float_of};
use crate::{ROWS_MAX, Result, error, not_built, shown};

const QUERY_BYTES_MAX: usize = 1 << 20;
/// Parentheses and operators inside of each other.
const DEPTH_MAX: usize = 128;
/// The bytes of all parameters that a query puts in.
const PARAMETER_BYTES_MAX: usize = 16 << 20;
/// The sum of the numbers of fields of all text terms.
const TEXT_FIELDS_MAX: usize = 1 << 20;
const DISTANCES_MAX: usize = 32;
const NEEDS_INDEXEMPTY: &str =
    "Use `INDEXEMPTY` in field creation in order to index and query for empty strings";
const UNITS: [(&str, f64); 4] = [("m", 1.0), ("km", 1000.0), ("mi", 1609.34), ("ft", 0.3048)];

/// The options of a command that decide what its query means.
#[derive(Clone, Debug, Default)]
pub(crate) struct Context<'a> {
    /// Name, value, name, ...
    pub(crate) parameters: &'a [&'a [u8]],
    /// From 2 on, the grammar is the same.
    pub(crate) dialect: usize,
    /// SLOP and INORDER, for each intersection.
    pub(crate) closeness: Closeness,
    /// Words are not stemmed.
    pub(crate) is_verbatim: bool,
    pub(crate) keeps_stop_words: bool,
    /// `None`: that of the index.
    pub(crate) language: Option<Language>,
    /// INFIELDS. Empty: all text fields.
    pub(crate) text_fields: &'a [&'a [u8]],
}

impl<'a> Context<'a> {
    pub(crate) fn parameter(&self, name: &[u8]) -> Result<&'a [u8]> {
        let pair = self.parameters.as_chunks().0.iter().find(|[own, _]| *own == name);
        pair.map(|[_, value]| *value)
            .ok_or_else(|| error(format_args!("No such parameter `{}`", shown(name))))
    }
}

pub(crate) fn parse(text: &[u8], schema: &Schema, context: &Context<'_>) -> Result<Query> {
    if text.len() > QUERY_BYTES_MAX {
        return Err(error(format_args!("a query has at most {} MiB", QUERY_BYTES_MAX >> 20)));
    }
    let is_searched = |at: &usize| {
        let (field, named) = (&schema.fields[*at], context.text_fields);
        matches!(field.kind, FieldKind::Text { .. })
            && !field.has(Flag::NoIndex)
            && (named.is_empty() || named.contains(&&field.name[..]))
    };
    let fields = (0..schema.fields.len()).filter(is_searched).collect();
    let (depth, parameter_bytes, text_fields, nearest, probe, earlier_probes) = Default::default();
    let mut parser = Parser {
        text,
        rest: text,
        schema,
        context,
        fields,
        depth,
        parameter_bytes,
        text_fields,
        nearest,
        probe,
        earlier_probes,
    };
    let filter = parser.group()?.unwrap_or(Node::NOTHING);
    match parser.peek() {
        None => Ok(Query {
            filter,
            nearest: parser.nearest,
            probe: parser.probe,
            earlier_probes: parser.earlier_probes,
        }),
        Some(_) => parser.syntax_error(),
    }
}

/// `None`: the part has only stop words, and is left out.
type Parsed = Result<Option<Node>>;

struct Parser<'q> {
    text: &'q [u8],
    rest: &'q [u8],
    schema: &'q Schema,
    context: &'q Context<'q>,
    /// The fields in which a word is searched here.
    fields: Vec<usize>,
    depth: usize,
    parameter_bytes: usize,
    text_fields: usize,
    nearest: Option<Nearest>,
    probe: Option<Probe>,
    earlier_probes: Vec<Probe>,
}

fn join(nodes: Vec<Option<Node>>, operator: fn(Vec<Node>) -> Node) -> Option<Node> {
    let mut nodes: Vec<Node> = nodes.into_iter().flatten().collect();
    if nodes.len() > 1 { Some(operator(nodes)) } else { nodes.pop() }
}

impl<'q> Parser<'q> {
    fn syntax_error<T>(&self) -> Result<T> {
        let (offset, near) =
            (self.text.len() - self.rest.len(), shown(&self.rest[..self.rest.len().min(20)]));
        Err(error(format_args!("Syntax error at offset {offset} near {near}")))
    }

    /// Skips spaces, and punctuation without a meaning.
    fn peek(&mut self) -> Option<u8> {
        while let [first, rest @ ..] = self.rest
            && is_separator(*first)
            && !b"()|-~@\"*%${}[]:".contains(first)
            && !self.rest.starts_with(b"=>")
            && !self.rest.starts_with(b"''")
        {
            self.rest = rest;
        }
        self.rest.first().copied()
    }

    /// Skips only spaces.
    fn eat(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_ascii_start().strip_prefix(token.as_bytes());
        rest.map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &str) -> Result<()> {
        if self.eat(token) { Ok(()) } else { self.syntax_error() }
    }

    fn word(&mut self) -> Result<Cow<'q, [u8]>> {
        let word = take_until(&mut self.rest, is_separator);
        if word.is_empty() { self.syntax_error() } else { Ok(word) }
    }

    fn parameter(&mut self, name: &[u8]) -> Result<&'q [u8]> {
        let value = self.context.parameter(name)?;
        self.parameter_bytes += value.len() + self.context.parameters.len();
        if self.parameter_bytes > PARAMETER_BYTES_MAX {
            return Err(error(format_args!(
                "a query uses at most {} MiB of parameters",
                PARAMETER_BYTES_MAX >> 20
            )));
        }
        Ok(value)
    }

    /// The word, or its value if the word names a parameter.
    fn resolve(&mut self, word: &'q [u8]) -> Result<&'q [u8]> {
        word.strip_prefix(b"$").map_or(Ok(word), |name| self.parameter(name))
    }

    fn nested(&mut self, parse: fn(&mut Self) -> Parsed) -> Parsed {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(error(format_args!("a query has at most {DEPTH_MAX} levels")));
        }
        parse(self).inspect(|_| self.depth -= 1)
    }

    /// The whole query, or the inside of parentheses.
    fn group(&mut self) -> Parsed {
        let start = self.text.len() - self.rest.len();
        let node = match self.context.dialect == 1 {
            true => self.intersection(|parser| parser.union(Self::factor))?,
            false => self.union(|parser| parser.intersection(Self::factor))?,
        };
        if self.eat("=>") {
            self.expect("[")?;
            self.nearest()?;
            let is_plain = |text: &[u8], bracket| {
                text.iter().all(|it| *it == bracket || it.is_ascii_whitespace())
            };
            if !is_plain(&self.text[..start], b'(') || !is_plain(self.rest, b')') {
                return Err(error(
                    "Syntax error: KNN must end the query, and apply to all of the query",
                ));
            }
        }
        Ok(node)
    }

    fn union(&mut self, parse: fn(&mut Self) -> Parsed) -> Parsed {
        let mut nodes = vec![parse(self)?];
        while self.peek() == Some(b'|') && self.eat("|") {
            nodes.push(parse(self)?);
        }
        Ok(join(nodes, Node::Or))
    }

    fn intersection(&mut self, parse: fn(&mut Self) -> Parsed) -> Parsed {
        let mut nodes = Vec::new();
        while !matches!(self.peek(), None | Some(b')' | b'|' | b'=')) {
            nodes.push(parse(self)?);
        }
        match nodes.is_empty() && !self.text.trim_ascii().is_empty() {
            true => self.syntax_error(),
            false => Ok(self.all_of(nodes)),
        }
    }

    fn all_of(&self, nodes: Vec<Option<Node>>) -> Option<Node> {
        let is_new = nodes.iter().flatten().count() > 1;
        let node = join(nodes, Node::And)?;
        Some(if is_new { node.with_closeness(|it| *it = self.context.closeness) } else { node })
    }

    fn factor(&mut self) -> Parsed {
        let mut node = match self.peek() {
            _ if self.eat("-") => self.nested(Self::factor)?.map(|node| Node::Not(Box::new(node))),
            _ if self.eat("~") => {
                self.nested(Self::factor)?.map(|node| Node::Optional(Box::new(node)))
            }
            _ if self.eat("(") => {
                self.nested(Self::group).and_then(|it| self.expect(")").map(|()| it))?
            }
            _ if self.eat("@") => self.nested(Self::field)?,
            _ if self.eat("ismissing(") => self.missing()?,
            Some(b'*') if !self.is_at_term() && self.eat("*") => Some(Node::All),
            _ => self.terms()?,
        };
        let mut weight = None;
        for (name, value) in self.attributes()? {
            match &*name.to_ascii_lowercase() {
                b"weight" => weight = Some(float_of(value, "$weight", 0.0..=1e9)?),
                b"slop" => {
                    let slop = (value != b"-1")
                        .then(|| count_of(value, "$slop", 0..=SLOP_MAX))
                        .transpose()?;
                    node = node.map(|node| node.with_closeness(|it| it.slop = slop));
                }
                b"inorder" => {
                    let is_ordered = Words(&[value]).choice(&[("true", true), ("false", false)]);
                    let is_ordered =
                        is_ordered.ok_or_else(|| error("$inorder takes true or false"))?;
                    node = node.map(|node| node.with_closeness(|it| it.is_ordered = is_ordered));
                }
                _ => self.vector_attribute(&name, value)?,
            }
        }
        Ok(node.map(|node| match weight {
            Some(weight) => Node::Weighted(weight, Box::new(node)),
            None => node,
        }))
    }

    /// `=>{$name: value; ...}`, if that follows.
    #[expect(clippy::type_complexity, reason = "names and values")]
    fn attributes(&mut self) -> Result<Vec<(Cow<'q, [u8]>, &'q [u8])>> {
        let (before, mut attributes) = (self.rest, Vec::new());
        if !(self.eat("=>") && self.eat("{")) {
            self.rest = before;
            return Ok(attributes);
        }
        while !self.eat("}") {
            self.expect("$")?;
            let name = self.word()?;
            self.expect(":")?;
            let Some(length) = self.rest.iter().position(|it| b";}".contains(it)) else {
                return self.syntax_error();
            };
            let value = self.rest.split_off(..length).unwrap_or_default();
            attributes.push((name, self.resolve(value.trim_ascii())?));
            self.eat(";");
        }
        Ok(attributes)
    }

    fn vector_attribute(&mut self, name: &[u8], value: &[u8]) -> Result<()> {
        match (&*name.to_ascii_lowercase(), &mut self.probe, &mut self.nearest) {
            (b"yield_distance_as" | b"as", Some(probe), _) => {
                (probe.name, probe.is_named) = (value.into(), true)
            }
            (b"ef_runtime", _, Some(nearest)) => {
                nearest.effort = Some(count_of(value, "EF_RUNTIME", 1..=EFFORT_MAX)?)
            }
            (b"hybrid_policy", _, Some(nearest)) => {
                nearest.is_exact = value.eq_ignore_ascii_case(b"ADHOC_BF")
            }
            // These attributes trade the result for speed.
            (b"epsilon" | b"batch_size" | b"shard_k_ratio", Some(_), _) => {
                float_of(value, &shown(name), 0.0..=f64::INFINITY)?;
            }
            _ => {
                return Err(not_built(format_args!(
                    "the attribute `{}` in this place",
                    shown(name)
                )));
            }
        }
        Ok(())
    }

    fn is_at_term(&mut self) -> bool {
        match (self.peek(), self.rest.get(1)) {
            (Some(b'*'), next) => next.is_some_and(|next| !is_separator(*next) || *next == b'$'),
            (first, _) => {
                first.is_some_and(|first| !is_separator(first) || b"\"%$".contains(&first))
            }
        }
    }

    /// One term. In dialect 1, all words in a row.
    fn terms(&mut self) -> Parsed {
        let mut nodes = vec![self.term()?];
        while self.context.dialect == 1 && self.is_at_term() && !self.rest.starts_with(b"\"") {
            nodes.push(self.term()?);
        }
        Ok(self.all_of(nodes))
    }

    fn term(&mut self) -> Parsed {
        let rules = self.schema.rules;
        let phrases = if self.eat("\"\"") || self.eat("''") {
            if !self.fields.iter().any(|at| self.schema.fields[*at].has(Flag::IndexEmpty)) {
                return Err(error(NEEDS_INDEXEMPTY));
            }
            vec![vec![Pattern::Exact(Vec::new())]]
        } else if self.eat("\"") {
            let mut words = Vec::new();
            rules.words(self.quoted(b'"')?, |word| words.push(word.text.to_vec()));
            vec![words.into_iter().filter(|word| self.is_kept(word)).map(Pattern::Exact).collect()]
        } else if self.eat("%") {
            let edits = 1 + usize::from(self.eat("%")) + usize::from(self.eat("%"));
            let chunk = self.word_or_parameter()?;
            self.expect(&"%".repeat(edits))?;
            self.phrases(&chunk, |word, _| Some(Pattern::Similar { word, edits, rules }))
        } else if let Some(glob) = self.glob()? {
            vec![vec![Pattern::of_glob(&rules.fold(glob))]]
        } else {
            let (chunk, [is_open_before, is_open_after]) =
                self.with_stars(Self::word_or_parameter)?;
            self.phrases(&chunk, |word, [is_first, is_last]| {
                match Pattern::of_word(word, [is_first && is_open_before, is_last && is_open_after])
                {
                    Pattern::Exact(word) if !self.is_kept(&word) => None,
                    Pattern::Exact(word) if !self.context.is_verbatim => {
                        let stem =
                            self.context.language.unwrap_or(self.schema.language).stem(&word);
                        Some(Pattern::Stemmed { stem: stem.unwrap_or_else(|| word.clone()), word })
                    }
                    pattern => Some(pattern),
                }
            })
        };
        self.text_fields += self.fields.len() * phrases.iter().map(Vec::len).sum::<usize>();
        if self.text_fields > TEXT_FIELDS_MAX {
            return Err(error("the query has too many words"));
        }
        let term = |words: Vec<Pattern>| {
            (!words.is_empty()).then(|| Node::Text(TextTerm { fields: self.fields.clone(), words }))
        };
        Ok(self.all_of(phrases.into_iter().map(term).collect()))
    }

    fn is_kept(&self, word: &[u8]) -> bool {
        self.context.keeps_stop_words || !self.schema.is_stop_word(word)
    }

    /// The words of a chunk. Joined words form an exact phrase, and each other word becomes a phrase of its own.
    /// `pattern` gets such a word, with whether the word is the first and the last of the chunk.
    fn phrases(
        &self,
        chunk: &[u8],
        pattern: impl Fn(Vec<u8>, [bool; 2]) -> Option<Pattern>,
    ) -> Vec<Vec<Pattern>> {
        let mut phrases = Vec::<Vec<Vec<u8>>>::new();
        self.schema.rules.split(chunk, &mut |word| match phrases
            .last_mut()
            .filter(|_| word.is_joined)
        {
            Some(phrase) => phrase.push(word.text.to_vec()),
            None => phrases.push(vec![word.text.to_vec()]),
        });
        // An empty parameter asks for the empty text.
        phrases.extend(chunk.is_empty().then(|| vec![Vec::new()]));
        let last = phrases.len().saturating_sub(1);
        let of_phrase = |(at, mut words): (usize, Vec<Vec<u8>>)| match words.len() {
            1 => Vec::from_iter(pattern(words.remove(0), [at == 0, at == last])),
            _ => words.into_iter().filter(|word| self.is_kept(word)).map(Pattern::Exact).collect(),
        };
        phrases.into_iter().enumerate().map(of_phrase).collect()
    }

    fn word_or_parameter(&mut self) -> Result<Cow<'q, [u8]>> {
        let (is_parameter, word) = (self.eat("$"), self.word()?);
        if is_parameter { self.parameter(&word).map(Cow::Borrowed) } else { Ok(word) }
    }

    /// The text up to the closing quote, with its backslashes.
    fn quoted(&mut self, quote: u8) -> Result<&'q [u8]> {
        let all = self.rest;
        take_until(&mut self.rest, |byte| byte == quote);
        let inside = &all[..all.len() - self.rest.len()];
        if self.rest.split_off_first().is_some() { Ok(inside) } else { self.syntax_error() }
    }

    /// `w'glob'`, if that follows.
    fn glob(&mut self) -> Result<Option<&'q [u8]>> {
        self.eat("w'").then(|| self.quoted(b'\'').and_then(|glob| self.resolve(glob))).transpose()
    }

    /// The word that `read` takes, and whether a `*` stands before and after that word.
    fn with_stars(
        &mut self,
        read: fn(&mut Self) -> Result<Cow<'q, [u8]>>,
    ) -> Result<(Cow<'q, [u8]>, [bool; 2])> {
        let (is_open_before, word) = (self.eat("*"), read(self)?);
        let is_open_after = self.rest.strip_prefix(b"*").map(|rest| self.rest = rest).is_some();
        Ok((word, [is_open_before, is_open_after]))
    }

    /// The position of a field in the schema.
    fn position(&self, name: &[u8]) -> Result<usize> {
        let position = self.schema.position(name);
        let offset = self.text.len() - self.rest.len();
        position.ok_or_else(|| {
            error(format_args!("Unknown field at offset {offset} near {}", shown(name)))
        })
    }

    fn missing(&mut self) -> Parsed {
        self.expect("@")?;
        let field = self.word().and_then(|name| self.position(&name))?;
        self.expect(")")?;
        if !self.schema.fields[field].has(Flag::IndexMissing) {
            return Err(error("'ismissing' requires defining the field with 'INDEXMISSING'"));
        }
        Ok(Some(Node::Missing(field)))
    }

    /// The rest of `@name...`.
    fn field(&mut self) -> Parsed {
        let mut names = vec![self.word()?];
        while self.eat("|") {
            self.eat("@");
            names.push(self.word()?);
        }
        if let Some(operator) =
            ["==", "!=", ">=", "<=", ">", "<"].into_iter().find(|it| self.eat(it))
        {
            return self.comparison(&names[0], operator).map(Some);
        }
        self.expect(":")?;
        let position = self.position(&names[0]);
        // Redis finds nothing in a field with NOINDEX, and in dialect 1 nothing in an unknown field.
        let is_unknown = position
            .as_ref()
            .map_or(self.context.dialect == 1, |at| self.schema.fields[*at].has(Flag::NoIndex));
        let bracket = ["{", "["].into_iter().find(|it| self.eat(it));
        match bracket {
            Some("{") if is_unknown => self.quoted(b'}').map(|_| Some(Node::NOTHING)),
            Some(_) if is_unknown => self.quoted(b']').map(|_| Some(Node::NOTHING)),
            Some("{") => self.tags(position?).map(Some),
            Some(_) => self.range(position?).map(Some),
            None => self.in_fields(&names),
        }
    }

    fn check_kind(&self, field: usize, wanted: &str) -> Result<()> {
        let field = &self.schema.fields[field];
        let (name, kind) = (shown(&field.name), field.kind.name());
        if kind == wanted {
            Ok(())
        } else {
            Err(error(format_args!("Expected a {wanted} field, but `{name}` is {kind}")))
        }
    }

    fn in_fields(&mut self, names: &[Cow<'_, [u8]>]) -> Parsed {
        let mut fields = Vec::new();
        for name in names {
            match self.position(name).and_then(|at| self.check_kind(at, "TEXT").map(|()| at)) {
                Ok(at) if self.fields.contains(&at) && !fields.contains(&at) => fields.push(at),
                Err(error) if self.context.dialect != 1 => return Err(error),
                _ => {}
            }
        }
        let outer = std::mem::replace(&mut self.fields, fields);
        let mut nodes = vec![self.factor()?];
        loop {
            let before = self.rest;
            if !(self.context.dialect == 1 && self.eat("|") && self.is_at_term()) {
                self.rest = before;
                break;
            }
            nodes.push(self.factor()?);
        }
        self.fields = outer;
        Ok(join(nodes, Node::Or))
    }

    /// The rest of `{a | b}`.
    fn tags(&mut self, field: usize) -> Result<Node> {
        self.check_kind(field, "TAG")?;
        let (definition, mut patterns) = (&self.schema.fields[field], Vec::new());
        let folded = |tag: &[u8]| match definition.has(Flag::CaseSensitive) {
            true => tag.to_vec(),
            false => text::lowercase(tag).into_owned(),
        };
        loop {
            let pattern = match self.glob()? {
                Some(glob) => Pattern::of_glob(&folded(glob)),
                None => self
                    .with_stars(Self::tag)
                    .map(|(tag, stars)| Pattern::of_word(folded(&tag), stars))?,
            };
            if matches!(&pattern, Pattern::Exact(tag) if tag.is_empty())
                && !definition.has(Flag::IndexEmpty)
            {
                return Err(error(NEEDS_INDEXEMPTY));
            }
            patterns.push(pattern);
            if !self.eat("|") {
                return self.expect("}").map(|()| Node::Tags { field, patterns });
            }
        }
    }

    fn tag(&mut self) -> Result<Cow<'q, [u8]>> {
        if let Some(quote) = ["\"", "'"].into_iter().find(|it| self.eat(it)) {
            return self
                .quoted(quote.as_bytes()[0])
                .map(|mut inside| take_until(&mut inside, |_| false));
        }
        self.rest = self.rest.trim_ascii_start();
        if self.rest.starts_with(b"$") {
            return self.word_or_parameter();
        }
        let tag = take_until(&mut self.rest, |byte| b"|}*".contains(&byte));
        // The index has trimmed its tags, too. A prefix may end with a space.
        match (tag.trim_ascii(), self.rest.first()) {
            ([], _) => self.syntax_error(),
            (_, Some(b'*')) => Ok(tag),
            (trimmed, _) => Ok(trimmed.to_vec().into()),
        }
    }

    /// The rest of `[...]`, as words.
    fn bracketed(&mut self) -> Result<Vec<&'q [u8]>> {
        let words = self.quoted(b']')?.split(|byte| byte.is_ascii_whitespace() || *byte == b',');
        Ok(words.filter(|word| !word.is_empty()).collect())
    }

    fn number(&mut self, word: &'q [u8]) -> Result<f64> {
        let (sign, text) = match word {
            [b'-', b'$', ..] => (-1.0, &word[1..]),
            [b'+', b'$', ..] => (1.0, &word[1..]),
            _ => (1.0, word),
        };
        let number = parse_double(self.resolve(text)?).map(|number| sign * number + 0.0);
        number.ok_or_else(|| {
            error(format_args!("Syntax error: expected a number near {}", shown(word)))
        })
    }

    fn bound(&mut self, word: &'q [u8]) -> Result<Bound<f64>> {
        match word.strip_prefix(b"(") {
            Some(word) => self.number(word).map(Bound::Excluded),
            None => self.number(word).map(Bound::Included),
        }
    }

    fn range(&mut self, field: usize) -> Result<Node> {
        match (self.schema.fields[field].kind, &*self.bracketed()?) {
            (FieldKind::Numeric, &[low, high] | &[low @ high]) => {
                Ok(Node::Range { field, low: self.bound(low)?, high: self.bound(high)? })
            }
            (FieldKind::Geo, &[longitude, latitude, radius, unit]) => {
                let center = [self.number(latitude)?, self.number(longitude)?];
                let (radius, unit) =
                    (self.number(radius)?, Words(&[self.resolve(unit)?]).choice(&UNITS));
                let is_valid = center[0].abs() <= 90.0 && center[1].abs() <= 180.0 && radius >= 0.0;
                let unit = unit.filter(|_| is_valid).ok_or_else(|| error("Invalid GeoFilter: expected longitude, latitude, radius, and m, km, mi or ft"))?;
                Ok(Node::Circle { field, center, meters: radius * unit })
            }
            (FieldKind::Vector(_), &[keyword, radius, vector])
                if keyword.eq_ignore_ascii_case(b"VECTOR_RANGE") =>
            {
                let radius = float_of(self.resolve(radius)?, "VECTOR_RANGE", 0.0..=f64::INFINITY)?;
                Ok(Node::Near { field, vector: self.set_probe(field, vector)?, radius })
            }
            _ => self.syntax_error(),
        }
    }

    /// The rest of `@name >= number`.
    fn comparison(&mut self, name: &[u8], operator: &str) -> Result<Node> {
        let field = self.position(name)?;
        self.check_kind(field, "NUMERIC")?;
        self.rest = self.rest.trim_ascii_start();
        let length =
            self.rest.iter().take_while(|it| !is_separator(**it) || b"+-.$".contains(it)).count();
        let word = self.rest.split_off(..length).unwrap_or_default();
        let number = self.number(word)?;
        let (at, beyond, open) =
            (Bound::Included(number), Bound::Excluded(number), Bound::Unbounded);
        let range = |low, high| Node::Range { field, low, high };
        Ok(match operator {
            "==" => range(at, at),
            "!=" => Node::Not(Box::new(range(at, at))),
            ">=" => range(at, open),
            "<=" => range(open, at),
            ">" => range(beyond, open),
            _ => range(open, beyond),
        })
    }

    /// Makes the vector in a parameter the probe of the query, and returns that vector.
    fn set_probe(&mut self, field: usize, parameter: &'q [u8]) -> Result<Box<[f32]>> {
        self.check_kind(field, "VECTOR")?;
        let Some(name) = parameter.strip_prefix(b"$") else { return self.syntax_error() };
        let probe = Probe::new(self.schema, field, self.parameter(name)?)?;
        let vector = probe.vector.clone();
        self.earlier_probes.extend(self.probe.replace(probe).filter(|earlier| earlier.is_named));
        if self.earlier_probes.len() >= DISTANCES_MAX {
            return Err(error(format_args!("a query names at most {DISTANCES_MAX} distances")));
        }
        Ok(vector)
    }

    /// The rest of `=>[KNN count @field $vector name value ...]`.
    fn nearest(&mut self) -> Result<()> {
        let words = self.bracketed()?;
        let &[keyword, count, [b'@', name @ ..], vector, ref options @ ..] = &*words else {
            return self.syntax_error();
        };
        let (options, []) = options.as_chunks() else { return self.syntax_error() };
        if !keyword.eq_ignore_ascii_case(b"KNN") || self.nearest.is_some() {
            return self.syntax_error();
        }
        let count = count_of(self.resolve(count)?, "KNN", 0..=ROWS_MAX)?;
        self.nearest = Some(Nearest { count, effort: None, is_exact: false });
        self.set_probe(self.position(&take_until(&mut &*name, |_| false))?, vector)?;
        for [name, value] in options {
            let value = self.resolve(value)?;
            self.vector_attribute(name, value)?;
        }
        self.attributes()?.iter().try_for_each(|(name, value)| self.vector_attribute(name, value))
    }
}
