//! Finds queues whose keys are spread over several shards, for `pollux instance advise`.

use std::collections::{BTreeMap, BTreeSet};

use base::KeyGroups;
use catalog::{CommandSpec, Flag, Group};

/// The most prefixes that a proxy counts.
const PREFIXES_MAX: usize = 16;
/// A shorter common prefix is probably an accident, bytes.
const PREFIX_BYTES_MIN: usize = 3;

/// The keys that one transaction has used.
#[derive(Debug, Default)]
pub(crate) struct QueueUse {
    /// The common prefix of all keys, up to the first colon.
    common: Option<Vec<u8>>,
    /// The transaction has written to a list, a sorted set or a stream.
    has_queue: bool,
}

impl QueueUse {
    pub(crate) fn note(&mut self, spec: Option<&CommandSpec>, keys: &BTreeSet<Vec<u8>>) {
        self.has_queue |= spec.is_some_and(|spec| {
            spec.has(Flag::Write)
                && matches!(spec.group, Group::List | Group::SortedSet | Group::Stream)
        });
        for key in keys {
            // The prefix of a key with a hash tag does not decide its slot.
            let head = key
                .split_inclusive(|byte| *byte == b':')
                .next()
                .filter(|_| !key.contains(&b'{'))
                .unwrap_or_default();
            let common = self.common.get_or_insert_with(|| head.to_vec());
            common
                .truncate(common.iter().zip(head).take_while(|(one, other)| one == other).count());
        }
    }

    /// The prefix for `keep-together` that would keep the transaction in one shard.
    pub(crate) fn prefix(&self) -> Option<&str> {
        let common =
            self.common.as_ref().filter(|it| self.has_queue && it.len() >= PREFIX_BYTES_MIN)?;
        str::from_utf8(common).ok().filter(|it| KeyGroups::is_prefix(it))
    }
}

/// Lower bounds for the counts of the most frequent prefixes (the summary of Misra and Gries).
#[derive(Debug, Default)]
pub(crate) struct SpreadQueues(pub(crate) BTreeMap<String, u64>);

impl SpreadQueues {
    pub(crate) fn count(&mut self, prefix: &str) {
        if let Some(count) = self.0.get_mut(prefix) {
            *count += 1;
        } else if self.0.len() < PREFIXES_MAX {
            self.0.insert(prefix.to_owned(), 1);
        } else {
            self.0.values_mut().for_each(|count| *count -= 1);
            self.0.retain(|_, count| *count > 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_known_by_the_common_prefix_of_its_keys() {
        for (command, keys, prefix) in [
            ("lpush", "bull:mail:wait bull:mail:7", Some("bull:")),
            ("zadd", "unacked unacked_index", Some("unacked")),
            ("incr", "account:a account:b", None),
            ("llen", "bull:a bull:b", None),
            ("lpush", "users unread", None),
            ("lpush", "bull:{a} bull:b", None),
            ("lpush", "it's:a it's:b", None),
        ] {
            let mut used = QueueUse::default();
            used.note(catalog::find(command.as_bytes()), &keys.split(' ').map(Vec::from).collect());
            assert_eq!(used.prefix(), prefix, "{command} {keys}");
        }
    }

    #[test]
    fn rare_prefixes_neither_fill_memory_nor_hide_a_frequent_prefix() {
        let mut queues = SpreadQueues::default();
        for number in 0..1000 {
            queues.count(&number.to_string());
            queues.count("bull:");
        }
        assert!(queues.0.len() <= PREFIXES_MAX && queues.0["bull:"] > 900, "{queues:?}");
    }
}
