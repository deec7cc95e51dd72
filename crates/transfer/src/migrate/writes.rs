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

    /// Whether no client has changed data since `former`. One count that stands still is enough: a worker that polls an empty
    /// queue raises only the calls, and expiry at most the changes.
    pub(super) fn prove_silence(self, former: WriteCounts) -> bool {
        self.changes.is_some() && self.changes == former.changes
            || self.calls.is_some() && self.calls == former.calls
    }

    pub(super) fn are_shown(self) -> bool {
        self.changes.is_some() || self.calls.is_some()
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
    fn only_a_count_that_stands_still_proves_silence() {
        let counts = |(changes, calls): (&str, &str)| {
            let info = Info::from(format!("rdb_changes_since_last_save:{changes}"));
            WriteCounts::of(
                &info,
                &Info::from(format!("cmdstat_{}", calls.replace(' ', ":calls="))),
            )
        };
        for (former, now, expect) in [
            (("1", "incr 1"), ("2", "incr 2"), false),
            (("1", "lpop 1"), ("1", "lpop 2"), true),
            (("1", "get 1"), ("2", "get 2"), true),
            (("1", "ts.add 1"), ("2", "ts.add 2"), false),
            (("", "del 1"), ("", "del 2"), false),
            (("1", ""), ("0", ""), false),
            (("", ""), ("", ""), false),
        ] {
            assert_eq!(counts(now).prove_silence(counts(former)), expect, "{former:?} {now:?}");
        }
    }
}
