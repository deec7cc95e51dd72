//! An entry of the keyspace: key, value, expiry and access clock in one allocation.
//!
//! ```text
//!   ┌ flags u8 ┬ clock u24 ┬ key length u8 ┬ inline length u8 ─┐ 6 bytes; if wide: inline length u16
//!   ├ expiry u64, if any ──────────────────────────────────────┤
//!   ├ held: i64, Box<Buffer>, List, Hash, Set, Zset, Tagged ───┤ unless the value is an inline string
//!   ├ key length u32, if wide ┬ key ... ┬ inline bytes ────────┤ a string, or the room of a small collection
//!   └─────────────────────────┴─────────┴──────────────────────┘
//!   flags: bits 0-2 form of the value, 3 expiry, 4 snapshot parity, 5 wide, 6 value taken, 7 in a strand
//! ```
//!
//! So a key of 14 bytes with a string of 64 bytes takes 84 bytes.
//!
//! A small hash, set or sorted set is held like a large one, but its listpack or intset lies in a room that the entry
//! lends to it ([`ThinBytes::move_to`]). Readers see no difference.
//!
//! Invariants
//! - The allocation has exactly the size that the header tells ([`size`]).
//! - The held value is of the type that the form tells. The entry drops it, unless bit 6 says that it was moved
//!   out; such an entry is only replaced or dropped.
//! - No collection leaves this module while its bytes lie in a room.
//!
//! This module is one of the few with `unsafe`; it offers only safe functions.

use std::marker::PhantomData;
use std::ptr::NonNull;

use base::UnixMs;
use base::buffer::{Buffer, Shared};
use wire::thin::{Address, OWN_ALIGNMENT, ThinBytes};

use super::{Fixed, Item, hash_of, prefetch_line};
use crate::defrag::{Cursor, Mover};
use crate::memory::heap;
use crate::value::{Body, INLINE_BYTES_MAX, Kind, StringRef, Value};
use crate::{Hash, List, Set, Stream, Typed, Zset};

#[repr(C)]
struct Head {
    flags: u8,
    clock: [u8; 3],
    lengths: [u8; 2],
}

/// Longest listpack or intset that lies in its entry. Each growth copies the entry.
const ROOM_BYTES_MAX: usize = 254;
const HEAD_BYTES: usize = size_of::<Head>();
const EXPIRY_BYTES: usize = 8;
const WIDE_BYTES: usize = 4;

const FORM: u8 = 0b0000_0111;
const HAS_EXPIRY: u8 = 0b0000_1000;
const PARITY: u8 = 0b0001_0000;
const WIDE: u8 = 0b0010_0000;
const TAKEN: u8 = 0b0100_0000;
const IN_STRAND: u8 = 0b1000_0000;

/// The form of the value, bits 0-2 of the flags.
mod form {
    pub(super) const INLINE: u8 = 0;
    pub(super) const INT: u8 = 1;
    pub(super) const LARGE: u8 = 2;
    pub(super) const LIST: u8 = 3;
    pub(super) const HASH: u8 = 4;
    pub(super) const SET: u8 = 5;
    pub(super) const ZSET: u8 = 6;
    pub(super) const TAGGED: u8 = 7;
}

/// The types that share the last form.
enum Tagged {
    Stream(Stream),
    Typed(Typed),
}

/// A type that an entry holds.
///
/// # Safety
/// No other type has the same `FORM`, and [`HELD`] has the layout of this type for it.
pub(crate) unsafe trait Held {
    const FORM: u8;
}

/// A collection that can lie in its entry.
pub(crate) trait Collection: Held {
    fn storage(&mut self) -> Option<&mut ThinBytes>;
}

macro_rules! held {
    ($($form:ident: $type:ty,)*) => {
        // SAFETY: the list has each form once, and `HELD` is made of the same list.
        $(unsafe impl Held for $type {
            const FORM: u8 = form::$form;
        })*

        /// By form: where the held value ends in an entry without an expiry, and its alignment.
        const HELD: [(usize, usize); 8] = {
            let mut all = [(0, 0); 8];
            $(
                assert!(all[form::$form as usize].0 == 0, "a form has one type");
                all[form::$form as usize] = (held_offset::<$type>() + size_of::<$type>(), align_of::<$type>());
            )*
            all
        };
    };
}

