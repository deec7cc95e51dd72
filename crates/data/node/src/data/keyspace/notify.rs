//! Keyspace events: telling subscribers what commands, expiry and eviction do to keys.
//!
//! ```text
//!   command --notify(class, event, key)--> pending --end of the command--> __keyspace@<db>__:<key>   event
//!                  |                                                       __keyevent@<db>__:<event> key
//!                  `- class not in notify-keyspace-events: nothing happens, at the cost of one test of a bit
//! ```
//!
//! A keyspace knows no subscribers: it queues what is to be told, and the shell publishes it when the command has
//! ended, before a PUBLISH of the same transaction, and between the commands of EXEC. So a client that listens to
//! itself hears of its own change behind the reply, and everybody hears in the order in which things happened.
//!
//! Invariants
//! - With the parameter empty the queue stays empty.
//! - An event is published after the change that it tells of.

use std::collections::HashSet;

use store::{Entry, Kind, Outcome};
use wire::data_type::DataType;
use wire::effect::{Effect, End};
use wire::record::Flags;

use super::{Applied, Deferred, Keyspace};

/// The classes of `notify-keyspace-events`, each with its letter there. (Events of arrays never happen here.)
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Class {
    Generic,
    String,
    List,
    Set,
    Hash,
    Zset,
    Expired,
    Evicted,
    Stream,
    /// The types that Redis has as modules.
    Module,
    /// A client looked for a key that is not there.
    KeyMiss,
    /// A key came into being; told before what was done to it.
    New,
    /// The whole value of a key was replaced.
    Overwritten,
    /// The new value has another type.
    TypeChanged,
}

impl Class {
    const LETTERS: [(char, Class); 14] = [
        ('g', Class::Generic),
        ('$', Class::String),
        ('l', Class::List),
        ('s', Class::Set),
        ('h', Class::Hash),
        ('z', Class::Zset),
        ('x', Class::Expired),
        ('e', Class::Evicted),
        ('t', Class::Stream),
        ('d', Class::Module),
        ('m', Class::KeyMiss),
        ('n', Class::New),
        ('o', Class::Overwritten),
        ('c', Class::TypeChanged),
    ];

    const OVERWRITES: u16 = Class::Overwritten.bit() | Class::TypeChanged.bit();

    const fn bit(self) -> u16 {
        1 << self as u16
    }

    /// `A` stands for all classes except these four.
    fn is_in_all(self) -> bool {
        !matches!(self, Class::KeyMiss | Class::New | Class::Overwritten | Class::TypeChanged)
    }
}

/// Which events are told, and under which kinds of channel.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Wanted {
    /// Bits of classes; none when no kind of channel is wanted.
    classes: u16,
    /// `K`: `__keyspace@<db>__:<key>`.
    by_key: bool,
    /// `E`: `__keyevent@<db>__:<event>`.
    by_event: bool,
    /// `S`, `T`, `I` and `V`: the channels that name fields of hashes.
    with_fields: [bool; 4],
}

impl Wanted {
    /// From the letters of `notify-keyspace-events`; the configuration has checked them.
    pub(crate) fn parse(letters: &str) -> Wanted {
        let (by_key, by_event) = (letters.contains('K'), letters.contains('E'));
        let with_fields = ['S', 'T', 'I', 'V'].map(|letter| letters.contains(letter));
        let is_all = letters.contains('A');
        let is_wanted = |(letter, class): &&(char, Class)| {
            letters.contains(*letter) || (is_all && class.is_in_all())
        };
        let bits = Class::LETTERS.iter().filter(is_wanted).map(|(_, class)| class.bit());
        let classes =
            if by_key || by_event || with_fields.contains(&true) { bits.sum() } else { 0 };
        Wanted { classes, by_key, by_event, with_fields }
    }

    fn names_fields(self) -> bool {
        self.with_fields.contains(&true)
    }
}

/// A longer key has no channels for single fields, because the name of each such channel repeats the key.
const FIELD_CHANNEL_KEY_BYTES_MAX: usize = 1024;

