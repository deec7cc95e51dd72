//! INFO of all shards as one page, that of an instance without cluster mode.
//!
//! Most numbers are sums. Of others the greatest or the least counts, and what describes a process is that of the first
//! shard. Ratios are computed anew from the sums.

use std::collections::HashMap;

use base::number::format_bytes;
use protocol::proxied::CONNECTION_COUNTERS;
use wire::resp::reply::{ErrorReply, ReplyWriter};

use super::raw::Raw;

/// Numbers that are not added up: the greatest one counts.
const GREATEST: &[&str] = &[
    "uptime_in_seconds",
    "uptime_in_days",
    "server_time_usec",
    "maxclients",
    "paused_timeout_milliseconds",
    "used_memory_peak_time",
    "slowlog_commands_time_ms_max",
    "client_recent_max_input_buffer",
    "client_recent_max_output_buffer",
    "total_system_memory",
    "number_of_cached_scripts",
    "number_of_functions",
    "number_of_libraries",
    "active_defrag_running",
    "current_active_defrag_time",
    "loading",
    "async_loading",
    "loading_eta_seconds",
    "checkpoint_longest_slice_usec",
    "rdb_bgsave_in_progress",
    "rdb_last_bgsave_time_sec",
    "rdb_current_bgsave_time_sec",
    "aof_enabled",
    "aof_rewrite_in_progress",
    "aof_rewrite_scheduled",
    "aof_last_rewrite_time_sec",
    "aof_current_rewrite_time_sec",
    "instantaneous_eventloop_duration_usec",
];

/// Numbers of clients that only the proxies know. A client may have a link to each shard.
const OF_PROXIES: &[&str] =
    &["connected_clients", "pubsub_clients", "tracking_clients", "watching_clients"];

/// Times of which the first one counts.
const LEAST: &[&str] = &["rdb_last_save_time", "loading_start_time"];

/// The pages of all shards.
#[derive(Debug, Default)]
struct Pages<'a> {
    /// Titles with the names of their fields, as they come first.
    sections: Vec<(&'a str, Vec<&'a str>)>,
    /// By the name of the field, what each shard says.
    values: HashMap<&'a str, Vec<&'a str>>,
}

/// `page`: what the proxy adds itself.
pub(super) fn write(
    replies: &[Vec<u8>],
    page: &str,
    reply: &mut ReplyWriter<'_>,
) -> Result<(), ErrorReply> {
    // The error code of a script may have any bytes.
    let texts = replies.iter().map(|bytes| Raw(bytes).text().map(String::from_utf8_lossy));
    let texts = texts.collect::<Result<Vec<_>, _>>()?;
    let mut pages = Pages::default();
    for text in &texts {
        pages.add(text);
    }
    pages.add(page);
    reply.verbatim("txt", pages.merged().as_bytes());
    Ok(())
}

/// Whether a reply to INFO comes from a node that is loading its data or is not master yet.
pub(super) fn is_loading(reply: &[u8]) -> bool {
    let text = Raw(reply).text().unwrap_or_default();
    text.split(|byte| *byte == b'\n').any(|line| line == b"loading:1\r")
}

impl<'a> Pages<'a> {
    fn add(&mut self, text: &'a str) {
        let mut section = 0;
        for line in text.lines() {
            if let Some(title) = line.strip_prefix("# ") {
                let known = self.sections.iter().position(|(known, _)| *known == title);
                section = known.unwrap_or(self.sections.len());
                if known.is_none() {
                    self.sections.push((title, Vec::new()));
                }
            } else if let Some((name, value)) = line.split_once(':') {
                let values = self.values.entry(name).or_default();
                if values.is_empty()
                    && let Some((_, names)) = self.sections.get_mut(section)
                {
                    names.push(name);
                }
                values.push(value);
            }
        }
    }

    fn merged(&self) -> String {
        let mut merged: HashMap<&str, String> = HashMap::new();
        for (title, names) in &self.sections {
            for name in names {
                merged.insert(name, join(title, name, &self.values[name]));
            }
        }
        let mut text = String::new();
        for (title, names) in &self.sections {
            let gap = if text.is_empty() { "" } else { "\r\n" };
            text += &format!("{gap}# {title}\r\n");
            for name in names {
                let value = from_sums(name, &merged).unwrap_or_else(|| merged[name].clone());
                text += &format!("{name}:{value}\r\n");
            }
        }
        text
    }
}

