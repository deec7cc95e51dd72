//! Finds queues whose keys are spread over several shards, for `keep-together-auto` and `pollux instance advise`.

use std::collections::{BTreeMap, BTreeSet};

use base::KeyGroups;
use catalog::{Args, CommandSpec, Flag, Group};

/// The most queues that a proxy counts.
const QUEUES_MAX: usize = 256;
/// A queue with a lower count is left out of reports.
const REPORTED_COUNT_MIN: u64 = 10;
/// A request with more unrelated prefixes is not about a queue.
const PREFIXES_MAX: usize = 4;
/// A shorter common prefix is probably an accident, bytes.
const PREFIX_BYTES_MIN: usize = 3;

/// Keys that begin alike.
#[derive(Debug)]
struct Family {
    common: Vec<u8>,
    /// The family has several distinct keys, so their common prefix contains no job id.
    has_several: bool,
}

impl Family {
    fn prefix(&self) -> Option<&str> {
        let common = &self.common;
        let mut colons = (PREFIX_BYTES_MIN..=common.len()).filter(|end| common[end - 1] == b':');
        let end = if self.has_several { colons.next_back() } else { colons.next() };
        let prefix = str::from_utf8(&common[..end.unwrap_or(common.len())]).ok()?;
        KeyGroups::is_prefix(prefix).then_some(prefix)
    }
}

/// The keys that one request has used.
#[derive(Debug, Default)]
pub(crate) struct QueueUse {
    families: Vec<Family>,
    /// The request has written to a list, a sorted set or a stream.
    has_queue: bool,
    /// No key group can hold all keys.
    is_unfit: bool,
}

impl QueueUse {
    pub(crate) fn of_command(spec: &CommandSpec, args: &Args<'_>) -> QueueUse {
        let mut used = QueueUse { has_queue: writes_queue(spec), ..QueueUse::default() };
        let _ = catalog::keys(spec, args, |at, _| used.note_key(args.key(at)));
        used
    }

    pub(crate) fn note(&mut self, spec: Option<&CommandSpec>, keys: &BTreeSet<Vec<u8>>) {
        self.has_queue |= spec.is_some_and(writes_queue);
        keys.iter().for_each(|key| self.note_key(key));
    }

    fn note_key(&mut self, key: &[u8]) {
        // The prefix of a key with a hash tag does not decide its slot.
        self.is_unfit |= key.len() < PREFIX_BYTES_MIN || key.contains(&b'{');
        if self.is_unfit {
            return;
        }
        let head = &key[..PREFIX_BYTES_MIN];
        if let Some(family) = self.families.iter_mut().find(|it| it.common.starts_with(head)) {
            let shared = family.common.iter().zip(key).take_while(|(a, b)| a == b).count();
            family.has_several |= family.common != key;
            family.common.truncate(shared);
        } else {
            self.families.push(Family { common: key.to_vec(), has_several: false });
            self.is_unfit = self.families.len() > PREFIXES_MAX;
        }
    }

    /// The prefix of a key group that would keep the request in one shard. Commas join several prefixes.
    pub(crate) fn prefix(&self) -> Option<String> {
        if !self.has_queue || self.is_unfit {
            return None;
        }
        let mut prefixes = self.families.iter().map(Family::prefix).collect::<Option<Vec<_>>>()?;
        prefixes.sort_unstable();
        Some(prefixes.join(","))
    }
}

fn writes_queue(spec: &CommandSpec) -> bool {
    spec.has(Flag::Write) && matches!(spec.group, Group::List | Group::SortedSet | Group::Stream)
}

/// Lower bounds for the counts of the most frequent prefixes (the summary of Misra and Gries).
#[derive(Debug, Default)]
pub(crate) struct SpreadQueues(BTreeMap<String, u64>);

impl SpreadQueues {
    pub(crate) fn count(&mut self, prefix: String) {
        if let Some(count) = self.0.get_mut(&prefix) {
            *count += 1;
        } else if self.0.len() < QUEUES_MAX {
            self.0.insert(prefix, 1);
        } else {
            self.0.values_mut().for_each(|count| *count -= 1);
            self.0.retain(|_, count| *count > 0);
        }
    }

    pub(crate) fn report(&self) -> BTreeMap<String, u64> {
        let frequent = self.0.iter().filter(|(_, count)| **count >= REPORTED_COUNT_MIN);
        frequent.map(|(prefix, count)| (prefix.clone(), *count)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_known_by_the_common_prefix_of_its_keys() {
        for (command, keys, prefix) in [
            ("lpush", "bull:mail:wait bull:mail:7", Some("bull:mail:")),
            ("lpush", "bull:mail:wait bull:media:7", Some("bull:")),
            ("rpush", "rq:job:7 rq:queue:default", Some("rq:")),
            ("lpush", "queues queue:default", Some("queue")),
            ("brpop", "celery celery\x06\x163", Some("celery")),
            ("lpush", "pending job:7:data", Some("job:,pending")),
            ("zadd", "unacked unacked_index", Some("unacked")),
            ("incr", "account:a account:b", None),
            ("llen", "bull:a bull:b", None),
            ("lpush", "one two three four five", None),
            ("lpush", "a b", None),
            ("lpush", "bull:{a} bull:b", None),
            ("lpush", "it's:a it's:b", None),
        ] {
            let mut used = QueueUse::default();
            used.note(catalog::find(command.as_bytes()), &keys.split(' ').map(Vec::from).collect());
            assert_eq!(used.prefix().as_deref(), prefix, "{command} {keys}");
        }
    }

    #[test]
    fn rare_prefixes_neither_fill_memory_nor_hide_a_frequent_prefix() {
        let mut queues = SpreadQueues::default();
        for number in 0..1000 {
            queues.count(number.to_string());
            queues.count("bull:".to_owned());
        }
        assert!(queues.0.len() <= QUEUES_MAX && queues.0["bull:"] > 900, "{queues:?}");
        assert_eq!(queues.report().len(), 1);
    }
}