held! {
    INLINE: (),
    INT: Int,
    LARGE: Box<Buffer>,
    LIST: List,
    HASH: Hash,
    SET: Set,
    ZSET: Zset,
    TAGGED: Tagged,
}

macro_rules! collections {
    ($($type:ident),*) => {
        $(impl Collection for $type {
            #[inline]
            fn storage(&mut self) -> Option<&mut ThinBytes> {
                $type::storage(self)
            }
        })*
    };
}

collections!(Hash, Set, Zset);

/// Ends the process if a panic drops it. A collection that has left its entry may point into that entry, so no code may run on.
struct AbortOnPanic;

impl Drop for AbortOnPanic {
    #[inline]
    fn drop(&mut self) {
        if cfg!(panic = "unwind") && std::thread::panicking() {
            std::process::abort();
        }
    }
}

/// A held integer, without alignment.
type Int = [u8; 8];

/// Where a held value of this type begins in an entry without an expiry. An expiry keeps the alignment.
const fn held_offset<T>() -> usize {
    assert!(align_of::<T>() <= EXPIRY_BYTES);
    HEAD_BYTES.next_multiple_of(align_of::<T>())
}

/// Key, value, expiry and clock behind a pointer of 6 bytes.
pub struct Entry {
    head: Address,
    owns: PhantomData<Body<'static>>,
}

impl Entry {
    /// Panics when the key is 4 GiB or longer (an argument of a command is shorter), or when an inline
    /// body breaks its bound.
    pub fn new(key: &[u8], expiry: Option<UnixMs>, body: Body<'_>) -> Entry {
        let flags = if expiry.is_some() { HAS_EXPIRY } else { 0 };
        let entry = match body {
            Body::Inline(bytes) => {
                let entry = Entry::build(flags, key, (), bytes.len());
                let (from, to) = (NonNull::from(bytes).cast(), entry.at(entry.inline_offset()));
                // SAFETY: `build` has left this many bytes after the key.
                unsafe { to.copy_from_nonoverlapping(from, bytes.len()) };
                entry
            }
            Body::Int(number) => Entry::build(flags, key, number.to_ne_bytes(), 0),
            Body::Large(bytes) => Entry::build(flags, key, bytes, 0),
            Body::List(list) => Entry::build(flags, key, list, 0),
            Body::Hash(hash) => Entry::build_collection(flags, key, hash),
            Body::Set(set) => Entry::build_collection(flags, key, set),
            Body::Zset(zset) => Entry::build_collection(flags, key, zset),
            Body::Stream(stream) => Entry::build(flags, key, Tagged::Stream(stream), 0),
            Body::Typed(typed) => Entry::build(flags, key, Tagged::Typed(typed), 0),
        };
        entry.with_expiry(expiry)
    }

    /// Completes an entry that was built with the flag of this expiry.
    #[inline]
    fn with_expiry(self, expiry: Option<UnixMs>) -> Entry {
        if let Some(UnixMs(at)) = expiry {
            // SAFETY: by the flag, `build` has left 8 bytes after the head.
            unsafe { self.at(HEAD_BYTES).cast().write_unaligned(at) };
        }
        self
    }

    /// Writes all but the expiry and the inline bytes, which the caller must write at once.
    #[inline]
    fn build<T: Held>(flags: u8, key: &[u8], held: T, inline: usize) -> Entry {
        let flags = flags & !FORM | T::FORM;
        assert!(inline <= INLINE_BYTES_MAX, "a longer value is not inline");
        let key_length = u32::try_from(key.len()).expect("a key is shorter than 4 GiB");
        let (flags, lengths) = match (u8::try_from(key_length), u8::try_from(inline)) {
            (Ok(key), Ok(inline)) => (flags, [key, inline]),
            _ => (flags | WIDE, (inline as u16).to_ne_bytes()),
        };
        let (memory, at) = (heap::allocate(size(flags, key.len() + inline)), key_offset(flags));
        // SAFETY: the writes go to the offsets that `size` has added up. The size is a multiple of the held value's
        // alignment, so the allocation has that alignment.
        unsafe {
            memory.cast().write(Head { flags, clock: [0; 3], lengths });
            memory.add(held_offset::<T>() + expiry_bytes(flags)).cast().write(held);
            if flags & WIDE != 0 {
                memory.add(at - WIDE_BYTES).cast().write_unaligned(key_length);
            }
            memory.add(at).copy_from_nonoverlapping(NonNull::from(key).cast(), key.len());
        }
        Entry { head: Address::of(memory), owns: PhantomData }
    }