/// One event that is to be told.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Notice {
    db: u16,
    event: &'static str,
    key: Box<[u8]>,
    /// Empty unless the event is about fields of a hash, and a channel names them.
    fields: Vec<Box<[u8]>>,
}

impl Notice {
    /// Calls `publish` with each channel and its message.
    pub(crate) fn messages(&self, wanted: Wanted, mut publish: impl FnMut(&[u8], &[u8])) {
        let (event, key) = (self.event.as_bytes(), &*self.key);
        let mut send = |kind: &str, name: &[&[u8]], message: &[u8]| {
            let mut channel = format!("__{kind}@{}__:", self.db).into_bytes();
            name.iter().for_each(|part| channel.extend_from_slice(part));
            publish(&channel, message);
        };
        if wanted.by_key {
            send("keyspace", &[key], event);
        }
        if wanted.by_event {
            send("keyevent", &[event], key);
        }
        if self.fields.is_empty() {
            return;
        }
        let counted = |name: &[u8]| [format!("{}:", name.len()).as_bytes(), name].concat();
        let fields = self.fields.iter().map(|field| counted(field)).collect::<Vec<_>>().join(&b',');
        let [by_key, by_event, by_field, by_event_and_key] = wanted.with_fields;
        if by_key {
            send("subkeyspace", &[key], &[event, &fields].join(&b'|'));
        }
        if by_event {
            send("subkeyevent", &[event], &[&counted(key)[..], &fields].join(&b'|'));
        }
        // A line feed in the key would make the name of the channel ambiguous.
        if by_field && key.len() <= FIELD_CHANNEL_KEY_BYTES_MAX && !key.contains(&b'\n') {
            self.fields
                .iter()
                .for_each(|field| send("subkeyspaceitem", &[key, b"\n", field], event));
        }
        if by_event_and_key {
            send("subkeyspaceevent", &[event, b"|", key], &fields);
        }
    }
}

/// Events that have happened and are not told yet.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    wanted: Wanted,
    pending: Vec<Notice>,
    /// The running command has removed the key that it writes next: Redis overwrites, so the key is not new.
    is_overwriting: bool,
    /// The type of the removed key.
    replaced: Option<Kind>,
}

impl Notices {
    #[inline]
    pub(super) fn wants(&self, class: Class) -> bool {
        self.wanted.classes & class.bit() != 0
    }

    #[inline]
    pub(super) fn add(&mut self, db: u16, class: Class, event: &'static str, key: &[u8]) {
        if self.wants(class) {
            self.push(db, event, key);
        }
    }

    #[cold]
    fn push(&mut self, db: u16, event: &'static str, key: &[u8]) {
        self.pending.push(Notice { db, event, key: key.into(), fields: Vec::new() });
    }

    #[cold]
    fn push_fields<'f>(
        &mut self,
        db: u16,
        event: &'static str,
        key: &[u8],
        fields: impl FnOnce() -> Vec<&'f [u8]>,
    ) {
        let fields = if self.wanted.names_fields() { fields() } else { Vec::new() };
        let fields = fields.into_iter().map(Box::from).collect();
        self.pending.push(Notice { db, event, key: key.into(), fields });
    }
}

impl Keyspace {
    /// Tells subscribers of an event in the selected database. Call it where Redis does: after the change, once for
    /// each key and event, also when a command needed several effects.
    #[inline]
    pub(crate) fn notify(&mut self, class: Class, event: &'static str, key: &[u8]) {
        self.notices.add(self.db, class, event, key);
    }

    /// Whether somebody may be told of such events.
    #[inline]
    pub(crate) fn wants(&self, class: Class) -> bool {
        self.notices.wants(class)
    }

    /// The same for a key of another database (COPY, MOVE).
    #[inline]
    pub(crate) fn notify_in(&mut self, db: u16, class: Class, event: &'static str, key: &[u8]) {
        self.notices.add(db, class, event, key);
    }

