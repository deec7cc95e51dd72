//! What `maxmemory` promises of a host's memory, and of the buffers of clients. Pure.
//!
//! The agent divides its host by these sizes, and config servers and nodes warn by them. See `docs/hosts.md`.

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
            "has too little memory: at their maxmemory its nodes need {promised}, buffers included, and {usable} of its \
             {host} are for nodes. Linux may kill a node before it is full"
        )
    })
}

/// The meaning of `maxmemory-clients auto` for one node or proxy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientBound {
    /// For the [`ClientBound::counted`] bytes of all clients but the largest.
    pub all_bytes: u64,
    /// For the largest client, so that a value of half of `maxmemory` can be written and read.
    pub largest_bytes: u64,
}

impl ClientBound {
    /// A client with larger buffers counts in full.
    pub const LARGE_BYTES: u64 = 4 * MIB;
    /// A client with buffers up to this size does not count, and is never closed.
    const SMALL_BYTES: u64 = 128 << 10;

    /// `maxmemory` 0: the bound is that of 4 GiB.
    pub fn of(maxmemory: u64) -> ClientBound {
        let memory = if maxmemory == 0 { 4096 * MIB } else { maxmemory };
        // A buffer that grows is larger than its contents.
        let largest_bytes = memory.saturating_add(memory / 2).max(24 * MIB);
        ClientBound { all_bytes: (memory / 4).max(4 * MIB), largest_bytes }
    }

    /// Many clients that each move a value of a megabyte are ordinary load, so their buffers count a quarter.
    pub fn counted(bytes: u64) -> u64 {
        match bytes {
            0..=Self::SMALL_BYTES => 0,
            _ if bytes <= Self::LARGE_BYTES => bytes / 4,
            _ => bytes,
        }
    }

    /// Whether the largest client has to be closed. `sum` includes `largest`.
    pub fn is_exceeded(self, sum: u64, largest: u64) -> bool {
        largest > self.largest_bytes || sum.saturating_sub(largest) > self.all_bytes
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
    fn ordinary_clients_and_one_large_value_stay_within_the_bound() {
        for (count, bytes, is_exceeded) in [
            (100_000, 64 << 10, false),
            (50, 2 * MIB, false),
            (1, 150 * MIB, false),
            (1, 250 * MIB, true),
            (3, 16 * MIB, true),
            (200, MIB, true),
        ] {
            let each = ClientBound::counted(bytes);
            let found = ClientBound::of(100 * MIB).is_exceeded(count * each, each);
            assert_eq!(found, is_exceeded, "{count} clients of {bytes} bytes");
        }
    }
}
