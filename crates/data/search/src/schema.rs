//! The definition of an index, as FT.CREATE gives it.
//!
//! Invariant: a definition is stored as the words of its command. So every later version must parse what this version accepts.

use std::collections::BTreeSet;

use json::Path;
use wire::varint::{join_words, words};

use crate::aggregate::Expression;
use crate::text::{self, Language, TextRules};
use crate::words::Words;
use crate::{Result, error, not_built, shown};

const FIELDS_MAX: usize = 1024;
/// Lua passes about twice as many words, which the script for replicas of Redis needs.
const WORDS_MAX: usize = 4000;
const DEFINITION_BYTES_MAX: usize = 256 << 10;
const DIMENSIONS_MAX: usize = 32_768;
pub(crate) const EFFORT_MAX: usize = 100_000;
/// Libraries write the default of Redis, 10, into their schemas. With that effort a search misses a quarter of the neighbours.
pub(crate) const EF_RUNTIME_MIN: usize = 80;

/// The first word of a stored index says its rules. Redis and Pollux 0.5.0 take both spellings for the same command.
const CREATE_ASCII: &[u8] = b"FT.CREATE";
const CREATE_UNICODE: &[u8] = b"ft.create";

/// A stored definition.
#[derive(Debug)]
pub enum Definition<'d> {
    /// The words after the name.
    Index(Vec<&'d [u8]>, TextRules),
    /// The name of an index.
    Alias(&'d [u8]),
}

impl<'d> Definition<'d> {
    pub fn decode(bytes: &'d [u8]) -> Definition<'d> {
        let is_unicode = words(bytes).next() == Some(CREATE_UNICODE);
        let rules = if is_unicode { TextRules::Unicode } else { TextRules::Ascii };
        let index = || Definition::Index(words(bytes).skip(2).collect(), rules);
        Definition::alias_target(bytes).map_or_else(index, Definition::Alias)
    }

    /// The index that a stored alias stands for.
    pub fn alias_target(bytes: &'d [u8]) -> Option<&'d [u8]> {
        words(bytes).next().filter(|command| *command == b"FT.ALIASADD").and(words(bytes).nth(2))
    }

    /// Checks the definition, and returns the bytes for the store.
    pub fn encode(&self, name: &[u8]) -> Result<Vec<u8>> {
        if name.is_empty() || name.contains(&0) {
            return Err(error("the name of an index must not be empty, or have a zero byte"));
        }
        let (command, rest): (&[u8], _) = match self {
            Definition::Index(words, TextRules::Ascii) => (CREATE_ASCII, words.as_slice()),
            Definition::Index(words, TextRules::Unicode) => (CREATE_UNICODE, words.as_slice()),
            Definition::Alias(index) => (b"FT.ALIASADD", std::slice::from_ref(index)),
        };
        let bytes = name.len() + rest.iter().map(|word| word.len()).sum::<usize>();
        if rest.len() > WORDS_MAX || bytes > DEFINITION_BYTES_MAX {
            let kib = DEFINITION_BYTES_MAX >> 10;
            return Err(error(format_args!(
                "a definition has at most {WORDS_MAX} words and {kib} KiB"
            )));
        }
        if let Definition::Index(words, rules) = self {
            Schema::parse(words, *rules)?;
        }
        Ok(join_words([command, name].into_iter().chain(rest.iter().copied())))
    }
}

#[derive(Clone, PartialEq, Debug)]
pub struct Schema {
    pub is_json: bool,
    /// At least one, which may be empty.
    pub prefixes: Vec<Vec<u8>>,
    /// The factor of all scores.
    pub(crate) score: f64,
    pub(crate) rules: TextRules,
    pub(crate) language: Language,
    /// An expression that a document must satisfy.
    pub(crate) filter: Option<Vec<u8>>,
    /// `None`: the default words.
    pub(crate) stop_words: Option<BTreeSet<Vec<u8>>>,
    /// FT.CREATE options that only save memory in Redis.
    pub(crate) options: Vec<&'static str>,
    pub(crate) fields: Vec<Field>,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Field {
    /// The field of a hash, or a JSON path.
    pub(crate) identifier: Vec<u8>,
    /// The name in queries.
    pub(crate) name: Vec<u8>,
    pub(crate) kind: FieldKind,
    flags: Vec<Flag>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum FieldKind {
    Tag { separator: Option<u8> },
    Text { weight: f64 },
    Numeric,
    Geo,
    Vector(VectorSpec),
}

/// In the order of FT.INFO.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Flag {
    CaseSensitive,
    Sortable,
    Unnormalized,
    NoStem,
    NoIndex,
    SuffixTrie,
    IndexEmpty,
    IndexMissing,
}

const FLAGS: [(&str, Flag); 8] = [
    ("CASESENSITIVE", Flag::CaseSensitive),
    ("SORTABLE", Flag::Sortable),
    ("UNF", Flag::Unnormalized),
    ("NOSTEM", Flag::NoStem),
    ("NOINDEX", Flag::NoIndex),
    ("WITHSUFFIXTRIE", Flag::SuffixTrie),
    ("INDEXEMPTY", Flag::IndexEmpty),
    ("INDEXMISSING", Flag::IndexMissing),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct VectorSpec {
    pub(crate) dimensions: usize,
    pub(crate) number: NumberType,
    pub(crate) metric: Metric,
    /// `None`: FLAT.
    pub(crate) graph: Option<GraphSpec>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct GraphSpec {
    pub(crate) m: usize,
    pub(crate) ef_construction: usize,
    pub(crate) ef_runtime: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NumberType {
    Float32,
    Float64,
    Float16,
    BrainFloat16,
    Int8,
    Uint8,
}

pub(crate) const NUMBER_TYPES: [(&str, NumberType); 6] = [
    ("FLOAT32", NumberType::Float32),
    ("FLOAT64", NumberType::Float64),
    ("FLOAT16", NumberType::Float16),
    ("BFLOAT16", NumberType::BrainFloat16),
    ("INT8", NumberType::Int8),
    ("UINT8", NumberType::Uint8),
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Metric {
    L2,
    InnerProduct,
    Cosine,
}

pub(crate) const METRICS: [(&str, Metric); 3] =
    [("L2", Metric::L2), ("IP", Metric::InnerProduct), ("COSINE", Metric::Cosine)];

impl Schema {
    /// `words` follow the name of the index.
    pub fn parse(words: &[&[u8]], rules: TextRules) -> Result<Schema> {
        let mut words = Words(words);
        let (prefixes, filter, stop_words, options, fields) = Default::default();
        let (is_json, score, language) = (false, 1.0, Language::ENGLISH);
        let mut schema = Schema {
            is_json,
            prefixes,
            score,
            rules,
            language,
            filter,
            stop_words,
            options,
            fields,
        };
        while !words.eat("SCHEMA") {
            schema.parse_option(&mut words)?;
        }
        if rules == TextRules::Ascii && (schema.language != language || schema.filter.is_some()) {
            return Err(error(
                "LANGUAGE and FILTER need Pollux 0.6.0 in all processes. Finish the open upgrade first",
            ));
        }
        if schema.prefixes.is_empty() {
            schema.prefixes.push(Vec::new());
        }
        while !words.is_empty() {
            let field = Field::parse(&mut words, schema.is_json)?;
            if schema.position(&field.name).is_some() {
                return Err(error(format_args!(
                    "Duplicate field in schema - {}",
                    shown(&field.name)
                )));
            }
            schema.fields.push(field);
        }
        if !(1..=FIELDS_MAX).contains(&schema.fields.len()) {
            return Err(error(format_args!("a schema has 1 to {FIELDS_MAX} fields")));
        }
        Ok(schema)
    }

    fn parse_option(&mut self, words: &mut Words<'_, '_>) -> Result<()> {
        const SAVINGS: [&str; 5] = ["NOOFFSETS", "NOHL", "NOFIELDS", "NOFREQS", "MAXTEXTFIELDS"];
        words.refuse(
            "LANGUAGE_FIELD SCORE_FIELD PAYLOAD_FIELD TEMPORARY SKIPINITIALSCAN INDEXALL",
        )?;
        if words.eat("ON") {
            let is_json = words.choice(&[("HASH", false), ("JSON", true)]);
            self.is_json = is_json.ok_or_else(|| error("ON takes HASH or JSON"))?;
        } else if words.eat("PREFIX") {
            self.prefixes.extend(words.list("PREFIX")?.iter().map(|prefix| prefix.to_vec()));
        } else if words.eat("SCORE") {
            self.score = words.float("SCORE", 0.0..=1.0)?;
        } else if words.eat("STOPWORDS") {
            let list = words.list("STOPWORDS")?;
            self.stop_words = Some(list.iter().map(|word| self.rules.fold(word)).collect());
        } else if words.eat("LANGUAGE") {
            self.language = Language::parse(words)?;
        } else if words.eat("FILTER") {
            let filter = words.word("FILTER")?;
            self.filter = Expression::parse(filter).map(|_| Some(filter.to_vec()))?;
        } else if let Some(option) = SAVINGS.into_iter().find(|it| words.eat(it)) {
            self.options.push(option);
        } else if words.is_empty() {
            return Err(error("No schema found"));
        } else {
            return words.unknown();
        }
        Ok(())
    }

    /// Whether this schema is `older` with further fields, as FT.ALTER makes it.
    pub(crate) fn extends(&self, older: &Schema) -> bool {
        let without_fields = |schema: &Schema| Schema { fields: Vec::new(), ..schema.clone() };
        let Some(added) = self.fields.strip_prefix(&older.fields[..]) else { return false };
        // A new name may give the filter another meaning.
        let filtered = self.filter().map(|filter| filter.properties()).unwrap_or_default();
        without_fields(self) == without_fields(older)
            && added.iter().all(|it| !filtered.contains(&&it.name[..]))
    }

    pub(crate) fn filter(&self) -> Option<Expression<'_>> {
        self.filter
            .as_ref()
            .map(|text| Expression::parse(text).expect("the schema has parsed its filter"))
    }

    pub fn field_count(&self) -> usize {
        self.fields.len()
    }

    pub(crate) fn position(&self, name: &[u8]) -> Option<usize> {
        self.fields.iter().position(|field| field.name == name)
    }

    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    pub(crate) fn is_stop_word(&self, word: &[u8]) -> bool {
        self.stop_words.as_ref().map_or_else(|| text::is_stop_word(word), |own| own.contains(word))
    }
}

impl Field {
    fn parse(words: &mut Words<'_, '_>, is_json: bool) -> Result<Field> {
        let identifier = words.word("SCHEMA")?;
        let name = if words.eat("AS") { words.word("AS")? } else { identifier };
        if is_json {
            Path::parse(identifier).map_err(error)?;
        }
        words.refuse("GEOSHAPE")?;
        let plain_kinds = [
            ("TAG", FieldKind::Tag { separator: (!is_json).then_some(b',') }),
            ("TEXT", FieldKind::Text { weight: 1.0 }),
            ("NUMERIC", FieldKind::Numeric),
            ("GEO", FieldKind::Geo),
        ];
        let mut kind = match words.choice(&plain_kinds) {
            Some(kind) => kind,
            None if words.eat("VECTOR") => FieldKind::Vector(VectorSpec::parse(words)?),
            None => {
                return Err(error(format_args!("Invalid field type for field `{}`", shown(name))));
            }
        };
        let mut flags = Vec::new();
        loop {
            match &mut kind {
                FieldKind::Text { .. } if words.eat("PHONETIC") => {
                    return Err(not_built("PHONETIC"));
                }
                FieldKind::Text { weight } if words.eat("WEIGHT") => {
                    *weight = words.float("WEIGHT", 0.0..=1e9)?
                }
                FieldKind::Tag { separator } if words.eat("SEPARATOR") => {
                    match words.word("SEPARATOR")? {
                        [byte] => *separator = Some(*byte),
                        [] => *separator = None,
                        _ => return Err(error("Tag separator must be a single character")),
                    }
                }
                _ => match words.choice(&FLAGS) {
                    Some(flag) => flags.push(flag),
                    None => break,
                },
            }
        }
        flags.sort_unstable();
        flags.dedup();
        Ok(Field { identifier: identifier.to_vec(), name: name.to_vec(), kind, flags })
    }

    pub(crate) fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    pub(crate) fn flag_names(&self) -> impl ExactSizeIterator<Item = &'static str> {
        self.flags.iter().map(|flag| FLAGS[*flag as usize].0)
    }
}

impl FieldKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            FieldKind::Tag { .. } => "TAG",
            FieldKind::Text { .. } => "TEXT",
            FieldKind::Numeric => "NUMERIC",
            FieldKind::Geo => "GEO",
            FieldKind::Vector(_) => "VECTOR",
        }
    }
}

impl VectorSpec {
    fn parse(words: &mut Words<'_, '_>) -> Result<VectorSpec> {
        words.refuse("SVS-VAMANA")?;
        let has_graph = words.choice(&[("FLAT", false), ("HNSW", true)]);
        let has_graph = has_graph.ok_or_else(|| error("VECTOR takes FLAT or HNSW"))?;
        let mut words = Words(words.list("VECTOR")?);
        let mut graph = GraphSpec { m: 16, ef_construction: 200, ef_runtime: EF_RUNTIME_MIN };
        let (mut dimensions, mut number, mut metric) = (None, None, None);
        while !words.is_empty() {
            if words.eat("TYPE") {
                number = Some(words.choice(&NUMBER_TYPES).map_or_else(|| words.unknown(), Ok)?);
            } else if words.eat("DISTANCE_METRIC") {
                metric = Some(words.choice(&METRICS).map_or_else(|| words.unknown(), Ok)?);
            } else if words.eat("DIM") {
                dimensions = Some(words.count("DIM", 1..=DIMENSIONS_MAX)?);
            } else if has_graph && words.eat("M") {
                graph.m = words.count("M", 1..=512)?.max(2);
            } else if has_graph && words.eat("EF_CONSTRUCTION") {
                graph.ef_construction = words.count("EF_CONSTRUCTION", 1..=4096)?;
            } else if has_graph && words.eat("EF_RUNTIME") {
                graph.ef_runtime = words.count("EF_RUNTIME", 1..=EFFORT_MAX)?.max(EF_RUNTIME_MIN);
            } else if let Some(option) =
                ["EPSILON", "INITIAL_CAP", "BLOCK_SIZE"].into_iter().find(|it| words.eat(it))
            {
                // A range is searched exactly, and memory grows vector by vector.
                words.float(option, 0.0..=f64::INFINITY)?;
            } else {
                return words.unknown();
            }
        }
        let missing = || error("VECTOR needs TYPE, DIM and DISTANCE_METRIC");
        let ((dimensions, number), metric) =
            dimensions.zip(number).zip(metric).ok_or_else(missing)?;
        Ok(VectorSpec { dimensions, number, metric, graph: has_graph.then_some(graph) })
    }
}
