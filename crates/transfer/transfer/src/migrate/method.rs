//! Chooses how the first copy is read: from a snapshot, as a replica does, or key by key.

use api::CopyOptions;
use remote::Info;

use super::side::Side;

/// Below both bounds, reading all keys takes less time than the wait for a fork.
const SNAPSHOT_KEYS_MIN: u64 = 1000;
const SNAPSHOT_BYTES_MIN: u64 = 4 << 20;

/// Why the keys of `side` are read one by one. `None`: each master sends a snapshot.
pub(super) fn why_no_snapshot(side: &Side, options: &CopyOptions) -> Option<&'static str> {
    reason(&Vec::from_iter(side.masters.iter().map(|master| &master.info)), options)
}

fn reason(masters: &[&Info], options: &CopyOptions) -> Option<&'static str> {
    let sum = |of: fn(&Info) -> u64| masters.iter().copied().map(of).fold(0, u64::saturating_add);
    if options.events {
        Some("changes come from keyspace events")
    } else if options.bytes_per_second > 0 {
        // A slow reader would keep the fork alive, and the master would buffer its writes for as long.
        Some("a snapshot cannot be throttled")
    } else if masters.iter().copied().any(lacks_room_for_fork) {
        Some("the machine of a master has too little free memory for a fork")
    } else if sum(Info::keys) < SNAPSHOT_KEYS_MIN && sum(data_bytes) < SNAPSHOT_BYTES_MIN {
        Some("so little data is not worth a fork")
    } else {
        None
    }
}

/// The memory of the keys and values. Redis before 4 shows only its whole memory.
pub(super) fn data_bytes(info: &Info) -> u64 {
    info.number("used_memory_dataset").or(info.number("used_memory")).unwrap_or(0)
}

/// Each page that clients change during a fork is copied, so the machine must have room for half of the pages.
/// INFO shows neither other processes nor the limit of a container.
fn lacks_room_for_fork(info: &Info) -> bool {
    let used = info.number("used_memory_rss").max(info.number("used_memory")).unwrap_or(0);
    let total = info.number("total_system_memory").filter(|total| *total > 0);
    total.is_some_and(|total| total.saturating_sub(used) < used / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_needs_enough_data_and_room_and_no_throttle() {
        let plain = CopyOptions::default();
        let events = CopyOptions { events: true, ..plain.clone() };
        let throttled = CopyOptions { bytes_per_second: 1 << 20, ..plain.clone() };
        for (info, options, expect) in [
            ("db0:keys=1000", &plain, "none"),
            ("db0:keys=999", &plain, "little data"),
            ("db0:keys=1 used_memory:5000000", &plain, "none"),
            ("db0:keys=1000", &events, "events"),
            ("db0:keys=1000", &throttled, "throttled"),
            ("db0:keys=1000 used_memory_rss:60 total_system_memory:100", &plain, "none"),
            ("db0:keys=1000 used_memory_rss:70 total_system_memory:100", &plain, "free memory"),
            ("db0:keys=1000 used_memory_rss:70 total_system_memory:0", &plain, "none"),
        ] {
            let found = reason(&[&Info::from(info.replace(' ', "\n"))], options).unwrap_or("none");
            assert!(found.contains(expect), "{info}: {found}");
        }
    }
}
