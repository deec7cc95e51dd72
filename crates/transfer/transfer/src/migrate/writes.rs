//! Reads a server's own counts of writes. They do not depend on a feed, so they also show the writes that a feed misses.

use catalog::{CommandSpec, Flag};
use remote::Info;

use super::server::at;
use super::side::Master;

/// The counts of one master at one time. Each is `None` if the server does not show it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct WriteCounts {
    /// The changes of data since the last save, and the time of that save.
    changes: Option<(u64, Option<u64>)>,
    /// The calls of commands that may write.
    calls: Option<i64>,
}

impl WriteCounts {
    pub(super) fn read(master: &mut Master) -> Result<WriteCounts, String> {
        let info = master.connection.info().map_err(at(&master.address))?;
        Ok(WriteCounts::of(&info, &statistics(master)?))
    }

    fn of(info: &Info, statistics: &Info) -> WriteCounts {
        let changes = info.number("rdb_changes_since_last_save");
        // An unknown command may be a write of a module.
        let calls =
            calls(statistics).map(|(spec, calls)| calls * i64::from(spec.is_none_or(is_write)));
        WriteCounts {
            changes: changes.map(|count| (count, info.number("rdb_last_save_time"))),
            calls: calls.reduce(i64::saturating_add),
        }
    }

    /// Whether a client has changed data since `former`. `None`: the counts do not tell.
    /// A worker that polls an empty queue raises only the calls, and expiry or a save at most the changes.
    pub(super) fn show_writes(self, former: WriteCounts) -> Option<bool> {
        // A server that does not count its changes may show 0 all the time.
        let is_counted = self.changes.is_some_and(|(count, _)| count > 0);
        if is_counted && self.changes == former.changes
            || self.calls.is_some() && self.calls == former.calls
        {
            return Some(false);
        }
        (self.changes != former.changes && self.calls.is_some()).then_some(true)
    }
}

/// `INFO commandstats`, which is empty after a refusal.
pub(super) fn statistics(master: &mut Master) -> Result<Info, String> {
    let text = master.connection.list(&["INFO", "commandstats"]).map_err(at(&master.address))?;
    Ok(Info::from(text.concat()))
}

/// The calls of each command, with its row of the catalog.
pub(super) fn calls(
    statistics: &Info,
) -> impl Iterator<Item = (Option<&'static CommandSpec>, i64)> {
    statistics.fields().filter_map(|(name, value)| {
        let spec = catalog::find_full(name.strip_prefix("cmdstat_")?.as_bytes());
        Some((spec, Info::part(value, "calls")?.parse().ok()?))
    })
}

/// MIGRATE and RESTORE-ASKING only move keys within a cluster.
pub(super) fn is_write(spec: &CommandSpec) -> bool {
    spec.has(Flag::Write) && !matches!(spec.name, "migrate" | "restore-asking")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_count_proves_silence_and_both_prove_writes() {
        let counts = |(changes, calls): (&str, &str)| {
            let info = Info::from(format!("rdb_changes_since_last_save:{changes}"));
            WriteCounts::of(
                &info,
                &Info::from(format!("cmdstat_{}", calls.replace(' ', ":calls="))),
            )
        };
        for (former, now, expect) in [
            (("1", "incr 1"), ("2", "incr 2"), Some(true)),
            (("1", "lpop 1"), ("1", "lpop 2"), Some(false)),
            (("1", "get 1"), ("2", "get 2"), Some(false)),
            (("1", "ts.add 1"), ("2", "ts.add 2"), Some(true)),
            (("0", "set 1"), ("0", "set 2"), None),
            (("", "lpop 1"), ("", "lpop 2"), None),
            (("1", ""), ("2", ""), None),
            (("", ""), ("", ""), None),
        ] {
            assert_eq!(counts(now).show_writes(counts(former)), expect, "{former:?} {now:?}");
        }
    }
}
