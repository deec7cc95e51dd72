//! Whether data may be restored in memory beside the nodes of this host.

use machine::Memory;

/// An eighth of the memory stays free for other processes, up to this size.
const SPARE_BYTES_MAX: u64 = 256 << 20;

/// Whether there is room for data of this size, and a tenth more.
pub(crate) fn has_room(bytes: u64) -> bool {
    machine::own_memory().is_none_or(|memory| fits(bytes, memory))
}

fn fits(bytes: u64, memory: Memory) -> bool {
    let spare = SPARE_BYTES_MAX.min(memory.total_bytes / 8);
    memory.available_bytes >= bytes.saturating_add(bytes / 10).saturating_add(spare)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_container_has_room_for_small_data() {
        let memory = Memory { total_bytes: 256 << 20, available_bytes: 150 << 20 };
        assert!(fits(100 << 20, memory) && !fits(110 << 20, memory));
        assert!(!has_room(u64::MAX));
    }
}
