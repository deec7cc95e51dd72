//! The value of a key: borrowed for reading ([`Value`]), owned for storing ([`Body`]).

use base::buffer::{Buffer, SHARED_BYTES_MIN, Shared};
use wire::data_type::DataType;
use wire::thin::ThinBytes;

use crate::graveyard::{FREE_BYTES_MAX, FREE_EFFORT_MAX};
use crate::{Hash, List, Set, Stream, Typed, Zset};

/// Bytes up to which a string stands inside its entry. Longer ones have their own allocation, so that
/// giving a key an expiry never copies more than this.
pub(crate) const INLINE_BYTES_MAX: usize = 4096;
/// Longest string that Redis calls `embstr` (OBJ_ENCODING_EMBSTR_SIZE_LIMIT).
const EMBSTR_BYTES_MAX: usize = 44;
/// What a key holds, borrowed from the store.
#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    String(StringRef<'a>),
    List(&'a List),
    Hash(&'a Hash),
    Set(&'a Set),
    Zset(&'a Zset),
    Stream(&'a Stream),
    Typed(&'a Typed),
}

/// A string: integers in canonical form are kept as numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StringRef<'a> {
    Int(i64),
    /// `is_edited`: it was made by APPEND, SETRANGE or the like, or is longer than an entry takes, and
    /// keeps spare room for more.
    Bytes {
        bytes: &'a [u8],
        is_edited: bool,
    },
}

/// The type of a value, by which a command tells WRONGTYPE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    String,
    List,
    Hash,
    Set,
    Zset,
    Stream,
    Json,
    Bloom,
}

impl From<DataType> for Kind {
    fn from(data_type: DataType) -> Kind {
        match data_type {
            DataType::Json => Kind::Json,
            DataType::Bloom => Kind::Bloom,
        }
    }
}

impl Kind {
    /// As TYPE says it.
    pub fn name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::List => "list",
            Kind::Hash => "hash",
            Kind::Set => "set",
            Kind::Zset => "zset",
            Kind::Stream => "stream",
            Kind::Json => DataType::Json.name(),
            Kind::Bloom => DataType::Bloom.name(),
        }
    }
}

impl<'a> StringRef<'a> {
    /// The text. `room` takes the digits of an integer.
    pub fn text<'t>(self, room: &'t mut itoa::Buffer) -> &'t [u8]
    where
        'a: 't,
    {
        match self {
            StringRef::Int(number) => room.format(number).as_bytes(),
            StringRef::Bytes { bytes, .. } => bytes,
        }
    }

    /// Bytes of the text.
    pub fn len(self) -> usize {
        match self {
            StringRef::Int(number) => itoa::Buffer::new().format(number).len(),
            StringRef::Bytes { bytes, .. } => bytes.len(),
        }
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The number, also when it was put together by APPEND.
    pub fn integer(self) -> Option<i64> {
        match self {
            StringRef::Int(number) => Some(number),
            StringRef::Bytes { bytes, .. } => base::number::parse_i64(bytes),
        }
    }

    /// As OBJECT ENCODING says it.
    pub fn encoding(self) -> &'static str {
        match self {
            StringRef::Int(_) => "int",
            StringRef::Bytes { bytes, is_edited: false } if bytes.len() <= EMBSTR_BYTES_MAX => {
                "embstr"
            }
            StringRef::Bytes { .. } => "raw",
        }
    }
}

impl Value<'_> {
    pub fn kind(&self) -> Kind {
        match self {
            Value::String(_) => Kind::String,
            Value::List(_) => Kind::List,
            Value::Hash(_) => Kind::Hash,
            Value::Set(_) => Kind::Set,
            Value::Zset(_) => Kind::Zset,
            Value::Stream(_) => Kind::Stream,
            Value::Typed(typed) => typed.kind(),
        }
    }

    /// As OBJECT ENCODING says it.
    pub fn encoding(&self) -> &'static str {
        match self {
            Value::String(string) => string.encoding(),
            Value::List(list) => list.encoding(),
            Value::Hash(hash) => hash.encoding(),
            Value::Set(set) => set.encoding(),
            Value::Zset(zset) => zset.encoding(),
            Value::Stream(_) => "stream",
            Value::Typed(_) => "raw",
        }
    }

    /// A copy to be stored under another key.
    pub(crate) fn to_body(self) -> Body<'static> {
        match self {
            Value::String(StringRef::Int(number)) => Body::Int(number),
            Value::String(StringRef::Bytes { bytes, .. }) => Body::large(bytes.to_vec()),
            Value::List(list) => Body::List(list.clone()),
            Value::Hash(hash) => Body::Hash(hash.clone()),
            Value::Set(set) => Body::Set(set.clone()),
            Value::Zset(zset) => Body::Zset(zset.clone()),
            Value::Stream(stream) => Body::Stream(stream.clone()),
            Value::Typed(typed) => Body::Typed(typed.clone()),
        }
    }
}

