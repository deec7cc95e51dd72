//! The place of one value in a document.
//!
//! ```text
//!   location   step*
//!   step       0, index u32 (big-endian)   |   1, varint length, name
//! ```
//!
//! Invariant: in the order of these bytes, a value comes before its contents, and the elements of an array come by index.

use wire::varint::{put_bytes, take_bytes};

use crate::print::put_quoted;
use crate::value::Json;

const INDEX: u8 = 0;
const NAME: u8 = 1;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step<'a> {
    Index(usize),
    Name(&'a [u8]),
}

impl Step<'_> {
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        match self {
            Step::Index(index) => {
                out.push(INDEX);
                out.extend(u32::try_from(index).unwrap_or(u32::MAX).to_be_bytes());
            }
            Step::Name(name) => {
                out.push(NAME);
                put_bytes(out, name);
            }
        }
    }
}

/// The steps from the root to a value. As an iterator, a location yields these steps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Location<'a>(pub(crate) &'a [u8]);

impl<'a> Location<'a> {
    pub const ROOT: Location<'static> = Location(&[]);

    pub fn is_root(self) -> bool {
        self.0.is_empty()
    }

    /// Whether the other location is the same, or lies inside of this value.
    pub fn contains(self, other: Location<'_>) -> bool {
        other.0.starts_with(self.0)
    }

    /// The bytes of the location of a child.
    pub(crate) fn with(self, step: Step<'_>) -> Vec<u8> {
        let mut bytes = self.0.to_vec();
        step.put(&mut bytes);
        bytes
    }

    /// The location of the parent, and the last step.
    pub(crate) fn split_last(self) -> Option<(Location<'a>, Step<'a>)> {
        let mut rest = self;
        loop {
            let parent = Location(&self.0[..self.0.len() - rest.0.len()]);
            let step = rest.next()?;
            if rest.is_root() {
                return Some((parent, step));
            }
        }
    }

    /// The number of steps. `None`: the bytes are malformed.
    pub(crate) fn depth(mut self) -> Option<usize> {
        let steps = self.by_ref().count();
        self.is_root().then_some(steps)
    }

    pub(crate) fn resolve(mut self, root: Json<'_>) -> Option<Json<'_>> {
        self.try_fold(root, |value, step| match (value, step) {
            (Json::Array(array), Step::Index(index)) => array.get(index),
            (Json::Object(object), Step::Name(name)) => object.get(name),
            _ => None,
        })
    }

    /// The JSONPath of this location, and then of the member `name`: `$["a"][0]`.
    pub fn to_path(self, name: Option<&[u8]>) -> Vec<u8> {
        let mut path = b"$".to_vec();
        let mut put = |step: Step<'_>| {
            path.push(b'[');
            match step {
                Step::Index(index) => path.extend(itoa::Buffer::new().format(index).bytes()),
                Step::Name(name) => put_quoted(&mut path, name),
            }
            path.push(b']');
        };
        self.for_each(&mut put);
        name.map(Step::Name).into_iter().for_each(put);
        path
    }
}

impl<'a> Iterator for Location<'a> {
    type Item = Step<'a>;

    #[inline]
    fn next(&mut self) -> Option<Step<'a>> {
        let (tag, mut rest) = self.0.split_first()?;
        let step = match *tag {
            INDEX => {
                Step::Index(u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?) as usize)
            }
            NAME => Step::Name(take_bytes(&mut rest)?),
            _ => return None,
        };
        self.0 = rest;
        Some(step)
    }
}
