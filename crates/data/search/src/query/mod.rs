//! A query, with its fields resolved and its parameters put in.

mod parse;

use std::ops::Bound;

use crate::index::space;
use crate::schema::{FieldKind, Schema};
use crate::text::TextRules;
use crate::value::Name;
use crate::{Result, error, shown};
pub(crate) use parse::{Context, parse};

#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) filter: Node,
    pub(crate) nearest: Option<Nearest>,
    /// The last vector of KNN or VECTOR_RANGE. Each hit gets its distance from this vector.
    pub(crate) probe: Option<Probe>,
    /// The vectors of earlier ranges whose distances have a name.
    pub(crate) earlier_probes: Vec<Probe>,
}

/// KNN, for the vector of the probe.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Nearest {
    pub(crate) count: usize,
    /// EF_RUNTIME.
    pub(crate) effort: Option<usize>,
    pub(crate) is_exact: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Probe {
    pub(crate) field: usize,
    pub(crate) vector: Box<[f32]>,
    /// The name of the distance in the reply.
    pub(crate) name: Name,
    /// The query has chosen the name.
    pub(crate) is_named: bool,
}

/// A field is its position in the schema.
#[derive(Debug)]
pub(crate) enum Node {
    All,
    And(Vec<Node>),
    /// Matches nothing if the list is empty.
    Or(Vec<Node>),
    Not(Box<Node>),
    /// Matches everything, and only adds to scores.
    Optional(Box<Node>),
    Weighted(f64, Box<Node>),
    /// An intersection whose text terms must stand close together.
    Close(Closeness, Vec<Node>),
    Text(TextTerm),
    Tags {
        field: usize,
        patterns: Vec<Pattern>,
    },
    Range {
        field: usize,
        low: Bound<f64>,
        high: Bound<f64>,
    },
    Circle {
        field: usize,
        center: [f64; 2],
        meters: f64,
    },
    Near {
        field: usize,
        vector: Box<[f32]>,
        radius: f64,
    },
    Missing(usize),
}

pub(crate) const SLOP_MAX: usize = i32::MAX as usize;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Closeness {
    /// The most other words between the terms.
    pub(crate) slop: Option<usize>,
    pub(crate) is_ordered: bool,
}

/// One word, or the words of a phrase, in any of the fields. Each such term has its own count for scores.
#[derive(Debug)]
pub(crate) struct TextTerm {
    pub(crate) fields: Vec<usize>,
    pub(crate) words: Vec<Pattern>,
}

#[derive(Clone, Debug)]
pub(crate) enum Pattern {
    Exact(Vec<u8>),
    /// The word, and all words with the same stem.
    Stemmed {
        word: Vec<u8>,
        stem: Vec<u8>,
    },
    Prefix(Vec<u8>),
    Glob(Vec<u8>),
    Similar {
        word: Vec<u8>,
        edits: usize,
        rules: TextRules,
    },
}

impl Query {
    pub(crate) fn probes(&self) -> impl Iterator<Item = &Probe> {
        self.earlier_probes.iter().chain(&self.probe)
    }
}

impl Probe {
    pub(crate) fn new(schema: &Schema, field: usize, vector: &[u8]) -> Result<Probe> {
        let definition = &schema.fields[field];
        let FieldKind::Vector(spec) = definition.kind else {
            let (name, kind) = (shown(&definition.name), definition.kind.name());
            return Err(error(format_args!("Expected a VECTOR field, but `{name}` is {kind}")));
        };
        let vector = space::of_bytes(&spec, vector);
        let vector = vector
            .map_err(|why| error(format_args!("Error parsing vector similarity query: {why}")))?;
        Ok(Probe {
            field,
            vector,
            name: [b"__", &definition.name[..], b"_score"].concat().into(),
            is_named: false,
        })
    }
}

fn escaped(word: &[u8], special: &[u8]) -> Vec<u8> {
    let escape = |byte: &u8| special.contains(byte).then_some(b'\\').into_iter().chain([*byte]);
    word.iter().flat_map(escape).collect()
}

impl Pattern {
    /// A glob of a query has no classes in brackets.
    fn of_glob(glob: &[u8]) -> Pattern {
        Pattern::Glob(escaped(glob, b"["))
    }

    /// `stars`: whether any text may stand before and after the word.
    fn of_word(word: Vec<u8>, stars: [bool; 2]) -> Pattern {
        match stars {
            [false, false] => Pattern::Exact(word),
            [false, true] => Pattern::Prefix(word),
            [true, is_open_after] => {
                let end: &[u8] = if is_open_after { b"*" } else { b"" };
                Pattern::Glob([b"*", &escaped(&word, b"*?[\\")[..], end].concat())
            }
        }
    }

    /// The beginning of all words that match.
    pub(crate) fn prefix(&self) -> &[u8] {
        match self {
            Pattern::Exact(word) | Pattern::Prefix(word) => word,
            Pattern::Glob(glob) => {
                glob.split(|byte| b"*?\\".contains(byte)).next().unwrap_or_default()
            }
            Pattern::Stemmed { .. } | Pattern::Similar { .. } => &[],
        }
    }

    /// Whether a word that begins with [`Pattern::prefix`] matches. Stems are found by a table instead.
    pub(crate) fn matches(&self, term: &[u8]) -> bool {
        match self {
            Pattern::Exact(word) | Pattern::Stemmed { word, .. } => word == term,
            Pattern::Prefix(_) => true,
            Pattern::Glob(glob) => base::glob::matches(glob, term, false),
            Pattern::Similar { word, edits, rules } => rules.is_similar(word, term, *edits),
        }
    }
}

impl Node {
    pub(crate) const NOTHING: Node = Node::Or(Vec::new());

    /// Changes how close the terms of an intersection must be. Any other node stays as it is.
    fn with_closeness(self, change: impl FnOnce(&mut Closeness)) -> Node {
        let (mut closeness, nodes) = match self {
            Node::And(nodes) => (Closeness::default(), nodes),
            Node::Close(closeness, nodes) => (closeness, nodes),
            other => return other,
        };
        change(&mut closeness);
        if closeness == Closeness::default() {
            Node::And(nodes)
        } else {
            Node::Close(closeness, nodes)
        }
    }

    /// The number of leading fields of the schema that contain all fields of this filter.
    pub(crate) fn fields_needed(&self) -> usize {
        match self {
            Node::All => 0,
            Node::And(nodes) | Node::Or(nodes) | Node::Close(_, nodes) => {
                nodes.iter().map(Node::fields_needed).max().unwrap_or(0)
            }
            Node::Not(node) | Node::Optional(node) | Node::Weighted(_, node) => {
                node.fields_needed()
            }
            Node::Text(term) => term.fields.iter().max().map_or(0, |field| field + 1),
            Node::Tags { field, .. }
            | Node::Range { field, .. }
            | Node::Circle { field, .. }
            | Node::Near { field, .. }
            | Node::Missing(field) => field + 1,
        }
    }

    /// The terms that add to scores, each with its weight.
    pub(crate) fn scored_terms(&self) -> Vec<(f64, &TextTerm)> {
        match self {
            Node::Text(term) => vec![(1.0, term)],
            Node::And(nodes) | Node::Or(nodes) | Node::Close(_, nodes) => {
                nodes.iter().flat_map(Node::scored_terms).collect()
            }
            Node::Optional(node) => node.scored_terms(),
            Node::Weighted(weight, node) => node
                .scored_terms()
                .into_iter()
                .map(|(inner, term)| (weight * inner, term))
                .collect(),
            _ => Vec::new(),
        }
    }
}
