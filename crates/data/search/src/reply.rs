//! Makes the client's reply of the parts of all shards. The standard edition has one part.

use base::{Slot, SlotSet};
use store::Graveyard;
use wire::resp::reply::{Protocol, ReplyWriter};

use crate::aggregate::Rows;
use crate::part::{Part, Row};
use crate::request::{Kind, Page, Request};
use crate::schema::Schema;
use crate::value::{Fields, Value, number_text};
use crate::{IsOver, Result, error, info};

impl Part {
    /// Whether the parts cover each slot exactly once, and agree about the slots of keys.
    pub fn fit(parts: &[Part]) -> bool {
        let (mut covered, mut count) = (SlotSet::default(), 0);
        for part in parts {
            let Some(slots) = &part.slots else { return parts.len() == 1 };
            covered.toggle(slots);
            count += slots.len();
        }
        let has_one_grouping = parts.iter().all(|part| part.grouping == parts[0].grouping);
        count == Slot::COUNT && covered.len() == count && has_one_grouping
    }
}

/// `checksum`: that of the definition. Writes the reply, unless the request wants a cursor. Then the rows for that cursor are returned.
pub fn finish(
    request: &Request<'_>,
    (name, checksum, schema): (&[u8], u64, &Schema),
    parts: Vec<Part>,
    (graveyard, is_over): (&Graveyard, IsOver<'_>),
    reply: &mut ReplyWriter<'_>,
) -> Result<Option<Rows>> {
    if parts.iter().any(|part| part.definition != checksum) {
        return Err(error(
            "the shards have different definitions of this index. Drop the index, and create the index again",
        ));
    }
    let mut total = parts.iter().fold(0, |sum: u64, part| sum.saturating_add(part.total));
    let nearest = parts.first().and_then(|part| part.nearest);
    let mut rows = graveyard.temporary(parts.into_iter().flat_map(|part| part.rows).collect());
    if let Some(count) = nearest {
        rows.sort_unstable_by(|a, b| a.distance.cmp(&b.distance).then_with(|| a.key.cmp(&b.key)));
        rows.truncate(count as usize);
        total = total.min(count);
    }
    match request.kind {
        Kind::Info => info::write(name, schema, total, &rows, reply),
        Kind::TagValues => {
            rows.sort_by(|a, b| a.key.cmp(&b.key));
            rows.dedup_by(|a, b| a.key == b.key);
            reply.set(rows.len());
            rows.iter().for_each(|row| reply.bulk(&row.key));
        }
        Kind::Search => {
            let Page { range, sort, .. } = &request.page;
            if sort.is_some() || nearest.is_none() {
                rows.sort_unstable_by(|a, b| a.compare(b, sort.map(|it| it.1)));
            }
            write_hits(
                &request.page,
                total,
                &rows[range.start.min(rows.len())..range.end.min(rows.len())],
                reply,
            );
        }
        Kind::Aggregate => {
            if nearest.is_none() {
                rows.sort_unstable_by(|a, b| a.key.cmp(&b.key));
            }
            let fields = rows.iter_mut().map(|row| std::mem::take(&mut row.fields)).collect();
            let mut rows = request.pipeline.run(graveyard.temporary(fields), total, is_over)?;
            if rows.cursor.is_some() {
                rows.rows.reverse();
                rows.bytes = rows.rows.iter().map(Fields::bytes).sum();
                return Ok(Some(rows));
            }
            write_rows(rows.total, &rows.rows, reply);
        }
    }
    Ok(None)
}

/// RESP2 has the total and then `width` elements for each result. RESP3 has a map.
fn write_results<T>(
    total: u64,
    results: &[T],
    width: usize,
    reply: &mut ReplyWriter<'_>,
    write: impl Fn(&T, &mut ReplyWriter<'_>),
) {
    if reply.protocol() == Protocol::Resp2 {
        reply.array(1 + width * results.len());
        reply.count(total as usize);
        return results.iter().for_each(|result| write(result, reply));
    }
    reply.map(5);
    reply.simple("attributes");
    reply.array(0);
    reply.simple("format");
    reply.simple("STRING");
    reply.simple("results");
    reply.array(results.len());
    for result in results {
        reply.map(width + 1);
        write(result, reply);
        reply.simple("values");
        reply.array(0);
    }
    reply.simple("total_results");
    reply.count(total as usize);
    reply.simple("warning");
    reply.array(0);
}

fn label(name: &str, reply: &mut ReplyWriter<'_>) {
    if reply.protocol() == Protocol::Resp3 {
        reply.simple(name);
    }
}

fn write_hits(page: &Page<'_>, total: u64, hits: &[Row], reply: &mut ReplyWriter<'_>) {
    let width = [true, page.shows_scores, page.shows_sort_keys, !page.has_no_content]
        .map(usize::from)
        .iter()
        .sum();
    write_results(total, hits, width, reply, |hit, reply| {
        label("id", reply);
        reply.bulk(&hit.key);
        if page.shows_scores {
            label("score", reply);
            reply.double_text(&base::number::format_double(hit.score));
        }
        if page.shows_sort_keys {
            label("sortkey", reply);
            match &hit.sort_key {
                Value::Number(number) => reply.bulk(&[b"#", &number_text(*number)[..]].concat()),
                Value::Text(text) => reply.bulk(&[b"$", &text[..]].concat()),
                Value::Null | Value::List(_) => reply.null(),
            }
        }
        if !page.has_no_content {
            label("extra_attributes", reply);
            hit.fields.write(reply);
        }
    });
}

pub(crate) fn write_rows(total: u64, rows: &[Fields], reply: &mut ReplyWriter<'_>) {
    write_results(total, rows, 1, reply, |row, reply| {
        label("extra_attributes", reply);
        row.write(reply);
    });
}