    /// As [`build`](Self::build), with a room if collection and key are short.
    fn build_collection<T: Collection>(flags: u8, key: &[u8], mut collection: T) -> Entry {
        let flags = flags | T::FORM;
        let length = collection.storage().map_or(usize::MAX, |bytes| bytes.with_total().len());
        if length > ROOM_BYTES_MAX || key.len() > usize::from(u8::MAX) {
            return Entry::build(flags, key, collection, 0);
        }
        let padding = room_padding(key_offset(flags) + key.len());
        let mut entry = Entry::build(flags, key, collection, padding + length);
        let (room, _) = entry.room();
        let bytes = entry.held_mut::<T>().and_then(T::storage).expect("the form is compact");
        // SAFETY: the room has that length. The entry drops or moves the bytes before it is freed.
        unsafe { bytes.move_to(room) };
        entry
    }

    #[inline]
    fn size(&self) -> usize {
        size(self.head().flags, self.key_length() + self.inline_length())
    }

    #[inline]
    fn head(&self) -> &Head {
        // SAFETY: the allocation starts with an initialised head.
        unsafe { self.head.get().as_ref() }
    }

    #[inline]
    fn head_mut(&mut self) -> &mut Head {
        // SAFETY: as in `head`, borrowed uniquely.
        unsafe { self.head.get().as_mut() }
    }

    #[inline]
    fn at(&self, offset: usize) -> NonNull<u8> {
        debug_assert!(offset <= self.size());
        // SAFETY: callers pass offsets of fields that the header says are there, so they are within the
        // allocation or at its end (an empty value).
        unsafe { self.head.get::<u8>().add(offset) }
    }

    #[inline]
    fn key_length(&self) -> usize {
        let head = self.head();
        if head.flags & WIDE == 0 {
            return usize::from(head.lengths[0]);
        }
        let offset = key_offset(head.flags) - WIDE_BYTES;
        // SAFETY: the flag says that the length stands before the key.
        unsafe { self.head.get::<u8>().add(offset).cast::<u32>().read_unaligned() as usize }
    }

    #[inline]
    fn inline_length(&self) -> usize {
        let &Head { flags, lengths, .. } = self.head();
        if flags & WIDE == 0 { lengths[1].into() } else { u16::from_ne_bytes(lengths).into() }
    }

    #[inline]
    fn inline_offset(&self) -> usize {
        key_offset(self.head().flags) + self.key_length()
    }

    #[inline]
    fn has_room(&self) -> bool {
        self.form() != form::INLINE && self.inline_length() > 0
    }

    /// Address and length of the room, which must exist.
    #[inline]
    fn room(&self) -> (NonNull<u8>, usize) {
        let padding = room_padding(self.inline_offset());
        (self.at(self.inline_offset() + padding), self.inline_length() - padding)
    }

    /// Asks the CPU to load the beginning of the entry.
    #[inline]
    pub(crate) fn prefetch(&self) {
        prefetch_line(self.head.get().as_ptr());
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        let start = self.at(key_offset(self.head().flags));
        // SAFETY: that many bytes were copied there by `build`.
        unsafe { std::slice::from_raw_parts(start.as_ptr(), self.key_length()) }
    }

    /// When the key stops to exist; whether that has come is the caller's to say.
    #[inline]
    pub fn expiry(&self) -> Option<UnixMs> {
        if self.head().flags & HAS_EXPIRY == 0 {
            return None;
        }
        // SAFETY: the flag says that the expiry follows the head.
        Some(UnixMs(unsafe { self.at(HEAD_BYTES).cast::<u64>().read_unaligned() }))
    }

    /// When the first field of a hash expires.
    #[inline]
    pub fn first_field_deadline(&self) -> Option<UnixMs> {
        if self.form() == form::HASH { self.held::<Hash>().first_deadline() } else { None }
    }

