//! Messages of channels whose slots have just come from another shard. Proxies hear of that at different times: who subscribes here later
//! is told what it has missed.
//!
//! ```text
//!   slots come         --> starts[slot] = number of the next message
//!   PUBLISH            --> messages  17 18 19 ...     at most BYTES_MAX, and for KEPT_MS after slots have come last
//!   MISSED, SUBSCRIBE  --> those of the channel, from starts[slot] on
//! ```
//!
//! A new master keeps all messages in the same way, for the subscribers that come from the former master with REJOIN.
//!
//! Invariant: when a slot goes and comes again, nothing counts that was published before it went. Its subscribers have heard that.

use std::collections::VecDeque;
use std::sync::Arc;

use base::{Slot, SlotSet, Tick, glob};
use hashbrown::HashMap;

use super::Scope;

/// Who has not heard of the new routes by then (ms) misses messages.
const KEPT_MS: u64 = 60_000;
/// How long a new master keeps its messages, ms. A proxy with older routes closes its clients before that time ends.
const MASTERSHIP_KEPT_MS: u64 = 15_000;
/// The oldest messages go when there are more bytes.
const BYTES_MAX: usize = 32 << 20;
/// What a message takes besides its channel and its text, about (bytes).
const MESSAGE_BYTES: usize = 128;
/// Messages that are freed in one turn.
const FREED_PER_TURN: usize = 1000;

/// In place of a number: the slot has not come lately.
const NEVER: u64 = u64::MAX;

/// Channels of keyspace events begin so. Each shard tells of its own keys, so proxies subscribe to them at all shards.
const KEY_EVENTS: [&[u8]; 2] = [b"__key", b"__subkey"];

#[derive(Debug)]
struct Message {
    is_shard: bool,
    channel: Arc<[u8]>,
    text: Box<[u8]>,
}

impl Message {
    fn bytes(&self) -> usize {
        self.channel.len() + self.text.len() + MESSAGE_BYTES
    }

