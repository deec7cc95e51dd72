//! The memory that the `maxmemory` of all instances promises on each host, and the hosts that cannot give it.

use std::collections::BTreeMap;

use base::Tick;
use protocol::memory::shortage;

use crate::instances::fit;
use crate::observed::Observed;
use crate::placement::ledger::{Ledger, load_of};
use crate::state::State;

/// Bytes by host. A replica that is still to be placed counts at the open host that placement is likely to choose.
pub fn promises<'a>(state: &'a State, observed: &'a Observed, now: Tick) -> BTreeMap<&'a str, u64> {
    let ledger = Ledger::new(state, observed, now).with_missing_nodes();
    ledger.hosts().map(|spot| (spot.host, spot.load.promised_bytes)).collect()
}

/// Returns a warning for each host where the change increases the promised memory and leaves the host overbooked.
pub fn of_change(before: &State, after: &State, observed: &Observed, now: Tick) -> Vec<String> {
    let is_short =
        |state: &State| state.shards.values().any(|it| it.nodes.len() < it.nodes_wanted());
    let (former, promised) = if is_short(before) || is_short(after) {
        (promises(before, observed, now), promises(after, observed, now))
    } else {
        let hosts = after.hosts_concerned(before);
        let of = |state| {
            hosts.iter().map(|it| (*it, load_of(state, observed, it).promised_bytes)).collect()
        };
        (of(before), of(after))
    };
    let warning = |(host, bytes): (&str, u64)| {
        let found = shortage(bytes, observed.resources.of(host).memory_bytes?)?;
        (former.get(host) < Some(&bytes)).then(|| format!("host {host} {found}"))
    };
    fit::counted(promised.into_iter().filter_map(warning).collect(), "hosts")
}
