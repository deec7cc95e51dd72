//! FT.INFO, with the entries of Redis in their order, because some clients read them by position. A statistic without a
//! counterpart here is 0.
//!
//! The first row of a shard's part has its figures, and each further row a document that has failed.

use wire::resp::reply::{Protocol, ReplyWriter};

use crate::indexes::{Resolved, Status};
use crate::part::{Part, Row};
use crate::schema::{EF_RUNTIME_MIN, Field, FieldKind, METRICS, NUMBER_TYPES, Schema};
use crate::text::{Language, TextRules};
use crate::value::{Fields, Value};

/// The failed documents that are named.
const FAILURES_SHOWN: usize = 10;
const GC_STATS: [&str; 7] = [
    "bytes_collected",
    "total_ms_run",
    "total_cycles",
    "average_cycle_time_ms",
    "last_run_time_ms",
    "gc_numeric_trees_missed",
    "gc_blocks_denied",
];
const MIB: f64 = (1 << 20) as f64;

impl Part {
    pub fn of_info(resolved: &Resolved<'_>, status: &Status, cursors: [usize; 2]) -> Part {
        let (index, (read, unread)) = (&status.index, status.build.unwrap_or_default());
        let (memory, (terms, records)) = (index.memory(), index.term_counts());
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
            ("inverted bytes", memory.inverted as f64),
            ("document bytes", memory.documents as f64),
            ("sort key bytes", memory.sort_keys as f64),
            ("key bytes", memory.keys as f64),
            ("ids", index.documents() as f64),
            ("terms", terms as f64),
            ("records", records as f64),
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

fn names_of(field: &Field) -> Vec<(&'static str, Item<'_>)> {
    vec![("identifier", Item::Text(&field.identifier)), ("attribute", Item::Text(&field.name))]
}

fn attribute(field: &Field) -> Item<'_> {
    let mut pairs = names_of(field);
    pairs.push(("type", text(field.kind.name())));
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
    let (count, mib) =
        (|name| Item::Count(sum(name) as usize), |name| Item::Float(sum(name) / MIB));
    let zeros = |names: &[&'static str]| {
        Item::Map(names.iter().map(|name| (*name, Item::Count(0))).collect())
    };
    let cursors = vec![
        ("global_idle", count("all cursors")),
        ("global_total", count("all cursors")),
        ("index_capacity", Item::Count(crate::cursors::CURSORS_MAX)),
        ("index_total", count("cursors")),
    ];
    let mut pairs = vec![
        ("index_name", Item::Text(name)),
        ("index_options", Item::List(schema.options.iter().copied().map(text).collect())),
        ("index_definition", Item::Map(definition)),
        ("attributes", Item::List(schema.fields.iter().map(attribute).collect())),
        ("num_docs", Item::Count(documents as usize)),
        ("max_doc_id", count("ids")),
        ("num_terms", count("terms")),
        ("num_records", count("records")),
        ("inverted_sz_mb", mib("inverted bytes")),
        ("vector_index_sz_mb", mib("vector bytes")),
        ("total_inverted_index_blocks", Item::Count(0)),
        ("offset_vectors_sz_mb", Item::Count(0)),
        ("doc_table_size_mb", mib("document bytes")),
        ("sortable_values_size_mb", mib("sort key bytes")),
        ("key_table_size_mb", mib("key bytes")),
        ("geoshapes_sz_mb", Item::Count(0)),
        ("records_per_doc_avg", Item::Float(sum("records") / sum("ids").max(1.0))),
        ("bytes_per_record_avg", Item::Float(sum("inverted bytes") / sum("records").max(1.0))),
        ("offsets_per_term_avg", Item::Count(0)),
        ("offset_bits_per_record_avg", Item::Count(0)),
        ("hash_indexing_failures", Item::Count(failures)),
        ("total_indexing_time", Item::Count(0)),
        ("indexing", Item::Count((unread > 0.0).into())),
        ("percent_indexed", Item::Float(1.0 - unread / (sum("read") + unread).max(1.0))),
        ("number_of_uses", Item::Count(0)),
        ("cleaning", Item::Count(0)),
        ("gc_stats", zeros(&GC_STATS)),
        ("cursor_stats", Item::Map(cursors)),
        ("dialect_stats", zeros(&["dialect_1", "dialect_2", "dialect_3", "dialect_4"])),
        ("Index Errors", Item::Map(errors)),
        (
            "field statistics",
            Item::List(schema.fields.iter().map(|it| Item::Map(names_of(it))).collect()),
        ),
        ("total_index_memory_sz_mb", Item::Float((sum("bytes") + sum("vector bytes")) / MIB)),
        ("vectors_outside_graph", count("unlinked")),
        ("text_rules", text(if schema.rules == TextRules::Unicode { "unicode" } else { "ascii" })),
        ("failed_documents", Item::List(failed.collect())),
    ];
    pairs.extend(schema.stop_words.as_ref().map(|words| ("stopwords_list", texts(words))));
    Item::Map(pairs).write(reply);
}
