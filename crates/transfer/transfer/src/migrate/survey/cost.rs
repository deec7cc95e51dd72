//! Describes what the copy will cost the source.

use api::{CopyOptions, MigrationPlan};
use base::text::size;
use remote::Info;

use crate::migrate::method::why_no_snapshot;
use crate::migrate::side::Side;

const BUFFER_SETTING: &str = "client-output-buffer-limit";

/// `plan` has the size of the data, and the kind of feed.
pub(super) fn describe(
    side: &mut Side,
    options: &CopyOptions,
    plan: &mut MigrationPlan,
) -> Result<(), String> {
    let options = CopyOptions { events: plan.events, ..options.clone() };
    if let Some(why) = why_no_snapshot(side, &options) {
        plan.costs.push(format!(
            "three reads for each key, in batches of at most 2 MiB and a quarter of the free memory ({why})"
        ));
    } else {
        let filter = if options.filter.is_all() { "" } else { ", whatever the filter" };
        plan.costs.push(format!(
            "as for a new replica: one fork for each master, and about {} sent{filter}",
            size(plan.data_bytes as f64)
        ));
        let limits = side.masters[0].connection.list(&["CONFIG", "GET", BUFFER_SETTING])?;
        let limit = limits.get(1).and_then(|it| replica_limit(it));
        let limit =
            limit.map(|bytes| format!(", up to {}", size(bytes as f64))).unwrap_or_default();
        plan.costs.push(format!("writes are buffered meanwhile{limit} ({BUFFER_SETTING} replica)"));
    }
    let backlogs = side.sum(new_backlog_bytes);
    if !plan.events && backlogs > 0 {
        plan.costs.push(format!("{} of memory for the replication backlog", size(backlogs as f64)));
        plan.warnings.extend(side.masters.iter().filter_map(|it| shortage(&it.address, &it.info)));
    }
    plan.costs.push("the cutover's comparison reads each key once more".to_owned());
    Ok(())
}

/// The hard limit for replicas in the value of [`BUFFER_SETTING`], bytes.
fn replica_limit(limits: &str) -> Option<u64> {
    let mut words = limits.split(' ').skip_while(|word| !["slave", "replica"].contains(word));
    words.nth(1)?.parse().ok().filter(|bytes| *bytes > 0)
}

/// A master creates its backlog for its first replica.
fn new_backlog_bytes(info: &Info) -> u64 {
    let is_new = info.number("repl_backlog_active") == Some(0);
    info.number("repl_backlog_size").filter(|_| is_new).unwrap_or(0)
}

/// The warning for a master whose new backlog does not fit into its `maxmemory`.
fn shortage(address: &str, info: &Info) -> Option<String> {
    let bound = info.number("maxmemory").filter(|bound| *bound > 0)?;
    let (free, backlog) =
        (bound.saturating_sub(info.number("used_memory")?), new_backlog_bytes(info));
    (free < backlog).then(|| {
        format!(
            "{address} has {} free, and its backlog will take {}: it may evict keys or refuse writes. \
             Raise its maxmemory, or lower its repl-backlog-size",
            size(free as f64),
            size(backlog as f64)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_backlog_that_does_not_fit_gets_a_warning() {
        for (bound, active, expect) in
            [(100, 0, true), (110, 0, false), (100, 1, false), (0, 0, false)]
        {
            let info = format!(
                "maxmemory:{bound}\nused_memory:90\nrepl_backlog_size:20\nrepl_backlog_active:{active}"
            );
            assert_eq!(shortage("old", &info.into()).is_some(), expect, "{bound} {active}");
        }
    }

    #[test]
    fn the_buffer_limit_of_replicas_is_read() {
        assert_eq!(replica_limit("normal 0 0 0 slave 256 64 60 pubsub 32 8 60"), Some(256));
        assert_eq!(replica_limit("normal 1 0 0 replica 0 0 0"), None);
    }
}
