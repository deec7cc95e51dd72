//! Finds queues whose keys are spread over several shards, for `keep-together-auto` and `pollux instance advise`.
//!
//! A **queue** is a list, sorted set or stream that many requests write to, with the keys that begin alike. Requests on ever
//! different lists, such as `user:7:followers` and `user:9:following`, have a common prefix too, but are no queue.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use base::KeyGroups;
use catalog::{Args, CommandSpec, Flag, Group};

/// The most queues that a proxy counts.
const QUEUES_MAX: usize = 256;
/// For each prefix, a proxy counts the uses of this many lists. So it finds each list that has more than a 17th of the uses.
const LISTS_MAX: usize = 16;
/// A request counts once one of its lists has this count.
const LIST_COUNT_MIN: u64 = 5;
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
    /// Hashes of the first lists, sorted sets and streams that the request has written to.
    lists: Vec<u64>,
    /// No key group can hold all keys.
    is_unfit: bool,
}

impl QueueUse {
    pub(crate) fn of_command(spec: &CommandSpec, args: &Args<'_>) -> QueueUse {
        let mut used = QueueUse::default();
        let _ = catalog::keys(spec, args, |at, _| used.note_key(args.key(at), writes_list(spec)));
        used
    }

    pub(crate) fn note(&mut self, spec: Option<&CommandSpec>, keys: &BTreeSet<Vec<u8>>) {
        keys.iter().for_each(|key| self.note_key(key, spec.is_some_and(writes_list)));
    }

    fn note_key(&mut self, key: &[u8], is_list: bool) {
        // A request must not displace its own lists from the counts.
        if is_list && self.lists.len() < LISTS_MAX / 2 {
            let mut hasher = DefaultHasher::new();
            key.hash(&mut hasher);
            if !self.lists.contains(&hasher.finish()) {
                self.lists.push(hasher.finish());
            }
        }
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
    fn prefix(&self) -> Option<String> {
        if self.lists.is_empty() || self.is_unfit {
            return None;
        }
        let mut prefixes = self.families.iter().map(Family::prefix).collect::<Option<Vec<_>>>()?;
        prefixes.sort_unstable();
        Some(prefixes.join(","))
    }
}

fn writes_list(spec: &CommandSpec) -> bool {
    spec.has(Flag::Write) && matches!(spec.group, Group::List | Group::SortedSet | Group::Stream)
}

/// The most frequent of many items, in bounded memory (the summary of Misra and Gries).
/// Each item has a lower bound for its count, and a value.
#[derive(Debug, Default)]
struct Frequent<Item, Value, const MAX: usize>(BTreeMap<Item, (u64, Value)>);

impl<Item: Ord, Value: Default, const MAX: usize> Frequent<Item, Value, MAX> {
    /// `None`: there is no room for the item yet.
    fn count(&mut self, item: Item) -> Option<(u64, &mut Value)> {
        if self.0.len() == MAX && !self.0.contains_key(&item) {
            self.0.retain(|_, (count, _)| {
                *count -= 1;
                *count > 0
            });
            return None;
        }
        let (count, value) = self.0.entry(item).or_default();
        *count += 1;
        Some((*count, value))
    }
}

/// What is known of the requests with one prefix.
#[derive(Debug, Default)]
struct Queue {
    lists: Frequent<u64, (), LISTS_MAX>,
    /// The requests that have used a frequent list.
    requests: u64,
}

/// Counts the requests over several shards, by their prefixes.
#[derive(Debug, Default)]
pub(crate) struct SpreadQueues(Frequent<String, Queue, QUEUES_MAX>);

impl SpreadQueues {
    pub(crate) fn count(&mut self, used: &QueueUse) {
        let Some((_, queue)) = used.prefix().and_then(|it| self.0.count(it)) else { return };
        let counts = used.lists.iter().filter_map(|list| Some(queue.lists.count(*list)?.0));
        if counts.max() >= Some(LIST_COUNT_MIN) {
            // The requests that have made the first list frequent count too.
            queue.requests = LIST_COUNT_MIN.max(queue.requests + 1);
        }
    }

    pub(crate) fn report(&self) -> BTreeMap<String, u64> {
        let counts = self.0.0.iter().map(|(prefix, (_, queue))| (prefix, queue.requests));
        let frequent = counts.filter(|(_, count)| *count >= REPORTED_COUNT_MIN);
        frequent.map(|(prefix, count)| (prefix.clone(), count)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(command: &str, keys: &str) -> QueueUse {
        let mut used = QueueUse::default();
        used.note(catalog::find(command.as_bytes()), &keys.split(' ').map(Vec::from).collect());
        used
    }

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
            assert_eq!(request(command, keys).prefix().as_deref(), prefix, "{command} {keys}");
        }
    }

    #[test]
    fn only_requests_that_share_a_list_are_a_queue() {
        let mut queues = SpreadQueues::default();
        for number in 0..10_000 {
            let [one, other] = [number * 7 % 1000, number * 13 % 997];
            queues.count(&request("zadd", &format!("user:{one}:following user:{other}:followers")));
            queues.count(&request("rpush", &format!("rq:queue:{} rq:log:{number}", number % 3)));
        }
        let report = queues.report();
        assert!(report.keys().eq(["rq:"]) && report["rq:"] > 9900, "{report:?}");
    }

    #[test]
    fn rare_prefixes_neither_fill_memory_nor_hide_a_frequent_prefix() {
        let mut queues = SpreadQueues::default();
        for number in 1000..2000 {
            queues.count(&request("lpush", &format!("{number}:wait {number}:7")));
            queues.count(&request("lpush", "bull:wait bull:7"));
        }
        let report = queues.report();
        assert!(queues.0.0.len() <= QUEUES_MAX && report["bull:"] > 900, "{queues:?}");
        assert_eq!(report.len(), 1);
    }
}
