//! What `pollux global` prints for users.

use api::{
    ChannelStatus, GlobalConflict, GlobalStatus, KeyDifference, MissingWrites, PromotePlan,
    RegionComparison, RegionState, RegionStatus,
};
use base::patterns;
use base::text::{lasted, size};
use protocol::global::{ChannelPhase, Conflict};

use crate::out::{align_right, or_dash, table, trimmed, utc};

/// One line for `pollux status`.
pub(in crate::operate) fn summary(global: &GlobalStatus) -> String {
    let GlobalStatus { name, region, .. } = global;
    let (count, problems) = (global.regions.len(), global.problems.len());
    format!(
        "region {region} of global instance {name} (regions: {count}, problems: {problems}); see `pollux global status {name}`"
    )
}

pub(super) fn list(all: &[GlobalStatus]) -> String {
    if all.is_empty() {
        return "no global instances; make one with `pollux global create NAME --instance NAME`"
            .into();
    }
    let mut table = table(&["NAME", "INSTANCE", "THIS REGION", "REGIONS", "LAG", "PROBLEMS"]);
    for global in all {
        let regions: Vec<&str> = global.regions.iter().map(|region| region.name.as_str()).collect();
        let lag_ms = global.channels.iter().map(|channel| channel.lag_ms).max();
        table.add_row([
            global.name.clone(),
            global.instance.clone(),
            global.region.clone(),
            regions.join(", "),
            or_dash(lag_ms.map(lag)),
            global.problems.len().to_string(),
        ]);
    }
    trimmed(&table)
}

pub(super) fn status(global: &GlobalStatus) -> String {
    let GlobalStatus { name, instance, region, keys, .. } = global;
    let mut lines: Vec<String> =
        global.problems.iter().map(|it| format!("warning: {it}")).collect();
    let keys: Vec<String> = keys.iter().map(|pattern| patterns::escape(pattern)).collect();
    let keys = if keys.is_empty() { "all keys".to_owned() } else { keys.join(" ") };
    lines.push(format!("{name}: instance {instance} is region {region}, and shares {keys}\n"));
    lines.push(regions(&global.regions));
    for RegionStatus { name, held_by, metrics, .. } in &global.regions {
        lines.extend(held_by.iter().map(|why| format!(" region {name} waits: {why}")));
        lines.extend(
            metrics.refusal.iter().map(|why| format!(" region {name} refuses writes: {why}")),
        );
        if metrics.set_aside > 0 {
            let (count, files) = (metrics.set_aside, metrics.set_aside_files.join(", "));
            lines.push(format!(" region {name} has set {count} of its values aside: {files}"));
        }
    }
    if !global.channels.is_empty() {
        lines.push(format!("\n{}", channels(&global.channels)));
    }
    for ChannelStatus { from, to, held_by, .. } in &global.channels {
        lines.extend(held_by.iter().map(|why| format!(" {from} -> {to}: {why}")));
    }
    lines.join("\n")
}

fn regions(regions: &[RegionStatus]) -> String {
    let mut table =
        table(&["REGION", "STATE", "WRITES", "SHARDS", "STAMPS", "KEPT LOG", "CLOCK", "ENDPOINT"]);
    for region in regions {
        let metrics = &region.metrics;
        let mut state = match region.state {
            _ if region.is_removed => "removed".to_owned(),
            RegionState::Joining => format!("joining, {} %", metrics.copied_percent),
            state => state.to_string(),
        };
        match region.heard_ms_ago {
            _ if region.is_heard() => {}
            Some(ms) => state += &format!(", silent for {}", lag(ms)),
            None => state += ", silent",
        }
        let writes = match (region.is_read_only, region.is_clock_off) {
            (true, _) => "read-only",
            (false, true) => "refused: clock",
            _ if region.is_removed || metrics.refusal.is_some() => "refused",
            (false, false) => "yes",
        };
        table.add_row([
            region.name.clone(),
            state,
            writes.to_owned(),
            metrics.shards.to_string(),
            size(metrics.stamp_bytes as f64),
            size(metrics.kept_log_bytes as f64),
            or_dash(region.clock_offset_ms.map(|ms| format!("{ms:+} ms"))),
            or_dash(metrics.endpoints.first().cloned()),
        ]);
    }
    align_right(&mut table, &[3, 4, 5, 6]);
    trimmed(&table)
}