    /// Sets, changes or removes the expiry. The entry may move.
    pub(crate) fn set_expiry(&mut self, expiry: Option<UnixMs>) {
        match (self.expiry(), expiry) {
            (None, None) => {}
            (Some(_), Some(UnixMs(at))) => {
                // SAFETY: as in `expiry`; `self` is borrowed uniquely.
                unsafe { self.at(HEAD_BYTES).cast::<u64>().write_unaligned(at) }
            }
            (None, Some(_)) | (Some(_), None) => self.rebuild(expiry),
        }
    }

    /// Moves key and value into a new allocation.
    fn rebuild(&mut self, expiry: Option<UnixMs>) {
        // A collection in a room goes straight to the new room: the same key and bytes always get one.
        let body = self.take_body().unwrap_or_else(|| Body::Inline(self.inline()));
        let new = Entry::new(self.key(), expiry, body);
        self.replace(new);
    }

    /// Stores another value and expiry under the same key and returns the old value if it had its own
    /// memory. In place when the layout stays (both values inline and equally long, or both integers, and
    /// both with or both without expiry); else the entry moves.
    pub(crate) fn assign(
        &mut self,
        body: Body<'_>,
        expiry: Option<UnixMs>,
    ) -> Option<Body<'static>> {
        let stays = self.expiry().is_some() == expiry.is_some();
        match body {
            Body::Inline(bytes)
                if stays && self.form() == form::INLINE && self.inline().len() == bytes.len() =>
            {
                self.inline_mut().copy_from_slice(bytes);
            }
            Body::Int(number) if stays && self.form() == form::INT => {
                *self.held_mut::<Int>().expect("the form was checked") = number.to_ne_bytes();
            }
            body => {
                let old = self.take_boxed();
                let new = Entry::new(self.key(), expiry, body);
                self.replace(new);
                self.set_in_strand(false);
                return old;
            }
        }
        self.set_expiry(expiry);
        None
    }

    /// Puts a rebuilt entry in the place of this one; clock and the marks of a snapshot stay.
    fn replace(&mut self, mut new: Entry) {
        let marks = self.head().flags & (PARITY | IN_STRAND);
        new.head_mut().flags |= marks;
        new.head_mut().clock = self.head().clock;
        *self = new;
    }

    #[inline]
    fn form(&self) -> u8 {
        self.head().flags & FORM
    }

    /// Where the held value is, if the form has one.
    #[inline]
    fn held_address<T>(&self) -> NonNull<T> {
        self.at(held_offset::<T>() + expiry_bytes(self.head().flags)).cast()
    }

    /// The held value. Panics if it has another type.
    #[inline]
    fn held<T: Held>(&self) -> &T {
        assert_eq!(self.head().flags & (FORM | TAKEN), T::FORM, "the form tells the type");
        // SAFETY: `build` wrote a T there, as only a T has this form, and it was not moved out; it is borrowed as long as `self`.
        unsafe { self.held_address::<T>().as_ref() }
    }

    #[inline]
    fn held_mut<T: Held>(&mut self) -> Option<&mut T> {
        // SAFETY: as in `held`, borrowed uniquely.
        (self.head().flags & (FORM | TAKEN) == T::FORM)
            .then(|| unsafe { self.held_address::<T>().as_mut() })
    }

    /// The string of the inline form.
    #[inline]
    fn inline(&self) -> &[u8] {
        let (start, length) = (self.at(self.inline_offset()), self.inline_length());
        // SAFETY: that many bytes were copied there by `new`.
        unsafe { std::slice::from_raw_parts(start.as_ptr(), length) }
    }

    fn inline_mut(&mut self) -> &mut [u8] {
        let (start, length) = (self.at(self.inline_offset()), self.inline_length());
        // SAFETY: as in `inline`, borrowed uniquely.
        unsafe { std::slice::from_raw_parts_mut(start.as_ptr(), length) }
    }

    #[inline]
    pub fn value(&self) -> Value<'_> {
        match self.form() {
            form::INLINE => {
                Value::String(StringRef::Bytes { bytes: self.inline(), is_edited: false })
            }
            form::INT => Value::String(StringRef::Int(i64::from_ne_bytes(*self.held::<Int>()))),
            form::LARGE => {
                let bytes = self.held::<Box<Buffer>>();
                Value::String(StringRef::Bytes { bytes, is_edited: true })
            }
            form::LIST => Value::List(self.held()),
            form::HASH => Value::Hash(self.held()),
            form::SET => Value::Set(self.held()),
            form::ZSET => Value::Zset(self.held()),
            form::TAGGED => match self.held() {
                Tagged::Stream(stream) => Value::Stream(stream),
                Tagged::Typed(typed) => Value::Typed(typed),
            },
            other => unreachable!("no value has the form {other}"),
        }
    }

    #[inline]
    pub fn kind(&self) -> Kind {
        match self.form() {
            form::LIST => Kind::List,
            form::HASH => Kind::Hash,
            form::SET => Kind::Set,
            form::ZSET => Kind::Zset,
            form::TAGGED => self.tagged_kind(),
            _ => Kind::String,
        }
    }

    #[inline(never)]
    fn tagged_kind(&self) -> Kind {
        self.value().kind()
    }

    /// The buffer of a long string, for a reply that shares it.
    #[inline]
    pub fn shared_string(&self) -> Option<&Shared> {
        (self.form() == form::LARGE).then(|| self.held::<Box<Buffer>>())?.as_shared()
    }

    /// The growable bytes of a string; a string of another form is changed into this one first.
    pub(crate) fn large_mut(&mut self) -> Option<&mut Vec<u8>> {
        if let Value::String(string) = self.value()
            && self.form() != form::LARGE
        {
            let text = string.text(&mut itoa::Buffer::new()).to_vec();
            self.assign(Body::Large(Box::new(text.into())), self.expiry());
        }
        self.held_mut::<Box<Buffer>>().map(|buffer| buffer.make_mut())
    }

    pub(crate) fn list_mut(&mut self) -> Option<&mut List> {
        self.held_mut()
    }

    /// Changes the collection, which must be a `T`. The entry may move. If `change` keeps the collection, the process ends.
    #[inline]
    pub(crate) fn edit<T: Collection, R>(&mut self, change: impl FnOnce(&mut T) -> R) -> R {
        let room = self.has_room().then(|| self.room());
        let collection = self.held_mut().expect("the caller has checked the kind");
        let _guard = AbortOnPanic;
        let result = change(collection);
        let Some((room, length)) = room else { return result };
        let bytes = collection.storage();
        if bytes.as_ref().is_some_and(|bytes| bytes.with_total().as_ptr() == room.as_ptr()) {
            return result;
        }
        // SAFETY: a room begins with a total.
        let is_vacant = unsafe { room.cast::<u32>().read_unaligned() } == 0;
        assert!(is_vacant, "a change does not take the collection out of its entry");
        match bytes {
            // SAFETY: the room is vacant and has that length; the rest is as in `build_collection`.
            Some(bytes) if bytes.with_total().len() == length => unsafe { bytes.move_to(room) },
            bytes => {
                let has_grown = bytes.is_some_and(|bytes| bytes.with_total().len() > length);
                self.replace_room::<T>(has_grown);
            }
        }
        result
    }

    /// Rebuilds an entry whose collection has left its room. Only a growing collection gets a new room: a collection
    /// whose length goes up and down would pay for a copy of its entry with every write.
    fn replace_room<T: Collection>(&mut self, has_grown: bool) {
        let (flags, expiry) = (self.head().flags & (FORM | HAS_EXPIRY), self.expiry());
        let held = self.held_mut::<T>().expect("the caller has checked the kind");
        // SAFETY: the flag says from now on that the value is gone.
        let collection = unsafe { std::ptr::read(held) };
        self.head_mut().flags |= TAKEN;
        let new = match has_grown {
            true => Entry::build_collection(flags, self.key(), collection),
            false => Entry::build(flags, self.key(), collection, 0),
        };
        self.replace(new.with_expiry(expiry));
    }

    pub(crate) fn stream_mut(&mut self) -> Option<&mut Stream> {
        if let Tagged::Stream(stream) = self.held_mut()? { Some(stream) } else { None }
    }

    pub(crate) fn typed_mut(&mut self) -> Option<&mut Typed> {
        if let Tagged::Typed(typed) = self.held_mut()? { Some(typed) } else { None }
    }

    /// Moves the held value out; what stays may only be replaced or dropped. The value may still use the room.
    fn take_held(&mut self) -> Body<'static> {
        let flags = self.head().flags;
        assert_eq!(flags & TAKEN, 0, "a value is taken once");
        self.head_mut().flags |= TAKEN;
        // SAFETY: `new` wrote a value of the form's type there, and bit 6 says from now on that it is gone.
        unsafe {
            match flags & FORM {
                form::LARGE => Body::Large(self.held_address().read()),
                form::LIST => Body::List(self.held_address().read()),
                form::HASH => Body::Hash(self.held_address().read()),
                form::SET => Body::Set(self.held_address().read()),
                form::ZSET => Body::Zset(self.held_address().read()),
                form::TAGGED => match self.held_address().read() {
                    Tagged::Stream(stream) => Body::Stream(stream),
                    Tagged::Typed(typed) => Body::Typed(typed),
                },
                other => unreachable!("form {other} holds nothing that must be taken"),
            }
        }
    }

    /// The value if it has its own memory; the rest of the entry is freed.
    pub(crate) fn into_boxed(mut self) -> Option<Body<'static>> {
        self.take_boxed()
    }

    /// The value if it has its own memory. The entry may then only be dropped or replaced.
    fn take_boxed(&mut self) -> Option<Body<'static>> {
        let is_inside = matches!(self.form(), form::INLINE | form::INT) || self.has_room();
        (!is_inside).then(|| self.take_held())
    }

    /// The value, unless it is inline. What stays is an entry that may only be dropped or replaced.
    fn take_body(&mut self) -> Option<Body<'static>> {
        match self.value() {
            Value::String(StringRef::Bytes { is_edited: false, .. }) => None,
            Value::String(StringRef::Int(number)) => Some(Body::Int(number)),
            _ => Some(self.take_held()),
        }
    }

    /// The same value and expiry under another key.
    pub(crate) fn with_key(mut self, key: &[u8]) -> Entry {
        let mut body = self.take_body().unwrap_or_else(|| Body::Inline(self.inline()));
        // The new key may be too long for an entry with a room.
        if self.has_room()
            && let Some(bytes) = body.storage()
        {
            *bytes = bytes.clone();
        }
        let mut new = Entry::new(key, self.expiry(), body);
        new.head_mut().clock = self.head().clock;
        new
    }

    /// A copy under another key. Nodes of lists and streams are shared until one of them changes.
    pub(crate) fn copy_as(&self, key: &[u8]) -> Entry {
        let body = match self.form() {
            form::INLINE => Body::Inline(self.inline()),
            _ => self.value().to_body(),
        };
        let mut new = Entry::new(key, self.expiry(), body);
        new.head_mut().clock = self.head().clock;
        new
    }

    /// One step of defragmenting the value, from `cursor` on; the first one also moves the entry. Returns the next cursor.
    pub(crate) fn defrag(&mut self, cursor: Cursor, mover: &mut Mover<'_>) -> Cursor {
        if cursor == 0 && mover.wants_place(self.head(), self.size()) {
            self.rebuild(self.expiry());
        }
        if let Some(buffer) = self.held_mut::<Box<Buffer>>() {
            mover.boxed(buffer);
            if let Some(bytes) = buffer.allocation_mut() {
                mover.vec(bytes);
            }
        }
        if let Some(typed) = self.typed_mut() {
            typed.defrag(mover);
        }
        match self.kind() {
            _ if self.has_room() => 0,
            Kind::String | Kind::Json | Kind::Bloom => 0,
            Kind::List => self.list_mut().map_or(0, |list| list.defrag(cursor, mover)),
            Kind::Hash => self.edit(|hash: &mut Hash| hash.defrag(cursor, mover)),
            Kind::Set => self.edit(|set: &mut Set| set.defrag(cursor, mover)),
            Kind::Zset => self.edit(|zset: &mut Zset| zset.defrag(cursor, mover)),
            Kind::Stream => self.stream_mut().map_or(0, |stream| stream.defrag(cursor, mover)),
        }
    }

    /// The 24 bits of LRU or LFU state; see [`crate::evict`].
    #[inline]
    pub fn clock(&self) -> u32 {
        let [low, middle, high] = self.head().clock;
        u32::from_le_bytes([low, middle, high, 0])
    }

    /// Keeps the lower 24 bits.
    #[inline]
    pub(crate) fn set_clock(&mut self, clock: u32) {
        let [low, middle, high, _] = clock.to_le_bytes();
        self.head_mut().clock = [low, middle, high];
    }

    /// See [`crate::snapshot`].
    #[inline]
    pub(crate) fn parity(&self) -> bool {
        self.head().flags & PARITY != 0
    }

    #[inline]
    pub(crate) fn set_parity(&mut self, parity: bool) {
        let head = self.head_mut();
        head.flags = (head.flags & !PARITY) | if parity { PARITY } else { 0 };
    }

    /// Whether a snapshot may be in the middle of the value: then it must be told of every change inside. See
    /// [`crate::snapshot`].
    #[inline]
    pub(crate) fn is_in_strand(&self) -> bool {
        self.head().flags & IN_STRAND != 0
    }

    /// Also pins the order of a collection's table, because a strand notes positions.
    pub(crate) fn set_in_strand(&mut self, is_in_strand: bool) {
        match self.form() {
            form::HASH => self.edit(|hash: &mut Hash| hash.set_pinned(is_in_strand)),
            form::SET => self.edit(|set: &mut Set| set.set_pinned(is_in_strand)),
            form::ZSET => self.edit(|zset: &mut Zset| zset.set_pinned(is_in_strand)),
            _ => {}
        }
        let head = self.head_mut();
        head.flags = (head.flags & !IN_STRAND) | if is_in_strand { IN_STRAND } else { 0 };
    }

    /// Bytes asked of the allocator for the entry and what it owns. Large collections are judged by
    /// `samples` elements (0: all).
    pub fn heap_bytes(&self, samples: usize) -> usize {
        let own = self.size();
        own + match self.value() {
            Value::String(StringRef::Int(_)) => 0,
            Value::String(StringRef::Bytes { is_edited: false, .. }) => 0,
            Value::String(StringRef::Bytes { .. }) => {
                let buffer = self.held::<Box<Buffer>>();
                size_of::<Buffer>() + buffer.as_shared().map_or(buffer.capacity(), |it| it.len())
            }
            Value::List(list) => list.memory_bytes(samples),
            Value::Hash(hash) => hash.memory_bytes(samples),
            Value::Set(set) => set.memory_bytes(samples),
            Value::Zset(zset) => zset.memory_bytes(samples),
            Value::Stream(stream) => stream.memory_bytes(samples),
            Value::Typed(typed) => typed.memory_bytes(),
        }
    }
}

