//! Divides the memory of a host among its control groups. Pure.
//!
//! | step | a group gets |
//! |---|---|
//! | 1 | the memory that it holds |
//! | 2 | the room to grow that it had |
//! | 3 | on an overbooked host: three quarters of its promise, then new room within its promise |
//! | 4 | the memory that its `maxmemory` promises |
//! | 5 | new room to grow |
//! | 6 | a part of the rest |
//!
//! If the memory does not suffice for a step, the smallest bounds rise first.
//!
//! Invariants
//! - The bounds add up to the usable memory at most, unless the groups held more before they had bounds. Loading nodes may
//!   borrow half of the system's reserve, so that an instance that has filled its host comes back.
//! - A group grows only into memory that no other group holds, has as its room, or was promised.
//! - The promises of a host with too little memory give way to smaller instances.

use protocol::memory::usable_bytes;

/// The room to grow until the next look: this much, or a 32nd of a small host, and an eighth of the memory that the group holds.
const ROOM_BYTES: u64 = 64 << 20;
/// The room of a group that had no bound, on a full host: this much, and a 32nd.
const ROOM_BYTES_MIN: u64 = 8 << 20;

/// What one group has and needs, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Claim {
    pub(super) promised: u64,
    /// The data is limited by `maxmemory`.
    pub(super) is_limited: bool,
    pub(super) is_loading: bool,
    /// The memory that Linux cannot take back. Cached files do not count.
    pub(super) held: u64,
    /// The bound until now.
    pub(super) former: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Bound {
    /// Above this, Linux slows the group down until the next look, which raises the bound or lifts this brake.
    /// `None`: the bound cannot rise. A brake would then stall the nodes for ever.
    pub(super) high: Option<u64>,
    /// Above this, Linux kills a process of the group.
    pub(super) max: u64,
}

impl Claim {
    fn with_room(&self, host_bytes: u64) -> u64 {
        self.held + self.held / 8 + room(host_bytes)
    }

    fn is_open_ended(&self) -> bool {
        !self.is_limited || self.is_loading
    }

    /// Beyond `maxmemory`, a node needs memory for snapshots under heavy writes, scripts and the jobs of its instance.
    fn ceiling(&self, usable: u64) -> u64 {
        let ceiling = self.promised.saturating_mul(3).saturating_add(usable / 8);
        if self.is_open_ended() { u64::MAX } else { ceiling }
    }
}

fn room(host_bytes: u64) -> u64 {
    ROOM_BYTES.min(host_bytes / 32)
}

/// One bound for each claim.
pub(super) fn divide(host_bytes: u64, claims: &[Claim]) -> Vec<Bound> {
    let loading = claims.iter().filter(|it| it.is_loading).count() as u64;
    let loan = (host_bytes - usable_bytes(host_bytes)) / 2 / loading.max(1);
    let loan = |it: &Claim| if it.is_loading { loan } else { 0 };
    // Borrowed memory must not count as held, or each look would take another loan from the neighbours.
    let own = claims.iter().map(|it| Claim {
        held: it.held.saturating_sub(loan(it)),
        former: it.former.map(|bytes| bytes.saturating_sub(loan(it))),
        ..*it
    });
    let bound = |(claim, part): (&Claim, u64)| {
        let wanted = claim.with_room(host_bytes);
        let max = wanted.clamp(part, part + loan(claim));
        Bound { high: (max >= wanted).then(|| max - (max - claim.held) / 4), max }
    };
    claims.iter().zip(parts(host_bytes, &Vec::from_iter(own))).map(bound).collect()
}

/// The steps of the module's table.
fn parts(host_bytes: u64, claims: &[Claim]) -> Vec<u64> {
    let usable = usable_bytes(host_bytes);
    let with_room = |it: &Claim| it.with_room(host_bytes);
    let least = |it: &Claim| {
        let first = it.held + it.held / 32 + ROOM_BYTES_MIN;
        first.min(it.former.unwrap_or(first)).max(it.held)
    };
    let mut bounds = Vec::from_iter(claims.iter().map(least));
    let mut step = |target: &dyn Fn(&Claim) -> u64| {
        raise(&mut bounds, &Vec::from_iter(claims.iter().map(target)), usable);
    };
    let is_overpromised = claims.iter().map(|it| it.promised).fold(0, u64::saturating_add) > usable;
    step(&|it| with_room(it).min(it.former.unwrap_or(u64::MAX)));
    if is_overpromised {
        // Memory goes where it is used, not to the buffers that an idle instance might need.
        let wish = |it: &Claim| if it.is_open_ended() { with_room(it) } else { 0 };
        step(&|it| wish(it).max(it.promised / 4 * 3));
        step(&|it| with_room(it).min(it.promised));
    }
    step(&|it| it.promised.max(room(host_bytes)));
    step(&|it| with_room(it).min(it.ceiling(usable)));
    step(&|it| it.ceiling(usable));
    bounds
}

