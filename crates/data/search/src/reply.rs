//! Makes the client's reply of the parts of all shards. The standard edition has one part.

use std::sync::Arc;
use std::time::Duration;

use base::{Slot, SlotSet};
use catalog::routing::DEFINITIONS_DIFFER;
use store::Graveyard;
use wire::resp::reply::{Protocol, ReplyWriter};

use crate::aggregate::Grouped;
use crate::cursors::{self, Rest};
use crate::part::{Part, Row};
use crate::request::{Kind, Page, Peers, Request};
use crate::schema::Schema;
use crate::value::{Fields, Value, number_text};
use crate::{IsOver, Result, info};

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

/// All that a reply needs beside its request and its parts.
#[derive(Debug)]
pub struct Finisher {
    /// The own name of the index.
    pub name: Vec<u8>,
    /// Of the definition.
    pub checksum: u64,
    pub schema: Arc<Schema>,
    pub graveyard: Graveyard,
    /// Becomes the id of a new cursor.
    pub random: u64,
    /// The time that the command has taken so far.
    pub spent: Duration,
}

/// Writes the reply, except for a page of rows that a cursor holds. Returns what a cursor must keep.
pub fn finish(
    request: &Request<'_>,
    finisher: &Finisher,
    mut parts: Vec<Part>,
    is_over: IsOver<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Result<Option<Rest>> {
    let Finisher { name, checksum, schema, graveyard, .. } = finisher;
    if parts.iter().any(|part| part.definition != *checksum) {
        return Err(DEFINITIONS_DIFFER);
    }
    let grouped = Vec::from_iter(parts.iter_mut().filter_map(|part| part.groups.take()));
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
            let range = range.start.min(rows.len())..range.end.min(rows.len());
            if let Some(highlight) = &request.page.highlight {
                let filter = request.selection(schema, Peers::CURRENT)?.query.filter;
                highlight.apply((request, schema, &filter), &mut rows[range.clone()], is_over)?;
            }
            write_hits(&request.page, total, &rows[range], reply);
        }
        Kind::Hybrid => {
            request
                .hybrid
                .iter()
                .try_for_each(|hybrid| hybrid.fuse(schema, &request.pipeline, &mut rows))?;
            let total = rows.len() as u64;
            let rows = request.pipeline.run((&mut rows, grouped), total, (graveyard, is_over))?;
            write_fused(rows.total, &rows.rows, finisher.spent, reply);
        }
        Kind::Aggregate => {
            if nearest.is_none() {
                rows.sort_unstable_by(|a, b| a.key.cmp(&b.key));
            }
            return finish_steps(request, finisher, (&mut rows, grouped), total, is_over, reply);
        }
    }
    Ok(None)
}

fn finish_steps(
    request: &Request<'_>,
    finisher: &Finisher,
    (rows, grouped): (&mut [Row], Vec<Grouped>),
    total: u64,
    is_over: IsOver<'_>,
    reply: &mut ReplyWriter<'_>,
) -> Result<Option<Rest>> {
    let (pipeline, means) = (&request.pipeline, (&finisher.graveyard, is_over));
    let Some(options) = pipeline.cursor else {
        let rows = pipeline.run((rows, grouped), total, means)?;
        write_rows(rows.total, &rows.rows, reply);
        return Ok(None);
    };
    let id =
        pipeline.resumed.map_or_else(|| cursors::new_id(finisher.random), |resumed| resumed.id);
    // Each shard decides by itself whether it sends only one page. With all rows at hand, the cursor holds these rows.
    let is_position = pipeline.resumed.is_some() || (rows.len() as u64) < total;
    let Some(count) = pipeline.page_rows().filter(|_| is_position) else {
        return Ok(Some(Rest::of_rows(id, options, pipeline.run((rows, grouped), total, means)?)));
    };
    let after = (rows.len() > count).then(|| rows[count - 1].key.clone());
    let count = count.min(rows.len());
    let page = pipeline.run((&mut rows[..count], grouped), total, means)?;
    cursors::write_page(total, &page.rows, after.is_some().then_some(id), reply);
    Ok(match pipeline.resumed {
        Some(_) => Some(Rest::of_later_page(id, options, after)),
        None => after.map(|after| Rest::of_position(id, options, &request.words[1..], after)),
    })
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

fn write_fused(total: u64, rows: &[Fields], spent: Duration, reply: &mut ReplyWriter<'_>) {
    reply.map(4);
    reply.simple("total_results");
    reply.count(total as usize);
    reply.simple("results");
    reply.array(rows.len());
    rows.iter().for_each(|row| row.write(reply));
    reply.simple("warnings");
    reply.array(0);
    reply.simple("execution_time");
    reply.double_text(&base::number::format_double(spent.as_micros() as f64 / 1000.0));
}

pub(crate) fn write_rows(total: u64, rows: &[Fields], reply: &mut ReplyWriter<'_>) {
    write_results(total, rows, 1, reply, |row, reply| {
        label("extra_attributes", reply);
        row.write(reply);
    });
}
