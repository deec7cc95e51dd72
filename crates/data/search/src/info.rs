//! FT.INFO. The first row of a shard's part has its figures, and each further row a document that has failed.

use wire::resp::reply::{Protocol, ReplyWriter};

use crate::indexes::{Resolved, Status};
use crate::part::{Part, Row};
use crate::schema::{EF_RUNTIME_MIN, Field, FieldKind, METRICS, NUMBER_TYPES, Schema};
use crate::text::{Language, TextRules};
use crate::value::{Fields, Value};

/// The failed documents that are named.
const FAILURES_SHOWN: usize = 10;
const MIB: f64 = (1 << 20) as f64;

impl Part {
    pub fn of_info(resolved: &Resolved<'_>, status: &Status, cursors: [usize; 2]) -> Part {
        let (index, (read, unread)) = (&status.index, status.build.unwrap_or_default());
        let memory = index.memory();
        let (others, vectors) = (memory.total() - memory.vectors, memory.vectors);
        let figures = [
            ("failures", index.failure_count() as f64),
            ("read", read as f64),
            ("unread", unread as f64),
            ("all cursors", cursors[0] as f64),
            ("cursors", cursors[1] as f64),
            ("unlinked", index.unlinked() as f64),
            ("bytes", others as f64),
            ("vector bytes", vectors as f64),
        ];
        let fields = Fields(
            figures.map(|(name, figure)| (name.as_bytes().into(), Value::Number(figure))).into(),
        );
        let failures = index.failures().take(FAILURES_SHOWN).map(|(key, reason)| Row {
            key: key.to_vec(),
            sort_key: Value::Text(reason.into()),
            ..Row::default()
        });
        let rows = [Row { fields, ..Row::default() }].into_iter().chain(failures).collect();
        Part { total: index.len(), rows, ..Part::empty(resolved, index) }
    }
}

/// A value of the reply.
enum Item<'i> {
    Text(&'i [u8]),
    Count(usize),
    Float(f64),
    List(Vec<Item<'i>>),
    Map(Vec<(&'static str, Item<'i>)>),
    /// A map. Its flags are a list in RESP3, and follow the pairs in RESP2.
    Attribute(Vec<(&'static str, Item<'i>)>, Vec<Item<'i>>),
}

fn text(text: &str) -> Item<'_> {
    Item::Text(text.as_bytes())
}

fn texts<'i>(all: impl IntoIterator<Item = &'i Vec<u8>>) -> Item<'i> {
    Item::List(all.into_iter().map(|it| Item::Text(it)).collect())
}

impl Item<'_> {
    fn write(self, reply: &mut ReplyWriter<'_>) {
        let write_pairs = |pairs: Vec<(&str, Item<'_>)>, reply: &mut ReplyWriter<'_>| {
            for (name, item) in pairs {
                reply.simple(name);
                item.write(reply);
            }
        };
        match self {
            Item::Text(text) => reply.bulk(text),
            Item::Count(count) => reply.count(count),
            Item::Float(float) => reply.double_text(&base::number::format_double(float)),
            Item::List(items) => {
                reply.array(items.len());
                items.into_iter().for_each(|item| item.write(reply));
            }
            Item::Map(pairs) => {
                reply.map(pairs.len());
                write_pairs(pairs, reply);
            }
            Item::Attribute(mut pairs, flags) if reply.protocol() == Protocol::Resp3 => {
                pairs.push(("flags", Item::List(flags)));
                Item::Map(pairs).write(reply);
            }
            Item::Attribute(pairs, flags) => {
                reply.array(2 * pairs.len() + flags.len());
                write_pairs(pairs, reply);
                flags.into_iter().for_each(|flag| flag.write(reply));
            }
        }
    }
}