fn channels(channels: &[ChannelStatus]) -> String {
    let mut table = table(&[
        "CHANNEL",
        "STATE",
        "LAG",
        "LAG OPS",
        "LAG BYTES",
        "SENT OPS",
        "CONFLICTS",
        "LIMIT",
    ]);
    for channel in channels {
        let state = match channel.phase {
            ChannelPhase::Streaming => "streaming",
            ChannelPhase::CatchingUp => "catching up",
            ChannelPhase::Paused => "paused",
            ChannelPhase::Held => "held",
            ChannelPhase::Unreachable => "unreachable",
            ChannelPhase::LogMissing => "log missing",
        };
        let limit = Some(channel.bytes_per_second).filter(|limit| *limit > 0);
        table.add_row([
            format!("{} -> {}", channel.from, channel.to),
            state.to_owned(),
            lag(channel.lag_ms),
            channel.lag_ops.to_string(),
            size(channel.lag_bytes as f64),
            channel.sent_ops.to_string(),
            channel.conflicts.to_string(),
            or_dash(limit.map(|limit| format!("{}/s", size(limit as f64)))),
        ]);
    }
    align_right(&mut table, &[2, 3, 4, 5, 6, 7]);
    trimmed(&table)
}

fn lag(ms: u64) -> String {
    if ms < 10_000 { format!("{ms} ms") } else { lasted(ms / 1000) }
}

pub(super) fn promotion(plan: &PromotePlan) -> String {
    let line = |missing: &MissingWrites| {
        let MissingWrites { region, lag_ops, .. } = missing;
        let lacks = format!("{lag_ops} of its writes ({})", size(missing.lag_bytes as f64));
        match (missing.is_heard, missing.received_until_ms) {
            (true, _) => format!("region {region} answers; {lacks} are on their way"),
            (false, until) => {
                let until = until.map_or("it was last heard".to_owned(), |at| utc(at.0));
                format!(
                    "region {region} does not answer; {lacks} are missing, and any after {until}"
                )
            }
        }
    };
    let demoted = plan.demoted.iter().map(|region| format!("region {region} becomes read-only"));
    let lines = plan.missing.iter().map(line).chain(demoted);
    lines.chain(["this region becomes writable".to_owned()]).collect::<Vec<_>>().join("\n")
}

pub(super) fn conflicts(conflicts: &[GlobalConflict]) -> String {
    if conflicts.is_empty() {
        return "no conflicts since the masters started".to_owned();
    }
    let mut table =
        table(&["TIME", "DB", "KEY", "TYPE", "ELEMENT", "FROM", "LOST", "KEPT", "SEEN IN"]);
    for GlobalConflict { region, seen_in, conflict } in conflicts {
        let Conflict { at_ms, db, key, kind, element, lost, kept, .. } = conflict;
        let element = if element.is_empty() { "-" } else { element };
        let (time, db, kept) =
            (utc(at_ms.0), db.to_string(), kept.as_deref().unwrap_or("(removed)"));
        table.add_row::<[&str; 9]>([&time, &db, key, kind, element, region, lost, kept, seen_in]);
    }
    trimmed(&table)
}

pub(super) fn comparisons(found: &[RegionComparison]) -> String {
    if found.is_empty() {
        return "there is no other region to compare with".to_owned();
    }
    let mut lines = Vec::new();
    for one in found {
        let RegionComparison { region, keys, differing_keys, repaired_keys, .. } = one;
        let mut line = match differing_keys {
            0 if one.differing_definitions.is_empty() => {
                format!("region {region}: equal, {keys} keys")
            }
            0 => format!("region {region}: the same {keys} keys, but functions or indexes DIFFER"),
            _ => format!(
                "region {region}: {differing_keys} of {keys} keys DIFFER, {repaired_keys} repaired"
            ),
        };
        if keys + differing_keys == 0 {
            line += "; no key is shared";
        }
        if one.unsettled_keys > 0 {
            line += &format!("; not compared, because just written: {}", one.unsettled_keys);
        }
        lines.push(line);
        lines.extend(one.differences.iter().map(|KeyDifference { db, key, is_here, is_there }| {
            let how = match (is_here, is_there) {
                (true, false) => "only here",
                (false, true) => "only there",
                _ => "the values differ",
            };
            format!("  db {db}, {key}: {how}")
        }));
        lines.extend(one.differing_definitions.iter().map(|name| {
            format!(
                "  warning: {name} differs, or a region lacks it; define it alike in each region"
            )
        }));
    }
    lines.join("\n")
}