    /// Channel and text.
    fn parts(&self) -> (&[u8], &[u8]) {
        (&self.channel, &self.text)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Kept {
    /// By slot, the number of the first message that counts. Empty: no slot has come lately.
    starts: Vec<u64>,
    /// The same for patterns and keyspace events, if the shard had no slots before. Else their subscribers are here already.
    born: Option<u64>,
    /// The number of the first message of this mastership, while the mastership is new.
    promoted: Option<u64>,
    until: Tick,
    messages: VecDeque<Message>,
    /// Number of the first of them. The others follow without a gap.
    first: u64,
    /// Numbers of the messages in each channel.
    numbers: HashMap<Arc<[u8]>, VecDeque<u64>, foldhash::fast::RandomState>,
    bytes: usize,
}

impl Kept {
    /// The shard has other slots from now on.
    pub(crate) fn follow_slots(&mut self, own: &SlotSet, former: Option<&SlotSet>, now: Tick) {
        let is_new = former.is_none_or(SlotSet::is_empty);
        for slot in SlotSet::all().iter() {
            let had = former.is_some_and(|former| former.contains(slot));
            match (had, own.contains(slot)) {
                (false, true) => self.begin(slot, is_new, now),
                (true, false) => self.end(slot),
                _ => {}
            }
        }
        if own.is_empty() {
            self.born = None;
        }
    }

    /// Keeps the messages of a slot that comes from another shard. `is_new`: this one has no other slots.
    pub(crate) fn begin(&mut self, slot: Slot, is_new: bool, now: Tick) {
        let next = self.first + self.messages.len() as u64;
        if self.starts.is_empty() {
            self.starts = vec![NEVER; Slot::COUNT];
        }
        let start = &mut self.starts[slot.index()];
        *start = next.min(*start);
        if is_new && self.born.is_none() {
            self.born = Some(next);
        }
        self.until = now.plus_ms(KEPT_MS);
    }

    fn end(&mut self, slot: Slot) {
        if let Some(start) = self.starts.get_mut(slot.index()) {
            *start = NEVER;
        }
    }

    /// Keeps all messages, because this node is the new master, or is about to be.
    pub(crate) fn begin_mastership(&mut self, now: Tick) {
        self.promoted.get_or_insert(self.first + self.messages.len() as u64);
        self.until = self.until.max(now.plus_ms(MASTERSHIP_KEPT_MS));
    }

    /// The subscribers have got the messages so far, so a later mastership must not repeat them.
    pub(crate) fn end_mastership(&mut self) {
        self.promoted = None;
    }

    /// Whether keyspace events are kept too.
    pub(crate) fn keeps_all(&self) -> bool {
        self.is_new() || self.promoted.is_some()
    }

    /// Whether the shard had no slots until lately, so that others may not know of it yet.
    pub(crate) fn is_new(&self) -> bool {
        self.born.is_some()
    }

    /// Number of the first message in this channel that counts; `None`: all of its subscribers are here.
    fn start(&self, scope: Scope, channel: &[u8]) -> Option<u64> {
        if scope == Scope::Channel && KEY_EVENTS.iter().any(|prefix| channel.starts_with(prefix)) {
            return self.born;
        }
        // A proxy may come before this node has heard that the slot is here again. It has missed nothing yet.
        self.starts.get(Slot::of(channel).index()).copied().filter(|start| *start != NEVER)
    }

    /// Keeps a message, if some of its subscribers may not be here yet.
    #[inline]
    pub(super) fn add(&mut self, scope: Scope, channel: &[u8], text: &[u8]) {
        if !self.starts.is_empty() || self.promoted.is_some() {
            self.keep(scope, channel, text);
        }
    }

    #[cold]
    fn keep(&mut self, scope: Scope, channel: &[u8], text: &[u8]) {
        if self.promoted.is_none() && self.start(scope, channel).is_none() {
            return;
        }
        let known = self.numbers.get_key_value(channel).map(|(known, _)| Arc::clone(known));
        let channel = known.unwrap_or_else(|| Arc::from(channel));
        let number = self.first + self.messages.len() as u64;
        self.numbers.entry(Arc::clone(&channel)).or_default().push_back(number);
        let is_shard = scope == Scope::ShardChannel;
        let message = Message { is_shard, channel, text: text.into() };
        self.bytes += message.bytes();
        self.messages.push_back(message);
        while self.bytes > BYTES_MAX {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        let Some(message) = self.messages.pop_front() else { return };
        self.first += 1;
        self.bytes -= message.bytes();
        let Some(numbers) = self.numbers.get_mut(&*message.channel) else { return };
        numbers.pop_front();
        if numbers.is_empty() {
            self.numbers.remove(&*message.channel);
        }
    }

    /// What a subscriber to this name has missed that comes only now: channels and texts, in order.
    pub(super) fn missed(&self, scope: Scope, name: &[u8]) -> Vec<(&[u8], &[u8])> {
        let start = if scope == Scope::Pattern { self.born } else { self.start(scope, name) };
        self.since(start, scope, name).into_iter().map(|(_, message)| message.parts()).collect()
    }

    /// The messages of this mastership for these subscriptions, in order. Each comes with the index of its subscription.
    pub(super) fn of_mastership(
        &self,
        names: &[(Scope, &[u8])],
    ) -> impl Iterator<Item = (usize, (&[u8], &[u8]))> {
        let mut found = Vec::new();
        for (at, &(scope, name)) in names.iter().enumerate() {
            let messages = self.since(self.promoted, scope, name).into_iter();
            found.extend(messages.map(|(number, message)| (number, at, message)));
        }
        found.sort_by_key(|(number, ..)| *number);
        found.into_iter().map(|(_, at, message)| (at, message.parts()))
    }

    /// The messages for one subscription from the number `start` on, with their numbers.
    fn since(&self, start: Option<u64>, scope: Scope, name: &[u8]) -> Vec<(u64, &Message)> {
        let Some(start) = start else { return Vec::new() };
        let counts = |(number, message): &(u64, &Message)| {
            *number >= start && message.is_shard == (scope == Scope::ShardChannel)
        };
        if scope == Scope::Pattern {
            let later = (self.first..).zip(&self.messages).filter(counts);
            return later.filter(|(_, it)| glob::matches(name, &it.channel, false)).collect();
        }
        let numbered = |number: &u64| {
            Some((*number, self.messages.get(usize::try_from(number - self.first).ok()?)?))
        };
        self.numbers.get(name).into_iter().flatten().filter_map(numbered).filter(counts).collect()
    }

    /// Forgets everything, a part in each turn, when all have had the time to come.
    #[inline]
    pub(crate) fn tend(&mut self, now: Tick) {
        let is_off = self.starts.is_empty() && self.messages.is_empty() && self.promoted.is_none();
        if !is_off && now >= self.until {
            self.forget();
        }
    }

    #[cold]
    fn forget(&mut self) {
        (self.starts, self.born, self.promoted) = (Vec::new(), None, None);
        for _ in 0..FREED_PER_TURN.min(self.messages.len()) {
            self.drop_oldest();
        }
        if self.messages.is_empty() {
            *self = Kept::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Tick = Tick(0);

    /// Those of these channels.
    fn slots(names: &[&str]) -> SlotSet {
        names.iter().map(|name| Slot::of(name.as_bytes())).collect()
    }

    fn publish(kept: &mut Kept, lines: &[(&str, &str)]) {
        for (channel, text) in lines {
            kept.add(Scope::Channel, channel.as_bytes(), text.as_bytes());
        }
    }

    fn missed(kept: &Kept, scope: Scope, name: &str) -> String {
        let texts = kept.missed(scope, name.as_bytes()).into_iter().map(|(_, text)| text);
        String::from_utf8(texts.collect::<Vec<_>>().concat()).unwrap()
    }

    #[test]
    fn who_comes_later_hears_what_was_published_since_the_slot_came() {
        let mut kept = Kept::default();
        kept.follow_slots(&slots(&["b"]), Some(&slots(&["b", "c"])), NOW);
        publish(&mut kept, &[("b", "0")]);
        assert!(kept.messages.is_empty(), "no slot has come");
        kept.follow_slots(&slots(&["a", "b"]), Some(&slots(&["b"])), NOW);
        publish(&mut kept, &[("a", "1"), ("b", "2"), ("a", "3")]);
        kept.add(Scope::ShardChannel, b"a", b"4");
        assert_eq!(missed(&kept, Scope::Channel, "a"), "13");
        assert_eq!(missed(&kept, Scope::ShardChannel, "a"), "4");
        assert_eq!(missed(&kept, Scope::Channel, "b"), "", "its subscribers were here");
        assert_eq!(missed(&kept, Scope::Pattern, "*"), "", "and those of patterns");
    }

    #[test]
    fn a_slot_that_comes_again_begins_anew() {
        let (own, others) = (slots(&["a", "b"]), slots(&["b"]));
        let mut kept = Kept::default();
        kept.follow_slots(&own, Some(&others), NOW);
        publish(&mut kept, &[("a", "1")]);
        kept.follow_slots(&others, Some(&own), NOW);
        assert_eq!(missed(&kept, Scope::Channel, "a"), "");
        // A node with newer routes has sent the second one.
        kept.begin(Slot::of(b"a"), false, NOW);
        publish(&mut kept, &[("a", "2")]);
        kept.follow_slots(&own, Some(&others), NOW);
        publish(&mut kept, &[("a", "3")]);
        assert_eq!(missed(&kept, Scope::Channel, "a"), "23");
    }

    #[test]
    fn who_comes_back_before_its_slot_has_missed_nothing() {
        let (own, others) = (slots(&["a", "b"]), slots(&["b"]));
        let mut kept = Kept::default();
        kept.follow_slots(&own, None, NOW);
        publish(&mut kept, &[("a", "1")]);
        kept.add(Scope::ShardChannel, b"a", b"2");
        kept.follow_slots(&others, Some(&own), NOW);
        assert!(kept.is_new(), "patterns may still come");
        for scope in [Scope::Channel, Scope::ShardChannel] {
            assert_eq!(missed(&kept, scope, "a"), "", "{scope:?}: it was heard");
        }
    }

    #[test]
    fn a_new_shard_keeps_everything_for_patterns() {
        let (own, none) = (slots(&["a"]), SlotSet::default());
        let mut kept = Kept::default();
        kept.follow_slots(&own, Some(&none), NOW);
        publish(&mut kept, &[("a", "1"), ("__keyspace@0__:b", "2")]);
        assert!(kept.is_new());
        assert_eq!(missed(&kept, Scope::Pattern, "*"), "12");
        assert_eq!(missed(&kept, Scope::Pattern, "__key*"), "2");
        assert_eq!(missed(&kept, Scope::Channel, "__keyspace@0__:b"), "2");
        kept.follow_slots(&none, Some(&own), NOW);
        kept.follow_slots(&own, Some(&none), NOW);
        assert_eq!(missed(&kept, Scope::Pattern, "*"), "", "it was left, and is new again");
    }

    #[test]
    fn a_new_master_keeps_the_messages_of_its_mastership_in_order() {
        let names: [(Scope, &[u8]); 2] = [(Scope::Channel, b"a"), (Scope::Pattern, b"__key*")];
        let texts = |kept: &Kept| Vec::from_iter(kept.of_mastership(&names).map(|(_, it)| it.1[0]));
        let mut kept = Kept::default();
        for _ in 0..2 {
            kept.end_mastership();
            kept.begin_mastership(NOW);
            publish(&mut kept, &[("a", "1"), ("__keyspace@0__:b", "2"), ("c", "x"), ("a", "3")]);
            assert_eq!(texts(&kept), b"123");
        }
        kept.tend(NOW.plus_ms(MASTERSHIP_KEPT_MS));
        assert!(kept.messages.is_empty() && !kept.keeps_all());
    }

    #[test]
    fn messages_are_kept_for_a_while_and_in_bounds() {
        let mut kept = Kept::default();
        kept.follow_slots(&slots(&["a"]), None, NOW);
        let large = "x".repeat(BYTES_MAX / 4);
        publish(&mut kept, &[("a", large.as_str()); 5]);
        publish(&mut kept, &[("a", "1")]);
        assert!(kept.bytes <= BYTES_MAX && kept.messages.len() == 4, "{}", kept.messages.len());
        assert_eq!(missed(&kept, Scope::Channel, "a").len(), 3 * large.len() + 1);
        kept.tend(NOW.plus_ms(KEPT_MS - 1));
        assert!(!kept.messages.is_empty());
        kept.tend(NOW.plus_ms(KEPT_MS));
        assert!(kept.messages.is_empty() && kept.numbers.is_empty() && !kept.is_new());
    }
}