fn attribute(field: &Field) -> Item<'_> {
    let mut pairs = vec![
        ("identifier", Item::Text(&field.identifier)),
        ("attribute", Item::Text(&field.name)),
        ("type", text(field.kind.name())),
    ];
    match &field.kind {
        FieldKind::Text { weight } => pairs.push(("WEIGHT", Item::Float(*weight))),
        FieldKind::Tag { separator } => pairs.push(("SEPARATOR", Item::Text(separator.as_slice()))),
        FieldKind::Numeric | FieldKind::Geo => {}
        FieldKind::Vector(spec) => {
            pairs.extend([
                ("algorithm", text(if spec.graph.is_some() { "HNSW" } else { "FLAT" })),
                ("data_type", text(NUMBER_TYPES[spec.number as usize].0)),
                ("dim", Item::Count(spec.dimensions)),
                ("distance_metric", text(METRICS[spec.metric as usize].0)),
            ]);
            if let Some(graph) = spec.graph {
                pairs.extend([
                    ("M", Item::Count(graph.m)),
                    ("ef_construction", Item::Count(graph.ef_construction)),
                ]);
                // A lower effort was raised, and libraries compare the reply with their own schema.
                let is_own = graph.ef_runtime > EF_RUNTIME_MIN;
                pairs.extend(is_own.then_some(("ef_runtime", Item::Count(graph.ef_runtime))));
            }
        }
    }
    Item::Attribute(pairs, field.flag_names().map(text).collect())
}

pub(crate) fn write(
    name: &[u8],
    schema: &Schema,
    documents: u64,
    rows: &[Row],
    reply: &mut ReplyWriter<'_>,
) {
    let sum = |name: &str| {
        rows.iter().filter_map(|row| row.fields.get(name.as_bytes()).as_number()).sum::<f64>() + 0.0
    };
    let mut failed = Vec::from_iter(rows.iter().filter_map(|row| match &row.sort_key {
        Value::Text(reason) => Some((&row.key[..], &reason[..])),
        _ => None,
    }));
    failed.sort_unstable();
    failed.truncate(FAILURES_SHOWN);
    let (key, reason) = failed.first().copied().unwrap_or((b"N/A", b"N/A"));
    let (failures, unread) = (sum("failures") as usize, sum("unread"));
    let mut definition = vec![
        ("key_type", text(if schema.is_json { "JSON" } else { "HASH" })),
        ("prefixes", texts(&schema.prefixes)),
    ];
    definition.extend(schema.filter.as_ref().map(|filter| ("filter", Item::Text(filter))));
    let language = Some(schema.language).filter(|language| *language != Language::ENGLISH);
    definition.extend(language.map(|language| ("default_language", text(language.name))));
    definition.push(("default_score", Item::Float(schema.score)));
    let errors = vec![
        ("indexing failures", Item::Count(failures)),
        ("last indexing error", Item::Text(reason)),
        ("last indexing error key", Item::Text(key)),
    ];
    let failed = failed
        .into_iter()
        .map(|(key, reason)| Item::List(vec![Item::Text(key), Item::Text(reason)]));
    let mut pairs = vec![
        ("index_name", Item::Text(name)),
        ("index_options", Item::List(schema.options.iter().copied().map(text).collect())),
        ("index_definition", Item::Map(definition)),
        ("attributes", Item::List(schema.fields.iter().map(attribute).collect())),
        ("num_docs", Item::Count(documents as usize)),
        ("total_index_memory_sz_mb", Item::Float((sum("bytes") + sum("vector bytes")) / MIB)),
        ("vector_index_sz_mb", Item::Float(sum("vector bytes") / MIB)),
        ("hash_indexing_failures", Item::Count(failures)),
        ("indexing", Item::Count((unread > 0.0).into())),
        ("percent_indexed", Item::Float(1.0 - unread / (sum("read") + unread).max(1.0))),
        ("vectors_outside_graph", Item::Count(sum("unlinked") as usize)),
        ("Index Errors", Item::Map(errors)),
        ("text_rules", text(if schema.rules == TextRules::Unicode { "unicode" } else { "ascii" })),
        ("failed_documents", Item::List(failed.collect())),
    ];
    pairs.extend(schema.stop_words.as_ref().map(|words| ("stopwords_list", texts(words))));
    Item::Map(pairs).write(reply);
}
