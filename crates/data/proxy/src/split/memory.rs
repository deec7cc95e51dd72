//! MEMORY STATS of all shards: sums, and ratios of sums.

use base::number::format_double;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::raw::{Piece, Raw, UNEXPECTED};

/// A field of the reply.
#[derive(Clone, PartialEq, Debug)]
enum Value<'a> {
    Count(i64),
    /// As the first shard says it: kept where sums do not tell it.
    Ratio(&'a [u8]),
    /// What a database needs beside its keys.
    Database(Vec<(&'a [u8], i64)>),
}

pub(super) fn write(replies: &[Vec<u8>], reply: &mut ReplyWriter<'_>) -> Result<(), ErrorReply> {
    let mut fields: Vec<(&[u8], Value<'_>)> = Vec::new();
    for bytes in replies {
        let mut raw = Raw(bytes);
        for _ in 0..raw.group()? / 2 {
            let (name, value) = (raw.text()?, read(&mut raw)?);
            match fields.iter_mut().find(|(known, _)| *known == name) {
                Some((_, total)) => add(total, value),
                None => fields.push((name, value)),
            }
        }
    }
    reply.map(fields.len());
    for (name, value) in &fields {
        reply.bulk(name);
        match value {
            Value::Count(_) if *name == b"keys.bytes-per-key" => {
                let keys = count(&fields, "keys.count").max(1);
                reply.integer(count(&fields, "dataset.bytes") / keys);
            }
            Value::Count(number) => reply.integer(*number),
            Value::Ratio(first) => match ratio(&fields, name) {
                Some(ratio) => reply.double_text(&format_double(ratio)),
                None => reply.double_text(first),
            },
            Value::Database(counts) => {
                reply.map(counts.len());
                for (name, number) in counts {
                    reply.bulk(name);
                    reply.integer(*number);
                }
            }
        }
    }
    Ok(())
}

fn read<'a>(raw: &mut Raw<'a>) -> Result<Value<'a>, ErrorReply> {
    Ok(match raw.piece()? {
        Piece::Integer(number) => Value::Count(number),
        Piece::Text(text) => Value::Ratio(text),
        Piece::Group(words) => {
            let mut counts = Vec::new();
            for _ in 0..words / 2 {
                counts.push((raw.text()?, raw.integer()?));
            }
            Value::Database(counts)
        }
        Piece::Null => return Err(UNEXPECTED),
    })
}

fn add<'a>(total: &mut Value<'a>, value: Value<'a>) {
    match (total, value) {
        (Value::Count(total), Value::Count(number)) => *total = total.saturating_add(number),
        (Value::Database(totals), Value::Database(counts)) => {
            for (total, (_, number)) in totals.iter_mut().zip(counts) {
                total.1 = total.1.saturating_add(number);
            }
        }
        _ => {}
    }
}

fn count(fields: &[(&[u8], Value<'_>)], name: &str) -> i64 {
    let found = fields.iter().find(|(known, _)| *known == name.as_bytes());
    match found {
        Some((_, Value::Count(number))) => *number,
        _ => 0,
    }
}

/// `None`: sums do not tell it.
fn ratio(fields: &[(&[u8], Value<'_>)], name: &[u8]) -> Option<f64> {
    let count = |name| count(fields, name);
    let used = count("total.allocated");
    let (part, whole) = match name {
        b"dataset.percentage" => (100 * count("dataset.bytes"), used - count("startup.allocated")),
        b"peak.percentage" => (100 * used, count("peak.allocated")),
        b"allocator-fragmentation.ratio" => {
            (count("allocator.active"), count("allocator.allocated"))
        }
        b"allocator-rss.ratio" => (count("allocator.resident"), count("allocator.active")),
        b"fragmentation" => (count("allocator.resident"), used),
        _ => return None,
    };
    Some(part as f64 / whole.max(1) as f64)
}
