//! Suggests a cheaper value of `proxy-order`.

use protocol::parameters::PROXY_ORDER;

use super::{Finding, Profile};
use crate::observed::Observed;
use crate::state::State;

/// A weaker order is worth a thought after this many round trips.
const WAITS_MIN: u64 = 1000;

/// The round trips that `data-first` would have saved, since the instance's proxies started.
pub fn order_waits(desired: &State, observed: &Observed, name: &str) -> u64 {
    desired
        .proxies_of(name)
        .filter_map(|proxy| observed.proxies.get(&proxy.id)?.state.as_ref()?.order_waits)
        .fold(0, u64::saturating_add)
}

impl Profile {
    pub(super) fn order(&self) -> Finding {
        let waits = self.order_waits;
        (waits >= WAITS_MIN && self.params.text(PROXY_ORDER) == "wakeups").then(|| {
            let reason = format!(
                "Since the proxies started, pipelines have stopped {waits} times to keep pushes, XADD and ZADD \
                 in order across shards. With `data-first` these commands still wait for earlier writes, but \
                 not for each other."
            );
            (reason, self.set(format!("{PROXY_ORDER}=data-first")))
        })
    }
}