    /// Queues an event about one field of a hash.
    #[inline]
    pub(crate) fn notify_field(&mut self, event: &'static str, key: &[u8], field: &[u8]) {
        if self.wants(Class::Hash) {
            self.notices.push_fields(self.db, event, key, || vec![field]);
        }
    }

    /// Applies an effect on the hash `key`, and queues its events.
    #[inline]
    pub(crate) fn apply_to_hash(
        &mut self,
        event: &'static str,
        key: &[u8],
        effect: &Effect<'_>,
    ) -> Applied {
        let outcome = self.write(self.db, effect, Flags::NONE, merge::Cause::Client)?;
        self.notify_hash(self.db, event, key, effect);
        Ok(outcome)
    }

    /// Queues `event` with the fields of the effect, and `del` if the effect removed the last field.
    #[inline]
    pub(super) fn notify_hash(
        &mut self,
        db: u16,
        event: &'static str,
        key: &[u8],
        effect: &Effect<'_>,
    ) {
        if self.wants(Class::Hash) {
            self.notices.push_fields(db, event, key, || fields_of(effect));
        }
        let removes = matches!(effect, Effect::HashDelete { .. });
        if removes && self.wants(Class::Generic) && self.visible(db, key).is_none() {
            self.notify_in(db, Class::Generic, "del", key);
        }
    }

    /// Queues the events about the value that a string is about to replace: the value has expired, or is overwritten.
    #[inline]
    pub(crate) fn notify_before_set(&mut self, key: &[u8]) {
        if self.notices.wanted.classes & (Class::Expired.bit() | Class::OVERWRITES) != 0 {
            self.settle(key);
            self.notify_kinds(self.db, key, self.kind_for_events(self.db, key), Some(Kind::String));
        }
    }

    /// The type of a key, for [`Keyspace::notify_overwritten`]. The key is not looked up while those events are off.
    #[inline]
    pub(crate) fn kind_for_events(&self, db: u16, key: &[u8]) -> Option<Kind> {
        let is_wanted = self.notices.wanted.classes & Class::OVERWRITES != 0;
        is_wanted.then(|| self.visible(db, key).map(Entry::kind))?
    }

    /// Queues the events of a key whose value of type `old` was replaced.
    pub(crate) fn notify_overwritten(&mut self, db: u16, key: &[u8], old: Option<Kind>) {
        self.notify_kinds(db, key, old, self.kind_for_events(db, key));
    }

    fn notify_kinds(&mut self, db: u16, key: &[u8], old: Option<Kind>, new: Option<Kind>) {
        if old.is_some() && new.is_some() {
            self.notify_in(db, Class::Overwritten, "overwritten", key);
            if old != new {
                self.notify_in(db, Class::TypeChanged, "type_changed", key);
            }
        }
    }

    /// Tells of `event`, which took elements away, and of `del` if it was the last one.
    #[inline]
    pub(crate) fn notify_removal(&mut self, class: Class, event: &'static str, key: &[u8]) {
        self.notify(class, event, key);
        if self.notices.wants(Class::Generic) && self.visible(self.db, key).is_none() {
            self.notify(Class::Generic, "del", key);
        }
    }

    /// Tells of a result that was stored under `key`: `event`, or `del` if the result was empty and took the place of
    /// something.
    pub(crate) fn notify_stored(
        &mut self,
        class: Class,
        event: &'static str,
        key: &[u8],
        stored: Stored,
    ) {
        self.notices.is_overwriting = false;
        let replaced = self.notices.replaced.take();
        self.notify_overwritten(self.db, key, replaced);
        match stored {
            Stored::Something => self.notify(class, event, key),
            Stored::NothingInPlaceOfSomething => self.notify(Class::Generic, "del", key),
            Stored::Nothing => {}
        }
    }

