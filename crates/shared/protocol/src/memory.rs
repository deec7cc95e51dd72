//! What `maxmemory` promises of a host's memory, and of the buffers of clients. Pure.
//!
//! The agent divides its host by these sizes, and config servers and nodes warn by them. See `docs/guides/hosts.md`.

use base::text::size;

const MIB: u64 = 1 << 20;

/// A node or a proxy without data or load.
pub const PROCESS_BYTES: u64 = 16 * MIB;
/// The log buffer of a node under load.
const LOG_BUFFER_BYTES: u64 = 32 * MIB;

/// The memory that a full node needs. A quarter of `maxmemory` is for the tail of the log, snapshots and half-empty pages.
/// A node without `maxmemory` (0) is promised no data.
pub fn promised_bytes(maxmemory: u64) -> u64 {
    match maxmemory {
        0 => PROCESS_BYTES,
        _ => maxmemory.saturating_add(maxmemory / 4 + PROCESS_BYTES + LOG_BUFFER_BYTES),
    }
}

/// The part of a host's memory that is for instances. The rest is for Linux, the agent and a config server.
pub fn usable_bytes(host_bytes: u64) -> u64 {
    host_bytes - (96 * MIB + host_bytes / 16).min(host_bytes / 3).min(4096 * MIB)
}

/// The warning for a host that cannot keep its promises, in words that follow the name of the host.
pub fn shortage(promised_bytes: u64, host_bytes: u64) -> Option<String> {
    let usable = usable_bytes(host_bytes);
    (host_bytes > 0 && promised_bytes > usable).then(|| {
        let [promised, usable, host] = [promised_bytes, usable, host_bytes].map(|it| size(it as f64));
        format!(
            "has too little memory: its nodes need {promised} with their buffers, at their maxmemory where they have one, and \
             {usable} of its {host} are for nodes. Linux may kill a node before it is full"
        )
    })
}

/// The meaning of `maxmemory-clients auto` for one node or proxy. Clients are slowed down before any is closed.
///
/// In the methods, `sum` is the waiting requests and replies of all large clients, and includes `own`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientBound {
    /// For all clients together.
    pub all_bytes: u64,
    /// For a client that is alone, so that it can send a long pipeline before it reads.
    one_bytes: u64,
}

impl ClientBound {
    /// Over the bound, a client that neither reads nor sends for this long is closed.
    pub const STALL_MS: u64 = 2_000;

    /// `maxmemory` 0: the bound is that of 4 GiB.
    pub fn of(maxmemory: u64) -> ClientBound {
        let memory = if maxmemory == 0 { 4096 * MIB } else { maxmemory };
        ClientBound { all_bytes: (memory / 4).max(4 * MIB), one_bytes: memory.max(12 * MIB) }
    }

    /// Whether the next requests of a client wait until it has read its replies.
    pub fn holds(self, sum: u64, own: u64) -> bool {
        own > self.one_bytes || sum.saturating_sub(own) > self.all_bytes
    }

    /// Above this, the other clients leave no time to see whether the largest client reads.
    pub fn flood_bytes(self) -> u64 {
        self.all_bytes.saturating_mul(8)
    }

    /// Whether the largest client is closed at once.
    pub fn is_flooded(self, sum: u64, own: u64) -> bool {
        sum.saturating_sub(own) > self.flood_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_and_fixed_costs_count() {
        for (host_mb, nodes, maxmemory_mb, fits) in [
            (300, 2, 90, false),
            (300, 2, 40, true),
            (128, 2, 0, true),
            (1024, 2, 307, true),
            (16384, 1, 11468, true),
            (16384, 2, 11468, false),
            (0, 1, 100, true),
        ] {
            let found = shortage(nodes * promised_bytes(maxmemory_mb * MIB), host_mb * MIB);
            assert_eq!(found.is_none(), fits, "{host_mb} {nodes} {maxmemory_mb}: {found:?}");
        }
        assert_eq!(promised_bytes(u64::MAX), u64::MAX);
    }

    #[test]
    fn clients_are_held_long_before_they_are_closed() {
        for (count, mb, expect) in [
            (1, 90, (false, false)),
            (1, 900, (true, false)),
            (20, 1, (false, false)),
            (20, 8, (true, false)),
            (40, 8, (true, true)),
        ] {
            let (bound, sum, own) = (ClientBound::of(100 * MIB), count * mb * MIB, mb * MIB);
            assert_eq!((bound.holds(sum, own), bound.is_flooded(sum, own)), expect, "{count} {mb}");
        }
    }
}