fn join(section: &str, name: &str, values: &[&str]) -> String {
    let first = values.first().copied().unwrap_or_default();
    let add = |a: f64, b: f64| a + b;
    let join: fn(f64, f64) -> f64 = match section {
        _ if name == "cluster_enabled" => return "0".to_owned(),
        _ if name == "redis_mode" => return "standalone".to_owned(),
        // The page of the proxy comes last. Those of the shards count its links.
        _ if OF_PROXIES.contains(&name) => {
            return values.last().copied().unwrap_or_default().to_owned();
        }
        // Each shard has the sum of all proxies.
        _ if CONNECTION_COUNTERS.contains(&name) => f64::max,
        _ if GREATEST.contains(&name) => f64::max,
        _ if LEAST.contains(&name) => f64::min,
        _ if name.ends_with("_ratio") || name.ends_with("_perc") => f64::max,
        _ if name.starts_with("search_number_of_") => f64::max,
        "Clients" | "Memory" | "Persistence" | "Stats" | "CPU" | "Search" => add,
        "Commandstats" | "Errorstats" | "Keyspace" | "Keysizes" | "Threads" => {
            return join_pairs(values, add);
        }
        "Latencystats" => return join_pairs(values, f64::max),
        // OpIDs and epochs of different shards have nothing to do with each other; what is wrong anywhere is to be seen.
        "Pollux" => f64::max,
        _ => return first.to_owned(),
    };
    join_numbers(values, join).unwrap_or_else(|| {
        let is_worse = |value: &&&str| **value != "ok";
        values.iter().find(is_worse).copied().unwrap_or(first).to_owned()
    })
}

/// In the form of the first number. `None`: they are no numbers.
fn join_numbers(values: &[&str], join: fn(f64, f64) -> f64) -> Option<String> {
    let numbers: Option<Vec<f64>> = values.iter().map(|value| value.parse().ok()).collect();
    let decimals = values.first()?.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    Some(format!("{:.decimals$}", numbers?.into_iter().reduce(join)?))
}

/// `calls=5,usec=7`: name by name. Means are those of all shards.
fn join_pairs(values: &[&str], join: fn(f64, f64) -> f64) -> String {
    let lists: Vec<Vec<(&str, &str)>> = values.iter().map(|value| pairs(value)).collect();
    let mut names: Vec<&str> = Vec::new();
    for (name, _) in lists.iter().flatten() {
        if !names.contains(name) {
            names.push(name);
        }
    }
    let sum = |name| lists.iter().map(|pairs| number(find(pairs, name))).sum::<f64>();
    let joined = names.into_iter().map(|name| {
        let text = match name {
            "usec_per_call" => format!("{:.2}", sum("usec") / sum("calls").max(1.0)),
            "avg_ttl" => {
                let total = |pairs: &Vec<(&str, &str)>| {
                    number(find(pairs, "avg_ttl")) * number(find(pairs, "expires"))
                };
                let total: f64 = lists.iter().map(total).sum();
                format!("{:.0}", total / sum("expires").max(1.0))
            }
            name => {
                let values: Vec<&str> =
                    lists.iter().filter_map(|pairs| find(pairs, name)).collect();
                join_numbers(&values, join).unwrap_or_default()
            }
        };
        format!("{name}={text}")
    });
    joined.collect::<Vec<_>>().join(",")
}

fn pairs(value: &str) -> Vec<(&str, &str)> {
    value.split(',').filter_map(|pair| pair.split_once('=')).collect()
}

fn find<'a>(pairs: &[(&str, &'a str)], name: &str) -> Option<&'a str> {
    pairs.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
}

fn number(text: Option<&str>) -> f64 {
    text.and_then(|text| text.parse().ok()).unwrap_or(0.0)
}