    /// Removes what is there under a key that the command writes next, or leaves empty, and tells of with
    /// [`Keyspace::notify_stored`]; returns whether there was something. Subscribers hear of the overwriting only.
    /// What nothing follows (`leaves_nothing`) is removed as it is: a key that is due does not expire before.
    pub(crate) fn make_way(&mut self, key: &[u8], leaves_nothing: bool) -> Applied<bool> {
        let was_there = if leaves_nothing && !self.is_global() {
            self.store.db(self.db).get(key).is_some()
        } else {
            self.inspect(key).is_some()
        };
        self.notices.replaced = self.kind_for_events(self.db, key);
        if was_there {
            self.apply(Effect::Delete { key })?;
            self.notices.is_overwriting = self.notices.wants(Class::New);
        }
        Ok(was_there)
    }

    /// `None`: no events are wanted.
    #[inline]
    pub(super) fn merged_events(&self, change: &merge::Change<'_>) -> Option<MergedEvents> {
        let (db, key) = (change.db, change.key);
        // The clock of the other region may be ahead.
        let is_due = |at| at <= self.now.max(change.stamp.time());
        let deadline = || self.store.db(db).get(key).and_then(Entry::expiry);
        (self.notices.wanted.classes != 0).then(|| MergedEvents {
            db,
            key: key.into(),
            expires_key: change.is_cleanup() && change.clears() && deadline().is_some_and(is_due),
            expires_fields: change.is_cleanup() && !change.clears(),
            value: None,
            deadline: None,
            fields: self.notices.wanted.names_fields().then(Vec::new),
        })
    }

    pub(super) fn notify_merged(&mut self, events: &MergedEvents) {
        let MergedEvents { db, ref key, value, deadline, ref fields, .. } = *events;
        let last = match self.store.db(db).get(key) {
            Some(_) => deadline,
            None if events.expires_key => {
                return self.notify_in(db, Class::Expired, "expired", key);
            }
            None => value.filter(|(_, event)| *event != "del").map(|_| (Class::Generic, "del")),
        };
        for (class, event) in value.into_iter().chain(last) {
            if self.wants(class) {
                let fields = fields.iter().flatten().filter(|(of, _)| *of == event);
                self.notices
                    .push_fields(db, event, key, || fields.map(|(_, field)| &**field).collect());
            }
        }
    }

    pub(super) fn set_wanted(&mut self, wanted: Wanted) {
        self.notices.wanted = wanted;
    }

    pub(crate) fn wanted(&self) -> Wanted {
        self.notices.wanted
    }

    /// Whether subscribers, or clients that track keys, are to be told something.
    #[inline]
    pub(crate) fn has_news(&self) -> bool {
        !self.notices.pending.is_empty() || self.interest.has_changes()
    }

    pub(crate) fn take_notices(&mut self) -> Vec<Notice> {
        let notices = std::mem::take(&mut self.notices.pending);
        if !self.is_tentative() {
            return notices;
        }
        self.defer(Deferred::Events(notices));
        Vec::new()
    }

    /// Queues events again that were deferred.
    pub(crate) fn put_notices(&mut self, notices: Vec<Notice>) {
        self.notices.pending.extend(notices);
    }

    /// The key that an effect is about to bring into being, if somebody wants to know.
    #[inline]
    pub(super) fn foresee_new<'e>(
        &mut self,
        db: u16,
        effect: &'e Effect<'_>,
    ) -> Option<(u16, &'e [u8])> {
        if !self.notices.wants(Class::New) {
            return None;
        }
        let is_overwriting = std::mem::take(&mut self.notices.is_overwriting);
        let (db, key) = written(db, effect)?;
        // What RENAME and COPY replace is removed first, also in Redis.
        let is_replacing = matches!(effect, Effect::Rename { .. } | Effect::Copy { .. });
        let is_new = !is_overwriting && self.store.db(db).get(key).is_none();
        (is_replacing || is_new).then_some((db, key))
    }
}

/// What a command that stores its result has stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stored {
    Something,
    Nothing,
    NothingInPlaceOfSomething,
}

impl Stored {
    pub(crate) fn of(is_empty: bool, was_there: bool) -> Stored {
        match (is_empty, was_there) {
            (false, _) => Stored::Something,
            (true, true) => Stored::NothingInPlaceOfSomething,
            (true, false) => Stored::Nothing,
        }
    }
}

