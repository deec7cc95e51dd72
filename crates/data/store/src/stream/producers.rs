//! The messages that producers have sent to a stream, by which a repeated XADD is recognized.
//!
//! A message is as old as the time in the ID of its entry, as in Redis. So its age is the same on every node and in every file.
//!
//! Invariants
//! - Each producer has at least one message, and at most as many as the window allows.
//! - All indexes hold the same messages, which count as [`BYTES_MAX`] at most.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::UnixMs;
use wire::effect::ProducersChange;
use wire::rdb::load;
use wire::stream::{Idempotence, StreamId};

/// Beyond this a stream forgets its oldest messages (bytes). The meaning of an effect depends on these three numbers, so they
/// never change.
const BYTES_MAX: usize = 256 << 20;
/// The memory of a message and of a producer besides the names, about (bytes).
const MESSAGE_BYTES: usize = 224;
const PRODUCER_BYTES: usize = 896;

type Name = Arc<[u8]>;

#[derive(Clone, Debug, Default)]
pub struct Producers {
    state: Idempotence,
    by_name: BTreeMap<Name, Producer>,
    /// Entry, producer, message.
    by_age: BTreeSet<(StreamId, Name, Name)>,
    message_bytes: usize,
}

#[derive(Clone, Debug, Default)]
struct Producer {
    entries: BTreeMap<Name, StreamId>,
    by_age: BTreeSet<(StreamId, Name)>,
}

impl Producers {
    pub(super) fn load(parts: &load::Producers) -> Producers {
        let mut producers = Producers { state: parts.state, ..Producers::default() };
        for load::Producer { name, messages } in &parts.list {
            messages.iter().for_each(|(message, id)| producers.remember(name, message, *id));
        }
        producers
    }

    pub fn state(&self) -> Idempotence {
        self.state
    }

    /// The entry of a message, unless the message has expired. `now` is the time of the system's clock, as in IDs.
    pub fn find(&self, producer: &[u8], message: &[u8], now: UnixMs) -> Option<StreamId> {
        let id = *self.by_name.get(producer)?.entries.get(message)?;
        (!self.is_expired(id, now)).then_some(id)
    }

    /// The number of expired messages, up to `count_max`.
    pub fn expired(&self, now: UnixMs, count_max: usize) -> usize {
        self.by_age.iter().take(count_max).take_while(|it| self.is_expired(it.0, now)).count()
    }

    /// The numbers of producers and of messages that have not expired.
    pub fn tracked(&self, now: UnixMs) -> (usize, usize) {
        let newest = self.by_name.values().filter_map(|producer| producer.by_age.last());
        let producers = newest.filter(|(id, _)| !self.is_expired(*id, now)).count();
        (producers, self.by_age.len() - self.expired(now, usize::MAX))
    }

    fn is_expired(&self, id: StreamId, now: UnixMs) -> bool {
        now.0.saturating_sub(id.ms) > u64::from(self.state.window.seconds) * 1000
    }

    /// Each producer with its messages, oldest first.
    pub fn by_name(
        &self,
    ) -> impl ExactSizeIterator<Item = (&[u8], impl ExactSizeIterator<Item = (&[u8], StreamId)>)>
    {
        self.by_name.iter().map(|(name, producer)| {
            (&**name, producer.by_age.iter().map(|(id, message)| (&**message, *id)))
        })
    }

    /// Producer, message and entry, oldest first.
    pub fn messages(&self) -> impl ExactSizeIterator<Item = (&[u8], &[u8], StreamId)> {
        self.by_age.iter().map(|(id, producer, message)| (&**producer, &**message, *id))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.message_bytes + self.by_name.len() * PRODUCER_BYTES
    }

    /// Returns the old content if the window has changed.
    pub(crate) fn change(&mut self, change: ProducersChange<'_>) -> Option<Producers> {
        match change {
            ProducersChange::Set(state) if state.window == self.state.window => self.state = state,
            ProducersChange::Set(state) => {
                return Some(std::mem::replace(self, Producers { state, ..Producers::default() }));
            }
            ProducersChange::Remember { producer, message, id } => {
                self.remember(producer, message, id);
                self.state.added = self.state.added.wrapping_add(1);
            }
            ProducersChange::Forget { count } => {
                (0..count.min(self.by_age.len() as u64)).for_each(|_| self.forget_oldest());
            }
        }
        None
    }

    fn remember(&mut self, producer: &[u8], message: &[u8], id: StreamId) {
        self.forget(producer, message);
        let is_full = |it: &&Producer| it.entries.len() >= self.state.window.messages as usize;
        let full = self.by_name.get(producer).filter(is_full);
        if let Some((_, oldest)) = full.and_then(|it| it.by_age.first().cloned()) {
            self.forget(producer, &oldest);
        }
        self.message_bytes += MESSAGE_BYTES + producer.len() + message.len();
        let (slot, message) = (self.by_name.entry(producer.into()), Name::from(message));
        self.by_age.insert((id, Arc::clone(slot.key()), Arc::clone(&message)));
        let producer = slot.or_default();
        producer.by_age.insert((id, Arc::clone(&message)));
        producer.entries.insert(message, id);
        while self.memory_bytes() > BYTES_MAX {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        if let Some((_, producer, message)) = self.by_age.first().cloned() {
            self.forget(&producer, &message);
        }
    }

    fn forget(&mut self, name: &[u8], message: &[u8]) {
        let Some(producer) = self.by_name.get_mut(name) else { return };
        let Some((message, id)) = producer.entries.remove_entry(message) else { return };
        self.message_bytes -= MESSAGE_BYTES + name.len() + message.len();
        producer.by_age.remove(&(id, Arc::clone(&message)));
        if producer.entries.is_empty() {
            self.by_name.remove(name);
        }
        self.by_age.remove(&(id, name.into(), message));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_expire_and_leave_no_memory() {
        let (mut producers, id) = (Producers::default(), |ms| StreamId::new(ms, 0));
        producers.remember(b"p", b"a", id(1));
        producers.remember(b"q", b"a", id(2));
        producers.remember(b"p", b"a", id(3));
        assert_eq!(producers.find(b"q", b"a", UnixMs(100_002)), Some(id(2)));
        let now = UnixMs(100_003);
        assert_eq!(producers.find(b"q", b"a", now), None);
        assert_eq!((producers.expired(now, 9), producers.tracked(now)), (1, (1, 1)));
        producers.change(ProducersChange::Forget { count: 1 });
        assert_eq!(producers.find(b"p", b"a", now), Some(id(3)));
        producers.change(ProducersChange::Forget { count: u64::MAX });
        assert_eq!(producers.memory_bytes(), 0);
    }

    #[test]
    fn the_oldest_messages_make_room() {
        let (mut producers, name) = (Producers::default(), vec![0; BYTES_MAX / 64]);
        (0..70).for_each(|n| producers.remember(&name, &[n], StreamId::new(n.into(), 0)));
        assert!(producers.messages().map(|(.., id)| id.ms).eq(7..70));
    }
}
