//! Whether restored keys fit into the running instance.

use api::ShardMemory;
use base::text::size;

/// Adds what another host has found. Each host restores other slots into the same shards.
pub fn add_memory(sum: &mut Vec<ShardMemory>, more: Vec<ShardMemory>) {
    for one in more {
        match sum.iter_mut().find(|known| known.shard == one.shard) {
            Some(known) => {
                known.added_bytes = known.added_bytes.saturating_add(one.added_bytes);
                known.freed_bytes = known.freed_bytes.saturating_add(one.freed_bytes);
            }
            None => sum.push(one),
        }
    }
}

/// The shards into which the keys do not fit, with the figures. `None`: they fit.
pub fn misfit(memory: &[ShardMemory]) -> Option<String> {
    let text = |shard: &ShardMemory| {
        let needed = shard.added_bytes.saturating_sub(shard.freed_bytes);
        let free = shard.max_bytes.saturating_sub(shard.used_bytes);
        let missing = needed.checked_sub(free).filter(|missing| *missing > 0)?;
        let [needed, free, max, missing] =
            [needed, free, shard.max_bytes, missing].map(|bytes| size(bytes as f64));
        let outcome = match shard.evicts {
            true => format!("about {missing} of other keys would be evicted"),
            false => "the restore would stop when it is full".to_owned(),
        };
        let id = shard.shard;
        Some(format!(
            "{id} needs {needed} more and has {free} free of maxmemory {max}, so {outcome}"
        ))
    };
    let all: Vec<String> = memory.iter().filter_map(text).collect();
    (!all.is_empty()).then(|| all.join("; "))
}

#[cfg(test)]
mod tests {
    use base::ShardId;

    use super::*;

    fn shard(number: u32, [used, added, freed]: [u64; 3], evicts: bool) -> ShardMemory {
        ShardMemory {
            shard: ShardId(number),
            used_bytes: used << 20,
            max_bytes: 20 << 20,
            added_bytes: added << 20,
            freed_bytes: freed << 20,
            evicts,
        }
    }

    #[test]
    fn keys_must_fit_into_each_shard() {
        for fits in [[12, 8, 0], [12, 10, 2], [25, 3, 3]] {
            assert_eq!(misfit(&[shard(0, fits, false)]), None, "{fits:?}");
        }
        // Each host's part fits, and their sum does not.
        let mut memory = vec![shard(0, [1, 1, 0], true), shard(1, [12, 5, 0], true)];
        add_memory(&mut memory, vec![shard(1, [12, 5, 0], true)]);
        assert_eq!(
            misfit(&memory).expect("too much"),
            "shard-1 needs 10 MiB more and has 8 MiB free of maxmemory 20 MiB, so about 2 MiB of other keys would be evicted"
        );
    }
}