/// The events of one write from another region.
///
/// Only its last effect on the value and its last on a deadline count. A merge has an effect for each element, and may
/// pass through values that no client sees.
#[derive(Debug)]
pub(super) struct MergedEvents {
    db: u16,
    key: Box<[u8]>,
    /// The write is an expiry. Each region announces an expiry, whichever region has removed the value first.
    expires_key: bool,
    expires_fields: bool,
    value: Option<(Class, &'static str)>,
    deadline: Option<(Class, &'static str)>,
    /// The changed fields of a hash, each with its event. `None`: no channel names fields.
    fields: Option<Vec<(&'static str, Vec<u8>)>>,
}

impl MergedEvents {
    pub(super) fn add(&mut self, effect: &Effect<'_>, outcome: Outcome) {
        let event = match effect {
            Effect::HashDelete { .. } if self.expires_fields => Some((Class::Hash, "hexpired")),
            _ => merged_event(effect, outcome),
        };
        if let (Some(fields), Some((_, event))) = (&mut self.fields, event) {
            fields.extend(fields_of(effect).into_iter().map(|field| (event, field.to_vec())));
        }
        match event {
            Some((_, "expire" | "persist" | "hexpire" | "hpersist")) => self.deadline = event,
            _ => self.value = event.or(self.value),
        }
    }
}

/// The fields of a hash that an effect changes.
fn fields_of<'e>(effect: &Effect<'e>) -> Vec<&'e [u8]> {
    match effect {
        Effect::HashSet { pairs, .. } | Effect::HashSetAndKeep { pairs, .. } => {
            pairs.iter().copied().step_by(2).collect()
        }
        Effect::HashExpire { fields, .. } => fields.iter().map(|(_, field)| *field).collect(),
        Effect::HashDelete { fields, .. } | Effect::HashPersist { fields, .. } => {
            let mut seen = HashSet::new();
            fields.iter().copied().filter(|field| seen.insert(*field)).collect()
        }
        _ => Vec::new(),
    }
}

/// The event of the simplest command that has this effect, for the effects that a merge makes.
fn merged_event(effect: &Effect<'_>, outcome: Outcome) -> Option<(Class, &'static str)> {
    Some(match *effect {
        Effect::Delete { .. } => (Class::Generic, "del"),
        Effect::ExpireAt { .. } => (Class::Generic, "expire"),
        Effect::Persist { .. } => (Class::Generic, "persist"),
        Effect::SetString { .. } | Effect::SetRange { .. } => (Class::String, "set"),
        Effect::ListPush { end: End::Head, .. } => (Class::List, "lpush"),
        Effect::ListPush { end: End::Tail, .. } => (Class::List, "rpush"),
        Effect::ListPop { end: End::Head, .. } => (Class::List, "lpop"),
        Effect::ListPop { end: End::Tail, .. } => (Class::List, "rpop"),
        Effect::ListSet { .. } => (Class::List, "lset"),
        Effect::ListInsert { .. } => (Class::List, "linsert"),
        Effect::ListRemove { .. } => (Class::List, "lrem"),
        Effect::HashSet { .. } | Effect::HashSetAndKeep { .. } => (Class::Hash, "hset"),
        Effect::HashDelete { .. } => (Class::Hash, "hdel"),
        Effect::HashExpire { .. } => (Class::Hash, "hexpire"),
        Effect::HashPersist { .. } => (Class::Hash, "hpersist"),
        Effect::SetAdd { .. } => (Class::Set, "sadd"),
        Effect::SetRemove { .. } => (Class::Set, "srem"),
        Effect::ZsetAdd { .. } => (Class::Zset, "zadd"),
        Effect::ZsetRemove { .. } => (Class::Zset, "zrem"),
        Effect::StreamAdd { .. } | Effect::StreamInsert { .. } => (Class::Stream, "xadd"),
        Effect::Typed { kind: DataType::Json, .. } => (Class::Module, "json.set"),
        Effect::Typed { kind: DataType::Bloom, .. } => (Class::Module, "bf.loadchunk"),
        Effect::StreamDelete { .. } => (Class::Stream, "xdel"),
        Effect::StreamSetGroup { .. } if outcome.0 == 1 => (Class::Stream, "xgroup-create"),
        Effect::StreamRemoveGroup { .. } => (Class::Stream, "xgroup-destroy"),
        _ => return None,
    })
}

/// The key that is there when an effect that can create one is done. Effects that only ever change or remove what is
/// there have none.
fn written<'e>(db: u16, effect: &'e Effect<'_>) -> Option<(u16, &'e [u8])> {
    match effect {
        Effect::Rename { to, .. } => Some((db, to)),
        Effect::Copy { to_db, to, .. } => Some((*to_db, to)),
        Effect::Move { key, to_db } => Some((*to_db, key)),
        Effect::SetString { key, .. }
        | Effect::Append { key, .. }
        | Effect::SetRange { key, .. }
        | Effect::IncrBy { key, .. }
        | Effect::ListPush { key, .. }
        | Effect::HashSet { key, .. }
        | Effect::SetAdd { key, .. }
        | Effect::ZsetAdd { key, .. }
        | Effect::Typed { key, .. }
        | Effect::StreamAdd { key, .. }
        | Effect::StreamInsert { key, .. }
        | Effect::StreamAddNode { key, .. }
        | Effect::StreamSet { key, .. }
        | Effect::StreamSetGroup { key, .. } => Some((db, key)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use store::{Graveyard, Rng, Store};
    use wire::effect::Expiry;

    use super::*;

    fn keyspace(letters: &str) -> Keyspace {
        let store = Store::new(2, Graveyard::immediate(), Rng::new(1));
        let mut keys = Keyspace::new(store, Rng::new(1));
        keys.set_wanted(Wanted::parse(letters));
        keys
    }

    fn told(keys: &mut Keyspace) -> Vec<(u16, &'static str)> {
        keys.take_notices().into_iter().map(|notice| (notice.db, notice.event)).collect()
    }

    #[test]
    fn only_what_the_letters_name_is_queued() {
        for (letters, is_queued) in
            [("KEg", true), ("Kg", true), ("EA", true), ("g", false), ("KE$", false), ("", false)]
        {
            let mut keys = keyspace(letters);
            keys.notify(Class::Generic, "del", b"k");
            assert_eq!(keys.has_news(), is_queued, "{letters}");
        }
        let mut keys = keyspace("KEA");
        keys.notify(Class::KeyMiss, "keymiss", b"k");
        keys.notify(Class::New, "new", b"k");
        assert!(!keys.has_news(), "these two must be named");
    }

    #[test]
    fn a_key_is_new_once() {
        let mut keys = keyspace("KEn");
        let set = Effect::SetString { key: b"k", value: b"v", expiry: Expiry::Clear };
        keys.apply(set.clone()).unwrap();
        keys.apply(set.clone()).unwrap();
        assert_eq!(told(&mut keys), [(0, "new")]);
        assert!(keys.make_way(b"k", false).unwrap());
        keys.apply(set).unwrap();
        assert_eq!(told(&mut keys), [], "it was overwritten");
        keys.apply(Effect::Move { key: b"k", to_db: 1 }).unwrap();
        assert_eq!(told(&mut keys), [(1, "new")]);
    }

    #[test]
    fn the_last_element_takes_the_key_with_it() {
        let mut keys = keyspace("KEA");
        keys.apply(Effect::SetAdd { key: b"s", members: vec![b"a", b"b"] }).unwrap();
        keys.apply(Effect::SetRemove { key: b"s", members: vec![b"a"] }).unwrap();
        keys.notify_removal(Class::Set, "srem", b"s");
        assert_eq!(told(&mut keys), [(0, "srem")]);
        keys.apply(Effect::SetRemove { key: b"s", members: vec![b"b"] }).unwrap();
        keys.notify_removal(Class::Set, "srem", b"s");
        assert_eq!(told(&mut keys), [(0, "srem"), (0, "del")]);
    }
}