#[inline]
const fn expiry_bytes(flags: u8) -> usize {
    if flags & HAS_EXPIRY == 0 { 0 } else { EXPIRY_BYTES }
}

/// Where the key starts.
#[inline]
fn key_offset(flags: u8) -> usize {
    const BY_FLAGS: [u8; 256] = {
        let (mut all, mut at) = ([0; _], 0);
        while at < all.len() {
            let flags = at as u8;
            let wide = if flags & WIDE == 0 { 0 } else { WIDE_BYTES };
            let offset = HELD[(flags & FORM) as usize].0 + expiry_bytes(flags) + wide;
            assert!(offset <= u8::MAX as usize);
            all[at] = offset as u8;
            at += 1;
        }
        all
    };
    usize::from(BY_FLAGS[usize::from(flags)])
}

/// Bytes of an entry whose key and inline bytes have this length together: a multiple of the held value's alignment.
#[inline]
fn size(flags: u8, length: usize) -> usize {
    let mask = HELD[usize::from(flags & FORM)].1 - 1;
    (key_offset(flags) + length + mask) & !mask
}

/// Bytes between a key that ends at this offset and the room, which must not be aligned as the entry is.
#[inline]
fn room_padding(offset: usize) -> usize {
    usize::from(offset.is_multiple_of(OWN_ALIGNMENT))
}

impl Drop for Entry {
    fn drop(&mut self) {
        if !matches!(self.form(), form::INLINE | form::INT) && self.head().flags & TAKEN == 0 {
            drop(self.take_held());
        }
        // SAFETY: allocated by `build` with this size: nothing that it depends on ever changes.
        unsafe { heap::free(self.head.get(), self.size()) }
    }
}

impl Item for Entry {
    type Key = [u8];
    type Order = Fixed;

    fn hash(&self) -> u64 {
        hash_of(self.key())
    }

    #[inline]
    fn is(&self, key: &[u8]) -> bool {
        self.key() == key
    }
}

impl std::fmt::Debug for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Entry")
            .field("key", &self.key().escape_ascii().to_string())
            .field("expiry", &self.expiry())
            .field("value", &self.value())
            .finish()
    }
}
