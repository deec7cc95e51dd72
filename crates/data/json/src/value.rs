//! A value as readers see it, whether it is packed or a tree.

use std::cmp::Ordering;
use std::slice;

use crate::packed::{self, LONG_HEAD_BYTES};
use crate::tree::{LargeArray, LargeObject, Node, Piece};

/// A borrowed value. Equality is strict: 1 differs from 1.0. The order of members does not count.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Json<'a> {
    Null,
    Bool(bool),
    Number(Number),
    /// UTF-8, without quotes and escapes.
    String(&'a [u8]),
    Array(Array<'a>),
    Object(Object<'a>),
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Number {
    Integer(i64),
    /// Above `i64::MAX`.
    Unsigned(u64),
    /// Finite.
    Float(f64),
}

#[derive(Clone, Copy, Debug)]
enum Form<'a, T> {
    Packed(&'a [u8]),
    Tree(T),
}

#[derive(Clone, Copy, Debug)]
pub struct Array<'a>(Form<'a, &'a LargeArray>);

#[derive(Clone, Copy, Debug)]
pub struct Object<'a>(Form<'a, &'a LargeObject>);

impl Json<'_> {
    /// As JSON.TYPE says it.
    pub fn type_name(self) -> &'static str {
        match self {
            Json::Null => "null",
            Json::Bool(_) => "boolean",
            Json::Number(Number::Float(_)) => "number",
            Json::Number(_) => "integer",
            Json::String(_) => "string",
            Json::Array(_) => "array",
            Json::Object(_) => "object",
        }
    }

    /// At least the length of the packed value, and not much more.
    pub fn packed_bytes(self) -> usize {
        match self {
            Json::Null | Json::Bool(_) => 1,
            Json::Number(_) => 11,
            Json::String(text) => 1 + LONG_HEAD_BYTES + text.len(),
            Json::Array(Array(Form::Packed(body))) | Json::Object(Object(Form::Packed(body))) => {
                LONG_HEAD_BYTES + body.len()
            }
            Json::Array(Array(Form::Tree(array))) => LONG_HEAD_BYTES + array.size.packed,
            Json::Object(Object(Form::Tree(object))) => LONG_HEAD_BYTES + object.size.packed,
        }
    }

    /// About the memory that the value takes in its document.
    pub fn memory_bytes(self) -> usize {
        match self {
            Json::Array(Array(Form::Tree(array))) => array.memory_bytes(),
            Json::Object(Object(Form::Tree(object))) => object.memory_bytes(),
            packed => packed.packed_bytes(),
        }
    }
}

impl Number {
    /// `None`: no 64 bits hold the integer.
    pub fn of_integer(integer: i128) -> Option<Number> {
        let signed = i64::try_from(integer).ok().map(Number::Integer);
        signed.or_else(|| u64::try_from(integer).ok().map(Number::Unsigned))
    }

    pub fn as_integer(self) -> Option<i128> {
        match self {
            Number::Integer(integer) => Some(integer.into()),
            Number::Unsigned(integer) => Some(integer.into()),
            Number::Float(_) => None,
        }
    }

    pub fn as_float(self) -> f64 {
        match self {
            Number::Integer(integer) => integer as f64,
            Number::Unsigned(integer) => integer as f64,
            Number::Float(float) => float,
        }
    }

    /// Compares by value: 1 equals 1.0.
    pub fn compare(self, other: Number) -> Ordering {
        match self.as_integer().zip(other.as_integer()) {
            Some((one, other)) => one.cmp(&other),
            None => self.as_float().partial_cmp(&other.as_float()).unwrap_or(Ordering::Equal),
        }
    }
}

impl<'a> Array<'a> {
    pub const EMPTY: Array<'static> = Array(Form::Packed(&[]));

    pub(crate) fn packed(elements: &'a [u8]) -> Array<'a> {
        Array(Form::Packed(elements))
    }

    pub(crate) fn large(array: &'a LargeArray) -> Array<'a> {
        Array(Form::Tree(array))
    }

    pub(crate) fn as_packed(self) -> Option<&'a [u8]> {
        if let Form::Packed(elements) = self.0 { Some(elements) } else { None }
    }

    pub fn len(self) -> usize {
        if let Form::Tree(array) = self.0 { array.len() } else { self.iter().count() }
    }

    pub fn is_empty(self) -> bool {
        self.iter().next().is_none()
    }

    pub fn get(self, index: usize) -> Option<Json<'a>> {
        self.iter_from(index).next()
    }

    pub fn iter(self) -> Elements<'a> {
        self.iter_from(0)
    }

    pub fn iter_from(self, index: usize) -> Elements<'a> {
        let (mut elements, skipped) = match self.0 {
            Form::Packed(run) => (Elements { run, pieces: [].iter() }, index),
            Form::Tree(array) => {
                let (pieces, skipped) = array.pieces_from(index);
                (Elements { run: &[], pieces: pieces.iter() }, skipped)
            }
        };
        if let Some(last) = skipped.checked_sub(1) {
            elements.nth(last);
        }
        elements
    }
}