/// What follows from fields that are merged already.
fn from_sums(name: &str, merged: &HashMap<&str, String>) -> Option<String> {
    let of = |name: &str| number(merged.get(name).map(String::as_str));
    if let Some(name) = name.strip_suffix("_human") {
        return Some(format_bytes(of(name) as u64));
    }
    let share = |part: f64, whole: f64| if whole > 0.0 { part / whole } else { 0.0 };
    Some(match name {
        "used_memory_peak_perc" => {
            format!("{:.2}%", 100.0 * share(of("used_memory"), of("used_memory_peak")))
        }
        "used_memory_dataset_perc" => {
            let grown = of("used_memory") - of("used_memory_startup");
            format!("{:.2}%", 100.0 * share(of("used_memory_dataset"), grown))
        }
        "allocator_frag_ratio" => {
            format!("{:.2}", share(of("allocator_active"), of("allocator_allocated")))
        }
        "allocator_rss_ratio" => {
            format!("{:.2}", share(of("allocator_resident"), of("allocator_active")))
        }
        "mem_fragmentation_ratio" => {
            format!("{:.2}", share(of("used_memory_rss"), of("used_memory")))
        }
        "loading_loaded_perc" => {
            let loaded = share(of("loading_loaded_bytes"), of("loading_total_bytes"));
            format!("{:.2}", 100.0 * loaded)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lines of the first shard, of the second one, and of both; a line that is not there is a dash.
    const LINES: &[[&str; 3]] = &[
        ["# Server", "# Server", "# Server"],
        ["redis_mode:cluster", "redis_mode:cluster", "redis_mode:standalone"],
        ["process_id:7", "process_id:8", "process_id:7"],
        ["uptime_in_seconds:5", "uptime_in_seconds:9", "uptime_in_seconds:9"],
        ["", "", ""],
        ["# Memory", "# Memory", "# Memory"],
        ["used_memory:1024", "used_memory:3072", "used_memory:4096"],
        ["used_memory_human:1.00K", "used_memory_human:3.00K", "used_memory_human:4.00K"],
        ["used_memory_rss:4096", "used_memory_rss:4096", "used_memory_rss:8192"],
        ["rss_overhead_ratio:1.00", "rss_overhead_ratio:1.00", "rss_overhead_ratio:1.00"],
        [
            "mem_fragmentation_ratio:4.0",
            "mem_fragmentation_ratio:1.3",
            "mem_fragmentation_ratio:2.00",
        ],
        ["mem_allocator:jemalloc", "mem_allocator:jemalloc", "mem_allocator:jemalloc"],
        ["", "", ""],
        ["# Persistence", "# Persistence", "# Persistence"],
        ["rdb_last_save_time:90", "rdb_last_save_time:80", "rdb_last_save_time:80"],
        ["aof_last_write_status:ok", "aof_last_write_status:err", "aof_last_write_status:err"],
        ["", "", ""],
        ["# Stats", "# Stats", "# Stats"],
        ["rejected_connections:7", "rejected_connections:6", "rejected_connections:7"],
        ["", "", ""],
        ["# CPU", "# CPU", "# CPU"],
        ["used_cpu_sys:0.250000", "used_cpu_sys:0.500000", "used_cpu_sys:0.750000"],
        ["", "", ""],
        ["# Errorstats", "# Errorstats", "# Errorstats"],
        ["errorstat_ERR:count=1", "errorstat_ERR:count=2", "errorstat_ERR:count=3"],
        ["-", "errorstat_OOM:count=1", "errorstat_OOM:count=1"],
        ["", "", ""],
        ["# Cluster", "# Cluster", "# Cluster"],
        ["cluster_enabled:1", "cluster_enabled:1", "cluster_enabled:0"],
        ["", "", ""],
        ["# Keyspace", "# Keyspace", "# Keyspace"],
        [
            "db0:keys=3,expires=1,avg_ttl=100",
            "db0:keys=5,expires=3,avg_ttl=200",
            "db0:keys=8,expires=4,avg_ttl=175",
        ],
        ["db7:keys=1,expires=0,avg_ttl=0", "-", "db7:keys=1,expires=0,avg_ttl=0"],
    ];

    #[test]
    fn pages_become_one() {
        let [one, other, both] = [0, 1, 2].map(|column| {
            let lines = LINES.iter().map(|row| row[column]).filter(|line| *line != "-");
            lines.map(|line| format!("{line}\r\n")).collect::<String>()
        });
        let mut pages = Pages::default();
        pages.add(&one);
        pages.add(&other);
        assert_eq!(pages.merged(), both);
    }

    #[test]
    fn statistics_of_commands() {
        let values = ["calls=1,usec=2,usec_per_call=2.00", "calls=3,usec=2,usec_per_call=0.67"];
        assert_eq!(
            join("Commandstats", "cmdstat_get", &values),
            "calls=4,usec=4,usec_per_call=1.00"
        );
        let values = ["p50=1.003,p99=2.000", "p50=2.007,p99=1.500"];
        assert_eq!(join("Latencystats", "x", &values), "p50=2.007,p99=2.000");
    }
}