/// A value to be stored, or one that was taken out of the store.
#[derive(Debug)]
pub enum Body<'a> {
    Int(i64),
    /// At most [`INLINE_BYTES_MAX`] bytes, copied into the entry.
    Inline(&'a [u8]),
    /// A string with its own, growable allocation. The log and replies may share it; an edit then makes a copy.
    Large(Box<Buffer>),
    List(List),
    Hash(Hash),
    Set(Set),
    Zset(Zset),
    Stream(Stream),
    Typed(Typed),
}

impl<'a> Body<'a> {
    /// The best form of a string that a client sent.
    pub fn string(bytes: &'a [u8]) -> Body<'a> {
        match base::number::parse_i64(bytes) {
            Some(number) => Body::Int(number),
            None if bytes.len() <= INLINE_BYTES_MAX => Body::Inline(bytes),
            None => Body::large(bytes.to_vec()),
        }
    }

    /// A string that keeps this allocation. Replies can share a long string.
    pub fn large(bytes: Vec<u8>) -> Body<'static> {
        let is_long = bytes.len() >= SHARED_BYTES_MIN;
        Body::Large(Box::new(if is_long {
            Buffer::Shared(Shared::new(bytes))
        } else {
            bytes.into()
        }))
    }

    pub fn value(&self) -> Value<'_> {
        match self {
            Body::Int(number) => Value::String(StringRef::Int(*number)),
            Body::Inline(bytes) => Value::String(StringRef::Bytes { bytes, is_edited: false }),
            Body::Large(bytes) => Value::String(StringRef::Bytes { bytes, is_edited: true }),
            Body::List(list) => Value::List(list),
            Body::Hash(hash) => Value::Hash(hash),
            Body::Set(set) => Value::Set(set),
            Body::Zset(zset) => Value::Zset(zset),
            Body::Stream(stream) => Value::Stream(stream),
            Body::Typed(typed) => Value::Typed(typed),
        }
    }

    /// As [`string`](Self::string), and takes a long one as it is.
    pub fn from_vec(bytes: &'a mut Vec<u8>) -> Body<'a> {
        if bytes.len() <= INLINE_BYTES_MAX {
            return Body::string(bytes);
        }
        let mut bytes = std::mem::take(bytes);
        bytes.shrink_to_fit();
        Body::large(bytes)
    }

    /// The same value without what it borrows.
    pub fn into_owned(self) -> Body<'static> {
        match self {
            Body::Int(number) => Body::Int(number),
            Body::Inline(bytes) => Body::large(bytes.to_vec()),
            Body::Large(bytes) => Body::Large(bytes),
            Body::List(list) => Body::List(list),
            Body::Hash(hash) => Body::Hash(hash),
            Body::Set(set) => Body::Set(set),
            Body::Zset(zset) => Body::Zset(zset),
            Body::Stream(stream) => Body::Stream(stream),
            Body::Typed(typed) => Body::Typed(typed),
        }
    }

    /// The memory of a compact collection that an entry may keep inline. Lists are left out: nearly every write changes their length.
    #[inline]
    pub(crate) fn storage(&mut self) -> Option<&mut ThinBytes> {
        match self {
            Body::Hash(hash) => hash.storage(),
            Body::Set(set) => set.storage(),
            Body::Zset(zset) => zset.storage(),
            Body::Int(_)
            | Body::Inline(_)
            | Body::Large(_)
            | Body::List(_)
            | Body::Stream(_)
            | Body::Typed(_) => None,
        }
    }

    /// Bytes allocated. A large collection is judged by `samples` elements (0: all).
    pub(crate) fn memory_bytes(&self, samples: usize) -> usize {
        match self {
            Body::Int(_) | Body::Inline(_) => 0,
            Body::Large(bytes) => bytes.capacity(),
            Body::List(list) => list.memory_bytes(samples),
            Body::Hash(hash) => hash.memory_bytes(samples),
            Body::Set(set) => set.memory_bytes(samples),
            Body::Zset(zset) => zset.memory_bytes(samples),
            Body::Stream(stream) => stream.memory_bytes(samples),
            Body::Typed(typed) => typed.memory_bytes(),
        }
    }

    pub fn kind(&self) -> Kind {
        match self {
            Body::Int(_) | Body::Inline(_) | Body::Large(_) => Kind::String,
            Body::List(_) => Kind::List,
            Body::Hash(_) => Kind::Hash,
            Body::Set(_) => Kind::Set,
            Body::Zset(_) => Kind::Zset,
            Body::Stream(_) => Kind::Stream,
            Body::Typed(typed) => typed.kind(),
        }
    }

    /// Whether dropping this would hold up the executor.
    pub(crate) fn is_dear_to_free(&self) -> bool {
        match self {
            Body::Int(_) | Body::Inline(_) => false,
            Body::Large(bytes) => bytes.capacity() > FREE_BYTES_MAX,
            Body::List(list) => list.free_effort() > FREE_EFFORT_MAX,
            Body::Hash(hash) => hash.free_effort() > FREE_EFFORT_MAX,
            Body::Set(set) => set.free_effort() > FREE_EFFORT_MAX,
            Body::Zset(zset) => zset.free_effort() > FREE_EFFORT_MAX,
            Body::Stream(stream) => stream.free_effort() > FREE_EFFORT_MAX,
            Body::Typed(typed) => typed.free_effort() > FREE_EFFORT_MAX,
        }
    }
}