impl PartialEq for Array<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

#[derive(Clone, Debug)]
pub struct Elements<'a> {
    run: &'a [u8],
    pieces: slice::Iter<'a, Piece>,
}

impl<'a> Iterator for Elements<'a> {
    type Item = Json<'a>;

    #[inline]
    fn next(&mut self) -> Option<Json<'a>> {
        if self.run.is_empty() {
            match &self.pieces.next()?.node {
                Node::Packed(run) => self.run = run,
                Node::Tree(tree) => return Some(tree.value()),
            }
        }
        packed::take(&mut self.run)
    }
}

impl<'a> Object<'a> {
    pub const EMPTY: Object<'static> = Object(Form::Packed(&[]));

    pub(crate) fn packed(members: &'a [u8]) -> Object<'a> {
        Object(Form::Packed(members))
    }

    pub(crate) fn large(object: &'a LargeObject) -> Object<'a> {
        Object(Form::Tree(object))
    }

    pub(crate) fn as_packed(self) -> Option<&'a [u8]> {
        if let Form::Packed(members) = self.0 { Some(members) } else { None }
    }

    pub fn len(self) -> usize {
        if let Form::Tree(object) = self.0 { object.len() } else { self.iter().count() }
    }

    pub fn is_empty(self) -> bool {
        self.iter().next().is_none()
    }

    pub fn get(self, name: &[u8]) -> Option<Json<'a>> {
        self.iter_from(name).next().map(|(_, value)| value)
    }

    pub fn iter(self) -> Members<'a> {
        match self.0 {
            Form::Packed(run) => Members { run, nodes: [].iter() },
            Form::Tree(object) => Members { run: &[], nodes: object.members().iter() },
        }
    }

    /// The member with this name and all later members. Nothing if no member has the name.
    pub(crate) fn iter_from(self, name: &[u8]) -> Members<'a> {
        match self.0 {
            Form::Packed(mut run) => {
                let mut rest = run;
                while packed::take_name(&mut rest).is_some_and(|found| found != name) {
                    packed::skip(&mut rest);
                    run = rest;
                }
                Members { run, nodes: [].iter() }
            }
            Form::Tree(object) => {
                let members = object.position(name).map_or(&[][..], |at| &object.members()[at..]);
                Members { run: &[], nodes: members.iter() }
            }
        }
    }

    /// Whether both objects have the same names, and `is_same` holds for the two values of each name.
    pub(crate) fn matches(
        self,
        other: Object<'a>,
        is_same: fn(Json<'a>, Json<'a>) -> bool,
    ) -> bool {
        // A packed object is searched from its beginning, so the names are looked up in the tree, if there is a tree.
        let (walked, searched) =
            if self.as_packed().is_some() { (self, other) } else { (other, self) };
        self.len() == other.len()
            && walked
                .iter()
                .all(|(name, one)| searched.get(name).is_some_and(|it| is_same(one, it)))
    }
}

impl PartialEq for Object<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.matches(*other, |one, other| one == other)
    }
}

#[derive(Clone, Debug)]
pub struct Members<'a> {
    run: &'a [u8],
    nodes: slice::Iter<'a, Node>,
}

impl<'a> Iterator for Members<'a> {
    type Item = (&'a [u8], Json<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        while self.run.is_empty() {
            match self.nodes.next()? {
                Node::Packed(member) => self.run = member,
                Node::Tree(tree) => return Some((tree.name(), tree.value())),
            }
        }
        Some((packed::take_name(&mut self.run)?, packed::take(&mut self.run)?))
    }
}