/// Raises the bounds towards their targets, up to the highest common level at which they add up to `sum` at most.
fn raise(bounds: &mut [u64], targets: &[u64], sum: u64) {
    let at = |level: u64, bound: u64, target: u64| bound.max(target.min(level));
    let (mut level, mut too_high) = (0, sum + 1);
    while too_high - level > 1 {
        let middle = level.midpoint(too_high);
        let raised = bounds.iter().zip(targets).map(|(bound, target)| at(middle, *bound, *target));
        if raised.sum::<u64>() <= sum { level = middle } else { too_high = middle }
    }
    for (bound, target) in bounds.iter_mut().zip(targets) {
        *bound = at(level, *bound, *target);
    }
}

#[cfg(test)]
mod tests {
    use protocol::memory::promised_bytes;

    use super::*;

    const MB: u64 = 1 << 20;

    /// One node. `maxmemory_mb` 0: no limit.
    fn node(maxmemory_mb: u64, held_mb: u64) -> Claim {
        let promised = promised_bytes(maxmemory_mb * MB);
        Claim { promised, is_limited: maxmemory_mb > 0, held: held_mb * MB, ..Claim::default() }
    }

    /// The first claim takes all that it gets, look after look. Returns the last bounds.
    fn flood(host_mb: u64, claims: &mut [Claim]) -> Vec<Bound> {
        let mut bounds = Vec::new();
        for _ in 0..200 {
            bounds = divide(host_mb * MB, claims);
            claims
                .iter_mut()
                .zip(&bounds)
                .for_each(|(claim, bound)| claim.former = Some(bound.max));
            claims[0].held = bounds[0].high.unwrap_or(bounds[0].max);
        }
        bounds
    }

    #[test]
    fn a_flood_leaves_the_neighbour_its_room_and_its_promise() {
        for (host_mb, offender_mb, neighbour, kept_mb) in [
            (720, 16, node(420, 370), 438),
            (2048, 16, node(0, 500), 1300),
            (2048, 0, node(0, 500), 626),
            (2048, 0, node(1000, 10), 1298),
            (8192, 1 << 20, node(1000, 10), 973),
            (8192, 1 << 20, node(0, 2000), 2314),
        ] {
            let bounds = flood(host_mb, &mut [node(offender_mb, 10), neighbour]);
            let case = format!("{host_mb} {offender_mb} {neighbour:?}: {bounds:?}");
            assert!(bounds[0].max + bounds[1].max <= usable_bytes(host_mb * MB), "{case}");
            assert!(bounds[1].max >= kept_mb * MB, "{case}");
            assert_eq!(bounds[0].high, None, "the offender does not stall: {case}");
        }
    }

    #[test]
    fn a_loading_offender_borrows_only_once() {
        let offender = Claim { is_loading: true, ..node(16, 10) };
        let bounds = flood(2048, &mut [offender, node(1000, 370)]);
        assert!(
            bounds[1].max >= 1298 * MB && bounds[0].max + bounds[1].max < 2048 * MB,
            "{bounds:?}"
        );
    }

    #[test]
    fn an_instance_without_maxmemory_grows_into_the_free_memory() {
        let grown_mb = |neighbour| flood(8192, &mut [node(0, 10), neighbour])[0].max / MB;
        assert!(grown_mb(node(0, 10)) > 7400);
        assert!(grown_mb(node(1 << 20, 10)) > 3700, "half, beside a promise that cannot be kept");
    }

    #[test]
    fn on_an_overbooked_host_each_instance_can_reach_its_maxmemory() {
        let (large, small, tiny) = (node(360, 290), node(64, 30), node(16, 8));
        let worker = Claim { held: 10 * MB, ..Claim::default() };
        assert!(flood(720, &mut [small, large, tiny, worker])[0].max >= 120 * MB);
        assert!(flood(720, &mut [large, small, tiny, worker])[0].max >= 390 * MB);
    }

    #[test]
    fn no_bound_is_below_the_data_and_a_full_instance_loads_again() {
        let first = divide(1024 * MB, &[node(16, 900), node(0, 50)]);
        assert!(first[0].max > 900 * MB && first[1].max > 50 * MB, "{first:?}");
        let full = flood(1024, &mut [node(0, 10)])[0].max;
        let loaded = flood(1024, &mut [Claim { is_loading: true, ..node(0, 10) }])[0].max;
        assert!(full + ROOM_BYTES <= loaded && loaded < 1024 * MB, "{full} {loaded}");
    }
}
