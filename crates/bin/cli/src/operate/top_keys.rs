//! `pollux instance hotkeys` and `pollux instance bigkeys`.

use anyhow::Result;
use api::{BigKey, BigKeys, HotKey, HotKeys};
use base::text::size;
use base::{NodeId, ShardId};
use comfy_table::Table;

use super::connection::connect;
use crate::args;
use crate::out::{align_right, or_dash, show, table, trimmed};

pub(super) async fn hot(args: &args::TopKeys) -> Result<()> {
    let keys = connect(&args.at)?.hot_keys(&args.name, args.limit).await?;
    show(args.at.json, &keys, hot_text(&keys));
    Ok(())
}

pub(super) async fn big(args: &args::TopKeys) -> Result<()> {
    let keys = connect(&args.at)?.big_keys(&args.name, args.limit).await?;
    show(args.at.json, &keys, big_text(&keys));
    Ok(())
}

fn hot_text(keys: &HotKeys) -> String {
    let table = |keys: &[HotKey]| {
        let mut table = table(&["OPS/S", "BYTES/S", "SHARD", "SLOT", "DB", "KEY"]);
        align_right(&mut table, &[0, 1, 3, 4]);
        for key in keys {
            table.add_row([
                rate_text(key.ops_per_second),
                size(key.bytes_per_second),
                shard_text(key.shard),
                key.slot.to_string(),
                key.db.to_string(),
                key.key.clone(),
            ]);
        }
        table
    };
    let lists = [("commands", table(&keys.by_ops)), ("bytes moved", table(&keys.by_bytes))];
    text(lists, keys.by_ops.is_empty(), "no key was used in the last seconds", &keys.silent)
}

fn big_text(keys: &BigKeys) -> String {
    let table = |keys: &[BigKey]| {
        let mut table = table(&["MEMORY", "ELEMENTS", "TYPE", "SHARD", "SLOT", "DB", "KEY"]);
        align_right(&mut table, &[0, 1, 4, 5]);
        for key in keys {
            table.add_row([
                size(key.memory_bytes as f64),
                or_dash((key.elements > 0).then(|| key.elements.to_string())),
                key.kind.clone(),
                shard_text(key.shard),
                key.slot.to_string(),
                key.db.to_string(),
                key.key.clone(),
            ]);
        }
        table
    };
    let lists = [("memory", table(&keys.by_memory)), ("elements", table(&keys.by_elements))];
    text(lists, keys.by_memory.is_empty(), "there are no keys", &keys.silent)
}

/// Two lists with their titles, or why there are none; and who has not answered.
fn text(lists: [(&str, Table); 2], is_empty: bool, nothing: &str, silent: &[NodeId]) -> String {
    let mut parts: Vec<String> = match is_empty {
        true => vec![nothing.to_owned()],
        false => lists.map(|(title, table)| format!("by {title}\n{}", trimmed(&table))).into(),
    };
    if !silent.is_empty() {
        let nodes: Vec<String> = silent.iter().map(ToString::to_string).collect();
        parts.push(format!("no answer from {}", nodes.join(", ")));
    }
    parts.join("\n\n")
}

fn shard_text(shard: Option<ShardId>) -> String {
    or_dash(shard.map(|shard| shard.to_string()))
}

pub(super) fn rate_text(rate: f64) -> String {
    if rate < 100.0 { format!("{rate:.1}") } else { format!("{rate:.0}") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn hot_keys_are_shown_with_their_place() {
        let key = json!({"key": r"user:\x00 1", "db": 2, "shard": "shard-1", "slot": 77,
                         "ops_per_second": 1234.4, "bytes_per_second": 2_097_152.0});
        let keys = json!({"by_ops": [key], "by_bytes": [key], "silent": ["node-3", "node-4"]});
        let text = hot_text(&serde_json::from_value(keys).unwrap());
        let lines: Vec<String> = text
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        let row = r"1234 2 MiB shard-1 77 2 user:\x00 1";
        assert_eq!(
            lines,
            [
                "by commands",
                "OPS/S BYTES/S SHARD SLOT DB KEY",
                row,
                "",
                "by bytes moved",
                "OPS/S BYTES/S SHARD SLOT DB KEY",
                row,
                "",
                "no answer from node-3, node-4",
            ]
        );
        assert_eq!(hot_text(&HotKeys::default()), "no key was used in the last seconds");
    }

    #[test]
    fn large_keys_are_shown_with_their_size() {
        let key = json!({"key": "blob", "slot": 1, "type": "string", "memory_bytes": 1_536});
        let text = big_text(&serde_json::from_value(json!({"by_memory": [key]})).unwrap());
        let row = text.lines().nth(2).unwrap().split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(row, "1.5 KiB - string - 1 0 blob");
    }

    #[test]
    fn small_rates_have_a_decimal() {
        assert_eq!([0.26, 99.94, 100.4].map(rate_text), ["0.3", "99.9", "100"]);
    }
}
